//! Formats the PORTS column: `*:8080->80/tcp`, with consecutive ports folded into ranges.

use std::net::IpAddr;

use swarmr_spec::service::{PortConfig, PublishMode};

/// Formats the ports of one publish mode. `host_ips` returns the addresses that a port is
/// restricted to, or none if it is published on all.
pub fn published<'a>(
    ports: &[PortConfig],
    mode: PublishMode,
    host_ips: impl Fn(&PortConfig) -> &'a [IpAddr],
) -> String {
    let ports = ports.iter().filter(|port| port.publish_mode == mode);
    let mut ports: Vec<(Option<IpAddr>, &PortConfig)> = ports
        .flat_map(|port| match host_ips(port) {
            [] => vec![(None, port)],
            ips => ips.iter().map(|ip| (Some(*ip), port)).collect(),
        })
        .collect();
    ports.sort_by_key(|(ip, port)| (port.protocol, *ip, port.published_port, port.target_port));
    ports.dedup();
    let mut runs: Vec<(Option<IpAddr>, &PortConfig, u16)> = Vec::new();
    for (ip, port) in ports {
        match runs.last_mut() {
            Some((at, first, length))
                if *at == ip
                    && first.protocol == port.protocol
                    && first.published_port.checked_add(*length) == Some(port.published_port)
                    && first.target_port.checked_add(*length) == Some(port.target_port) =>
            {
                *length += 1;
            }
            _ => runs.push((ip, port, 1)),
        }
    }
    let written: Vec<String> = runs
        .iter()
        .map(|(ip, first, length)| {
            format!(
                "{}:{}->{}/{}",
                host(*ip),
                range(first.published_port, *length),
                range(first.target_port, *length),
                first.protocol
            )
        })
        .collect();
    written.join(", ")
}

fn host(ip: Option<IpAddr>) -> String {
    match ip {
        None => "*".to_owned(),
        Some(IpAddr::V6(ip)) => format!("[{ip}]"),
        Some(ip) => ip.to_string(),
    }
}

fn range(first: u16, length: u16) -> String {
    if length == 1 {
        first.to_string()
    } else {
        format!("{first}-{}", first + (length - 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbouring_ports_are_one_range() {
        let ports: Vec<PortConfig> = ["8001:81", "53:53/udp", "8000:80", "8002:82", "9000:80"]
            .iter()
            .flat_map(|text| swarmr_spec::parse::port(text).unwrap().0)
            .map(|requested| requested.port)
            .collect();
        let published = |ports: &[PortConfig], mode| published(ports, mode, |_| &[]);
        assert_eq!(
            published(&ports, PublishMode::Ingress),
            "*:8000-8002->80-82/tcp, *:9000->80/tcp, *:53->53/udp"
        );
        assert_eq!(published(&ports, PublishMode::Host), "");
    }
    #[test]
    fn port_is_shown_with_its_host_ips() {
        let at = ["192.0.2.5".parse().unwrap(), "::1".parse().unwrap()];
        let port = |published_port| PortConfig {
            target_port: 80,
            published_port,
            ..PortConfig::default()
        };
        let ips = |port: &PortConfig| match port.published_port {
            80 => &at[..],
            _ => &[],
        };
        assert_eq!(
            published(&[port(80), port(81)], PublishMode::Ingress, ips),
            "*:81->80/tcp, 192.0.2.5:80->80/tcp, [::1]:80->80/tcp"
        );
    }
}
