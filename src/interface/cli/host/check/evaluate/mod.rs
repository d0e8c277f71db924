//! Evaluates the facts about a host and produces findings.

use std::fmt;

use serde::Serialize;
use swarmr_spec::network::Subnet;

use super::Requirements;
use super::addresses::ipv6_only;
use super::disk::disk;
use super::facts::{Engine, EngineInfo, Facts, Module, Port, Route};
use super::firewall::firewall;

/// The oldest engine version that is known to work.
const OLDEST_ENGINE: (u32, u32) = (20, 10);
const MIN_MEMORY_BYTES: u64 = 512 << 20;
/// 2025-01-01 in Unix time. A clock that shows an earlier time was never set.
const EARLIEST_SECS: i64 = 1_735_689_600;
/// Name prefix of swarmr's own bridges, which a previous daemon may have left behind.
const OWN_DEVICE_PREFIX: &str = "swr";

/// The severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Level {
    Good,
    /// The daemon will work, but the user should know about the finding.
    Warning,
    Failed,
}

/// The outcome of one check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Finding {
    pub(super) level: Level,
    /// The name of the check.
    pub(super) check: String,
    pub(super) got: String,
    /// The expected value; empty if the check passed.
    pub(super) allowed: String,
    /// The suggested fix; empty if there is none.
    pub(super) next: String,
}

impl Finding {
    pub(super) fn good(check: &str, got: impl Into<String>) -> Self {
        Self {
            level: Level::Good,
            check: check.to_owned(),
            got: got.into(),
            allowed: String::new(),
            next: String::new(),
        }
    }

    pub(super) fn failed(check: &str, got: impl Into<String>, allowed: &str, next: &str) -> Self {
        Self {
            level: Level::Failed,
            allowed: allowed.to_owned(),
            next: next.to_owned(),
            ..Self::good(check, got)
        }
    }

    pub(super) fn warning(check: &str, got: impl Into<String>, allowed: &str, next: &str) -> Self {
        Self {
            level: Level::Warning,
            ..Self::failed(check, got, allowed, next)
        }
    }

    /// Formats the finding as `check: got; expected allowed; next`.
    pub(super) fn describe(&self) -> String {
        let mut text = format!("{}: {}", self.check, self.got);
        if !self.allowed.is_empty() {
            text.push_str("; expected ");
            text.push_str(&self.allowed);
        }
        if !self.next.is_empty() {
            text.push_str("; ");
            text.push_str(&self.next);
        }
        text
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = match self.level {
            Level::Good => "ok     ",
            Level::Warning => "warning",
            Level::Failed => "FAILED ",
        };
        write!(f, "{level} {}", self.describe())
    }
}

/// Runs all checks and returns the findings in the order in which they should be fixed.
pub(super) fn evaluate(
    facts: &Facts,
    expected: &Requirements,
    alongside_swarm: bool,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    if facts.engine == Engine::NotNeeded {
        findings.push(Finding::good("engine", "fake: no container will run"));
    } else {
        findings.push(root(facts.is_root));
        findings.extend(engine(facts, alongside_swarm));
        findings.extend(
            facts
                .modules
                .iter()
                .map(|(name, state)| module(name, *state)),
        );
        findings.push(nft(facts.nft.as_deref()));
        findings.extend(facts.ip_forward.map(ip_forward));
        findings.push(cgroups(facts.has_cgroups));
        findings.extend(ipv6_only(&facts.addresses));
        findings.extend(pools(&facts.routes, &expected.address_pools));
    }
    findings.extend(facts.ports.iter().map(port));
    findings.extend(facts.filters.iter().flat_map(firewall));
    findings.extend(facts.disks.iter().map(disk));
    findings.push(clock(facts.clock_secs));
    findings.extend(facts.memory_bytes.map(memory));
    findings
}

/// Checks the address pools for overlaps with the host's routes.
///
/// An overlap with the default pool is only a warning: the pool is so large that overlaps are
/// common, and subnets in use are skipped individually.
pub(super) fn pools(routes: &[Route], pools: &[Subnet]) -> Vec<Finding> {
    let chosen = !pools.is_empty();
    let default = Subnet::new(std::net::Ipv4Addr::new(10, 0, 0, 0), 8);
    let pools: Vec<Subnet> = if chosen {
        pools.to_vec()
    } else {
        default.into_iter().collect()
    };
    let mut findings = Vec::new();
    for pool in pools {
        let overlapping = routes
            .iter()
            .filter(|route| !route.device.starts_with(OWN_DEVICE_PREFIX))
            .find(|route| route.subnet.overlaps(&pool));
        findings.push(match overlapping {
            None => Finding::good("address pool", format!("{pool} overlaps no route")),
            Some(route) => {
                let got = format!(
                    "{pool} overlaps the route to {} on {}",
                    route.subnet, route.device
                );
                let allowed = "a pool that overlaps no route on this host";
                let next = "choose another with --default-addr-pool";
                if chosen {
                    Finding::failed("address pool", got, allowed, next)
                } else {
                    Finding::warning("address pool", got, allowed, next)
                }
            }
        });
    }
    findings
}

fn root(is_root: bool) -> Finding {
    if is_root {
        return Finding::good("user", "root");
    }
    Finding::failed(
        "user",
        "not root",
        "root, because the daemon creates network devices and firewall rules",
        "use sudo",
    )
}

