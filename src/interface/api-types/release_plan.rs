//! Planning and applying a release: `/swarmr/v1/stacks/NAME/plan` and `/swarmr/v1/stacks/NAME/apply`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarmr_compose::{Stack, StackFile, StackNetwork};
use swarmr_spec::network::is_nodes_own;
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::release::{ReleaseInputs, ReleaseSource};
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::Platform;
use swarmr_spec::{Nanos, NodeId, ServiceSpec};
use swarmr_state::judge::gaps::Gap;

use crate::NetworkCreate;
use crate::network::{IpamConfig, NetworkIpam};
use crate::release::StackRelease;
use crate::stack_restore::{RestoreOptions, RestorePlan};

/// The size limit of a [`ReleaseRequest`].
pub const MAX_REQUEST_BYTES: usize = 64 << 20;
/// How long the request that applies a release may spend on its snapshot.
pub const SNAPSHOT_DEADLINE: Duration = Duration::from_secs(300);

/// What a client needs to know before it plans a release. The stack need not exist.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackStatus {
    /// Always true.
    pub applies_releases: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newest: Option<StackRelease>,
    /// Whether a user has turned its maintenance page on.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub maintenance: bool,
    /// Whether the cluster's format level lets a release keep its inputs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_inputs: bool,
}

/// A deployment, a rollback, a rotation or a change of variables. A restore may be none of them.
#[derive(Debug, Clone, Default, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReleaseRequest {
    /// What to deploy. A rollback has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stack: Option<DesiredStack>,
    /// Whether to roll the stack back instead.
    pub rollback: bool,
    /// What to rotate instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotation: Option<Rotation>,
    /// The variables to change instead. It needs the operator role, also for a plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variables: Option<VariableChange>,
    pub options: ReleaseOptions,
}

/// Deploys the files and inputs of the stack's current release again, with other values of variables.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct VariableChange {
    /// The new values by name. Null unsets a variable.
    pub values: BTreeMap<String, Option<String>>,
    /// What to run in place of each of the plan's `NewImages`. Nodes resolve the others themselves.
    pub images: BTreeMap<String, ImagePin>,
}

/// Leaves out the values.
impl fmt::Debug for VariableChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VariableChange").finish_non_exhaustive()
    }
}

/// An image's reference with its digest.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct ImagePin {
    pub reference: String,
    pub platforms: Vec<Platform>,
}

/// New content for an existing secret or config, as in the body that creates one.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "FileRotation")]
pub enum Rotation {
    Secret(Value),
    Config(Value),
}

/// Leaves out the content.
impl fmt::Debug for Rotation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rotation").finish_non_exhaustive()
    }
}

/// The objects of a stack. They refer to each other by their names in the Compose files, with the prefix.
#[derive(Clone, Default, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct DesiredStack {
    /// Those that exist are left as they are.
    pub networks: Vec<NetworkCreate>,
    /// The bodies of `POST /secrets/create`. One that has only a name must exist.
    pub secrets: Vec<Value>,
    /// Like `Secrets`.
    pub configs: Vec<Value>,
    pub services: Vec<ServiceSpec>,
    /// The names of the services that are not selected, or whose profiles are not enabled. They are neither
    /// changed nor pruned.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub disabled_services: Vec<String>,
    /// Those of them that are meant to run beside `Services`, so that a new service may write to their data.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sharing_services: Vec<String>,
    pub selector_services: Vec<SelectorServiceSpec>,
    pub network_policies: Vec<NetworkPolicySpec>,
    /// The value of `X-Registry-Auth` for each service that has one.
    pub registry_auth: BTreeMap<String, String>,
    pub source: ReleaseSource,
    /// Only if the stack's status has `KeepsInputs`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inputs: Option<ReleaseInputs>,
}

impl DesiredStack {
    /// Returns the objects of a converted stack, without registry credentials.
    pub fn of(stack: Stack, source: ReleaseSource) -> Self {
        let own_networks = stack
            .networks
            .iter()
            .filter(|it| !it.external && !is_nodes_own(&it.spec.name));
        Self {
            networks: own_networks.map(network_body).collect(),
            secrets: stack.secrets.iter().map(file_entry).collect(),
            configs: stack.configs.iter().map(file_entry).collect(),
            services: stack.services,
            disabled_services: stack.disabled_services,
            sharing_services: Vec::new(),
            selector_services: stack.selector_services,
            network_policies: stack.network_policies,
            registry_auth: BTreeMap::new(),
            source,
            inputs: stack.inputs,
        }
    }
}

