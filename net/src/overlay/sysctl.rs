//! The sysctls that the data path requires. They apply to the network namespace of the thread that
//! writes them.

use std::fmt;
use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::forwarding::blocked_interfaces;
use super::{DesiredOverlay, OverlayProblem};
use crate::command;

const BRIDGED_FRAMES: &str = "/proc/sys/net/bridge/bridge-nf-call-iptables";
const FORWARDING: &str = "/proc/sys/net/ipv4/ip_forward";
const BRIDGED_FRAMES6: &str = "/proc/sys/net/bridge/bridge-nf-call-ip6tables";
const FORWARDING6: &str = "/proc/sys/net/ipv6/conf/all/forwarding";
const DEVICES6: &str = "/proc/sys/net/ipv6/conf";
/// Lower bounds for the conntrack table's entries and hash buckets. On a host with up to 1 GiB, the
/// kernel allows about 8,000 entries and keeps a closed TCP connection for two minutes, so 70
/// connections a second would fill the table, and all new ones would be dropped.
const CONNTRACK_MINIMUMS: [(&str, u64); 2] = [
    ("/proc/sys/net/netfilter/nf_conntrack_max", 131_072),
    ("/proc/sys/net/netfilter/nf_conntrack_buckets", 32_768),
];
/// Lower bounds for the ARP and NDP tables, which Docker Swarm also uses for ARP. By default, the
/// host and all its containers share 1,024 entries, and packets to further neighbours are dropped.
const NEIGHBOUR_MINIMUMS: [(&str, u64); 4] = [
    ("/proc/sys/net/ipv4/neigh/default/gc_thresh2", 49_152),
    ("/proc/sys/net/ipv4/neigh/default/gc_thresh3", 65_536),
    ("/proc/sys/net/ipv6/neigh/default/gc_thresh2", 49_152),
    ("/proc/sys/net/ipv6/neigh/default/gc_thresh3", 65_536),
];

/// A sysctl and its required value.
#[derive(Debug)]
pub(super) struct Sysctl {
    path: PathBuf,
    value: &'static str,
    /// It lets the host route from another network, so the FORWARD policy must be DROP.
    needs_drop_policy: bool,
}

impl Sysctl {
    fn new(path: impl Into<PathBuf>, value: &'static str) -> Self {
        let path = path.into();
        Self {
            path,
            value,
            needs_drop_policy: false,
        }
    }

    pub(super) fn is_set(&self) -> bool {
        fs::read_to_string(&self.path).is_ok_and(|now| now.trim() == self.value)
    }

    pub(super) fn set(&self) -> Result<(), OverlayProblem> {
        if self.is_set() {
            return Ok(());
        }
        let guarded = match self.path.to_str() {
            Some(FORWARDING) => drop_forwarded_by_default("iptables"),
            Some(FORWARDING6) => drop_forwarded_by_default("ip6tables"),
            _ if self.needs_drop_policy => require_drop_policy(),
            _ => Ok(()),
        };
        let written = guarded.and_then(|()| fs::write(&self.path, self.value));
        written.map_err(|source| OverlayProblem::Switch {
            path: self.path.clone(),
            value: self.value.to_owned(),
            source,
        })
    }
}

fn iptables(program: &str, arguments: &str) -> io::Result<Vec<u8>> {
    let mut command = Command::new(program);
    let output = command
        .args(["-w", "5"])
        .args(arguments.split(' '))
        .output()?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(stderr.trim().to_owned()));
    }
    Ok(output.stdout)
}

fn has_drop_policy(program: &str) -> io::Result<bool> {
    Ok(iptables(program, "-S FORWARD")?.starts_with(b"-P FORWARD DROP"))
}

/// A host that forwards already keeps its policy, because other traffic may depend on it.
fn require_drop_policy() -> io::Result<()> {
    if has_drop_policy("iptables").unwrap_or(false) {
        return Ok(());
    }
    Err(io::Error::other(
        "published ports and outbound traffic need it, but the FORWARD policy is not DROP, so the \
         host would become a router; set that policy, or turn forwarding on yourself",
    ))
}

