//! The snapshot command of a workload, from the annotations of its pods.

use swarmr_kube_model::{FieldError, Status};
use swarmr_spec::protection::SnapshotCommand;
use swarmr_spec::service::Labels;
use swarmr_spec::{ServiceSpec, parse};

use super::Subject;
use crate::problems;

const COMMAND: &str = "swarmr.io/snapshot-command";
const CONTAINER: &str = "swarmr.io/snapshot-container";
const TIMEOUT: &str = "swarmr.io/snapshot-timeout";

pub(super) fn apply(subject: &Subject<'_>, spec: &mut ServiceSpec) -> Result<(), Status> {
    let Some(workload) = spec.workload() else {
        return Ok(());
    };
    let path = problems::annotations_path(subject.pod_path());
    let command = read(&workload.annotations, &path)
        .map_err(|errors| Status::invalid(subject.resource(), subject.name(), errors))?;
    spec.swarmr.get_or_insert_default().snapshot_command = command.map(Box::new);
    Ok(())
}

fn read(annotations: &Labels, path: &str) -> Result<Option<SnapshotCommand>, Vec<FieldError>> {
    let Some(script) = annotations.get(COMMAND) else {
        if annotations.contains_key(CONTAINER) || annotations.contains_key(TIMEOUT) {
            let why = format!("{CONTAINER} and {TIMEOUT} have no effect without it");
            return Err(vec![FieldError::required(
                format!("{path}[{COMMAND}]"),
                why,
            )]);
        }
        return Ok(None);
    };
    let timeout = match annotations.get(TIMEOUT) {
        Some(text) => parse::duration(text).map_err(|error| {
            let problem = error.into_problem(TIMEOUT);
            vec![problems::at(format!("{path}[{TIMEOUT}]"), &problem)]
        })?,
        None => SnapshotCommand::DEFAULT_TIMEOUT,
    };
    Ok(Some(SnapshotCommand {
        command: SnapshotCommand::shell(script),
        container: annotations.get(CONTAINER).cloned(),
        timeout,
    }))
}
