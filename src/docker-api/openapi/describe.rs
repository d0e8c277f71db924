//! The parameters and responses of each route. The match has no wildcard arm, so a new route does
//! not compile until it is described.

use hyper::StatusCode;
use serde_json::Value;
use swarmr_api_types::backup::{BACKUP_KEY_HEADER, Contents, Restored};
use swarmr_api_types::client::{Client, ClientCreate, ClientCreated};
use swarmr_api_types::doctor::NodeReport;
use swarmr_api_types::http_route::{CertificateRenewal, RouteCa, RouteInfo};
use swarmr_api_types::image::{ImageList, ImageRemoved, ImagesPruned};
use swarmr_api_types::load::LoadReport;
use swarmr_api_types::page::{PageLinks, PageOpen};
use swarmr_api_types::planning::{DryRun, Explanation};
use swarmr_api_types::registry::{Registry, RegistryLogin};
use swarmr_api_types::revision::Revision;
use swarmr_api_types::route::Route;
use swarmr_api_types::route::service_action::Verb;
use swarmr_api_types::token::{Token, TokenCreate};
use swarmr_api_types::user::{UserCreate, UserInfo, UserUpdate};
use swarmr_api_types::volume::{Volume, VolumeList};
use swarmr_api_types::volume_archive::{ARCHIVE_TYPE, VolumeRestored};
use swarmr_api_types::webhook::{Webhook, WebhookCreate, WebhookTested};
use swarmr_api_types::{
    Config, Created, EngineVersion, Event, Network, NetworkCreate, NetworkCreated, Node, Renewed,
    RunStarted, Secret, Service, ServiceUpdated, Swarm, SwarmInit, SwarmJoin, Task, UnlockKey,
    audit,
};
use swarmr_spec::{ClusterSpec, ConfigSpec, NodeSpec, SecretSpec, ServiceSpec};

use super::families::{logs, object};
use super::operation::{FILE, Operation};
use crate::handlers::{
    clients, events, files, networks, nodes, registries, services, tasks, tokens, volumes, webhooks,
};

const VOLUME_SIZES: &str = "Queries the nodes for sizes, mount points and labels.";
const BACKUP_KEY: &str = "The backup's encryption key: SWMBAK-1-….";
const REGISTRY_AUTH: &str = "X-Registry-Auth";
const KEEP_IMAGE: &str = "Do not resolve the tag again in a forced update.";
const LOGIN: &str = "Credentials for the image's registry: a base64-encoded JSON AuthConfig.";

