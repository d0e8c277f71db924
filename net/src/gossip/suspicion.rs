//! Suspicions that a member has failed, each with its timeout and its accusers (the members that
//! reported the failure).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::message::{Kernel, Reason};
use super::node::Life;
use super::rings::MemberIndex;
use super::time::Time;
use super::timing::Timing;

#[derive(Debug)]
pub(super) struct Suspicion {
    pub(super) life: Life,
    pub(super) since: Time,
    accusers: Vec<(MemberIndex, Kernel)>,
    /// Deadline of the final check, in which the local node queries its neighbours for a refutation
    /// before it declares the suspect dead. `None` until that check starts.
    pub(super) final_probe_deadline: Option<Time>,
    /// When the local node learned that a peer has declared the suspect dead.
    pub(super) declared_dead_since: Option<Time>,
}

/// Time that a suspect has to refute its death after a peer reports it as dead. It is short because
/// the full suspicion timeout has already elapsed on that peer.
const DEAD_REFUTE_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of accusers recorded per suspicion. Further accusers would affect neither the
/// timeout nor the outcome.
const MAX_ACCUSERS: usize = 8;

impl Suspicion {
    pub(super) const fn new(life: Life, since: Time) -> Self {
        Self {
            life,
            since,
            accusers: Vec::new(),
            final_probe_deadline: None,
            declared_dead_since: None,
        }
    }

    pub(super) fn accusers(&self) -> &[(MemberIndex, Kernel)] {
        &self.accusers
    }

    /// Records an accusation and returns whether it is new. A report that the kernel answered
    /// overrides an earlier one that it did not.
    pub(super) fn accuse(&mut self, by: MemberIndex, kernel: Kernel) -> bool {
        if let Some((_, before)) = self.accusers.iter_mut().find(|(index, _)| *index == by) {
            let better = kernel == Kernel::Answers && *before != Kernel::Answers;
            if better {
                *before = kernel;
            }
            return better;
        }
        let has_capacity = self.accusers.len() < MAX_ACCUSERS;
        if has_capacity {
            self.accusers.push((by, kernel));
        }
        has_capacity
    }

    /// Translates the accusers' member indexes with `moved` after a membership change.
    pub(super) fn remap_indexes(&mut self, moved: impl Fn(MemberIndex) -> Option<MemberIndex>) {
        let known = self.accusers.iter();
        let still = known.filter_map(|(index, kernel)| Some((moved(*index)?, *kernel)));
        self.accusers = still.collect();
    }

    /// Returns when and why the node will be declared dead if nothing changes. `confirmers` is the
    /// number of neighbours that must agree.
    pub(super) fn verdict(&self, confirmers: usize, timing: &Timing) -> (Time, Reason) {
        let silent = self
            .accusers
            .iter()
            .filter(|(_, kernel)| *kernel == Kernel::Silent)
            .count();
        if silent >= confirmers {
            return (self.since, Reason::Silent);
        }
        // Lifeguard: each independent confirmation shortens the timeout, by less than the previous
        // one.
        let required = confirmers.saturating_sub(1);
        let agreeing = self.accusers.len().saturating_sub(1).min(required);
        let share = match required {
            0 => 1.0,
            _ => ((agreeing + 1) as f64).ln() / ((required + 1) as f64).ln(),
        };
        let range = timing.lone_timeout.saturating_sub(timing.patience);
        let time_limit = timing.lone_timeout - range.mul_f64(share.clamp(0.0, 1.0));
        let end = self.since + time_limit;
        let declared_dead = self
            .declared_dead_since
            .map(|since| since + DEAD_REFUTE_TIMEOUT);
        let end = declared_dead.map_or(end, |declared_dead| declared_dead.min(end));
        (end, Reason::Unresponsive)
    }
}

/// All suspicions and their deadlines.
#[derive(Debug, Default)]
pub(super) struct Suspicions {
    about: BTreeMap<MemberIndex, (Suspicion, Time)>,
    pub(super) deadlines: BTreeSet<(Time, MemberIndex)>,
}

impl Suspicions {
    pub(super) fn get(&self, index: MemberIndex) -> Option<&Suspicion> {
        self.about.get(&index).map(|(suspicion, _)| suspicion)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (MemberIndex, &Suspicion)> {
        let about = self.about.iter();
        about.map(|(index, (suspicion, _))| (*index, suspicion))
    }

    pub(super) fn next(&self) -> Option<Time> {
        self.deadlines.first().map(|(end, _)| *end)
    }

    /// Translates the member indexes with `moved` after a membership change, and drops suspicions
    /// of removed members.
    pub(super) fn remap_indexes(&mut self, moved: impl Fn(MemberIndex) -> Option<MemberIndex>) {
        for (index, (mut suspicion, end)) in std::mem::take(self).about {
            suspicion.remap_indexes(&moved);
            if let Some(index) = moved(index) {
                self.keep(index, suspicion, end);
            }
        }
    }

    pub(super) fn end(&mut self, index: MemberIndex) -> Option<Suspicion> {
        let (suspicion, end) = self.about.remove(&index)?;
        self.deadlines.remove(&(end, index));
        Some(suspicion)
    }

    pub(super) fn keep(&mut self, index: MemberIndex, suspicion: Suspicion, end: Time) {
        let end = suspicion
            .final_probe_deadline
            .map_or(end, |until| until.max(end));
        self.deadlines.insert((end, index));
        self.about.insert(index, (suspicion, end));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patience(accusers: &[Kernel]) -> (Duration, Reason) {
        let mut suspicion = Suspicion::new(Life::default(), Time::ZERO);
        for (index, kernel) in accusers.iter().enumerate() {
            assert!(suspicion.accuse(index as MemberIndex, *kernel));
        }
        let (at, reason) = suspicion.verdict(3, &Timing::default());
        (at.since(Time::ZERO), reason)
    }

    #[test]
    fn only_three_unresponsive_kernels_skip_the_timeout() {
        use Kernel::{Answers, Silent, Unknown};
        assert_eq!(patience(&[Silent; 3]), (Duration::ZERO, Reason::Silent));
        let slow = Timing::default().patience;
        for others in [[Answers, Silent, Silent], [Unknown, Unknown, Silent]] {
            assert_eq!(patience(&others), (slow, Reason::Unresponsive));
        }
    }

    #[test]
    fn suspicion_timeout_shrinks_with_confirmations() {
        let times = [1, 2, 3].map(|count| patience(&vec![Kernel::Answers; count]).0);
        assert_eq!(times[0], Timing::default().lone_timeout);
        assert!(times[0] > times[1] && times[1] > times[2], "{times:?}");
        assert_eq!(times[2], Timing::default().patience);
    }

    #[test]
    fn accusers_count_once_and_a_kernel_response_wins() {
        let mut suspicion = Suspicion::new(Life::default(), Time::ZERO);
        assert!(suspicion.accuse(1, Kernel::Silent));
        assert!(!suspicion.accuse(1, Kernel::Silent));
        assert!(suspicion.accuse(1, Kernel::Answers));
        assert!(!suspicion.accuse(1, Kernel::Silent));
        assert_eq!(suspicion.accusers(), [(1, Kernel::Answers)]);
    }
}
