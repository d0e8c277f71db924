//! The events of workloads, autoscalers, Services and claims.

use serde_json::Value;
use swarmr_kube_model::Kind;
use swarmr_kube_model::k8s;
use swarmr_spec::Timestamp;
use swarmr_state::objects::job::{Record, Why};
use swarmr_state::objects::task::Waiting;
use swarmr_state::{Service, State, run_job_name};

use super::{Event, Subject};
use crate::cluster::storage;
use crate::delta::Key;
use crate::kinds;
use crate::pod::find::is_withheld;
use crate::workload::{self, autoscaler, revision};

pub(crate) const KINDS: [Kind; 8] = [
    Kind::Deployment,
    Kind::StatefulSet,
    Kind::DaemonSet,
    Kind::Job,
    Kind::CronJob,
    Kind::HorizontalPodAutoscaler,
    Kind::Service,
    Kind::PersistentVolumeClaim,
];

const JOB_FAILURES: [&str; 5] = [
    "BackoffLimitExceeded",
    "DeadlineExceeded",
    "FailedIndexes",
    "MaxFailedIndexesExceeded",
    "PodFailurePolicy",
];

pub(crate) fn events(state: &State, kind: Kind, key: &Key) -> Vec<Value> {
    let Some(object) = kinds::get(state, kind.resource(), &key.0, &key.1) else {
        return Vec::new();
    };
    let object = k8s::Object::new(&object);
    let created_at = object.metadata().creation_timestamp().unwrap_or_default();
    let events = match kind {
        Kind::HorizontalPodAutoscaler => {
            let service = autoscaler::target(state, object.json());
            service.map(rescalings).unwrap_or_default()
        }
        Kind::Service => Vec::from_iter(pending_load_balancer(
            k8s::Service::new(object.json()),
            created_at,
        )),
        Kind::PersistentVolumeClaim => Vec::from_iter(claim_event(state, object, created_at)),
        _ => {
            let service = workload::find(state, kind, (&key.0, &key.1));
            let mut events = service
                .map(|it| service_events(state, kind, it))
                .unwrap_or_default();
            events.extend(object.status().conditions().filter_map(condition_event));
            events
        }
    };
    let subject = Subject {
        kind,
        key: key.clone(),
        uid: object.metadata().uid().to_owned(),
        resource_version: object.metadata().resource_version().to_owned(),
    };
    events.into_iter().map(|it| it.render(&subject)).collect()
}

fn claim_event(state: &State, claim: k8s::Object<'_>, at: Timestamp) -> Option<Event> {
    let document = state.document_by_uid(claim.metadata().uid())?;
    let problem = state
        .is_unbound(document)
        .then(|| storage::binding_problem(state, document));
    match (claim.status().phase(), problem) {
        ("Pending", Some(problem)) => Some(Event::warning("FailedBinding", at, problem)),
        ("Pending", None) => {
            let message = "the volume is created on the node of the first pod that mounts it";
            Some(Event::normal("WaitForFirstConsumer", at, message))
        }
        ("Lost", Some(problem)) => Some(Event::warning("ClaimLost", at, problem)),
        ("Lost", None) => Some(Event::warning(
            "ClaimLost",
            at,
            "the volume's node or its data is gone",
        )),
        _ => None,
    }
}

fn rescalings(service: &Service) -> Vec<Event> {
    let events = service.scaling.steps.iter().map(|step| {
        let message = format!("New size: {}; reason: {}", step.to, step.why);
        Event::normal("SuccessfulRescale", step.at, message).with_id(step.version)
    });
    events.collect()
}

/// The holder of a port is not named, because it may be in another namespace.
fn pending_load_balancer(service: k8s::Service<'_>, at: Timestamp) -> Option<Event> {
    let is_pending = service.spec().type_() == "LoadBalancer"
        && service.status().load_balancer().ingress().is_empty();
    is_pending.then(|| {
        let ports = service.spec().ports();
        let ports =
            Vec::from_iter(ports.map(|it| format!("{}/{}", it.port().unwrap_or(0), it.protocol())));
        let message = format!(
            "cannot publish {} on the nodes: a port is used by another service, by the HTTP routes, \
             by a program of the nodes or by swarmr itself; free it, choose another port, or use the node port",
            ports.join(", ")
        );
        Event::warning("SyncLoadBalancerFailed", at, message)
    })
}

fn condition_event(condition: k8s::Condition<'_>) -> Option<Event> {
    let at = condition.last_transition_time().unwrap_or_default();
    let message = condition.message();
    match (condition.type_(), condition.reason()) {
        ("Complete", _) => Some(Event::normal("Completed", at, "Job completed")),
        ("Suspended", "JobResumed") => Some(Event::normal("Resumed", at, message)),
        ("Suspended", _) => Some(Event::normal("Suspended", at, message)),
        ("Failed", reason) => {
            let mut known = JOB_FAILURES.into_iter();
            Some(Event::warning(known.find(|it| *it == reason)?, at, message))
        }
        _ => None,
    }
}

fn service_events(state: &State, kind: Kind, service: &Service) -> Vec<Event> {
    let mut events = Vec::new();
    let withheld = state.tasks_of(service.id).filter(|it| is_withheld(it));
    if let Some(task) = withheld.min_by_key(|it| it.slot) {
        let at = task.meta.updated_at;
        events.extend(task.waiting.as_deref().map(|waiting| match waiting {
            Waiting::Quota(_) => {
                let why = crate::cluster::quota::refusal(state, task).unwrap_or_default();
                Event::warning("FailedCreate", at, format!("Error creating: {why}"))
            }
            _ => Event::normal("Waiting", at, waiting.to_string()),
        }));
    }
    let Some(workload) = service.spec.workload() else {
        return events;
    };
    if !service.spec.mode.is_job() {
        let (reason, noun) = match kind {
            Kind::Deployment => ("ScalingReplicaSet", "replica set"),
            _ => ("RollingOut", "controller revision"),
        };
        events.extend(revision::history(service).into_values().map(|it| {
            let name = revision::name(it.workload);
            let number = it.workload.revision;
            let message = format!("Rolling out {noun} {name} as revision {number}");
            Event::normal(reason, it.created_at, message).with_id(name)
        }));
    }
    let records = service.job.iter().flat_map(|job| &job.records);
    events.extend(
        records
            .filter(|_| kind == Kind::CronJob)
            .map(|record| match record {
                Record::Run(run) => {
                    let message = format!("Created job {}", run_job_name(workload, run.number));
                    Event::normal("SuccessfulCreate", run.started_at, message).with_id(run.number)
                }
                Record::Omission(skipped) => {
                    let event = match skipped.why {
                        Why::Missed => Event::warning(
                            "MissSchedule",
                            skipped.first,
                            "Missed the scheduled time to start a job",
                        ),
                        Why::Overlap { .. } | Why::TooMany { .. } => Event::normal(
                            "JobAlreadyActive",
                            skipped.first,
                            "Not starting a job while earlier ones are active",
                        ),
                    };
                    Event {
                        last_at: skipped.last,
                        count: skipped.count,
                        ..event.with_id(skipped.first)
                    }
                }
            }),
    );
    events
}
