//! Lists the host ports that the engine's containers publish.

use bollard::models::{ContainerSummary, PortSummary, PortSummaryTypeEnum};
use bollard::query_parameters::ListContainersOptionsBuilder;
use swarmr_runtime::{ContainerPort, LABEL_CLUSTER, RuntimeError};
use swarmr_spec::ClusterId;
use swarmr_spec::extension::PortBinding;
use swarmr_spec::service::Protocol;

use crate::Client;
use crate::error::{Call, runtime_error};
use crate::observe;

pub(crate) async fn list(
    client: &Client,
    cluster: ClusterId,
) -> Result<Vec<ContainerPort>, RuntimeError> {
    let options = ListContainersOptionsBuilder::default().build();
    let listed = client.bollard.list_containers(Some(options)).await;
    let listed = listed.map_err(|error| runtime_error(Call::Other, error))?;
    let ports = listed.into_iter().flat_map(|it| ports_of(it, cluster));
    Ok(ports.collect())
}

fn ports_of(mut summary: ContainerSummary, cluster: ClusterId) -> Vec<ContainerPort> {
    let ports = summary.ports.take().unwrap_or_default();
    let label = summary.labels.as_ref().and_then(|it| it.get(LABEL_CLUSTER));
    let is_of_cluster = label == Some(&cluster.to_string());
    let container = observe::listed(summary);
    let published = ports.iter().filter_map(binding);
    published
        .map(|binding| ContainerPort {
            binding,
            container: container.name.clone(),
            is_task: is_of_cluster && container.task.is_some(),
        })
        .collect()
}

/// Returns `None` for a port that is only exposed.
fn binding(port: &PortSummary) -> Option<PortBinding> {
    Some(PortBinding {
        protocol: match port.typ {
            Some(PortSummaryTypeEnum::UDP) => Protocol::Udp,
            Some(PortSummaryTypeEnum::SCTP) => Protocol::Sctp,
            _ => Protocol::Tcp,
        },
        port: port.public_port?,
        host_ip: port.ip.as_deref().and_then(|ip| ip.parse().ok()),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmr_runtime::LABEL_TASK;
    use swarmr_spec::TaskId;

    use super::*;

    #[test]
    fn only_this_clusters_tasks_count_as_its_own() {
        let own = ClusterId::from_bits(1);
        for (cluster, is_task) in [(own, true), (ClusterId::from_bits(2), false)] {
            let summary = json!({
                "Names": ["/web"],
                "Labels": {LABEL_CLUSTER: cluster, LABEL_TASK: TaskId::from_bits(1)},
                "Ports": [
                    {"PrivatePort": 81, "Type": "tcp"},
                    {"IP": "127.0.0.1", "PrivatePort": 53, "PublicPort": 5353, "Type": "udp"},
                ],
            });
            let ports = ports_of(serde_json::from_value(summary).unwrap(), own);
            let [port] = ports.as_slice() else {
                panic!("{ports:?}");
            };
            assert_eq!(port.binding.to_string(), "127.0.0.1:5353/udp");
            assert_eq!((port.container.as_str(), port.is_task), ("web", is_task));
        }
    }
}
