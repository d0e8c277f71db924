//! Allocation of published ports.

use std::collections::BTreeSet;

use swarmr_spec::service::{PortConfig, Protocol, PublishMode};
use swarmr_spec::{ServiceId, ServiceSpec};

use crate::State;
use crate::objects::rejected::Rejected;

/// The range for services that request any free port, the same as Docker's.
const DYNAMIC_PORTS: std::ops::RangeInclusive<u16> = 30_000..=32_767;

impl State {
    pub(super) fn allocate_ports(
        &self,
        service: ServiceId,
        spec: &ServiceSpec,
        former: &[PortConfig],
    ) -> Result<Vec<PortConfig>, Rejected> {
        let mut taken: BTreeSet<(Protocol, u16)> = BTreeSet::new();
        for other in self.services.values().filter(|other| other.id != service) {
            for port in &other.endpoint.ports {
                let clash = spec.ports().iter().find_map(|wanted| {
                    let meshed = wanted.publish_mode == PublishMode::Ingress
                        || port.publish_mode == PublishMode::Ingress;
                    let theirs = || other.spec.bindings(port);
                    let same = wanted.published_port == port.published_port
                        && wanted.published_port != 0
                        && wanted.protocol == port.protocol;
                    (meshed && same).then_some(())?;
                    let mut ours = spec.bindings(wanted).into_iter();
                    ours.find(|ours| theirs().iter().any(|theirs| theirs.overlaps(ours)))
                });
                if let Some(port) = clash {
                    return Err(Rejected::PortTaken {
                        port: port.to_string(),
                        by: other.name().to_owned(),
                    });
                }
                taken.insert((port.protocol, port.published_port));
            }
        }
        taken.extend(
            spec.ports()
                .iter()
                .filter(|port| port.published_port != 0)
                .map(|port| (port.protocol, port.published_port)),
        );
        let mut ports = Vec::with_capacity(spec.ports().len());
        for port in spec.ports() {
            let mut port = port.clone();
            if port.published_port == 0 && port.publish_mode == PublishMode::Ingress {
                port.published_port = former
                    .iter()
                    .find(|had| {
                        had.target_port == port.target_port
                            && had.protocol == port.protocol
                            && had.publish_mode == port.publish_mode
                            && !taken.contains(&(had.protocol, had.published_port))
                    })
                    .map(|had| had.published_port)
                    .or_else(|| {
                        DYNAMIC_PORTS
                            .into_iter()
                            .find(|free| !taken.contains(&(port.protocol, *free)))
                    })
                    .ok_or_else(|| Rejected::PortsExhausted {
                        protocol: port.protocol.to_string(),
                    })?;
                taken.insert((port.protocol, port.published_port));
            }
            ports.push(port);
        }
        Ok(ports)
    }
}
