//! Announces the routes and published ports that a release can make unavailable.

use swarmr_spec::Timestamp;
use swarmr_state::judge::gaps::{Gap, GapCause};
use swarmr_state::{Rejected, State};

use super::Planned;

impl Planned {
    /// A commit that `state` refuses has no gaps, and its own check reports why.
    pub(super) fn announce_gaps(&mut self, state: &State, now: Timestamp) {
        let stack = &self.commit.stack;
        if state.stack_services(stack).any(|it| it.spec.is_exposed()) || state.has_routes() {
            let next = state.simulate_release(&self.commit, &mut |_, _| Ok::<_, Rejected>(()));
            self.preview.gaps = next
                .map(|next| state.release_gaps(&next, stack, now))
                .unwrap_or_default();
        }
        for Gap {
            address,
            service,
            cause,
        } in &self.preview.gaps
        {
            self.preview.notes.push(match cause {
                // Its update has a note of its own. That of an authentication service would not name the route.
                GapCause::StopsFirst if state.service_named(service).is_some_and(|it| it.spec.is_exposed()) => continue,
                GapCause::StopsFirst => format!("{address} will be unavailable while service {service} restarts"),
                GapCause::NotStarted => format!("{address} will be unavailable until service {service} has started"),
                GapCause::Unordered => format!(
                    "{address} may be unavailable until service {service} has started, because the service that has it now cannot wait for that"
                ),
                GapCause::Rollback => format!(
                    "if the release is rolled back, {address} can be unavailable until service {service} runs as before"
                ),
            });
        }
    }
}
