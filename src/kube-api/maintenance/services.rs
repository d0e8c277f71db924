//! Keeps the certificates of Ingresses and the manual endpoints of Services up to date.

use swarmr_kube_lower::{ServiceInputs, outdated_services};
use swarmr_state::DocumentWrite;

use super::pass::Pass;
use crate::store::write_of;

/// `settled` holds the inputs of the last pass that found nothing to do, which spares the later ones the work.
pub(super) fn refresh(pass: &mut Pass<'_>, settled: &mut Option<ServiceInputs>) {
    let inputs = Some(ServiceInputs::of(pass.state));
    if *settled == inputs {
        return;
    }
    let outdated = outdated_services(pass.state, rand::random());
    *settled = inputs.filter(|_| outdated.is_empty());
    for lowered in outdated {
        pass.writes.push(DocumentWrite {
            effects: lowered.effects,
            guards: lowered.guards,
            ..write_of(pass.state, Vec::new())
        });
    }
}
