//! The canonical form of a service spec.

use std::collections::BTreeMap;

use swarmr_spec::mount_options::OptionGroup;
use swarmr_spec::network::is_nodes_own;
use swarmr_spec::service::{EndpointMode, NetworkAttachmentConfig};
use swarmr_spec::{Mode, NetworkId, ServiceSpec};
use swarmr_state::{AnyNetwork, FindError, State};

use super::AdmissionError;

/// Replaces network names with IDs, and merges duplicate attachments.
pub fn resolve_networks(spec: &mut ServiceSpec, state: &State) -> Result<(), AdmissionError> {
    resolve_planned_networks(spec, state, &BTreeMap::new())
}

/// Like [`resolve_networks`], with the networks that the same write creates.
pub fn resolve_planned_networks(
    spec: &mut ServiceSpec,
    state: &State,
    planned: &BTreeMap<String, NetworkId>,
) -> Result<(), AdmissionError> {
    for network in &mut spec.task_template.networks {
        if let Some(id) = planned.get(&network.target) {
            network.target = id.to_string();
            continue;
        }
        let found = match state.find_any_network(&network.target) {
            Err(FindError::NotFound { .. }) if is_nodes_own(&network.target) => continue,
            found => found?,
        };
        if matches!(&*found, AnyNetwork::Overlay(overlay) if overlay.spec.ingress) {
            return Err(AdmissionError::Refused(format!(
                "Service cannot be explicitly attached to the ingress network \"{}\": publish a port instead",
                found.name()
            )));
        }
        network.target = found.id().to_string();
    }
    let mut distinct: Vec<NetworkAttachmentConfig> = Vec::new();
    for network in std::mem::take(&mut spec.task_template.networks) {
        match distinct.iter_mut().find(|it| it.target == network.target) {
            Some(first) => {
                first.aliases.extend(network.aliases);
                first.driver_opts.extend(network.driver_opts);
            }
            None => distinct.push(network),
        }
    }
    spec.task_template.networks = distinct;
    Ok(())
}

/// Converts a spec to the canonical form in which it is stored and returned.
pub fn normalise(spec: &mut ServiceSpec) {
    let template = &mut spec.task_template;
    let previous: Vec<NetworkAttachmentConfig> = std::mem::take(&mut spec.networks);
    if template.networks.is_empty() {
        template.networks = previous;
    }
    let isolation = &mut template.container_spec.isolation;
    if isolation.as_deref().is_none_or(str::is_empty) {
        *isolation = Some("default".to_owned());
    }
    if template.runtime.as_deref().is_none_or(str::is_empty) {
        template.runtime = Some("container".to_owned());
    }
    for mount in spec.container_specs_mut().flat_map(|it| &mut it.mounts) {
        // Docker's default mount type is bind. Apply it only to absolute paths: any other source is
        // treated as a volume name, whereas Docker would fail to mount it.
        let is_volume = mount.has_options(OptionGroup::Volume);
        if mount.kind.is_none() && mount.source.starts_with('/') && !is_volume {
            mount.kind = Some("bind".to_owned());
        }
    }
    match &mut spec.mode {
        Mode::Replicated(replicated) => {
            replicated.replicas.get_or_insert(1);
        }
        Mode::ReplicatedJob(job) => {
            let max_concurrent = job.max_concurrent();
            let total = job.total_completions();
            job.max_concurrent = Some(max_concurrent);
            job.total_completions = Some(total);
        }
        Mode::Global(_) | Mode::GlobalJob(_) => {}
    }
    spec.endpoint_spec
        .get_or_insert_default()
        .mode
        .get_or_insert(EndpointMode::Vip);
    spec.fill_update_configs(spec.has_routes());
}
