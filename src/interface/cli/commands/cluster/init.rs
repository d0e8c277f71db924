//! `swarmr init`.

use clap::Args;
use swarmr_api_types::{Swarm, SwarmInit};
use swarmr_client::{SshAddress, api};
use swarmr_spec::network::{Subnet, TUNNEL_PORT};
use swarmr_spec::{Availability, ClusterSpec, Role};

use super::hosts::{self, Request, SshFlags};
use super::settings::SettingFlags;
use super::token::{self, JoinInfo};
use super::{LIFECYCLE_DEADLINE, get_swarm, lock};
use crate::commands::values;
use crate::connect::context::Context;
use crate::connect::docker_context;
use crate::connect::options::Global;
use crate::connect::options::MachineFlags;
use crate::host::check::Requirements;
use crate::host::{launch, leftovers};
use crate::output::failure::Failure;
use crate::output::{SafeText, safe_format};

/// Prefix length of the subnets in a default pool.
const DEFAULT_PREFIX_LENGTH: u8 = 20;

#[derive(Debug, Args)]
pub(crate) struct InitArgs {
    /// Hosts to install swarmr on and to form the cluster of; of three or more, the first three
    /// become managers; the user must be root or be allowed to use sudo [default: only this host]
    #[arg(value_name = "ssh://[USER@]HOST", conflicts_with = "force_new_cluster")]
    hosts: Vec<SshAddress>,
    #[command(flatten)]
    pub(crate) addresses: AddressFlags,
    /// UDP port for the traffic of unencrypted overlay networks, 1024 to 49151 [default: 4789, or
    /// 14789 with --alongside-swarm]
    #[arg(
        long,
        value_name = "PORT",
        default_value_t = 0,
        hide_default_value = true
    )]
    data_path_port: u16,
    /// Address range from which overlay networks get their subnets, such as 10.20.0.0/16; may be
    /// repeated [default: 10.0.0.0/8, or 10.64.0.0/11 with --alongside-swarm]
    #[arg(long, value_name = "SUBNET", value_delimiter = ',')]
    default_addr_pool: Vec<Subnet>,
    /// Prefix length of each overlay network's subnet, at most 29 [default: 20, or 24 with
    /// --default-addr-pool]
    #[arg(
        long,
        value_name = "LENGTH",
        default_value_t = 0,
        hide_default_value = true
    )]
    default_addr_pool_mask_length: u8,
    /// Lock managers: after each restart, a manager waits for "swarmr unlock" and the key that
    /// "swarmr unlock-key" shows
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value_t = false)]
    autolock: bool,
    /// Recover from a lost quorum: keep the cluster's state, with this node as the only manager;
    /// addresses and address pools cannot be changed
    #[arg(long)]
    force_new_cluster: bool,
    #[command(flatten)]
    settings: SettingFlags,
    /// Only print the node ID
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    machine: MachineFlags,
    #[command(flatten)]
    ssh: SshFlags,
}

impl InitArgs {
    pub(crate) const fn is_local(&self) -> bool {
        self.hosts.is_empty()
    }

    #[cfg(test)]
    pub(crate) const fn machine(&self) -> &MachineFlags {
        &self.machine
    }
}

/// The address options of `init` and `join`.
#[derive(Debug, Args)]
pub(crate) struct AddressFlags {
    /// Address or interface at which other nodes reach this node, such as 192.0.2.1 or eth0
    /// [default: detected]
    #[arg(
        long,
        value_name = "ADDRESS|INTERFACE[:PORT]",
        default_value = "",
        hide_default_value = true
    )]
    pub(crate) advertise_addr: String,
    /// Address and UDP port on which this node listens for other nodes
    #[arg(
        long,
        value_name = "ADDRESS|INTERFACE[:PORT]",
        default_value = "0.0.0.0:2377"
    )]
    pub(crate) listen_addr: String,
    /// Address or interface for overlay traffic [default: the advertised address]
    #[arg(
        long,
        value_name = "ADDRESS|INTERFACE",
        default_value = "",
        hide_default_value = true
    )]
    pub(crate) data_path_addr: String,
    /// Whether the node runs tasks: active accepts new tasks, pause only keeps the existing ones,
    /// and drain moves them to other nodes
    #[arg(long, value_parser = values::availability(), default_value = "active")]
    pub(crate) availability: Availability,
}

