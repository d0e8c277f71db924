//! Settings of the whole cluster: Docker's `SwarmSpec`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::autopilot::Autopilot;
use crate::entry_point::EntryPoint;
use crate::nullable::{is_default, nullable};
use crate::protection::BackupPolicy;
use crate::remote::{ClusterExtension, RemoteApi};
use crate::routing::Routing;
use crate::service::{Labels, LogDriver};
use crate::time::Nanos;

const TASK_DEFAULTS: &str = "TaskDefaults";

/// `SwarmSpec` of the Engine API. Parts that swarmr does not act on are kept in `other`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ClusterSpec {
    /// Always `default`.
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
    #[serde(deserialize_with = "nullable")]
    pub orchestration: Orchestration,
    #[serde(deserialize_with = "nullable")]
    pub dispatcher: Dispatcher,
    #[serde(rename = "CAConfig", deserialize_with = "nullable")]
    pub ca_config: CaConfig,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption_config: Option<EncryptionConfig>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub swarmr: Option<ClusterExtension>,
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl Default for ClusterSpec {
    fn default() -> Self {
        Self {
            name: "default".to_owned(),
            labels: Labels::default(),
            orchestration: Orchestration::default(),
            dispatcher: Dispatcher::default(),
            ca_config: CaConfig::default(),
            encryption_config: None,
            swarmr: None,
            other: BTreeMap::default(),
        }
    }
}

impl ClusterSpec {
    pub const DAEMON_TIMEOUT: Nanos = Nanos::from_secs(60);
    pub const VOLUME_RETENTION: Nanos = Nanos::from_secs(7 * 24 * 3600);

    /// Returns how long a node's daemon may be unreachable, while its host is still running, before
    /// the leader declares the node down.
    pub fn daemon_timeout(&self) -> Nanos {
        let timeout = self.swarmr.as_ref().and_then(|it| it.daemon_timeout);
        timeout.unwrap_or(Self::DAEMON_TIMEOUT)
    }

    /// Returns how long nodes keep the data of a deleted volume.
    pub fn volume_retention(&self) -> Nanos {
        let retention = self.swarmr.as_ref().and_then(|it| it.volume_retention);
        retention.unwrap_or(Self::VOLUME_RETENTION)
    }

    /// Returns the policy for the cluster's state, and for bound volumes without their own.
    pub fn backup_policy(&self) -> Option<&BackupPolicy> {
        self.swarmr.as_ref()?.backup.as_ref()
    }

    /// Returns `TaskDefaults.LogDriver`, which applies to services that have no log settings.
    pub fn default_log_driver(&self) -> Option<LogDriver> {
        let driver = self.other.get(TASK_DEFAULTS)?.get("LogDriver")?;
        let driver = LogDriver::deserialize(driver).ok()?;
        (driver != LogDriver::default()).then_some(driver)
    }

    pub fn set_default_log_driver(&mut self, driver: &LogDriver) {
        if *driver == LogDriver::default() {
            self.other.remove(TASK_DEFAULTS);
        } else {
            let defaults = serde_json::json!({ "LogDriver": driver });
            self.other.insert(TASK_DEFAULTS.to_owned(), defaults);
        }
    }

    /// Returns the settings of the managers' TLS listener for remote clients, if it is enabled.
    pub fn remote_api(&self) -> Option<&RemoteApi> {
        self.swarmr.as_ref()?.remote_api.as_ref()
    }

    /// Returns the settings for HTTP routes, or their defaults if none are set.
    pub fn routing(&self) -> &Routing {
        static DEFAULT: LazyLock<Routing> = LazyLock::new(Routing::default);
        let routing = self.swarmr.as_ref().and_then(|it| it.routing.as_ref());
        routing.unwrap_or(&DEFAULT)
    }

    /// Returns the settings of the entry point, or their defaults if none are set.
    pub fn entry_point(&self) -> &EntryPoint {
        static DEFAULT: LazyLock<EntryPoint> = LazyLock::new(EntryPoint::default);
        let entry_point = self.swarmr.as_ref().and_then(|it| it.entry_point.as_ref());
        entry_point.unwrap_or(&DEFAULT)
    }

    /// Returns the names for the certificate of an API: its `own`, and the floating IP addresses.
    pub fn certificate_names(&self, own: &[String]) -> Vec<String> {
        let floating = self.entry_point().floating_ips.iter();
        let floating = floating
            .map(ToString::to_string)
            .filter(|it| !own.contains(it));
        own.iter().cloned().chain(floating).collect()
    }

    /// Returns the host paths that operators may mount.
    pub fn operator_mounts(&self) -> &[String] {
        self.swarmr.as_ref().map_or(&[], |it| &it.operator_mounts)
    }

    /// Returns the addresses to which operators may send container logs.
    pub fn operator_log_destinations(&self) -> &[String] {
        let extension = self.swarmr.as_ref();
        extension.map_or(&[], |it| &it.operator_log_destinations)
    }

    /// Returns the autopilot settings, if managers are chosen automatically.
    pub fn autopilot(&self) -> Option<&Autopilot> {
        self.swarmr.as_ref()?.autopilot.as_ref()
    }

    /// Returns whether tasks are blocked from connecting to their node's own addresses.
    pub fn denies_task_host_access(&self) -> bool {
        let extension = self.swarmr.as_ref();
        extension.is_some_and(|it| it.deny_task_host_access)
    }

    /// Returns whether automatic upgrades of the cluster's format level are disabled.
    pub fn holds_level(&self) -> bool {
        self.swarmr.as_ref().is_some_and(|it| it.hold_level)
    }

    /// Returns whether managers need the unlock key when they start.
    pub fn locks_managers(&self) -> bool {
        let config = self.encryption_config.as_ref();
        config.is_some_and(|config| config.auto_lock_managers)
    }

    /// Returns the number of finished tasks kept per slot. `None` keeps all.
    pub fn task_history_limit(&self) -> Option<usize> {
        usize::try_from(self.orchestration.task_history_retention_limit.unwrap_or(5)).ok()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Orchestration {
    /// Number of finished tasks kept per slot. Defaults to 5; a negative value keeps all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task_history_retention_limit: Option<i64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Dispatcher {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heartbeat_period: Option<Nanos>,
}

impl Dispatcher {
    /// Docker's default heartbeat period. Clients read this value and send it back in updates, so
    /// it is treated as unset.
    pub const HEARTBEAT_PERIOD: Nanos = Nanos::from_secs(5);

    /// Returns the heartbeat period if it was set above the default. A node may then be
    /// unresponsive for that long before it is declared down, regardless of what gossip reports.
    /// This suits hosts that restart the daemon slowly or are paused occasionally.
    pub fn tolerated_silence(&self) -> Option<Nanos> {
        self.heartbeat_period
            .filter(|period| period.0 > Self::HEARTBEAT_PERIOD.0)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct EncryptionConfig {
    #[serde(deserialize_with = "nullable")]
    pub auto_lock_managers: bool,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct CaConfig {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_cert_expiry: Option<Nanos>,
    /// Changing this number requests a new root certificate.
    #[serde(skip_serializing_if = "is_default", deserialize_with = "nullable")]
    pub force_rotate: u64,
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}
