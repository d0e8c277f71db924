//! Every endpoint of the API: its method, path, minimum role, route and description.
//!
//! Routing, authorization and the OpenAPI document all read this table, and the first match wins.
//! An endpoint without a route is forwarded to the engine. So are most unlisted requests, which
//! require the admin role.

use super::endpoint::{BodyCheck, Endpoint, delete, get, head, post, put};
use super::object::{ObjectAction, ObjectKind};
use super::operation::{FILE, Operation, summary};
use super::service_action::Verb;
use super::volume_action::Verb as VolumeVerb;
use super::{Route, filters};
use crate::backup::{BACKUP_KEY_HEADER, Contents, Restored};
use crate::build::BuildEvent;
use crate::client::{Client, ClientCreate, ClientCreated};
use crate::destination::{
    ClusterRestore, Destination, DestinationCreate, DestinationUpdate, StoredBackup,
};
use crate::doctor::NodeReport;
use crate::drill::Drill;
use crate::http_route::{CertificateRenewal, RouteCa, RouteInfo};
use crate::image::{ImageHandover, ImageList, ImageRemoved, ImagesPruned};
use crate::import::ProjectOnNode;
use crate::load::LoadReport;
use crate::namespace::Namespace;
use crate::network::Pruned;
use crate::network_policy::NetworkPolicy;
use crate::oidc::{OidcInfo, OidcSet};
use crate::one_off::OneOffCommand;
use crate::page::{PageLinks, PageOpen};
use crate::planning::{DrainPlan, DryRun, Explanation};
use crate::protection::{BackupRestore, FailoverPlan, Requested, RestoreEvent, VolumeUpdate};
use crate::registry::{Registry, RegistryLogin};
use crate::release::{ReleaseCheck, ReleaseCreate, ReleaseCreated, StackRelease};
use crate::release_plan::{ReleasePlan, ReleaseRequest, StackStatus};
use crate::revision::Revision;
use crate::route_stats::RouteStats;
use crate::selector::SelectorService;
use crate::stack_restore::Snapshot;
use crate::token::{Token, TokenCreate};
use crate::upgrade::{DaemonHealth, UpgradeReport, UpgradeStep};
use crate::user::{UserCreate, UserInfo, UserUpdate};
use crate::volume::{Volume, VolumeList};
use crate::volume_archive::{ARCHIVE_TYPE, VolumeRestored};
use crate::webhook::{Webhook, WebhookCreate, WebhookTested};
use crate::{
    Config, Created, EngineVersion, Event, Network, NetworkCreate, NetworkCreated, Node, Renewed,
    RunStarted, Secret, Service, ServiceUpdated, Swarm, SwarmInit, SwarmJoin, Task, UnlockKey,
    audit,
};
use hyper::StatusCode;
use serde_json::Value;
use swarmr_spec::import::{ComposeProject, ImportStep};
use swarmr_spec::namespace::NamespaceSpec;
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::remote::ClientRole::{Admin, Operator, Viewer};
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::{ClusterSpec, ConfigSpec, NodeSpec, SecretSpec, ServiceSpec};

const VOLUME_SIZES: &str = "Queries the nodes for sizes, mount points and labels.";
const VERIFY: &str = "Also reads the stored data and checks it.";
const FAILOVER_NODE: &str = "The node whose replica is used. By default, the one with the newest.";
const FAILOVER_FORCE: &str = "Fails over even if the volume's node is ready and has the volume.";
const BACKUP_KEY: &str = "The backup's encryption key: SWMBAK-1-….";
const REGISTRY_AUTH: &str = "X-Registry-Auth";
const KEEP_IMAGE: &str = "Do not resolve the tag again in a forced update.";
const LOGIN: &str = "Credentials for the image's registry: a base64-encoded JSON AuthConfig.";
/// Content types of log streams.
const LOGS: &[&str] = &[
    "application/vnd.docker.multiplexed-stream",
    "application/vnd.docker.raw-stream",
];

pub(super) fn all() -> Vec<Endpoint> {
    let groups = [
        system,
        cluster,
        credentials,
        nodes,
        administration,
        services,
        named_objects,
        networks,
        files,
        containers,
        images,
        volumes,
        protection,
    ];
    groups.into_iter().flat_map(|group| group()).collect()
}

#[rustfmt::skip]
fn system() -> Vec<Endpoint> {
    vec![
        get("/_ping", Viewer).namespaced().to(|_| Route::Ping,
            || summary("Checks that the daemon is responding.").streams(&["text/plain"])),
        head("/_ping", Viewer).namespaced().to(|_| Route::Ping,
            || summary("Checks that the daemon is responding.").streams(&["text/plain"])),
        get("/version", Viewer).namespaced().to(|_| Route::Version,
            || summary("Returns the versions of swarmr and the engine.").returns::<EngineVersion>()),
        get("/info", Viewer).namespaced().to(|_| Route::Info,
            || summary("Returns the engine's system information and this node's cluster membership.")
                .returns::<Value>()),
        get("/events", Viewer).namespaced().to(|_| Route::Events,
            || summary("Streams cluster and container events, one JSON object per line.")
                .text("since", "Start time: a Unix timestamp, an RFC 3339 time, or a duration before now such as 10m.")
                .text("until", "End time. Without it, the stream stays open.")
                .flag("tasks", "Include task and alert events, which Docker does not have.")
                .filters(filters::EVENTS)
                .returns::<Event>()),
        get("/metrics", Viewer).to(|_| Route::Metrics,
            || summary("Returns node and cluster metrics in the Prometheus text format.")
                .flag("tasks", "Report resource usage per task instead of per service.")
                .streams(&["text/plain"])),
        get("/system/df", Viewer),
        post("/auth", Operator),
    ]
}

#[rustfmt::skip]
fn cluster() -> Vec<Endpoint> {
    vec![
        // Only admins see the join tokens.
        get("/swarm", Viewer).to(|_| Route::SwarmInspect,
            || summary("Returns the cluster. Join tokens are included only for admins.").returns::<Swarm>()),
        post("/swarm/init", Admin).to(|_| Route::SwarmInit,
            || summary("Initializes a new cluster on this node and returns the node's ID.")
                .accepts::<SwarmInit>()
                .returns::<String>()),
        post("/swarm/join", Admin).to(|_| Route::SwarmJoin,
            || summary("Joins a cluster.").accepts::<SwarmJoin>()),
        post("/swarm/leave", Admin).to(|_| Route::SwarmLeave,
            || summary("Leaves the cluster.")
                .flag("force", "Leave even if this is the last manager or the cluster would lose its quorum.")),
        post("/swarm/update", Admin).to(|_| Route::SwarmUpdate,
            || summary("Updates the cluster's settings.")
                .version()
                .flag("rotateWorkerToken", "Rotate the worker join token.")
                .flag("rotateManagerToken", "Rotate the manager join token.")
                .flag("rotateManagerUnlockKey", "Rotate the manager unlock key.")
                .flag("abortRootRotation", "Abort the root CA rotation and keep the old root.")
                .flag("emergencyRootRotation", "Rotate the root CA without waiting for unreachable nodes, for when its key may be compromised.")
                .accepts::<ClusterSpec>()),
        get("/swarm/unlockkey", Admin).to(|_| Route::SwarmUnlockKey,
            || summary("Returns the manager unlock key.").returns::<UnlockKey>()),
        post("/swarm/unlock", Admin).to(|_| Route::SwarmUnlock,
            || summary("Unlocks this manager.").accepts::<UnlockKey>()),
    ]
}