fn network_body(network: &StackNetwork) -> NetworkCreate {
    let spec = network.spec.clone();
    let config = spec.ipam.config.into_iter().map(|config| IpamConfig {
        subnet: config.subnet,
        ip_range: config.ip_range,
        gateway: config.gateway,
        ..IpamConfig::default()
    });
    NetworkCreate {
        name: spec.name,
        check_duplicate: true,
        driver: network.driver.clone(),
        // Without it, a driver other than overlay would create a network on one node only.
        scope: "swarm".to_owned(),
        enable_ipv6: spec.enable_ipv6,
        ipam: Some(NetworkIpam {
            driver: spec.ipam.driver,
            options: None,
            config: config.collect(),
        }),
        internal: spec.internal,
        attachable: spec.attachable,
        options: spec.options,
        labels: spec.labels,
        ..NetworkCreate::default()
    }
}

fn file_entry(file: &StackFile) -> Value {
    if file.external {
        return json!({"Name": file.name});
    }
    let mut body = json!({"Name": file.name, "Labels": file.labels});
    if let Some(data) = &file.data {
        body["Data"] = json!(data);
    }
    if let Some(driver) = &file.driver {
        body["Driver"] = json!({"Name": driver, "Options": file.driver_opts});
    }
    if let Some(driver) = &file.template_driver {
        body["Templating"] = json!({"Name": driver});
    }
    body
}

/// Leaves out the secrets and credentials.
impl fmt::Debug for DesiredStack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DesiredStack").finish_non_exhaustive()
    }
}

/// How a release is carried out.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct ReleaseOptions {
    /// Remove the stack's objects that the deployment does not have.
    pub prune: bool,
    /// Roll the stack back after any failure, whatever its services' update policies are.
    pub always_roll_back: bool,
    /// Fail the release if it takes longer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Nanos>,
    /// Replace an unfinished release instead of being refused. A rollback always does.
    pub supersede: bool,
    /// Stop the migrations that are running, instead of waiting for them.
    pub stop_migrations: bool,
    /// Give each slot a volume in place of an anonymous one, and a host name, as `swarmr deploy` does. The
    /// stack's later releases do so too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keep_slots: bool,
    /// Run no job that a rollback has skipped, unless its image changes. A change of variables never does.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keep_skipped: bool,
    /// For a plan: have a node pull the images that this needs to know, as applying it does.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub pull_images: bool,
    /// Take no snapshot of the stack's volumes first.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub no_snapshot: bool,
    /// Refuse the request if it cannot take the snapshot that its plan has promised.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub require_snapshot: bool,
    /// The target of a rollback. By default, the previous release that succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback_to: Option<u64>,
    /// Run the migrations of a rollback's target.
    pub run_migrations: bool,
    /// Refuse the request unless this is the stack's newest release, or 0 and it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<u64>,
    /// Refuse the request unless its plan has this digest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plan_digest: Option<String>,
    /// Refuse the request unless this node has stopped the Docker Compose project of the stack's name, and
    /// still waits for its release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub imports_from: Option<NodeId>,
    /// Replace the stack's data too. `/swarmr/v1/stacks/NAME/restore` then applies the plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreOptions>,
}

/// What a request would do.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReleasePlan {
    pub changes: Vec<PlannedChange>,
    /// Identifies the changes.
    pub digest: String,
    /// The migrations that will run, and the services that will be unavailable.
    pub notes: Vec<String>,
    /// The routes and published ports that may be unavailable during the release.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<Gap>,
    pub warnings: Vec<String>,
    /// The services that do not change, and have not converged.
    pub unconverged: Vec<String>,
    /// Whether it first takes a snapshot of the stack's volumes. The digest does not depend on that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub takes_snapshot: bool,
    /// The target, if it is a rollback.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback_to: Option<u64>,
    /// What prevents the rollback, each with its remedy.
    pub problems: Vec<String>,
    /// The images that are still being pulled. Until there are none, the plan is incomplete.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pulling: Vec<String>,
    /// The images that a change of variables brings, and that the request has not pinned.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub new_images: Vec<String>,
    /// The paths at which each service's main container has a volume in place of an anonymous one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub implicit_volumes: BTreeMap<String, BTreeSet<String>>,
    /// What becomes of the data, if the request has `Options.Restore`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestorePlan>,
}

/// One change of a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct PlannedChange {
    pub action: PlannedAction,
    /// Such as `service` or `network policy`.
    pub kind: String,
    pub name: String,
    #[serde(default)]
    pub detail: String,
}

/// What happens to an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PlannedAction {
    Create,
    Update,
    Remove,
}
