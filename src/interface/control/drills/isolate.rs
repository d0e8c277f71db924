//! The specs of a drill's services. Each is built from the settings that are known to reach neither
//! production nor the host, so a new setting is left out until it is listed here.

use swarmr_spec::container::Mount;
use swarmr_spec::drill::{ORIGINAL_LABEL, temporary_name};
use swarmr_spec::extension::dependency::{Condition, Dependency};
use swarmr_spec::extension::{ContainerOptions, Extension, HostConfig, TaskContainer};
use swarmr_spec::mount_options::MountOption;
use swarmr_spec::namespace::short_name;
use swarmr_spec::policy::RestartCondition;
use swarmr_spec::privileges::Privileges;
use swarmr_spec::service::{
    EndpointSpec, LogDriver, NetworkAttachmentConfig, Placement, Replicated,
};
use swarmr_spec::volume::NameScope;
use swarmr_spec::{
    ContainerSpec, Mode, Nanos, NetworkId, NetworkSpec, NodeId, RestartPolicy, ServiceSpec,
    TaskSpec,
};

/// What the entry points of databases need after `cap_drop: [ALL]`.
const CAPABILITIES: [&str; 10] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "IPC_LOCK",
    "KILL",
    "NET_BIND_SERVICE",
    "SETGID",
    "SETPCAP",
    "SETUID",
];

/// The names and the network of one attempt.
pub(super) struct Isolation {
    pub(super) namespace: String,
    pub(super) attempt: u32,
    pub(super) network: NetworkId,
    /// The services that are copied.
    pub(super) services: Vec<String>,
}

impl Isolation {
    pub(super) fn name(&self, original: &str) -> String {
        temporary_name(&self.namespace, self.attempt, original)
    }

    /// Copies are numbered, because the original's name may already have the greatest length.
    fn service_name(&self, original: &str) -> Option<String> {
        let position = self.services.iter().position(|it| it == original)?;
        Some(self.name(&position.to_string()))
    }

    pub(super) fn network_spec(&self) -> NetworkSpec {
        NetworkSpec {
            name: self.name("net"),
            internal: true,
            ..NetworkSpec::default()
        }
    }

    /// Returns the spec of a service's copy on `node`, unless it gets none.
    pub(super) fn service(&self, original: &ServiceSpec, node: NodeId) -> Option<ServiceSpec> {
        let has_slot_volumes = original
            .named_volumes()
            .any(|it| it.name_scope() == NameScope::Slot);
        let replicas = original
            .replicas()
            .filter(|_| has_slot_volumes)
            .max(Some(1));
        Some(ServiceSpec {
            name: self.service_name(&original.name)?,
            labels: [(ORIGINAL_LABEL.to_owned(), original.name.clone())].into(),
            mode: Mode::Replicated(Replicated { replicas }),
            task_template: self.task(original, node),
            endpoint_spec: original.endpoint_spec.as_ref().map(|it| EndpointSpec {
                mode: it.mode,
                ..EndpointSpec::default()
            }),
            swarmr: Some(self.extension(original)),
            ..ServiceSpec::default()
        })
    }

    fn task(&self, original: &ServiceSpec, node: NodeId) -> TaskSpec {
        let task = &original.task_template;
        let mut aliases = vec![
            original.name.clone(),
            short_name(&self.namespace, &original.name).to_owned(),
        ];
        aliases.extend(original.networks().iter().flat_map(|it| it.aliases.clone()));
        aliases.sort();
        aliases.dedup();
        let mut resources = task.resources.clone();
        if let Some(reserved) = resources.as_mut().and_then(|it| it.reservations.as_mut()) {
            reserved.generic_resources.clear();
        }
        TaskSpec {
            container_spec: ContainerSpec {
                hostname: original.hostname_template().into_owned(),
                ..self.container(task.container_spec.clone(), original)
            },
            resources,
            restart_policy: Some(RestartPolicy {
                condition: Some(RestartCondition::None),
                ..RestartPolicy::default()
            }),
            placement: Some(Placement {
                constraints: vec![format!("node.id=={node}")],
                ..Placement::default()
            }),
            networks: vec![NetworkAttachmentConfig {
                target: self.network.to_string(),
                aliases,
                ..NetworkAttachmentConfig::default()
            }],
            // The default driver may send logs to production's collector.
            log_driver: Some(LogDriver {
                name: "local".to_owned(),
                ..LogDriver::default()
            }),
            ..TaskSpec::default()
        }
    }