#[rustfmt::skip]
fn credentials() -> Vec<Endpoint> {
    vec![
        get("/swarmr/v1/clients", Admin).to(|_| Route::ClientList,
            || summary("Lists remote clients.").filters(filters::CLIENTS).returns::<Vec<Client>>()),
        post("/swarmr/v1/clients", Admin).to(|_| Route::ClientCreate,
            || summary("Creates a remote client and issues its certificate.")
                .accepts::<ClientCreate>()
                .status(StatusCode::CREATED)
                .returns::<ClientCreated>()),
        delete("/swarmr/v1/clients/{}", Admin).to(|it| Route::ClientRemove(it.name()),
            || summary("Removes a remote client and revokes its certificate.").status(StatusCode::NO_CONTENT)),
        get("/swarmr/v1/tokens", Admin).to(|_| Route::TokenList,
            || summary("Lists join tokens other than the standard worker and manager tokens.")
                .filters(filters::TOKENS)
                .returns::<Vec<Token>>()),
        post("/swarmr/v1/tokens", Admin).to(|_| Route::TokenCreate,
            || summary("Creates a join token with a limited lifetime or number of uses.")
                .accepts::<TokenCreate>()
                .status(StatusCode::CREATED)
                .returns::<Token>()),
        delete("/swarmr/v1/tokens/{}", Admin).to(|it| Route::TokenRemove(it.name()),
            || summary("Revokes a join token.").status(StatusCode::NO_CONTENT)),
        get("/swarmr/v1/registries", Admin).to(|_| Route::RegistryList,
            || summary("Lists the cluster's registry credentials, without passwords.")
                .filters(filters::REGISTRIES)
                .returns::<Vec<Registry>>()),
        post("/swarmr/v1/registries", Admin).to(|_| Route::RegistryLogin,
            || summary("Stores registry credentials that all nodes use for services without their own.")
                .accepts::<RegistryLogin>()),
        delete("/swarmr/v1/registries/{}", Admin).to(|it| Route::RegistryRemove(it.name()),
            || summary("Removes a registry's credentials.").status(StatusCode::NO_CONTENT)),
        get("/swarmr/v1/webhooks", Admin).to(|_| Route::WebhookList,
            || summary("Lists webhooks, without their secrets.").filters(filters::WEBHOOKS).returns::<Vec<Webhook>>()),
        post("/swarmr/v1/webhooks", Admin).to(|_| Route::WebhookCreate,
            || summary("Creates a webhook, which receives one request for each new event.")
                .accepts::<WebhookCreate>()
                .status(StatusCode::CREATED)),
        delete("/swarmr/v1/webhooks/{}", Admin).to(|it| Route::WebhookRemove(it.name()),
            || summary("Removes a webhook.").status(StatusCode::NO_CONTENT)),
        post("/swarmr/v1/webhooks/{}/test", Admin).to(|it| Route::WebhookTest(it.name()),
            || summary("Sends a test event to a webhook.").returns::<WebhookTested>()),
        get("/swarmr/v1/users", Admin).to(|_| Route::UserList,
            || summary("Lists the users of the web UI.").returns::<Vec<UserInfo>>()),
        post("/swarmr/v1/users/create", Admin).to(|_| Route::UserCreate,
            || summary("Creates a user, who can sign in to the web UI of any manager.")
                .accepts::<UserCreate>()
                .status(StatusCode::CREATED)),
        post("/swarmr/v1/users/{}/update", Admin).to(|it| Route::UserUpdate(it.name()),
            || summary("Changes a user's role, namespaces or password.").accepts::<UserUpdate>()),
        delete("/swarmr/v1/users/{}", Admin).to(|it| Route::UserRemove(it.name()),
            || summary("Removes a user and ends the user's sessions.").status(StatusCode::NO_CONTENT)),
        get("/swarmr/v1/oidc", Admin).to(|_| Route::OidcInspect,
            || summary("Returns the OpenID Connect provider, and who is signed in through it.").returns::<OidcInfo>()),
        post("/swarmr/v1/oidc", Admin).to(|_| Route::OidcSet,
            || summary("Sets the OpenID Connect provider, and the roles of its groups.").accepts::<OidcSet>()),
        delete("/swarmr/v1/oidc", Admin).to(|_| Route::OidcRemove,
            || summary("Removes the OpenID Connect provider, and ends its sessions.").status(StatusCode::NO_CONTENT)),
    ]
}

#[rustfmt::skip]
fn nodes() -> Vec<Endpoint> {
    vec![
        get("/nodes", Viewer).namespaced().to(|_| Route::NodeList,
            || summary("Lists nodes.").filters(filters::NODES).returns::<Vec<Node>>()),
        get("/nodes/{}", Viewer).namespaced().to(|it| Route::NodeInspect(it.name()),
            || summary("Returns a node.").returns::<Node>()),
        // Operators may change labels and availability, but nothing that selects managers.
        post("/nodes/{}/update", Operator).check(BodyCheck::Proposal).to(|it| Route::NodeUpdate(it.name()),
            || summary("Updates a node. The request must contain the complete spec.")
                .version()
                .text("drainTimeout", "Time allowed for tasks to move off a draining node, such as 5m.")
                .flag("force", "Stop the tasks of a draining node immediately.")
                .accepts::<NodeSpec>()),
        delete("/nodes/{}", Admin).to(|it| Route::NodeRemove(it.name()),
            || summary("Removes a node.").flag("force", "Remove the node even if it is not down.")),
        post("/swarmr/v1/nodes/{}/plan", Viewer).to(|it| Route::NodeDrainPlan(it.name()),
            || summary("Simulates draining a node (dry run).")
                .text("drainTimeout", "Time allowed for tasks to move off the node, such as 5m.")
                .flag("force", "Stop the tasks immediately.")
                .returns::<DrainPlan>()),
        post("/swarmr/v1/nodes/{}/lead", Admin).to(|it| Route::NodeLead(it.name()),
            || summary("Transfers the leadership to a manager.")),
        post("/swarmr/v1/nodes/{}/hand-over-images", Operator).to(|it| Route::NodeHandOverImages(it.name()),
            || summary("Copies the images that services need and that only this node has to other nodes. A worker accepts only the name \"self\".")
                .returns::<ImageHandover>()),
        post("/swarmr/v1/nodes/{}/upgrade", Admin).to(|it| Route::NodeUpgrade(it.name()),
            || summary("Performs one step of replacing a node's swarmr program.")
                .accepts::<UpgradeStep>()
                .returns::<UpgradeReport>()),
        post("/swarmr/v1/upgrade/artifacts/{}", Admin).to(|it| Route::UpgradeArtifact(it.name()),
            || summary("Stores a file with this digest, such as sha256:…, on this manager, which sends it to the nodes that prepare it.")
                .accepts_file()
                .returns::<Created>()),
        get("/swarmr/v1/upgrade/health", Admin).to(|_| Route::UpgradeHealth,
            || summary("Returns whether this node's daemon has started completely.").returns::<DaemonHealth>()),
    ]
}

