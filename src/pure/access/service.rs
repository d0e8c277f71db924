//! Checks that a service's containers are isolated from their nodes. Specs are destructured
//! exhaustively, so that a new field cannot be overlooked.

use std::collections::BTreeSet;

use serde::Serialize;
use serde_json::Value;
use swarmr_spec::drill::{ORIGINAL_LABEL, is_drill_object};
use swarmr_spec::extension::{ContainerOptions, Extension, TaskContainer};
use swarmr_spec::service::Mode;
use swarmr_spec::volume_name::NamePattern;
use swarmr_spec::{ContainerSpec, ServiceId, ServiceSpec, TaskSpec};
use swarmr_state::objects::service::Rollout;
use swarmr_state::{Job, Service};

use crate::allow_list::{Reasons, Verdict, require_trivial};
use crate::host_config::{capabilities, gpus, host_config, network};
use crate::logging::{log_driver, log_options};
use crate::mount::mount;
use crate::{Denied, Policy, policy};

/// Authorizes a service spec for an operator. `allowed` lists the host paths that operators may
/// mount. [`Policy::service`] also considers the cluster's volumes and log destinations.
pub fn service(spec: &ServiceSpec, allowed: &[String]) -> Result<(), Denied> {
    policy::with_mounts(allowed, |policy| policy.service(spec))
}

impl Policy<'_> {
    /// Checks that an operator may create a service with this spec.
    pub fn service(&self, spec: &ServiceSpec) -> Result<(), Denied> {
        // References come first, because the other reasons can describe the volumes that they name.
        let references = self.own("service", &spec.name)?;
        references.map_or(Ok(()), |it| it.service(spec))?;
        reasons(spec, self).into_result()?;
        let namespace = self.state.namespace_of(&spec.name);
        self.authentication(namespace, |name| self.state.answers_for(spec, name))
    }

    /// Returns whether a trusted controller only restarts or scales a workload, or changes its
    /// variables. That adds no host access to what an admin has given it.
    pub(crate) fn may_reconfigure(&self, id: ServiceId, spec: &ServiceSpec) -> bool {
        self.is_trusted
            && self.state.service(id).is_some_and(|service| {
                service.spec.is_workload() && fixed_part(&service.spec) == fixed_part(spec)
            })
    }

    /// Refuses control over who may use the routes of a service with host access. `is_affected`
    /// receives the names of the authentication services in `namespace`.
    pub(crate) fn authentication(
        &self,
        namespace: &str,
        is_affected: impl Fn(&str) -> bool,
    ) -> Result<(), Denied> {
        for (name, protected) in self.state.protected_services() {
            if self.state.namespace_of(protected.name()) != namespace || !is_affected(name) {
                continue;
            }
            let mut specs = self.state.specs_in_use(protected).into_iter();
            if specs.any(|spec| reasons(spec, self).into_result().is_err()) {
                return Err(Denied::admin_required(format!(
                    "it authenticates a route of service {}, which is reserved for admins",
                    protected.name()
                )));
            }
        }
        Ok(())
    }

    /// Checks that an operator may act on an existing service and its tasks. It must be allowed to
    /// create every spec that the service runs, or may run without a further request.
    pub fn existing_service(&self, service: &Service) -> Result<(), Denied> {
        let name = service.name();
        self.visible("service", name)?;
        self.own("service", name)?;
        if self.is_trusted && service.spec.is_workload() {
            return Ok(());
        }
        if is_drill_object(name) {
            // A drill's copy has no access to the host, but it has the secrets and the data of its original.
            let original = service
                .spec
                .labels
                .get(ORIGINAL_LABEL)
                .filter(|it| !is_drill_object(it));
            return match original.and_then(|it| self.state.service_named(it)) {
                Some(original) => self.existing_service(original),
                None => Err(Denied::admin_required(format!(
                    "service {name} belongs to a drill"
                ))),
            };
        }
        // A one-off job may lack the setting for which its original is reserved.
        if let Some(original) = self.state.service_named(service.spec.original_name())
            && service.spec.is_one_off()
            && !original.spec.is_one_off()
        {
            self.existing_service(original)?;
        }
        self.service(&service.spec)
            .map_err(|it| it.about(format_args!("service {name} is reserved for admins")))?;
        let tasks = self.state.tasks_of(service.id).filter(|it| !it.has_ended());
        let runs = service.job.iter().flat_map(Job::live_runs);
        let mut versions: BTreeSet<u64> = tasks.map(|task| task.spec_version).collect();
        versions.extend(runs.map(|run| run.spec_version));
        versions.remove(&service.spec_version);
        // An operator could make the update fail, so that it rolls back automatically.
        let may_roll_back = service.rollout.as_ref().is_some_and(Rollout::is_update);
        let previous = service.previous.iter().filter(|_| may_roll_back);
        let older = versions.into_iter().filter_map(|it| service.spec_at(it));
        let mut specs = older.chain(previous.map(|previous| &previous.spec));
        specs.try_for_each(|spec| self.service(spec)).map_err(|it| {
            it.about(format_args!(
                "service {name} is reserved for admins until its earlier spec is out of use"
            ))
        })
    }
}

/// Returns a workload's spec without the settings that [`Policy::may_reconfigure`] lets change.
fn fixed_part(spec: &ServiceSpec) -> ServiceSpec {
    let mut spec = spec.clone();
    spec.mode = Mode::default();
    spec.labels.clear();
    spec.task_template.container_spec.labels.clear();
    let extension = spec.swarmr.get_or_insert_default();
    extension.kubernetes = None;
    extension.autoscale = None;
    extension.disruption_budget = None;
    extension
        .container
        .get_or_insert_default()
        .variables
        .clear();
    for container in &mut extension.containers {
        container.options.variables.clear();
    }
    spec
}

