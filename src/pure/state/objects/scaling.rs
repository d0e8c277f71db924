//! The replicated autoscaling state of a service, which lets a new leader continue where the old
//! one stopped.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::extension::Autoscale;
use swarmr_spec::service::Replicated;
use swarmr_spec::{Mode, Nanos, ServiceSpec, Timestamp};

use super::revision::RevisionCause;
use super::service::Service;

/// The autoscaling history of a service. Empty if autoscaling is disabled.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Scaling {
    /// The log index of the last write. A decision that was based on an older one is rejected.
    pub written: u64,
    /// The replica counts that the load required recently, highest first. Empty while the load
    /// requires all current replicas.
    pub peaks: Vec<Peak>,
    /// The most recent changes of the replica count, oldest first.
    pub steps: Vec<ScaleStep>,
    /// The replica count that a user last requested.
    pub asked: Option<u64>,
}

/// The number of replicas that were needed at, or shortly after, time `at`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peak {
    pub at: Timestamp,
    pub replicas: u64,
}

/// A scaling decision by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScaleStep {
    /// The service's version after the change.
    pub version: u64,
    pub at: Timestamp,
    pub from: u64,
    pub to: u64,
    pub why: String,
}

impl Scaling {
    /// Number of scaling steps kept in the history.
    const STEPS: usize = 10;
    /// Number of buckets into which the observation window is divided. An unchanged or lower need
    /// is recorded only once per bucket, which limits a service to a few log entries a minute.
    const WINDOW_BUCKETS: i64 = 10;
    /// Maximum gap between observations. After a longer one, all replicas are assumed to have been
    /// needed.
    const GAP_MAX: Nanos = Nanos::from_secs(30);

    /// Returns the initial autoscaling state for a replica count that a user has just set. Clamps
    /// that count in `spec` to the lowest minimum and the highest maximum of the autoscaling
    /// schedules.
    pub fn begun(spec: &mut ServiceSpec, version: u64) -> Self {
        let bounds = spec.autoscale().map(Autoscale::widest);
        let asked = spec.replicas();
        let (Some(bounds), Mode::Replicated(mode)) = (bounds, &mut spec.mode) else {
            return Self::default();
        };
        mode.replicas = asked.map(|asked| bounds.nearest(asked));
        Self {
            written: version,
            asked,
            ..Self::default()
        }
    }

    /// Records that the load requires `needed` of the current `replicas` at time `at`. `window` is
    /// how long the observation is taken into account.
    pub fn note(&mut self, at: Timestamp, needed: u64, replicas: u64, window: Nanos) {
        let bucket = Nanos(window.0 / Self::WINDOW_BUCKETS);
        let seen = self.peaks.last().map(|newest| newest.at + bucket);
        if seen.is_some_and(|seen| at - seen > Self::GAP_MAX) {
            self.peaks.clear();
        }
        if self.peaks.is_empty() && needed < replicas {
            // An empty history means that all replicas were needed until now.
            self.peaks.push(Peak { at, replicas });
        }
        let is_known = |peak: &Peak| peak.replicas >= needed && at - peak.at < bucket;
        if self.peaks.iter().any(is_known) {
            return;
        }
        self.peaks
            .retain(|peak| peak.replicas > needed && peak.counts(at, window));
        if needed < replicas {
            self.peaks.push(Peak {
                at,
                replicas: needed,
            });
        }
    }

    /// Returns the highest replica count needed within the window, or `None` while all replicas are
    /// needed.
    pub fn highest(&self, at: Timestamp, window: Nanos) -> Option<u64> {
        let recent = self.peaks.iter().filter(|peak| peak.counts(at, window));
        recent.map(|peak| peak.replicas).max()
    }

    /// Returns the replica count before the first change after `since`, or `None` if there was no
    /// such change.
    pub fn before(&self, since: Timestamp) -> Option<u64> {
        let first = self.steps.iter().find(|step| step.at > since);
        first.map(|step| step.from)
    }

    fn add(&mut self, step: ScaleStep) {
        if self.steps.len() >= Self::STEPS {
            self.steps.remove(0);
        }
        self.steps.push(step);
    }

    fn history_is_truncated_after(&self, version: u64) -> bool {
        let oldest = self.steps.first().map(|step| step.version);
        self.steps.len() >= Self::STEPS && oldest > Some(version)
    }
}

impl Peak {
    /// Returns whether the peak is within the window. The window is extended by one bucket, because
    /// the peak may have lasted that much longer than recorded.
    fn counts(&self, at: Timestamp, window: Nanos) -> bool {
        let bucket = window.0 / Scaling::WINDOW_BUCKETS;
        at - self.at <= Nanos(window.0.saturating_add(bucket))
    }
}

impl Service {
    /// Returns the replica count that a client saw at `version`, or `None` if the history does not
    /// reach back that far. A client that sends this count back has not requested a change.
    fn replicas_at(&self, version: u64) -> Option<u64> {
        if self.scaling.history_is_truncated_after(version) {
            return None;
        }
        let mut steps = self.scaling.steps.iter();
        let next = steps.find(|step| step.version > version);
        next.map_or_else(|| self.spec.replicas(), |next| Some(next.from))
    }

