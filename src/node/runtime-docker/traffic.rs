//! The clients of a container, as the kernel shows them: new ones by their packets, and connected
//! ones in its table of sockets.

use std::collections::BTreeSet;
use std::fmt::Display;

use async_trait::async_trait;
use swarmr_net::arrivals::Arrivals;
use swarmr_runtime::RuntimeError;
use swarmr_runtime::listening::listened_ports;
use swarmr_runtime::traffic::TrafficWatch;
use swarmr_state::objects::task::ContainerStatus;

use crate::probe::open_network_namespace;

#[derive(Debug)]
pub(crate) struct KernelTraffic {
    pid: i64,
    arrivals: Arrivals,
    /// The UDP ports that `arrivals` watches.
    udp_ports: BTreeSet<u16>,
}

impl KernelTraffic {
    pub(crate) async fn watch(container: &ContainerStatus) -> Result<Self, RuntimeError> {
        let namespace = open_network_namespace(container).map_err(cannot_watch)?;
        let arrivals = Arrivals::observe(namespace, BTreeSet::new()).await;
        Ok(Self {
            pid: container.pid,
            arrivals: arrivals.map_err(cannot_watch)?,
            udp_ports: BTreeSet::new(),
        })
    }
}

#[async_trait]
impl TrafficWatch for KernelTraffic {
    async fn has_clients(&mut self) -> Result<bool, RuntimeError> {
        if self.take_arrivals() {
            return Ok(true);
        }
        let ports = listened_ports(self.pid).await.unwrap_or_default();
        if ports.all.is_empty() {
            // A runtime with its own network stack, such as gVisor, hides open connections too.
            return Err(cannot_watch("it has no TCP listener that the host can see"));
        }
        if ports.udp != self.udp_ports {
            let updated = self.arrivals.set_udp_ports(&ports.udp);
            updated.map_err(cannot_watch)?;
            let has_new_port = !ports.udp.is_subset(&self.udp_ports);
            self.udp_ports = ports.udp;
            // Datagrams to a new port have gone unnoticed so far.
            if has_new_port {
                return Ok(true);
            }
        }
        Ok(ports.clients > 0)
    }

    fn take_arrivals(&mut self) -> bool {
        self.arrivals.take_external()
    }

    async fn next_arrival(&mut self) {
        self.arrivals.next().await;
    }
}

fn cannot_watch(reason: impl Display) -> RuntimeError {
    RuntimeError::Refused(format!("cannot watch the container's clients: {reason}"))
}
