//! Plans the import of services.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::ServiceSpec;
use swarmr_spec::container::Mount;
use swarmr_spec::difference::differences;
use swarmr_spec::file::FileKind;
use swarmr_spec::host_directory::shared_label;
use swarmr_spec::network::is_nodes_own;
use swarmr_spec::service::PublishMode;
use swarmr_spec::validate::validate;

use super::data::{self, volumes};
use super::moving::unparked_spec;
use super::plan::{EXISTS, ImportAction, ImportOptions, Item, Kind, Note, join_abbreviated};
use super::swarm::{Service, Swarm};
use super::{networks, refusal};
use crate::{filled, same};

/// The context that all services share.
struct ImportContext<'a> {
    docker_swarm: &'a Swarm,
    destination: &'a Swarm,
    import_options: &'a ImportOptions,
    is_alongside: bool,
    /// The planned networks, secrets and configs.
    others: &'a [Item],
    /// Network names by ID, for the old and the new cluster.
    networks: [BTreeMap<&'a str, &'a str>; 2],
}

pub(super) fn items(
    docker_swarm: &Swarm,
    destination: &Swarm,
    import_options: &ImportOptions,
    is_alongside: bool,
    others: &[Item],
) -> Vec<Item> {
    let context = ImportContext {
        docker_swarm,
        destination,
        import_options,
        is_alongside,
        others,
        networks: [networks::names(docker_swarm), networks::names(destination)],
    };
    let mut services: Vec<&Service> = docker_swarm.services.iter().collect();
    services.sort_by(|left, right| left.spec.name.cmp(&right.spec.name));
    services.into_iter().map(|it| context.item(it)).collect()
}

