//! Decides what each host lacks to be a node of the cluster. A finished host gets no steps.

use std::net::{Ipv4Addr, SocketAddr};

use swarmr_api_types::SwarmInfo;
use swarmr_client::SshAddress;
use swarmr_spec::Role;
use swarmr_spec::shell::quote;

use super::facts::{Facts, Interface};
use super::firewall;
use super::shell::Staged;
use crate::host::artifact::{Architecture, Artifact, Kind};
use crate::host::launch::DaemonOption;
use crate::output::failure::{Exit, Failure};

pub(crate) const DEFAULT_VXLAN_PORT: u16 = 4789;
const PROGRAM: &str = "/usr/local/bin/swarmr";
/// Keeps the host's packages and configuration files, and stops Ubuntu from restarting its services.
const APT: &str = "DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get -q -y \
    -o APT::Get::Remove=false -o DPkg::Options::=--force-confold -o DPkg::Lock::Timeout=30";
/// Interfaces that other hosts cannot reach.
const LOCAL_INTERFACES: [&str; 5] = ["docker", "br-", "swr", "veth", "virbr"];

/// The cluster that the user asked for.
#[derive(Debug, Clone)]
pub(crate) struct Goal {
    /// A manager's view of the cluster. `None` if the first host is to create it.
    pub(crate) cluster: Option<SwarmInfo>,
    /// The addresses of the cluster's nodes, if they are known.
    pub(crate) node_addresses: Vec<Ipv4Addr>,
    /// How many hosts, from the first on, join as managers.
    pub(crate) managers: usize,
    /// How many of those hosts are promoted if they are workers already.
    pub(crate) promotions: usize,
    /// Whether the user is to use the first host's socket without sudo, as a context does.
    pub(crate) grants_access: bool,
    pub(crate) artifacts: Vec<Artifact>,
    /// Whether the user named the artifacts.
    pub(crate) has_chosen_artifacts: bool,
    pub(crate) engine: EngineChoice,
    pub(crate) daemon_options: Vec<DaemonOption>,
    pub(crate) opens_firewall: bool,
    pub(crate) advertise_addr: String,
    pub(crate) listen_addr: String,
    pub(crate) data_path_addr: String,
    pub(crate) control_port: u16,
    pub(crate) vxlan_port: u16,
    pub(crate) route_ports: [u16; 2],
    pub(crate) ready_port: Option<u16>,
    pub(crate) has_floating_ips: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EngineChoice {
    /// The engine at its usual socket, which is installed if it is missing.
    Default,
    /// An engine that the user runs at another socket.
    Custom,
    Fake,
}

/// The steps for one host, in their order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct HostPlan {
    /// The file to copy there first.
    pub(crate) artifact: Option<Artifact>,
    pub(crate) changes: Vec<Change>,
    /// `None` if the host is in the cluster already.
    pub(crate) entry: Option<Entry>,
    /// Whether it is a worker that becomes a manager.
    pub(crate) is_promoted: bool,
    /// The value of `--advertise-addr`.
    pub(crate) advertise_addr: String,
    /// The beginnings of the names of checks whose failure does not matter, because of this plan.
    pub(crate) resolved_checks: Vec<&'static str>,
    pub(crate) warnings: Vec<String>,
}

/// A script that can run again after it has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) description: String,
    pub(crate) script: String,
    /// Whether a node works without it, so that its failure is only a warning.
    pub(crate) is_optional: bool,
}

/// The way in which a host enters the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Entry {
    Init,
    Join(Role),
}

