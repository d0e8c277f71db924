//! Authorization of new and existing containers.

use serde_json::Value;
use swarmr_access::{Denied, Policy, volume_names};
use swarmr_api_types::uri::encode;
use swarmr_engine_client::Engine;
use swarmr_http_server::error::ApiError;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{ServiceSpec, TaskId};
use swarmr_state::{Service, State, Task};

use super::super::location::has_container;
use super::{inspect, volumes};
use crate::context::Api;

const LABEL_TASK: &str = "com.docker.swarm.task.id";

/// Authorizes a new container on the local engine, and removes unknown keys from its body.
pub(super) async fn create(api: &Api, body: &mut Value) -> Result<(), ApiError> {
    let policy = api.policy_state().await;
    policy.check(api, |it| it.new_container(body))?;
    volumes::check_on_engine(api, &policy, volume_names(&body["HostConfig"])).await
}

/// Returns a container's full ID if the caller would be allowed to create that container.
pub(super) async fn existing(
    api: &Api,
    engine: &Engine,
    container: &str,
) -> Result<String, ApiError> {
    let found = inspect(engine, &format!("/containers/{}/json", encode(container))).await?;
    let id = found["Id"].as_str().unwrap_or_default().to_owned();
    let policy = api.policy_state().await;
    let explain = |it: Denied| it.about("access to this container requires the admin role");
    if let Some((task, service, spec)) = labelled_task(&policy.state, &found) {
        // Any container of a pod can be a way into its ephemeral containers.
        let spec = &spec.with_ephemeral(policy.state.ephemeral_containers(task.id));
        // Stopping a task's container makes the service start another one, or roll back.
        let check = |it: &Policy<'_>| it.service(spec).and_then(|()| it.existing_service(service));
        let explain = |it: Denied| match it.needs {
            ClientRole::Admin => explain(it),
            _ => it,
        };
        policy.check(api, |it| check(it).map_err(explain))?;
        // Labels can come from an image, so they can restrict access but not grant it.
        if has_container(task, &id) {
            return Ok(id);
        }
    }
    if api.caller.namespaces().is_some() {
        let what = "access to a container without a service";
        let denied = Denied::outside_namespaces(ClientRole::Operator, what);
        return Err(api.caller.refuse(&denied).into());
    }
    let mut config = found["HostConfig"].clone();
    let is_local = std::ptr::eq(engine, api.engine.as_ref());
    let is_denied = policy
        .check(api, |it| it.existing_container(&config))
        .is_err();
    if is_denied && is_local {
        remove_defaults(&mut config, &inspect(engine, "/info").await?);
    }
    policy.check(api, |it| it.existing_container(&config).map_err(explain))?;
    if is_local {
        volumes::check_on_engine(api, &policy, volume_names(&config)).await?;
    }
    Ok(id)
}

/// Returns the task that the labels of an inspected container name, with its service and spec.
fn labelled_task<'a>(
    state: &'a State,
    found: &Value,
) -> Option<(&'a Task, &'a Service, &'a ServiceSpec)> {
    let task: TaskId = found["Config"]["Labels"][LABEL_TASK]
        .as_str()?
        .parse()
        .ok()?;
    let task = state.task(task)?;
    let service = state.service(task.service)?;
    Some((task, service, service.spec_at(task.spec_version)?))
}

/// Removes the settings that the engine gives every container, including those of operators.
fn remove_defaults(host_config: &mut Value, info: &Value) {
    let Some(config) = host_config.as_object_mut() else {
        return;
    };
    // An engine lists this option only if containers get their own cgroup namespace by default.
    let options = info["SecurityOptions"].as_array();
    if options.is_some_and(|options| !options.iter().any(|it| it == "name=cgroupns")) {
        config.remove("CgroupnsMode");
    }
    let driver = config.get("LogConfig").map(|logs| &logs["Type"]);
    if driver.is_some_and(|driver| driver.is_string() && *driver == info["LoggingDriver"]) {
        config.remove("LogConfig");
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_engines_own_defaults_are_exempt() {
        let config = json!({"CgroupnsMode": "host", "Privileged": true,
            "LogConfig": {"Type": "syslog", "Config": {"syslog-address": "udp://logs.example:514"}}});
        let without_defaults = |info: Value| {
            let mut config = config.clone();
            remove_defaults(&mut config, &info);
            config
        };
        let usual = json!({"SecurityOptions": ["name=cgroupns"], "LoggingDriver": "json-file"});
        assert_eq!(without_defaults(usual), config);
        assert_eq!(without_defaults(json!({})), config);
        let other = json!({"SecurityOptions": ["name=apparmor"], "LoggingDriver": "syslog"});
        assert_eq!(without_defaults(other), json!({"Privileged": true}));
    }
}
