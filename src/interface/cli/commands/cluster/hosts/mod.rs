//! `swarmr init ssh://…` and `swarmr node add`: their options, and the cluster that they ask for.
//! `setup` carries out the steps.

mod setup;

use std::path::PathBuf;

use clap::Args;
use swarmr_api_types::{Node, SwarmInfo, SwarmInit};
use swarmr_client::{Client, SshAddress, api};
use swarmr_spec::{ClusterSpec, Role};

use self::setup::{Hosts, NodeOptions};
use super::init::AddressFlags;
use super::settings::SettingFlags;
use super::{get_swarm, lock, token, update};
use crate::commands::values;
use crate::connect::context::Context;
use crate::connect::options::{DEFAULT_ENGINE, Global, MachineFlags};
use crate::connect::{docker_context, endpoint, known_managers};
use crate::host::artifact::Artifact;
use crate::host::launch;
use crate::host::remote::plan::{DEFAULT_VXLAN_PORT, EngineChoice, Entry, Goal, missing_managers};
use crate::output::failure::{Exit, Failure};

/// Set on each option, because a heading for the struct would also capture the options after it.
const HEADING: &str = "Hosts over SSH";
const CONTROL_PORT: u16 = 2377;
/// The smallest number of managers that tolerates the loss of one.
const MANAGERS: usize = 3;

/// The options that apply only to hosts that are reached over SSH.
#[derive(Debug, Args)]
pub(crate) struct SshFlags {
    /// Install swarmr from this .tar.gz, .deb, .rpm or program; may be repeated, and each host gets
    /// the first that suits it [default: this program]
    #[arg(long, value_name = "FILE", requires = "hosts", help_heading = HEADING)]
    artifact: Vec<PathBuf>,
    /// Checksum of an artifact; may be repeated [default: from the file SHA256SUMS beside it]
    #[arg(long, value_name = "HEX", requires = "artifact", help_heading = HEADING)]
    sha256: Vec<String>,
    /// Open the ports for the other nodes, HTTP routes and the entry point in ufw or firewalld
    #[arg(long, requires = "hosts", help_heading = HEADING)]
    open_firewall: bool,
    /// Check the hosts and print the steps, without changing anything
    #[arg(long, requires = "hosts", help_heading = HEADING)]
    dry_run: bool,
}

#[derive(Debug, Args)]
pub(crate) struct AddArgs {
    /// Hosts to install swarmr on and to add; the user must be root or be allowed to use sudo
    #[arg(value_name = "ssh://[USER@]HOST", required = true)]
    hosts: Vec<SshAddress>,
    /// Role of the new nodes: worker or manager
    #[arg(long, value_parser = values::role(), default_value = "worker")]
    role: Role,
    #[command(flatten)]
    addresses: AddressFlags,
    /// Only print the node IDs
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    machine: MachineFlags,
    #[command(flatten)]
    ssh: SshFlags,
}

/// The options that both commands have.
#[derive(Debug)]
pub(super) struct Request<'a> {
    pub(super) hosts: &'a [SshAddress],
    pub(super) ssh: &'a SshFlags,
    pub(super) addresses: &'a AddressFlags,
    pub(super) machine: &'a MachineFlags,
    pub(super) is_quiet: bool,
}

/// Creates a cluster of the hosts, or completes the one that the first of them manages.
pub(super) async fn init(
    context: &Context,
    global: &Global,
    request: &Request<'_>,
    creation: &SwarmInit,
    settings: &SettingFlags,
) -> Result<(), Failure> {
    if !global.is_default_socket() {
        return Err(Failure::usage("--socket cannot be used with ssh:// hosts")
            .next("Append the path to each address: ssh://HOST/PATH."));
    }
    let artifacts = artifacts(request.ssh)?;
    let hosts = Hosts::inspect(context, request).await?;
    let cluster = hosts.first_as_manager().cloned();
    let mut spec = cluster.as_ref().map(spec_of).unwrap_or_default();
    settings.apply(&mut spec)?;
    let mut goal = goal(global, request, artifacts, &spec, cluster);
    goal.grants_access = true;
    let has_enough = |cluster: &SwarmInfo| cluster.managers >= MANAGERS as u64;
    let needs_managers = request.hosts.len() >= MANAGERS
        && spec.autopilot().is_none()
        && !goal.cluster.as_ref().is_some_and(has_enough);
    goal.managers = if needs_managers { MANAGERS } else { 1 };
    goal.promotions = missing_managers(&goal, &hosts.facts);
    if goal.cluster.is_none() && creation.data_path_port != 0 {
        goal.vxlan_port = creation.data_path_port;
    }
    let options = NodeOptions::new(global, request, Some(creation));
    let Some(prepared) = hosts.prepare(goal, &options).await? else {
        return Ok(());
    };

    let first = &request.hosts[0];
    let manager = Context::new(Client::over_ssh(
        first.clone(),
        endpoint::show_ssh_message,
        context.client.request_id(),
    ));
    let is_new = prepared.first_entry() == Some(Entry::Init);
    let first_id = prepared.enter(0, &manager).await?;
    // The run that created the cluster may have ended before it showed the key.
    if creation.auto_lock_managers && (is_new || spec.locks_managers()) {
        context.say(&lock::instructions(&lock::current(&manager).await?));
    }
    if !is_new && !request.is_quiet {
        context.say(&format!(
            "{first} already manages a cluster, which keeps its address pools, data path port and autolock setting."
        ));
    }
    let applied = update::apply_settings(&manager, settings).await;
    applied.map_err(setup::with_retry_advice)?;
    let mut ids = vec![first_id];
    for index in 1..request.hosts.len() {
        ids.push(prepared.enter(index, &manager).await?);
    }
    prepared.print_nodes(&ids)?;
    known_managers::learn(&manager, &ids, request.hosts).await;
    docker_context::create_over_ssh(context, first, request.is_quiet);
    Ok(())
}