impl ImportContext<'_> {
    fn item(&self, service: &Service) -> Item {
        let mut notes = Vec::new();
        let fate = self.fate(service, &mut notes);
        if !matches!(fate, ImportAction::Made(_)) {
            notes.clear();
        }
        Item {
            kind: Kind::Service,
            name: service.spec.name.clone(),
            fate,
            notes,
        }
    }

    fn fate(&self, service: &Service, notes: &mut Vec<Note>) -> ImportAction {
        let (original, was_moved) = match unparked_spec(&service.spec) {
            Some(original) => (original, true),
            None => (service.spec.clone(), false),
        };
        let name = &original.name;
        let existing = self.destination.service(name);
        if was_moved && existing.is_some() {
            return ImportAction::Stays("already moved".to_owned());
        }
        if let Some(reason) =
            refusal::of(&original).or_else(|| self.missing_network_reason(&original))
        {
            return ImportAction::LeftOut(reason);
        }
        let spec = self.convert_service(service, original, notes);
        if let Some(existing) = existing {
            return ImportAction::Stays(self.describe_differences(&spec, &existing.spec));
        }
        if spec.mode.is_job() && !self.import_options.with_jobs {
            return ImportAction::LeftOut(
                "it is a job, and creating it would run it; use --jobs to import it".to_owned(),
            );
        }
        let mut presumed = spec.clone();
        presumed.task_template.container_spec.presume_files();
        if let Some(problem) = validate(&presumed).first() {
            return ImportAction::LeftOut(problem.to_string());
        }
        let moved = &self.import_options.moved;
        let one_by_one = self.is_alongside || !moved.is_empty();
        if one_by_one && !spec.mode.is_job() && !moved.contains(&spec.name) {
            return ImportAction::Stays(format!(
                "keeps running in Docker Swarm until \"--move {}\"",
                spec.name
            ));
        }
        let missing_secrets = self.lacking(&spec);
        if !missing_secrets.is_empty() {
            return ImportAction::Lacks(missing_secrets);
        }
        match serde_json::to_value(&spec) {
            Ok(body) => ImportAction::Made(body),
            Err(error) => ImportAction::LeftOut(error.to_string()),
        }
    }

    /// Converts a service for the new cluster. The result refers to other objects by name instead
    /// of by ID.
    fn convert_service(
        &self,
        service: &Service,
        mut spec: ServiceSpec,
        notes: &mut Vec<Note>,
    ) -> ServiceSpec {
        spec.task_template.force_update = 0;
        replace_ids_with_names(&mut spec, &self.networks[0]);
        self.constraints(&mut spec, notes);
        let endpoint = spec.endpoint_spec.iter_mut();
        for port in endpoint.flat_map(|it| &mut it.ports) {
            let given = service.endpoint.ports.iter().find(|given| {
                (given.protocol, given.target_port, given.publish_mode)
                    == (port.protocol, port.target_port, port.publish_mode)
            });
            if let (0, PublishMode::Ingress, Some(given)) =
                (port.published_port, port.publish_mode, given)
            {
                port.published_port = given.published_port;
                notes.push(Note::Changed(format!(
                    "port {} was assigned by Docker and is now set explicitly, so that clients can still reach it",
                    given.published_port
                )));
            }
        }
        self.mounts(service, &mut spec, notes);
        spec
    }

    /// Replaces node IDs, which are specific to a cluster, with host names.
    fn constraints(&self, spec: &mut ServiceSpec, notes: &mut Vec<Note>) {
        let placement = spec.task_template.placement.iter_mut();
        for constraint in placement.flat_map(|it| &mut it.constraints) {
            let operator = if constraint.contains("!=") {
                "!="
            } else {
                "=="
            };
            let Some((key, value)) = constraint.split_once(operator) else {
                continue;
            };
            if !key.trim().eq_ignore_ascii_case("node.id") {
                continue;
            }
            if let Some(hostname) = self.docker_swarm.hostname(value.trim()) {
                let new = format!("node.hostname{operator}{hostname}");
                notes.push(Note::Changed(format!(
                    "{constraint} becomes {new}: the node has a different ID here"
                )));
                *constraint = new;
            }
        }
    }

    /// Handles mounts whose data exists on only one node.
    fn mounts(&self, service: &Service, spec: &mut ServiceSpec, notes: &mut Vec<Note>) {
        let mounts = &spec.task_template.container_spec.mounts;
        if self.is_alongside && mounts.iter().any(Mount::binds_engine_socket) {
            notes.push(Note::Mind(
                "its docker.sock mount connects to Docker Swarm until the daemon runs without \
                 --alongside-swarm; to see swarmr's services before that, mount /run/swarmr/docker.sock"
                    .to_owned(),
            ));
        }
        if self.is_alongside {
            for target in data::with_other_writers(self.docker_swarm, service) {
                let label = shared_label(&target);
                notes.push(Note::Changed(format!(
                    "it gets the label {label}=true, because another service may write to that volume \
                     from Docker Swarm"
                )));
                spec.labels.insert(label, "true".to_owned());
            }
        }
        let sources: Vec<String> = volumes(spec).map(|mount| mount.source.clone()).collect();
        let volumes: Vec<&str> = sources.iter().map(String::as_str).collect();
        if volumes.is_empty() {
            return;
        }
        let volumes = join_abbreviated(&volumes);
        if !self.is_alongside {
            notes.push(Note::Mind(format!(
                "the data in volumes {volumes} stays on the old hosts: copy it before tasks start on other nodes"
            )));
            return;
        }
        if let Some(bindings) = data::bindings(self.docker_swarm, service, spec) {
            if let Some(slot) = data::slot_beyond_replicas(self.docker_swarm, service, spec) {
                notes.push(Note::Mind(format!(
                    "it has a task in slot {slot}, but its slots here are numbered from 1 without gaps: that \
                     slot's volume is not mounted until you scale up or restore it under another name"
                )));
            }
            return notes.extend(
                bindings
                    .into_iter()
                    .map(|(volume, node)| Note::Bound { volume, node }),
            );
        }
        match data::nodes(self.docker_swarm, service).as_slice() {
            [] => {}
            // All the data is on one node, but cannot be expressed as bindings, for example because
            // another service has different data under the same volume name and a name has only one
            // binding. Use a placement constraint instead.
            [node] => {
                let mounts = spec.task_template.container_spec.mounts.iter_mut();
                mounts.filter(|it| sources.contains(&it.source)).for_each(|it| it.set_pin(false));
                let constraint = format!("node.hostname=={node}");
                notes.push(Note::Changed(format!(
                    "it is restricted to {node}, which has its volumes {volumes}, by the constraint \
                     {constraint} and pin=false"
                )));
                if !data::is_pinned(spec) {
                    let placement = spec.task_template.placement.get_or_insert_default();
                    placement.constraints.push(constraint);
                }
            }
            nodes => notes.push(Note::Mind(format!(
                "its volumes {volumes} have data on each of {}: tasks prefer those nodes, and start empty on others",
                join_abbreviated(nodes)
            ))),
        }
    }

    /// Describes how the existing service differs from the one that an import would create.
    fn describe_differences(&self, desired: &ServiceSpec, existing: &ServiceSpec) -> String {
        let mut existing = existing.clone();
        existing.task_template.force_update = 0;
        replace_ids_with_names(&mut existing, &self.networks[1]);
        if same(desired, &existing) {
            return EXISTS.to_owned();
        }
        let differences = differences(&filled(&existing), &filled(desired));
        format!(
            "already exists and is not changed, although Docker's differs: {}",
            join_abbreviated(&differences)
        )
    }

    /// Returns why a service cannot be created, if one of its networks is unavailable.
    fn missing_network_reason(&self, spec: &ServiceSpec) -> Option<String> {
        let mut networks = spec.networks().iter();
        networks.find_map(|network| {
            let name = self.networks[0].get(network.target.as_str());
            let name = name.copied().unwrap_or(&network.target);
            let item = self.other(Kind::Network, name);
            match item.map(|it| &it.fate) {
                None if is_nodes_own(name) => None,
                None => Some(format!("its network {name} is not a cluster network")),
                Some(ImportAction::LeftOut(reason)) => {
                    Some(format!("its network {name} is skipped: {reason}"))
                }
                Some(_) => None,
            }
        })
    }

    /// Returns the service's secrets whose content is unavailable.
    fn lacking(&self, spec: &ServiceSpec) -> BTreeSet<String> {
        let secrets = spec.task_template.container_spec.secrets.iter();
        let names = secrets.filter_map(|secret| FileKind::Secret.name_in(secret));
        let is_missing = |name: &&str| {
            let item = self.other(Kind::Secret, name);
            !matches!(
                item.map(|it| &it.fate),
                Some(ImportAction::Made(_) | ImportAction::Stays(_))
            )
        };
        names.filter(is_missing).map(str::to_owned).collect()
    }

    fn other(&self, kind: Kind, name: &str) -> Option<&Item> {
        let mut others = self.others.iter();
        others.find(|it| it.kind == kind && it.name == name)
    }
}

/// Replaces network IDs with names, sorts the networks, and clears secret and config IDs.
fn replace_ids_with_names(spec: &mut ServiceSpec, names: &BTreeMap<&str, &str>) {
    let original = std::mem::take(&mut spec.networks);
    let networks = &mut spec.task_template.networks;
    if networks.is_empty() {
        *networks = original;
    }
    for network in networks.iter_mut() {
        if let Some(name) = names.get(network.target.as_str()) {
            network.target = (*name).to_owned();
        }
    }
    networks.sort_by(|left, right| left.target.cmp(&right.target));
    for (kind, reference) in spec.task_template.container_spec.written_files_mut() {
        kind.set_id(reference, "");
    }
}
