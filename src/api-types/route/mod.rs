//! Routing: a pure function from method and path to a route.

#[doc(hidden)]
pub mod examples;
pub mod object;
pub mod service_action;
pub mod volume_action;

use hyper::Method;

use self::object::{ObjectAction, ObjectKind};
use self::service_action::Verb;
use crate::uri::segments;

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

    /// A namespace, a selector service or a network policy.
    Object(ObjectKind, ObjectAction),

    HttpRouteList,
    HttpRouteCa,
    HttpRouteRenew(String),

    Backup,
    BackupCheck,
    Restore,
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
    /// The logs of a service or a stack, including those of removed containers.
    LogHistory,
    VolumeList,
    VolumeInspect(String),
    VolumeRemove(String),
    VolumeChange(String, volume_action::Verb),
    DeletedVolumeList,
    VolumeUndelete(String),
    VolumePurge(String),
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
                | Self::HttpRouteList
                | Self::HttpRouteCa
                | Self::TokenList
                | Self::RegistryList
                | Self::WebhookList
                | Self::VolumeList
                | Self::DeletedVolumeList
                | Self::VolumeInspect(_)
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
    match (method.as_str(), segments.as_slice()) {
        ("GET" | "HEAD", ["_ping"]) => Route::Ping,
        ("GET", ["version"]) => Route::Version,
        ("GET", ["info"]) => Route::Info,
        ("GET", ["events"]) => Route::Events,
        ("GET", ["metrics"]) => Route::Metrics,
        ("GET", ["containers", "json"]) => Route::ContainerList,
        ("GET", ["distribution", first, rest @ .., "json"]) => {
            Route::Distribution([&[*first], rest].concat().join("/"))
        }
        (method, ["swarm", rest @ ..]) => swarm(method, rest),
        (method, ["nodes", rest @ ..]) => nodes(method, rest),
        (method, ["services", rest @ ..]) => services(method, rest),
        (method, ["tasks", rest @ ..]) => tasks(method, rest),
        (method, ["networks", rest @ ..]) => networks(method, rest),
        (method, ["configs", rest @ ..]) => configs(method, rest),
        (method, ["secrets", rest @ ..]) => secrets(method, rest),
        ("GET", ["swarmr", "v1", "status"]) => Route::Status,
        ("POST", ["swarmr", "v1", "page"]) => Route::PageOpen,
        ("GET", ["swarmr", "v1", "load"]) => Route::Load,
        ("GET", ["swarmr", "v1", "openapi.json"]) => Route::OpenApi,
        ("GET", ["swarmr", "v1", "clients"]) => Route::ClientList,
        ("POST", ["swarmr", "v1", "clients"]) => Route::ClientCreate,
        ("DELETE", ["swarmr", "v1", "clients", name]) => Route::ClientRemove((*name).to_owned()),
        (method, ["swarmr", "v1", "users", rest @ ..]) => users(method, rest),
        ("GET", ["swarmr", "v1", "routes"]) => Route::HttpRouteList,
        ("GET", ["swarmr", "v1", "routes", "ca"]) => Route::HttpRouteCa,
        ("POST", ["swarmr", "v1", "routes", name, "renew"]) => {
            Route::HttpRouteRenew((*name).to_owned())
        }
        ("POST", ["swarmr", "v1", "volumes", name, "backup"]) => {
            Route::VolumeBackup((*name).to_owned())
        }
        ("POST", ["swarmr", "v1", "volumes", name, "restore"]) => {
            Route::VolumeRestore((*name).to_owned())
        }
        ("POST", ["swarmr", "v1", "backup"]) => Route::Backup,
        ("POST", ["swarmr", "v1", "backup", "check"]) => Route::BackupCheck,
        ("POST", ["swarmr", "v1", "restore"]) => Route::Restore,
        ("POST", ["swarmr", "v1", "nodes", node, "lead"]) => Route::NodeLead((*node).to_owned()),
        ("GET", ["swarmr", "v1", "tokens"]) => Route::TokenList,
        ("POST", ["swarmr", "v1", "tokens"]) => Route::TokenCreate,
        ("DELETE", ["swarmr", "v1", "tokens", name]) => Route::TokenRemove((*name).to_owned()),
        ("GET", ["swarmr", "v1", "registries"]) => Route::RegistryList,
        ("POST", ["swarmr", "v1", "registries"]) => Route::RegistryLogin,
        ("DELETE", ["swarmr", "v1", "registries", name]) => {
            Route::RegistryRemove((*name).to_owned())
        }
        ("GET", ["swarmr", "v1", "webhooks"]) => Route::WebhookList,
        ("POST", ["swarmr", "v1", "webhooks"]) => Route::WebhookCreate,
        ("DELETE", ["swarmr", "v1", "webhooks", name]) => Route::WebhookRemove((*name).to_owned()),
        ("POST", ["swarmr", "v1", "webhooks", name, "test"]) => {
            Route::WebhookTest((*name).to_owned())
        }
        ("GET", ["swarmr", "v1", "operations", key]) => Route::Operation((*key).to_owned()),
        ("GET", ["swarmr", "v1", "audit"]) => Route::Audit,
        ("GET", ["swarmr", "v1", "audit", "check"]) => Route::AuditCheck,
        ("POST", ["swarmr", "v1", "network", "doctor"]) => Route::NetworkDoctor,
        ("GET", ["swarmr", "v1", "images"]) => Route::ImageList,
        ("POST", ["swarmr", "v1", "images", "prune"]) => Route::ImagePrune,
        ("GET", ["swarmr", "v1", "logs"]) => Route::LogHistory,
        ("DELETE", ["swarmr", "v1", "images", name]) => Route::ImageRemove((*name).to_owned()),
        ("GET", ["swarmr", "v1", "services", name, "explain"]) => {
            Route::ServiceExplain((*name).to_owned())
        }
        ("POST", ["swarmr", "v1", "services", "plan"]) => Route::ServicePlan(None),
        ("POST", ["swarmr", "v1", "services", name, "plan"]) => {
            Route::ServicePlan(Some((*name).to_owned()))
        }
        ("POST", ["swarmr", "v1", "containers", container, "connect"]) => {
            Route::ContainerConnect((*container).to_owned())
        }
        ("GET", ["swarmr", "v1", "deleted-volumes"]) => Route::DeletedVolumeList,
        (method, ["swarmr", "v1", "volumes", rest @ ..]) => own_volumes(method, rest),
        (method, ["swarmr", "v1", "services", rest @ ..]) => own_services(method, rest),
        ("POST", ["swarmr", "v1", "configs", config, "renew"]) => {
            Route::ConfigRenew((*config).to_owned())
        }
        ("POST", ["swarmr", "v1", "secrets", secret, "renew"]) => {
            Route::SecretRenew((*secret).to_owned())
        }
        (method, ["swarmr", "v1", kind, rest @ ..]) => ObjectKind::parse(kind)
            .zip(ObjectAction::parse(method, rest))
            .map_or(Route::Unknown, |(kind, action)| Route::Object(kind, action)),
        (_, [] | ["swarmr", ..]) => Route::Unknown,
        _ => Route::Engine,
    }
}

