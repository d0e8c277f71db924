//! The ephemeral containers of a pod, which take the positions after those of its spec.

use swarmr_runtime::RuntimeError;
use swarmr_runtime::container::DesiredContainer;
use tokio::sync::{oneshot, watch};
use tokio_util::task::AbortOnDropHandle;

use super::launch::LaunchError;
use super::{MemberRuntime, PodWorker};
use crate::images::{DesiredImage, ObtainedImage};
use crate::task::pod::record::MemberRecord;
use crate::task::pod::regular_count;
use crate::worker::image::pull_error;

/// A pull in the background, during which the pod's own containers are still supervised.
pub(super) struct Pull {
    result: oneshot::Receiver<Result<ObtainedImage, RuntimeError>>,
    _running: AbortOnDropHandle<()>,
}

impl PodWorker {
    /// Gives each ephemeral container its record. Only the restore of a backup takes one away.
    pub(super) fn follow_ephemeral(&mut self) {
        let regular = regular_count(&self.members);
        let pairs = self.members.iter().zip(&self.pod.members).skip(regular);
        let kept = regular
            + pairs
                .take_while(|(it, record)| it.name == record.name)
                .count();
        let removed = self.pod.members.drain(kept..).filter_map(|it| it.current);
        self.base.leftovers.extend(removed.map(|it| it.id));
        self.base.needs_inspection |= self.live.len() > kept;
        self.live.truncate(kept);
        for member in &self.members[kept..] {
            self.pod.members.push(MemberRecord {
                name: member.name.clone(),
                ..MemberRecord::default()
            });
            self.live.push(MemberRuntime {
                needs_image: true,
                ..MemberRuntime::default()
            });
        }
    }

    pub(super) fn pull_in_background(&mut self, position: usize) {
        let member = &self.members[position];
        let fetcher = self.base.shared.image_fetcher();
        let logins = self.config.logins_for(&member.spec.image);
        let desired = DesiredImage {
            service: self.config.service,
            reference: member.spec.image.clone(),
            login: fetcher.login(&logins),
            policy: member.options.pull_policy,
        };
        let (sender, result) = oneshot::channel();
        let changed = self.checked.clone();
        let running = tokio::spawn(async move {
            // The receiver is dropped together with this task.
            let _ = sender.send(fetcher.obtain(&desired, &watch::Sender::default()).await);
            changed.notify_one();
        });
        self.live[position].pull = Some(Pull {
            result,
            _running: AbortOnDropHandle::new(running),
        });
    }

    /// Handles the pulls that have ended.
    pub(super) fn collect_pulls(&mut self) {
        for position in 0..self.live.len() {
            let pull = &mut self.live[position].pull;
            let Some(result) = pull.as_mut().and_then(|it| it.result.try_recv().ok()) else {
                continue;
            };
            *pull = None;
            match result {
                Ok(image) => self.pulled(position, &image),
                Err(error) => {
                    let reason = pull_error(&self.members[position].spec.image, &error);
                    self.fail_or_block_on_image(position, reason);
                }
            }
        }
    }

    /// Puts an ephemeral container into the process namespace of its target, if it has one.
    pub(super) fn join_target(
        &self,
        position: usize,
        desired: &mut DesiredContainer,
    ) -> Result<(), LaunchError> {
        let ephemeral = self.members[position].ephemeral.as_ref();
        let Some(name) = ephemeral.map(|it| &it.target).filter(|it| !it.is_empty()) else {
            return Ok(());
        };
        let target = self
            .pod
            .members
            .iter()
            .find(|it| it.name == *name && it.runs());
        let not_running =
            || LaunchError::Fatal(format!("the target container {name} is not running"));
        let target = target
            .and_then(|it| it.current.as_ref())
            .ok_or_else(not_running)?;
        if desired.host_config.pid_mode.is_empty() {
            desired.host_config.pid_mode = format!("container:{}", target.id);
        }
        Ok(())
    }
}
