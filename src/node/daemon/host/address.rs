//! Resolves address options (`eth0`, `10.0.0.1:2377` or empty) to addresses.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use swarmr_state::objects::host_network::HostAddress;

/// Docker's cluster port. swarmr uses it for UDP.
pub(crate) const DEFAULT_PORT: u16 = 2377;

/// An interface and one of its addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Interface {
    pub(crate) name: String,
    pub(crate) address: IpAddr,
}

/// An invalid address option. Messages name the flag, the value, what is allowed and what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AddressError {
    #[error(
        "{flag}: {got:?} is neither an IP address nor an interface of this host (available: {has})"
    )]
    Unknown {
        flag: &'static str,
        got: String,
        has: String,
    },
    #[error("{flag}: invalid port in {got:?}: expected 1 to 65535")]
    Port { flag: &'static str, got: String },
    #[error(
        "{flag} is required: this host has {count} addresses that other nodes could connect to ({has})"
    )]
    Ambiguous {
        flag: &'static str,
        count: usize,
        has: String,
    },
    #[error("{flag}: other nodes cannot connect to {got}; specify an address of this host: {has}")]
    Unspecified {
        flag: &'static str,
        got: String,
        has: String,
    },
    #[error("{flag}: {got} is not an IPv4 address; the data path supports only IPv4")]
    NotIpv4 { flag: &'static str, got: String },
}

/// Returns all addresses of this host.
pub(crate) fn interfaces() -> Vec<Interface> {
    let Ok(addresses) = nix::ifaddrs::getifaddrs() else {
        return Vec::new();
    };
    addresses
        .filter_map(|interface| {
            let storage = interface.address?;
            let address = storage
                .as_sockaddr_in()
                .map(|v4| IpAddr::V4(v4.ip()))
                .or_else(|| storage.as_sockaddr_in6().map(|v6| IpAddr::V6(v6.ip())))?;
            Some(Interface {
                name: interface.interface_name,
                address,
            })
        })
        .collect()
}

/// The interface that has `address`. `None` for a loopback address, which never changes.
pub(crate) fn interface_of(address: IpAddr) -> Option<HostAddress> {
    let mut all = interfaces().into_iter().filter(|_| !address.is_loopback());
    let label = all.find(|interface| interface.address == address)?.name;
    // An address label such as `eth0:1` refers to the interface before the colon.
    let device = label.split(':').next()?.to_owned();
    Some(HostAddress { address, device })
}

/// Resolves `--listen-addr`. Defaults to all addresses.
pub(crate) fn listen(text: &str, interfaces: &[Interface]) -> Result<SocketAddr, AddressError> {
    if text.is_empty() {
        return Ok(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), DEFAULT_PORT));
    }
    parse("--listen-addr", text, DEFAULT_PORT, interfaces)
}

/// Resolves `--advertise-addr`, the address that other nodes dial. The port defaults to that of
/// `listen`, and so does the address if `listen` names one.
pub(crate) fn advertise(
    text: &str,
    listen: SocketAddr,
    interfaces: &[Interface],
) -> Result<SocketAddr, AddressError> {
    const FLAG: &str = "--advertise-addr";
    if text.is_empty() && !listen.ip().is_unspecified() {
        return Ok(listen);
    }
    if text.is_empty() {
        let candidates = candidates(interfaces);
        return match candidates.as_slice() {
            [only] => Ok(SocketAddr::new(only.address, listen.port())),
            _ => Err(AddressError::Ambiguous {
                flag: FLAG,
                count: candidates.len(),
                has: list(&candidates),
            }),
        };
    }
    let address = parse(FLAG, text, listen.port(), interfaces)?;
    if address.ip().is_unspecified() {
        let has = list(&candidates(interfaces));
        return Err(AddressError::Unspecified {
            flag: FLAG,
            got: text.to_owned(),
            has,
        });
    }
    Ok(address)
}

/// Resolves `--data-path-addr`, the address for overlay traffic. Defaults to the advertised
/// address.
pub(crate) fn data_path(
    text: &str,
    advertise: SocketAddr,
    interfaces: &[Interface],
) -> Result<Ipv4Addr, AddressError> {
    const FLAG: &str = "--data-path-addr";
    let address = if text.is_empty() {
        advertise.ip()
    } else {
        parse(FLAG, text, 0, interfaces)?.ip()
    };
    match address {
        IpAddr::V4(address) => Ok(address),
        IpAddr::V6(_) => Err(AddressError::NotIpv4 {
            flag: FLAG,
            got: address.to_string(),
        }),
    }
}

