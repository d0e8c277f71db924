//! Writes keepalived's configuration. Pure.

use std::net::IpAddr;
use std::path::Path;

use crate::KeepalivedError;

/// A candidate takes over after missing this many advertisements, plus its rank. Candidates with
/// equal timers would all take the address at once.
const MISSED_ADVERTISEMENTS: usize = 7;
const ADVERTISEMENT_SECONDS: &str = "0.1";
const FORMER_LINKS_MAX: usize = 8;

/// This node's part in the VRRP group of one address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instance {
    pub address: IpAddr,
    pub router_id: u8,
    pub device: String,
    /// This node's address on `device`.
    pub source: IpAddr,
    /// The addresses of the other candidates.
    pub peers: Vec<IpAddr>,
    /// This node's position among the candidates.
    pub rank: usize,
    /// Whether a router may lie between the candidates.
    pub is_routed: bool,
}

impl Instance {
    /// Returns whether advertisements must arrive with the highest TTL. A container's packets carry
    /// its node's address, but have lost a hop. Over IPv6, keepalived does not send with that limit.
    pub(crate) const fn checks_ttl(&self) -> bool {
        self.address.is_ipv4() && !self.is_routed
    }
}

/// The paths that the configuration names.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Files<'a> {
    /// Holds a number by which all priorities are lowered.
    pub(crate) penalty: &'a Path,
    /// Locked while the daemon runs.
    pub(crate) presence: &'a Path,
    pub(crate) flock: &'a Path,
}

/// A source of this node's advertisements, and a candidate that has received them.
pub(crate) type Link = (IpAddr, IpAddr);

/// Returns the links of `instances`, followed by the newest of the `earlier` ones.
pub(crate) fn links(instances: &[Instance], earlier: &[Link]) -> Vec<Link> {
    let mut links = Vec::new();
    for instance in instances {
        links.extend(instance.peers.iter().map(|peer| (instance.source, *peer)));
    }
    links.sort_unstable();
    links.dedup();
    let former = earlier.iter().copied().filter(|it| !links.contains(it));
    let former = Vec::from_iter(former.take(FORMER_LINKS_MAX));
    links.extend(former);
    links
}

/// Returns the configuration. `known` includes the links to former candidates.
pub(crate) fn render(
    instances: &[Instance],
    known: &[Link],
    files: Files<'_>,
) -> Result<String, KeepalivedError> {
    let plain_path = |path: &Path| plain(&path.to_string_lossy()).map(str::to_owned);
    let penalty_file = plain_path(files.penalty)?;
    let presence_file = plain_path(files.presence)?;
    let flock = plain_path(files.flock)?;
    // The script succeeds while the file is locked. Five failures take longer than a daemon restart.
    // When two holders meet, the loser advertises once more, so that the winner corrects the
    // neighbours' ARP caches. The delay lets the holder learn of a new candidate before that starts.
    // The refresh wins the neighbours back from a node that took the address before it found that it
    // was cut off. The holder never learns of that.
    let mut text = format!(
        "# Written by swarmr, which overwrites changes.
global_defs {{
    vrrp_version 3
    vrrp_higher_prio_send_advert true
    vrrp_garp_master_refresh 2
    vrrp_startup_delay 1
    max_auto_priority -1
    dynamic_interfaces
    script_user root
    enable_script_security
}}
vrrp_script daemon {{
    script \"{flock} --nonblock --conflict-exit-code 0 {presence_file} /bin/false\"
    interval 3
    fall 5
    rise 1
    weight -50
}}
track_file penalty {{
    file \"{penalty_file}\"
    weight -1
}}
"
    );
    for instance in instances {
        text.push_str(&render_instance(instance, known)?);
    }
    Ok(text)
}

