//! Actions on a service.

use hyper::Method;
use swarmr_api_types as wire;
use swarmr_client::api;
use swarmr_client::watch::Operation;
use swarmr_http_server::Query;
use swarmr_spec::difference::differences;
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{Mode, ServiceSpec};
use swarmr_state::objects::service::Hold;
use swarmr_state::{Service, State};

use super::{After, Change, Choice, PendingChange};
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

    fn path_segment(&self) -> &'static str {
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
            Self::Rollback(revision) => return format!("Roll back to revision {revision}"),
            Self::Pause => "Pause update",
            Self::Resume => "Resume update",
            Self::Promote => "Promote update",
            Self::Stop => "Stop",
            Self::Start => "Start",
            Self::Run => "Run now",
        }
        .to_owned()
    }

    fn required_role(&self) -> ClientRole {
        match self {
            Self::Scale => api::services::update("any").required_role(),
            _ => api::services::action("any", self.path_segment()).required_role(),
        }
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
    pub(crate) fn parse(path_segment: &str, params: &Query) -> Option<Self> {
        Some(match path_segment {
            "scale" => Self::Scale,
            "restart" => Self::Restart,
            "rollback" => Self::Rollback(params.get("revision")?.parse().ok()?),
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
    pub(crate) fn applicable(service: &Service) -> Vec<Self> {
        if let Some(workload) = service.spec.workload() {
            // Everything else is changed with kubectl.
            return match workload.kind {
                WorkloadKind::Deployment | WorkloadKind::StatefulSet => {
                    vec![Self::Scale, Self::Restart]
                }
                WorkloadKind::CronJob => vec![Self::Run],
                WorkloadKind::DaemonSet | WorkloadKind::Job | WorkloadKind::Pod => Vec::new(),
            };
        }
        let mut actions = Vec::new();
        if service.spec.mode.scaled(0).is_some() {
            actions.push(Self::Scale);
        }
        if service.spec.mode.is_job() {
            actions.push(Self::Run);
            return actions;
        }
        let rollout = service.rollout.as_ref().filter(|it| it.is_unfinished());
        match rollout.map(|rollout| (rollout.hold, rollout.state.is_paused())) {
            None => {}
            Some((Some(Hold::Promotion), _)) => actions.extend([Self::Promote, Self::Pause]),
            Some((_, true)) => actions.push(Self::Resume),
            Some((_, false)) => actions.push(Self::Pause),
        }
        if service.stopped {
            actions.push(Self::Start)
        } else {
            actions.extend([Self::Restart, Self::Stop])
        }
        actions
    }

    /// Returns what the command of the same name waits for.
    fn after(self, state: &State, service: &Service) -> After {
        let name = service.name().to_owned();
        let before = wire::service::render(service, state).update_status;
        let operation = match self {
            Self::Pause | Self::Stop => return After::Page(path(&["services", &name])),
            Self::Run => return After::Run(name),
            Self::Scale | Self::Restart | Self::Start => Operation::update(before),
            Self::Rollback(_) => Operation::rollback(before),
            Self::Promote => Operation::update(None),
            Self::Resume => Operation::resume(before.as_ref()),
        };
        After::Service(name, operation)
    }

    /// Builds the request for a service.
    pub(crate) fn plan(self, state: &State, service: &Service, params: &Query) -> PendingChange {
        let name = service.name();
        let after = self.after(state, service);
        let id = service.id.to_string();
        let verb = self.path_segment();
        let action_target =
            |query: &[(&str, &str)]| api::services::action(&id, verb).query(query).target();
        let dry_run_target = |query: &[(&str, &str)]| {
            let query = [&[("steer", verb)][..], query].concat();
            Some(api::services::plan_update(&id).query(&query).target())
        };
        let plan = |title: String, effect: &str| PendingChange {
            title,
            effect: effect.to_owned(),
            method: Method::POST,
            target: action_target(&[]),
            body: Vec::new(),
            dry_run: dry_run_target(&[]),
            params: Vec::new(),
            choice: None,
            back: path(&["services", name]),
            after: after.clone(),
        };
        match self {
            Self::Scale => scale(service, params, after.clone()),
            Self::Restart => plan(
                format!("Restart {name}"),
                "All tasks will be replaced in a rolling update. The spec does not change.",
            ),
            Self::Rollback(revision) => {
                let number = revision.to_string();
                let query = [("revision", number.as_str())];
                let title = format!("Roll back {name} to revision {revision}");
                PendingChange {
                    target: action_target(&query),
                    dry_run: dry_run_target(&query),
                    params: vec![("revision", number)],
                    ..plan(title, &changes(service, revision))
                }
            }
            Self::Pause => plan(
                format!("Pause the update of {name}"),
                "Updated tasks keep running. No further tasks are replaced until the update is resumed.",
            ),
            Self::Resume => plan(
                format!("Resume the update of {name}"),
                "The update will continue from where it was paused.",
            ),
            Self::Promote => plan(
                format!("Promote the update of {name}"),
                "The update will advance to its next step.",
            ),
            Self::Stop => plan(
                format!("Stop {name}"),
                "All tasks will stop. The service keeps its spec, ports and addresses.",
            ),
            Self::Start => plan(
                format!("Start {name}"),
                "The service's tasks will start again.",
            ),
            Self::Run => PendingChange {
                target: api::services::run(&id).target(),
                dry_run: None,
                ..plan(
                    format!("Run {name} now"),
                    "The job will run now, in addition to any scheduled runs.",
                )
            },
        }
    }
}

/// Describes what a rollback to `revision` would change.
fn changes(service: &Service, revision: u64) -> String {
    let old_spec = wire::revision::one(service, revision).and_then(|it| it.spec);
    let changes = old_spec.map(|old_spec| differences(&service.spec, &old_spec));
    match changes {
        None => format!("Revision {revision} is no longer in the history."),
        Some(changes) if changes.is_empty() => "Nothing would change.".to_owned(),
        Some(changes) => format!("Changes: {}.", changes.join(", ")),
    }
}

/// Builds a scaling request. It is an update, so it is conditional on the version that the user
/// saw.
fn scale(service: &Service, params: &Query, after: After) -> PendingChange {
    let name = service.name();
    let id = service.id.to_string();
    let current = match &service.spec.mode {
        Mode::ReplicatedJob(job) => job.total_completions(),
        _ => service.spec.replicas().unwrap_or_default(),
    };
    let requested: Option<u64> = params.get("replicas").and_then(|text| text.parse().ok());
    let version = params.get("version").map(str::to_owned);
    let version = version.unwrap_or_else(|| service.meta.version.to_string());
    let mut spec = ServiceSpec::clone(&service.spec);
    let scaled = requested.and_then(|requested| spec.mode.scaled(requested));
    let title = match (requested, &scaled) {
        (Some(requested), Some(_)) => format!("Scale {name} to {requested}"),
        _ => format!("Scale {name}"),
    };
    let dry_run = scaled.map(|mode| {
        spec.mode = mode;
        api::services::plan_update(&id).target()
    });
    let mut fields = vec![("version", version.clone())];
    fields.extend(requested.map(|requested| ("replicas", requested.to_string())));
    PendingChange {
        title,
        effect: format!("Current replicas: {current}."),
        method: Method::POST,
        target: api::services::update(&id).version(&version).target(),
        body: serde_json::to_vec(&spec).unwrap_or_default(),
        dry_run,
        params: fields,
        choice: Some(Choice::Replicas(requested.unwrap_or(current))),
        back: path(&["services", name]),
        after,
    }
}