pub(crate) async fn run(context: &Context, global: &Global, args: InitArgs) -> Result<(), Failure> {
    let request = request(&args)?;
    if !args.is_local() {
        let over_ssh = Request {
            hosts: &args.hosts,
            ssh: &args.ssh,
            addresses: &args.addresses,
            machine: &args.machine,
            is_quiet: args.quiet,
        };
        return hosts::init(context, global, &over_ssh, &request, &args.settings).await;
    }
    let expected = Requirements {
        listen_addr: args.addresses.listen_addr.clone(),
        data_path_port: request.data_path_port,
        address_pools: args.machine.address_pools(&args.default_addr_pool),
    };
    launch::ensure_daemon(context, global, &args.machine, &expected).await?;
    leftovers::ensure_none(context, global, &args.machine).await?;
    let request = api::swarm::init().json(&request);
    let node = context
        .client
        .with_deadline(LIFECYCLE_DEADLINE)
        .call(request)
        .await?;
    if args.quiet {
        context.print(&format!("{node}\n"))?
    } else {
        print_welcome(context, &node).await?
    }
    docker_context::create(context, context.client.socket(), args.quiet);
    Ok(())
}

async fn print_welcome(context: &Context, node: &str) -> Result<(), Failure> {
    let swarm = get_swarm(context).await?;
    let join_info = token::join_info_for_node(context, &swarm, Role::Worker, node).await?;
    context.print(&welcome(node, &join_info, &swarm))?;
    if swarm.spec.locks_managers() {
        let key = lock::current(context).await?;
        return context.print(&safe_format!("\n").then(&lock::instructions(&key)));
    }
    context.print(&safe_format!(
        "\nThis manager's encryption key is stored on disk next to its data. To protect it with an unlock key,\n\
         run \"swarmr update --autolock\".\n"
    ))
}

/// Builds the body of `POST /swarm/init`.
fn request(args: &InitArgs) -> Result<SwarmInit, Failure> {
    if args.data_path_port != 0 && !(1024..=49151).contains(&args.data_path_port) {
        return Err(Failure::usage(format!(
            "--data-path-port {} is not valid: expected 1024 to 49151",
            args.data_path_port
        ))
        .next("Omit the option to use the default port: 4789, or 14789 with --alongside-swarm."));
    }
    if args.force_new_cluster {
        args.settings.check_for_recovery()?;
    }
    let pools = args.machine.address_pools(&args.default_addr_pool);
    let mut spec = ClusterSpec::default();
    args.settings.apply(&mut spec)?;
    Ok(SwarmInit {
        listen_addr: args.addresses.listen_addr.clone(),
        advertise_addr: args.addresses.advertise_addr.clone(),
        data_path_addr: args.addresses.data_path_addr.clone(),
        data_path_port: args.machine.data_path_port(args.data_path_port),
        default_addr_pool: pools.iter().map(ToString::to_string).collect(),
        subnet_size: match args.default_addr_pool_mask_length {
            0 if args.default_addr_pool.is_empty() && !pools.is_empty() => DEFAULT_PREFIX_LENGTH,
            length => length,
        },
        force_new_cluster: args.force_new_cluster,
        auto_lock_managers: args.autolock,
        availability: args.addresses.availability,
        spec,
    })
}

