//! The headings that group the options of `service create` and `service update` in `--help`.
//!
//! clap's `next_help_heading` also applies to everything after the struct that sets it. So each struct of
//! flags sets its own, and options without a heading are declared first.

pub(super) const AUTOSCALING: &str = "Autoscaling";
pub(super) const CONTAINER: &str = "Container";
pub(super) const HEALTH: &str = "Health check";
pub(super) const IMAGE: &str = "Image";
pub(super) const LABELS: &str = "Labels";
pub(super) const LOGGING: &str = "Logging";
pub(super) const MOUNTS: &str = "Mounts, secrets and configs";
pub(super) const NETWORKING: &str = "Networking";
pub(super) const ORDERED: &str = "Ordered services";
pub(super) const PLACEMENT: &str = "Placement";
pub(super) const PODS: &str = "Sidecars, probes and hooks";
pub(super) const PROTECTION: &str = "Volume replicas and backups";
pub(super) const RESOURCES: &str = "Resources";
pub(super) const RESTARTS: &str = "Restarts";
pub(super) const SCHEDULE: &str = "Scheduled jobs";
pub(super) const SECURITY: &str = "Security and isolation";
pub(super) const STARTUP: &str = "Startup";
pub(super) const TUNING: &str = "CPU and block I/O tuning";
pub(super) const UPDATES: &str = "Updates and rollbacks";
