//! Keeps the certificates of Ingresses and the manual endpoints of Services up to date.

use swarmr_kube_lower::{outdated_services, outdated_services_since};
use swarmr_state::{DocumentWrite, State};

use super::pass::Pass;
use crate::store::write_of;

/// `settled` is an earlier state in which all were up to date. Returns whether they still are.
pub(super) fn refresh(pass: &mut Pass<'_>, settled: Option<&State>) -> bool {
    let outdated = match settled {
        Some(settled) => outdated_services_since(pass.state, settled, rand::random()),
        None => outdated_services(pass.state, rand::random()),
    };
    let is_settled = outdated.is_empty();
    for lowered in outdated.into_iter().filter(|it| !it.effects.is_empty()) {
        pass.writes.push(DocumentWrite {
            effects: lowered.effects,
            guards: lowered.guards,
            ..write_of(pass.state, Vec::new())
        });
    }
    is_settled
}
