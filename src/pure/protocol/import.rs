//! The calls by which a node hands a Docker Compose project over to a stack.

use serde::{Deserialize, Serialize};
use swarmr_spec::import::ImportStep;
use swarmr_state::State;
use swarmr_state::assignment::AssignedLogin;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ImportRequest {
    /// Also the name of the stack.
    pub project: String,
    pub step: ImportStep,
    /// The credentials for [`ImportStep::Fetch`].
    #[serde(default)]
    pub login: Option<AssignedLogin>,
}

/// What has become of a stack's first deployment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StackOutcome {
    /// It has not begun, or has failed and was removed.
    Absent,
    Pending,
    Deployed,
}

impl StackOutcome {
    pub fn of(state: &State, stack: &str) -> Self {
        let history = state.stack_history(stack);
        if state.stack_services(stack).next().is_none() {
            Self::Absent
        } else if history.is_some_and(|it| it.last_success().is_some()) {
            Self::Deployed
        } else {
            Self::Pending
        }
    }
}
