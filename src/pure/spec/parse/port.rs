//! `--publish`, in Docker's short and long syntax, with swarmr's extensions.

use std::net::IpAddr;

use super::{ParseError, fields};
use crate::extension::{PortExtension, ProxyProtocol};
use crate::service::{PortConfig, Protocol, PublishMode};

/// The port or range of ports that one `--publish` requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ports(pub Vec<PortRequest>);

/// One requested port: Docker's settings and swarmr's extension.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortRequest {
    pub port: PortConfig,
    pub extension: PortExtension,
}

/// The published ports that one `--publish-rm` removes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortsToRemove(pub Vec<PortToRemove>);

/// Selects all published ports that have this target port and protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PortToRemove {
    pub target_port: u16,
    /// `None` matches both modes.
    pub publish_mode: Option<PublishMode>,
    pub protocol: Protocol,
}

const ALLOWED: &str = "[[ADDRESS:]PUBLISHED:]TARGET[/tcp|udp|sctp], such as 8080:80, or \
    published=8080,target=80,protocol=tcp,mode=ingress|host,host-ip=ADDRESS; each port may be a range";

/// Parses `8080:80`, `80/udp`, `8000-8002:80-82`, `127.0.0.1:80:80` or
/// `published=8080,target=80,mode=host`. A published range maps to a target range of the same size,
/// or to a single target.
pub fn port(text: &str) -> Result<Ports, ParseError> {
    parsed(text).map(|parsed| parsed.ports).map(Ports)
}

/// Parses `80`, `80-82/udp` or a full `--publish` value. Only the targets, the protocol and an
/// explicit mode are used.
pub fn ports_to_remove(text: &str) -> Result<PortsToRemove, ParseError> {
    let ParsedPorts { ports, mode } = parsed(text)?;
    let ports = ports
        .into_iter()
        .map(|PortRequest { port, .. }| PortToRemove {
            target_port: port.target_port,
            publish_mode: mode,
            protocol: port.protocol,
        });
    Ok(PortsToRemove(ports.collect()))
}

/// The result of parsing one `--publish` value.
struct ParsedPorts {
    ports: Vec<PortRequest>,
    /// The mode, if it was given explicitly.
    mode: Option<PublishMode>,
}

fn parsed(text: &str) -> Result<ParsedPorts, ParseError> {
    if text.contains('=') {
        parse_long_syntax(text)
    } else {
        parse_short_syntax(text)
    }
}

fn parse_long_syntax(text: &str) -> Result<ParsedPorts, ParseError> {
    let invalid = |allowed: &str| ParseError::new("port", text, allowed);
    let mut port = PortConfig::default();
    let mut extension = PortExtension::default();
    let mut mode = None;
    let mut published = None;
    let mut targets = Vec::new();
    for field in fields(text)? {
        let (key, value) = field.split_once('=').ok_or_else(|| invalid(ALLOWED))?;
        let numbers = || {
            range(value).ok_or_else(|| invalid("a port from 0 to 65535, or a range such as 80-82"))
        };
        match key.to_ascii_lowercase().as_str() {
            "target" => targets = numbers()?,
            "published" => published = Some(numbers()?),
            "protocol" => port.protocol = protocol(value).ok_or_else(|| invalid(ALLOWED))?,
            "mode" => {
                mode = Some(match value {
                    "ingress" => PublishMode::Ingress,
                    "host" => PublishMode::Host,
                    _ => return Err(invalid("mode=ingress or mode=host")),
                });
            }
            "host-ip" | "host_ip" => extension.host_ips.push(host_ip(text, value)?),
            "proxy-protocol" | "proxy_protocol" => {
                extension.proxy_protocol = Some(match value {
                    "v1" => ProxyProtocol::V1,
                    "v2" => ProxyProtocol::V2,
                    _ => return Err(invalid("proxy-protocol=v1 or proxy-protocol=v2")),
                });
            }
            _ => {
                return Err(invalid(
                    "the keys target, published, protocol, mode, host-ip and proxy-protocol",
                ));
            }
        }
    }
    port.publish_mode = mode.unwrap_or_default();
    let ports = pairs(text, &port, published, &targets, &extension)?;
    Ok(ParsedPorts { ports, mode })
}

