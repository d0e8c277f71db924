//! The services of Kubernetes workloads, and the requests of their clients.

use swarmr_spec::ServiceSpec;
use swarmr_spec::job_policy::{ExitCodeMatch, IndexRange, JobPolicy, PodFailureRule, SuccessRule};
use swarmr_spec::kubernetes::{JobLimits, Workload, WorkloadKind};
use swarmr_state::{DocumentChange, DocumentContent, DocumentKey, DocumentWrite, Op, Reply};

use crate::specs::Settings;
use crate::words::{duration, list, number};
use crate::world::World;

/// Makes a spec a workload's, from settings such as `kind=Deployment min-ready=5s on-delete=yes
/// claims=data backoff-limit=2 active-deadline=1m`. The image represents the template.
pub(crate) fn add_workload(spec: &mut ServiceSpec, settings: &Settings) {
    let setting = |key: &str| settings.get(key).map(String::as_str);
    let Some(kind) = setting("kind") else { return };
    let kind: WorkloadKind = serde_json::from_value(kind.into()).expect("a kind of workload");
    let image = &spec.task_template.container_spec.image;
    let limits = JobLimits {
        backoff_limit: setting("backoff-limit").map_or(6, number),
        deadline: setting("active-deadline").map(duration),
        indexed: setting("indexed") == Some("yes"),
    };
    let workload = Workload {
        kind,
        name: spec.name.clone(),
        template: image.as_str().into(),
        template_hash: image.clone(),
        claims: setting("claims")
            .into_iter()
            .flat_map(list)
            .map(str::to_owned)
            .collect(),
        min_ready: setting("min-ready").map(duration).unwrap_or_default(),
        update_on_delete: setting("on-delete") == Some("yes"),
        job: (spec.mode.is_job() || limits.deadline.is_some()).then_some(limits),
        job_policy: Some(job_policy(settings))
            .filter(|it| *it != JobPolicy::default())
            .map(Box::new),
        ..Workload::default()
    };
    if setting("in-place") == Some("yes") {
        let restart = &mut spec.swarmr.get_or_insert_default().restart;
        restart.get_or_insert_default().in_place = true;
    }
    spec.swarmr.get_or_insert_default().kubernetes = Some(Box::new(workload));
}

/// Reads settings such as `on-failure=FailJob:42,Count:!1,Ignore:disruption per-index=1 max-failed=2
/// succeed=0-3:2 work-queue=yes ttl=1m`.
fn job_policy(settings: &Settings) -> JobPolicy {
    let setting = |key: &str| settings.get(key).map(String::as_str);
    let items = |key| setting(key).into_iter().flat_map(list);
    JobPolicy {
        failure_rules: items("on-failure").map(failure_rule).collect(),
        backoff_limit_per_index: setting("per-index").map(number),
        max_failed_indexes: setting("max-failed").map(number),
        success_rules: items("succeed").map(success_rule).collect(),
        work_queue: setting("work-queue") == Some("yes"),
        time_to_live: setting("ttl").map(duration),
    }
}

fn failure_rule(text: &str) -> PodFailureRule {
    let (action, cause) = text.split_once(':').expect("ACTION:CAUSE");
    let code = cause.trim_start_matches('!').parse().ok();
    PodFailureRule {
        action: serde_json::from_value(action.into()).expect("an action"),
        on_exit_codes: code.map(|code| ExitCodeMatch {
            container: None,
            codes: vec![code],
            negated: cause.starts_with('!'),
        }),
        on_disruption: cause == "disruption",
    }
}

fn success_rule(text: &str) -> SuccessRule {
    let (indexes, count) = text.split_once(':').expect("FIRST-LAST:COUNT or any:COUNT");
    let range = indexes.split_once('-').map(|(first, last)| IndexRange {
        first: number(first),
        last: number(last),
    });
    SuccessRule {
        indexes: Vec::from_iter(range),
        count: number(count),
    }
}

impl World {
    /// Wraps an operation on a workload's service as the Kubernetes API does.
    pub(crate) fn as_owner(&self, op: Op) -> Op {
        match self.state.check_ownership(&op) {
            Ok(()) => op,
            Err(_) => Op::WriteDocuments(Box::new(DocumentWrite {
                effects: vec![op],
                ..DocumentWrite::default()
            })),
        }
    }

    pub(crate) fn create_claim(&mut self, name: &str) -> Reply {
        let changes = vec![DocumentChange {
            key: DocumentKey::new("persistentvolumeclaims", "default", name),
            version: None,
            content: Some(DocumentContent::default()),
        }];
        self.propose(Op::WriteDocuments(Box::new(DocumentWrite {
            changes,
            ..DocumentWrite::default()
        })))
    }

    /// `verb` is `delete`, `evict` or `force`.
    pub(crate) fn delete_pod(&mut self, verb: &str, name: &str) -> Reply {
        let task = self.task_named(name).expect("the task");
        self.propose(Op::DeleteTask {
            task,
            respect_budget: verb == "evict",
            force: verb == "force",
        })
    }
}
