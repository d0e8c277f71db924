//! The order and the failure action of updates and rollbacks that do not set them.

use std::fmt;

use super::{PublishMode, ServiceSpec};
use crate::policy::{FailureAction, UpdateConfig, UpdateOrder, UpdatePolicy};

/// The values that apply where a spec has none. `Default` gives Docker's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct UpdateDefaults {
    pub order: UpdateOrder,
    pub failure_action: FailureAction,
    pub rollback_order: UpdateOrder,
}

/// Why a slot's old task stops before its new one starts.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum StopFirstCause {
    /// The name of a volume, or the source of a bind mount.
    WritableMount(String),
    HostPort(u16),
    HostNetwork,
    Device(String),
    /// A setting, as a Compose file names it.
    Setting(&'static str),
    /// The service serves no route, so Docker's default applies.
    DefaultOrder,
}

/// Completes "the service stops first because …".
impl fmt::Display for StopFirstCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WritableMount(path) if path.starts_with('/') => {
                write!(f, "it writes to the host's {path}")
            }
            Self::WritableMount(name) => write!(f, "it writes to volume {name}"),
            Self::HostPort(port) => write!(f, "it publishes host port {port}"),
            Self::HostNetwork => f.write_str("it uses the host's network"),
            Self::Device(path) => write!(f, "it uses device {path}"),
            Self::Setting(name) => write!(f, "it has the setting \"{name}\""),
            Self::DefaultOrder => f.write_str("that is the default without a route"),
        }
    }
}

impl ServiceSpec {
    /// Returns what two tasks of one slot cannot safely have at the same time.
    pub fn overlap_conflicts(&self) -> impl Iterator<Item = StopFirstCause> {
        let mounts = self.containers().flat_map(|it| &it.spec.mounts);
        let mounts = mounts
            .filter(|it| !it.read_only && !it.source.is_empty())
            .map(|it| StopFirstCause::WritableMount(it.source.clone()));
        let ports = self.ports().iter();
        let ports = ports
            .filter(|it| it.publish_mode == PublishMode::Host && it.published_port != 0)
            .map(|it| StopFirstCause::HostPort(it.published_port));
        let devices = self.swarmr.iter().flat_map(|it| &it.devices);
        let devices = devices.map(|it| StopFirstCause::Device(it.path_on_host.clone()));
        let is_on_host = self.networks().iter().any(|it| it.target == "host");
        let recreates = self.update_extension().is_some_and(|it| it.recreate);
        let others = [
            is_on_host.then_some(StopFirstCause::HostNetwork),
            recreates.then_some(StopFirstCause::Setting("recreate")),
            self.ordered().map(|_| StopFirstCause::Setting("ordered")),
            self.is_strict_single()
                .then_some(StopFirstCause::Setting("strict_single")),
        ];
        mounts
            .chain(ports)
            .chain(devices)
            .chain(others.into_iter().flatten())
    }

    /// Returns the service's defaults. `serves_routes` says that it has a route or authenticates the
    /// requests of one, which its own spec does not show.
    pub fn update_defaults(&self, serves_routes: bool) -> UpdateDefaults {
        if !serves_routes || self.mode.is_job() || !self.semantics().applies_failure_policy {
            return UpdateDefaults::default();
        }
        let has_bounds = self.update_extension().is_some_and(|it| it.has_bounds());
        let explicit = self.update_config.as_ref().and_then(|it| it.order);
        let order = if has_bounds || self.overlap_conflicts().next().is_some() {
            UpdateOrder::StopFirst
        } else {
            explicit.unwrap_or(UpdateOrder::StartFirst)
        };
        let rollback = self.swarmr.as_ref().and_then(|it| it.rollback.as_ref());
        let has_rollback_pace = rollback.is_some_and(|it| it.has_bounds() || it.recreate);
        UpdateDefaults {
            order,
            failure_action: FailureAction::Rollback,
            rollback_order: if has_rollback_pace {
                UpdateOrder::StopFirst
            } else {
                order
            },
        }
    }

    /// Completes the update and rollback configs that the spec has, as they are stored.
    pub fn fill_update_configs(&mut self, serves_routes: bool) {
        let defaults = self.update_defaults(serves_routes);
        if let Some(config) = &mut self.update_config {
            config.order.get_or_insert(defaults.order);
            config.failure_action.get_or_insert(defaults.failure_action);
        }
        if let Some(config) = &mut self.rollback_config {
            config.order.get_or_insert(defaults.rollback_order);
            config.failure_action.get_or_insert(FailureAction::Pause);
        }
    }

    /// Writes out the defaults of a service that serves routes.
    pub fn insert_routed_update_defaults(&mut self) {
        let defaults = self.update_defaults(true);
        let unset = || UpdateConfig {
            parallelism: 1,
            monitor: Some(UpdatePolicy::MONITOR),
            ..UpdateConfig::default()
        };
        if defaults != UpdateDefaults::default() && self.update_config.is_none() {
            self.update_config = Some(unset());
            if defaults.rollback_order == UpdateOrder::StartFirst {
                self.rollback_config.get_or_insert_with(unset);
            }
        }
        self.fill_update_configs(true);
    }

    /// Writes out the defaults of a service with routes. Stacks store them, because managers of
    /// earlier releases do not derive them.
    pub fn apply_safe_update_defaults(&mut self) {
        if self.has_routes() {
            self.insert_routed_update_defaults();
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn defaults_of(spec: Value) -> (UpdateOrder, FailureAction) {
        let mut spec: ServiceSpec = serde_json::from_value(spec).unwrap();
        spec.insert_routed_update_defaults();
        let policy = spec.update_policy();
        (policy.order, policy.failure_action)
    }

    fn mounting(read_only: bool) -> Value {
        let mount = json!({"Source": "media", "Target": "/media", "ReadOnly": read_only});
        json!({"TaskTemplate": {"ContainerSpec": {"Mounts": [mount]}}})
    }

    #[test]
    fn routed_tasks_start_first_unless_they_conflict() {
        let port = json!({"TargetPort": 22, "PublishedPort": 22, "PublishMode": "host"});
        for spec in [
            mounting(false),
            json!({"EndpointSpec": {"Ports": [port]}}),
            json!({"Swarmr": {"Devices": [{"PathOnHost": "/dev/ttyUSB0"}]}}),
            json!({"Swarmr": {"StrictSingle": true}}),
        ] {
            let expected = (UpdateOrder::StopFirst, FailureAction::Rollback);
            assert_eq!(defaults_of(spec), expected);
        }
        for spec in [mounting(true), json!({"UpdateConfig": {"Parallelism": 2}})] {
            let expected = (UpdateOrder::StartFirst, FailureAction::Rollback);
            assert_eq!(defaults_of(spec), expected);
        }
    }

    #[test]
    fn explicit_values_win_over_routed_defaults() {
        let spec = json!({"UpdateConfig": {"Order": "stop-first", "FailureAction": "pause"}});
        let expected = (UpdateOrder::StopFirst, FailureAction::Pause);
        assert_eq!(defaults_of(spec), expected);
    }
}