fn render_instance(instance: &Instance, known: &[Link]) -> Result<String, KeepalivedError> {
    let Instance {
        address,
        router_id,
        source,
        ..
    } = instance;
    let device = plain(&instance.device)?;
    let missed = MISSED_ADVERTISEMENTS + instance.rank;
    let checks_ttl = instance.checks_ttl();
    let ttl = if checks_ttl { " min_ttl 255" } else { "" };
    // Without a peer, keepalived would use multicast, and drop the address when a peer arrives.
    // Advertisements to the floating address itself go nowhere.
    let peers = match instance.peers.as_slice() {
        [] => std::slice::from_ref(address),
        peers => peers,
    };
    let mut lines: String = peers
        .iter()
        .map(|it| format!("        {it}{ttl}\n"))
        .collect();
    // A former candidate without its daemon would take the address if it heard no holder. No packet
    // arrives with a TTL of 0, so its own advertisements are ignored.
    for (from, to) in known {
        if from == source && !peers.contains(to) {
            lines.push_str(&format!("        {to} max_ttl 0\n"));
        }
    }
    let host = with_host_prefix(*address);
    Ok(format!(
        "vrrp_instance {address} {{
    state BACKUP
    interface {device}
    virtual_router_id {router_id}
    priority 200
    advert_int {ADVERTISEMENT_SECONDS}
    down_timer_adverts {missed}
    unicast_src_ip {source}
    check_unicast_src
    unicast_peer {{
{lines}    }}
    virtual_ipaddress {{
        {host}
    }}
    track_file {{
        penalty
    }}
    track_script {{
        daemon
    }}
}}
"
    ))
}

/// With a prefix of full length, the kernel never chooses the address as the source of a connection.
pub(crate) fn with_host_prefix(address: IpAddr) -> String {
    let length = if address.is_ipv4() { 32 } else { 128 };
    format!("{address}/{length}")
}

/// Refuses a text that keepalived would not read literally. It expands variables and patterns even
/// within quotes.
fn plain(text: &str) -> Result<&str, KeepalivedError> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "/._-+".contains(it);
    if !text.is_empty() && text.chars().all(is_plain) {
        Ok(text)
    } else {
        Err(KeepalivedError::Unsafe(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(path: &str) -> Files<'_> {
        Files {
            penalty: Path::new(path),
            presence: Path::new(path),
            flock: Path::new(path),
        }
    }

    fn instance() -> Instance {
        Instance {
            address: [192, 0, 2, 10].into(),
            router_id: 51,
            device: "eth0.7".to_owned(),
            source: [192, 0, 2, 1].into(),
            peers: vec![[192, 0, 2, 2].into()],
            rank: 1,
            is_routed: false,
        }
    }

    #[test]
    fn an_instance_is_unicast_and_waits_for_those_before_it() {
        let text = render(&[instance()], &[], files("/run/penalty")).unwrap();
        for line in [
            "interface eth0.7",
            "down_timer_adverts 8",
            "192.0.2.2 min_ttl 255",
            "192.0.2.10/32",
        ] {
            assert!(text.lines().any(|it| it.trim() == line), "{line}\n{text}");
        }
    }

    #[test]
    fn a_former_candidate_gets_advertisements_and_is_ignored() {
        let before = links(&[instance()], &[]);
        let alone = [Instance {
            peers: Vec::new(),
            ..instance()
        }];
        for (instances, is_former) in [(alone, true), ([instance()], false)] {
            let known = links(&instances, &before);
            assert_eq!(known, before);
            let text = render(&instances, &known, files("/a")).unwrap();
            assert_eq!(text.contains("192.0.2.2 max_ttl 0"), is_former);
            assert_eq!(text.contains("192.0.2.2 min_ttl 255"), !is_former);
        }
    }

    #[test]
    fn names_and_paths_cannot_add_directives() {
        for text in [
            "",
            "a b",
            "a\nnotify /x",
            "a\"",
            "${_PWD}",
            "a}",
            "a#",
            "a*",
        ] {
            let named = Instance {
                device: text.to_owned(),
                ..instance()
            };
            assert!(render(&[named], &[], files("/a")).is_err(), "{text:?}");
            assert!(render(&[instance()], &[], files(text)).is_err(), "{text:?}");
        }
    }
}