fn reasons(spec: &ServiceSpec, policy: &Policy<'_>) -> Reasons {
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
    task(task_template, policy, &mut reasons);
    if let Some(own) = swarmr {
        extension(own, policy, &mut reasons);
    }
    reasons.record("Secrets", policy.cluster_secrets_unused(spec));
    reasons.record("ServiceAccount", policy.service_account(spec));
    for attachment in spec.networks() {
        // Cluster networks appear here by ID, so only the host network needs checking.
        if attachment.target == "host" {
            reasons.record("network", network(&attachment.target));
        }
    }
    for mount in spec.named_volumes() {
        reasons.record("Mounts", policy.mount_volume(&NamePattern::of(mount, spec)));
    }
    reasons
}

fn task(spec: &TaskSpec, policy: &Policy<'_>, reasons: &mut Reasons) {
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
    container(container_spec, policy.mounts, reasons);
    if let Some(logs) = logs {
        reasons.record("LogDriver", log_driver(&logs.name));
        let options = to_json(&logs.options);
        reasons.record("LogDriver", log_options(&options, policy.log_destinations));
    }
}

fn container(spec: &ContainerSpec, allowed: &[String], reasons: &mut Reasons) {
    let ContainerSpec {
        mounts,
        capability_add,
        other: _,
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
        reasons.record("Mounts", mount(&mut to_json(one), allowed));
    }
    reasons.record("CapabilityAdd", capabilities(capability_add));
    let privileges = spec.written_privileges().as_object();
    for (key, value) in privileges.into_iter().flatten() {
        let has_mode = matches!(key.as_str(), "Seccomp" | "AppArmor");
        let is_default = has_mode && value["Mode"] == "default";
        if key != "NoNewPrivileges" && !is_default {
            let verdict = require_trivial(value, "it changes the container's security profile");
            reasons.record(&format!("Privileges.{key}"), verdict);
        }
    }
}

fn extension(own: &Extension, policy: &Policy<'_>, reasons: &mut Reasons) {
    let Extension {
        devices,
        device_requests,
        host_config: host,
        container: options,
        containers,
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
        kind: _,
        on_rollback: _,
        on_copy: _,
        // Init containers need no check of their own, because they have no more privileges than
        // their task.
        init_containers: _,
        rebalance: _,
        strict_single: _,
        // It runs in a container of the task, as that container's user.
        snapshot_command: _,
        backup_test: _,
        alerts: _,
        one_off: _,
        replace_after: _,
        readiness: _,
        connections: _,
        ports: _,
        autoscale: _,
        // Whether a route is allowed depends on other services; see `Policy::added_routes`.
        routes: _,
        // The node keeps these in directories of the task's own.
        task_volumes: _,
        fs_group: _,
        ordered: _,
        disruption_budget: _,
        tolerations: _,
        // Only namespaces limit priorities.
        priority: _,
        preempt: _,
        // Only the service account gives access; see `Policy::service_account`.
        kubernetes: _,
    } = own;
    if let Some(options) = options {
        container_options(options, reasons);
    }
    for other in containers {
        let location = format!("container {}", other.name);
        reasons.nest(&location, task_container(other, policy));
    }
    reasons.record(
        "Devices",
        require_trivial(&to_json(devices), "it grants access to host devices"),
    );
    for request in device_requests {
        reasons.record("DeviceRequests", gpus(&mut to_json(request)));
    }
    if let Some(host) = host {
        reasons.record("HostConfig", host_config(&mut to_json(host), policy));
    }
    reasons.record("Swarmr", unknown(other));
}

fn task_container(own: &TaskContainer, policy: &Policy<'_>) -> Reasons {
    let TaskContainer {
        container_spec,
        host_config: host,
        options,
        other,
        name: _,
        role: _,
        wait_for: _,
        resources: _,
    } = own;
    let mut reasons = Reasons::default();
    container(container_spec, policy.mounts, &mut reasons);
    container_options(options, &mut reasons);
    if let Some(host) = host {
        reasons.record("HostConfig", host_config(&mut to_json(host), policy));
    }
    reasons.record("Containers", unknown(other));
    reasons
}

fn container_options(options: &ContainerOptions, reasons: &mut Reasons) {
    let ContainerOptions {
        other,
        name: _,
        // Probes and hooks run in the container with its privileges, or call the task's own address.
        startup_probe: _,
        readiness_probe: _,
        liveness_probe: _,
        post_start: _,
        pre_stop: _,
        env_from: _,
        volume_mounts: _,
        ports: _,
        ephemeral_storage_bytes: _,
        pull_policy: _,
        run_as_non_root: _,
        stdin_once: _,
        variables: _,
    } = options;
    reasons.record("Options", unknown(other));
}

fn unknown(keys: &impl Serialize) -> Verdict {
    require_trivial(&to_json(keys), "not on the allow list")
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

    fn evaluate(spec: Value) -> Result<(), Denied> {
        let spec: ServiceSpec = serde_json::from_value(spec).unwrap();
        service(&spec, &["/mnt/shared".to_owned()])
    }

    #[test]
    fn operators_may_create_unprivileged_services() {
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
            assert_eq!(evaluate(ordinary.clone()), Ok(()), "{ordinary}");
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
            (host(json!({"CgroupnsMode": "host"})), "CgroupnsMode"),
            (
                container(
                    json!({"Privileges": {"SELinuxContext": {"Mode": "default", "Disable": true}}}),
                ),
                "Privileges.SELinuxContext",
            ),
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
            let denied = evaluate(dangerous.clone()).unwrap_err();
            assert!(denied.why.contains(named), "{dangerous}: {denied}");
        }
    }
}
