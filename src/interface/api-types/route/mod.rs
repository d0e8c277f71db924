//! Routing: a pure function from method and path to a route. `table` declares the endpoints.

pub mod endpoint;
#[doc(hidden)]
pub mod examples;
pub mod filters;
pub mod object;
pub mod openapi;
mod operation;
pub mod service_action;
mod table;
pub mod volume_action;

use hyper::Method;

use self::object::{ObjectAction, ObjectKind};
use self::service_action::Verb;
use crate::uri::segments;

/// The first segments of the paths that are never forwarded to the engine.
const OWN_PREFIXES: [&str; 8] = [
    "configs", "networks", "nodes", "secrets", "services", "swarm", "swarmr", "tasks",
];

/// The endpoint of a request. Names and IDs are as the client sent them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Route {
    Ping,
    Version,
    Info,
    Events,
    Distribution(String),

    SwarmInspect,
    SwarmInit,
    SwarmJoin,
    SwarmLeave,
    SwarmUpdate,
    SwarmUnlockKey,
    SwarmUnlock,

    NodeList,
    NodeInspect(String),
    NodeUpdate(String),
    NodeRemove(String),
    NodeLead(String),
    NodeDrainPlan(String),
    NodeHandOverImages(String),
    NodeUpgrade(String),
    /// Has the artifact's digest.
    UpgradeArtifact(String),
    UpgradeHealth,

    ServiceList,
    ServiceCreate,
    ServiceInspect(String),
    ServiceUpdate(String),
    ServiceRemove(String),
    ServiceRebalance(String),
    ServiceLogs(String),
    ServiceSteer(String, Verb),
    ServiceRevisions(String),
    ServiceRevision(String, String),
    ServiceRun(String),
    ServiceOneOff(String),

    StackStatus(String),
    StackPlan(String),
    StackApply(String),
    StackRestore(String),
    SnapshotList(String),
    SnapshotCreate(String),
    ImportSurvey(String),
    ImportStep(String),
    DrillInspect(String),
    DrillRequest(String),
    MaintenanceBegin(String),
    MaintenanceEnd(String),
    ReleaseList(String),
    ReleaseCreate(String),
    /// This route and the following two have the stack's name and the release's number.
    ReleaseInspect(String, String),
    ReleaseFinish(String, String),
    ReleaseCheck(String, String),

    TaskList,
    TaskInspect(String),
    TaskLogs(String),

    NetworkList,
    NetworkCreate,
    NetworkPrune,
    NetworkInspect(String),
    NetworkRemove(String),
    NetworkConnect(String),

    ConfigList,
    ConfigCreate,
    ConfigInspect(String),
    ConfigUpdate(String),
    ConfigRenew(String),
    ConfigRemove(String),

    SecretList,
    SecretCreate,
    SecretInspect(String),
    SecretUpdate(String),
    SecretRenew(String),
    SecretRemove(String),

    ContainerList,
    ContainerConnect(String),

    VolumeBackup(String),
    VolumeRestore(String),

    ClientList,
    ClientCreate,
    ClientRemove(String),

    UserList,
    UserCreate,
    UserUpdate(String),
    UserRemove(String),
    OidcInspect,
    OidcSet,
    OidcRemove,

    /// A namespace, a selector service or a network policy.
    Object(ObjectKind, ObjectAction),

    HttpRouteList,
    HttpRouteCa,
    HttpRouteStats,
    HttpRouteRenew(String),

    Backup,
    BackupCheck,
    Restore,
    /// Restores the cluster from the location of a backup destination.
    RestoreFromLocation,
    DestinationList,
    DestinationCreate,
    DestinationUpdate(String),
    DestinationRemove(String),
    ClusterBackupList(String),
    ClusterBackupRun(String),
    TokenList,
    TokenCreate,
    TokenRemove(String),
    RegistryList,
    RegistryLogin,
    RegistryRemove(String),

    /// The outcome of a write, by its idempotency key or operation ID.
    Operation(String),
    Audit,
    AuditCheck,

    WebhookList,
    WebhookCreate,
    WebhookRemove(String),
    WebhookTest(String),

    Status,
    Metrics,
    PageOpen,
    Load,
    OpenApi,
    NetworkDoctor,
    ImageList,
    ImageRemove(String),
    ImagePrune,
    Build,
    /// The logs of a service or a stack, including those of removed containers.
    LogHistory,
    VolumeList,
    VolumeInspect(String),
    VolumeRemove(String),
    VolumeChange(String, volume_action::Verb),
    DeletedVolumeList,
    Coverage,
    VolumeUndelete(String),
    VolumePurge(String),
    VolumeUpdate(String),
    VolumeSync(String),
    VolumeFailoverPlan(String),
    VolumeFailover(String),
    VolumeBackupList(String),
    VolumeBackupRun(String),
    VolumeRestoreBackup(String),
    VolumeOperationList,
    VolumeOperationCreate,
    VolumeOperationInspect(String),
    VolumeOperationCancel(String),
    ServiceExplain(String),
    /// `None` for a service that does not exist yet.
    ServicePlan(Option<String>),

    /// Forwarded to the local engine.
    Engine,
    /// No such endpoint.
    Unknown,
}

