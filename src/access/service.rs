//! Checks that a service's containers are isolated from their nodes. Specs are destructured
//! exhaustively, so that a new field cannot be overlooked.

use serde::Serialize;
use serde_json::Value;
use swarmr_spec::extension::Extension;
use swarmr_spec::{ContainerSpec, ServiceSpec, TaskSpec};

use crate::Denied;
use crate::allow_list::{Verdict, unless_trivial};
use crate::host_config::{capabilities, gpus, host_config, log_driver, log_options, network};
use crate::mount::mount;

/// Authorizes a service spec for an operator. `allowed` lists the host paths that operators may
/// mount.
pub fn service(spec: &ServiceSpec, allowed: &[String]) -> Result<(), Denied> {
    let ServiceSpec {
        task_template,
        swarmr,
        name: _,
        labels: _,
        mode: _,
        update_config: _,
        rollback_config: _,
        networks: _,
        endpoint_spec: _,
    } = spec;
    let mut reasons = Reasons::default();
    task(task_template, allowed, &mut reasons);
    if let Some(own) = swarmr {
        extension(own, allowed, &mut reasons);
    }
    for attachment in spec.networks() {
        // Cluster networks appear here by ID, so only the host network needs checking.
        if attachment.target == "host" {
            reasons.note("network", network(&attachment.target));
        }
    }
    Denied::for_all(&reasons.0)
}

#[derive(Default)]
struct Reasons(Vec<String>);

impl Reasons {
    fn note(&mut self, place: &str, verdict: Verdict) {
        if let Err(why) = verdict {
            self.0.push(format!("{place}: {why}"));
        }
    }
}

fn task(spec: &TaskSpec, allowed: &[String], reasons: &mut Reasons) {
    let TaskSpec {
        container_spec,
        log_driver: logs,
        resources: _,
        restart_policy: _,
        placement: _,
        networks: _,
        force_update: _,
        runtime: _,
        // These fields are stored but never acted on.
        other: _,
    } = spec;
    container(container_spec, allowed, reasons);
    if let Some(logs) = logs {
        reasons.note("LogDriver", log_driver(&logs.name));
        reasons.note("LogDriver", log_options(&to_json(&logs.options)));
    }
}

fn container(spec: &ContainerSpec, allowed: &[String], reasons: &mut Reasons) {
    let ContainerSpec {
        mounts,
        capability_add,
        other,
        image: _,
        labels: _,
        command: _,
        args: _,
        hostname: _,
        env: _,
        dir: _,
        user: _,
        groups: _,
        stop_signal: _,
        tty: _,
        open_stdin: _,
        read_only: _,
        stop_grace_period: _,
        healthcheck: _,
        hosts: _,
        dns_config: _,
        secrets: _,
        configs: _,
        isolation: _,
        init: _,
        sysctls: _,
        capability_drop: _,
        ulimits: _,
        oom_score_adj: _,
    } = spec;
    for one in mounts {
        reasons.note("Mounts", mount(&mut to_json(one), allowed));
    }
    reasons.note("CapabilityAdd", capabilities(capability_add));
    let privileges = other.get("Privileges").and_then(Value::as_object);
    for (key, value) in privileges.into_iter().flatten() {
        let is_default = value["Mode"] == "default";
        if key != "NoNewPrivileges" && !is_default {
            let verdict = unless_trivial(value, "it changes the container's security profile");
            reasons.note(&format!("Privileges.{key}"), verdict);
        }
    }
}

fn extension(own: &Extension, allowed: &[String], reasons: &mut Reasons) {
    let Extension {
        devices,
        device_requests,
        host_config: host,
        other,
        affinities: _,
        anti_affinities: _,
        strategy: _,
        update: _,
        rollback: _,
        restart: _,
        revisions_limit: _,
        schedule: _,
        depends_on: _,
        // Init containers need no check of their own, because they have no more privileges than
        // their task.
        init_containers: _,
        rebalance: _,
        strict_single: _,
        replace_after: _,
        connections: _,
        ports: _,
        autoscale: _,
    } = own;
    reasons.note(
        "Devices",
        unless_trivial(&to_json(devices), "it grants access to host devices"),
    );
    for request in device_requests {
        reasons.note("DeviceRequests", gpus(&mut to_json(request)));
    }
    if let Some(host) = host {
        reasons.note("HostConfig", host_config(&mut to_json(host), allowed));
    }
    let unknown = unless_trivial(&to_json(other), "not on the allow list");
    reasons.note("Swarmr", unknown);
}

