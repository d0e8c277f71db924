//! The parameters and responses of each route. The match has no wildcard arm, so a new route does
//! not compile until it is described.

use hyper::StatusCode;
use serde_json::Value;
use swarmr_api_types::backup::{BACKUP_KEY_HEADER, Contents, Restored};
use swarmr_api_types::client::{Client, ClientCreate, ClientCreated};
use swarmr_api_types::doctor::NodeReport;
use swarmr_api_types::image::{ImageList, ImageRemoved};
use swarmr_api_types::load::LoadReport;
use swarmr_api_types::page::{PageLinks, PageOpen};
use swarmr_api_types::planning::{DryRun, Explanation};
use swarmr_api_types::registry::{Registry, RegistryLogin};
use swarmr_api_types::revision::Revision;
use swarmr_api_types::route::Route;
use swarmr_api_types::route::service_action::Verb;
use swarmr_api_types::token::{Token, TokenCreate};
use swarmr_api_types::volume::{Volume, VolumeList};
use swarmr_api_types::volume_archive::{ARCHIVE_TYPE, VolumeRestored};
use swarmr_api_types::webhook::{Webhook, WebhookCreate, WebhookTested};
use swarmr_api_types::{
    Config, Created, EngineVersion, Event, Network, NetworkCreate, NetworkCreated, Node, Renewed,
    RunStarted, Secret, Service, ServiceUpdated, Swarm, SwarmInit, SwarmJoin, Task, UnlockKey,
    audit,
};
use swarmr_spec::{ClusterSpec, ConfigSpec, NodeSpec, SecretSpec, ServiceSpec};

use super::operation::{FILE, Operation};
use crate::handlers::{
    clients, events, files, networks, nodes, registries, services, tasks, tokens, volumes, webhooks,
};

/// Content types of log streams.
const LOGS: &[&str] = &[
    "application/vnd.docker.multiplexed-stream",
    "application/vnd.docker.raw-stream",
];
const VOLUME_SIZES: &str = "Queries the nodes for sizes, mount points and labels.";
const BACKUP_KEY: &str = "The key of the backup: SWMBAK-1-….";
const REGISTRY_AUTH: &str = "X-Registry-Auth";
const KEEP_IMAGE: &str = "Do not resolve the tag again in a forced update.";
const LOGIN: &str = "A login for the image's registry: base 64 of an AuthConfig in JSON.";

