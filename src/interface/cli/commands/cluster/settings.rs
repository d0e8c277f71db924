//! The flags for the cluster's settings.

use clap::Args;
use serde_json::json;
use swarmr_spec::protection::{BackupPolicy, Setting};
use swarmr_spec::service::LogDriver;
use swarmr_spec::{ClusterSpec, Nanos, parse};

use super::entry_point::EntryPointFlags;
use super::routing::RoutingFlags;
use crate::commands::values;
use crate::output::failure::Failure;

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
    /// How long nodes keep the data of a deleted volume for "swarmr volume undelete"; 0s deletes it
    /// immediately [default: 168h, which is 7 days]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    volume_retention: Option<Nanos>,
    /// Back up the cluster's state, and every named volume without a setting of its own, such as
    /// to=offsite,schedule=@daily,keep-daily=7; needs a "swarmr backup destination" [default: off]
    #[arg(long, value_name = "POLICY|off")]
    backup: Option<Setting<BackupPolicy>>,
    /// Logging driver for new tasks of services that set none; "" restores the default [default: the
    /// engine's]
    #[arg(long, value_name = "DRIVER")]
    default_log_driver: Option<String>,
    /// Logging option for those tasks, such as max-size=50m; may be repeated, and replaces the
    /// existing list [default: 5 files of 10 MiB, unless the engine has limits]
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse::driver_opt)]
    default_log_opt: Vec<(String, String)>,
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
    #[command(flatten)]
    pub(super) entry_point: EntryPointFlags,
}

impl SettingFlags {
    /// Returns whether any setting was given.
    pub(crate) fn any(&self) -> bool {
        self.task_history_limit.is_some()
            || self.dispatcher_heartbeat.is_some()
            || self.daemon_timeout.is_some()
            || self.volume_retention.is_some()
            || self.backup.is_some()
            || self.default_log_driver.is_some()
            || !self.default_log_opt.is_empty()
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
            || self.entry_point.any()
    }

    /// Refuses the settings that `--force-new-cluster` cannot apply.
    pub(super) fn check_for_recovery(&self) -> Result<(), Failure> {
        // In the request, "turned off" looks the same as "not specified", which keeps the old setting.
        let turns_off = self.managers == Some(0) || self.api_port == Some(0);
        if turns_off {
            return Err(Failure::usage(
                "--managers 0 and --api-port 0 cannot be used with --force-new-cluster",
            )
            .next("Recover the cluster first, then use \"swarmr update\"."));
        }
        if self.backup.is_some() {
            return Err(
                Failure::usage("--backup cannot be used with --force-new-cluster")
                    .next("Recover the cluster first, then use \"swarmr update\"."),
            );
        }
        if self.kubernetes_port.is_some() {
            return Err(Failure::usage(
                "--kubernetes-port cannot be used with --force-new-cluster",
            )
            .next("Recover the cluster first, then use \"swarmr update\"."));
        }
        if self.default_log_driver.is_some() || !self.default_log_opt.is_empty() {
            return Err(Failure::usage(
                "the logging defaults cannot be used with --force-new-cluster",
            )
            .next("Recover the cluster first, then use \"swarmr update\"."));
        }
        if self.entry_point.any() {
            return Err(Failure::usage(
                "the options for the entry point cannot be used with --force-new-cluster",
            )
            .next("Recover the cluster first, then use \"swarmr update\"."));
        }
        if self.routing.any() {
            return Err(Failure::usage(
                "the options for HTTP routes cannot be used with --force-new-cluster",
            )
            .next("Recover the cluster first, then use \"swarmr update\"."));
        }
        Ok(())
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
        if let Some(retention) = self.volume_retention {
            spec.swarmr.get_or_insert_default().volume_retention = Some(retention);
        }
        if let Some(setting) = &self.backup {
            spec.swarmr.get_or_insert_default().backup = setting.policy().cloned();
        }
        if let Some(expiry) = self.cert_expiry {
            if expiry < Nanos::from_secs(3600) {
                return Err(Failure::usage(
                    "--cert-expiry is too short: expected at least 1h",
                ));
            }
            spec.ca_config.node_cert_expiry = Some(expiry);
        }
        self.apply_logging(spec);
        self.apply_autopilot(spec)?;
        self.apply_access(spec)?;
        self.apply_kubernetes(spec)?;
        self.routing.apply(spec)?;
        self.entry_point.apply(spec)?;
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

    /// A new driver does not inherit the options of the old one, which it might reject.
    fn apply_logging(&self, spec: &mut ClusterSpec) {
        if self.default_log_driver.is_none() && self.default_log_opt.is_empty() {
            return;
        }
        let current = || spec.default_log_driver().unwrap_or_default().name;
        let driver = LogDriver {
            name: self.default_log_driver.clone().unwrap_or_else(current),
            options: self.default_log_opt.iter().cloned().collect(),
        };
        spec.set_default_log_driver(&driver);
    }

    fn apply_autopilot(&self, spec: &mut ClusterSpec) -> Result<(), Failure> {
        if self.managers.is_none() && self.replace_manager_after.is_none() {
            return Ok(());
        }
        let extension = spec.swarmr.get_or_insert_default();
        match self.managers {
            None => {}
            Some(0) => extension.autopilot = None,
            Some(managers) => extension.autopilot.get_or_insert_default().managers = managers,
        }
        if let Some(length) = self.replace_manager_after {
            let autopilot = extension.autopilot.as_mut().ok_or_else(|| {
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
        let extension = spec.swarmr.get_or_insert_default();
        match self.api_port {
            None => {}
            Some(0) => extension.remote_api = None,
            Some(port) => extension.remote_api.get_or_insert_default().port = port,
        }
        if !self.api_name.is_empty() {
            let remote = extension.remote_api.as_mut().ok_or_else(|| {
                Failure::usage("--api-name requires the remote API, which is disabled")
                    .next("Enable it with --api-port.")
            })?;
            remote.names.clone_from(&self.api_name);
        }
        if !self.operator_mount.is_empty() {
            extension.operator_mounts.clone_from(&self.operator_mount);
        }
        Ok(())
    }
}
