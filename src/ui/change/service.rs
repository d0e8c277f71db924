//! Actions on a service.

use hyper::Method;
use swarmr_api_types as wire;
use swarmr_client::target;
use swarmr_docker_api::Query;
use swarmr_spec::difference::differences;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{Mode, ServiceSpec};
use swarmr_state::Service;
use swarmr_state::objects::service::Hold;

use super::{Change, Plan};
use crate::parts::path;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServiceChange {
    Scale,
    Restart,
    /// Rolls back to this revision.
    Rollback(u64),
    Pause,
    Resume,
    Promote,
    Stop,
    Start,
    Run,
}

impl Change for ServiceChange {
    fn of(&self) -> &'static str {
        "services"
    }

    fn word(&self) -> &'static str {
        match self {
            Self::Scale => "scale",
            Self::Restart => "restart",
            Self::Rollback(_) => "rollback",
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::Promote => "promote",
            Self::Stop => "stop",
            Self::Start => "start",
            Self::Run => "run",
        }
    }

    fn label(&self) -> String {
        match self {
            Self::Scale => "Scale",
            Self::Restart => "Restart",
            Self::Rollback(revision) => return format!("Return to revision {revision}"),
            Self::Pause => "Pause the update",
            Self::Resume => "Resume the update",
            Self::Promote => "Promote the update",
            Self::Stop => "Stop",
            Self::Start => "Start",
            Self::Run => "Run now",
        }
        .to_owned()
    }

    fn needs(&self) -> ClientRole {
        ClientRole::Operator
    }

    fn query(&self) -> String {
        match self {
            Self::Rollback(revision) => format!("?revision={revision}"),
            _ => String::new(),
        }
    }
}

impl ServiceChange {
    /// Parses an action from its path segment and parameters.
    pub(crate) fn parse(word: &str, said: &Query) -> Option<Self> {
        Some(match word {
            "scale" => Self::Scale,
            "restart" => Self::Restart,
            "rollback" => Self::Rollback(said.get("revision")?.parse().ok()?),
            "pause" => Self::Pause,
            "resume" => Self::Resume,
            "promote" => Self::Promote,
            "stop" => Self::Stop,
            "start" => Self::Start,
            "run" => Self::Run,
            _ => return None,
        })
    }

    /// Returns the actions that apply to the service in its current state, except rollbacks.
    pub(crate) fn that_fit(service: &Service) -> Vec<Self> {
        let mut fit = Vec::new();
        if service.spec.mode.scaled(0).is_some() {
            fit.push(Self::Scale);
        }
        if service.spec.mode.is_job() {
            fit.push(Self::Run);
            return fit;
        }
        let rollout = service.rollout.as_ref().filter(|it| it.is_unfinished());
        match rollout.map(|rollout| (rollout.hold, rollout.state.is_paused())) {
            None => {}
            Some((Some(Hold::Promotion), _)) => fit.extend([Self::Promote, Self::Pause]),
            Some((_, true)) => fit.push(Self::Resume),
            Some((_, false)) => fit.push(Self::Pause),
        }
        match service.stopped {
            true => fit.push(Self::Start),
            false => fit.extend([Self::Restart, Self::Stop]),
        }
        fit
    }

    /// Builds the request for a service.
    pub(crate) fn plan(self, service: &Service, said: &Query) -> Plan {
        let (name, id) = (service.name(), service.id.to_string());
        let verb = self.word();
        let steer =
            |query: &[(&str, &str)]| target(&["swarmr", "v1", "services", &id, verb], query);
        let rehearse = |query: &[(&str, &str)]| {
            let query = [&[("steer", verb)][..], query].concat();
            Some(target(&["swarmr", "v1", "services", &id, "plan"], &query))
        };
        let plan = |title: String, effect: &str| Plan {
            title,
            effect: effect.to_owned(),
            method: Method::POST,
            target: steer(&[]),
            body: Vec::new(),
            rehearsal: rehearse(&[]),
            said: Vec::new(),
            choice: None,
            back: path(&["services", name]),
            after: path(&["services", name]),
        };
        match self {
            Self::Scale => scale(service, said),
            Self::Restart => plan(
                format!("Restart {name}"),
                "All its tasks are replaced by such as mean the same, as an update does it.",
            ),
            Self::Rollback(revision) => {
                let number = revision.to_string();
                let query = [("revision", number.as_str())];
                let title = format!("Return {name} to revision {revision}");
                Plan {
                    target: steer(&query),
                    rehearsal: rehearse(&query),
                    said: vec![("revision", number)],
                    ..plan(title, &changes(service, revision))
                }
            }
            Self::Pause => plan(
                format!("Pause the update of {name}"),
                "Tasks that were replaced stay, and no others are until it is resumed.",
            ),
            Self::Resume => plan(
                format!("Resume the update of {name}"),
                "It goes on where it was.",
            ),
            Self::Promote => plan(
                format!("Promote the update of {name}"),
                "It takes its next step.",
            ),
            Self::Stop => plan(
                format!("Stop {name}"),
                "All its tasks end. Its settings, ports and addresses stay.",
            ),
            Self::Start => plan(format!("Start {name}"), "It gets its tasks again."),
            Self::Run => Plan {
                target: target(&["services", &id, "run"], &[]),
                rehearsal: None,
                ..plan(
                    format!("Run {name} now"),
                    "A run begins beside what its schedule says.",
                )
            },
        }
    }
}

/// Describes what a rollback to `revision` would change.
fn changes(service: &Service, revision: u64) -> String {
    let then = wire::revision::one(service, revision).and_then(|it| it.spec);
    let changes = then.map(|then| differences(&service.spec, &then));
    match changes {
        None => format!("Revision {revision} is not remembered any more."),
        Some(changes) if changes.is_empty() => "Nothing would change.".to_owned(),
        Some(changes) => format!("What changes: {}.", changes.join(", ")),
    }
}

/// Builds a scaling request. It is an update, so it is conditional on the version that the user
/// saw.
fn scale(service: &Service, said: &Query) -> Plan {
    let (name, id) = (service.name(), service.id.to_string());
    let now = match &service.spec.mode {
        Mode::ReplicatedJob(job) => job.total_completions(),
        _ => service.spec.replicas().unwrap_or_default(),
    };
    let asked: Option<u64> = said.get("replicas").and_then(|text| text.parse().ok());
    let version = said.get("version").map(str::to_owned);
    let version = version.unwrap_or_else(|| service.meta.version.to_string());
    let mut spec = ServiceSpec::clone(&service.spec);
    let scaled = asked.and_then(|asked| spec.mode.scaled(asked));
    let title = match (asked, &scaled) {
        (Some(asked), Some(_)) => format!("Scale {name} to {asked}"),
        _ => format!("Scale {name}"),
    };
    let rehearsal = scaled.map(|mode| {
        spec.mode = mode;
        target(&["swarmr", "v1", "services", &id, "plan"], &[])
    });
    let mut told = vec![("version", version.clone())];
    told.extend(asked.map(|asked| ("replicas", asked.to_string())));
    Plan {
        title,
        effect: format!("It has {now} now."),
        method: Method::POST,
        target: target(&["services", &id, "update"], &[("version", &version)]),
        body: serde_json::to_vec(&spec).unwrap_or_default(),
        rehearsal,
        said: told,
        choice: Some(asked.unwrap_or(now)),
        back: path(&["services", name]),
        after: path(&["services", name]),
    }
}
