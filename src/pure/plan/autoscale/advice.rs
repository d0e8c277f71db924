//! The autoscaler's recommendation for the current metrics, with its reasons.

use std::fmt;

use swarmr_spec::Nanos;
use swarmr_spec::extension::Bounds;
use swarmr_state::command::ServiceScaling;

use super::Need;

/// The recommended replica count of a service, and the reasons for it.
#[derive(Debug, Clone, PartialEq)]
pub struct Advice {
    /// The current replica count.
    pub present: u64,
    pub bounds: Bounds,
    /// The replica count that each target calls for.
    pub needs: Vec<Need>,
    /// The recommended replica count.
    pub replicas: u64,
    /// Why the recommendation differs from what the targets call for.
    pub held: Option<Restraint>,
    /// Whether the service receives no connections.
    is_idle: bool,
    /// The change to commit, if any.
    pub change: Option<ServiceScaling>,
}

/// The reason why a service does not get the replica count that its targets call for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Restraint {
    /// A user has stopped the service.
    Stopped,
    /// Some tasks report no metrics.
    Silence,
    /// An update is in progress.
    Update,
    /// More replicas were needed at some time within the scale-down window, whose length is given.
    Window(Nanos),
    /// Scaling up is rate-limited; more replicas follow shortly.
    Pace,
    /// No node can take more tasks, for the given reason.
    NoRoom(String),
}

impl Advice {
    pub fn new(present: u64, bounds: Bounds, needs: Vec<Need>, is_idle: bool) -> Self {
        let highest = needs.iter().filter_map(|need| need.replicas).max();
        let all_report = needs.iter().all(|need| need.replicas.is_some());
        let has_work = |need: &Need| need.is_custom && need.mean != Some(0.0);
        let is_idle = is_idle && bounds.min == 0 && !needs.iter().any(has_work);
        let desired = match highest {
            // Without tasks there are no metrics. An incoming connection wakes the service.
            _ if present == 0 || is_idle => 0,
            // Without targets, only the bounds determine the count.
            None if needs.is_empty() => 1,
            highest => highest.unwrap_or(1).max(1),
        };
        let mut advice = Self {
            present,
            bounds,
            needs,
            replicas: bounds.nearest(desired),
            held: None,
            is_idle,
            change: None,
        };
        if desired > 0 && !all_report && advice.replicas < present {
            advice.hold(present, Restraint::Silence);
        }
        advice
    }

    /// Overrides the recommendation for the given reason.
    pub fn hold(&mut self, replicas: u64, why: Restraint) {
        self.replicas = replicas.min(self.bounds.max);
        self.held = Some(why);
    }

    /// Returns a short reason for the change of the replica count.
    pub fn why(&self, window: Nanos) -> String {
        let has_recommendation = |need: &&Need| need.replicas.is_some();
        let highest = self
            .needs
            .iter()
            .filter(has_recommendation)
            .max_by_key(|it| it.replicas);
        let to = self.replicas;
        let Bounds { min, max } = self.bounds;
        match highest {
            _ if self.present > max => format!("max is {max}"),
            _ if self.is_idle && to == 0 => format!("no connections for {window}"),
            Some(need) if to < self.present => format!("{need} for {window}"),
            Some(need) if need.replicas >= Some(to) => need.to_string(),
            None if to > min => format!("no more than {to} needed for {window}"),
            _ => format!("min is {min}"),
        }
    }

    /// Returns one line for each metric, followed by the decision.
    pub fn lines(&self) -> Vec<String> {
        let needs = self.needs.iter().map(|need| match need.replicas {
            Some(replicas) => {
                let plural = if replicas == 1 { "" } else { "s" };
                let note = if need.is_warming_up {
                    "; new tasks are not fully counted yet"
                } else {
                    ""
                };
                format!("{need}: needs {replicas} replica{plural}{note}")
            }
            None => need.to_string(),
        });
        let Self {
            present,
            replicas,
            bounds,
            ..
        } = self;
        let verdict = match (replicas == present, &self.held) {
            (true, None) => format!("stays at {present} ({bounds})"),
            (true, Some(why)) => format!("stays at {present} ({bounds}): {why}"),
            (false, None) => format!("scaling from {present} to {replicas} ({bounds})"),
            (false, Some(why)) => format!("scaling from {present} to {replicas} ({bounds}): {why}"),
        };
        needs.chain([verdict]).collect()
    }
}

impl fmt::Display for Restraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped => f.write_str("the service is stopped"),
            Self::Silence => f.write_str("some tasks report no metrics"),
            Self::Update => f.write_str("an update is in progress"),
            Self::Window(window) => write!(f, "that many were needed within the last {window}"),
            Self::Pace => {
                f.write_str("scale-up is rate-limited; more replicas follow in a few seconds")
            }
            Self::NoRoom(why) if why.is_empty() => f.write_str("no node can run more tasks"),
            Self::NoRoom(why) => write!(f, "no node can run more tasks: {why}"),
        }
    }
}
