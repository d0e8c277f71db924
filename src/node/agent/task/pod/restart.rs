//! The restart policy, applied to one container of a pod.

use serde::{Deserialize, Serialize};
use swarmr_spec::extension::ContainerRole;
use swarmr_spec::policy::RestartCondition;
use swarmr_spec::{Nanos, ServiceSpec, Timestamp};

/// Maximum number of restarts that are remembered for a policy with a window.
const RECENT_MAX: usize = 1_000;
/// How long a container of a Kubernetes pod must run for its backoff to be reset.
const KUBELET_RESET: Nanos = Nanos::from_secs(600);

/// Returns the kubelet's delay after this many earlier delays: 10 s, doubling up to 5 minutes.
pub(crate) fn kubelet_backoff(earlier: u64) -> Nanos {
    Nanos::from_secs((10_i64 << earlier.min(5)).min(300))
}

/// The earlier restarts in one position of a pod.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Attempts {
    /// Consecutive restarts after runs that were too short to reset the backoff.
    streak: u64,
    /// The restarts within the policy's window.
    recent: Vec<Timestamp>,
}

/// Keeps a container that exits with 0 at once from being restarted in a busy loop.
const SHORTEST_DELAY: Nanos = Nanos(100_000_000);

/// A container's run that has just ended.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Run {
    pub(crate) role: ContainerRole,
    pub(crate) has_failed: bool,
    /// The number of restarts before it.
    pub(crate) restarts: u32,
    pub(crate) length: Nanos,
    pub(crate) ended_at: Timestamp,
}

impl Attempts {
    /// Counts a restart and returns its delay, or returns `None` if the container is not restarted
    /// in place.
    pub(crate) fn restart(&mut self, spec: &ServiceSpec, run: Run) -> Option<Nanos> {
        if run.role != ContainerRole::Sidecar && !self.is_allowed(spec, run) {
            return None;
        }
        if spec.semantics().uses_kubelet_backoff {
            return Some(self.kubelet_delay(run.length));
        }
        let backoff = spec.backoff();
        if !run.has_failed {
            self.streak = 0;
            return Some(backoff.delay(0).max(SHORTEST_DELAY));
        }
        if backoff.resets_after(run.length) {
            self.streak = 0;
        }
        self.streak += 1;
        // Unlike the plain delay, this one cannot stay at zero, which would be a busy loop here.
        Some(backoff.delay_after_failed_start(self.streak - 1))
    }

    /// The kubelet restarts a container at once the first time, and backs off from then on.
    fn kubelet_delay(&mut self, length: Nanos) -> Nanos {
        if length >= KUBELET_RESET {
            self.streak = 0;
        }
        self.streak += 1;
        (self.streak.checked_sub(2)).map_or(Nanos::ZERO, kubelet_backoff)
    }

    fn is_allowed(&mut self, spec: &ServiceSpec, run: Run) -> bool {
        let policy = spec.task_template.restart_policy.clone();
        let policy = policy.unwrap_or_default();
        let should_complete = run.role == ContainerRole::Init || spec.mode.is_job();
        let applies = match policy.condition() {
            RestartCondition::None => false,
            RestartCondition::OnFailure => run.has_failed,
            RestartCondition::Any => run.has_failed || !should_complete,
        };
        if !applies || !spec.restarts_in_place() {
            return false;
        }
        match (policy.max_attempts(), policy.window()) {
            (None, _) => true,
            (Some(max_attempts), None) => u64::from(run.restarts) < max_attempts,
            (Some(max_attempts), Some(window)) => {
                self.recent.retain(|at| run.ended_at - *at < window);
                let is_allowed = (self.recent.len() as u64) < max_attempts;
                if self.recent.len() < RECENT_MAX {
                    self.recent.push(run.ended_at);
                }
                is_allowed
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn spec(in_place: bool, policy: &Value) -> ServiceSpec {
        let spec = json!({
            "TaskTemplate": {"RestartPolicy": policy},
            "Swarmr": {"Restart": {"InPlace": in_place}},
        });
        serde_json::from_value(spec).unwrap()
    }

    fn run(role: ContainerRole, has_failed: bool) -> Run {
        Run {
            role,
            has_failed,
            restarts: 0,
            length: Nanos::ZERO,
            ended_at: Timestamp(0),
        }
    }

    #[test]
    fn the_condition_and_the_role_decide_what_restarts() {
        use ContainerRole::{Init, Main, Peer, Sidecar};
        // Whether it restarts after a success and after a failure.
        for (in_place, condition, role, expected) in [
            (true, "any", Main, [true, true]),
            (true, "any", Init, [false, true]),
            (true, "on-failure", Peer, [false, true]),
            (true, "none", Main, [false, false]),
            (true, "none", Init, [false, false]),
            (false, "any", Main, [false, false]),
            (false, "none", Sidecar, [true, true]),
        ] {
            let spec = spec(in_place, &json!({"Condition": condition}));
            let restart = |failed| Attempts::default().restart(&spec, run(role, failed));
            let restarts = [false, true].map(|failed| restart(failed).is_some());
            assert_eq!(restarts, expected, "{in_place} {condition} {role:?}");
        }
    }

    #[test]
    fn the_delay_doubles_until_a_long_run_resets_it() {
        let spec = spec(true, &json!({}));
        let mut attempts = Attempts::default();
        let delays = [0, 0, 0, 600, 0].map(|seconds| {
            let length = Nanos::from_secs(seconds);
            let failed = run(ContainerRole::Main, true);
            attempts.restart(&spec, Run { length, ..failed })
        });
        let expected = [5, 10, 20, 5, 10].map(|it| Some(Nanos::from_secs(it)));
        assert_eq!(delays, expected);
    }

    #[test]
    fn a_kubernetes_container_backs_off_as_under_the_kubelet() {
        let mut spec = spec(true, &json!({}));
        let mut attempts = Attempts::default();
        spec.swarmr.as_mut().unwrap().kubernetes = Some(Box::default());
        let delays = [0, 0, 0, 0, 0, 0, 0, 599, 600, 0].map(|seconds| {
            let length = Nanos::from_secs(seconds);
            let failed = run(ContainerRole::Main, true);
            attempts.restart(&spec, Run { length, ..failed })
        });
        let expected = [0, 10, 20, 40, 80, 160, 300, 300, 0, 10];
        assert_eq!(delays, expected.map(|it| Some(Nanos::from_secs(it))));
    }

    #[test]
    fn attempts_are_limited_within_the_window() {
        for (window, expected) in [
            (0, [true, true, false]),
            (15, [true; 3]),
            (25, [true, true, false]),
        ] {
            let policy = json!({"MaxAttempts": 2, "Window": Nanos::from_secs(window)});
            let spec = spec(true, &policy);
            let mut attempts = Attempts::default();
            let restarted = [0, 1, 2].map(|restarts| {
                let run = Run {
                    restarts,
                    ended_at: Timestamp(0) + Nanos::from_secs(10 * i64::from(restarts)),
                    ..run(ContainerRole::Main, true)
                };
                attempts.restart(&spec, run).is_some()
            });
            assert_eq!(restarted, expected, "{window}");
        }
    }
}