#[rustfmt::skip]
fn administration() -> Vec<Endpoint> {
    vec![
        post("/swarmr/v1/backup", Admin).to(|_| Route::Backup,
            || summary("Returns a backup of the cluster state, encrypted with the given key.")
                .header(BACKUP_KEY_HEADER, BACKUP_KEY)
                .flag("stale", "Back up this manager's local state, which works without a quorum.")
                .streams(&[FILE])),
        post("/swarmr/v1/backup/check", Admin).to(|_| Route::BackupCheck,
            || summary("Verifies a backup and summarizes its contents.")
                .header(BACKUP_KEY_HEADER, BACKUP_KEY)
                .accepts_file()
                .returns::<Contents>()),
        post("/swarmr/v1/restore", Admin).to(|_| Route::Restore,
            || summary("Restores a cluster from a backup, with this node as its manager.")
                .header(BACKUP_KEY_HEADER, BACKUP_KEY)
                .text("listen-addr", "Listen address, as ADDRESS:PORT.")
                .text("advertise-addr", "Address advertised to other nodes.")
                .text("data-path-addr", "Address for overlay network traffic.")
                .text("instead-of", "The manager in the backup that this node replaces.")
                .accepts_file()
                .returns::<Restored>()),
        get("/swarmr/v1/operations/{}", Viewer).namespaced().to(|it| Route::Operation(it.name()),
            || summary("Returns the outcome of a write, by its Idempotency-Key or operation ID.")
                .returns::<audit::Operation>()),
        get("/swarmr/v1/audit", Admin).to(|_| Route::Audit,
            || summary("Lists the most recent audit records, oldest first.")
                .text("since", "Start time, in the same format as for events.")
                .text("until", "End time.")
                .text("by", "Only requests of this client or user.")
                .number("limit", "Maximum number of records: 100 by default, 0 for all.")
                .returns::<Vec<audit::AuditRecord>>()),
        get("/swarmr/v1/audit/check", Admin).to(|_| Route::AuditCheck,
            || summary("Verifies this manager's audit log against the replicated state.")
                .returns::<audit::AuditCheck>()),
        get("/swarmr/v1/status", Viewer).namespaced().to(|_| Route::Status,
            || summary("Returns the cluster's health, with problems and suggested fixes.")
                .returns::<crate::status::StatusReport>()),
        // Creates a login link for the web UI. The link cannot grant a higher role than the caller's.
        post("/swarmr/v1/page", Viewer).namespaced().to(|_| Route::PageOpen,
            || summary("Creates a single-use sign-in link for the web UI.")
                .accepts::<PageOpen>()
                .status(StatusCode::CREATED)
                .returns::<PageLinks>()),
        get("/swarmr/v1/load", Viewer).namespaced().to(|_| Route::Load,
            || summary("Returns the resource usage of nodes, services and tasks.")
                .flag("nodes", "Only the nodes, without services and tasks. The history is their sum.")
                .text("node", "Only this node and its tasks.")
                .text("service", "Only this service and its tasks.")
                .text("task", "Only this task.")
                .text("since", "Include the selected object's usage history from this time, at most one day ago. Same format as for events.")
                .text("step", "Interval between the history's samples, such as 30s or 5m. Rounded up to the resolution that nodes store.")
                .returns::<LoadReport>()),
        get("/swarmr/v1/openapi.json", Viewer).namespaced().to(|_| Route::OpenApi,
            || summary("Returns this OpenAPI description.").returns::<Value>()),
        post("/swarmr/v1/network/doctor", Operator).to(|_| Route::NetworkDoctor,
            || summary("Compares each node's network configuration with the desired state.")
                .flag("mend", "Repair any drift.")
                .returns::<Vec<NodeReport>>()),
    ]
}