    fn extension(&self, original: &ServiceSpec) -> Extension {
        let own = original.extension();
        let containers = own.containers.into_iter().map(|it| TaskContainer {
            name: it.name,
            role: it.role,
            wait_for: it.wait_for,
            container_spec: self.container(it.container_spec, original),
            resources: it.resources,
            host_config: it.host_config.map(host_config),
            options: options(it.options),
            ..TaskContainer::default()
        });
        // A copy is not restarted, so it must not start before its database answers.
        let depends_on = own.depends_on.iter().filter_map(|it| {
            Some(Dependency {
                service: self.service_name(&it.service)?,
                condition: Condition::Healthy,
                ..Dependency::default()
            })
        });
        Extension {
            containers: containers.collect(),
            depends_on: depends_on.collect(),
            container: own.container.map(|it| Box::new(options(*it))),
            host_config: own.host_config.map(host_config),
            init_containers: own.init_containers,
            task_volumes: own.task_volumes,
            fs_group: own.fs_group,
            ordered: own.ordered,
            readiness: own.readiness,
            tolerations: own.tolerations,
            priority: own.priority.min(0),
            preempt: Some(false),
            ..Extension::default()
        }
    }

    fn container(&self, mut own: ContainerSpec, original: &ServiceSpec) -> ContainerSpec {
        let privileges = Privileges {
            no_new_privileges: own.privileges().no_new_privileges,
            ..Privileges::default()
        };
        own.capability_add
            .retain(|it| CAPABILITIES.contains(&it.to_uppercase().trim_start_matches("CAP_")));
        let mut copy = ContainerSpec {
            mounts: own
                .mounts
                .iter()
                .filter_map(|it| self.mount(it, original))
                .collect(),
            image: own.image,
            command: own.command,
            args: own.args,
            env: own.env,
            dir: own.dir,
            user: own.user,
            groups: own.groups,
            tty: own.tty,
            open_stdin: own.open_stdin,
            read_only: own.read_only,
            healthcheck: own.healthcheck,
            secrets: own.secrets,
            configs: own.configs,
            init: own.init,
            sysctls: own.sysctls,
            capability_add: own.capability_add,
            capability_drop: own.capability_drop,
            ulimits: own.ulimits,
            stop_grace_period: Some(Nanos::from_secs(1)),
            ..ContainerSpec::default()
        };
        copy.set_privileges(&privileges);
        copy
    }

    /// Volumes and backed-up bind mounts become plain local volumes. Those that are not restored start empty.
    fn mount(&self, own: &Mount, original: &ServiceSpec) -> Option<Mount> {
        let source = match own.kind.as_deref() {
            Some("tmpfs" | "image") => return Some(own.clone()),
            None | Some("" | "volume") => own.source.replace("{{.Service.Name}}", &original.name),
            Some(_) if original.backed_up_binds().any(|(it, _)| it == own) => {
                original.bind_backup_name(&own.target)
            }
            Some(_) => return None,
        };
        let mut copy = Mount {
            kind: Some("volume".to_owned()),
            target: own.target.clone(),
            read_only: own.read_only,
            ..Mount::default()
        };
        for option in [MountOption::NoCopy, MountOption::VolumeSubpath] {
            if !own.option(option).is_null() {
                copy.set_option(option, own.option(option).clone());
            }
        }
        if !source.is_empty() {
            copy.source = self.name(&source);
            // A binding would outlive a lost node, and be reported as lost data.
            copy.set_pin(false);
        }
        Some(copy)
    }
}

fn host_config(own: HostConfig) -> HostConfig {
    HostConfig {
        shm_size: own.shm_size,
        tmpfs: own.tmpfs,
        // It may be a sandbox, without which the copy would have more access than the original.
        runtime: own.runtime,
        ..HostConfig::default()
    }
}

fn options(own: ContainerOptions) -> ContainerOptions {
    ContainerOptions {
        name: own.name,
        startup_probe: own.startup_probe,
        readiness_probe: own.readiness_probe,
        liveness_probe: own.liveness_probe,
        post_start: own.post_start,
        env_from: own.env_from,
        volume_mounts: own.volume_mounts,
        ports: own.ports,
        ephemeral_storage_bytes: own.ephemeral_storage_bytes,
        ..ContainerOptions::default()
    }
}
