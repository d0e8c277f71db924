//! The drills of a stack: `/swarmr/v1/stacks/NAME/drill`.

pub use swarmr_state::objects::drill::{Drill, DrillResult};