/// The reason why a host cannot become a node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum PlanError {
    #[error(
        "it is already in a cluster; if that is the one to extend, name one of its managers first, \
         and otherwise run \"swarmr leave\" there"
    )]
    OtherCluster,
    #[error("its daemon is in the state {0:?}; \"swarmr status\" there shows what to do")]
    NotActive(String),
    #[error(
        "it has the state of a cluster member, but no daemon responds; start it with \
         \"systemctl start swarmr\", or remove the state with \"swarmr uninstall --force\""
    )]
    DaemonStopped,
    #[error(
        "it is already in the cluster, and its daemon runs without this {0}; restart the daemon \
         with it (systemd's are in /etc/systemd/system/swarmr.service.d/daemon-options.conf), or \
         give the option only to new hosts, with \"swarmr node add\""
    )]
    OtherOptions(String),
    #[error("its architecture is {0}, and swarmr can be installed only on amd64 and arm64")]
    Unsupported(String),
    #[error("there is no swarmr for {0} here; name a release file for it with --artifact")]
    NoArtifact(Architecture),
    #[error("it has no {0} to install the package with; name a .tar.gz with --artifact")]
    NoPackageManager(&'static str),
    #[error(
        "it has no Docker engine, and its distribution ({0}) has no package that swarmr can install \
         and start; install Docker Engine there first"
    )]
    NoEnginePackage(String),
    #[error("it lacks {0}, and has neither apt-get nor dnf; install that there first")]
    MissingPackages(String),
    #[error("it has no IPv4 address or interface {0:?}")]
    UnknownInterface(String),
    #[error("it has several addresses ({0}); choose an interface with --advertise-addr")]
    SeveralAddresses(String),
    #[error("it has no IPv4 address; specify one with --advertise-addr")]
    NoAddress,
    #[error(
        "its address {0} is also that of another host; list each host once, and give an \
         interface instead of an address in options"
    )]
    SharedAddress(Ipv4Addr),
    #[error("its firewall drops {ports}; {fix}")]
    Firewall { ports: String, fix: String },
}

impl Change {
    pub(super) fn new(description: impl Into<String>, script: impl Into<String>) -> Self {
        Self {
            description: description.into(),
            script: script.into(),
            is_optional: false,
        }
    }
}

/// Returns a plan for each host, or the problems of all of them. `hosts` names those of `facts`.
pub(crate) fn plan(
    goal: &Goal,
    hosts: &[SshAddress],
    facts: &[Facts],
) -> Result<Vec<HostPlan>, Failure> {
    let addresses = facts.iter().filter_map(|it| node_address(goal, it).ok());
    let addresses = Vec::from_iter(addresses);
    let mut plans = Vec::new();
    let mut failures = Vec::new();
    for (index, (host, facts)) in hosts.iter().zip(facts).enumerate() {
        match plan_host(goal, index, facts, &addresses) {
            Ok(plan) => plans.push(plan),
            Err(error) => {
                let exit = match error {
                    PlanError::OtherCluster => Exit::Conflict,
                    _ => Exit::Error,
                };
                failures.push(Failure::new(exit, format!("{host}: {error}")));
            }
        }
    }
    Failure::join(failures)?;
    let is_worker = |host: &Facts| host.as_member().is_some_and(|it| !it.control_available);
    let managers = plans.iter_mut().zip(facts).take(goal.managers);
    for (index, (plan, _)) in managers.filter(|it| is_worker(it.1)).enumerate() {
        plan.is_promoted = index < goal.promotions;
        if !plan.is_promoted {
            let warning = "it stays a worker; \"swarmr node promote\" makes it a manager";
            plan.warnings.push(warning.to_owned());
        }
    }
    Ok(plans)
}

/// Returns how many workers `init` must promote to reach the goal's number of managers. A run in
/// which no manager joins keeps the roles, because the user may have chosen them.
pub(crate) fn missing_managers(goal: &Goal, facts: &[Facts]) -> usize {
    let listed = facts.iter().take(goal.managers);
    let joining = listed.filter(|it| it.as_member().is_none()).count();
    let cluster = goal.cluster.as_ref().filter(|_| joining > 0);
    let present = cluster.and_then(|it| usize::try_from(it.managers).ok());
    present.map_or(0, |present| goal.managers.saturating_sub(present + joining))
}