pub(super) fn describe(route: &Route) -> Operation {
    let new = Operation::new;
    match route {
        Route::Ping => new("Checks that the daemon is responding.").streams(&["text/plain"]),
        Route::Version => {
            new("Returns the versions of swarmr and the engine.").returns::<EngineVersion>()
        }
        Route::Info => {
            new("Returns the engine's system information and this node's cluster membership.")
                .returns::<Value>()
        }
        Route::Events => new("Streams cluster and container events, one JSON object per line.")
            .text(
                "since",
                "Start time: a Unix timestamp, an RFC 3339 time, or a duration before now such as 10m.",
            )
            .text(
                "until",
                "End time. Without it, the stream stays open.",
            )
            .flag(
                "tasks",
                "Include task and alert events, which Docker does not have.",
            )
            .filters(&events::filter_keys())
            .returns::<Event>(),
        Route::Distribution(_) => new("Resolves an image name to its digest and platforms.")
            .flag("warnings", "Return warnings here, not with the next write of a service.")
            .header(REGISTRY_AUTH, LOGIN)
            .returns::<Value>(),
        Route::Status => new("Returns the cluster's health, with problems and suggested fixes.")
            .returns::<swarmr_api_types::status::StatusReport>(),
        Route::Load => new("Returns the resource usage of nodes, services and tasks.")
            .flag("nodes", "Only the nodes, without services and tasks. The history is their sum.")
            .text("node", "Only this node and its tasks.")
            .text("service", "Only this service and its tasks.")
            .text("task", "Only this task.")
            .text(
                "since",
                "Include the selected object's usage history from this time, at most one day ago. Same format as for events.",
            )
            .text(
                "step",
                "Interval between the history's samples, such as 30s or 5m. Rounded up to the resolution that nodes store.",
            )
            .returns::<LoadReport>(),
        Route::PageOpen => new("Creates a single-use sign-in link for the web UI.")
            .accepts::<PageOpen>()
            .status(StatusCode::CREATED)
            .returns::<PageLinks>(),
        Route::Metrics => {
            new("Returns node and cluster metrics in the Prometheus text format.")
                .flag("tasks", "Report resource usage per task instead of per service.")
                .streams(&["text/plain"])
        }
        Route::OpenApi => new("Returns this OpenAPI description.").returns::<Value>(),
        Route::Operation(_) => new("Returns the outcome of a write, by its Idempotency-Key or operation ID.")
            .returns::<audit::Operation>(),
        Route::Audit => new("Lists the most recent audit records, oldest first.")
            .text("since", "Start time, in the same format as for events.")
            .text("until", "End time.")
            .text("by", "Only requests of this client or user.")
            .number(
                "limit",
                "Maximum number of records: 100 by default, 0 for all.",
            )
            .returns::<Vec<audit::AuditRecord>>(),
        Route::AuditCheck => {
            new("Verifies this manager's audit log against the replicated state.")
                .returns::<audit::AuditCheck>()
        }
        Route::NetworkDoctor => new("Compares each node's network configuration with the desired state.")
            .flag("mend", "Repair any drift.")
            .returns::<Vec<NodeReport>>(),
        Route::ImagePrune => new("Removes the images that the cluster has brought to its nodes and no longer needs.")
            .flag("dry-run", "Only list the images that would be removed.")
            .returns::<ImagesPruned>(),
        Route::LogHistory => logs("Returns the logs of a service or a stack, including those that nodes have retained of removed containers.")
            .text("service", "The service's ID or name, or the name of a removed service.")
            .text("stack", "The stack's name, instead of a service.")
            .text("revision", "Only the tasks of this revision of the service.")
            .text("grep", "Only the lines that match this regular expression."),
        Route::ImageList => new("Lists the images of all nodes.").returns::<ImageList>(),
        Route::ImageRemove(_) => {
            new("Removes an image from all nodes.").returns::<ImageRemoved>()
        }
        Route::VolumeList => new("Lists the named volumes of all nodes.")
            .filters(&volumes::FILTERS)
            .flag("size", VOLUME_SIZES)
            .returns::<VolumeList>(),
        Route::VolumeInspect(_) => new("Returns a volume and its copies on all nodes.")
            .flag("size", VOLUME_SIZES)
            .returns::<Volume>(),
        Route::VolumeRemove(_) => new("Deletes a volume that no service uses. Its nodes keep the data for a while.")
            .text("node", "Only the copy on this node. By default, all copies.")
            .flag("purge", "Deletes the data immediately, with what is kept from earlier deletions of this name.")
            .status(StatusCode::NO_CONTENT),
        Route::DeletedVolumeList => new("Lists the deleted volumes whose data nodes still keep, newest first.")
            .returns::<Vec<swarmr_api_types::volume::DeletedVolume>>(),
        Route::VolumeUndelete(_) => new("Brings a deleted volume back, and binds it to its node.")
            .text("id", "The deleted volume. By default, the newest one of this name.")
            .flag("force", "Replaces a volume that has this name now."),
        Route::VolumePurge(_) => new("Deletes the data that nodes keep of a deleted volume.")
            .text("id", "Only this deleted volume. By default, all of this name.")
            .text("node", "Only those on this node.")
            .status(StatusCode::NO_CONTENT),
        Route::VolumeChange(_, swarmr_api_types::route::volume_action::Verb::Bind) => {
            new("Binds a volume to a node without copying data.").text("node", "The node. Required.").flag("force", "Binds it even if that node lacks the data.")
        }
        Route::VolumeChange(_, swarmr_api_types::route::volume_action::Verb::Release) => {
            new("Releases a volume's binding and abandons its data, so that its tasks can start on an empty volume.")
        }
        Route::VolumeChange(_, swarmr_api_types::route::volume_action::Verb::Move) => {
            new("Starts moving a volume to another node. The volume's Move shows the progress.")
                .text("node", "The target. By default, the eligible node with the fewest volumes.")
                .flag("force", "Sets aside other data that the target has under this name. Requires node.")
        }
        Route::VolumeChange(_, swarmr_api_types::route::volume_action::Verb::CancelMove) => {
            new("Cancels a move. The volume stays on its node.")
        }
        Route::ContainerList => {
            new("Lists this node's containers and the task containers of all other nodes.")
                .flag("all", "Include containers that are not running.")
                .number("limit", "Return only this many of the most recent containers.")
                .flag("size", "Include container sizes.")
                .text("filters", "The engine's container filters, plus node.")
                .returns::<Vec<Value>>()
        }
        Route::ContainerConnect(_) => {
            new("Opens a connection to a container's port. Requires the header Upgrade: tcp.")
                .number("port", "The container's TCP port.")
                .required()
                .flag("loopback", "Try its loopback interface first. Default: true.")
                .status(StatusCode::SWITCHING_PROTOCOLS)
        }
        Route::ClientList => new("Lists remote clients.")
            .filters(&clients::FILTERS)
            .returns::<Vec<Client>>(),
        Route::ClientCreate => new("Creates a remote client and issues its certificate.")
            .accepts::<ClientCreate>()
            .status(StatusCode::CREATED)
            .returns::<ClientCreated>(),
        Route::ClientRemove(_) => new("Removes a remote client and revokes its certificate.").status(StatusCode::NO_CONTENT),

        Route::UserList => new("Lists the users of the web UI.").returns::<Vec<UserInfo>>(),
        Route::UserCreate => new("Creates a user, who can sign in to the web UI of any manager.")
            .accepts::<UserCreate>()
            .status(StatusCode::CREATED),
        Route::UserUpdate(_) => {
            new("Changes a user's role, namespaces or password.").accepts::<UserUpdate>()
        }
        Route::UserRemove(_) => {
            new("Removes a user and ends the user's sessions.").status(StatusCode::NO_CONTENT)
        }

        Route::Object(kind, action) => object(*kind, action),

        Route::HttpRouteList => new("Lists HTTP routes with their backends and certificates.")
            .text("service", "Only the routes of this service.")
            .text("host", "Only the routes with exactly this host or wildcard.")
            .flag("traffic", "Query the nodes for request rates, latency and the problems of their proxies.")
            .returns::<Vec<RouteInfo>>(),
        Route::HttpRouteRenew(_) => {
            new("Starts to replace a host's certificate and key. Its RenewAt changes once that is done.").returns::<CertificateRenewal>()
        }
        Route::HttpRouteCa => {
            new("Returns the CA that signs the certificates of private host names.").returns::<RouteCa>()
        }

        Route::TokenList => new("Lists join tokens other than the standard worker and manager tokens.")
            .filters(&tokens::FILTERS)
            .returns::<Vec<Token>>(),
        Route::TokenCreate => new("Creates a join token with a limited lifetime or number of uses.")
            .accepts::<TokenCreate>()
            .status(StatusCode::CREATED)
            .returns::<Token>(),
        Route::TokenRemove(_) => {
            new("Revokes a join token.").status(StatusCode::NO_CONTENT)
        }

        Route::VolumeBackup(_) => new(
            "Exports a volume as a tar archive. After a failure, the connection is aborted before the archive's end.",
        )
        .text("node", "The node whose copy to read. By default the one that the volume is bound to.")
        .flag("stop", "Stops the services that use the volume, and starts them afterwards.")
        .flag("pause", "Pauses the containers that use the volume meanwhile.")
        .streams(&[ARCHIVE_TYPE]),
        Route::VolumeRestore(_) => new(
            "Replaces a volume's content with a tar archive, completely or not at all. Creates a missing volume.",
        )
        .text("node", "The node to restore on. By default the one that the volume is bound to.")
        .flag("stop", "Stops the services that use the volume, and starts them afterwards.")
        .flag("force", "Restore even if the volume is not empty.")
        .accepts_file()
        .returns::<VolumeRestored>(),
        Route::Backup => new("Returns a backup of the cluster state, encrypted with the given key.")
            .header(BACKUP_KEY_HEADER, BACKUP_KEY)
            .flag("stale", "Back up this manager's local state, which works without a quorum.")
            .streams(&[FILE]),
        Route::BackupCheck => new("Verifies a backup and summarizes its contents.")
            .header(BACKUP_KEY_HEADER, BACKUP_KEY)
            .accepts_file()
            .returns::<Contents>(),
        Route::Restore => new("Restores a cluster from a backup, with this node as its manager.")
            .header(BACKUP_KEY_HEADER, BACKUP_KEY)
            .text("listen-addr", "Listen address, as ADDRESS:PORT.")
            .text("advertise-addr", "Address advertised to other nodes.")
            .text("data-path-addr", "Address for overlay network traffic.")
            .text("instead-of", "The manager in the backup that this node replaces.")
            .accepts_file()
            .returns::<Restored>(),

        Route::RegistryList => {
            new("Lists the cluster's registry credentials, without passwords.")
                .filters(&registries::FILTERS)
                .returns::<Vec<Registry>>()
        }
        Route::RegistryLogin => new(
            "Stores registry credentials that all nodes use for services without their own.",
        )
        .accepts::<RegistryLogin>(),
        Route::RegistryRemove(_) => new("Removes a registry's credentials.").status(StatusCode::NO_CONTENT),

        Route::WebhookList => new("Lists webhooks, without their secrets.")
            .filters(&webhooks::FILTERS)
            .returns::<Vec<Webhook>>(),
        Route::WebhookCreate => {
            new("Creates a webhook, which receives one request for each new event.")
                .accepts::<WebhookCreate>()
                .status(StatusCode::CREATED)
        }
        Route::WebhookRemove(_) => {
            new("Removes a webhook.").status(StatusCode::NO_CONTENT)
        }
        Route::WebhookTest(_) => {
            new("Sends a test event to a webhook.").returns::<WebhookTested>()
        }

        Route::SwarmInspect => {
            new("Returns the cluster. Join tokens are included only for admins.").returns::<Swarm>()
        }
        Route::SwarmInit => new("Initializes a new cluster on this node and returns the node's ID.")
            .accepts::<SwarmInit>()
            .returns::<String>(),
        Route::SwarmJoin => new("Joins a cluster.").accepts::<SwarmJoin>(),
        Route::SwarmLeave => {
            new("Leaves the cluster.").flag("force", "Leave even if this is the last manager or the cluster would lose its quorum.")
        }
        Route::SwarmUpdate => new("Updates the cluster's settings.")
            .version()
            .flag(
                "rotateWorkerToken",
                "Rotate the worker join token.",
            )
            .flag(
                "rotateManagerToken",
                "Rotate the manager join token.",
            )
            .flag(
                "rotateManagerUnlockKey",
                "Rotate the manager unlock key.",
            )
            .flag(
                "abortRootRotation",
                "Abort the root CA rotation and keep the old root.",
            )
            .flag(
                "emergencyRootRotation",
                "Rotate the root CA without waiting for unreachable nodes, for when its key may be compromised.",
            )
            .accepts::<ClusterSpec>(),
        Route::SwarmUnlockKey => new("Returns the manager unlock key.").returns::<UnlockKey>(),
        Route::SwarmUnlock => new("Unlocks this manager.").accepts::<UnlockKey>(),

        Route::NodeList => new("Lists nodes.")
            .filters(&nodes::FILTERS)
            .returns::<Vec<Node>>(),
        Route::NodeInspect(_) => new("Returns a node.").returns::<Node>(),
        Route::NodeUpdate(_) => new("Updates a node. The request must contain the complete spec.")
            .version()
            .text(
                "drainTimeout",
                "Time allowed for tasks to move off a draining node, such as 5m.",
            )
            .flag("force", "Stop the tasks of a draining node immediately.")
            .accepts::<NodeSpec>(),
        Route::NodeLead(_) => new("Transfers the leadership to a manager."),
        Route::NodeRemove(_) => new("Removes a node.").flag("force", "Remove the node even if it is not down."),

        Route::ServiceList => new("Lists services.")
            .filters(&services::FILTERS)
            .flag("status", "Include the counts of running and desired tasks.")
            .returns::<Vec<Service>>(),
        Route::ServiceCreate => new("Creates a service.")
            .header(REGISTRY_AUTH, LOGIN)
            .accepts::<ServiceSpec>()
            .status(StatusCode::CREATED)
            .returns::<Created>(),
        Route::ServiceInspect(_) => new("Returns a service.")
            .flag("insertDefaults", "Fill unset fields with their default values.")
            .flag("settled", "Include `Swarmr.Settled`, for clients that wait for the service.")
            .returns::<Service>(),
        Route::ServiceUpdate(_) => {
            new("Updates a service. The spec is replaced as a whole, so omitted fields are reset.")
                .version()
                .word(
                    "rollback",
                    &["previous"],
                    "Roll back to the previous spec.",
                )
                .word(
                    "registryAuthFrom",
                    &["spec", "previous-spec"],
                    "Accepted for compatibility with Docker. The credentials of both specs are kept.",
                )
                .flag("keepImage", KEEP_IMAGE)
                .header(REGISTRY_AUTH, LOGIN)
                .accepts::<ServiceSpec>()
                .returns::<ServiceUpdated>()
        }
        Route::ServiceRemove(_) => new("Removes a service and its tasks."),
        Route::ServiceRebalance(_) => {
            new("Rebalances a service's tasks evenly across the nodes, once.")
        }
        Route::ServiceRun(_) => new("Runs a job now.")
            .status(StatusCode::CREATED)
            .returns::<RunStarted>(),
        Route::ServiceSteer(_, verb) => steer(*verb),
        Route::ServiceRevisions(_) => {
            new("Lists a service's revisions, newest first.").returns::<Vec<Revision>>()
        }
        Route::ServiceRevision(..) => new("Returns a revision of a service, with its spec.").returns::<Revision>(),
        Route::ServiceExplain(_) => {
            new("Explains why a service's tasks are pending, and suggests fixes.").returns::<Explanation>()
        }
        Route::ServicePlan(None) => new("Simulates creating a service (dry run).")
            .accepts::<ServiceSpec>()
            .returns::<DryRun>(),
        Route::ServicePlan(Some(_)) => new("Simulates updating a service (dry run).")
            .word(
                "steer",
                &Verb::ALL.map(|(word, _)| word),
                "Simulate this action instead of a spec change.",
            )
            .number("revision", "With steer=rollback: the revision to roll back to.")
            .flag("full", "With steer=promote: skip all remaining steps.")
            .flag("keepImage", KEEP_IMAGE)
            .word(
                "rollback",
                &["previous"],
                "Roll back to the previous spec.",
            )
            .accepts::<ServiceSpec>()
            .returns::<DryRun>(),
        Route::ServiceLogs(_) => logs("Returns the logs of a service's tasks."),

        Route::TaskList => new("Lists tasks.")
            .filters(&tasks::FILTERS)
            .returns::<Vec<Task>>(),
        Route::TaskInspect(_) => new("Returns a task.").returns::<Task>(),
        Route::TaskLogs(_) => logs("Returns a task's logs."),

        Route::NetworkList => new("Lists the networks of the cluster and of this node's engine.")
            .filters(&networks::FILTERS)
            .returns::<Vec<Network>>(),
        Route::NetworkCreate => new("Creates a network: in the cluster if its driver is overlay or its scope is swarm.")
            .accepts::<NetworkCreate>()
            .status(StatusCode::CREATED)
            .returns::<NetworkCreated>(),
        Route::NetworkPrune => new("Removes unused networks.")
            .filters(&networks::PRUNE_FILTERS)
            .returns::<networks::Pruned>(),
        Route::NetworkInspect(_) => new("Returns a network.")
            .flag("verbose", "Include the services and tasks on the network.")
            .word(
                "scope",
                &["swarm", "local"],
                "Match only a network of this scope.",
            )
            .returns::<Network>(),
        Route::NetworkRemove(_) => new("Removes a network.").status(StatusCode::NO_CONTENT),
        Route::NetworkConnect(_) => {
            new("Connects a container to a cluster network or a local one, or disconnects it.")
                .accepts::<Value>()
        }

        Route::ConfigList => new("Lists configs.")
            .filters(&files::FILTERS)
            .returns::<Vec<Config>>(),
        Route::ConfigInspect(_) => new("Returns a config.").returns::<Config>(),
        Route::ConfigCreate => new("Creates a config.").accepts::<ConfigSpec>().creates(),
        Route::ConfigUpdate(_) => new("Updates a config's labels.")
            .version()
            .accepts::<ConfigSpec>(),
        Route::ConfigRenew(_) => renew().accepts::<ConfigSpec>(),
        Route::SecretList => new("Lists secrets, without their data.")
            .filters(&files::FILTERS)
            .returns::<Vec<Secret>>(),
        Route::SecretInspect(_) => new("Returns a secret, without its data.").returns::<Secret>(),
        Route::SecretCreate => new("Creates a secret.").accepts::<SecretSpec>().creates(),
        Route::SecretUpdate(_) => new("Updates a secret's labels.")
            .version()
            .accepts::<SecretSpec>(),
        Route::SecretRenew(_) => renew().accepts::<SecretSpec>(),
        Route::ConfigRemove(_) | Route::SecretRemove(_) => {
            new("Removes a config or secret that no service uses.").status(StatusCode::NO_CONTENT)
        }

        Route::Engine | Route::Unknown => Operation::of_engine(),
    }
}

fn steer(verb: Verb) -> Operation {
    let new = Operation::new;
    match verb {
        Verb::Promote => {
            new("Advances an update to its next step.").flag("full", "Skip all remaining steps.")
        }
        Verb::Pause => new("Pauses an update."),
        Verb::Resume => new("Resumes a paused update."),
        Verb::Rollback => new("Rolls a service back to an earlier revision.")
            .number("revision", "The revision number.")
            .required(),
        Verb::Restart => new("Replaces all tasks of a service in a rolling update."),
        Verb::Stop => new("Stops a service's tasks without removing the service."),
        Verb::Start => new("Starts a stopped service."),
    }
}

fn renew() -> Operation {
    Operation::new(
        "Replaces the data of a config or secret under the same name, and updates the services that use it.",
    )
    .version()
    .status(StatusCode::CREATED)
    .returns::<Renewed>()
}
