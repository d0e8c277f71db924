//! Creates, changes and removes network policies, and rejects those that could not be enforced.

use std::sync::Arc;

use swarmr_spec::network::is_nodes_own;
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::{ServiceId, ServiceSpec, Timestamp};

use super::{Applied, not_found, written_meta};
use crate::command::Reply;
use crate::objects::network_policy::NetworkPolicy;
use crate::objects::rejected::{Kind, Rejected};
use crate::{Feature, State};

impl State {
    pub(super) fn write_network_policy(
        &mut self,
        index: u64,
        at: Timestamp,
        version: Option<u64>,
        spec: NetworkPolicySpec,
    ) -> Applied {
        let name = spec.name.as_str();
        let stored = self.network_policy(name).map(|it| it.meta);
        let meta = written_meta(Kind::NetworkPolicy, name, stored, version, index, at)?;
        self.check_nodes_support(Feature::NetworkPolicies, "network policies")?;
        let namespace = self.namespace_of(name);
        for service in self.services_that_may_match(namespace, &spec.selector) {
            if self.service(service.id).is_some() {
                self.check_enforceable(service.id, &service.spec, &[&spec])?;
            }
        }
        let name = spec.name.clone();
        self.network_policies
            .insert(name.clone(), Arc::new(NetworkPolicy { meta, spec }));
        self.index_policy_keys(&name);
        self.policies_changed(index);
        Ok(Reply::Written { version: index })
    }

    pub(super) fn remove_network_policy(&mut self, index: u64, name: &str) -> Applied {
        if self.network_policies.remove(name).is_none() {
            return Err(not_found(Kind::NetworkPolicy, &name));
        }
        self.index_policy_keys(name);
        self.policies_changed(index);
        Ok(Reply::Done)
    }

    /// Tasks that a policy selects cannot be placed on nodes with an older release.
    fn policies_changed(&mut self, index: u64) {
        self.touch_waiting(index);
        self.touched.mark_all_assignments(index);
    }

    /// Rejects a spec under which a policy would select tasks that it cannot restrict.
    pub(super) fn check_policies(&self, id: ServiceId, spec: &ServiceSpec) -> Result<(), Rejected> {
        let policies = self.policies_in_namespace_of(&spec.name).map(|it| &it.spec);
        let policies: Vec<&NetworkPolicySpec> = policies.collect();
        if policies.is_empty() {
            Ok(())
        } else {
            self.check_enforceable(id, spec, &policies)
        }
    }

    /// Checks the spec `current` of a service, and the older specs that its tasks still run.
    fn check_enforceable(
        &self,
        id: ServiceId,
        current: &ServiceSpec,
        policies: &[&NetworkPolicySpec],
    ) -> Result<(), Rejected> {
        let check = |spec: &ServiceSpec, has_overlay: bool, fix: &str| {
            let labels = self.spec_labels(current, spec);
            let is_on_host = spec.uses_host_network();
            let mut applicable = policies.iter().filter(|it| !(it.kubernetes && is_on_host));
            let policy = applicable.find(|it| labels.satisfy(&it.selector));
            let found = policy.and_then(|it| Some((it, self.unfiltered(spec, has_overlay)?)));
            found.map_or(Ok(()), |(policy, network)| {
                Err(Rejected::Conflict {
                    problem: format!(
                        "network policy {} would select service {}, but cannot be enforced on \
                         {network}; {fix}, or change the labels or the selector",
                        policy.name, current.name
                    ),
                })
            })
        };
        let has_overlay = |spec| !self.networks_of(spec).is_empty();
        let fix = "attach the service only to overlay networks";
        check(current, has_overlay(current), fix)?;
        // A task's networks are fixed when it is placed, whatever its spec implies now.
        let mut seen = std::collections::BTreeSet::new();
        for task in self.tasks_of(id).filter(|task| !task.has_ended()) {
            let placed = task.node.map(|_| !task.attachments.is_empty());
            if let Some(spec) = self.spec_of(task)
                && seen.insert((task.spec_version, placed))
            {
                let fix = "first let an update replace the tasks that are still there";
                check(spec, placed.unwrap_or_else(|| has_overlay(spec)), fix)?;
            }
        }
        Ok(())
    }

    /// Describes a network of `spec` whose traffic does not pass the rules of policies.
    fn unfiltered(&self, spec: &ServiceSpec, has_overlay: bool) -> Option<String> {
        let mut targets = spec.networks().iter().map(|it| it.target.as_str());
        if let Some(network) = self.local_networks_of(spec).next() {
            return Some(format!("the node-local network {}", network.name()));
        }
        match targets.find(|target| is_nodes_own(target)) {
            Some("none") => None,
            Some("host") => Some("the host network".to_owned()),
            None if has_overlay => None,
            _ => Some("the default bridge".to_owned()),
        }
    }
}