#[rustfmt::skip]
fn services() -> Vec<Endpoint> {
    vec![
        get("/services", Viewer).namespaced().to(|_| Route::ServiceList,
            || summary("Lists services.")
                .filters(filters::SERVICES)
                .flag("status", "Include the counts of running and desired tasks.")
                .returns::<Vec<Service>>()),
        get("/services/{}", Viewer).namespaced().to(|it| Route::ServiceInspect(it.name()),
            || summary("Returns a service.")
                .flag("insertDefaults", "Fill unset fields with their default values.")
                .flag("settled", "Include `Swarmr.Convergence` and `Swarmr.Settled`, for clients that wait for the service.")
                .returns::<Service>()),
        get("/services/{}/logs", Viewer).namespaced().to(|it| Route::ServiceLogs(it.name()),
            || logs("Returns the logs of a service's tasks.")),
        post("/services/create", Operator).check(BodyCheck::Proposal).namespaced().to(|_| Route::ServiceCreate,
            || summary("Creates a service.")
                .header(REGISTRY_AUTH, LOGIN)
                .accepts::<ServiceSpec>()
                .status(StatusCode::CREATED)
                .returns::<Created>()),
        post("/services/{}/update", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ServiceUpdate(it.name()),
            || summary("Updates a service. The spec is replaced as a whole, so omitted fields are reset.")
                .version()
                .word("rollback", &["previous"], "Roll back to the previous spec.")
                .word("registryAuthFrom", &["spec", "previous-spec"], "Accepted for compatibility with Docker. The credentials of both specs are kept.")
                .flag("keepImage", KEEP_IMAGE)
                .header(REGISTRY_AUTH, LOGIN)
                .accepts::<ServiceSpec>()
                .returns::<ServiceUpdated>()),
        post("/services/{}/rebalance", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ServiceRebalance(it.name()),
            || summary("Rebalances a service's tasks evenly across the nodes, once.")),
        post("/services/{}/run", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ServiceRun(it.name()),
            || summary("Runs a job now.").status(StatusCode::CREATED).returns::<RunStarted>()),
        delete("/services/{}", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ServiceRemove(it.name()),
            || summary("Removes a service and its tasks.")),
        post("/swarmr/v1/services/{}/one-off", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ServiceOneOff(it.name()),
            || summary("Creates a job that runs a command in a new task of a service once it is started. Empty lines follow the response, and the job is removed when the client disconnects.")
                .accepts::<OneOffCommand>()
                .returns::<Created>()),
        get("/swarmr/v1/services/{}/revisions", Viewer).namespaced().to(|it| Route::ServiceRevisions(it.name()),
            || summary("Lists a service's revisions, newest first.").returns::<Vec<Revision>>()),
        get("/swarmr/v1/services/{}/revisions/{}", Viewer).namespaced().to(|it| Route::ServiceRevision(it.name(), it.name()),
            || summary("Returns a revision of a service, with its spec.").returns::<Revision>()),
        get("/swarmr/v1/stacks/{}", Viewer).namespaced().to(|it| Route::StackStatus(it.name()),
            || summary("Returns a stack's newest release, and whether the cluster can apply releases.").returns::<StackStatus>()),
        post("/swarmr/v1/stacks/{}/plan", Viewer).namespaced().to(|it| Route::StackPlan(it.name()),
            || summary("Returns what a deployment, rollback or restore of a stack would change.")
                .accepts::<ReleaseRequest>()
                .returns::<ReleasePlan>()),
        post("/swarmr/v1/stacks/{}/apply", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::StackApply(it.name()),
            || summary("Begins a deployment or rollback of a stack, which the cluster then finishes.")
                .accepts::<ReleaseRequest>()
                .status(StatusCode::CREATED)
                .returns::<ReleaseCreated>()),
        post("/swarmr/v1/stacks/{}/restore", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::StackRestore(it.name()),
            || summary("Begins to replace a stack's data with a snapshot, and returns the ID of that operation.")
                .accepts::<ReleaseRequest>()
                .returns::<Requested>()),
        get("/swarmr/v1/stacks/{}/snapshots", Viewer).namespaced().to(|it| Route::SnapshotList(it.name()),
            || summary("Lists the snapshots of a stack that its nodes keep, newest first.")
                .flag("stored", "Lists those in its volumes' destinations instead. Requires the operator role.")
                .text("destination", "Lists those in this destination instead. Requires the operator role.")
                .returns::<Vec<Snapshot>>()),
        post("/swarmr/v1/stacks/{}/snapshots", Operator).namespaced().to(|it| Route::SnapshotCreate(it.name()),
            || summary("Takes a snapshot of a stack's volumes, which their nodes keep.")
                .status(StatusCode::CREATED)
                .returns::<Snapshot>()),
        get("/swarmr/v1/stacks/{}/import", Operator).to(|it| Route::ImportSurvey(it.name()),
            || summary("Returns what each node has of the Docker Compose project with a stack's name.")
                .text("directory", "Also looks for this directory on the nodes. Requires the admin role.")
                .returns::<Vec<ProjectOnNode>>()),
        post("/swarmr/v1/stacks/{}/import", Admin).to(|it| Route::ImportStep(it.name()),
            || summary("Performs one step of importing that project on a node.")
                .text("node", "The project's node.")
                .required()
                .accepts::<ImportStep>()
                .returns::<ComposeProject>()),
        get("/swarmr/v1/stacks/{}/drill", Viewer).namespaced().to(|it| Route::DrillInspect(it.name()),
            || summary("Returns the progress and the last result of a stack's drills.").returns::<Drill>()),
        post("/swarmr/v1/stacks/{}/drill", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::DrillRequest(it.name()),
            || summary("Requests a drill, which restores a stack's backups in isolation and checks them.").returns::<Requested>()),
        post("/swarmr/v1/stacks/{}/maintenance", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::MaintenanceBegin(it.name()),
            || summary("Makes a stack's routes show the maintenance page.")),
        delete("/swarmr/v1/stacks/{}/maintenance", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::MaintenanceEnd(it.name()),
            || summary("Turns a stack's maintenance page off.")),
        get("/swarmr/v1/stacks/{}/releases", Viewer).namespaced().to(|it| Route::ReleaseList(it.name()),
            || summary("Lists a stack's releases, newest first.").returns::<Vec<StackRelease>>()),
        post("/swarmr/v1/stacks/{}/releases", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ReleaseCreate(it.name()),
            || summary("Records a stack's present objects as its next release.")
                .accepts::<ReleaseCreate>()
                .status(StatusCode::CREATED)
                .returns::<ReleaseCreated>()),
        get("/swarmr/v1/stacks/{}/releases/{}", Viewer).namespaced().to(|it| Route::ReleaseInspect(it.name(), it.name()),
            || summary("Returns a release of a stack, with its Compose files and specs.").returns::<StackRelease>()),
        post("/swarmr/v1/stacks/{}/releases/{}/finish", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ReleaseFinish(it.name(), it.name()),
            || summary("Stores the status of a release, if its tasks agree with what the client saw.")
                .flag("converged", "The client saw all services converge.")),
        get("/swarmr/v1/stacks/{}/releases/{}/check", Operator).namespaced().to(|it| Route::ReleaseCheck(it.name(), it.name()),
            || summary("Lists what keeps the caller from rolling a stack back to a release.").returns::<ReleaseCheck>()),
        get("/swarmr/v1/services/{}/explain", Viewer).namespaced().to(|it| Route::ServiceExplain(it.name()),
            || summary("Explains why a service's tasks are pending, and suggests fixes.").returns::<Explanation>()),
        post("/swarmr/v1/services/plan", Viewer).namespaced().to(|_| Route::ServicePlan(None),
            || summary("Simulates creating a service (dry run).").accepts::<ServiceSpec>().returns::<DryRun>()),
        post("/swarmr/v1/services/{}/plan", Viewer).namespaced().to(|it| Route::ServicePlan(Some(it.name())),
            || summary("Simulates updating a service (dry run).")
                .word("steer", &Verb::ALL.map(|(word, _)| word), "Simulate this action instead of a spec change.")
                .number("revision", "With steer=rollback: the revision to roll back to.")
                .flag("full", "With steer=promote: skip all remaining steps.")
                .flag("keepImage", KEEP_IMAGE)
                .word("rollback", &["previous"], "Roll back to the previous spec.")
                .accepts::<ServiceSpec>()
                .returns::<DryRun>()),
        // One rule and one label in the metrics cover all the actions that follow.
        post("/swarmr/v1/services/{}/{}", Operator).check(BodyCheck::Proposal).namespaced().without_route(),
        post("/swarmr/v1/services/{}/promote", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ServiceSteer(it.name(), Verb::Promote),
            || summary("Advances an update to its next step.").flag("full", "Skip all remaining steps.")),
        post("/swarmr/v1/services/{}/pause", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ServiceSteer(it.name(), Verb::Pause),
            || summary("Pauses an update.")),
        post("/swarmr/v1/services/{}/resume", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ServiceSteer(it.name(), Verb::Resume),
            || summary("Resumes a paused update.")),
        post("/swarmr/v1/services/{}/rollback", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ServiceSteer(it.name(), Verb::Rollback),
            || summary("Rolls a service back to an earlier revision.")
                .number("revision", "The revision number.")
                .required()),
        post("/swarmr/v1/services/{}/restart", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ServiceSteer(it.name(), Verb::Restart),
            || summary("Replaces all tasks of a service in a rolling update.")),
        post("/swarmr/v1/services/{}/stop", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ServiceSteer(it.name(), Verb::Stop),
            || summary("Stops a service's tasks without removing the service.")),
        post("/swarmr/v1/services/{}/start", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ServiceSteer(it.name(), Verb::Start),
            || summary("Starts a stopped service.")),
        get("/tasks", Viewer).namespaced().to(|_| Route::TaskList,
            || summary("Lists tasks.").filters(filters::TASKS).returns::<Vec<Task>>()),
        get("/tasks/{}", Viewer).namespaced().to(|it| Route::TaskInspect(it.name()),
            || summary("Returns a task.").returns::<Task>()),
        get("/tasks/{}/logs", Viewer).namespaced().to(|it| Route::TaskLogs(it.name()),
            || logs("Returns a task's logs.")),
        get("/swarmr/v1/logs", Viewer).namespaced().to(|_| Route::LogHistory,
            || logs("Returns the logs of a service or a stack, including those that nodes have retained of removed containers.")
                .text("service", "The service's ID or name, or the name of a removed service.")
                .text("stack", "The stack's name, instead of a service.")
                .text("revision", "Only the tasks of this revision of the service.")
                .text("grep", "Only the lines that match this regular expression.")),
        get("/swarmr/v1/routes", Viewer).namespaced().to(|_| Route::HttpRouteList,
            || summary("Lists HTTP routes with their backends and certificates.")
                .text("service", "Only the routes of this service.")
                .text("host", "Only the routes with exactly this host or wildcard.")
                .flag("traffic", "Query the nodes for request rates, latency and the problems of their proxies.")
                .returns::<Vec<RouteInfo>>()),
        get("/swarmr/v1/routes/stats", Viewer).namespaced().to(|_| Route::HttpRouteStats,
            || summary("Returns the requests of a host's routes over time, with their slowest and failing paths.")
                .text("host", "The routes' host or wildcard. Without it, no route matches.")
                .text("path", "Only the route with exactly this path.")
                .text("since", "The start of the period: a time, or a duration before now. Defaults to 24h, which is the most.")
                .returns::<RouteStats>()),
        get("/swarmr/v1/routes/ca", Viewer).namespaced().to(|_| Route::HttpRouteCa,
            || summary("Returns the CA that signs the certificates of private host names.").returns::<RouteCa>()),
        post("/swarmr/v1/routes/{}/renew", Admin).check(BodyCheck::Proposal).to(|it| Route::HttpRouteRenew(it.name()),
            || summary("Starts to replace a host's certificate and key. Its RenewAt changes once that is done.")
                .returns::<CertificateRenewal>()),
    ]
}

