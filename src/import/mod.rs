//! What it takes to bring the services of Docker's Swarm here. Layer: pure.
//!
//! Both clusters speak the same API, so both are a [`Swarm`]: [`plan`] compares them and says of each
//! object what becomes of it and why; [`moves`] says how services change sides while both run on the same
//! machines. `cli` reads, asks for secrets and does it.

mod data;
mod files;
mod moving;
mod networks;
mod nodes;
mod plan;
mod refusal;
mod services;
mod swarm;

pub use moving::{Move, chosen, constrained_to, is_parked, moves, parked, unparked};
pub use plan::{Fate, Item, Kind, Note, Plan, Wishes, plan};
pub use swarm::{Swarm, Task};
