//! Describes what this node has of a Compose project.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;
use swarmr_runtime::WritableMount;
use swarmr_spec::host_directory::{SHARED_LABEL, is_system_path, overlap};
use swarmr_spec::import::{
    ComposeContainer, ComposeMount, ComposeMountKind, ComposeProject, ImportPhase, PROJECT_LABEL,
};

use super::{Record, Volumes};

impl Volumes {
    pub(super) async fn survey(&self, name: &str, directory: String) -> Result<ComposeProject> {
        let mut project = self.runtime.compose_project(name).await?;
        if let Some(record) = self.imports.with(name, |it| it.record.clone()) {
            let is_replaced =
                |it: &ComposeContainer| record.replaced.get(&it.id) == Some(&it.started_at);
            let has_moved_in = record.progress.phase == ImportPhase::Imported
                && !project.containers.is_empty()
                && project.containers.iter().all(is_replaced);
            if has_moved_in {
                project.containers.clear();
            }
            if has_moved_in || !record.progress.phase.is_final() {
                project.import = Some(record.progress);
            }
        }
        let mut anonymous = BTreeSet::new();
        for volume in self.runtime.list_volumes().await? {
            let owner = volume.labels.get(PROJECT_LABEL).map(String::as_str);
            if volume.is_anonymous() {
                anonymous.insert(volume.name);
            } else if owner == Some(name) {
                project.volumes.insert(volume.name);
            }
        }
        if !project.containers.is_empty() {
            self.describe_mounts(&mut project.containers, &anonymous)
                .await?;
        }
        if !directory.is_empty() {
            let exists = tokio::task::spawn_blocking(move || Path::new(&directory).is_dir());
            project.has_directory = exists.await?;
        }
        Ok(project)
    }

    async fn describe_mounts(
        &self,
        containers: &mut [ComposeContainer],
        anonymous: &BTreeSet<String>,
    ) -> Result<()> {
        let mut others = self.runtime.writable_mounts().await?;
        others.retain(|other| {
            other.user.task.is_none()
                && other.labels.get(SHARED_LABEL).is_none_or(|it| it != "true")
                && containers.iter().all(|it| it.id != other.user.id)
        });
        for container in containers {
            let image = self.runtime.inspect_image(&container.image).await?;
            let declared = image.map(|it| it.volumes).unwrap_or_default();
            for mount in &mut container.mounts {
                let writer = others.iter().find(|it| writes_to(it, mount));
                mount.other_writer = writer.map(|it| it.user.name.clone());
                if anonymous.contains(&mount.source) {
                    let target = Path::new(&mount.target);
                    mount.kind = if declared.iter().any(|it| Path::new(it) == target) {
                        ComposeMountKind::Image
                    } else {
                        ComposeMountKind::Anonymous
                    };
                }
            }
        }
        Ok(())
    }

    /// Returns when each container of a record was last started. Its restart policy may have done that
    /// after the record was made.
    pub(super) async fn last_starts(
        &self,
        project: &str,
        record: &Record,
    ) -> BTreeMap<String, String> {
        let present = self.runtime.compose_project(project).await;
        let present = present.map(|it| it.containers).unwrap_or_default();
        let mut starts = BTreeMap::new();
        for recorded in record.containers() {
            let found = present.iter().find(|it| it.id == recorded.id);
            let container = found.unwrap_or(recorded);
            starts.insert(container.id.clone(), container.started_at.clone());
        }
        starts
    }
}

fn writes_to(other: &WritableMount, mount: &ComposeMount) -> bool {
    match &other.volume {
        Some(volume) => *volume == mount.source,
        None => {
            let source = other.source.to_string_lossy();
            other.source.is_absolute()
                && !is_system_path(&source)
                && overlap(&source, &mount.source)
        }
    }
}
