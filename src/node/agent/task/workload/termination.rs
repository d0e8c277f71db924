//! The source of a container's termination message.
//!
//! It is read from the pod's template, because a workload keeps the native spec to which an earlier
//! release lowered it.

use serde::Deserialize;
use swarmr_spec::container::Mount;
use swarmr_spec::extension::TaskVolumeMount;
use swarmr_spec::kubernetes::Workload;

/// The scratch volume with a pod's message files. No volume of a pod can have a dot in its name.
pub(crate) const MESSAGE_VOLUME: &str = "kube.termination-log";
/// The kubelet's limit on the end of a message file.
pub(crate) const FILE_BYTES_MAX: u64 = 4 << 10;
/// The kubelet's limits on the end of a log that is used instead of the file.
pub(crate) const LOG_LINES_MAX: usize = 80;
const LOG_BYTES_MAX: usize = 2 << 10;
const DEFAULT_PATH: &str = "/dev/termination-log";

/// The fields of a Kubernetes container that concern its termination message.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct MessageSource {
    name: String,
    #[serde(rename = "terminationMessagePath")]
    path: String,
    #[serde(rename = "terminationMessagePolicy")]
    policy: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Template {
    spec: PodSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodSpec {
    containers: Vec<MessageSource>,
    init_containers: Vec<MessageSource>,
}

impl MessageSource {
    pub(crate) fn in_template(workload: &Workload, container: &str) -> Self {
        let Template { spec } = serde_json::from_str(&workload.template).unwrap_or_default();
        let mut containers = spec.containers.into_iter().chain(spec.init_containers);
        containers
            .find(|it| it.name == container)
            .unwrap_or_default()
    }

    /// Reads the JSON of one container.
    pub(crate) fn in_definition(definition: &str) -> Self {
        serde_json::from_str(definition).unwrap_or_default()
    }

    pub(crate) fn falls_back_to_log(&self) -> bool {
        self.policy == "FallbackToLogsOnError"
    }

    /// Returns the file's path in the container, or `None` if the engine could not mount it there:
    /// at or above the target of another mount, or inside a read-only one of its own.
    pub(crate) fn target(&self, mounts: &[Mount], volumes: &[TaskVolumeMount]) -> Option<String> {
        let parts = self.path.split('/').filter(|it| !matches!(*it, "" | "."));
        let path = match self.path.as_str() {
            "" => DEFAULT_PATH.to_owned(),
            _ => format!("/{}", Vec::from_iter(parts).join("/")),
        };
        let contains = |outer: &str, inner: &str| std::path::Path::new(inner).starts_with(outer);
        let targets = mounts.iter().map(|it| &it.target);
        let mut targets = targets.chain(volumes.iter().map(|it| &it.target));
        let is_taken = path == "/" || targets.any(|target| contains(&path, target));
        let is_read_only = (mounts.iter()).any(|it| it.read_only && contains(&it.target, &path));
        (!is_taken && !is_read_only).then_some(path)
    }
}

/// The last bytes of a container's log.
#[derive(Debug, Default)]
pub(crate) struct LogTail(Vec<u8>);

impl LogTail {
    /// Appends an entry, which starts with a timestamp and a space.
    pub(crate) fn push(&mut self, entry: &[u8]) {
        let output = entry.splitn(2, |byte| *byte == b' ').nth(1);
        self.0.extend_from_slice(output.unwrap_or_default());
        self.0.drain(..self.0.len().saturating_sub(LOG_BYTES_MAX));
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_file_is_not_mounted_where_the_engine_would_refuse_it() {
        let mount = |target: &str, read_only| Mount {
            target: target.to_owned(),
            read_only,
            ..Mount::default()
        };
        let mounts = [mount("/etc/app", true), mount("/data", false)];
        for (path, expected) in [
            ("", Some("/dev/termination-log")),
            ("tmp//./why", Some("/tmp/why")),
            ("/data/why", Some("/data/why")),
            ("/etc/application", Some("/etc/application")),
            ("/etc/app/why", None),
            ("/data", None),
            ("/etc", None),
            ("/", None),
        ] {
            let source = MessageSource {
                path: path.to_owned(),
                ..MessageSource::default()
            };
            assert_eq!(source.target(&mounts, &[]).as_deref(), expected, "{path}");
        }
    }

    #[test]
    fn a_log_tail_keeps_the_last_output_without_timestamps() {
        let mut tail = LogTail::default();
        tail.push(format!("2030-01-01T00:00:00Z {}\n", "x".repeat(5_000)).as_bytes());
        tail.push(b"2030-01-01T00:00:01Z no such table\n");
        let bytes = tail.into_bytes();
        assert_eq!(bytes.len(), 2048);
        assert!(bytes.ends_with(b"xx\nno such table\n"));
    }
}
