//! `swarmr init`.

use clap::Args;
use serde_json::json;
use swarmr_api_types::{Swarm, SwarmInit};
use swarmr_client::target;
use swarmr_spec::network::{Subnet, TUNNEL_PORT};
use swarmr_spec::{Availability, ClusterSpec, Nanos, Role, parse};

use super::routing::RoutingFlags;
use super::token::{self, JoinInfo};
use super::{LIFECYCLE_DEADLINE, get_swarm, lock};
use crate::commands::values;
use crate::connect::context::Context;
use crate::connect::docker_context;
use crate::connect::global::Global;
use crate::connect::options::MachineFlags;
use crate::host::check::Expected;
use crate::host::launch;
use crate::output::failure::Failure;
use crate::output::{SafeText, safe_format};

/// Prefix length of the subnets in a default pool.
const DEFAULT_PREFIX_LENGTH: u8 = 20;

#[derive(Debug, Args)]
pub(crate) struct InitArgs {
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
}

impl InitArgs {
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

/// The cluster settings of `init` and `swarm update`.
#[derive(Debug, Default, Args)]
pub(crate) struct SettingFlags {
    /// Number of terminated tasks to keep per replica; a negative value keeps all [default: 5]
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    task_history_limit: Option<i64>,
    /// Minimum time before an unresponsive node is declared down; raise it for slow or paused
    /// hosts; values up to 5s have no effect [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    dispatcher_heartbeat: Option<Nanos>,
    /// How long a node's daemon may be stopped, while its host is up, before the node is declared
    /// down and its tasks are replaced [default: 1m]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    daemon_timeout: Option<Nanos>,
    /// Validity period of node certificates, which are renewed automatically; at least 1h [default:
    /// 2160h, which is 90 days]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    cert_expiry: Option<Nanos>,
    /// Not supported: the cluster always uses its built-in CA
    #[arg(long, value_name = "SPEC")]
    external_ca: Vec<String>,
    /// Has no effect; accepted for compatibility with Docker
    #[arg(long, value_name = "COUNT")]
    max_snapshots: Option<u64>,
    /// Has no effect; accepted for compatibility with Docker
    #[arg(long, value_name = "COUNT")]
    snapshot_interval: Option<u64>,
    /// Turn on autopilot, which keeps this many managers by promoting workers and replacing failed
    /// managers; 0 turns it off [default: off]
    #[arg(long, value_name = "COUNT", value_parser = values::manager_count())]
    managers: Option<u8>,
    /// How long a manager may be unreachable before autopilot (--managers) replaces it [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    replace_manager_after: Option<Nanos>,
    /// Let docker and swarmr on other hosts connect to the managers on this TCP port, usually 2376;
    /// they need a certificate from "swarmr client create"; 0 closes the port [default: closed]
    #[arg(long, value_name = "PORT")]
    api_port: Option<u16>,
    /// With --api-port, a DNS name or address to add to the managers' TLS certificates, such as
    /// that of a load balancer or NAT; may be repeated, and replaces the existing list
    #[arg(long, value_name = "ADDRESS|NAME")]
    api_name: Vec<String>,
    /// Serve the Kubernetes API on this TCP port of the managers, as "swarmr kubeconfig" does; 0
    /// closes the port [default: closed]
    #[arg(long, value_name = "PORT")]
    kubernetes_port: Option<u16>,
    /// Like --api-name, for the Kubernetes API
    #[arg(long, value_name = "ADDRESS|NAME")]
    kubernetes_name: Vec<String>,
    /// Host directory that remote clients with the operator role may bind-mount; may be repeated,
    /// and replaces the existing list [default: none]
    #[arg(long, value_name = "PATH")]
    operator_mount: Vec<String>,
    /// Address to which remote clients with the operator role may send container logs, such as
    /// tcp://logs.example.com:514; may be repeated, and replaces the existing list; "" empties it
    /// [default: none]
    #[arg(long, value_name = "ADDRESS")]
    operator_log_destination: Vec<String>,
    #[command(flatten)]
    routing: RoutingFlags,
}

impl SettingFlags {
    /// Returns whether any setting was given.
    pub(crate) fn any(&self) -> bool {
        self.task_history_limit.is_some()
            || self.dispatcher_heartbeat.is_some()
            || self.daemon_timeout.is_some()
            || self.cert_expiry.is_some()
            || self.max_snapshots.is_some()
            || self.snapshot_interval.is_some()
            || self.managers.is_some()
            || self.replace_manager_after.is_some()
            || self.api_port.is_some()
            || !self.api_name.is_empty()
            || self.kubernetes_port.is_some()
            || !self.kubernetes_name.is_empty()
            || !self.operator_mount.is_empty()
            || !self.operator_log_destination.is_empty()
            || !self.external_ca.is_empty()
            || self.routing.any()
    }