/// Parses `ADDRESS`, `ADDRESS:PORT`, `INTERFACE` or `INTERFACE:PORT`.
fn parse(
    flag: &'static str,
    text: &str,
    default_port: u16,
    interfaces: &[Interface],
) -> Result<SocketAddr, AddressError> {
    if let Ok(address) = text.parse::<SocketAddr>() {
        return if address.port() == 0 && default_port != 0 && flag == "--advertise-addr" {
            Err(AddressError::Port {
                flag,
                got: text.to_owned(),
            })
        } else {
            Ok(address)
        };
    }
    if let Ok(address) = text.parse::<IpAddr>() {
        return Ok(SocketAddr::new(address, default_port));
    }
    let (name, port) = match text.rsplit_once(':') {
        Some((name, port)) => {
            let port = port.parse().map_err(|_| AddressError::Port {
                flag,
                got: text.to_owned(),
            })?;
            (name, port)
        }
        None => (text, default_port),
    };
    let named = |interface: &&Interface| interface.name == name && interface.address.is_ipv4();
    interfaces
        .iter()
        .find(named)
        .or_else(|| interfaces.iter().find(|interface| interface.name == name))
        .map(|interface| SocketAddr::new(interface.address, port))
        .ok_or_else(|| AddressError::Unknown {
            flag,
            got: text.to_owned(),
            has: list(interfaces),
        })
}

/// Returns the IPv4 addresses that other nodes could dial, excluding loopback, link-local and the
/// engine's own bridges.
fn candidates(interfaces: &[Interface]) -> Vec<Interface> {
    interfaces
        .iter()
        .filter(|interface| match interface.address {
            IpAddr::V4(v4) => !v4.is_loopback() && !v4.is_link_local(),
            IpAddr::V6(_) => false,
        })
        .filter(|interface| {
            !["docker", "br-", "swr", "veth"]
                .iter()
                .any(|own| interface.name.starts_with(own))
        })
        .cloned()
        .collect()
}

fn list(interfaces: &[Interface]) -> String {
    if interfaces.is_empty() {
        return "none".to_owned();
    }
    let names: Vec<String> = interfaces
        .iter()
        .map(|interface| format!("{} on {}", interface.address, interface.name))
        .collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host_interfaces() -> Vec<Interface> {
        [
            ("lo", "127.0.0.1"),
            ("eth0", "10.0.0.5"),
            ("eth0", "fe80::1"),
            ("docker0", "172.17.0.1"),
        ]
        .map(|(name, address)| Interface {
            name: name.to_owned(),
            address: address.parse().unwrap(),
        })
        .to_vec()
    }

    #[test]
    fn single_routable_address_is_advertised() {
        let listen_on = listen("", &host_interfaces()).unwrap();
        assert_eq!(listen_on.to_string(), "0.0.0.0:2377");
        assert_eq!(
            advertise("", listen_on, &host_interfaces())
                .unwrap()
                .to_string(),
            "10.0.0.5:2377"
        );
        assert_eq!(
            advertise("eth0:77", listen_on, &host_interfaces())
                .unwrap()
                .to_string(),
            "10.0.0.5:77"
        );
        assert_eq!(
            advertise("10.9.9.9", listen_on, &host_interfaces())
                .unwrap()
                .to_string(),
            "10.9.9.9:2377"
        );
    }

    #[test]
    fn invalid_address_is_rejected_with_alternatives() {
        let listen_on = listen("", &host_interfaces()).unwrap();
        let error = advertise("wlan7", listen_on, &host_interfaces()).unwrap_err();
        assert!(error.to_string().contains("10.0.0.5 on eth0"), "{error}");
        let error = advertise("0.0.0.0", listen_on, &host_interfaces()).unwrap_err();
        assert!(matches!(error, AddressError::Unspecified { .. }), "{error}");
        let error = advertise("eth0:port", listen_on, &host_interfaces()).unwrap_err();
        assert!(matches!(error, AddressError::Port { .. }), "{error}");
        let mut two = host_interfaces();
        two.push(Interface {
            name: "eth1".to_owned(),
            address: "10.1.0.5".parse().unwrap(),
        });
        assert!(matches!(
            advertise("", listen_on, &two),
            Err(AddressError::Ambiguous { count: 2, .. })
        ));
    }
}