/// Adds hosts to the cluster that the client is connected to.
pub(crate) async fn add(context: &Context, global: &Global, args: &AddArgs) -> Result<(), Failure> {
    let request = Request {
        hosts: &args.hosts,
        ssh: &args.ssh,
        addresses: &args.addresses,
        machine: &args.machine,
        is_quiet: args.quiet,
    };
    let artifacts = artifacts(request.ssh)?;
    // Fails on a worker and for a client that is no admin, before any host is touched.
    let swarm = get_swarm(context).await?;
    token::join_info(context, &swarm, args.role).await?;
    if args.role == Role::Manager && swarm.spec.autopilot().is_some() {
        return Err(
            Failure::new(Exit::Conflict, "autopilot chooses this cluster's managers")
                .next("Omit --role, and raise their number with \"swarmr update --managers\"."),
        );
    }
    let nodes = context.call(api::nodes::list()).await?;
    let cluster = context.swarm_info().await?;
    let mut goal = goal(global, &request, artifacts, &swarm.spec, Some(cluster));
    goal.node_addresses = Vec::from_iter(nodes.iter().filter_map(|it| it.status.addr.parse().ok()));
    if args.role == Role::Manager {
        goal.managers = args.hosts.len();
        // With that option, nodes are listed so that their firewalls admit the new ones.
        if !args.ssh.open_firewall {
            goal.promotions = goal.managers;
        }
    }
    let vxlan_port = goal.vxlan_port;
    let hosts = Hosts::inspect(context, &request).await?;
    let options = NodeOptions::new(global, &request, None);
    let Some(prepared) = hosts.prepare(goal, &options).await? else {
        return Ok(());
    };
    let mut ids = Vec::new();
    for index in 0..args.hosts.len() {
        ids.push(prepared.enter(index, context).await?);
    }
    prepared.print_nodes(&ids)?;
    known_managers::learn(context, &ids, &args.hosts).await;
    let is_listed = |node: &Node| ids.contains(&node.id.to_string());
    if args.ssh.open_firewall && !nodes.iter().all(is_listed) {
        context.say(&format!(
            "The firewalls of the other nodes were not changed. If they admit UDP port {vxlan_port} only from known \
             nodes, repeat this command with those hosts listed too."
        ));
    }
    Ok(())
}

fn artifacts(flags: &SshFlags) -> Result<Vec<Artifact>, Failure> {
    let paths = flags.artifact.iter();
    paths.map(|it| Artifact::open(it, &flags.sha256)).collect()
}

fn spec_of(info: &SwarmInfo) -> ClusterSpec {
    let cluster = info.cluster.as_ref();
    cluster.map(|it| it.spec.clone()).unwrap_or_default()
}

/// Returns a goal in which all new nodes are workers.
fn goal(
    global: &Global,
    request: &Request<'_>,
    artifacts: Vec<Artifact>,
    spec: &ClusterSpec,
    cluster: Option<SwarmInfo>,
) -> Goal {
    let addresses = request.addresses;
    let listen_port = addresses.listen_addr.rsplit_once(':');
    let listen_port = listen_port.and_then(|(_, port)| port.parse().ok());
    let swarm = cluster.as_ref().and_then(|it| it.cluster.as_ref());
    let vxlan_port = swarm.map(|it| it.data_path_port).filter(|it| *it != 0);
    let engine = match request.machine.engine_socket() {
        None => EngineChoice::Fake,
        Some(_) if request.machine.paths.engine.to_string() == DEFAULT_ENGINE => {
            EngineChoice::Default
        }
        Some(_) => EngineChoice::Custom,
    };
    Goal {
        cluster,
        node_addresses: Vec::new(),
        managers: 0,
        promotions: 0,
        grants_access: false,
        artifacts,
        has_chosen_artifacts: !request.ssh.artifact.is_empty(),
        engine,
        daemon_options: launch::required_options(global, request.machine),
        opens_firewall: request.ssh.open_firewall,
        advertise_addr: addresses.advertise_addr.clone(),
        listen_addr: addresses.listen_addr.clone(),
        data_path_addr: addresses.data_path_addr.clone(),
        control_port: listen_port.unwrap_or(CONTROL_PORT),
        vxlan_port: vxlan_port.unwrap_or(DEFAULT_VXLAN_PORT),
        route_ports: [spec.routing().http_port(), spec.routing().https_port()],
        ready_port: spec.entry_point().ready_port,
        has_floating_ips: !spec.entry_point().floating_ips.is_empty(),
    }
}