    /// Applies the given settings to `spec`, and leaves the others unchanged.
    pub(crate) fn apply(&self, spec: &mut ClusterSpec) -> Result<(), Failure> {
        if !self.external_ca.is_empty() {
            return Err(
                Failure::error("external certificate authorities are not supported")
                    .next("Omit --external-ca: the cluster has a built-in CA."),
            );
        }
        if let Some(limit) = self.task_history_limit {
            spec.orchestration.task_history_retention_limit = Some(limit);
        }
        if let Some(period) = self.dispatcher_heartbeat {
            spec.dispatcher.heartbeat_period = Some(period);
        }
        if let Some(timeout) = self.daemon_timeout {
            spec.swarmr.get_or_insert_default().daemon_timeout = Some(timeout);
        }
        if let Some(expiry) = self.cert_expiry {
            if expiry < Nanos::from_secs(3600) {
                return Err(Failure::usage(
                    "--cert-expiry is too short: expected at least 1h",
                ));
            }
            spec.ca_config.node_cert_expiry = Some(expiry);
        }
        self.apply_autopilot(spec)?;
        self.apply_access(spec)?;
        self.apply_kubernetes(spec)?;
        self.routing.apply(spec)?;
        for (name, value) in [
            ("KeepOldSnapshots", self.max_snapshots),
            ("SnapshotInterval", self.snapshot_interval),
        ] {
            if let Some(value) = value {
                let raft = spec.other.entry("Raft".to_owned()).or_insert(json!({}));
                if let Some(raft) = raft.as_object_mut() {
                    raft.insert(name.to_owned(), json!(value));
                }
            }
        }
        Ok(())
    }

    fn apply_autopilot(&self, spec: &mut ClusterSpec) -> Result<(), Failure> {
        if self.managers.is_none() && self.replace_manager_after.is_none() {
            return Ok(());
        }
        let own = spec.swarmr.get_or_insert_default();
        match self.managers {
            None => {}
            Some(0) => own.autopilot = None,
            Some(managers) => own.autopilot.get_or_insert_default().managers = managers,
        }
        if let Some(length) = self.replace_manager_after {
            let autopilot = own.autopilot.as_mut().ok_or_else(|| {
                Failure::usage("--replace-manager-after requires autopilot, which is disabled")
                    .next("Enable it with --managers.")
            })?;
            autopilot.replace_after = Some(length);
        }
        Ok(())
    }

    fn apply_kubernetes(&self, spec: &mut ClusterSpec) -> Result<(), Failure> {
        if self.kubernetes_port.is_none() && self.kubernetes_name.is_empty() {
            return Ok(());
        }
        let api = &mut spec.swarmr.get_or_insert_default().kubernetes_api;
        match self.kubernetes_port {
            None => {}
            Some(0) => *api = None,
            Some(port) => api.get_or_insert_default().port = port,
        }
        if !self.kubernetes_name.is_empty() {
            let api = api.as_mut().ok_or_else(|| {
                Failure::usage("--kubernetes-name requires the Kubernetes API, which is disabled")
                    .next("Enable it with --kubernetes-port.")
            })?;
            api.names.clone_from(&self.kubernetes_name);
        }
        Ok(())
    }

