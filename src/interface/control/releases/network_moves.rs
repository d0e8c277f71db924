//! Keeps services connected while a release moves them to another network.

use std::collections::BTreeSet;

use swarmr_spec::service::NetworkAttachmentConfig;
use swarmr_spec::{NetworkSpec, ServiceSpec};
use swarmr_state::Op;
use swarmr_state::objects::migration::Awaited;

use super::Planner;

impl Planner<'_> {
    /// The old tasks of a service that awaits a migration serve for long after its database has moved.
    /// The database therefore stays on their network too, until the next deployment.
    pub(super) fn bridge_network_moves(&mut self, specs: &mut [ServiceSpec]) {
        let moved = self.moved_services(specs);
        let awaited = Awaited::by(specs.iter());
        let jobs = specs.iter().filter(|it| awaited.runs_once(it));
        let jobs = BTreeSet::from_iter(jobs.map(|it| it.name.clone()));
        for &(client, ref old) in &moved {
            let dependencies = specs[client].depends_on();
            if !dependencies.iter().any(|it| jobs.contains(&it.service)) {
                continue;
            }
            for &(server, ref servers_old) in moved.iter().filter(|(server, _)| *server != client) {
                let new = &self.named_networks(&specs[server]);
                let is_cut_off = shared(new, old).is_none()
                    && shared(new, &self.named_networks(&specs[client])).is_some();
                let Some(link) = shared(servers_old, old).filter(|_| is_cut_off) else {
                    continue;
                };
                let [client_name, server_name, network] =
                    [&specs[client].name, &specs[server].name, &link.target];
                if self.may_stay_on(network, specs) {
                    self.preview.warnings.push(format!(
                        "service {server_name} also stays on network {network} until the next deployment, \
                         so that the old tasks of {client_name} reach it"
                    ));
                    specs[server].task_template.networks.push(link.clone());
                } else {
                    self.preview.warnings.push(format!(
                        "the old tasks of {client_name} cannot reach {server_name} during the migration; \
                         to avoid that, remove network {network} in a later deployment"
                    ));
                }
            }
        }
    }

    /// Returns the index of each lasting service that leaves a network, with its present networks by name.
    fn moved_services(&self, specs: &[ServiceSpec]) -> Vec<(usize, Vec<NetworkAttachmentConfig>)> {
        let mut moved = Vec::new();
        for (index, spec) in specs.iter().enumerate() {
            let Some(service) = self.state.service_named(&spec.name) else {
                continue;
            };
            let old = self.named_networks(&service.spec);
            let new = self.named_networks(spec);
            let leaves = old
                .iter()
                .any(|old| new.iter().all(|new| new.target != old.target));
            if leaves && !self.state.runs_once(service) {
                moved.push((index, old));
            }
        }
        moved
    }

    fn named_networks(&self, spec: &ServiceSpec) -> Vec<NetworkAttachmentConfig> {
        let mut networks = spec.networks().to_vec();
        for attachment in &mut networks {
            if let Some(network) = attachment
                .target
                .parse()
                .ok()
                .and_then(|id| self.state.network(id))
            {
                network.name().clone_into(&mut attachment.target);
            }
        }
        networks
    }

    /// Staying must not keep what the release removes: access to another stack or to the outside, or
    /// traffic in plain text.
    fn may_stay_on(&self, name: &str, specs: &[ServiceSpec]) -> bool {
        let Some(network) = self.state.networks().find(|it| it.name() == name) else {
            return false;
        };
        let attachments = Vec::from_iter(specs.iter().flat_map(|it| self.named_networks(it)));
        let created = self.effects.iter().filter_map(|op| match op {
            Op::CreateNetwork { spec, .. } => Some(&**spec),
            _ => None,
        });
        let is_stricter = |other: &NetworkSpec| {
            (other.internal && !network.spec.internal)
                || (other.is_encrypted() && !network.spec.is_encrypted())
        };
        let uses_stricter = self
            .state
            .networks()
            .map(|it| &it.spec)
            .chain(created)
            .any(|other| {
                is_stricter(other) && attachments.iter().any(|it| it.target == other.name)
            });
        let mut users = self
            .state
            .services()
            .filter(|it| self.state.networks_of(&it.spec).contains(&network.id));
        self.has_label(&network.spec.labels)
            && users.all(|it| self.has_label(&it.spec.labels))
            && !uses_stricter
    }
}

/// Returns the first of `own` whose network is among `others`.
fn shared<'a>(
    own: &'a [NetworkAttachmentConfig],
    others: &[NetworkAttachmentConfig],
) -> Option<&'a NetworkAttachmentConfig> {
    own.iter()
        .find(|one| others.iter().any(|other| other.target == one.target))
}