fn swarm(method: &str, rest: &[&str]) -> Route {
    match (method, rest) {
        ("GET", []) => Route::SwarmInspect,
        ("POST", ["init"]) => Route::SwarmInit,
        ("POST", ["join"]) => Route::SwarmJoin,
        ("POST", ["leave"]) => Route::SwarmLeave,
        ("POST", ["update"]) => Route::SwarmUpdate,
        ("GET", ["unlockkey"]) => Route::SwarmUnlockKey,
        ("POST", ["unlock"]) => Route::SwarmUnlock,
        _ => Route::Unknown,
    }
}

fn nodes(method: &str, rest: &[&str]) -> Route {
    match (method, rest) {
        ("GET", []) => Route::NodeList,
        ("GET", [node]) => Route::NodeInspect((*node).to_owned()),
        ("DELETE", [node]) => Route::NodeRemove((*node).to_owned()),
        ("POST", [node, "update"]) => Route::NodeUpdate((*node).to_owned()),
        _ => Route::Unknown,
    }
}

fn services(method: &str, rest: &[&str]) -> Route {
    match (method, rest) {
        ("GET", []) => Route::ServiceList,
        ("POST", ["create"]) => Route::ServiceCreate,
        ("GET", [service]) => Route::ServiceInspect((*service).to_owned()),
        ("DELETE", [service]) => Route::ServiceRemove((*service).to_owned()),
        ("POST", [service, "update"]) => Route::ServiceUpdate((*service).to_owned()),
        ("POST", [service, "rebalance"]) => Route::ServiceRebalance((*service).to_owned()),
        ("GET", [service, "logs"]) => Route::ServiceLogs((*service).to_owned()),
        ("POST", [service, "run"]) => Route::ServiceRun((*service).to_owned()),
        _ => Route::Unknown,
    }
}

