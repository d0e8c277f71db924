//! Keeps clients' objects apart from those of drills, which are isolated and then deleted.

use swarmr_spec::ServiceSpec;
use swarmr_spec::drill::is_drill_object;
use swarmr_state::command::ServiceChange;
use swarmr_state::objects::volume::VolumeAction;
use swarmr_state::{Op, State};

use super::AdmissionError;

pub(super) fn check(op: &Op, state: &State) -> Result<(), AdmissionError> {
    let is_drill_network = |id: &str| {
        id.parse()
            .ok()
            .and_then(|id| state.network(id))
            .is_some_and(|it| is_drill_object(it.name()))
    };
    let is_in_drill = |spec: &ServiceSpec| {
        is_drill_object(&spec.name)
            || spec.named_volumes().any(|it| is_drill_object(&it.source))
            || spec
                .networks()
                .iter()
                .any(|it| is_drill_network(&it.target))
    };
    let is_refused = match op {
        Op::CreateService { spec, .. } => is_in_drill(spec),
        Op::UpdateService { change, .. } => {
            matches!(&**change, ServiceChange::Spec(spec) if is_in_drill(spec))
        }
        Op::CreateNetwork { spec, .. } => is_drill_object(&spec.name),
        Op::WriteSelectorService { spec, .. } => {
            is_drill_object(&spec.network) || is_drill_network(&spec.network)
        }
        Op::ChangeVolume { name, action } => {
            is_drill_object(name) && !matches!(action, VolumeAction::Remove { .. })
        }
        Op::ChangeProtection(change) => change.requested_volume().is_some_and(is_drill_object),
        _ => false,
    };
    if is_refused {
        let message = "services, networks and volumes named swarmr-drill-ID-… are reserved for drills, which delete them; use another one";
        return Err(AdmissionError::Refused(message.to_owned()));
    }
    Ok(())
}
