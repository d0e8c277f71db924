//! Concurrency limits, in total and per client, so that one container cannot starve the others.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// A pool of permits, each for one query or connection in progress. Clones share the pool.
#[derive(Debug, Clone)]
pub(super) struct Slots {
    usage: Arc<Mutex<Usage>>,
    /// The limit across all clients.
    max_total: usize,
    /// The limit per client.
    max_per_client: usize,
}

#[derive(Debug, Default)]
struct Usage {
    all: usize,
    by_caller: HashMap<Ipv4Addr, usize>,
}

/// One slot. Dropping it returns it to the pool.
#[derive(Debug)]
pub(super) struct Slot {
    slots: Slots,
    caller: Ipv4Addr,
}

impl Slots {
    pub(super) fn new(max_total: usize, max_per_client: usize) -> Self {
        Self {
            usage: Arc::default(),
            max_total,
            max_per_client,
        }
    }

    /// Takes a slot for `caller`, if one is available.
    pub(super) fn take(&self, caller: Ipv4Addr) -> Option<Slot> {
        let mut usage = self.usage.lock();
        let of_caller = usage.by_caller.get(&caller).copied().unwrap_or(0);
        if usage.all >= self.max_total || of_caller >= self.max_per_client {
            return None;
        }
        usage.all += 1;
        usage.by_caller.insert(caller, of_caller + 1);
        Some(Slot {
            slots: self.clone(),
            caller,
        })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let usage = self.slots.usage.lock();
        let mut usage = usage;
        usage.all -= 1;
        if let Some(of_caller) = usage.by_caller.get_mut(&self.caller) {
            *of_caller -= 1;
            if *of_caller == 0 {
                usage.by_caller.remove(&self.caller);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_client_cannot_take_all_slots() {
        let [greedy, modest] = [1, 2].map(|last| Ipv4Addr::new(10, 0, 0, last));
        let slots = Slots::new(3, 2);
        let first = slots.take(greedy);
        let second = slots.take(greedy);
        assert!(first.is_some() && second.is_some());
        assert!(slots.take(greedy).is_none());
        let third = slots.take(modest);
        assert!(third.is_some());
        assert!(slots.take(modest).is_none(), "all are taken");
        drop(first);
        assert!(slots.take(greedy).is_some());
        drop((second, third));
        assert!(slots.usage.lock().by_caller.is_empty());
    }
}