/// Routes the service endpoints that Docker does not have.
fn own_services(method: &str, rest: &[&str]) -> Route {
    match (method, rest) {
        ("GET", [service, "revisions"]) => Route::ServiceRevisions((*service).to_owned()),
        ("GET", [service, "revisions", revision]) => {
            Route::ServiceRevision((*service).to_owned(), (*revision).to_owned())
        }
        ("POST", [service, verb]) => Verb::parse(verb).map_or(Route::Unknown, |verb| {
            Route::ServiceSteer((*service).to_owned(), verb)
        }),
        _ => Route::Unknown,
    }
}

fn own_volumes(method: &str, rest: &[&str]) -> Route {
    match (method, rest) {
        ("GET", []) => Route::VolumeList,
        ("GET", [volume]) => Route::VolumeInspect((*volume).to_owned()),
        ("DELETE", [volume]) => Route::VolumeRemove((*volume).to_owned()),
        ("POST", [volume, "undelete"]) => Route::VolumeUndelete((*volume).to_owned()),
        ("POST", [volume, "purge"]) => Route::VolumePurge((*volume).to_owned()),
        ("POST", [volume, verb]) => volume_action::Verb::parse(verb)
            .map_or(Route::Unknown, |verb| {
                Route::VolumeChange((*volume).to_owned(), verb)
            }),
        _ => Route::Unknown,
    }
}

fn users(method: &str, rest: &[&str]) -> Route {
    match (method, rest) {
        ("GET", []) => Route::UserList,
        ("POST", ["create"]) => Route::UserCreate,
        ("POST", [user, "update"]) => Route::UserUpdate((*user).to_owned()),
        ("DELETE", [user]) => Route::UserRemove((*user).to_owned()),
        _ => Route::Unknown,
    }
}

fn tasks(method: &str, rest: &[&str]) -> Route {
    match (method, rest) {
        ("GET", []) => Route::TaskList,
        ("GET", [task]) => Route::TaskInspect((*task).to_owned()),
        ("GET", [task, "logs"]) => Route::TaskLogs((*task).to_owned()),
        _ => Route::Unknown,
    }
}

fn networks(method: &str, rest: &[&str]) -> Route {
    match (method, rest) {
        ("GET", []) => Route::NetworkList,
        ("POST", ["create"]) => Route::NetworkCreate,
        ("POST", ["prune"]) => Route::NetworkPrune,
        ("GET", [network]) => Route::NetworkInspect((*network).to_owned()),
        ("DELETE", [network]) => Route::NetworkRemove((*network).to_owned()),
        ("POST", [network, "connect" | "disconnect"]) => {
            Route::NetworkConnect((*network).to_owned())
        }
        _ => Route::Unknown,
    }
}

fn configs(method: &str, rest: &[&str]) -> Route {
    match (method, rest) {
        ("GET", []) => Route::ConfigList,
        ("POST", ["create"]) => Route::ConfigCreate,
        ("GET", [config]) => Route::ConfigInspect((*config).to_owned()),
        ("DELETE", [config]) => Route::ConfigRemove((*config).to_owned()),
        ("POST", [config, "update"]) => Route::ConfigUpdate((*config).to_owned()),
        _ => Route::Unknown,
    }
}

fn secrets(method: &str, rest: &[&str]) -> Route {
    match (method, rest) {
        ("GET", []) => Route::SecretList,
        ("POST", ["create"]) => Route::SecretCreate,
        ("GET", [secret]) => Route::SecretInspect((*secret).to_owned()),
        ("DELETE", [secret]) => Route::SecretRemove((*secret).to_owned()),
        ("POST", [secret, "update"]) => Route::SecretUpdate((*secret).to_owned()),
        _ => Route::Unknown,
    }
}

#[cfg(test)]
mod tests;
