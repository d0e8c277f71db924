//! The eligibility, free capacity and ranking of nodes, which the scheduler chooses from.

pub(crate) mod admission;
pub(crate) mod candidate_cache;
pub(crate) mod capacity;
pub(crate) mod demand;
pub(crate) mod filters;
mod plugins;
mod sorted_queue;
pub(crate) mod spread;
