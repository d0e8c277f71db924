//! The directories in which the engine keeps its data. Its API does not report that of containerd,
//! which `data-root` does not move.

use std::fs;
use std::path::{Path, PathBuf};

use bollard::models::SystemInfo;
use swarmr_runtime::images::ImageStore;
use tokio::net::UnixStream;
use tokio::task::spawn_blocking;

const CONTAINERD_DEFAULT: &str = "/var/lib/containerd";
const CONTAINERD_BLOBS: &str = "io.containerd.content.v1.content/blobs/sha256";
/// A file in containerd's directory that it always has open.
const CONTAINERD_DATABASE: &str = "io.containerd.metadata.v1.bolt/meta.db";

#[derive(Debug, Clone)]
pub(crate) struct Directories {
    /// The engine's `data-root`.
    pub(crate) root: Option<PathBuf>,
    /// Set only if the engine uses the containerd image store.
    pub(crate) containerd: Option<PathBuf>,
    uses_overlay2: bool,
}

impl Directories {
    pub(crate) async fn find(info: &SystemInfo) -> Self {
        let root = info.docker_root_dir.as_deref().map(PathBuf::from);
        let mut containerd = None;
        if uses_containerd_store(info) {
            let pid = containerd_pid(info).await;
            // Engines before 27 do not report containerd's socket.
            let embedded = root.as_ref().map(|root| root.join("containerd/daemon"));
            let found = spawn_blocking(move || {
                let candidates = [
                    pid.and_then(directory_of),
                    embedded,
                    Some(CONTAINERD_DEFAULT.into()),
                ];
                candidates.into_iter().flatten().find(|path| path.exists())
            });
            containerd = found.await.ok().flatten();
        }
        Self {
            root,
            containerd,
            uses_overlay2: info.driver.as_deref() == Some("overlay2"),
        }
    }

    pub(crate) fn image_store(&self) -> Option<ImageStore> {
        if let Some(containerd) = &self.containerd {
            let blobs = containerd.join(CONTAINERD_BLOBS);
            return Some(ImageStore::Containerd { blobs });
        }
        let root = self.root.clone()?;
        self.uses_overlay2.then_some(ImageStore::Overlay2 { root })
    }
}

fn uses_containerd_store(info: &SystemInfo) -> bool {
    let mut status = info.driver_status.iter().flatten().flatten();
    status.any(|text| text.starts_with("io.containerd.snapshotter"))
}

/// Identifies the engine's containerd by its socket, because a host can run several.
async fn containerd_pid(info: &SystemInfo) -> Option<i32> {
    let address = info.containerd.as_ref()?.address.as_deref()?;
    let stream = UnixStream::connect(address.trim_start_matches("unix://")).await;
    stream.ok()?.peer_cred().ok()?.pid()
}

/// Finds a containerd's directory, however that was configured. Performs blocking I/O.
fn directory_of(pid: i32) -> Option<PathBuf> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
    let mut files = descriptors.filter_map(|descriptor| fs::read_link(descriptor.path()).ok());
    let database = files.find(|file| file.ends_with(CONTAINERD_DATABASE))?;
    database.ancestors().nth(2).map(Path::to_owned)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tokio::net::UnixListener;

    use super::*;

    #[tokio::test]
    async fn a_moved_containerd_directory_is_found_despite_a_stale_one() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path().canonicalize().unwrap();
        let database = root.join("moved").join(CONTAINERD_DATABASE);
        fs::create_dir_all(database.parent().unwrap()).unwrap();
        fs::create_dir_all(root.join("containerd/daemon")).unwrap();
        let _open = fs::File::create(database).unwrap();
        let _listener = UnixListener::bind(root.join("socket")).unwrap();
        for (driver, socket, expected) in [
            ("io.containerd.snapshotter.v1", "socket", Some("moved")),
            (
                "io.containerd.snapshotter.v1",
                "absent",
                Some("containerd/daemon"),
            ),
            ("classic", "socket", None),
        ] {
            let info = json!({"DockerRootDir": root, "DriverStatus": [["driver-type", driver]],
                "Containerd": {"Address": root.join(socket)}});
            let info: SystemInfo = serde_json::from_value(info).unwrap();
            let found = Directories::find(&info).await;
            assert_eq!(found.containerd, expected.map(|path| root.join(path)));
        }
    }
}
