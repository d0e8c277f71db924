//! Backoff of the restart delay while a task keeps failing.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::nullable::{is_default, nullable};
use crate::{Nanos, RestartPolicy};

/// `Swarmr.Restart`: restart backoff. Of these settings, only a change of `InPlace` replaces tasks.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RestartExtension {
    /// Maximum delay before a restart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_delay: Option<Nanos>,
    /// Factor by which the delay grows with each restart. With 1, the delay is constant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff: Option<f64>,
    /// How long a task must run for the backoff to be reset to the initial delay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reset: Option<Nanos>,
    /// Restarts a container within its task, which keeps its ID, address and task volumes.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub in_place: bool,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// The effective restart backoff, with defaults filled in.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Backoff {
    initial_delay: Nanos,
    factor: f64,
    max_delay: Nanos,
    reset: Nanos,
}

impl Backoff {
    const DEFAULT_MAX_DELAY: Nanos = Nanos::from_secs(5 * 60);
    const RESET: Nanos = Nanos::from_secs(10 * 60);
    /// The delay from which the backoff grows if the initial delay is zero. Without it, a task that
    /// cannot start would be restarted in a busy loop.
    const SEED: Nanos = Nanos::from_secs(1);
    /// Maximum delay after a node rejects a task. It is short because a rejected task costs the
    /// node little, and the cause is usually fixed outside the cluster.
    const MAX_DELAY_AFTER_REJECTION: Nanos = Nanos::from_secs(30);

    /// Combines a restart policy with its backoff settings.
    ///
    /// By default the delay doubles with each restart. If the policy limits the number of attempts
    /// and no maximum delay is set, the default is a constant delay as in Docker, because users
    /// choose their restart windows on that basis.
    pub fn new(policy: &RestartPolicy, extension: Option<&RestartExtension>) -> Self {
        let initial_delay = policy.delay();
        let max_delay = extension.and_then(|it| it.max_delay);
        let factor = extension.and_then(|it| it.backoff);
        let grows = policy.max_attempts().is_none() || max_delay.is_some();
        Self {
            initial_delay,
            factor: factor.unwrap_or(if grows { 2.0 } else { 1.0 }).max(1.0),
            max_delay: max_delay
                .unwrap_or(Self::DEFAULT_MAX_DELAY)
                .max(initial_delay),
            reset: extension.and_then(|it| it.reset).unwrap_or(Self::RESET),
        }
    }

    /// Returns the delay of the restart that follows `streak` consecutive restarts.
    pub fn delay(&self, streak: u64) -> Nanos {
        let power = |exponent: u64| {
            let exponent = i32::try_from(exponent).unwrap_or(i32::MAX);
            self.factor.powi(exponent)
        };
        if streak == 0 || self.factor <= 1.0 {
            return self.initial_delay;
        }
        let grown = self.initial_delay.0 as f64 * power(streak);
        let seeded = Self::SEED.0 as f64 * power(streak - 1);
        let delay = grown.max(seeded);
        if delay >= self.max_delay.0 as f64 {
            self.max_delay
        } else {
            // The value is below `max_delay`, so it fits in an i64.
            Nanos(delay as i64)
        }
    }

    /// Returns the restart delay after a task that never ran. Unlike with [`Self::delay`], only the
    /// first delay of a streak can be zero, whatever the policy.
    pub fn delay_after_failed_start(&self, streak: u64) -> Nanos {
        match streak {
            0 => self.initial_delay,
            _ => self.delay(streak).max(Self::SEED),
        }
    }

    /// Returns the restart delay after a node rejected a task, where `streak` is the number of
    /// consecutive rejections before this one.
    pub fn delay_after_rejection(&self, streak: u64) -> Nanos {
        let max_delay = Self::MAX_DELAY_AFTER_REJECTION.max(self.initial_delay);
        self.delay_after_failed_start(streak).min(max_delay)
    }

    /// Returns whether a task that ran for this long resets the backoff.
    pub fn resets_after(&self, ran: Nanos) -> bool {
        ran >= self.reset
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delays(policy: &RestartPolicy, extension: Option<&RestartExtension>) -> Vec<i64> {
        let backoff = Backoff::new(policy, extension);
        [0, 1, 2, 3, 6, 7, 100, u64::MAX]
            .map(|streak| backoff.delay(streak).0 / 1_000_000_000)
            .to_vec()
    }

    #[test]
    fn delays_double_up_to_five_minutes() {
        let policy = RestartPolicy::default();
        assert_eq!(delays(&policy, None), [5, 10, 20, 40, 300, 300, 300, 300]);
    }

    #[test]
    fn rejections_back_off_to_30_seconds_or_the_restart_delay() {
        let delays = |delay: i64, backoff: Option<f64>| {
            let policy = RestartPolicy {
                delay: Some(Nanos::from_secs(delay)),
                ..RestartPolicy::default()
            };
            let extension = RestartExtension {
                backoff,
                ..RestartExtension::default()
            };
            let backoff = Backoff::new(&policy, Some(&extension));
            [0, 1, 2, 3, u64::MAX].map(|it| backoff.delay_after_rejection(it).0 / 1_000_000_000)
        };
        assert_eq!(delays(5, None), [5, 10, 20, 30, 30]);
        assert_eq!(delays(90, None), [90; 5]);
        assert_eq!(delays(0, Some(1.0)), [0, 1, 1, 1, 1]);
    }

    #[test]
    fn zero_delay_still_backs_off() {
        let policy = RestartPolicy {
            delay: Some(Nanos::ZERO),
            ..RestartPolicy::default()
        };
        assert_eq!(delays(&policy, None), [0, 1, 2, 4, 32, 64, 300, 300]);
    }

    #[test]
    fn a_limit_of_attempts_keeps_dockers_constant_delay() {
        let policy = RestartPolicy {
            max_attempts: Some(3),
            ..RestartPolicy::default()
        };
        assert_eq!(delays(&policy, None), [5; 8]);
        let extension = RestartExtension {
            backoff: Some(3.0),
            max_delay: Some(Nanos::from_secs(30)),
            ..RestartExtension::default()
        };
        let expected = [5, 15, 30, 30, 30, 30, 30, 30];
        assert_eq!(delays(&policy, Some(&extension)), expected);
    }

    #[test]
    fn initial_delay_above_the_cap_is_kept() {
        let policy = RestartPolicy {
            delay: Some(Nanos::from_secs(400)),
            ..RestartPolicy::default()
        };
        assert_eq!(delays(&policy, None), [400; 8]);
    }
}
