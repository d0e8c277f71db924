//! The services of Kubernetes workloads, and the requests of their clients.

use swarmr_spec::ServiceSpec;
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
        indexed: false,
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
        ..Workload::default()
    };
    spec.swarmr.get_or_insert_default().kubernetes = Some(Box::new(workload));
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
