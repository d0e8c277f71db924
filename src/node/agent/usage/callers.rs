//! Counts the connections to tasks of services that scale to zero when idle.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use swarmr_spec::TaskId;
use swarmr_spec::extension::Autoscale;
use swarmr_state::assignment::Assignment;

use super::{Meter, WINDOW};

impl Meter {
    pub(super) async fn count_callers(&self) {
        let mut windows = self.ticker(WINDOW);
        loop {
            windows.tick().await;
            let assignment = self.assignment.borrow().clone();
            let containers = assignment
                .as_deref()
                .map(scale_to_zero_addresses)
                .unwrap_or_default();
            let mut callers = BTreeMap::new();
            if !containers.is_empty() {
                let addresses = containers.keys().copied().collect();
                let counted = self.driver.callers(addresses).await;
                for (address, count) in counted.unwrap_or_default() {
                    if let Some(task) = containers.get(&address) {
                        *callers.entry(*task).or_default() += count;
                    }
                }
            }
            self.readings().callers = callers;
        }
    }
}

/// Returns the addresses of this node's tasks whose services can scale to zero.
fn scale_to_zero_addresses(assignment: &Assignment) -> BTreeMap<IpAddr, TaskId> {
    let specs = assignment.specs.iter();
    let stops_when_idle = |it: &Autoscale| it.sleeps() && !it.pauses();
    let sleep = specs.filter(|it| it.spec.autoscale().is_some_and(stops_when_idle));
    let sleep: BTreeSet<_> = sleep.map(|it| (it.service, it.spec_version)).collect();
    let tasks = assignment.tasks.iter();
    let tasks = tasks.filter(|task| sleep.contains(&(task.service, task.spec_version)));
    let mut containers = BTreeMap::new();
    for task in tasks {
        for attachment in &task.attachments {
            let mut networks = assignment.networks.iter();
            let network = networks.find(|it| it.id == attachment.network);
            let ipv6 = network.and_then(|it| it.twin(attachment.address));
            let both = [Some(attachment.address.into()), ipv6.map(IpAddr::from)];
            containers.extend(both.into_iter().flatten().map(|it| (it, task.id)));
        }
    }
    containers
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarmr_spec::{ServiceId, ServiceSpec};
    use swarmr_state::assignment::AssignedSpec;

    use super::*;
    use crate::network::desired::tests::assignment;

    #[test]
    fn only_scale_to_zero_tasks_are_watched() {
        let mut assignment = assignment();
        assert_eq!(scale_to_zero_addresses(&assignment), BTreeMap::new());
        let mut spec = ServiceSpec::default();
        let autoscale = Autoscale {
            min: Some(0),
            max: 3,
            ..Autoscale::default()
        };
        spec.swarmr.get_or_insert_default().autoscale = Some(autoscale);
        assignment.specs = vec![AssignedSpec {
            namespace: String::new(),
            service: ServiceId::from_bits(1),
            spec_version: 1,
            revision: 1,
            pause_policy: None,
            alerts: None,
            is_awaited: false,
            spec: Arc::new(spec),
            host_ports: Vec::new(),
        }];
        assignment.tasks.truncate(1);
        assignment.networks[0].subnet6 = Some("fd00:1::/64".parse().unwrap());
        let watched = scale_to_zero_addresses(&assignment);
        let addresses: Vec<String> = watched.keys().map(ToString::to_string).collect();
        assert_eq!(addresses, ["10.0.1.21", "10.0.2.21", "fd00:1::15"]);
    }
}
