//! Translation of a pod template to the parts of a service spec that define its tasks.

pub(crate) mod account;
pub(crate) mod affinity;
mod container;
pub(crate) mod node_selection;
mod ports;
mod probes;
pub(crate) mod resources;
pub(crate) mod security;
pub(crate) mod standards;
mod variables;
pub(crate) mod volumes;

use crate::json::seconds;
use swarmr_kube_model::k8s::{self, checked};
use swarmr_spec::container::DnsConfig;
use swarmr_spec::extension::{
    ContainerRole, EphemeralContainer, Extension, RestartExtension, TaskContainer,
};
use swarmr_spec::kubernetes::{TOKEN_VOLUME, Workload};
use swarmr_spec::policy::RestartCondition;
use swarmr_spec::service::{NetworkAttachmentConfig, Placement};
use swarmr_spec::{Nanos, NetworkId, RestartPolicy, ServiceSpec, TaskSpec};
use swarmr_state::State;

use account::Account;

/// The first delay before a Job's failed pod is replaced. It doubles with each failure.
const JOB_RETRY_DELAY: Nanos = Nanos::from_secs(10);

/// A pod template that the field table has accepted, with the namespace's defaults filled in.
pub(crate) struct Pod<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) metadata: k8s::ObjectMeta<'a>,
    pub(crate) spec: k8s::PodSpec<'a>,
    pub(crate) account: &'a Account,
    /// The volume name and the claim name of each of a StatefulSet's claim templates.
    pub(crate) claim_templates: Vec<(String, String)>,
    pub(crate) is_job: bool,
}

impl Pod<'_> {
    /// Returns a spec without a name or a mode, and completes `workload` in it.
    pub(crate) fn lower(
        &self,
        state: &State,
        network: NetworkId,
        workload: Workload,
    ) -> ServiceSpec {
        let main = self.spec.containers().next().unwrap_or_default();
        let devices = resources::device_requests(main);
        let mut main = container::lower(self, main, ContainerRole::Main);
        self.add_shared_settings(&mut main);
        main.options.name = main.name;
        let (restart_policy, restart) = self.restart();
        let (affinities, anti_affinities) = affinity::of_pod(self);
        let target = if self.is_on_host_network() {
            "host".to_owned()
        } else {
            network.to_string()
        };
        let mut spec = ServiceSpec {
            labels: self.metadata.labels().to_labels(),
            task_template: TaskSpec {
                container_spec: main.container_spec,
                resources: main.resources,
                restart_policy: Some(restart_policy),
                placement: Some(Placement {
                    constraints: node_selection::constraints(self.spec, state),
                    preferences: affinity::spread_preferences(self.spec),
                    ..Placement::default()
                }),
                networks: vec![NetworkAttachmentConfig {
                    target,
                    ..NetworkAttachmentConfig::default()
                }],
                runtime: Some("container".to_owned()),
                ..TaskSpec::default()
            },
            swarmr: Some(Extension {
                device_requests: devices,
                host_config: main.host_config,
                affinities,
                anti_affinities,
                restart,
                container: Some(Box::new(main.options)),
                containers: self.other_containers(),
                task_volumes: volumes::task_volumes(self),
                fs_group: checked(self.spec.security_context().fs_group()),
                tolerations: node_selection::tolerations(self.spec),
                kubernetes: Some(Box::new(self.describe(workload))),
                ..Extension::default()
            }),
            ..ServiceSpec::default()
        };
        ports::publish(self, &mut spec);
        spec
    }

    /// Lowers a container that is added to a running task with the spec `native`.
    pub(crate) fn lower_ephemeral(
        &self,
        ephemeral: k8s::EphemeralContainer<'_>,
        native: &ServiceSpec,
    ) -> EphemeralContainer {
        let fields = k8s::Container::new(ephemeral.json());
        let mut container = container::lower(self, fields, ContainerRole::Peer);
        for mount in &mut container.options.volume_mounts {
            // Only the volume of the token has another name in the pod's view.
            if native.task_volumes().iter().all(|it| it.name != mount.name) {
                TOKEN_VOLUME.clone_into(&mut mount.name);
            }
        }
        EphemeralContainer {
            definition: ephemeral.json().to_string().into(),
            container,
            target: ephemeral.target_container_name().to_owned(),
        }
    }

    fn is_on_host_network(&self) -> bool {
        self.spec.host_network()
    }

    fn other_containers(&self) -> Vec<TaskContainer> {
        let init = self.spec.init_containers().map(|it| {
            if it.is_sidecar() {
                (it, ContainerRole::Sidecar)
            } else {
                (it, ContainerRole::Init)
            }
        });
        let peers = self.spec.containers().skip(1);
        init.chain(peers.map(|it| (it, ContainerRole::Peer)))
            .map(|(it, role)| container::lower(self, it, role))
            .collect()
    }

    /// Natively, the main container carries the settings that apply to the whole task.
    fn add_shared_settings(&self, main: &mut TaskContainer) {
        let spec = &mut main.container_spec;
        spec.isolation = Some("default".to_owned());
        spec.stop_grace_period = seconds(self.spec.termination_grace_period_seconds());
        spec.sysctls = security::sysctls(self.spec);
        for alias in self.spec.host_aliases() {
            let names = alias.hostnames().to_strings().join(" ");
            if !names.is_empty() {
                spec.hosts.push(format!("{} {names}", alias.ip()));
            }
        }
        let dns = self.spec.dns_config();
        let option = |it: k8s::PodDNSConfigOption<'_>| match it.value() {
            None | Some("") => it.name().to_owned(),
            Some(value) => format!("{}:{value}", it.name()),
        };
        let dns = DnsConfig {
            nameservers: dns.nameservers().to_strings(),
            search: dns.searches().to_strings(),
            options: dns.options().map(option).collect(),
        };
        spec.dns_config = Some(dns).filter(|it| *it != DnsConfig::default());
        if self.spec.host_ipc() {
            main.host_config.get_or_insert_default().ipc_mode = "host".to_owned();
        }
    }

    fn restart(&self) -> (RestartPolicy, Option<RestartExtension>) {
        let condition = match self.spec.restart_policy() {
            "Never" => RestartCondition::None,
            "OnFailure" => RestartCondition::OnFailure,
            _ => RestartCondition::Any,
        };
        let policy = RestartPolicy {
            condition: Some(condition),
            delay: Some(if self.is_job {
                JOB_RETRY_DELAY
            } else {
                Nanos::ZERO
            }),
            ..RestartPolicy::default()
        };
        let in_place = (condition != RestartCondition::None).then(|| RestartExtension {
            in_place: true,
            ..RestartExtension::default()
        });
        (policy, in_place)
    }

    fn describe(&self, workload: Workload) -> Workload {
        let cluster_dns = match self.spec.dns_policy() {
            "Default" | "None" => false,
            "ClusterFirstWithHostNet" => true,
            _ => !self.is_on_host_network(),
        };
        Workload {
            service_account: self.account.name.clone(),
            hostname: self.spec.hostname().to_owned(),
            subdomain: self.spec.subdomain().to_owned(),
            pull_secrets: self.account.pull_secrets.clone(),
            annotations: self.metadata.annotations().to_labels(),
            cluster_dns,
            claims: volumes::claims(self),
            ..workload
        }
    }
}

/// Returns a path within a container as the kubelet resolves it, from the root.
fn absolute(path: &str) -> String {
    format!("/{}", relative(path))
}

/// Removes the empty and `.` components of a path.
fn relative(path: &str) -> String {
    let parts = path.split('/').filter(|it| !matches!(*it, "" | "."));
    Vec::from_iter(parts).join("/")
}