    /// Sets the effective replica count of a new spec, and returns the matching autoscaling state.
    /// `read` is the version that the client read. If the client did not change the count, the
    /// autoscaler's current count and its history are kept.
    pub(crate) fn rescaled(&self, spec: &mut ServiceSpec, read: u64, version: u64) -> Scaling {
        let scales = self.spec.autoscale().is_some() && spec.autoscale().is_some();
        if !scales || self.newly_asked(spec, read).is_some() {
            return Scaling::begun(spec, version);
        }
        if let Mode::Replicated(mode) = &mut spec.mode {
            mode.replicas = self.spec.replicas();
        }
        Scaling {
            written: version,
            ..self.scaling.clone()
        }
    }

    /// Returns the replica count that a spec explicitly requests, given that the client read
    /// version `read`. Returns `None` if the spec has no count or only repeats the one that the
    /// client saw.
    pub fn newly_asked(&self, spec: &ServiceSpec, read: u64) -> Option<u64> {
        let Mode::Replicated(mode) = &spec.mode else {
            return None;
        };
        let shown = self.replicas_at(read)?;
        mode.replicas.filter(|requested| *requested != shown)
    }

    /// Like `rescaled`, but for the spec that a rollback restores. If the service is autoscaled
    /// both before and after the rollback, it keeps its current replica count.
    pub(crate) fn scaling_after_rollback(
        &self,
        spec: &mut Arc<ServiceSpec>,
        version: u64,
    ) -> Scaling {
        if spec.autoscale().is_none() {
            return Scaling::default();
        }
        let spec = Arc::make_mut(spec);
        if self.spec.autoscale().is_some() {
            spec.mode = self.spec.mode.clone();
        }
        self.rescaled(spec, version, version)
    }

    /// Changes the replica count without creating a new spec version.
    pub fn scale(&mut self, version: u64, at: Timestamp, replicas: u64, why: String) {
        let from = self.spec.replicas().unwrap_or(0);
        self.record_initial_revision();
        let mut spec = ServiceSpec::clone(&self.spec);
        spec.mode = Mode::Replicated(Replicated {
            replicas: Some(replicas),
        });
        self.spec = Arc::new(spec);
        self.specs.insert(self.spec_version, self.spec.clone());
        self.record_revision(at, RevisionCause::Updated);
        self.scaling.add(ScaleStep {
            version,
            at,
            from,
            to: replicas,
            why,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Nanos = Nanos::from_secs(300);

    fn at(seconds: i64) -> Timestamp {
        Timestamp(0) + Nanos::from_secs(seconds)
    }

    /// Records observations, given as pairs of a time in seconds and the replicas needed, for a
    /// service with 10 replicas. Returns the state and the number of writes.
    fn record_needs(needs: &[(i64, u64)]) -> (Scaling, usize) {
        let mut scaling = Scaling::default();
        let mut writes = 0;
        for (second, needed) in needs {
            let before = scaling.clone();
            scaling.note(at(*second), *needed, 10, WINDOW);
            writes += usize::from(scaling != before);
        }
        (scaling, writes)
    }

    #[test]
    fn steady_need_causes_no_writes() {
        let needs: Vec<_> = (0..100).map(|step| (step * 5, 10)).collect();
        assert_eq!(record_needs(&needs), (Scaling::default(), 0));
    }

    #[test]
    fn peak_need_is_kept_for_at_least_the_window() {
        let needs: Vec<_> = (0..200)
            .map(|step| (step * 5, if step == 80 { 7 } else { 4 }))
            .collect();
        let highest = |until: i64| {
            let reported = needs.iter().copied().filter(|(at, _)| *at <= until);
            let reported: Vec<_> = reported.collect();
            record_needs(&reported).0.highest(at(until), WINDOW)
        };
        // All ten were needed until the start, and seven at second 400.
        assert_eq!([0, 300, 330].map(highest), [Some(10); 3]);
        assert_eq!([335, 395].map(highest), [Some(4); 2]);
        assert_eq!([400, 700, 730].map(highest), [Some(7); 3]);
        assert_eq!([735, 995].map(highest), [Some(4); 2]);
    }

    #[test]
    fn fluctuating_need_causes_few_writes() {
        let fluctuating = [10, 9, 10, 8].into_iter().cycle();
        let needs: Vec<_> = (0..400).map(|step| step * 5).zip(fluctuating).collect();
        let (scaling, writes) = record_needs(&needs);
        assert!(writes <= 400 * 5 / 60 * 5, "{writes}");
        assert!(scaling.peaks.len() <= 12, "{scaling:?}");
        assert_eq!(scaling.highest(at(1_995), WINDOW), Some(10));
    }

    #[test]
    fn gaps_in_samples_are_treated_conservatively() {
        let mut needs: Vec<_> = (0..50).map(|step| (step * 5, 4)).collect();
        needs.push((400, 4));
        assert_eq!(record_needs(&needs).0.highest(at(400), WINDOW), Some(10));
    }
}
