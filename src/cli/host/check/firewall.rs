//! Checks whether the host's firewall blocks traffic from other nodes.
//!
//! This is a heuristic that does not interpret rules. A filter that drops by default and never
//! mentions a port is assumed to block that port.

use super::evaluate::Finding;
use super::facts::Filters;

const CHECK: &str = "firewall";

/// A packet filter that drops unmatched packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DroppingFilter<'a> {
    /// The iptables chains, which ufw also uses.
    Iptables {
        ufw: bool,
    },
    Firewalld,
    /// An nftables chain. `table` includes the address family.
    Nftables {
        table: &'a str,
        chain: &'a str,
    },
}

pub(super) fn firewall(filters: &Filters) -> Vec<Finding> {
    let Filters {
        iptables,
        nftables,
        ports,
    } = filters;
    let last = ["-P INPUT DROP", "-A INPUT -j DROP", "-A INPUT -j REJECT"];
    let drops = |line: &str| last.iter().any(|rule| line.starts_with(rule));
    let mut closed = Vec::new();
    if iptables.lines().any(drops) {
        let ufw = iptables.contains("ufw-");
        closed.push((DroppingFilter::Iptables { ufw }, iptables.as_str()));
    }
    for table in nftables.split("\ntable ") {
        closed.extend(check_table(table.trim_start_matches("table ")));
    }
    let mut findings: Vec<Finding> = closed
        .into_iter()
        .filter_map(|(closed, rules)| {
            let shut = ports.iter().filter(|port| !mentions_port(rules, **port));
            let shut: Vec<String> = shut.map(u16::to_string).collect();
            (!shut.is_empty()).then(|| blocked_ports_finding(closed, &shut))
        })
        .collect();
    if findings.is_empty() {
        findings.push(Finding::good(CHECK, "does not block other nodes"));
    }
    findings
}

fn check_table(text: &str) -> Option<(DroppingFilter<'_>, &str)> {
    let table = text.lines().next()?.strip_suffix(" {")?;
    if table == "inet firewalld" {
        return Some((DroppingFilter::Firewalld, text));
    }
    // These tables are already covered by `iptables -S`.
    if table.ends_with(" filter") && !table.starts_with("inet ") {
        return None;
    }
    let mut chain = "";
    for line in text.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("chain ") {
            chain = name.trim_end_matches(" {");
        }
        if line.contains(" hook input ") && line.ends_with("policy drop;") {
            return Some((DroppingFilter::Nftables { table, chain }, text));
        }
    }
    None
}

/// Returns whether the rules mention the port, as a number or within a range.
fn mentions_port(rules: &str, port: u16) -> bool {
    let mut words = rules.split(|char: char| !char.is_ascii_digit() && !"-:".contains(char));
    words.any(|word| {
        let (first, last) = word.split_once(['-', ':']).unwrap_or((word, word));
        let ends = first.parse::<u16>().ok().zip(last.parse::<u16>().ok());
        ends.is_some_and(|(first, last)| (first..=last).contains(&port))
    })
}

fn blocked_ports_finding(closed: DroppingFilter<'_>, ports: &[String]) -> Finding {
    let next = match closed {
        DroppingFilter::Iptables { ufw: true } => format!("ufw allow {}/udp", ports.join(",")),
        DroppingFilter::Iptables { ufw: false } => {
            let rules = ports
                .iter()
                .map(|port| format!("iptables -I INPUT -p udp --dport {port} -j ACCEPT"));
            rules.collect::<Vec<_>>().join(" && ")
        }
        DroppingFilter::Firewalld => {
            let ports = ports.iter().map(|port| format!("--add-port={port}/udp "));
            let ports: String = ports.collect();
            format!("firewall-cmd --permanent {ports}&& firewall-cmd --reload")
        }
        DroppingFilter::Nftables { table, chain } => {
            let ports = ports.join(", ");
            format!("nft insert rule {table} {chain} udp dport '{{ {ports} }}' accept")
        }
    };
    Finding::warning(
        CHECK,
        format!("seems to drop UDP port {}", ports.join(", ")),
        "ports that other nodes can reach",
        &format!("open them: {next}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(iptables: &str, nftables: &str) -> Vec<String> {
        let findings = firewall(&Filters {
            iptables: iptables.to_owned(),
            nftables: nftables.to_owned(),
            ports: vec![2377, 2378, 4789],
        });
        findings.into_iter().map(|finding| finding.next).collect()
    }

    #[test]
    fn active_firewall_is_reported_with_the_fix() {
        let ufw = "-P INPUT DROP\n-A INPUT -j ufw-before-input\n";
        assert_eq!(next(ufw, ""), ["open them: ufw allow 2377,2378,4789/udp"]);
        let some = format!("{ufw}-A ufw-user-input -p udp -m udp --dport 2377:2378 -j ACCEPT\n");
        assert_eq!(next(&some, ""), ["open them: ufw allow 4789/udp"]);
        let plain = "-P INPUT ACCEPT\n-A INPUT -p udp -m udp --dport 2377 -j ACCEPT\n\
            -A INPUT -p udp -m udp --dport 2378 -j ACCEPT\n-A INPUT -j DROP\n";
        assert_eq!(
            next(plain, ""),
            ["open them: iptables -I INPUT -p udp --dport 4789 -j ACCEPT"]
        );
        let firewalld = "table inet firewalld {\n\tchain filter_INPUT {\n\t}\n}\n";
        assert_eq!(
            next("", firewalld),
            [
                "open them: firewall-cmd --permanent --add-port=2377/udp --add-port=2378/udp \
                 --add-port=4789/udp && firewall-cmd --reload"
            ]
        );
        let own = "table ip nat {\n}\ntable inet filter {\n\tchain in {\n\t\t\
            type filter hook input priority filter; policy drop;\n\t\tudp dport 4789 accept\n\t}\n}\n";
        assert_eq!(
            next("", own),
            ["open them: nft insert rule inet filter in udp dport '{ 2377, 2378 }' accept"]
        );
    }

    #[test]
    fn one_that_lets_everything_in_is_fine() {
        let engine = "-P INPUT ACCEPT\n-P FORWARD DROP\n-A FORWARD -j DOCKER-USER\n";
        let open = "table inet filter {\n\tchain in {\n\t\t\
            type filter hook input priority filter; policy accept;\n\t}\n}\n";
        assert_eq!(next(engine, open), [""]);
    }
}
