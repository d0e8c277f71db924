//! Keeps a container from starting on data that a container outside the cluster is writing to.
//!
//! Lock files with a process ID do not work across containers, so two databases would both start, and
//! corrupt their files. The check runs before a container is created, while its predecessor still serves,
//! and again before it starts, which may be much later.

use swarmr_runtime::{LABEL_CLUSTER, WritableMount};
use swarmr_spec::container::Mount;
use swarmr_spec::host_directory::{SHARED_LABEL, is_system_path, overlap, shared_label};
use swarmr_spec::shell::quote;
use swarmr_state::encoding::messages::OUTSIDE_WRITER;

use super::PodWorker;
use super::launch::LaunchError;

impl PodWorker {
    pub(super) async fn check_outside_writers(&self, position: usize) -> Result<(), LaunchError> {
        if self.members[position].spec.mounts.is_empty() {
            return Ok(());
        }
        let spec = &self.config.spec;
        let mut mounts = self.mounts_of(position)?;
        mounts.retain(|mount| {
            let is_data = mount.is_named_volume() || spec.host_directory(mount).is_some();
            is_data && !mount.read_only && !spec.shares_with_outside(mount)
        });
        if mounts.is_empty() {
            return Ok(());
        }
        let others = self.base.shared.runtime.writable_mounts().await?;
        let cluster = self.config.cluster.to_string();
        for mount in &mounts {
            if let Some(other) = others.iter().find(|it| conflicts(mount, it, &cluster)) {
                return Err(LaunchError::Fatal(format!(
                    "{OUTSIDE_WRITER} {}; run `docker stop {}` on node {}, or, if both may write at \
                     once, give that container the label {SHARED_LABEL}=true or the service the label {}=true",
                    mount.source,
                    quote(&other.user.name),
                    self.config.hostname,
                    shared_label(&mount.target)
                )));
            }
        }
        Ok(())
    }
}

fn conflicts(mount: &Mount, other: &WritableMount, cluster: &str) -> bool {
    let has_label = |name: &str, value: &str| other.labels.get(name).is_some_and(|it| it == value);
    let is_same_data = match &other.volume {
        Some(volume) => *volume == mount.source,
        None => {
            // A tmpfs has no source.
            let source = other.source.to_string_lossy();
            mount.is_bind()
                && other.source.is_absolute()
                && !is_system_path(&source)
                && overlap(&source, &mount.source)
        }
    };
    is_same_data && !has_label(LABEL_CLUSTER, cluster) && !has_label(SHARED_LABEL, "true")
}

#[cfg(test)]
mod tests {
    use swarmr_protocol::volume::VolumeUser;
    use swarmr_spec::parse;

    use super::*;

    #[test]
    fn only_undeclared_outside_writers_of_the_same_data_conflict() {
        let volume = "src=rows,dst=/data";
        let directory = "type=bind,src=/srv/pg,dst=/data";
        let plain = ("com.docker.compose.project", "shop");
        for (mount, written, label, expected) in [
            (volume, "rows", plain, true),
            (volume, "other", plain, false),
            (volume, "rows", (LABEL_CLUSTER, "ours"), false),
            (volume, "rows", (LABEL_CLUSTER, "earlier"), true),
            (volume, "rows", (SHARED_LABEL, "true"), false),
            (directory, "/srv/pg", plain, true),
            (directory, "/srv/pg/17", plain, true),
            (directory, "/srv", plain, true),
            (directory, "/srv/pg2", plain, false),
            (directory, "/", plain, false),
        ] {
            let other = WritableMount {
                user: VolumeUser::default(),
                labels: [(label.0.to_owned(), label.1.to_owned())].into(),
                volume: (!written.starts_with('/')).then(|| written.to_owned()),
                source: written.into(),
                target: "/data".to_owned(),
            };
            let found = conflicts(&parse::mount(mount).unwrap(), &other, "ours");
            assert_eq!(found, expected, "{mount} {written} {label:?}");
        }
    }
}
