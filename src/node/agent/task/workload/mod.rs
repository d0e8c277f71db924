//! The kubelet's rules for the tasks of Kubernetes workloads. This module has the downward API and
//! the names of a pod, `environment` and `service_links` its variables, `user` the user of its
//! containers, `processes` their process namespace, and `termination` their termination messages.

pub(crate) mod environment;
pub(crate) mod processes;
pub(crate) mod service_links;
pub(crate) mod termination;
pub(crate) mod user;

use std::net::Ipv4Addr;
use std::sync::Arc;

use swarmr_runtime::container::{DesiredContainer, Networking};
use swarmr_spec::NetworkId;
use swarmr_spec::container::DnsConfig;
use swarmr_spec::extension::PodField;
use swarmr_spec::kubernetes::{CLUSTER_DOMAIN, NETWORK, Workload};
use swarmr_spec::service::Labels;
use swarmr_state::assignment::{AssignedPod, AssignedTask, Assignment};
use swarmr_state::objects::node::NodeDescription;

use super::files::FileError;

/// A task's identity as a Kubernetes pod.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct PodIdentity {
    pub(crate) assigned: Arc<AssignedPod>,
    /// The pod's address, which on the host network is the node's.
    address: Ipv4Addr,
    host_address: Ipv4Addr,
    /// This node's name server on the cluster network.
    resolver: Option<Ipv4Addr>,
    pub(crate) cluster_network: Option<NetworkId>,
}

impl PodIdentity {
    pub(crate) fn of(assignment: &Assignment, task: &AssignedTask) -> Option<Self> {
        let mut assigned = task.pod.clone()?;
        // The manager that is assigned to a pod on the host network may not last as long as the pod.
        if task.attachments.is_empty()
            && let Some(service) = api_service(assignment)
        {
            Arc::make_mut(&mut assigned).api = Some(service);
        }
        let host_address = assignment.data_path_addr;
        let network = assignment.networks.iter().find(|it| it.name == NETWORK);
        Some(Self {
            assigned,
            address: (task.attachments.first()).map_or(host_address, |it| it.address),
            host_address,
            resolver: network.map(|it| it.gateway),
            cluster_network: network.map(|network| network.id),
        })
    }

    pub(crate) fn field(
        &self,
        field: &PodField,
        workload: &Workload,
        node_description: &NodeDescription,
    ) -> Result<Vec<u8>, FileError> {
        let pod = &self.assigned;
        let value_of = |map: &Labels, key: &str| map.get(key).cloned().unwrap_or_default();
        let share = |amount: i64, divisor: u64| {
            let amount = u64::try_from(amount).unwrap_or(0);
            amount.div_ceil(divisor.max(1)).to_string()
        };
        let text = match field {
            PodField::Name => pod.name.clone(),
            PodField::Namespace => pod.namespace.clone(),
            PodField::Uid => pod.uid.clone(),
            PodField::NodeName => pod.node_name.clone(),
            PodField::ServiceAccount => workload.service_account.clone(),
            PodField::PodIp => self.address.to_string(),
            PodField::HostIp => self.host_address.to_string(),
            PodField::Label(key) => value_of(&pod.labels, key),
            PodField::Annotation(key) => value_of(&pod.annotations, key),
            PodField::Labels => lines(&pod.labels),
            PodField::Annotations => lines(&pod.annotations),
            PodField::NodeCpu { divisor_milli } => {
                share(node_description.nano_cpus / 1_000_000, *divisor_milli)
            }
            PodField::NodeMemory { divisor } => share(node_description.memory_bytes, *divisor),
            PodField::Text(text) => text.clone(),
            PodField::ClusterCa => pod.cluster_ca.to_string(),
            PodField::Token | PodField::TokenFor(_) => {
                let token = match field {
                    PodField::TokenFor(audience) => pod.audience_tokens.get(audience),
                    _ => pod.token.as_ref(),
                };
                let token = token.ok_or_else(|| FileError::Awaited {
                    kind: "the token of service account",
                    name: workload.service_account.clone(),
                })?;
                return Ok(token.expose().to_vec());
            }
        };
        Ok(text.into_bytes())
    }

    /// Sets the names and the resolver of the container that owns the pod's network.
    pub(crate) fn configure_network(&self, workload: &Workload, desired: &mut DesiredContainer) {
        let zone = format!("{}.svc.{CLUSTER_DOMAIN}", self.assigned.namespace);
        let is_on_host = desired.networking == Networking::Host;
        if is_on_host {
            // They only keep other pods with these ports off the node.
            desired.host_ports.clear();
        } else if desired.host_config.uts_mode != "host" {
            desired.spec.hostname.clone_from(&self.assigned.hostname);
            if !workload.subdomain.is_empty() {
                desired.domain_name = format!("{}.{zone}", workload.subdomain);
            }
        }
        if !workload.cluster_dns {
            return;
        }
        if let Some(resolver) = self.resolver.filter(|_| is_on_host) {
            desired.name_servers.insert(0, resolver.to_string());
        }
        add_cluster_search(desired.spec.dns_config.get_or_insert_default(), zone);
    }
}

/// Returns the cluster IP and port of the `kubernetes` Service, if this node balances it.
fn api_service(assignment: &Assignment) -> Option<(String, u16)> {
    let service = assignment
        .selectors
        .iter()
        .find(|selector| selector.api_server)?;
    Some((service.address?.to_string(), service.ports.first()?.port))
}

/// Puts the cluster's search domains before the pod's own. The pod may override `ndots`.
fn add_cluster_search(dns: &mut DnsConfig, zone: String) {
    let cluster = [zone, format!("svc.{CLUSTER_DOMAIN}"), CLUSTER_DOMAIN.into()];
    dns.search.retain(|domain| !cluster.contains(domain));
    dns.search.splice(..0, cluster);
    if !dns.options.iter().any(|it| it.starts_with("ndots:")) {
        dns.options.insert(0, "ndots:5".to_owned());
    }
}

/// Formats labels or annotations as the downward API does: `KEY="VALUE"`, one on each line.
fn lines(map: &Labels) -> String {
    let line = |(key, value): (&String, &String)| {
        format!("{key}={}", serde_json::Value::from(value.as_str()))
    };
    Vec::from_iter(map.iter().map(line)).join("\n")
}