    /// Applies the settings for remote clients. A given list replaces the existing one.
    fn apply_access(&self, spec: &mut ClusterSpec) -> Result<(), Failure> {
        if !self.operator_log_destination.is_empty() {
            let mut allowed = self.operator_log_destination.clone();
            allowed.retain(|address| !address.is_empty());
            spec.swarmr
                .get_or_insert_default()
                .operator_log_destinations = allowed;
        }
        if self.api_port.is_none() && self.api_name.is_empty() && self.operator_mount.is_empty() {
            return Ok(());
        }
        let own = spec.swarmr.get_or_insert_default();
        match self.api_port {
            None => {}
            Some(0) => own.remote_api = None,
            Some(port) => own.remote_api.get_or_insert_default().port = port,
        }
        if !self.api_name.is_empty() {
            let remote = own.remote_api.as_mut().ok_or_else(|| {
                Failure::usage("--api-name requires the remote API, which is disabled")
                    .next("Enable it with --api-port.")
            })?;
            remote.names.clone_from(&self.api_name);
        }
        if !self.operator_mount.is_empty() {
            own.operator_mounts.clone_from(&self.operator_mount);
        }
        Ok(())
    }
}

pub(crate) async fn run(context: &Context, global: &Global, args: InitArgs) -> Result<(), Failure> {
    let request = request(&args)?;
    let expected = Expected {
        listen_addr: args.addresses.listen_addr.clone(),
        data_path_port: request.data_path_port,
        address_pools: args.machine.address_pools(&args.default_addr_pool),
    };
    launch::ensure_daemon(context, global, &args.machine, &expected).await?;
    let node: String = context
        .client
        .with_deadline(LIFECYCLE_DEADLINE)
        .post(&target(&["swarm", "init"], &[]), &request)
        .await?;
    match args.quiet {
        true => context.print(&format!("{node}\n"))?,
        false => print_welcome(context, &node).await?,
    }
    docker_context::create(context, context.client.socket(), args.quiet);
    Ok(())
}

async fn print_welcome(context: &Context, node: &str) -> Result<(), Failure> {
    let swarm = get_swarm(context).await?;
    let joining = token::joining(context, &swarm, Role::Worker).await?;
    context.print(&welcome(node, &joining, &swarm))?;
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
    // In the request, "turned off" looks the same as "not specified", which keeps the old setting.
    let turns_off = args.settings.managers == Some(0) || args.settings.api_port == Some(0);
    if args.force_new_cluster && turns_off {
        return Err(Failure::usage(
            "--managers 0 and --api-port 0 cannot be used with --force-new-cluster",
        )
        .next("Recover the cluster first, then use \"swarmr update\"."));
    }
    if args.force_new_cluster && args.settings.kubernetes_port.is_some() {
        return Err(
            Failure::usage("--kubernetes-port cannot be used with --force-new-cluster")
                .next("Recover the cluster first, then use \"swarmr update\"."),
        );
    }
    if args.force_new_cluster && args.settings.routing.any() {
        return Err(Failure::usage(
            "the options for HTTP routes cannot be used with --force-new-cluster",
        )
        .next("Recover the cluster first, then use \"swarmr update\"."));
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

fn welcome(node: &str, joining: &JoinInfo, swarm: &Swarm) -> SafeText {
    let port = joining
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
    text.push(&joining.instructions());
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

    use super::*;

    #[derive(Parser)]
    struct Only {
        #[command(flatten)]
        args: InitArgs,
    }

    fn parsed(words: &str) -> InitArgs {
        let words = std::iter::once("init").chain(words.split_whitespace());
        Only::try_parse_from(words).unwrap().args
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
        let wanted = json!({"Autopilot": {"Managers": 3, "ReplaceAfter": 300_000_000_000_i64}});
        assert_eq!(chosen, wanted);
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
        ] {
            let words = std::iter::once("init").chain(words.split_whitespace());
            let error = Only::try_parse_from(words)
                .map(drop)
                .unwrap_err()
                .to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
