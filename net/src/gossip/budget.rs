//! A token bucket that limits the rate and burst size of sent bytes.

use std::time::Duration;

use super::time::Time;

#[derive(Debug)]
pub(super) struct TokenBucket {
    per_second: u32,
    capacity: i64,
    tokens: i64,
    refilled_at: Time,
}

/// Delay before an exhausted budget is checked again.
pub(super) const REFILL: Duration = Duration::from_millis(10);

impl TokenBucket {
    pub(super) fn new(per_second: u32, capacity: u32, now: Time) -> Self {
        Self {
            per_second,
            capacity: i64::from(capacity),
            tokens: i64::from(capacity),
            refilled_at: now,
        }
    }

    /// Returns whether sending is allowed. The cost is charged afterwards, when it is known.
    pub(super) fn allows(&mut self, now: Time) -> bool {
        let elapsed = now.since(self.refilled_at).as_micros().min(60_000_000) as i64;
        let gained = elapsed * i64::from(self.per_second) / 1_000_000;
        if gained > 0 {
            self.tokens = self.capacity.min(self.tokens + gained);
            self.refilled_at = now;
        }
        self.tokens > 0
    }

    pub(super) fn spend(&mut self, bytes: usize) {
        self.tokens -= bytes as i64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_enforces_its_rate() {
        let mut budget = TokenBucket::new(1_000, 500, Time::ZERO);
        let mut sent = 0;
        for ms in 0..10_000 {
            let now = Time::ZERO + Duration::from_millis(ms);
            while budget.allows(now) {
                budget.spend(100);
                sent += 100;
            }
        }
        assert!((10_300..=10_700).contains(&sent), "{sent}");
    }
}