#[rustfmt::skip]
fn named_objects() -> Vec<Endpoint> {
    vec![
        get("/swarmr/v1/namespaces", Viewer).namespaced().to(|_| Route::Object(ObjectKind::Namespace, ObjectAction::List),
            || summary("Lists the namespaces, with their usage.").filters(filters::OBJECTS).returns::<Vec<Namespace>>()),
        get("/swarmr/v1/namespaces/{}", Viewer).namespaced().to(|it| Route::Object(ObjectKind::Namespace, ObjectAction::Inspect(it.name())),
            || summary("Returns a namespace, with its usage.").returns::<Namespace>()),
        post("/swarmr/v1/namespaces/create", Admin).to(|_| Route::Object(ObjectKind::Namespace, ObjectAction::Create),
            || summary("Creates a namespace.").accepts::<NamespaceSpec>().creates()),
        post("/swarmr/v1/namespaces/{}/update", Admin).to(|it| Route::Object(ObjectKind::Namespace, ObjectAction::Update(it.name())),
            || summary("Replaces a namespace's spec.").version().accepts::<NamespaceSpec>().returns::<Created>()),
        delete("/swarmr/v1/namespaces/{}", Admin).to(|it| Route::Object(ObjectKind::Namespace, ObjectAction::Remove(it.name())),
            || summary("Removes an empty namespace.").status(StatusCode::NO_CONTENT)),
        get("/swarmr/v1/selector-services", Viewer).namespaced().to(|_| Route::Object(ObjectKind::SelectorService, ObjectAction::List),
            || summary("Lists the selector services, with their members.")
                .filters(filters::OBJECTS)
                .returns::<Vec<SelectorService>>()),
        get("/swarmr/v1/selector-services/{}", Viewer).namespaced().to(|it| Route::Object(ObjectKind::SelectorService, ObjectAction::Inspect(it.name())),
            || summary("Returns a selector service, with its members.").returns::<SelectorService>()),
        post("/swarmr/v1/selector-services/create", Operator).check(BodyCheck::Proposal).namespaced().to(|_| Route::Object(ObjectKind::SelectorService, ObjectAction::Create),
            || summary("Creates a selector service.").accepts::<SelectorServiceSpec>().creates()),
        post("/swarmr/v1/selector-services/{}/update", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::Object(ObjectKind::SelectorService, ObjectAction::Update(it.name())),
            || summary("Replaces a selector service's spec.")
                .version()
                .accepts::<SelectorServiceSpec>()
                .returns::<Created>()),
        delete("/swarmr/v1/selector-services/{}", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::Object(ObjectKind::SelectorService, ObjectAction::Remove(it.name())),
            || summary("Removes a selector service.").status(StatusCode::NO_CONTENT)),
        get("/swarmr/v1/network-policies", Viewer).namespaced().to(|_| Route::Object(ObjectKind::NetworkPolicy, ObjectAction::List),
            || summary("Lists the network policies, with the services that they select.")
                .filters(filters::OBJECTS)
                .returns::<Vec<NetworkPolicy>>()),
        get("/swarmr/v1/network-policies/{}", Viewer).namespaced().to(|it| Route::Object(ObjectKind::NetworkPolicy, ObjectAction::Inspect(it.name())),
            || summary("Returns a network policy, with the services that it selects.").returns::<NetworkPolicy>()),
        post("/swarmr/v1/network-policies/create", Operator).check(BodyCheck::Proposal).namespaced().to(|_| Route::Object(ObjectKind::NetworkPolicy, ObjectAction::Create),
            || summary("Creates a network policy.").accepts::<NetworkPolicySpec>().creates()),
        post("/swarmr/v1/network-policies/{}/update", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::Object(ObjectKind::NetworkPolicy, ObjectAction::Update(it.name())),
            || summary("Replaces a network policy's spec.")
                .version()
                .accepts::<NetworkPolicySpec>()
                .returns::<Created>()),
        delete("/swarmr/v1/network-policies/{}", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::Object(ObjectKind::NetworkPolicy, ObjectAction::Remove(it.name())),
            || summary("Removes a network policy.").status(StatusCode::NO_CONTENT)),
    ]
}

