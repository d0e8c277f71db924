//! Formats selector services and network policies for lists.

use swarmr_spec::network_policy::PolicyRule;
use swarmr_spec::selector::LabelSelector;

use crate::selector::SelectorService;

/// Formats the virtual address, the external name, or `headless`.
pub fn address(service: &SelectorService) -> &str {
    if !service.spec.external_name.is_empty() {
        &service.spec.external_name
    } else if service.spec.headless {
        "headless"
    } else {
        &service.virtual_ip
    }
}

/// Formats the ready and the total number of members: `2/3`.
pub fn members(service: &SelectorService) -> String {
    format!("{}/{}", service.ready_members(), service.members.len())
}

/// Formats the ports: `*:8080->80->http/tcp, 53/udp`, or `all` if none are listed.
pub fn ports(service: &SelectorService) -> String {
    if service.spec.ports.is_empty() {
        return if service.spec.kubernetes {
            "none"
        } else {
            "all"
        }
        .to_owned();
    }
    let ports = service.spec.ports.iter().map(|port| {
        let mut published = service.published_ports.iter();
        let published = published.find(|it| (it.protocol, it.port) == (port.protocol, port.port));
        let from = published.map_or_else(String::new, |it| format!("*:{}->", it.published_port));
        let to = port.target.as_ref();
        let to = to.map_or_else(String::new, |target| format!("->{target}"));
        format!("{from}{}{to}/{}", port.port, port.protocol)
    });
    ports.collect::<Vec<_>>().join(", ")
}

/// Formats a policy's selector, or `all tasks` if it is empty.
pub fn selected(selector: &LabelSelector) -> String {
    match selector.to_string() {
        text if text.is_empty() => "all tasks".to_owned(),
        text => text,
    }
}

/// Summarizes one direction of a policy: `unrestricted`, `denied`, `1 rule`, `2 rules`.
pub fn direction(rules: Option<&[PolicyRule]>) -> String {
    match rules.map(<[PolicyRule]>::len) {
        None => "unrestricted".to_owned(),
        Some(0) => "denied".to_owned(),
        Some(1) => "1 rule".to_owned(),
        Some(count) => format!("{count} rules"),
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::service::Protocol;

    use super::*;
    use crate::selector::PublishedSelectorPort;

    #[test]
    fn ports_show_the_path_of_a_connection() {
        let mut service = SelectorService::default();
        assert_eq!(ports(&service), "all");
        let listed = ["80:http,published=0", "53/udp"];
        service.spec.ports = listed.map(|text| text.parse().unwrap()).into();
        service.published_ports = vec![PublishedSelectorPort {
            protocol: Protocol::Tcp,
            port: 80,
            published_port: 30000,
        }];
        assert_eq!(ports(&service), "*:30000->80->http/tcp, 53/udp");
    }

    #[test]
    fn no_rules_differ_from_no_restriction() {
        assert_eq!(direction(None), "unrestricted");
        assert_eq!(direction(Some(&[])), "denied");
        assert_eq!(direction(Some(&[PolicyRule::default()])), "1 rule");
    }
}
