//! Translates between a pod's record and that of a plain task, which names only its current container.

use swarmr_runtime::{Health, Phase};
use swarmr_state::objects::task::{ContainerStatus, TaskState};

use super::PodWorker;
use crate::task::pod::record::{Exit, ExitKind, Instance, MemberRecord, PodRecord};
use crate::task::pod::{Member, Sandbox};
use crate::task::record::TaskRecord;

/// Returns the pod's record for a task that has none, because it is new or was plain.
pub(super) fn pod_record(
    task: &TaskRecord,
    members: &[Member],
    sandbox: Option<Sandbox>,
) -> PodRecord {
    let started = task
        .container
        .as_ref()
        .filter(|_| task.was_started() && !task.has_ended());
    let records = members.iter().map(|member| {
        let mut record = MemberRecord {
            name: member.name.clone(),
            ..MemberRecord::default()
        };
        match member.stage {
            Some(u32::MAX) => {
                record.current = started.map(|started| Instance {
                    id: started.id.to_string(),
                    pid: started.pid,
                    phase: Phase::Running(Health::Unchecked),
                });
            }
            Some(stage) if stage < task.stage => {
                record.exit = Some(Exit {
                    code: 0,
                    error: None,
                    at: task.at,
                    restart_at: None,
                    kind: ExitKind::Exited,
                    message: String::new(),
                });
            }
            _ => {}
        }
        record
    });
    PodRecord {
        sandbox: None,
        shares_namespaces: sandbox == Some(Sandbox::Namespaces),
        members: records.collect(),
        listens: task.state == TaskState::Running,
    }
}

impl PodWorker {
    /// Updates a plain task's record after its containers have changed.
    pub(super) fn update_plain_record(&mut self) {
        let main = self.main();
        let inits = self.pod.members[..main].iter();
        let has_completed =
            |init: &&MemberRecord| init.exit.as_ref().is_some_and(|it| it.error.is_none());
        let stage = inits.take_while(has_completed).count();
        let record = &mut self.base.record;
        let statuses = &self.base.shared.statuses;
        if stage > record.stage as usize && !record.has_ended() {
            record.stage = stage as u32;
            record.container = None;
            record.err.clear();
            statuses.put(self.base.task, record);
        }
        let (completed, rest) = self.pod.members.split_at_mut(stage);
        let current = rest.first().and_then(|member| member.current.as_ref());
        if let Some(current) = current {
            let known = record.container.take();
            record.container = Some(ContainerStatus {
                id: current.id.as_str().into(),
                pid: current.pid,
                exit_code: match current.phase {
                    Phase::Exited { code, .. } => code,
                    Phase::Created | Phase::Running(_) => 0,
                },
                ..known
                    .filter(|it| it.id == current.id.as_str().into())
                    .unwrap_or_default()
            });
            // An init container is kept until now, so that a restarted agent knows that it has run.
            let completed = completed.iter_mut().filter_map(|init| init.current.take());
            self.base.leftovers.extend(completed.map(|it| it.id));
        }
        let runs = current.is_some_and(Instance::runs);
        if runs && record.state == TaskState::Running {
            // The container may have been restarted externally, which changes its PID.
            statuses.put(self.base.task, record);
        }
        if runs || record.was_started() {
            let is_terminating = record.has_ended() || record.stop_reason.is_some();
            statuses.set_dead(self.base.task, !runs || is_terminating);
        }
    }
}