fn parse_short_syntax(text: &str) -> Result<ParsedPorts, ParseError> {
    let invalid = |allowed: &str| ParseError::new("port", text, allowed);
    let (ports, protocol_name) = text.split_once('/').unwrap_or((text, "tcp"));
    let protocol = protocol(protocol_name).ok_or_else(|| invalid(ALLOWED))?;
    let (rest, target) = match ports.rsplit_once(':') {
        None => (None, ports),
        Some((rest, target)) => (Some(rest), target),
    };
    let (address, published) = match rest.map(|rest| (rest, rest.rsplit_once(':'))) {
        None => (None, None),
        Some((published, None)) => (None, Some(published)),
        Some((_, Some((address, published)))) => (Some(address), Some(published)),
    };
    let mut extension = PortExtension::default();
    if let Some(address) = address {
        if address.contains(':') && !address.starts_with('[') {
            return Err(invalid("an IPv6 address in brackets, such as [::1]:80:80"));
        }
        extension.host_ips.push(host_ip(text, address)?);
    }
    let port = PortConfig {
        protocol,
        ..PortConfig::default()
    };
    let targets = range(target).ok_or_else(|| invalid(ALLOWED))?;
    let published = published.filter(|it| !it.is_empty());
    let published = published.map(|it| range(it).ok_or_else(|| invalid(ALLOWED)));
    let ports = pairs(text, &port, published.transpose()?, &targets, &extension)?;
    Ok(ParsedPorts { ports, mode: None })
}

/// Parses an IP address. Brackets around an IPv6 address are optional.
fn host_ip(text: &str, value: &str) -> Result<IpAddr, ParseError> {
    let bare = value
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    bare.unwrap_or(value).parse().map_err(|_| {
        let allowed = "a node IP address, such as 192.0.2.5, 127.0.0.1 or [2001:db8::5]";
        ParseError::new("port", text, allowed)
    })
}

/// Pairs each published port with its target. Without `published`, each target requests any free
/// port.
fn pairs(
    text: &str,
    port: &PortConfig,
    published: Option<Vec<u16>>,
    targets: &[u16],
    extension: &PortExtension,
) -> Result<Vec<PortRequest>, ParseError> {
    let invalid = |allowed: &str| ParseError::new("port", text, allowed);
    if targets.is_empty() || targets.contains(&0) {
        return Err(invalid("a target port from 1 to 65535"));
    }
    let published = published.unwrap_or_else(|| vec![0; targets.len()]);
    if targets.len() != published.len() && targets.len() != 1 {
        let published_count = published.len();
        let target_count = targets.len();
        return Err(invalid(&format!(
            "as many published ports as targets, or one target (got {published_count} published ports and {target_count} targets)"
        )));
    }
    let both = published.into_iter().zip(targets.iter().cycle());
    let parsed = both.map(|(published_port, target_port)| {
        let port = PortConfig {
            target_port: *target_port,
            published_port,
            ..port.clone()
        };
        let extension = PortExtension {
            host_ips: extension.host_ips.clone(),
            proxy_protocol: extension.proxy_protocol,
            ..PortExtension::about(&port)
        };
        PortRequest { port, extension }
    });
    Ok(parsed.collect())
}

fn range(text: &str) -> Option<Vec<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let first = first.parse::<u16>().ok()?;
    let last = last.parse::<u16>().ok()?;
    (first <= last).then(|| (first..=last).collect())
}

