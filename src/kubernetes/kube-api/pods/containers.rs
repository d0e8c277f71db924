//! Finds the container that a request names, with Kubernetes' errors. Performs no I/O.

use swarmr_kube_model::Status;
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::ContainerRole;
use swarmr_state::Task;
use swarmr_state::objects::container::ContainerId;
use swarmr_state::objects::task::{ContainerPhase, ContainerReport, TaskState};

use super::PodRequest;

impl PodRequest {
    pub(super) fn spec(&self) -> Result<&ServiceSpec, Status> {
        let service = self.state.service_or_departed(self.task.service);
        let spec = service.and_then(|it| it.spec_at(self.task.spec_version));
        let gone = || Status::new(404, "NotFound", format!("pods {:?} not found", self.name));
        Ok(spec.ok_or_else(gone)?)
    }

    /// Returns the state of the container with this name, or of the only one.
    pub(super) fn container(&self, name: Option<&str>) -> Result<ContainerReport, Status> {
        let spec = self.spec()?;
        let mut ephemeral = self.state.ephemeral_containers(self.task.id).iter();
        let name = match name {
            Some(name) if ephemeral.any(|it| it.container.name == name) => name,
            _ => choose(spec, &self.name, name.unwrap_or_default())?,
        };
        let detail = self.task.detail().into_iter();
        let mut reports = detail.flat_map(|it| it.all_containers());
        let report = reports.find(|it| it.name == name).cloned();
        Ok(report.unwrap_or_else(|| ContainerReport {
            name: name.to_owned(),
            ..if name == spec.main_container().name {
                plain_report(&self.task)
            } else {
                ContainerReport::default()
            }
        }))
    }

    pub(super) fn require_node(&self) -> Result<(), Status> {
        let unscheduled = || format!("pod {} does not have a host assigned", self.name);
        let node = self.task.node.map(drop);
        node.ok_or_else(|| Status::bad_request(unscheduled()))
    }
}

/// Describes the main container of a task that reports no details.
fn plain_report(task: &Task) -> ContainerReport {
    let id = task.status.container.as_ref().map(|it| it.id.clone());
    ContainerReport {
        id: id.unwrap_or_default(),
        phase: match task.status.state {
            _ if task.has_ended() => ContainerPhase::Exited,
            TaskState::Starting | TaskState::Running => ContainerPhase::Running,
            _ => ContainerPhase::Waiting,
        },
        ..ContainerReport::default()
    }
}

/// Returns a running container of a task. They all share one network namespace.
pub(super) fn any_running(task: &Task) -> Option<ContainerId> {
    let plain = [plain_report(task)];
    let reports = task.detail().map_or(&plain[..], |it| &it.containers[..]);
    let found = reports.iter().find(|it| is_running(it));
    found.map(|it| it.id.clone())
}

pub(super) fn is_running(container: &ContainerReport) -> bool {
    container.phase == ContainerPhase::Running && container.id != ContainerId::default()
}

fn choose<'a>(spec: &'a ServiceSpec, pod: &str, name: &str) -> Result<&'a str, Status> {
    let names: Vec<&str> = spec
        .all_containers()
        .map(|container| container.name)
        .collect();
    if !name.is_empty() {
        let unknown = || format!("container {name} is not valid for pod {pod}");
        let found = names.into_iter().find(|it| *it == name);
        return found.ok_or_else(|| Status::bad_request(unknown()));
    }
    if spec.containers().any(|it| it.role == ContainerRole::Peer) {
        Err(Status::bad_request(format!(
            "a container name must be specified for pod {pod}, choose one of: [{}]",
            names.join(" ")
        )))
    } else {
        Ok(spec.main_container().name)
    }
}

/// Returns the container on the engine that has the requested log.
pub(super) fn with_log(
    container: &ContainerReport,
    pod: &str,
    previous: bool,
) -> Result<ContainerId, Status> {
    let subject = format!("container {:?} in pod {pod:?}", container.name);
    let last = container.previous.as_ref().map(|it| it.id.clone());
    if previous {
        let missing = || format!("previous terminated {subject} not found");
        return last.ok_or_else(|| Status::bad_request(missing()));
    }
    let why = match (container.phase, container.code.as_str()) {
        (ContainerPhase::Waiting, "ErrImagePull") => "is waiting to start: image can't be pulled",
        (ContainerPhase::Waiting, "ImagePullBackOff") => {
            "is waiting to start: trying and failing to pull image"
        }
        (ContainerPhase::Waiting, "") => "is waiting to start: ContainerCreating",
        (ContainerPhase::Waiting, code) => &format!("is waiting to start: {code}"),
        _ if container.id == ContainerId::default() => "is not available",
        _ => return Ok(container.id.clone()),
    };
    last.ok_or_else(|| Status::bad_request(format!("{subject} {why}")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmr_state::objects::task::PreviousContainer;

    use super::*;

    #[test]
    fn a_name_is_needed_only_among_several_application_containers() {
        let spec = |role: &str| -> ServiceSpec {
            let containers = json!([{"Name": "i", "Role": "init"}, {"Name": "b", "Role": role}]);
            let extension = json!({"Container": {"Name": "a"}, "Containers": containers});
            serde_json::from_value(json!({"Swarmr": extension})).unwrap()
        };
        let sidecar = spec("sidecar");
        let peer = spec("peer");
        assert_eq!(choose(&sidecar, "p", ""), Ok("a"));
        assert_eq!(choose(&peer, "p", "i"), Ok("i"));
        assert_eq!(
            choose(&peer, "p", "").unwrap_err().message,
            "a container name must be specified for pod p, choose one of: [i a b]"
        );
        let unknown = choose(&peer, "p", "z").unwrap_err();
        assert_eq!(unknown.message, "container z is not valid for pod p");
    }

    #[test]
    fn a_waiting_container_shows_the_log_of_its_last_run() {
        let mut container = ContainerReport {
            name: "a".to_owned(),
            id: "new".into(),
            code: "PodInitializing".to_owned(),
            ..ContainerReport::default()
        };
        let error = |previous| with_log(&container, "p", previous).unwrap_err().message;
        let subject = r#"container "a" in pod "p""#;
        assert_eq!(
            error(false),
            format!("{subject} is waiting to start: PodInitializing")
        );
        assert_eq!(
            error(true),
            format!("previous terminated {subject} not found")
        );
        container.previous = Some(PreviousContainer {
            id: "old".into(),
            ..PreviousContainer::default()
        });
        assert_eq!(with_log(&container, "p", false), Ok("old".into()));
        container.phase = ContainerPhase::Exited;
        assert_eq!(with_log(&container, "p", false), Ok("new".into()));
        assert_eq!(with_log(&container, "p", true), Ok("old".into()));
    }
}
