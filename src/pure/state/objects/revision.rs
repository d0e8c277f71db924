//! The history of a service's specs.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::{ServiceSpec, Timestamp};

use super::service::{Previous, Service};

/// One spec in a service's history. Scaling alone creates no revision, because a rollback should
/// restore the image and settings but keep the current number of replicas.
#[derive(Debug, Clone, PartialEq)]
pub struct Revision {
    /// Starts at 1 and is never reused.
    pub number: u64,
    pub at: Timestamp,
    pub cause: RevisionCause,
    pub spec: Arc<ServiceSpec>,
    /// The spec version that this revision's tasks carry, so that a rollback recognizes tasks that
    /// were never replaced.
    pub spec_version: u64,
    /// Whether its tasks have worked. Recorded from format level 4, when its rollout completes and
    /// when another revision replaces it.
    pub was_healthy: bool,
}

/// The reason why a revision was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RevisionCause {
    Created,
    Updated,
    /// A user rolled back to revision `to`.
    RolledBack {
        to: Option<u64>,
    },
    /// A failed update was rolled back automatically.
    RolledBackByItself {
        to: Option<u64>,
    },
}

impl fmt::Display for RevisionCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (text, to) = match self {
            Self::Created => ("created", None),
            Self::Updated => ("updated", None),
            Self::RolledBack { to } => ("rolled back", *to),
            Self::RolledBackByItself { to } => ("rolled back automatically", *to),
        };
        f.write_str(text)?;
        to.map_or(Ok(()), |to| write!(f, " to {to}"))
    }
}

impl Service {
    /// Returns the number of the current revision, or 0 for a service that predates revisions.
    pub fn revision(&self) -> u64 {
        self.revisions.last().map_or(0, |newest| newest.number)
    }

    pub fn revision_at(&self, number: u64) -> Option<&Revision> {
        self.revisions
            .iter()
            .find(|revision| revision.number == number)
    }

    /// Returns whether the current revision was created by a rollback to revision `number`.
    pub(crate) fn has_returned_to(&self, number: u64) -> bool {
        let to = Some(number);
        self.revisions
            .last()
            .is_some_and(|newest| newest.cause == RevisionCause::RolledBack { to })
    }

    /// Returns whether the current revision was created by an automatic rollback.
    pub fn was_rolled_back(&self) -> bool {
        let cause = self.revisions.last().map(|it| it.cause);
        matches!(cause, Some(RevisionCause::RolledBackByItself { .. }))
    }

    /// Returns the newest revision with this spec version.
    pub(crate) fn revision_of(&self, version: u64) -> Option<u64> {
        self.revisions
            .iter()
            .rev()
            .find(|revision| revision.spec_version == version)
            .map(|revision| revision.number)
    }

    /// Returns where an automatic rollback goes: to the newest spec that has worked, at the present
    /// scale, or else to the previous one.
    pub fn rollback_target(&self) -> Option<Previous> {
        let previous = self.previous.as_ref()?;
        let mut earlier = self
            .revisions
            .iter()
            .rev()
            .filter(|it| it.spec_version != self.spec_version);
        match earlier.find(|it| it.was_healthy) {
            Some(healthy) if healthy.spec_version != previous.spec_version => {
                let mut spec = healthy.spec.clone();
                Arc::make_mut(&mut spec).mode = previous.spec.mode.clone();
                Some(Previous {
                    spec,
                    spec_version: healthy.spec_version,
                })
            }
            _ => Some(previous.clone()),
        }
    }

    /// Returns the newest spec that has worked, other than the current one and `target`, at the
    /// scale of `target`.
    pub(crate) fn healthy_before(&self, target: &Previous) -> Option<Previous> {
        let revision = self.revisions.iter().rfind(|it| {
            it.was_healthy
                && it.spec_version != self.spec_version
                && !differs_in_scale_only(&it.spec, &target.spec)
        })?;
        let mut spec = revision.spec.clone();
        Arc::make_mut(&mut spec).mode = target.spec.mode.clone();
        Some(Previous {
            spec,
            spec_version: revision.spec_version,
        })
    }

    /// Records whether the current spec's tasks work.
    pub(crate) fn record_health(&mut self, is_healthy: bool) {
        let current = self.spec_version;
        for revision in self
            .revisions
            .iter_mut()
            .filter(|it| it.spec_version == current)
        {
            revision.was_healthy = is_healthy;
        }
    }

    /// Records the current spec as the first revision of a service that predates revisions.
    pub(crate) fn record_initial_revision(&mut self) {
        if self.revisions.is_empty() {
            self.record_revision(self.meta.created_at, RevisionCause::Created);
        }
    }

    /// Records the current spec. A change of scale alone is merged into the newest revision.
    pub(crate) fn record_revision(&mut self, at: Timestamp, cause: RevisionCause) {
        // As in Kubernetes, a workload has one revision for each template.
        let same_template = |revision: &Revision| {
            let both = revision.spec.workload().zip(self.spec.workload());
            both.is_some_and(|(old, new)| old.template_hash == new.template_hash)
        };
        let is_merged = self.revisions.last().is_some_and(|newest| {
            same_template(newest) || differs_in_scale_only(&newest.spec, &self.spec)
        });
        if !is_merged {
            self.revisions.retain(|it| !same_template(it));
        }

        if let Some(newest) = self.revisions.last_mut()
            && is_merged
        {
            newest.spec = self.spec.clone();
            newest.spec_version = self.spec_version;
            return;
        }
        self.revisions.push(Revision {
            number: self.revision() + 1,
            at,
            cause,
            spec: self.spec.clone(),
            spec_version: self.spec_version,
            was_healthy: self
                .revisions
                .iter()
                .any(|it| it.was_healthy && it.spec_version == self.spec_version),
        });
        let limit = self.spec.swarmr.as_ref().map_or(
            swarmr_spec::extension::Extension::REVISIONS,
            swarmr_spec::extension::Extension::revisions_limit,
        );
        let surplus = (self.revisions.len() as u64).saturating_sub(limit.max(1));
        // `surplus` is at most the vector's length, so it fits in a usize.
        let surplus = usize::try_from(surplus).unwrap_or(0);
        // However many broken releases follow it, the last one that worked stays.
        let last_healthy = self.revisions.iter().rposition(|it| it.was_healthy);
        match last_healthy.filter(|position| *position < surplus && limit > 1) {
            Some(position) => {
                self.revisions.drain(position + 1..=surplus);
                self.revisions.drain(..position);
            }
            None => drop(self.revisions.drain(..surplus)),
        }
    }
}

fn differs_in_scale_only(previous: &ServiceSpec, spec: &ServiceSpec) -> bool {
    if previous.mode == spec.mode {
        return previous == spec;
    }
    let mut scaled = previous.clone();
    scaled.mode = spec.mode.clone();
    scaled == *spec
}
