//! Checks whether firewalls block the ports that the cluster uses.

use swarmr_net_core::host_firewall::Port;

use super::evaluate::Finding;
use super::facts::Filters;

const CHECK: &str = "firewall";
const EXPECTED: &str = "ports that other nodes can reach";

pub(super) fn firewall(filters: &Filters) -> Vec<Finding> {
    let mut findings = Vec::new();
    let ports = Vec::from_iter(filters.ports.iter().copied().map(Port::udp));
    for closed in filters.rules.closed_ports(&ports) {
        let numbers = Vec::from_iter(closed.ports.iter().map(|it| it.number.to_string()));
        let got = format!("drops UDP port {}", numbers.join(", "));
        let next = format!("open them: {}", closed.frontend.open_command(&closed.ports));
        findings.push(Finding::warning(CHECK, got, EXPECTED, &next));
    }
    // While the port is closed altogether, opening it opens the tunnel too.
    if let Some(port) = filters.vxlan_port.filter(|_| findings.is_empty()) {
        for frontend in filters.rules.closed_tunnel(port) {
            let got = format!("drops UDP port {port} inside the encrypted tunnel");
            let next = format!("open it: {}", frontend.open_tunnel_command(port));
            findings.push(Finding::warning(CHECK, got, EXPECTED, &next));
        }
    }
    for error in filters.rules.read_errors() {
        let got = format!("its rules cannot be read: {error}");
        let next = "run this as root, or check by hand that the cluster's ports are open";
        findings.push(Finding::warning(CHECK, got, EXPECTED, next));
    }
    let reported = filters.reported.iter();
    findings.extend(reported.map(|fault| Finding::warning(CHECK, fault, "", "")));
    if findings.is_empty() {
        findings.push(Finding::good(CHECK, "does not block other nodes"));
    }
    findings
}

#[cfg(test)]
mod tests {
    use swarmr_net_core::host_firewall::HostFirewall;
    use test_support::nftables::Table;

    use super::*;

    fn next_steps(rules: &str) -> Vec<String> {
        let table = Table::new("inet", "filter").base_chain("in", "input", "accept", rules);
        let findings = firewall(&Filters {
            rules: HostFirewall::parse("", &table.listing()),
            ports: vec![2377, 2378, 4789],
            vxlan_port: Some(4789),
            reported: Vec::new(),
        });
        findings.into_iter().map(|finding| finding.next).collect()
    }

    #[test]
    fn closed_ports_are_reported_with_the_fix() {
        assert_eq!(
            next_steps("udp dport 2378 accept\nreject"),
            ["open them: nft insert rule inet filter in udp dport '{ 2377, 4789 }' accept"]
        );
    }

    #[test]
    fn ports_that_are_open_on_one_interface_need_a_rule_for_the_tunnel() {
        assert_eq!(
            next_steps("iifname \"eth0\" udp dport { 2377, 2378, 4789 } accept\nreject"),
            ["open it: nft insert rule inet filter in iifname swr-tunnel udp dport 4789 accept"]
        );
    }

    #[test]
    fn open_host_has_no_warning() {
        assert_eq!(next_steps(""), [""]);
    }
}