fn plan_host(
    goal: &Goal,
    index: usize,
    facts: &Facts,
    addresses: &[Ipv4Addr],
) -> Result<HostPlan, PlanError> {
    let mut plan = HostPlan {
        entry: entry(goal, index, facts)?,
        ..HostPlan::default()
    };
    let address = node_address(goal, facts)?;
    if addresses.iter().filter(|it| **it == address).count() > 1 {
        return Err(PlanError::SharedAddress(address));
    }
    if plan.entry.is_some() && goal.node_addresses.contains(&address) {
        plan.warnings.push(format!(
            "the cluster already lists a node at {address}; if this host replaces it, remove that with \"swarmr node rm\""
        ));
    }
    if plan.entry.is_some() {
        plan.advertise_addr = advertise_addr(goal, facts)?;
        install_prerequisites(goal, facts, &mut plan)?;
        if facts.group.is_none() {
            let create = Change::new("create the group swarmr", "groupadd --system swarmr");
            plan.changes.push(create);
        }
        install_swarmr(goal, facts, &mut plan)?;
        // `swarmr check` knows only the default port. `init` and `join` find a conflict on another.
        if goal.vxlan_port != DEFAULT_VXLAN_PORT {
            plan.resolved_checks.push("UDP port 4789");
        }
    } else {
        check_daemon_options(goal, facts, &mut plan)?;
    }
    install_keepalived(goal, facts, &mut plan);
    plan.changes.extend(install_restic(goal, facts));
    if goal.grants_access && index == 0 {
        plan.changes.extend(grant_access(facts));
    }
    let mut peers = [addresses, &goal.node_addresses].concat();
    peers.retain(|peer| *peer != address);
    peers.sort_unstable();
    peers.dedup();
    firewall::plan(goal, facts, &peers, &mut plan)?;
    Ok(plan)
}

/// Setup does not restart a member's daemon, so it cannot give it other options.
fn check_daemon_options(goal: &Goal, facts: &Facts, plan: &mut HostPlan) -> Result<(), PlanError> {
    let options = goal.daemon_options.iter();
    let missing =
        options.filter(|it| !it.is_set(&facts.daemon_arguments, &facts.daemon_environment));
    let flags = Vec::from_iter(missing.map(|it| it.flag)).join(", ");
    if flags.is_empty() {
        return Ok(());
    }
    if !facts.daemon_arguments.is_empty() {
        return Err(PlanError::OtherOptions(flags));
    }
    plan.warnings.push(format!(
        "it is already in the cluster, and its daemon's process was not found; if that lacks {flags}, restart it yourself"
    ));
    Ok(())
}

fn entry(goal: &Goal, index: usize, facts: &Facts) -> Result<Option<Entry>, PlanError> {
    let Some(info) = &facts.membership else {
        if facts.has_cluster_state {
            return Err(PlanError::DaemonStopped);
        }
        return Ok(Some(new_entry(goal, index)));
    };
    let is_ours = |cluster: &SwarmInfo| share_a_manager(cluster, info);
    match info.local_node_state.as_str() {
        "inactive" => Ok(Some(new_entry(goal, index))),
        "active" if goal.cluster.as_ref().is_some_and(is_ours) => Ok(None),
        "active" => Err(PlanError::OtherCluster),
        state => Err(PlanError::NotActive(state.to_owned())),
    }
}

fn new_entry(goal: &Goal, index: usize) -> Entry {
    if index == 0 && goal.cluster.is_none() {
        Entry::Init
    } else if index < goal.managers {
        Entry::Join(Role::Manager)
    } else {
        Entry::Join(Role::Worker)
    }
}

/// A worker does not report its cluster's ID.
fn share_a_manager(one: &SwarmInfo, other: &SwarmInfo) -> bool {
    let mut managers = one.remote_managers.iter().flatten();
    managers.any(|manager| {
        let mut others = other.remote_managers.iter().flatten();
        others.any(|it| it.node_id == manager.node_id)
    })
}

/// Returns the address that the host's overlay traffic comes from.
fn node_address(goal: &Goal, facts: &Facts) -> Result<Ipv4Addr, PlanError> {
    let current = facts.as_member().and_then(|it| it.node_addr.parse().ok());
    if let Some(address) = current.filter(|_| goal.data_path_addr.is_empty()) {
        return Ok(address);
    }
    let options = [
        &goal.data_path_addr,
        &goal.advertise_addr,
        &goal.listen_addr,
    ];
    let Some(given) = options.into_iter().find(|it| is_specific(it)) else {
        return default_address(facts);
    };
    let name = given.split(':').next().unwrap_or_default();
    let interface = facts.interfaces.iter().find(|it| it.name == name);
    let address = name.parse().ok().or(interface.map(|it| it.address));
    address.ok_or_else(|| PlanError::UnknownInterface(given.clone()))
}