#[rustfmt::skip]
fn networks() -> Vec<Endpoint> {
    vec![
        // The handlers additionally require the admin role for changes to the local engine's own
        // networks.
        get("/networks", Viewer).namespaced().to(|_| Route::NetworkList,
            || summary("Lists the networks of the cluster and of this node's engine.")
                .filters(filters::NETWORKS)
                .returns::<Vec<Network>>()),
        get("/networks/{}", Viewer).namespaced().to(|it| Route::NetworkInspect(it.name()),
            || summary("Returns a network.")
                .flag("verbose", "Include the services and tasks on the network.")
                .word("scope", &["swarm", "local"], "Match only a network of this scope.")
                .returns::<Network>()),
        post("/networks/create", Operator).check(BodyCheck::Proposal).namespaced().to(|_| Route::NetworkCreate,
            || summary("Creates a network: in the cluster if its driver is overlay or its scope is swarm.")
                .accepts::<NetworkCreate>()
                .status(StatusCode::CREATED)
                .returns::<NetworkCreated>()),
        post("/networks/prune", Operator).check(BodyCheck::Proposal).namespaced().to(|_| Route::NetworkPrune,
            || summary("Removes unused networks.").filters(filters::NETWORK_PRUNE).returns::<Pruned>()),
        delete("/networks/{}", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::NetworkRemove(it.name()),
            || summary("Removes a network.").status(StatusCode::NO_CONTENT)),
        post("/networks/{}/connect", Admin).to(|it| Route::NetworkConnect(it.name()),
            || summary("Connects a container to a cluster network or a local one, or disconnects it.")
                .accepts::<Value>()),
        post("/networks/{}/disconnect", Admin).to(|it| Route::NetworkConnect(it.name()),
            || summary("Connects a container to a cluster network or a local one, or disconnects it.")
                .accepts::<Value>()),
    ]
}

#[rustfmt::skip]
fn files() -> Vec<Endpoint> {
    vec![
        get("/configs", Viewer).namespaced().to(|_| Route::ConfigList,
            || summary("Lists configs.").filters(filters::FILES).returns::<Vec<Config>>()),
        get("/configs/{}", Viewer).namespaced().to(|it| Route::ConfigInspect(it.name()),
            || summary("Returns a config.").returns::<Config>()),
        post("/configs/create", Operator).check(BodyCheck::Proposal).namespaced().to(|_| Route::ConfigCreate,
            || summary("Creates a config.").accepts::<ConfigSpec>().creates()),
        post("/configs/{}/update", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ConfigUpdate(it.name()),
            || summary("Updates a config's labels.").version().accepts::<ConfigSpec>()),
        post("/swarmr/v1/configs/{}/renew", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ConfigRenew(it.name()),
            || renew().accepts::<ConfigSpec>()),
        delete("/configs/{}", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::ConfigRemove(it.name()),
            || summary("Removes a config or secret that no service uses.").status(StatusCode::NO_CONTENT)),
        // No response contains a secret's payload.
        get("/secrets", Viewer).namespaced().to(|_| Route::SecretList,
            || summary("Lists secrets, without their data.").filters(filters::FILES).returns::<Vec<Secret>>()),
        get("/secrets/{}", Viewer).namespaced().to(|it| Route::SecretInspect(it.name()),
            || summary("Returns a secret, without its data.").returns::<Secret>()),
        post("/secrets/create", Operator).check(BodyCheck::Proposal).namespaced().to(|_| Route::SecretCreate,
            || summary("Creates a secret.").accepts::<SecretSpec>().creates()),
        post("/secrets/{}/update", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::SecretUpdate(it.name()),
            || summary("Updates a secret's labels.").version().accepts::<SecretSpec>()),
        post("/swarmr/v1/secrets/{}/renew", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::SecretRenew(it.name()),
            || renew().accepts::<SecretSpec>()),
        delete("/secrets/{}", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::SecretRemove(it.name()),
            || summary("Removes a config or secret that no service uses.").status(StatusCode::NO_CONTENT)),
    ]
}

#[rustfmt::skip]
fn containers() -> Vec<Endpoint> {
    vec![
        get("/containers/json", Viewer).namespaced().to(|_| Route::ContainerList,
            || summary("Lists this node's containers and the task containers of all other nodes.")
                .flag("all", "Include containers that are not running.")
                .number("limit", "Return only this many of the most recent containers.")
                .flag("size", "Include container sizes.")
                .text("filters", "The engine's container filters, plus node.")
                .returns::<Vec<Value>>()),
        get("/containers/{}/json", Viewer).namespaced(),
        get("/containers/{}/logs", Viewer).namespaced(),
        get("/containers/{}/top", Viewer).check(BodyCheck::Processes).namespaced(),
        get("/containers/{}/stats", Viewer).namespaced(),
        get("/containers/{}/changes", Viewer),
        post("/containers/{}/wait", Viewer).namespaced(),
        get("/exec/{}/json", Viewer).namespaced(),
        post("/containers/create", Operator).check(BodyCheck::NewContainer),
        post("/containers/{}/start", Operator).check(BodyCheck::Container),
        post("/containers/{}/stop", Operator).check(BodyCheck::Container),
        post("/containers/{}/restart", Operator).check(BodyCheck::Container),
        post("/containers/{}/kill", Operator).check(BodyCheck::Container).namespaced(),
        post("/containers/{}/pause", Operator).check(BodyCheck::Container),
        post("/containers/{}/unpause", Operator).check(BodyCheck::Container),
        post("/containers/{}/resize", Operator).check(BodyCheck::Container).namespaced(),
        post("/containers/{}/attach", Operator).check(BodyCheck::Container).namespaced(),
        post("/containers/{}/exec", Operator).check(BodyCheck::Container).namespaced(),
        head("/containers/{}/archive", Operator).check(BodyCheck::Container).namespaced(),
        get("/containers/{}/archive", Operator).check(BodyCheck::Container).namespaced(),
        put("/containers/{}/archive", Operator).check(BodyCheck::Container).namespaced(),
        get("/containers/{}/export", Operator).check(BodyCheck::Container),
        delete("/containers/{}", Operator).check(BodyCheck::Container),
        post("/swarmr/v1/containers/{}/connect", Operator).check(BodyCheck::Container).namespaced().to(|it| Route::ContainerConnect(it.name()),
            || summary("Opens a connection to a container's port. Requires the header Upgrade: tcp.")
                .number("port", "The container's TCP port.")
                .required()
                .flag("loopback", "Try its loopback interface first. Default: true.")
                .status(StatusCode::SWITCHING_PROTOCOLS)),
        post("/exec/{}/start", Operator).check(BodyCheck::Exec).namespaced(),
        post("/exec/{}/resize", Operator).check(BodyCheck::Exec).namespaced(),
    ]
}

