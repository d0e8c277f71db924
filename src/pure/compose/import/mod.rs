//! Plans the migration of services from Docker Swarm, and in `project` that of a Docker Compose project.
//!
//! Both clusters serve the same API, so each is represented as a [`Swarm`]. [`plan`] compares them
//! and decides what happens to each object and why. [`moves`] plans how services switch over while
//! both clusters run on the same hosts. `cli` reads the clusters, prompts for secrets and executes
//! the plan.

mod data;
mod drift;
mod files;
mod moving;
mod networks;
mod nodes;
mod plan;
mod project;
mod refusal;
mod services;
mod swarm;

pub use moving::{Move, chosen, constrained_to, is_parked, moves, parked, unparked};
pub use plan::{ImportAction, ImportOptions, Item, Kind, Note, Plan, plan};
pub use project::{ProjectPlan, ProjectSite, plan_project};
pub use swarm::{Swarm, Task};