fn engine(facts: &Facts, alongside_swarm: bool) -> Vec<Finding> {
    if facts.engine_is_swarmr {
        return vec![Finding::failed(
            "engine",
            "--engine points to swarmr's own socket",
            "the socket of a Docker engine",
            "omit --engine, or set it to Docker's socket",
        )];
    }
    match &facts.engine {
        Engine::NotNeeded => Vec::new(),
        Engine::Absent { socket } => vec![Finding::failed(
            "engine",
            format!("nothing is listening on {}", socket.display()),
            "a Docker engine, 20.10 or newer",
            "install one (Debian: apt-get install docker.io), start it, or specify its \
             socket with --engine",
        )],
        Engine::NoPermission { socket } => vec![Finding::failed(
            "engine",
            format!("permission denied on {}", socket.display()),
            "a user with access to the socket",
            "use sudo",
        )],
        Engine::Unresponsive { socket, error } => vec![Finding::failed(
            "engine",
            format!("{} is not responding: {error}", socket.display()),
            "a Docker engine that responds to GET /info",
            "check its log: journalctl -u docker",
        )],
        Engine::Responding(info) => engine_info(info, alongside_swarm),
    }
}

fn engine_info(info: &EngineInfo, alongside_swarm: bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    let version = &info.server_version;
    findings.push(match major_minor(version) {
        Some(number) if number >= OLDEST_ENGINE => Finding::good("engine", version),
        Some(_) => Finding::failed(
            "engine version",
            version,
            "20.10 or newer",
            "install a newer engine",
        ),
        None => Finding::warning("engine version", version, "a version like 20.10.24", ""),
    });
    if info.docker_root_dir.starts_with("/var/snap/") {
        findings.push(Finding::failed(
            "engine",
            format!("is a snap ({})", info.docker_root_dir),
            "an engine from Debian's, Ubuntu's or Docker's packages: a snap cannot mount from \
             the whole file system",
            "replace it: snap remove docker, then apt-get install docker.io",
        ));
    }
    let rootless = info
        .security_options
        .iter()
        .flatten()
        .any(|option| option.contains("rootless"));
    if rootless {
        findings.push(Finding::failed(
            "engine",
            "is rootless",
            "an engine that runs as root: overlay networks need the host's network",
            "start Docker's system service and specify its socket with --engine",
        ));
    }
    let swarm = info.swarm.local_node_state.as_str();
    if !matches!(swarm, "" | "inactive") {
        let got = format!("is in Docker Swarm mode ({swarm})");
        let allowed = "an engine that is not part of a swarm";
        findings.push(if alongside_swarm {
            Finding::warning(
                "engine",
                got,
                allowed,
                "only one of Docker Swarm and swarmr can publish a given port; \"swarmr import --move\" transfers it",
            )
        } else {
            Finding::failed(
                "engine",
                got,
                allowed,
                "leave it with \"docker swarm leave\", or run both with --alongside-swarm",
            )
        });
    }
    if !info.live_restore_enabled {
        findings.push(Finding::warning(
            "engine setting live-restore",
            "off",
            "on, so that containers survive an engine crash or restart",
            "set \"live-restore\": true in /etc/docker/daemon.json",
        ));
    }
    findings
}

fn major_minor(version: &str) -> Option<(u32, u32)> {
    let mut parts = version.split(|next: char| !next.is_ascii_digit());
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

fn module(name: &str, state: Module) -> Finding {
    let check = format!("kernel module {name}");
    match state {
        Module::Loaded => Finding::good(&check, "loaded"),
        Module::Loadable => Finding::good(&check, "loaded on demand"),
        Module::Unknown => Finding::good(&check, "cannot be checked before first use"),
        Module::Missing => Finding::failed(
            &check,
            "missing",
            "a kernel that includes it",
            "install the kernel's full set of modules (Ubuntu: linux-modules-extra)",
        ),
    }
}

fn nft(version: Option<&str>) -> Finding {
    match version {
        Some(version) => Finding::good("nft", version),
        None => Finding::failed(
            "nft",
            "not installed",
            "the nft program",
            "apt-get install nftables",
        ),
    }
}

fn ip_forward(on: bool) -> Finding {
    if on {
        return Finding::good("sysctl net.ipv4.ip_forward", "1");
    }
    Finding::warning(
        "sysctl net.ipv4.ip_forward",
        "0",
        "1",
        "the daemon will set it; published ports stop working if a firewall resets it",
    )
}

fn cgroups(has_cgroups: bool) -> Finding {
    if has_cgroups {
        return Finding::good("cgroups", "mounted");
    }
    Finding::failed(
        "cgroups",
        "/sys/fs/cgroup is empty",
        "mounted cgroups",
        "mount -t cgroup2 none /sys/fs/cgroup",
    )
}

fn port(port: &Port) -> Finding {
    let check = format!("UDP port {} ({})", port.number, port.purpose);
    match &port.bind_error {
        None => Finding::good(&check, "free"),
        Some(error) => Finding::failed(
            &check,
            error,
            "a free port",
            "\"ss -lunp\" shows which process uses it; choose another port with --listen-addr or \
             --data-path-port",
        ),
    }
}

fn clock(seconds: i64) -> Finding {
    if seconds >= EARLIEST_SECS {
        return Finding::good("clock", "set");
    }
    Finding::failed(
        "clock",
        "was never set",
        "the correct time, because certificate validation depends on it",
        "install chrony or systemd-timesyncd",
    )
}

fn memory(bytes: u64) -> Finding {
    let got = format!("{} MiB", bytes >> 20);
    if bytes >= MIN_MEMORY_BYTES {
        return Finding::good("memory", got);
    }
    Finding::warning("memory", got, "512 MiB or more", "")
}

#[cfg(test)]
mod tests;