#[rustfmt::skip]
fn images() -> Vec<Endpoint> {
    vec![
        // These two make the node connect to a registry of the caller's choice.
        get("/distribution/{..}/json", Operator).namespaced().to(|it| Route::Distribution(it.name()),
            || summary("Resolves an image name to its digest and platforms.")
                .flag("warnings", "Return warnings here, not with the next write of a service.")
                .flag("strict", "Repeat the query after a passing error, and answer 424 instead of an older image of the registry.")
                .text("stack", "Resolve for a stack that can build the image itself, and so never to another stack's build.")
                .text("cached-for", "Ask no registry, and prefer the image that this stack runs to an older one on a node.")
                .header(REGISTRY_AUTH, LOGIN)
                .returns::<Value>()),
        get("/images/search", Operator),
        get("/images/json", Viewer),
        get("/images/{..}/json", Viewer),
        get("/images/{..}/history", Viewer),
        get("/images/get", Operator),
        get("/images/{..}/get", Operator),
        post("/images/create", Operator).check(BodyCheck::Image),
        post("/images/load", Operator).check(BodyCheck::Image),
        post("/images/prune", Operator),
        post("/images/{..}/push", Operator),
        post("/images/{..}/tag", Operator).check(BodyCheck::Image),
        delete("/images/{..}", Operator).check(BodyCheck::Image),
        get("/swarmr/v1/images", Viewer).to(|_| Route::ImageList,
            || summary("Lists the images of all nodes.").returns::<ImageList>()),
        post("/swarmr/v1/images/prune", Operator).to(|_| Route::ImagePrune,
            || summary("Removes the images that the cluster has brought to its nodes and no longer needs.")
                .flag("dry-run", "Only list the images that would be removed.")
                .returns::<ImagesPruned>()),
        delete("/swarmr/v1/images/{}", Operator).check(BodyCheck::Image).to(|it| Route::ImageRemove(it.name()),
            || summary("Removes an image from all nodes.").returns::<ImageRemoved>()),
        post("/swarmr/v1/builds", Operator).namespaced().to(|_| Route::Build,
            || summary("Builds an image on a node, and streams one event per line. The body is a line of JSON with the parameters, followed by the context as a tar archive.")
                .accepts_file()
                .returns::<BuildEvent>()),
        // A build's effects on its node cannot be determined from the request.
        post("/build", Admin),
    ]
}

#[rustfmt::skip]
fn volumes() -> Vec<Endpoint> {
    vec![
        get("/volumes", Viewer),
        get("/volumes/{}", Viewer),
        post("/volumes/create", Operator).check(BodyCheck::NewVolume),
        post("/volumes/prune", Operator).check(BodyCheck::Volume),
        delete("/volumes/{}", Operator).check(BodyCheck::Volume),
        get("/swarmr/v1/volumes", Viewer).namespaced().to(|_| Route::VolumeList,
            || summary("Lists the named volumes of all nodes.")
                .filters(filters::VOLUMES)
                .flag("size", VOLUME_SIZES)
                .returns::<VolumeList>()),
        get("/swarmr/v1/volumes/{}", Viewer).namespaced().to(|it| Route::VolumeInspect(it.name()),
            || summary("Returns a volume and its copies on all nodes.").flag("size", VOLUME_SIZES).returns::<Volume>()),
        delete("/swarmr/v1/volumes/{}", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeRemove(it.name()),
            || summary("Deletes a volume that no service uses. Its nodes keep the data for a while.")
                .text("node", "Only the copy on this node. By default, all copies.")
                .flag("purge", "Deletes the data immediately, with what is kept from earlier deletions of this name.")
                .status(StatusCode::NO_CONTENT)),
        post("/swarmr/v1/volumes/{}/bind", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeChange(it.name(), VolumeVerb::Bind),
            || summary("Binds a volume to a node without copying data.")
                .text("node", "The node. Required.")
                .flag("force", "Binds it even if that node lacks the data.")),
        post("/swarmr/v1/volumes/{}/release", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeChange(it.name(), VolumeVerb::Release),
            || summary("Releases a volume's binding and abandons its data, so that its tasks can start on an empty volume.")),
        post("/swarmr/v1/volumes/{}/move", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeChange(it.name(), VolumeVerb::Move),
            || summary("Starts moving a volume to another node. The volume's Move shows the progress.")
                .text("node", "The target. By default, the eligible node with the fewest volumes.")
                .flag("force", "Sets aside other data that the target has under this name. Requires node.")),
        post("/swarmr/v1/volumes/{}/cancel-move", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeChange(it.name(), VolumeVerb::CancelMove),
            || summary("Cancels a move. The volume stays on its node.")),
        post("/swarmr/v1/volumes/{}/backup", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeBackup(it.name()),
            || summary("Exports a volume as a tar archive. After a failure, the connection is aborted before the archive's end.")
                .text("node", "The node whose copy to read. By default the one that the volume is bound to.")
                .flag("stop", "Stops the services that use the volume, and starts them afterwards.")
                .flag("pause", "Pauses the containers that use the volume meanwhile.")
                .streams(&[ARCHIVE_TYPE])),
        post("/swarmr/v1/volumes/{}/restore", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeRestore(it.name()),
            || summary("Replaces a volume's content with a tar archive, completely or not at all. Creates a missing volume.")
                .text("node", "The node to restore on. By default the one that the volume is bound to.")
                .flag("stop", "Stops the services that use the volume, and starts them afterwards.")
                .flag("force", "Restore even if the volume is not empty.")
                .flag("only", "Restores it even if a task writes to other volumes too.")
                .text("timeout", "How long each service may take to start afterwards. By default, 10m.")
                .number("strip-components", "Removes this many folders from each path. Required if the archive has one top folder and no entry for its root.")
                .accepts_file()
                .returns::<VolumeRestored>()),
        post("/swarmr/v1/volumes/{}/undelete", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeUndelete(it.name()),
            || summary("Brings a deleted volume back, and binds it to its node.")
                .text("id", "The deleted volume. By default, the newest one of this name.")
                .flag("force", "Replaces a volume that has this name now.")),
        post("/swarmr/v1/volumes/{}/purge", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumePurge(it.name()),
            || summary("Deletes the data that nodes keep of a deleted volume.")
                .text("id", "Only this deleted volume. By default, all of this name.")
                .text("node", "Only those on this node.")
                .status(StatusCode::NO_CONTENT)),
        get("/swarmr/v1/volume-operations", Viewer).namespaced().to(|_| Route::VolumeOperationList,
            || summary("Lists the restores, moves, failovers and stopping backups that are in progress or have ended recently, newest first.")
                .text("stack", "Only those of this stack.")
                .flag("active", "Only those in progress.")
                .returns::<Vec<crate::operation::Operation>>()),
        post("/swarmr/v1/volume-operations", Operator).check(BodyCheck::Proposal).namespaced().to(|_| Route::VolumeOperationCreate,
            || summary("Starts an operation, which the cluster finishes. Returns null if there is nothing to do.")
                .accepts::<crate::operation::OperationCreate>()
                .returns::<Option<crate::operation::Operation>>()),
        get("/swarmr/v1/volume-operations/{}", Viewer).namespaced().to(|it| Route::VolumeOperationInspect(it.name()),
            || summary("Returns an operation. It has succeeded if its Phase is ended and it has no Error.")
                .returns::<crate::operation::Operation>()),
        post("/swarmr/v1/volume-operations/{}/cancel", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeOperationCancel(it.name()),
            || summary("Cancels an operation. The services that it has stopped start again.")),
        get("/swarmr/v1/coverage", Viewer).namespaced().to(|_| Route::Coverage,
            || summary("Lists the places that tasks write to, with their last backups and replicas.")
                .flag("images", "Also lists the images that no registry has, for which the nodes are asked.")
                .returns::<Vec<crate::coverage::Coverage>>()),
        get("/swarmr/v1/deleted-volumes", Viewer).namespaced().to(|_| Route::DeletedVolumeList,
            || summary("Lists the deleted volumes whose data nodes still keep, newest first.")
                .returns::<Vec<crate::volume::DeletedVolume>>()),
        get("/plugins", Viewer),
        get("/plugins/{..}/json", Viewer),
    ]
}