/// Sets the policy of the FORWARD chain to DROP, as Docker does before it turns forwarding on.
/// Otherwise the host would route between all its interfaces.
fn drop_forwarded_by_default(program: &str) -> io::Result<()> {
    let run = |arguments| iptables(program, arguments);
    let set_policy = || {
        if has_drop_policy(program)? {
            return Ok(());
        }
        // `br_netfilter` sends the frames of all bridges through the chain, also those between VMs.
        let bridged = "-A FORWARD -m physdev --physdev-is-bridged \
                       -m comment --comment swarmr-bridged -j ACCEPT";
        if let Err(error) = run(bridged) {
            tracing::warn!(program, %error, "cannot exempt bridged frames from the FORWARD policy");
        }
        run("-P FORWARD DROP").map(drop)
    };
    set_policy().map_err(|error: io::Error| {
        io::Error::other(format!(
            "{program} must first set the FORWARD policy to DROP, so that the host does not become a \
             router ({error}); install it, or turn forwarding on yourself"
        ))
    })
}

impl fmt::Display for Sysctl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "set {} to {}", self.path.display(), self.value)
    }
}

/// Loads the `br_netfilter` module, which Docker 27.3 and later do not load. A failure is only
/// logged here, because setting the module's sysctls then fails and reports the problem.
pub(super) async fn load_bridge_filter() {
    if !Path::new(BRIDGED_FRAMES).exists() {
        let deadline = Duration::from_secs(10);
        if let Err(error) = command::run("modprobe", &["br_netfilter"], "", deadline).await {
            tracing::debug!(%error, "cannot load br_netfilter");
        }
    }
}

/// Returns the host-wide sysctls, which enable forwarding and make bridged frames traverse
/// netfilter.
pub(super) fn of_host() -> Vec<Sysctl> {
    vec![
        Sysctl::new(BRIDGED_FRAMES, "1"),
        Sysctl::new(FORWARDING, "1"),
    ]
}

/// Returns the sysctls of the interfaces that must forward and do not.
pub(super) fn of_interfaces(desired: &DesiredOverlay, node_addresses: &[Ipv4Addr]) -> Vec<Sysctl> {
    // Turning on the host's setting turns on those of all interfaces.
    if !Sysctl::new(FORWARDING, "1").is_set() {
        return Vec::new();
    }
    let sysctl = |name: String| Sysctl {
        needs_drop_policy: !desired.networks.iter().any(|it| it.bridge == name),
        ..Sysctl::new(of_device(&name, "forwarding"), "1")
    };
    let blocked = blocked_interfaces(desired, node_addresses);
    blocked.into_iter().map(sysctl).collect()
}

/// Enlarges small conntrack and neighbour tables. A failure is only logged, because the tables are
/// shared by all network namespaces and only the initial one may resize them.
pub(super) fn enlarge_kernel_tables() {
    for (path, minimum) in CONNTRACK_MINIMUMS.into_iter().chain(NEIGHBOUR_MINIMUMS) {
        match raise_limit(Path::new(path), minimum) {
            Ok(Some(from)) => tracing::info!(path, from, to = minimum, "raised a kernel limit"),
            Ok(None) => {}
            Err(error) => tracing::debug!(path, %error, "cannot raise a kernel limit"),
        }
    }
}

/// Raises a limit to `minimum`, and returns its previous value if it changed. Zero means unlimited.
fn raise_limit(path: &Path, minimum: u64) -> io::Result<Option<u64>> {
    let text = fs::read_to_string(path)?;
    let current: u64 = text.trim().parse().map_err(io::Error::other)?;
    if current == 0 || current >= minimum {
        return Ok(None);
    }
    fs::write(path, minimum.to_string())?;
    Ok(Some(current))
}

/// Makes bridged frames of both families traverse netfilter. Network policies need IPv6 on every
/// network, because containers can reach each other by link-local addresses.
pub(crate) async fn filter_bridged_frames() -> Result<(), OverlayProblem> {
    load_bridge_filter().await;
    Sysctl::new(BRIDGED_FRAMES, "1").set()?;
    Sysctl::new(BRIDGED_FRAMES6, "1").set()
}

/// Returns the host-wide sysctls for IPv6. With forwarding on, the kernel ignores router
/// advertisements unless `accept_ra` is 2, so it is set to 2 on devices that currently accept them.
pub(super) fn of_ipv6() -> Vec<Sysctl> {
    let mut sysctls = vec![Sysctl::new(BRIDGED_FRAMES6, "1")];
    if fs::read_to_string(FORWARDING6).is_ok_and(|now| now.trim() == "0") {
        let devices = fs::read_dir(DEVICES6).into_iter().flatten().flatten();
        let accepting = devices
            .map(|device| device.path().join("accept_ra"))
            .filter(|path| fs::read_to_string(path).is_ok_and(|now| now.trim() == "1"));
        sysctls.extend(accepting.map(|path| Sysctl::new(path, "2")));
    }
    sysctls.push(Sysctl::new(FORWARDING6, "1"));
    sysctls
}