fn protocol(text: &str) -> Option<Protocol> {
    match text.to_ascii_lowercase().as_str() {
        "tcp" => Some(Protocol::Tcp),
        "udp" => Some(Protocol::Udp),
        "sctp" => Some(Protocol::Sctp),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(text: &str) -> Vec<String> {
        port(text)
            .unwrap()
            .0
            .iter()
            .map(|PortRequest { port, extension }| {
                let ips = extension.host_ips.iter().map(|ip| format!("{ip} "));
                format!(
                    "{}{}:{}/{:?}/{:?}",
                    ips.collect::<String>(),
                    port.published_port,
                    port.target_port,
                    port.protocol,
                    port.publish_mode
                )
            })
            .collect()
    }

    #[test]
    fn both_forms_of_publish_are_understood() {
        let table: &[(&str, &[&str])] = &[
            ("80", &["0:80/Tcp/Ingress"]),
            ("8080:80", &["8080:80/Tcp/Ingress"]),
            ("53:53/udp", &["53:53/Udp/Ingress"]),
            ("53:53/UDP", &["53:53/Udp/Ingress"]),
            (
                "8000-8001:80-81",
                &["8000:80/Tcp/Ingress", "8001:81/Tcp/Ingress"],
            ),
            ("published=8080,target=80", &["8080:80/Tcp/Ingress"]),
            (
                "mode=host,protocol=sctp,target=80,published=1",
                &["1:80/Sctp/Host"],
            ),
            ("target=80", &["0:80/Tcp/Ingress"]),
            (
                "8000-8001:80/udp",
                &["8000:80/Udp/Ingress", "8001:80/Udp/Ingress"],
            ),
            ("80-81", &["0:80/Tcp/Ingress", "0:81/Tcp/Ingress"]),
            ("192.0.2.5:80:80", &["192.0.2.5 80:80/Tcp/Ingress"]),
            ("127.0.0.1::80", &["127.0.0.1 0:80/Tcp/Ingress"]),
            (
                "[2001:db8::5]:53:53/udp",
                &["2001:db8::5 53:53/Udp/Ingress"],
            ),
            (
                "published=80,target=80,host-ip=192.0.2.5,host-ip=[::1]",
                &["192.0.2.5 ::1 80:80/Tcp/Ingress"],
            ),
            (
                "published=8000-8001,target=80-81,mode=host",
                &["8000:80/Tcp/Host", "8001:81/Tcp/Host"],
            ),
        ];
        for (text, expected) in table {
            assert_eq!(&written(text), expected, "{text}");
        }
    }

    #[test]
    fn invalid_ports_are_rejected() {
        for (text, reason) in [
            ("", ALLOWED),
            ("http", ALLOWED),
            ("80:", ALLOWED),
            ("8080:0", "a target port"),
            ("1:65536", ALLOWED),
            ("localhost:80:80", "a node IP address"),
            ("::1:80:80", "in brackets"),
            ("published=80,target=80,host-ip=h1", "a node IP address"),
            ("8000-8002:80-81", "as many published ports"),
            ("8000:80-81", "as many published ports"),
            ("82-80", ALLOWED),
            ("80/icmp", ALLOWED),
            ("published=80", "a target port"),
            (
                "published=8000-8002,target=80-81",
                "as many published ports",
            ),
            ("target=80,mode=both", "mode=ingress or mode=host"),
            ("target=80,color=red", "the keys"),
            ("target=80,udp", ALLOWED),
        ] {
            let error = port(text).unwrap_err().allowed;
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn ports_to_remove_are_named_by_their_targets() {
        let of = |text: &str| ports_to_remove(text).unwrap().0;
        assert_eq!(
            of("80/udp"),
            [PortToRemove {
                target_port: 80,
                publish_mode: None,
                protocol: Protocol::Udp
            }]
        );
        assert_eq!(
            of("target=80,mode=host")[0].publish_mode,
            Some(PublishMode::Host)
        );
        assert_eq!(of("8080:80")[0].target_port, 80);
        let targets: Vec<u16> = of("80-82").iter().map(|it| it.target_port).collect();
        assert_eq!(targets, [80, 81, 82]);
    }

    #[test]
    fn the_proxy_protocol_has_two_versions() {
        let of = |version: &str| {
            let ports = port(&format!(
                "published=443,target=443,proxy-protocol={version}"
            ));
            Some(ports.ok()?.0[0].extension.proxy_protocol)
        };
        assert_eq!(of("v1"), Some(Some(ProxyProtocol::V1)));
        assert_eq!(of("v2"), Some(Some(ProxyProtocol::V2)));
        assert_eq!(of("v3"), None);
    }

    #[test]
    fn ranges_of_different_length_are_reported() {
        let error = port("8000-8010:8000-8009").unwrap_err().to_string();
        assert!(
            error.ends_with("(got 11 published ports and 10 targets)"),
            "{error}"
        );
    }
}
