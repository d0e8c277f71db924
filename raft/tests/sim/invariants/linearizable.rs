//! Invariant: the history of each register is linearizable.

use super::Invariant;
use crate::sim::observer::Event;

pub(super) struct Linearizable;

impl Invariant for Linearizable {
    fn observe(&mut self, event: &Event<'_>) -> Result<(), String> {
        let Event::RegisterHistory { register, history } = event else {
            return Ok(());
        };
        history::check(history).map_err(|reason| format!("register {register}: {reason}"))
    }
}