/// Prepares the host to forward IPv6.
pub fn prepare_ipv6() -> Vec<OverlayProblem> {
    let sysctls = of_ipv6();
    sysctls.iter().filter_map(|it| it.set().err()).collect()
}

/// Returns whether IPv6 is enabled on this host, or still on an overlay's bridge. The engine cannot
/// take IPv6 off a network that containers use.
pub fn has_ipv6() -> bool {
    fs::read_to_string(format!("{DEVICES6}/all/disable_ipv6")).is_ok_and(|now| now.trim() == "0")
        || fs::read_to_string("/proc/net/if_inet6").is_ok_and(|table| has_overlay_address(&table))
}

/// Each line of the kernel's `table` starts with an address and ends with its device.
fn has_overlay_address(table: &str) -> bool {
    table
        .lines()
        .any(|line| line.contains(" swr-") && !line.starts_with("fe80"))
}

/// Returns the sysctls of one swarmr bridge.
///
/// `route_localnet` lets the host's own `127.0.0.1:PORT` reach a container, and is why the load
/// balancer drops loopback addresses that arrive on the bridge. A loose `rp_filter` on the bridge
/// overrides a strict global one. With source routing, replies get the host's address before they are
/// routed, which `accept_local` allows.
pub(super) fn of_bridge(bridge: &str, has_source_routing: bool) -> Vec<Sysctl> {
    let accept_local = if has_source_routing { "1" } else { "0" };
    [
        ("route_localnet", "1"),
        ("rp_filter", "2"),
        ("accept_local", accept_local),
    ]
    .into_iter()
    .map(|(name, value)| Sysctl::new(of_device(bridge, name), value))
    .collect()
}

/// Loosens a strict `rp_filter` on a source-routed interface. It would look for the way back from a
/// container's address, which the host's rule does not match.
pub(super) fn of_uplink(interface: &str) -> Option<Sysctl> {
    let mode = |device| fs::read_to_string(of_device(device, "rp_filter")).unwrap_or_default();
    // The higher value applies.
    let is_strict = mode("all").max(mode(interface)).trim() == "1";
    is_strict.then(|| Sysctl::new(of_device(interface, "rp_filter"), "2"))
}

/// Disables the settings that are unsafe on a bridge that swarmr no longer filters.
pub(super) fn release_bridge(bridge: &str) {
    for name in ["route_localnet", "accept_local"] {
        let sysctl = Sysctl::new(of_device(bridge, name), "0");
        if sysctl.path.exists()
            && let Err(error) = sysctl.set()
        {
            tracing::warn!(%error, name, "cannot reset a setting of a bridge");
        }
    }
}

/// Disables IPv6 on a device. Does nothing if the kernel has no IPv6.
pub(crate) fn turn_off_ipv6(device: &str) {
    let sysctl = Sysctl::new(format!("{DEVICES6}/{device}/disable_ipv6"), "1");
    if sysctl.path.exists()
        && let Err(error) = sysctl.set()
    {
        tracing::debug!(%error, "cannot disable IPv6 on a device");
    }
}

/// Enables IPv6 on a bridge, as the engine does when it creates one.
pub(super) fn turn_on_ipv6(bridge: &str) {
    if let Err(error) = Sysctl::new(format!("{DEVICES6}/{bridge}/disable_ipv6"), "0").set() {
        tracing::debug!(%error, "cannot enable IPv6 on a bridge");
    }
}

fn of_device(device: &str, name: &str) -> PathBuf {
    PathBuf::from(format!("/proc/sys/net/ipv4/conf/{device}/{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_routable_address_shows_that_an_overlay_has_ipv6() {
        let has = |start: &str, device: &str| {
            has_overlay_address(&format!("{start:0<32} 05 40 00 82 {device}\n"))
        };
        assert!(has("fd00", "swr-1"));
        assert!(!has("fe80", "swr-1"));
        assert!(!has("fd00", "docker0"));
    }

    #[test]
    fn a_limit_is_raised_but_never_lowered() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("limit");
        assert!(raise_limit(&path, 131_072).is_err());
        for (before, previous, after) in [
            ("8192\n", Some(8_192), "131072"),
            ("131072\n", None, "131072"),
            ("262144\n", None, "262144"),
            ("0\n", None, "0"),
        ] {
            fs::write(&path, before).unwrap();
            assert_eq!(raise_limit(&path, 131_072).unwrap(), previous);
            assert_eq!(fs::read_to_string(&path).unwrap().trim(), after);
        }
    }
}
