//! Authorization of changes to a node's spec. Operators may change labels and availability, unless
//! that promotes or demotes a node, directly or through the autopilot, or changes who may build.

use std::collections::BTreeMap;

use swarmr_spec::build::BUILDER_LABEL;
use swarmr_spec::{Autopilot, Availability, NodeSpec};
use swarmr_state::{Node, State};

use crate::allow_list::Verdict;

pub(crate) fn node_update(node: &Node, after: &NodeSpec, state: &State) -> Verdict {
    let NodeSpec {
        name,
        labels,
        role,
        availability,
    } = after;
    let changes = |label: &str| node.spec.labels.get(label) != labels.get(label);
    let selects = |label: &str| format!("the label {label} determines which nodes become managers");
    let has_autopilot = state.autopilot().is_some();
    let activates =
        *availability == Availability::Active && node.spec.availability != Availability::Active;
    if *role != node.spec.role {
        Err("it promotes or demotes a node".to_owned())
    } else if *name != node.spec.name {
        Err("it renames a node, and admins select nodes by name".to_owned())
    } else if changes(BUILDER_LABEL) {
        Err(format!(
            "the label {BUILDER_LABEL} determines who may build on the node"
        ))
    } else if changes(Autopilot::LABEL) {
        // Even without the autopilot, because the label takes effect when an admin enables it.
        Err(selects(Autopilot::LABEL))
    } else if has_autopilot && changes(Autopilot::ZONE) {
        Err(selects(Autopilot::ZONE))
    } else if has_autopilot && activates && would_spread_managers(node, state) {
        Err(
            "the node would be promoted once it is active, to spread the managers over zones"
                .to_owned(),
        )
    } else {
        Ok(())
    }
}

/// Returns whether the autopilot would promote this worker if it were active, because the managers'
/// quorum depends on one zone. In no other case does a node's availability cause a role change.
fn would_spread_managers(node: &Node, state: &State) -> bool {
    if node.is_manager() || !Autopilot::allows(&node.spec.labels) {
        return false;
    }
    // The numbers of managers and of eligible nodes, by zone.
    let mut zones: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for other in state
        .nodes()
        .filter(|it| Autopilot::allows(&it.spec.labels))
    {
        let zone = zones
            .entry(Autopilot::zone(&other.spec.labels))
            .or_default();
        zone.0 += usize::from(other.is_manager());
        zone.1 += 1;
    }
    let managers: usize = zones.values().map(|zone| zone.0).sum();
    let tolerated = managers.saturating_sub(1) / 2;
    let capacity: usize = zones.values().map(|zone| zone.1.min(tolerated)).sum();
    let own = zones.get(Autopilot::zone(&node.spec.labels));
    zones.values().any(|zone| zone.0 > tolerated)
        && capacity >= managers
        && own.is_some_and(|zone| zone.0 < tolerated)
}