#[rustfmt::skip]
fn protection() -> Vec<Endpoint> {
    vec![
        get("/swarmr/v1/backup-destinations", Admin).to(|_| Route::DestinationList,
            || summary("Lists the backup destinations, without their credentials.").returns::<Vec<Destination>>()),
        post("/swarmr/v1/backup-destinations", Admin).to(|_| Route::DestinationCreate,
            || summary("Tests a backup destination, stores it, and starts a backup of the cluster's state to it.")
                .accepts::<DestinationCreate>()
                .status(StatusCode::CREATED)),
        post("/swarmr/v1/backup-destinations/{}/update", Admin).to(|it| Route::DestinationUpdate(it.name()),
            || summary("Tests new credentials for a backup destination, and stores them.").accepts::<DestinationUpdate>()),
        delete("/swarmr/v1/backup-destinations/{}", Admin).to(|it| Route::DestinationRemove(it.name()),
            || summary("Removes a backup destination that no policy uses. Its backups are not deleted.")
                .status(StatusCode::NO_CONTENT)),
        get("/swarmr/v1/backup-destinations/{}/backups", Admin).to(|it| Route::ClusterBackupList(it.name()),
            || summary("Lists the backups of the cluster's state at a destination, oldest first.")
                .returns::<Vec<StoredBackup>>()),
        post("/swarmr/v1/backup-destinations/{}/backups", Admin).to(|it| Route::ClusterBackupRun(it.name()),
            || summary("Starts a backup of the cluster's state. The destination's ClusterBackup shows the progress.")
                .flag("verify", VERIFY)
                .returns::<Requested>()),
        post("/swarmr/v1/restore-backup", Admin).to(|_| Route::RestoreFromLocation,
            || summary("Restores a cluster from a backup destination, with this node as its manager.")
                .accepts::<ClusterRestore>()
                .returns::<Restored>()),
        post("/swarmr/v1/volumes/{}/update", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeUpdate(it.name()),
            || summary("Sets a volume's own policies for replicas and backups.").accepts::<VolumeUpdate>()),
        post("/swarmr/v1/volumes/{}/sync", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeSync(it.name()),
            || summary("Starts to update a volume's replicas. The volume's Replication shows the progress.")
                .returns::<Requested>()),
        get("/swarmr/v1/volumes/{}/failover", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeFailoverPlan(it.name()),
            || summary("Returns what a failover would do and lose.")
                .text("node", FAILOVER_NODE)
                .flag("force", FAILOVER_FORCE)
                .returns::<FailoverPlan>()),
        post("/swarmr/v1/volumes/{}/failover", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeFailover(it.name()),
            || summary("Binds a volume to a replica. The writes since the replica's snapshot are lost.")
                .text("node", FAILOVER_NODE)
                .flag("force", FAILOVER_FORCE)
                .text("not-before", "Refuses a replica from before this time. Same format as for events.")
                .returns::<FailoverPlan>()),
        get("/swarmr/v1/volumes/{}/backups", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeBackupList(it.name()),
            || summary("Lists the backups of a volume, oldest first. The volume need not exist.")
                .text("destination", "By default, the one in the volume's policy, or the only one.")
                .returns::<Vec<StoredBackup>>()),
        post("/swarmr/v1/volumes/{}/backups", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeBackupRun(it.name()),
            || summary("Starts a backup of a volume to the destination in its policy. The volume's Backups shows the progress.")
                .text("with", "Other volumes, separated by commas, or * for all. Those of the same stack are backed up at the same instant.")
                .flag("verify", VERIFY)
                .returns::<Requested>()),
        post("/swarmr/v1/volumes/{}/restore-backup", Operator).check(BodyCheck::Proposal).namespaced().to(|it| Route::VolumeRestoreBackup(it.name()),
            || summary("Replaces a volume's content with a backup, completely or not at all. Streams the progress, one JSON object per line.")
                .accepts::<BackupRestore>()
                .returns::<RestoreEvent>()),
    ]
}

fn logs(text: &'static str) -> Operation {
    summary(text)
        .flag(
            "stdout",
            "Include standard output. At least one of stdout and stderr is required.",
        )
        .flag(
            "stderr",
            "Include standard error. At least one of stdout and stderr is required.",
        )
        .flag("follow", "Keep the stream open and send new lines.")
        .text("since", "Start time, in the same format as for events.")
        .text("until", "End time.")
        .text(
            "tail",
            "Number of lines to return from the end of the logs, or all.",
        )
        .flag("timestamps", "Prefix each line with its timestamp.")
        .flag(
            "details",
            "Prefix each line with the IDs of its node, service and task.",
        )
        .text("container", "The container of each task. By default, the main one.")
        .flag(
            "all-containers",
            "All containers of each task. The stream is multiplexed, and details include io.swarmr.container.",
        )
        .flag("previous", "The container that the last restart in place replaced.")
        .streams(LOGS)
}

fn renew() -> Operation {
    summary(
        "Replaces the data of a config or secret under the same name, and updates the services that use it.",
    )
    .version()
    .status(StatusCode::CREATED)
    .returns::<Renewed>()
}