impl Route {
    /// Returns whether the route proposes a change of the replicated state.
    pub const fn proposes(&self) -> bool {
        matches!(
            self,
            Self::SwarmUpdate
                | Self::NodeUpdate(_)
                | Self::NodeRemove(_)
                | Self::ServiceCreate
                | Self::ServiceUpdate(_)
                | Self::ServiceRemove(_)
                | Self::ServiceRebalance(_)
                | Self::ServiceSteer(..)
                | Self::ServiceRun(_)
                | Self::ReleaseCreate(_)
                | Self::StackApply(_)
                | Self::StackRestore(_)
                | Self::ReleaseFinish(..)
                | Self::NetworkCreate
                | Self::NetworkPrune
                | Self::NetworkRemove(_)
                | Self::ConfigCreate
                | Self::ConfigUpdate(_)
                | Self::ConfigRenew(_)
                | Self::ConfigRemove(_)
                | Self::SecretCreate
                | Self::SecretUpdate(_)
                | Self::SecretRenew(_)
                | Self::SecretRemove(_)
                | Self::ClientCreate
                | Self::ClientRemove(_)
                | Self::UserCreate
                | Self::UserUpdate(_)
                | Self::UserRemove(_)
                | Self::OidcSet
                | Self::OidcRemove
                | Self::HttpRouteRenew(_)
                | Self::TokenCreate
                | Self::TokenRemove(_)
                | Self::RegistryLogin
                | Self::RegistryRemove(_)
                | Self::WebhookCreate
                | Self::WebhookRemove(_)
                | Self::VolumeRemove(_)
                | Self::VolumeChange(..)
                | Self::VolumeUndelete(_)
                | Self::VolumePurge(_)
                | Self::VolumeUpdate(_)
                | Self::VolumeSync(_)
                | Self::DrillRequest(_)
                | Self::MaintenanceBegin(_)
                | Self::MaintenanceEnd(_)
                | Self::VolumeFailover(_)
                | Self::VolumeOperationCreate
                | Self::VolumeOperationCancel(_)
                | Self::VolumeBackupRun(_)
                | Self::DestinationCreate
                | Self::DestinationUpdate(_)
                | Self::DestinationRemove(_)
                | Self::ClusterBackupRun(_)
                | Self::Object(
                    _,
                    ObjectAction::Create | ObjectAction::Update(_) | ObjectAction::Remove(_)
                )
        )
    }

    /// Returns whether the route reads the replicated state, and so supports stale reads.
    pub const fn shows_state(&self) -> bool {
        matches!(
            self,
            Self::SwarmInspect
                | Self::NodeList
                | Self::NodeInspect(_)
                | Self::ServiceList
                | Self::ServiceInspect(_)
                | Self::ServiceRevisions(_)
                | Self::ServiceRevision(..)
                | Self::ServiceExplain(_)
                | Self::ReleaseList(_)
                | Self::DrillInspect(_)
                | Self::StackStatus(_)
                | Self::ReleaseInspect(..)
                | Self::TaskList
                | Self::TaskInspect(_)
                | Self::NetworkList
                | Self::NetworkInspect(_)
                | Self::ConfigList
                | Self::ConfigInspect(_)
                | Self::SecretList
                | Self::SecretInspect(_)
                | Self::ClientList
                | Self::UserList
                | Self::OidcInspect
                | Self::HttpRouteList
                | Self::HttpRouteCa
                | Self::TokenList
                | Self::RegistryList
                | Self::WebhookList
                | Self::VolumeList
                | Self::DeletedVolumeList
                | Self::Coverage
                | Self::VolumeInspect(_)
                | Self::VolumeOperationList
                | Self::VolumeOperationInspect(_)
                | Self::VolumeBackupList(_)
                | Self::DestinationList
                | Self::ClusterBackupList(_)
                | Self::Operation(_)
                | Self::Audit
                | Self::AuditCheck
                | Self::Load
                | Self::Object(_, ObjectAction::List | ObjectAction::Inspect(_))
        )
    }
}

/// Returns the methods that swarmr itself handles for a path.
pub fn methods_of(path: &str) -> Vec<Method> {
    let mut methods = vec![Method::GET, Method::POST, Method::DELETE];
    methods.retain(|method| !matches!(route(method, path), Route::Engine | Route::Unknown));
    methods
}

/// Returns the route of `path`, which has no version prefix.
pub fn route(method: &Method, path: &str) -> Route {
    let segments = segments(path);
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    let mut candidates = endpoint::candidates(&segments).iter();
    let listed = candidates.find_map(|it| it.route(method.as_str(), &segments));
    listed.unwrap_or_else(|| match segments.first() {
        Some(first) if !OWN_PREFIXES.contains(first) => Route::Engine,
        _ => Route::Unknown,
    })
}

#[cfg(test)]
mod tests;
