//! Invariant: the history of each register is linearizable.

use super::Invariant;
use crate::sim::witness::Event;

pub(super) struct Linearizable;

impl Invariant for Linearizable {
    fn observe(&mut self, event: &Event<'_>) -> Result<(), String> {
        let Event::RegisterHistory { register, history } = event else {
            return Ok(());
        };
        history::check(history).map_err(|why| format!("register {register}: {why}"))
    }
}