/// Returns the interfaces on which the traffic of other nodes arrives.
pub(super) fn node_interfaces(goal: &Goal, facts: &Facts) -> Vec<String> {
    let control = Goal {
        data_path_addr: String::new(),
        ..goal.clone()
    };
    let addresses = [goal, &control].map(|goal| node_address(goal, facts));
    let names = addresses.into_iter().flatten().flat_map(|address| {
        let mut interfaces = facts.interfaces.iter();
        match interfaces.find(|interface| interface.address == address) {
            Some(interface) => vec![interface.name.clone()],
            // The address is that of a NAT gateway.
            None => facts.uplinks.clone(),
        }
    });
    names.collect()
}

fn advertise_addr(goal: &Goal, facts: &Facts) -> Result<String, PlanError> {
    if is_specific(&goal.advertise_addr) || is_specific(&goal.listen_addr) {
        return Ok(goal.advertise_addr.clone());
    }
    default_address(facts).map(|address| address.to_string())
}

/// Returns whether an option names one address or interface.
fn is_specific(option: &str) -> bool {
    let is_any = option
        .parse::<SocketAddr>()
        .is_ok_and(|it| it.ip().is_unspecified());
    !is_any && !["", "0.0.0.0", "::"].contains(&option)
}

/// Prefers the address that SSH reached, because it is known to be reachable from outside.
fn default_address(facts: &Facts) -> Result<Ipv4Addr, PlanError> {
    let is_usable = |address: &Ipv4Addr| !address.is_loopback() && !address.is_link_local();
    let is_external = |it: &&Interface| {
        let mut prefixes = LOCAL_INTERFACES.iter();
        is_usable(&it.address) && !prefixes.any(|prefix| it.name.starts_with(prefix))
    };
    if let Some(reached) = facts.login.server_address.parse().ok().filter(is_usable) {
        return Ok(reached);
    }
    match Vec::from_iter(facts.interfaces.iter().filter(is_external)).as_slice() {
        [] => Err(PlanError::NoAddress),
        [only] => Ok(only.address),
        several => {
            let describe = |it: &&Interface| format!("{} on {}", it.address, it.name);
            let names = Vec::from_iter(several.iter().map(describe));
            Err(PlanError::SeveralAddresses(names.join(", ")))
        }
    }
}

fn install_prerequisites(goal: &Goal, facts: &Facts, plan: &mut HostPlan) -> Result<(), PlanError> {
    if goal.engine == EngineChoice::Fake {
        return Ok(());
    }
    let has_apt = facts.has_program("apt-get");
    let ip_package = if has_apt { "iproute2" } else { "iproute" };
    let needed = [
        ("ip", ip_package),
        ("modprobe", "kmod"),
        ("nft", "nftables"),
    ];
    let missing = needed.iter().filter(|it| !facts.has_program(it.0));
    let mut packages = Vec::from_iter(missing.map(|it| it.1));
    let lacks_engine = goal.engine == EngineChoice::Default && !facts.has_engine_socket;
    if lacks_engine && !facts.has_program("dockerd") {
        packages.insert(0, engine_package(facts)?);
        if !facts.has_engine_settings {
            plan.changes.push(Change::new(
                "keep containers running while the engine restarts",
                r#"mkdir -p /etc/docker && echo '{"live-restore": true}' >/etc/docker/daemon.json"#,
            ));
        }
    }
    if !packages.is_empty() {
        let names = packages.join(" ");
        let script = if has_apt {
            after_apt_update(&format!("{APT} install {names}"))
        } else if facts.has_program("dnf") {
            format!("dnf -y install {names}")
        } else {
            return Err(PlanError::MissingPackages(names));
        };
        plan.changes
            .push(Change::new(format!("install {names}"), script));
        plan.resolved_checks.push("nft");
    }
    if lacks_engine && facts.has_systemd {
        let start = Change::new("start the engine", "systemctl enable --now docker");
        plan.changes.push(start);
        plan.resolved_checks.push("engine");
    }
    Ok(())
}

