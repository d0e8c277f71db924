//! Keeps the cached kernel state current from link events. Pure.

use std::collections::BTreeMap;

use super::watch::LinkEvent;
use super::{ObservedBridge, ObservedOverlay, Step};

/// Records the ports that came and went, and returns the steps that configure the new ones. `indexes`
/// has the index of each device. Returns `None` if an event is neither about a container's port nor
/// in agreement with `observed`, as the echoes of swarmr's own steps are.
pub(super) fn update(
    observed: &mut ObservedOverlay,
    indexes: &mut BTreeMap<String, u32>,
    events: Vec<LinkEvent>,
) -> Option<Vec<Step>> {
    for event in events {
        match event {
            LinkEvent::PortAttached {
                name,
                index,
                bridge,
                is_hairpin,
            } => {
                remove_port(observed, indexes, &name);
                if let Some(bridge) = bridge_at(observed, indexes, bridge) {
                    bridge.ports.insert(name.clone(), is_hairpin);
                    indexes.insert(name, index);
                }
            }
            LinkEvent::PortDetached { name } => remove_port(observed, indexes, &name),
            LinkEvent::Bridge { name, settings } => {
                let has_changed = observed.bridges.get(&name).is_some_and(|known| {
                    known.mac != settings.mac
                        || known.mtu != settings.mtu
                        || known.up != settings.up
                });
                if has_changed {
                    return None;
                }
            }
            LinkEvent::Address {
                device,
                address,
                prefix,
                exists,
            } => {
                let bridge = bridge_at(observed, indexes, device)?;
                if bridge.addresses.contains(&(address, prefix)) != exists {
                    return None;
                }
            }
            LinkEvent::Other => return None,
        }
    }
    let mut steps = Vec::new();
    for (name, bridge) in &observed.bridges {
        let new_ports = bridge.ports.iter().filter(|(_, is_hairpin)| !**is_hairpin);
        steps.extend(new_ports.map(|(port, _)| Step::SetHairpin {
            bridge: name.clone(),
            port: port.clone(),
            on: true,
        }));
    }
    Some(steps)
}

fn remove_port(observed: &mut ObservedOverlay, indexes: &mut BTreeMap<String, u32>, name: &str) {
    indexes.remove(name);
    for bridge in observed.bridges.values_mut() {
        bridge.ports.remove(name);
    }
}

fn bridge_at<'a>(
    observed: &'a mut ObservedOverlay,
    indexes: &BTreeMap<String, u32>,
    index: u32,
) -> Option<&'a mut ObservedBridge> {
    let mut bridges = observed.bridges.iter_mut();
    let found = bridges.find(|(name, _)| indexes.get(*name) == Some(&index));
    found.map(|(_, bridge)| bridge)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::net::{IpAddr, Ipv4Addr};

    use super::*;
    use crate::overlay::Mac;

    const BRIDGE: &str = "swr-app";
    const BRIDGE_INDEX: u32 = 4;
    const VIP: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 1, 2));

    fn bridge() -> ObservedBridge {
        ObservedBridge {
            mac: Mac([2, 0, 0, 0, 0, 1]),
            mtu: 1450,
            up: true,
            addresses: BTreeSet::from([(VIP, 32)]),
            ports: BTreeMap::new(),
            neighbours: BTreeMap::new(),
        }
    }

    fn steps_after(events: Vec<LinkEvent>) -> Option<Vec<Step>> {
        let mut observed = ObservedOverlay::default();
        observed.bridges.insert(BRIDGE.to_owned(), bridge());
        let mut indexes = BTreeMap::from([(BRIDGE.to_owned(), BRIDGE_INDEX)]);
        update(&mut observed, &mut indexes, events)
    }

    fn attached(name: &str, bridge: u32) -> LinkEvent {
        LinkEvent::PortAttached {
            name: name.to_owned(),
            index: 9,
            bridge,
            is_hairpin: false,
        }
    }

    fn bridge_event(settings: ObservedBridge) -> LinkEvent {
        LinkEvent::Bridge {
            name: BRIDGE.to_owned(),
            settings: Box::new(settings),
        }
    }

    fn vip_event(device: u32, exists: bool) -> LinkEvent {
        LinkEvent::Address {
            device,
            address: VIP,
            prefix: 32,
            exists,
        }
    }

    #[test]
    fn a_start_needs_one_step() {
        let events = vec![
            vip_event(BRIDGE_INDEX, true),
            attached("veth1", BRIDGE_INDEX),
            attached("veth1", BRIDGE_INDEX),
            bridge_event(bridge()),
        ];
        let hairpin = Step::SetHairpin {
            bridge: BRIDGE.to_owned(),
            port: "veth1".to_owned(),
            on: true,
        };
        assert_eq!(steps_after(events), Some(vec![hairpin]));
    }

    #[test]
    fn ports_that_are_gone_or_on_another_bridge_need_none() {
        let name = "veth1".to_owned();
        let events = vec![
            attached(&name, BRIDGE_INDEX),
            LinkEvent::PortDetached { name },
            attached("veth2", BRIDGE_INDEX + 1),
        ];
        assert_eq!(steps_after(events), Some(Vec::new()));
    }

    #[test]
    fn drift_needs_the_kernels_tables() {
        for event in [
            vip_event(BRIDGE_INDEX, false),
            vip_event(BRIDGE_INDEX + 1, true),
            bridge_event(ObservedBridge {
                up: false,
                ..bridge()
            }),
            bridge_event(ObservedBridge {
                mtu: 1500,
                ..bridge()
            }),
            LinkEvent::Other,
        ] {
            assert_eq!(steps_after(vec![event.clone()]), None, "{event:?}");
        }
    }
}