/// Serializes a value as the API does. A serialization error becomes a string, which the checks
/// deny.
fn to_json(value: &impl Serialize) -> Value {
    serde_json::to_value(value).unwrap_or_else(|error| Value::String(error.to_string()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn judge(spec: Value) -> Result<(), Denied> {
        let spec: ServiceSpec = serde_json::from_value(spec).unwrap();
        service(&spec, &["/mnt/shared".to_owned()])
    }

    #[test]
    fn ordinary_services_are_for_operators() {
        for ordinary in [
            json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "web:1",
                "Mounts": [{"Type": "bind", "Source": "/mnt/shared", "Target": "/s"}, {"Source": "data", "Target": "/d"}],
                "Privileges": {"NoNewPrivileges": true, "Seccomp": {"Mode": "default"}, "SELinuxContext": {"Disable": false}},
                "CapabilityAdd": ["CAP_NET_BIND_SERVICE"], "Secrets": [{"SecretName": "a"}]},
                "Networks": [{"Target": "app"}], "LogDriver": {"Name": "json-file", "Options": {"max-size": "1m"}}}}),
            json!({"Swarmr": {"DeviceRequests": [{"Count": 1, "Capabilities": [["gpu"]]}],
                "HostConfig": {"ShmSize": 5, "CpuShares": 3, "IpcMode": "private"},
                "InitContainers": [{"Name": "a", "Image": "b"}]}}),
        ] {
            assert_eq!(judge(ordinary.clone()), Ok(()), "{ordinary}");
        }
    }

    #[test]
    fn host_access_requires_admin() {
        let container = |spec: Value| json!({"TaskTemplate": {"ContainerSpec": spec}});
        let host = |host_config: Value| json!({"Swarmr": {"HostConfig": host_config}});
        for (dangerous, named) in [
            (
                container(json!({"Mounts": [{"Type": "bind", "Source": "/", "Target": "/h"}]})),
                "Mounts",
            ),
            (
                container(
                    json!({"Mounts": [{"Type": "bind", "Source": "/run/docker.sock", "Target": "/h"}]}),
                ),
                "Mounts",
            ),
            // A path below an allowed one could be a symlink to anywhere.
            (
                container(
                    json!({"Mounts": [{"Type": "bind", "Source": "/mnt/shared/link", "Target": "/h"}]}),
                ),
                "Mounts",
            ),
            (
                container(
                    json!({"Mounts": [{"Target": "/h", "VolumeOptions": {"DriverConfig":
                {"Options": {"device": "/"}}}}]}),
                ),
                "Mounts",
            ),
            (
                container(json!({"CapabilityAdd": ["CAP_SYS_ADMIN"]})),
                "CapabilityAdd",
            ),
            (
                container(json!({"Privileges": {"Seccomp": {"Mode": "unconfined"}}})),
                "Privileges.Seccomp",
            ),
            (
                container(json!({"Privileges": {"AppArmor": {"Mode": "disabled"}}})),
                "Privileges.AppArmor",
            ),
            (
                json!({"TaskTemplate": {"Networks": [{"Target": "host"}]}}),
                "network",
            ),
            (
                json!({"TaskTemplate": {"LogDriver": {"Name": "mine"}}}),
                "LogDriver",
            ),
            (host(json!({"Privileged": true})), "Privileged"),
            (host(json!({"PidMode": "host"})), "PidMode"),
            (
                host(json!({"SecurityOpt": ["apparmor=unconfined"]})),
                "SecurityOpt",
            ),
            (host(json!({"CgroupParent": "/x"})), "CgroupParent"),
            (
                json!({"Swarmr": {"Devices": [{"PathOnHost": "/dev/sda"}]}}),
                "Devices",
            ),
            (
                json!({"Swarmr": {"DeviceRequests": [{"Capabilities": [["kvm"]]}]}}),
                "DeviceRequests",
            ),
            (json!({"Swarmr": {"Later": true}}), "Swarmr"),
        ] {
            let denied = judge(dangerous.clone()).unwrap_err();
            assert!(denied.why.contains(named), "{dangerous}: {denied}");
        }
    }
}