/// Members get it too, so that repeating the setup equips a cluster that has got a floating address.
/// The package's own service stays off, because it has no configuration.
fn install_keepalived(goal: &Goal, facts: &Facts, plan: &mut HostPlan) {
    if !goal.has_floating_ips
        || goal.engine == EngineChoice::Fake
        || facts.has_program("keepalived")
    {
        return;
    }
    let Some(script) = install_script(facts, "keepalived") else {
        let warning = "it cannot hold a floating IP address until you install keepalived there";
        return plan.warnings.push(warning.to_owned());
    };
    plan.changes.push(Change::new("install keepalived", script));
}

/// Some distributions have no such package.
fn install_restic(goal: &Goal, facts: &Facts) -> Option<Change> {
    let script = install_script(facts, "restic")?;
    (facts.lacks_restic && goal.engine != EngineChoice::Fake).then(|| Change {
        is_optional: true,
        ..Change::new("install restic", script)
    })
}

fn install_script(facts: &Facts, package: &str) -> Option<String> {
    if facts.has_program("apt-get") {
        let install = format!("{APT} --no-install-recommends install {package}");
        return Some(after_apt_update(&install));
    }
    facts
        .has_program("dnf")
        .then(|| format!("dnf -y install {package}"))
}

/// One dead source fails the update, although the others may have the package. Only a held lock ends
/// the step, which is then repeated.
pub(super) fn after_apt_update(install: &str) -> String {
    format!(
        "errors=$({APT} update 2>&1 >/dev/null) || echo \"$errors\" >&2; \
         case $errors in *'E: Could not get lock'*) exit 100;; esac; {install}"
    )
}

fn engine_package(facts: &Facts) -> Result<&'static str, PlanError> {
    // On RHEL and its rebuilds, the name "docker" installs Podman.
    let package = match facts.distribution.as_str() {
        "fedora" => Some("moby-engine"),
        "amzn" => Some("docker"),
        _ => facts.has_program("apt-get").then_some("docker.io"),
    };
    let package = package.filter(|_| facts.has_systemd);
    package.ok_or_else(|| PlanError::NoEnginePackage(facts.distribution.clone()))
}

fn install_swarmr(goal: &Goal, facts: &Facts, plan: &mut HostPlan) -> Result<(), PlanError> {
    if facts.has_program("swarmr") {
        if goal.has_chosen_artifacts {
            let warning = "it keeps the swarmr that is installed; \"swarmr upgrade\" replaces it";
            plan.warnings.push(warning.to_owned());
        }
        return Ok(());
    }
    let artifact = choose_artifact(goal, facts)?;
    let Staged { file, program } = Staged::of(artifact);
    let change = match artifact.kind {
        Kind::Program | Kind::Archive => Change::new(
            format!("install {PROGRAM}"),
            format!(
                "install -D -m 755 {program} {PROGRAM}.new && sync {PROGRAM}.new && mv {PROGRAM}.new {PROGRAM}"
            ),
        ),
        Kind::Deb => Change::new(
            "install the package swarmr",
            format!("{APT} --no-install-recommends install {file}"),
        ),
        Kind::Rpm => Change::new(
            "install the package swarmr",
            format!("dnf -y --setopt=install_weak_deps=False install {file}"),
        ),
    };
    plan.changes.push(change);
    plan.artifact = Some(artifact.clone());
    Ok(())
}

/// Returns the first artifact that the host can install.
fn choose_artifact<'a>(goal: &'a Goal, facts: &Facts) -> Result<&'a Artifact, PlanError> {
    let architecture = Architecture::parse(&facts.machine)
        .ok_or_else(|| PlanError::Unsupported(facts.machine.clone()))?;
    let mut error = PlanError::NoArtifact(architecture);
    for artifact in &goal.artifacts {
        match artifact.kind {
            _ if artifact.architecture != architecture => {}
            Kind::Deb if !facts.has_program("apt-get") => {
                error = PlanError::NoPackageManager("apt-get");
            }
            Kind::Rpm if !facts.has_program("dnf") => error = PlanError::NoPackageManager("dnf"),
            _ => return Ok(artifact),
        }
    }
    Err(error)
}

fn grant_access(facts: &Facts) -> Option<Change> {
    let user = &facts.login.user;
    let is_member = facts.group.iter().flatten().any(|it| it == user);
    (!facts.login.is_root && !is_member).then(|| {
        Change::new(
            format!("add {user} to the group swarmr, which is equivalent to root access"),
            format!("gpasswd -a {} swarmr", quote(user)),
        )
    })
}