pub(super) fn describe(route: &Route) -> Operation {
    let new = Operation::new;
    match route {
        Route::Ping => new("Whether the daemon answers.").streams(&["text/plain"]),
        Route::Version => {
            new("The versions of swarmr and of the engine.").answers::<EngineVersion>()
        }
        Route::Info => {
            new("The engine's own words about itself, with this node's part in the cluster.")
                .answers::<Value>()
        }
        Route::Events => new("Events of the cluster and of its containers, a line of JSON each.")
            .text(
                "since",
                "From this time on: seconds since 1970, RFC 3339, or 10m for that long ago.",
            )
            .text(
                "until",
                "Up to this time; without it the answer has no end.",
            )
            .flag(
                "tasks",
                "Those of tasks and alerts too, which Docker has not.",
            )
            .filters(&events::filter_keys())
            .answers::<Event>(),
        Route::Distribution(_) => new("The digest and the platforms of the image that a name means.")
            .flag("warnings", "Return warnings here, not with the next write of a service.")
            .header(REGISTRY_AUTH, LOGIN)
            .answers::<Value>(),
        Route::Status => new("How the cluster does, and what is to be done about it.")
            .answers::<swarmr_api_types::status::StatusReport>(),
        Route::Load => new("What nodes, services and tasks use.")
            .text("node", "Only that node, with its tasks.")
            .text("service", "Only that service, with its tasks.")
            .text("task", "Only that task.")
            .text(
                "since",
                "With what that one has used from this time on, as in events: a day at most.",
            )
            .text(
                "step",
                "The length of time for each figure of it: 30s, 5m. Rounded up to what nodes remember.",
            )
            .answers::<LoadReport>(),
        Route::PageOpen => new("Lets somebody in to the page, once, by a link.")
            .takes::<PageOpen>()
            .status(StatusCode::CREATED)
            .answers::<PageLinks>(),
        Route::Metrics => {
            new("What this node counts, and how the cluster does, in Prometheus' text format.")
                .flag("tasks", "What each task uses, and not only those of a service together.")
                .streams(&["text/plain"])
        }
        Route::OpenApi => new("This description.").answers::<Value>(),
        Route::Operation(_) => new("What became of a write, by its Idempotency-Key or its id.")
            .answers::<audit::Operation>(),
        Route::Audit => new("Who changed what: the newest records, oldest first.")
            .text("since", "From this time on, as in events.")
            .text("until", "Up to this time.")
            .text("by", "What this client or user asked for.")
            .number(
                "limit",
                "So many at most: 100 where nothing is said, 0 for all.",
            )
            .answers::<Vec<audit::AuditRecord>>(),
        Route::AuditCheck => {
            new("Whether the audit trail on this manager is what the managers agreed on.")
                .answers::<audit::AuditCheck>()
        }
        Route::NetworkDoctor => new("How the networks of all nodes compare with what is wanted.")
            .flag("mend", "Mends what differs.")
            .answers::<Vec<NodeReport>>(),
        Route::ImageList => new("The images of all nodes.").answers::<ImageList>(),
        Route::ImageRemove(_) => {
            new("Takes an image away from all nodes.").answers::<ImageRemoved>()
        }
        Route::VolumeList => new("The named volumes of all nodes.")
            .filters(&volumes::FILTERS)
            .flag("size", VOLUME_SIZES)
            .answers::<VolumeList>(),
        Route::VolumeInspect(_) => new("One volume, with its copies on all nodes.")
            .flag("size", VOLUME_SIZES)
            .answers::<Volume>(),
        Route::VolumeRemove(_) => new("Deletes a volume that no service uses.")
            .text("node", "Only the copy on this node. By default, all copies.")
            .status(StatusCode::NO_CONTENT),
        Route::VolumeChange(_, swarmr_api_types::route::volume_action::Verb::Bind) => {
            new("Binds a volume to a node without copying data.").text("node", "The node. Required.").flag("force", "Binds it even if that node lacks the data.")
        }
        Route::VolumeChange(_, swarmr_api_types::route::volume_action::Verb::Release) => {
            new("Gives up a volume's data, so that its tasks can start on an empty volume.")
        }
        Route::VolumeChange(_, swarmr_api_types::route::volume_action::Verb::Move) => {
            new("Starts moving a volume to another node. The volume's Move shows the progress.")
                .text("node", "The target. By default, the eligible node with the fewest volumes.")
        }
        Route::VolumeChange(_, swarmr_api_types::route::volume_action::Verb::CancelMove) => {
            new("Cancels a move. The volume stays on its node.")
        }
        Route::ContainerList => {
            new("The containers of this node, and those of tasks on all others.")
                .flag("all", "Those too that do not run.")
                .number("limit", "So many of the newest.")
                .flag("size", "With their sizes.")
                .text("filters", "As the engine has them, and node.")
                .answers::<Vec<Value>>()
        }
        Route::ContainerConnect(_) => {
            new("Becomes a connection to a port of a container. Needs the header Upgrade: tcp.")
                .number("port", "TCP.")
                .required()
                .status(StatusCode::SWITCHING_PROTOCOLS)
        }
        Route::ClientList => new("Clients from elsewhere.")
            .filters(&clients::FILTERS)
            .answers::<Vec<Client>>(),
        Route::ClientCreate => new("Lets a client from elsewhere in, by a certificate.")
            .takes::<ClientCreate>()
            .status(StatusCode::CREATED)
            .answers::<ClientCreated>(),
        Route::ClientRemove(_) => new("Lets a client in no more.").status(StatusCode::NO_CONTENT),

        Route::TokenList => new("Join tokens beside Docker's two.")
            .filters(&tokens::FILTERS)
            .answers::<Vec<Token>>(),
        Route::TokenCreate => new("Makes a join token that expires, or lets in so many nodes.")
            .takes::<TokenCreate>()
            .status(StatusCode::CREATED)
            .answers::<Token>(),
        Route::TokenRemove(_) => {
            new("Lets nobody in by a token any more.").status(StatusCode::NO_CONTENT)
        }

        Route::VolumeBackup(_) => new(
            "A volume's content as a tar archive. After a failure, the connection is aborted before the archive's end.",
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
        .flag("force", "Also if the volume is not empty.")
        .takes_file()
        .answers::<VolumeRestored>(),
        Route::Backup => new("The state of the cluster in one file, sealed with the key.")
            .header(BACKUP_KEY_HEADER, BACKUP_KEY)
            .flag("stale", "Also without a quorum: what this manager knows.")
            .streams(&[FILE]),
        Route::BackupCheck => new("What is in a backup, if all of it can be used.")
            .header(BACKUP_KEY_HEADER, BACKUP_KEY)
            .takes_file()
            .answers::<Contents>(),
        Route::Restore => new("Makes a cluster of this node that goes on from a backup.")
            .header(BACKUP_KEY_HEADER, BACKUP_KEY)
            .text("listen-addr", "Where it listens: ADDRESS:PORT.")
            .text("advertise-addr", "Where others reach it.")
            .text("data-path-addr", "Its end of the overlay.")
            .text("instead-of", "The manager whose place it takes.")
            .takes_file()
            .answers::<Restored>(),

        Route::RegistryList => {
            new("Registries that the cluster has a login for, without passwords.")
                .filters(&registries::FILTERS)
                .answers::<Vec<Registry>>()
        }
        Route::RegistryLogin => new(
            "What all nodes log in with at a registry, for services without a login of their own.",
        )
        .takes::<RegistryLogin>(),
        Route::RegistryRemove(_) => new("Forgets a login.").status(StatusCode::NO_CONTENT),

        Route::WebhookList => new("Who is told of what happens, without secrets.")
            .filters(&webhooks::FILTERS)
            .answers::<Vec<Webhook>>(),
        Route::WebhookCreate => {
            new("Tells an address of events from now on, with a request for each.")
                .takes::<WebhookCreate>()
                .status(StatusCode::CREATED)
        }
        Route::WebhookRemove(_) => {
            new("Tells an address nothing any more.").status(StatusCode::NO_CONTENT)
        }
        Route::WebhookTest(_) => {
            new("Sends a webhook an event of no meaning.").answers::<WebhookTested>()
        }

        Route::SwarmInspect => {
            new("The cluster, for admins with its join tokens.").answers::<Swarm>()
        }
        Route::SwarmInit => new("Makes a cluster of this node; answers the node's id.")
            .takes::<SwarmInit>()
            .answers::<String>(),
        Route::SwarmJoin => new("Enters a cluster.").takes::<SwarmJoin>(),
        Route::SwarmLeave => {
            new("Leaves the cluster.").flag("force", "Even where the cluster is harmed by it.")
        }
        Route::SwarmUpdate => new("Changes the cluster's settings.")
            .version()
            .flag(
                "rotateWorkerToken",
                "Another token for workers to join with.",
            )
            .flag(
                "rotateManagerToken",
                "Another token for managers to join with.",
            )
            .flag(
                "rotateManagerUnlockKey",
                "Another key to unlock managers with.",
            )
            .flag(
                "abortRootRotation",
                "Keeps the root that is being replaced.",
            )
            .flag(
                "emergencyRootRotation",
                "Replaces the root without nodes that do not answer: its key may be stolen.",
            )
            .takes::<ClusterSpec>(),
        Route::SwarmUnlockKey => new("What managers are unlocked with.").answers::<UnlockKey>(),
        Route::SwarmUnlock => new("Unlocks this manager.").takes::<UnlockKey>(),

        Route::NodeList => new("Nodes.")
            .filters(&nodes::FILTERS)
            .answers::<Vec<Node>>(),
        Route::NodeInspect(_) => new("One node.").answers::<Node>(),
        Route::NodeUpdate(_) => new("Changes a node's settings: all of them are to be said.")
            .version()
            .text(
                "drainTimeout",
                "For how long tasks may take to leave a node that is drained: 5m.",
            )
            .flag("force", "They may take no time at all.")
            .takes::<NodeSpec>(),
        Route::NodeLead(_) => new("Lets a manager lead."),
        Route::NodeRemove(_) => new("Forgets a node.").flag("force", "Even one that answers."),

        Route::ServiceList => new("Services.")
            .filters(&services::FILTERS)
            .flag("status", "With the numbers of their tasks.")
            .answers::<Vec<Service>>(),
        Route::ServiceCreate => new("Makes a service.")
            .header(REGISTRY_AUTH, LOGIN)
            .takes::<ServiceSpec>()
            .status(StatusCode::CREATED)
            .answers::<Created>(),
        Route::ServiceInspect(_) => new("One service.")
            .flag("insertDefaults", "With what its spec leaves unsaid.")
            .flag("settled", "With `Swarmr.Settled`, for clients that wait for the service.")
            .answers::<Service>(),
        Route::ServiceUpdate(_) => {
            new("Changes a service: what is left out is as if it were never said.")
                .version()
                .word(
                    "rollback",
                    &["previous"],
                    "To the spec before the last update.",
                )
                .word(
                    "registryAuthFrom",
                    &["spec", "previous-spec"],
                    "Docker's; both logins are kept.",
                )
                .flag("keepImage", KEEP_IMAGE)
                .header(REGISTRY_AUTH, LOGIN)
                .takes::<ServiceSpec>()
                .answers::<ServiceUpdated>()
        }
        Route::ServiceRemove(_) => new("Removes a service and its tasks."),
        Route::ServiceRebalance(_) => {
            new("Moves tasks until nodes have the same number of them, once.")
        }
        Route::ServiceRun(_) => new("Runs a job now.")
            .status(StatusCode::CREATED)
            .answers::<RunStarted>(),
        Route::ServiceSteer(_, verb) => steer(*verb),
        Route::ServiceRevisions(_) => {
            new("What a service has been, newest first.").answers::<Vec<Revision>>()
        }
        Route::ServiceRevision(..) => new("One of a service's specs.").answers::<Revision>(),
        Route::ServiceExplain(_) => {
            new("Why a service's tasks wait, and what would help.").answers::<Explanation>()
        }
        Route::ServicePlan(None) => new("What making a service would do. Nothing is done.")
            .takes::<ServiceSpec>()
            .answers::<DryRun>(),
        Route::ServicePlan(Some(_)) => new("What an update would do. Nothing is done.")
            .word(
                "steer",
                &Verb::ALL.map(|(word, _)| word),
                "What that verb would do, and not another spec.",
            )
            .number("revision", "With steer=rollback: its number.")
            .flag("full", "With steer=promote: to the update's end.")
            .flag("keepImage", KEEP_IMAGE)
            .word(
                "rollback",
                &["previous"],
                "To the spec before the last update.",
            )
            .takes::<ServiceSpec>()
            .answers::<DryRun>(),
        Route::ServiceLogs(_) => logs("What a service's tasks have written."),

        Route::TaskList => new("Tasks.")
            .filters(&tasks::FILTERS)
            .answers::<Vec<Task>>(),
        Route::TaskInspect(_) => new("One task.").answers::<Task>(),
        Route::TaskLogs(_) => logs("What a task has written."),

        Route::NetworkList => new("Networks of the cluster, and of this node's engine.")
            .filters(&networks::FILTERS)
            .answers::<Vec<Network>>(),
        Route::NetworkCreate => new("Creates a network: in the cluster if its driver is overlay or its scope is swarm.")
            .takes::<NetworkCreate>()
            .status(StatusCode::CREATED)
            .answers::<NetworkCreated>(),
        Route::NetworkPrune => new("Removes networks that nobody uses.")
            .filters(&networks::PRUNE_FILTERS)
            .answers::<networks::Pruned>(),
        Route::NetworkInspect(_) => new("One network.")
            .flag("verbose", "With the services behind its addresses.")
            .word(
                "scope",
                &["swarm", "local"],
                "Only one of the cluster, or of the engine.",
            )
            .answers::<Network>(),
        Route::NetworkRemove(_) => new("Removes a network.").status(StatusCode::NO_CONTENT),
        Route::NetworkConnect(_) => {
            new("Connects a container to a network of the engine, or disconnects it.")
                .takes::<Value>()
        }

        Route::ConfigList => new("Configs.")
            .filters(&files::FILTERS)
            .answers::<Vec<Config>>(),
        Route::ConfigInspect(_) => new("One config.").answers::<Config>(),
        Route::ConfigCreate => new("Makes a config.").takes::<ConfigSpec>().creates(),
        Route::ConfigUpdate(_) => new("Changes a config's labels.")
            .version()
            .takes::<ConfigSpec>(),
        Route::ConfigRenew(_) => renew().takes::<ConfigSpec>(),
        Route::SecretList => new("Secrets, without what is in them.")
            .filters(&files::FILTERS)
            .answers::<Vec<Secret>>(),
        Route::SecretInspect(_) => new("One secret, without what is in it.").answers::<Secret>(),
        Route::SecretCreate => new("Makes a secret.").takes::<SecretSpec>().creates(),
        Route::SecretUpdate(_) => new("Changes a secret's labels.")
            .version()
            .takes::<SecretSpec>(),
        Route::SecretRenew(_) => renew().takes::<SecretSpec>(),
        Route::ConfigRemove(_) | Route::SecretRemove(_) => {
            new("Removes it, if no service has it.").status(StatusCode::NO_CONTENT)
        }

        Route::Engine | Route::Unknown => Operation::of_engine(),
    }
}

fn steer(verb: Verb) -> Operation {
    let new = Operation::new;
    match verb {
        Verb::Promote => new("Lets an update go on to its next step.").flag("full", "To its end."),
        Verb::Pause => new("Stops an update where it is."),
        Verb::Resume => new("Lets a paused update go on."),
        Verb::Rollback => new("Gives a service the spec of an earlier revision.")
            .number("revision", "Its number.")
            .required(),
        Verb::Restart => new("Replaces all tasks of a service, as an update does."),
        Verb::Stop => new("Ends a service's tasks and keeps the service."),
        Verb::Start => new("Gives a stopped service its tasks again."),
    }
}

fn renew() -> Operation {
    Operation::new(
        "Gives it another content under the same name, and to the services that have it.",
    )
    .version()
    .status(StatusCode::CREATED)
    .answers::<Renewed>()
}

fn logs(summary: &'static str) -> Operation {
    Operation::new(summary)
        .flag("stdout", "One of the two is needed.")
        .flag("stderr", "One of the two is needed.")
        .flag("follow", "And what they will write: the answer has no end.")
        .text("since", "From this time on, as in events.")
        .text("until", "Up to this time.")
        .text("tail", "So many of the last lines, or all.")
        .flag("timestamps", "With the time of each line.")
        .flag("details", "With who wrote each line.")
        .streams(LOGS)
}