fn welcome(node: &str, join_info: &JoinInfo, swarm: &Swarm) -> SafeText {
    let port = join_info
        .addr
        .rsplit_once(':')
        .map_or("2377", |(_, port)| port);
    let data_path_port = match swarm.data_path_port {
        0 => 4789,
        port => port,
    };
    let managers = match swarm.spec.autopilot() {
        Some(autopilot) => format!(
            "Autopilot promotes nodes automatically to maintain a manager count of {}.",
            autopilot.managers
        ),
        None => "To add a manager to this swarm, run \"swarmr join-token manager\" and follow the \
                 instructions."
            .to_owned(),
    };
    let mut text = safe_format!(
        "Swarm initialized: current node ({}) is now a manager.\n\n",
        node
    );
    text.push(&join_info.instructions());
    text.push(&safe_format!(
        "{}\n\n\
         Ports to open between the nodes: {}/udp (all control traffic), \
         {}/udp (encrypted networks),\n\
         {}/udp (unencrypted networks) and the ports that your services publish.\n",
        managers,
        port,
        TUNNEL_PORT,
        data_path_port
    ));
    text
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use serde_json::json;

    use super::*;

    #[derive(Parser)]
    struct TestCli {
        #[command(flatten)]
        args: InitArgs,
    }

    fn parsed(words: &str) -> InitArgs {
        let words = std::iter::once("init").chain(words.split_whitespace());
        TestCli::try_parse_from(words).unwrap().args
    }

    #[test]
    fn flags_of_init_reach_the_request() {
        let args = parsed(
            "--advertise-addr 10.0.0.1 --listen-addr eth0:2400 --data-path-addr eth1 \
             --data-path-port 4800 --default-addr-pool 10.20.0.0/16 \
             --default-addr-pool 10.30.0.0/16 --default-addr-pool-mask-length 26 \
             --availability drain --task-history-limit -1 --dispatcher-heartbeat 2s \
             --cert-expiry 48h --snapshot-interval 500 --max-snapshots 2",
        );
        let request = request(&args).unwrap();
        assert_eq!(
            serde_json::to_value(&request).unwrap(),
            json!({
                "ListenAddr": "eth0:2400",
                "AdvertiseAddr": "10.0.0.1",
                "DataPathAddr": "eth1",
                "DataPathPort": 4800,
                "DefaultAddrPool": ["10.20.0.0/16", "10.30.0.0/16"],
                "SubnetSize": 26,
                "ForceNewCluster": false,
                "AutoLockManagers": false,
                "Availability": "drain",
                "Spec": {
                    "Name": "default",
                    "Labels": {},
                    "Orchestration": {"TaskHistoryRetentionLimit": -1},
                    "Dispatcher": {"HeartbeatPeriod": 2_000_000_000_i64},
                    "CAConfig": {"NodeCertExpiry": 172_800_000_000_000_i64},
                    "Raft": {"SnapshotInterval": 500, "KeepOldSnapshots": 2}
                }
            })
        );
    }

    #[test]
    fn init_sets_the_number_of_managers() {
        let own = |words: &str| {
            let spec = request(&parsed(words)).unwrap().spec;
            serde_json::to_value(spec.swarmr).unwrap()
        };
        let chosen = own("--managers 3 --replace-manager-after 5m");
        let expected = json!({"Autopilot": {"Managers": 3, "ReplaceAfter": 300_000_000_000_i64}});
        assert_eq!(chosen, expected);
        assert_eq!(own("--managers 0"), json!({}));
    }

    #[test]
    fn invalid_init_options_are_rejected_before_any_change() {
        for (words, reason) in [
            ("--data-path-port 80", "expected 1024 to 49151"),
            ("--cert-expiry 5m", "at least 1h"),
            (
                "--external-ca protocol=cfssl",
                "external certificate authorities",
            ),
            ("--replace-manager-after 5m", "requires autopilot"),
        ] {
            let error = request(&parsed(words)).unwrap_err().message;
            assert!(error.contains(reason), "{words}: {error}");
        }
        for (words, reason) in [
            ("--default-addr-pool 10.0.0.0", "invalid value '10.0.0.0'"),
            ("--availability sleepy", "invalid value 'sleepy'"),
            ("--managers 4", "invalid value '4'"),
            ("host", "expected ssh://"),
            ("--dry-run", "required arguments"),
            ("--force-new-cluster ssh://a", "cannot be used with"),
        ] {
            let words = std::iter::once("init").chain(words.split_whitespace());
            let error = TestCli::try_parse_from(words)
                .map(drop)
                .unwrap_err()
                .to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
