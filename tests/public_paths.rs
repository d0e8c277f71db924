//! Names the public paths of the three crates at format level 2, so that moving or renaming one fails to compile.
//!
//! Do not remove a name. Re-export an item that moves, and keep an alias for one that is renamed. Generic
//! methods and methods that macros define are not listed.

macro_rules! imports {
    ($($parent:path: $($name:ident)*;)*) => {$(
        #[allow(unused_imports, deprecated)]
        const _: () = {
            use $parent as parent;
            use parent::{$($name),*};
        };
    )*};
}

macro_rules! associated {
    ($($parent:path: $($name:ident)*;)*) => {$(
        #[allow(deprecated)]
        const _: fn() = || {
            $(let _ = <$parent>::$name;)*
        };
    )*};
}

// The items of each module.
imports! {
    swarmr: ;
    swarmr::import: Fate Item Kind Move Note Plan Swarm Task Wishes chosen is_parked moves parked plan unparked;
    swarmr::spec: Autopilot Availability ClientId ClusterId ClusterSpec ConfigId ConfigSpec Constraint ContainerSpec
        Digest FailureAction Mode Nanos NetworkId NetworkSpec NodeId NodeSpec OperationId RequestId RestartPolicy Role
        Schedule SecretId SecretSpec ServiceId ServiceSpec TaskId TaskSpec Timestamp TokenId UnlockKey UpdateOrder
        UpdatePolicy;
    swarmr::spec::autopilot: Autopilot;
    swarmr::spec::by_id: ById IdHasher;
    swarmr::spec::cluster: CaConfig ClusterSpec Dispatcher EncryptionConfig Orchestration;
    swarmr::spec::config: ConfigSpec Payload Templating;
    swarmr::spec::constraint: Constraint NodeFacts ParseConstraintError;
    swarmr::spec::container: ContainerSpec DnsConfig Healthcheck Mount Ulimit;
    swarmr::spec::device: Device DeviceKind DeviceMapping DeviceRequest;
    swarmr::spec::difference: differences;
    swarmr::spec::digest: Digest ParseDigestError;
    swarmr::spec::extension: AffinityRule Autoscale Backoff Bounds Connections DeviceRate DeviceWeight Extension
        HostConfig Measure MetricTarget MetricsEndpoint PortBinding PortExtension ProxyProtocol Rebalance
        RestartExtension RollingExtension ScheduledBounds Step StepSize Strategy Strength overlap;
    swarmr::spec::extension::dependency: Condition Dependency;
    swarmr::spec::extension::init: InitContainer;
    swarmr::spec::file: FileId FileKind FileReference;
    swarmr::spec::generic: DiscreteResource GenericResource NamedResource environment;
    swarmr::spec::id: ClientId ClusterId ConfigId Family ID_LENGTH Ids NetworkId NodeId OperationId ParseIdError
        RequestId SecretId ServiceId TaskId TokenId;
    swarmr::spec::image: ReferenceError check_reference digest familiar pinned registry;
    swarmr::spec::network: Ipam IpamConfig NetworkSpec ParseSubnetError Subnet TUNNEL_PORT is_nodes_own;
    swarmr::spec::node: Availability NodeSpec Role;
    swarmr::spec::nullable: is_default is_trivial nullable;
    swarmr::spec::operation: MAX_KEY_BYTES;
    swarmr::spec::parse: FileReference ParseError PortAsked PortToRemove Ports PortsToRemove affinity autoscale
        autoscale_schedule bytes capability count cpus device device_kind driver_opt duration fields file_reference
        generic_resource gpus host is_permissions key_value microseconds mount network node_resource of_block_device
        placement_preference port ports_to_remove ratio scale seccomp_file sysctl truth ulimit words;
    swarmr::spec::policy: FailureAction RestartCondition RestartPolicy UpdateConfig UpdateOrder UpdatePolicy;
    swarmr::spec::remote: ClientRole ClusterExtension RemoteApi is_host validate_client_name;
    swarmr::spec::schedule: Clock ClockError Concurrency Cron CronError Schedule;
    swarmr::spec::secret: SecretPayload SecretSpec;
    swarmr::spec::service: EndpointMode EndpointSpec GlobalMode Labels LogDriver Mode NetworkAttachmentConfig Placement
        PlacementPreference Platform PortConfig Protocol PublishMode Replicated ReplicatedJob ResourceRequirements
        Resources ServiceSpec SpreadOver TaskSpec;
    swarmr::spec::subnet6: ParseSubnet6Error Subnet6;
    swarmr::spec::template: Ask FileTemplateError TemplateError TemplateFields check_file expand expand_file;
    swarmr::spec::time: Nanos Timestamp;
    swarmr::spec::topology: Topology;
    swarmr::spec::unlock_key: UnlockKey UnlockKeyError;
    swarmr::spec::validate: MAX_CONFIG_BYTES MAX_NANO_CPUS MAX_REPLICAS MIN_MEMORY_BYTES MIN_NANO_CPUS Problem
        SECRET_BYTES_LIMIT validate validate_config validate_network validate_node validate_secret;
    swarmr::stack: Content Files Finding Folder IMAGE NAMESPACE Outcome Request Stack StackFile StackNetwork Variables
        compose convert filled same stack_name;
    swarmr::state: Alert Change Client Cluster Command Config Difference File FileSpec FindError Job Level Login Meta
        Named Network Node Op Origin Record Registry Rejected Reply Secret Service State Table Task Touched Trail Usage
        Webhook;
    swarmr::state::alert: Alert AlertKey Severity;
    swarmr::state::assignment: AssignedDevice AssignedFile AssignedLogin AssignedNetwork AssignedSpec AssignedTask
        Assignment ManagerAddr NetworkEndpoint NetworkService Peer PublishedPort ServicePort Stamp Want;
    swarmr::state::audit: Examination examine last_number line records;
    swarmr::state::certificate: AssignedTrust NodeCertificate RETURN_WITHIN Revocation USUAL_LIFE;
    swarmr::state::check: Violation check check_slots;
    swarmr::state::claims: Ask ClaimedDevice Claims Shortage Taken;
    swarmr::state::client: Client;
    swarmr::state::cluster: Authority Cluster FormerManager JoinTokens;
    swarmr::state::codec: DecodeError decode encode;
    swarmr::state::command: AddNode Change Command InitCluster NewTask NodeObservation Op RaiseLevel Recovery Reply
        ServiceChange ServiceScaling Steer TaskReport;
    swarmr::state::condition: Condition Room Scarce Shortage;
    swarmr::state::container: ContainerId;
    swarmr::state::dependency: Standing Unmet;
    swarmr::state::fence: ENDED_AFTER FENCED_AFTER PATIENCE;
    swarmr::state::files: Config File FileSpec Secret;
    swarmr::state::job: Cause End Job Omission Outcome Record Run Why completed_by_run records_kept;
    swarmr::state::level: Level NotUnderstood Release;
    swarmr::state::login: Login Logins registries;
    swarmr::state::members: ClusterMember ClusterMembers;
    swarmr::state::network: Held Holder Network;
    swarmr::state::node: Node NodeDescription NodeState NodeStatus RaftMember Shutdown;
    swarmr::state::object: Meta;
    swarmr::state::origin: Origin Refusal;
    swarmr::state::rare: Rare Usual;
    swarmr::state::record: Link Record;
    swarmr::state::registry: Credential Registry;
    swarmr::state::rejected: Kind Rejected;
    swarmr::state::revision: Revision RevisionCause;
    swarmr::state::room: NoRoom;
    swarmr::state::rotation: FormerRoot NextRoot RootChange Rotation;
    swarmr::state::scaling: Peak ScaleStep Scaling;
    swarmr::state::service: Endpoint Hold Previous Rollout RolloutState Service;
    swarmr::state::snapshot: ;
    swarmr::state::stay: Stay;
    swarmr::state::task: Attachment ContainerStatus CrashLoop DesiredState Fence Gate NodeRejection Restarts Slot Task
        TaskState TaskStatus Waiting;
    swarmr::state::text: Text;
    swarmr::state::token: JoinToken;
    swarmr::state::trail: Entry Trail;
    swarmr::state::tunnel: AssignedTunnel ParseKeyError TunnelEnd TunnelKey TunnelPeer next_address range;
    swarmr::state::usage: Reserved Usage;
    swarmr::state::webhook: Delivered Webhook WebhookWant;
    swarmr::access: Denied Look Rule exec new_container new_volume present_container proposal query rule rules service;
    swarmr::access::nodes: Certified Known NotPermitted Rank Request Rule TABLE Told Whose least own_address
        own_description own_reports;
    swarmr::backup: Backup BackupError BackupKey Contents InvalidKey SALT_BYTES SealedError;
    swarmr::message: ADMIT ANSWER_BYTES_MAX CONTROL ENGINE FRAME_BYTES_MAX GOSSIP IMAGE JOIN PATH RAFT RETURN SESSION;
    swarmr::message::control: Answer Ask Found;
    swarmr::message::engine: Errand;
    swarmr::message::examination: Drift Examination Mended;
    swarmr::message::image: Answer Ask Found HeldImage ImageContents ImageLayer LayerOffer PIECE_BYTES;
    swarmr::message::join: AdmitReply AdmitRequest Grant JoinReply JoinRequest ReturnReply ReturnRequest;
    swarmr::message::load: DETAILED_S DiskLoad HistoryWant LoadHistory Loads NodeLoad REMEMBERED_S STEPS_MAX Subject
        TaskLoad Usage WINDOW_S finite_sum;
    swarmr::message::session: ToAgent ToManager;
    swarmr::plan: Advice Agenda Explanation Figures Fix Measured Need Obstacle Outlook Plan Rehearsal Remedy Restraint
        Stage Step Verdict Voters Wait WaitingTasks autoscale choose_managers explain rehearse waits wake;
    swarmr::agent: Agent AgentConfig Archive Counters Deadlines Docker EngineState FakeNetworkDriver FakeRuntime Hearsay
        ImageEngine ImageSharing ImageView Inventory NetDriver NetworkDriver NetworkWants Paths Runtime RuntimeError
        SEALED Silence StoreError Taken Underlay Vault bridge_name clear_memory engine_name remove_everything
        to_be_told;
    swarmr::agent::container: ContainerError ContainerNetwork ContainerWant HostPort Networking Swap;
    swarmr::agent::devices: ;
    swarmr::agent::fake: Delays FakeRuntime;
    swarmr::agent::net_driver: NetDriver;
    swarmr::agent::network: Comparison Concern FakeNetworkDriver Figures NetworkDriver NetworkError NetworkProblem
        NetworkWants;
    swarmr::agent::runtime: ContainerView EngineNetwork EngineNetworkWant EventKind Health LABEL_CLUSTER LABEL_NETWORK
        LABEL_TASK ListedContainer ListenedPorts Phase PullPolicy Runtime RuntimeError RuntimeEvent;
    swarmr::agent::wants: Paths Underlay wants;
    swarmr::api: ALERT_KINDS AlertKind Body Control EngineAddress EngineProxy Front Invitation Measured
        ParseEngineAddressError Visit fetch load_history_of load_of serve status_report;
    swarmr::api::client: Client ClientError Identity REQUEST_ID_HEADER Streamed Upgraded filters target;
    swarmr::api::control: Consensus Control Duplex InitRequest JoinRequest Lag LifecycleError Pipe ProposeError
        RestoreRequest Standing StatusNode StatusProblem StatusReport Unavailable;
    swarmr::api::figures: Figures GossipFigures ManagerFigures TaskFigures;
    swarmr::api::openapi: document;
    swarmr::api::wire: AGE_HEADER Actor Config Created EngineVersion ErrorBody ErrorCode Event IDEMPOTENCY_KEY JobStatus
        JoinTokens Meta Network NetworkCreate NetworkCreated Node OPERATION_HEADER Renewed RunStarted STALE_HEADER
        Secret Service ServiceUpdated Swarm SwarmInfo SwarmInit SwarmJoin Task TlsInfo UnlockKey Version host_of;
    swarmr::api::wire::attachment: AttachedNetwork AttachedSpec Driver IpamOptions render;
    swarmr::api::wire::audit: AuditCheck AuditRecord Operation Outcome operation;
    swarmr::api::wire::backup: BACKUP_KEY_HEADER BackupKey Contents Restored;
    swarmr::api::wire::certificate: expires_at issuer_and_key;
    swarmr::api::wire::client: Client ClientCreate ClientCreated render;
    swarmr::api::wire::cluster: JoinTokens Swarm SwarmInit SwarmJoin TlsInfo UnlockKey render render_with_tokens;
    swarmr::api::wire::doctor: Examination NodeReport;
    swarmr::api::wire::error: ErrorBody ErrorCode;
    swarmr::api::wire::event: Actor Event;
    swarmr::api::wire::file: Config FileExtension Renewed Secret ShownSecretSpec config secret;
    swarmr::api::wire::image: Image ImageList ImageRemoved NodeError;
    swarmr::api::wire::info: RemoteManager SwarmInfo render;
    swarmr::api::wire::job: JobIteration JobRun JobStatus RunCause RunStarted RunState render runs;
    swarmr::api::wire::load: DiskLoad LoadHistory LoadReport NodeLoad NodeUsage ServiceUsage TaskUsage Usage;
    swarmr::api::wire::network: ConfigFrom EndpointResource IpamConfig Network NetworkCreate NetworkCreated NetworkIpam
        Peer ServiceInfo TaskInfo VNI_OPTION render render_whole;
    swarmr::api::wire::node: Beyond Certificate Description Drain EngineDescription Leaving ManagerStatus Node
        NodeResources Plugin Reachability Release Status render;
    swarmr::api::wire::page: PageLinks PageOpen;
    swarmr::api::wire::planning: Explanation NodeVerdict Obstacle Rehearsal Step StillWaiting WaitingTasks;
    swarmr::api::wire::registry: Registry RegistryLogin render;
    swarmr::api::wire::revision: Revision list one;
    swarmr::api::wire::service: Endpoint HoldWord Service ServiceStatus ServiceUpdated Standing UpdateStatus VirtualIp
        arrived insert_defaults render status;
    swarmr::api::wire::task: ContainerStatus DesiredState NetworkAttachment PortStatus Task TaskStatus name render;
    swarmr::api::wire::token: Token TokenCreate render;
    swarmr::api::wire::trust: Roots;
    swarmr::api::wire::version: Component EngineVersion Platform;
    swarmr::api::wire::webhook: Webhook WebhookCreate WebhookTested render;
    swarmr::cli: ClientCommand DaemonArgs DataplaneArgs Parsed parse run;
    swarmr::clock: Clock SystemClock timestamp;
    swarmr::credential: AuthConfig ask_helper server;
    swarmr::daemon: DaemonOptions LogFormat run saved_identity;
    swarmr::daemon::dataplane: DataplaneOptions run;
    swarmr::daemon::planning: explain rehearse scaling;
    swarmr::manager: ;
    swarmr::metrics: Distribution Histogram Kind METRICS Metric Of Page;
    swarmr::metrics::table: Kind METRICS Metric Of NODES SERVICES SERVICE_TASKS_WANTED SERVICE_TASKS_RUNNING TASKS
        TASKS_WAITING ROLLOUTS ALERT BACKUP RAFT_LEADER RAFT_TERM RAFT_VOTERS RAFT_INDEX RAFT_PROPOSAL
        RAFT_PROPOSALS_FAILED RAFT_FLUSH RAFT_LOG_WRITTEN SCHEDULER_STAGE SCHEDULER_CHANGES BUILD API_REQUESTS
        API_REQUEST DNS_QUESTIONS NETWORK_BACKENDS NETWORK_CHANGES NETWORK_MENDED TUNNEL_PEERS TUNNEL_BYTES
        GOSSIP_MEMBERS GOSSIP_FALSE_ALARMS NODE_CORES NODE_CORES_USED NODE_MEMORY NODE_MEMORY_USED NODE_DISK
        NODE_DISK_USED NODE_TRAFFIC TASK_COUNT TASK_CORES_USED TASK_MEMORY_USED TASK_TRAFFIC TASK_CONNECTIONS;
    swarmr::page: Page;
    swarmr::post: NoTarget PostError Target;
    swarmr_raft: Applied CallKind Config ERA Former InitializeError LogStats MAX_PROPOSAL_BYTES Machine Member MemberId
        MembershipError Peer Position ProposeError Raft ReadError Role Seal Sealing StartError Status Timing Transport
        TransportError Unopened WaitError member_of plant salvage;
    swarmr_net: in_words;
    swarmr_net::balance: Addresses BalanceWant Balanced ConntrackError Firewall FirewallError Flows HeldSocket
        HoldProblem Holder Holds NftError Obstruction Outcome PortBinding Protocol ProxyProtocol PublishedWant RelayWant
        SleepWant Tables Unanswered VipWant callers;
    swarmr_net::datapath: Carried Closed Comparison DataPath Drift Figures Mended Part Problem StartError Want;
    swarmr_net::dataplane: Launch Plane Remote RemoteError ServeError serve;
    swarmr_net::dns: Answer Answered DnsError DnsNetwork DnsServer Index Kind ListenProblem Served Table;
    swarmr_net::fence: FenceWant Moment;
    swarmr_net::gossip: Change DATAGRAM_BYTES Event Fact FactKey Gossip Life MOST_FACTS NodeId Output Phase Reason
        Roster Standing TaskId Time Timing TooManyFacts;
    swarmr_net::identity: BACKDATE Ca CaError CertificateError ClientCertificate IdentityError IssueError KeyError
        NameError NodeIdentity NodeKey PeerIdentity Role SuccessionError Token TokenError fingerprint random_id
        requested_key root_ends server_name;
    swarmr_net::inside: Inside;
    swarmr_net::membership: Absence Member Members Membership Settings Told View;
    swarmr_net::overlay: BridgeHave Have Mac NetlinkError NetworkWant Overlay OverlayProblem OverlayWant PeerWant Plan
        Range RemoteWant Step Subnet Subnet6 Subnet6Error SubnetError TunnelHave diff has_ipv6 mac_of prepare_ipv6
        tunnel_name;
    swarmr_net::quic: Access Address BindError CallError Connection ConnectionLost Credentials DatagramError DialError
        Door DoorStats Duplex FrameError FramedReceiver FramedSender FramedStream Limits Peer Pool PoolOptions
        RecvStream Refusal RefusalCode Router SendStream Sent ServeError be_measured call measure_path serve_calls;
    swarmr_net::tls: Guest Predecessor Reception Stream Visitor VisitorError call_outside;
    swarmr_net::tunnel: DEVICE KernelTunnel KeyError PrivateKey PublicKey Traffic Tunnel TunnelError TunnelPeer
        TunnelWant;
}

// The variants of each enum.
imports! {
    swarmr::import::Fate: Made Stays LeftOut Lacks;
    swarmr::import::Kind: Network Config Secret Node Service;
    swarmr::import::Note: Changed Dropped Mind;
    swarmr::spec::Availability: Active Pause Drain;
    swarmr::spec::Role: Worker Manager;
    swarmr::spec::FailureAction: Pause Continue Rollback;
    swarmr::spec::UpdateOrder: StopFirst StartFirst;
    swarmr::spec::Mode: Replicated Global ReplicatedJob GlobalJob;
    swarmr::spec::constraint::ParseConstraintError: NoOperator Key Value;
    swarmr::spec::extension::Rebalance: Off Auto;
    swarmr::spec::extension::Strategy: Spread Binpack;
    swarmr::spec::extension::Strength: Required Preferred;
    swarmr::spec::extension::Measure: Cpu Memory Requests Metric;
    swarmr::spec::extension::ProxyProtocol: V1 V2;
    swarmr::spec::extension::StepSize: Percent Slots;
    swarmr::spec::extension::dependency::Condition: Started Healthy Completed;
    swarmr::spec::file::FileId: Secret Config;
    swarmr::spec::file::FileKind: Secret Config;
    swarmr::spec::generic::GenericResource: Named Discrete;
    swarmr::spec::image::ReferenceError: Empty UpperCase Name Tag Digest TooLong;
    swarmr::spec::policy::RestartCondition: None OnFailure Any;
    swarmr::spec::remote::ClientRole: Viewer Operator Admin;
    swarmr::spec::schedule::Concurrency: Allow Forbid Replace;
    swarmr::spec::schedule::ClockError: Cron Zone;
    swarmr::spec::schedule::CronError: Count Word Part Never;
    swarmr::spec::service::EndpointMode: Vip Dnsrr;
    swarmr::spec::service::Protocol: Tcp Udp Sctp;
    swarmr::spec::service::PublishMode: Ingress Host;
    swarmr::spec::template::Ask: Env Secret Config;
    swarmr::spec::template::TemplateError: Unclosed Unknown TooLong;
    swarmr::spec::template::FileTemplateError: Unknown TooLong;
    swarmr::spec::topology::Topology: Id Hostname NodeLabel EngineLabel;
    swarmr::spec::unlock_key::UnlockKeyError: Prefix Length Character;
    swarmr::stack::Outcome: Wants Made Refused;
    swarmr::stack::Content: Bytes Missing Unreadable;
    swarmr::state::Change: CreateTask ReplaceTask Assign SetDesired SetState SetWaiting DeleteTask SetRollout SetJob
        EndRebalance RollBack;
    swarmr::state::Op: InitCluster UpdateCluster AddNode UpdateNode RemoveNode ObserveNodes NodeFenced SetMember
        CreateService UpdateService RemoveService RunJob CreateNetwork RemoveNetwork CreateConfig UpdateConfig
        RemoveConfig RenewConfig CreateSecret UpdateSecret RemoveSecret RenewSecret CreateClient RemoveClient
        SteerService Rebalance Report Plan Recover FormerManagerTold ChangeRoot EndRotation CreateToken RemoveToken
        AddNodeByToken SetRegistry RemoveRegistry RaiseLevel NoteRefusals ScaleServices ChangeAlerts NoteBackup
        CreateWebhook RemoveWebhook NoteDeliveries NodeShutsDown;
    swarmr::state::Reply: Done Written Planned Rejected;
    swarmr::state::FindError: NotFound Ambiguous;
    swarmr::state::Rejected: NoCluster ClusterExists NotFound NameTaken Stale InUse FileInUse PortTaken PortsExhausted
        SubnetOverlaps Subnet6Overlaps PoolExhausted AddressesExhausted LastManager StillManager NodeNotDown
        NodeNotFenced NoPreviousSpec NotNow NoSuchRevision NotAJob RunGoesOn Unchangeable Immutable Invalid
        DependencyCircle OldTerm IngressPresent TokenSpent LevelTooLow ManagerTooOld KeyInUse DoneBefore Denied;
    swarmr::state::alert::Severity: Info Warning Critical;
    swarmr::state::assignment::Want: Ready Running Draining Stopped Removed;
    swarmr::state::claims::Shortage: Generic Named Devices Device;
    swarmr::state::codec::DecodeError: Empty Version Malformed;
    swarmr::state::command::ServiceChange: Spec RollBack;
    swarmr::state::command::Steer: Promote Pause Resume RollBackTo Restart Stop Start;
    swarmr::state::condition::Scarce: Bytes Files;
    swarmr::state::dependency::Standing: Missing Updating Tasks;
    swarmr::state::job::Record: Run Omission;
    swarmr::state::job::Cause: Created Updated Due Requested;
    swarmr::state::job::Outcome: Completed Failed Replaced;
    swarmr::state::job::Why: Overlap TooMany Missed;
    swarmr::state::network::Holder: Gateway Service Task Reserved;
    swarmr::state::node::NodeState: Unknown Ready Down;
    swarmr::state::registry::Credential: Login Helper;
    swarmr::state::rejected::Kind: Cluster Node Service Task Network Config Secret Client Token Registry Webhook;
    swarmr::state::revision::RevisionCause: Created Updated RolledBack RolledBackByItself;
    swarmr::state::rotation::RootChange: Replace Supplant Keep;
    swarmr::state::service::Hold: Promotion User Failure Deadline;
    swarmr::state::service::RolloutState: Updating Paused Completed RollbackStarted RollbackPaused RollbackCompleted;
    swarmr::state::stay::Stay: NowhereElse Turn Down Delay Successor Last;
    swarmr::state::task::Slot: Replica Node Completion RunOnNode;
    swarmr::state::task::DesiredState: Ready Running Shutdown Remove;
    swarmr::state::task::TaskState: New Pending Assigned Accepted Preparing Ready Starting Running Complete Shutdown
        Failed Rejected Orphaned;
    swarmr::state::task::Waiting: NoSuitableNode RestartDelay Predecessor AddressesExhausted Dependency Leaving
        CrashLoop Fence;
    swarmr::state::task::NodeRejection: NotAvailable InsufficientResources DeviceUnavailable MissingPlugin
        ConstraintNotSatisfied UnsupportedPlatform HostPortInUse MaxReplicasPerNode AffinityNotSatisfied AntiAffinity;
    swarmr::access::Look: Nothing Proposal Container Exec NewContainer NewVolume;
    swarmr::access::nodes::Rank: Stranger Member Voter Manager;
    swarmr::access::nodes::Whose: Own Any;
    swarmr::backup::BackupError: Sealed Unreadable Empty;
    swarmr::backup::SealedError: NotABackup WrongKey Damaged Library;
    swarmr::message::control::Ask: Ping Propose Renew PrepareMember IsMember Leave Superseded HandOver Examine Images
        RemoveImage Missing PrepareLevel ProposeFor Start FindMe HasTwin ShutDown;
    swarmr::message::control::Answer: Done Proposed Prepared Member Examined Images Renewed NotLeader Refused Unknown
        Missing Start Found TasksLeft;
    swarmr::message::control::Found: You Another Nobody;
    swarmr::message::engine::Errand: List Events Load LoadHistory Container Exec;
    swarmr::message::image::Ask: Find Describe Offer Piece;
    swarmr::message::image::Answer: Found Described Offered Piece Later Nothing Refused;
    swarmr::message::join::JoinReply: Granted Denied Unavailable;
    swarmr::message::join::AdmitReply: Admitted Unreachable Refused;
    swarmr::message::join::ReturnReply: Welcome Refused Unavailable;
    swarmr::message::load::Subject: Node Service Task;
    swarmr::message::session::ToManager: Hello Heartbeat Reports Applied Described MayRun AskTime Called;
    swarmr::message::session::ToAgent: Redirect Assign Heartbeat Removed MayRun Twin Time;
    swarmr::plan::Restraint: Stopped Silence Update Window Pace NoRoom;
    swarmr::plan::Obstacle: State Availability Shutdown Cpus Memory Short Plugin Constraint Platform HostPort
        MaxReplicas Affinity AntiAffinity;
    swarmr::plan::Step: Stop Make Place Run Wait Rollout;
    swarmr::plan::Fix: Activate SetLabel RaiseMaxReplicas ReserveCpus ReserveMemory ReserveGeneric AskForDevices
        DropConstraint Prefer FreePort FreeCpus FreeMemory Free Return AddPlugin UseImageFor;
    swarmr::plan::Wait: InFlight Delay Monitor Dependency Promotion Step PausedByUser Paused Stopped NextRun Suspended
        NoTimes RunsStopping;
    swarmr::agent::Taken: Newest Stale NotOurs;
    swarmr::agent::Silence: Suspected Gone;
    swarmr::agent::RuntimeError: Unavailable Deadline NoSuchImage NoSuchContainer NoSuchNetwork NameInUse NetworkInUse
        NetworkConflict Unguarded Refused;
    swarmr::agent::StoreError: Io Version;
    swarmr::agent::container::Networking: Overlays EngineDefault Host None;
    swarmr::agent::container::ContainerError: Template Unsupported;
    swarmr::agent::network::Concern: Bridge Encrypted Node;
    swarmr::agent::runtime::PullPolicy: Missing Always;
    swarmr::agent::runtime::Phase: Created Running Exited;
    swarmr::agent::runtime::Health: Unchecked Starting Healthy Unhealthy;
    swarmr::agent::runtime::EventKind: Started Exited HealthChanged Removed;
    swarmr::api::EngineAddress: Unix Fake;
    swarmr::api::client::ClientError: NotRunning NoPermission Broken TimedOut Unknown Refused Undecodable;
    swarmr::api::control::Standing: Inactive Pending Locked Twin Member;
    swarmr::api::control::Unavailable: Locked NotInCluster NotManager NoQuorum;
    swarmr::api::control::ProposeError: Unavailable Unknown TooLarge;
    swarmr::api::control::LifecycleError: AlreadyMember NotMember NotLocked WrongKey Invalid Denied Unreachable Unsafe
        Failed;
    swarmr::api::wire::ErrorCode: NoQuorum OutcomeUnknown Locked NotInCluster NotManager AlreadyInCluster
        EngineUnreachable Unreachable Denied Unsafe Stale Conflict NotBuilt;
    swarmr::api::wire::audit::Outcome: Done Refused Pending NeverTaken Unknown;
    swarmr::api::wire::job::RunState: Running Completed Failed Replaced Skipped Missed;
    swarmr::api::wire::job::RunCause: Created Updated Schedule Request;
    swarmr::api::wire::node::Reachability: Unknown Unreachable Reachable;
    swarmr::api::wire::service::HoldWord: Promotion User Failure Deadline;
    swarmr::api::wire::task::DesiredState: Ready Running Complete Shutdown Remove;
    swarmr::cli::Parsed: Daemon Dataplane Client Done;
    swarmr::daemon::LogFormat: Text Json;
    swarmr::metrics::Kind: Counter Gauge Histogram;
    swarmr::metrics::Of: Cluster Manager Node;
    swarmr::post::PostError: Unreachable Silent Refused;
    swarmr_raft::InitializeError: AlreadyInitialized NotThisMember TimedOut Stopped;
    swarmr_raft::MembershipError: NotLeader NoQuorum UnknownMember IdInUse LastVoter WouldLoseQuorum NotCaughtUp
        TransferFailed Unknown Refused Stopped;
    swarmr_raft::ProposeError: NotLeader NoQuorum Busy Unknown TooLarge Stopped;
    swarmr_raft::ReadError: NotLeader NoQuorum TimedOut Stopped;
    swarmr_raft::StartError: Io InUse Format WrongMember Damaged Config Stopped;
    swarmr_raft::WaitError: TimedOut Stopped;
    swarmr_raft::Former: Nothing Plain Seal;
    swarmr_raft::Role: Leader Follower Candidate Learner;
    swarmr_raft::CallKind: Append Heartbeat Vote Snapshot Other;
    swarmr_raft::TransportError: TimedOut Unreachable;
    swarmr_net::balance::ConntrackError: Socket Refused Ended;
    swarmr_net::balance::Flows: Before Of;
    swarmr_net::balance::HoldProblem: Held Bind;
    swarmr_net::balance::NftError: Command Elements;
    swarmr_net::balance::ProxyProtocol: V1 V2;
    swarmr_net::balance::Protocol: Tcp Udp Sctp;
    swarmr_net::datapath::StartError: Netlink;
    swarmr_net::datapath::Carried: ByKernel InUserSpace;
    swarmr_net::datapath::Part: Overlay Tunnel Rules Firewall HostFirewall Port DataPlane EngineNetwork Container;
    swarmr_net::datapath::Problem: Overlay Rules Firewall Obstruction Hold Reserved Names Plane;
    swarmr_net::dataplane::RemoteError: Start Silent Refused Tunnel;
    swarmr_net::dataplane::ServeError: Listen;
    swarmr_net::dns::Answer: V4 V6 Pointer Served Empty NotFound Forward Refused;
    swarmr_net::dns::Kind: V4 V6 Pointer Served Other;
    swarmr_net::gossip::Change: Set Gone;
    swarmr_net::gossip::Fact: Address TunnelKey Load Task;
    swarmr_net::gossip::FactKey: Address TunnelKey Load Task;
    swarmr_net::gossip::Phase: Serving Draining;
    swarmr_net::gossip::Reason: Silent Unresponsive;
    swarmr_net::gossip::Event: Suspect Dead Alive Changed;
    swarmr_net::gossip::Output: Send AskKernel Event;
    swarmr_net::gossip::Standing: Alive Suspect Dead;
    swarmr_net::identity::CaError: Name Root Key KeyOfAnother;
    swarmr_net::identity::IssueError: Name Request Sign;
    swarmr_net::identity::IdentityError: Empty Pem Certificate Key KeyOfAnother Untrusted Closed File;
    swarmr_net::identity::CertificateError: Missing Unreadable Field Names;
    swarmr_net::identity::Role: Manager Worker;
    swarmr_net::identity::SuccessionError: NoSuccessor EndsSoon Subject Sign Refused;
    swarmr_net::identity::TokenError: Prefix Fips Length Character TooLarge;
    swarmr_net::membership::Absence: Suspected Silent Unresponsive;
    swarmr_net::overlay::Step: AddTunnel DeleteTunnel SetBridge AddAddress DeleteAddress SetHairpin SetNeighbour
        DeleteNeighbour AddFlood DeleteFlood SetForward DeleteForward AddEntry DeleteEntry;
    swarmr_net::overlay::NetlinkError: Refused NoDevice TimedOut Socket Broken;
    swarmr_net::overlay::OverlayProblem: BridgeMissing Observe Step Switch;
    swarmr_net::quic::ConnectionLost: ByPeer Here Silent Reset Broken;
    swarmr_net::quic::DatagramError: TooLarge Unsupported Lost;
    swarmr_net::quic::DialError: Unreachable Timeout WrongNode NotManager NotTrusted WrongRoot NotTrustedThere Refused
        Lost NoIdentity NoAddress Closed;
    swarmr_net::quic::FrameError: TooLarge Torn EndedByPeer Stalled Lost;
    swarmr_net::quic::RefusalCode: Done CertificateRequired ManagerRequired NotAdmitted Busy OtherCluster
        UnknownProtocol ShuttingDown Disconnected LifetimeOver Other;
    swarmr_net::quic::Access: Anonymous Node Manager;
    swarmr_net::quic::CallError: NotSent Lost Timeout RequestTooLarge AnswerTooLarge GivenUp NoConnection;
    swarmr_net::tunnel::TunnelError: Device SetUp Port Threads;
}

// The methods and constants of each type.
associated! {
    swarmr::import::Kind: path;
    swarmr::import::Plan: changes lacking;
    swarmr::import::Swarm: service shares_machines;
    swarmr::import::Task: is_there;
    swarmr::spec::Autopilot: LABEL NEVER allows patience zone;
    swarmr::spec::ClusterSpec: autopilot holds_level locks_managers operator_mounts remote_api task_history_limit;
    swarmr::spec::Constraint: holds;
    swarmr::spec::ContainerSpec: files presume_files redirect_files refers_to stop_grace_period written_files;
    swarmr::spec::Digest: from_bytes hex;
    swarmr::spec::NetworkSpec: ENCRYPTED is_encrypted subnet_asked;
    swarmr::spec::RestartPolicy: condition delay max_attempts window;
    swarmr::spec::UpdatePolicy: MONITOR;
    swarmr::spec::Schedule: HISTORY_RUNS MISSED_WINDOW MOST_AT_ONCE MOST_HISTORY_RUNS clock history_runs missed_window
        retimes;
    swarmr::spec::Mode: is_job scaled;
    swarmr::spec::ServiceSpec: autoscale backoff bindings connections extends_same_tasks extension heed_autoscale_labels
        host_ips is_strict_single needs_ingress networks port_extension ports publish publish_anew publish_elsewhere
        replicas rollback_policy schedule share_of update_policy update_steps uses_nodes_network wants_vip;
    swarmr::spec::TaskSpec: constraints placement reservations;
    swarmr::spec::Nanos: ZERO from_millis from_secs to_std;
    swarmr::spec::Timestamp: whole_seconds;
    swarmr::spec::UnlockKey: expose from_bits parse;
    swarmr::spec::cluster::Dispatcher: HEARTBEAT_PERIOD tolerated_silence;
    swarmr::spec::config::Templating: GOLANG;
    swarmr::spec::device::DeviceMapping: covers;
    swarmr::spec::device::DeviceRequest: gpus kind may_take;
    swarmr::spec::extension::Extension: REVISIONS keep_ports_of makes_same_tasks revisions_limit;
    swarmr::spec::extension::AffinityRule: selects;
    swarmr::spec::extension::Autoscale: SCALE_DOWN_AFTER bounds scale_down_after sleeps targets widest;
    swarmr::spec::extension::Bounds: nearest;
    swarmr::spec::extension::MetricsEndpoint: path;
    swarmr::spec::extension::Connections: HEAVIEST no_weight weight;
    swarmr::spec::extension::PortBinding: overlaps;
    swarmr::spec::extension::PortExtension: about is_about is_empty;
    swarmr::spec::extension::Backoff: delay resets_after;
    swarmr::spec::extension::RollingExtension: PROGRESS_DEADLINE;
    swarmr::spec::extension::StepSize: of;
    swarmr::spec::extension::init::InitContainer: container;
    swarmr::spec::file::FileKind: word;
    swarmr::spec::file::FileReference: path read;
    swarmr::spec::generic::GenericResource: discrete kind named value;
    swarmr::spec::id::Ids: new next_bits next_u64;
    swarmr::spec::network::IpamConfig: is_ipv6;
    swarmr::spec::network::Subnet: base contains host new offset overlaps prefix prefix_in size split;
    swarmr::spec::remote::ClusterExtension: problems;
    swarmr::spec::remote::RemoteApi: USUAL_PORT;
    swarmr::spec::schedule::Clock: after last_between new show times_after;
    swarmr::spec::schedule::Cron: every_hour has_day has_month times_from;
    swarmr::spec::secret::SecretPayload: expose;
    swarmr::spec::service::ReplicatedJob: max_concurrent total_completions;
    swarmr::spec::service::Platform: runs_on;
    swarmr::spec::subnet6::Subnet6: base contains host is_as_large_as new overlaps prefix;
    swarmr::stack::Folder: absolute inside of_file;
    swarmr::stack::Variables: apply expand fill_in get;
    swarmr::state::State: alert alerts apply assignment autopilot backed_up_at changed_configs changed_networks
        changed_nodes changed_secrets changed_services changed_tasks check_level client clients clock cluster config
        configs dependents_of find_client find_config find_network find_node find_secret find_service find_service_named
        find_task find_token former_root_can_go from_snapshot index ingress is_cut_off is_serving is_steady is_strict
        level manager_addrs managers may_run_unseen mesh_network network networks networks_of next_level no_room node
        nodes nodes_under_former_root operator_mounts permits registries roomier_than secret secrets service services
        services_keeping_apart services_leaving_nodes services_on services_waiting_for_neighbours
        services_waiting_for_nodes task task_count tasks tasks_of tasks_on to_snapshot token tokens touched trail
        unassigned usage webhook webhooks;
    swarmr::state::Alert: key;
    swarmr::state::Cluster: certificate_life turned_away;
    swarmr::state::Change: placed_on rejects;
    swarmr::state::Command: new;
    swarmr::state::Op: needs takes_room;
    swarmr::state::Job: close_standing_runs is_live live_runs omit replace_live_runs run runs set_end standing_run start
        trim;
    swarmr::state::Level: FIRST NEWEST SECOND number;
    swarmr::state::Network: free gateway gateways is_nearly_full name needed_by twin usable;
    swarmr::state::Node: current_versions drained_by facts goes_down is_down is_drained is_draining is_expected_back
        is_known_by is_manager keeps_tasks reason takes_tasks takes_tasks_since was_shut_down;
    swarmr::state::Meta: new write;
    swarmr::state::Origin: LEVEL;
    swarmr::state::Record: json;
    swarmr::state::Service: all_specs current_versions keeps_apart keeps_near name newly_asked revision revision_at
        spec_at;
    swarmr::state::Task: came_by_a_step ended_by_itself has_ended has_failed is_serving is_unplaced is_wanted
        may_be_forgotten new occupies_node waits_for_dependencies;
    swarmr::state::Touched: assignments loads_since nodes_since services_since;
    swarmr::state::Trail: LENGTH after entries find forgotten head link;
    swarmr::state::Usage: add has_port remove;
    swarmr::state::alert::Severity: word;
    swarmr::state::assignment::Assignment: services_at strict_tasks;
    swarmr::state::assignment::AssignedNetwork: twin;
    swarmr::state::claims::Claims: is_empty;
    swarmr::state::claims::Taken: add count exceeds forget has_name leaves remove;
    swarmr::state::condition::Shortage: find;
    swarmr::state::container::ContainerId: starts_with;
    swarmr::state::job::End: replaced;
    swarmr::state::level::Release: of_this_program;
    swarmr::state::node::NodeDescription: count_of level;
    swarmr::state::node::NodeStatus: LEFT has_left;
    swarmr::state::record::Link: START next;
    swarmr::state::rejected::Kind: word;
    swarmr::state::scaling::Scaling: before highest note;
    swarmr::state::service::Rollout: is_unfinished noun shown_state started;
    swarmr::state::service::RolloutState: is_active is_paused is_rollback;
    swarmr::state::stay::Stay: is_blocked;
    swarmr::state::task::Slot: node number run;
    swarmr::state::text::Text: as_str;
    swarmr::state::token::JoinToken: problem;
    swarmr::state::trail::Entry: is_of link;
    swarmr::state::tunnel::TunnelKey: as_str;
    swarmr::state::usage::Reserved: of;
    swarmr::access::nodes::Rank: of;
    swarmr::access::nodes::Told: by_state by_trust;
    swarmr::backup::Backup: contents read write;
    swarmr::backup::BackupKey: new reveal;
    swarmr::message::load::Usage: add;
    swarmr::message::load::NodeLoad: without_tasks;
    swarmr::message::load::Loads: tasks;
    swarmr::message::load::LoadHistory: add;
    swarmr::plan::Agenda: new_leader pass wake_at;
    swarmr::plan::Advice: lines;
    swarmr::plan::Obstacle: rejection;
    swarmr::plan::Remedy: text;
    swarmr::agent::Docker: new;
    swarmr::agent::FakeRuntime: come_back containers created end_before_listening exit go_down networks new occupy open
        remove_behind_our_back running set_health;
    swarmr::agent::Agent: applied assign assignment assignments changes close dead describe descriptions engine examine
        full_report hear images load load_history missing_paths network_figures next_reports node remove_image
        serve_images start troubles;
    swarmr::agent::AgentConfig: new;
    swarmr::agent::Inventory: complete new;
    swarmr::agent::NetDriver: new;
    swarmr::agent::FakeNetworkDriver: applied applies call set_busy set_failing;
    swarmr::agent::RuntimeError: is_passing;
    swarmr::api::AlertKind: of;
    swarmr::api::EngineProxy: new with_loads;
    swarmr::api::client::Client: age delete get_bytes head is_remote new ping post_empty remote request_id server_pid
        socket stream that_waits_for_nobody with_backup_key with_deadline with_login;
    swarmr::api::client::ClientError: is_stale;
    swarmr::api::client::Streamed: content_type next;
    swarmr::api::control::Standing: is_manager;
    swarmr::api::control::Consensus: quorum;
    swarmr::api::wire::TlsInfo: of;
    swarmr::api::wire::Node: name;
    swarmr::api::wire::page::PageOpen: LIFETIME;
    swarmr::api::wire::task::DesiredState: of word;
    swarmr::api::wire::trust::Roots: of of_node;
    swarmr::credential::AuthConfig: new of_token to_json;
    swarmr::metrics::Histogram: note read;
    swarmr::metrics::Page: CONTENT_TYPE add_times finish;
    swarmr::post::Target: below post reveal;
    swarmr_raft::Timing: lan wan;
    swarmr_raft::Raft: abort add_learner add_member announce initialize last_contact leave_gracefully log_stats promote
        propose read_barrier read_barrier_anywhere read_barrier_confirmed remove_member serve shutdown status
        transfer_leader trigger_snapshot update_member_addr wait_applied wait_recovered watch;
    swarmr_raft::Position: in_next_era;
    swarmr_raft::Seal: EXTRA_BYTES KEY_BYTES new open seal;
    swarmr_raft::Status: is_leader member since_quorum_ack;
    swarmr_net::balance::Addresses: contains is_subset;
    swarmr_net::balance::PortBinding: everywhere;
    swarmr_net::balance::Balanced: backends find forget_stale;
    swarmr_net::balance::Flows: forget;
    swarmr_net::balance::Unanswered: forget is_empty;
    swarmr_net::balance::Firewall: doubt put;
    swarmr_net::balance::Holds: adopt called held idle release share sleep take;
    swarmr_net::balance::Tables: compare is_unseen look put remove repair;
    swarmr_net::datapath::DataPath: apply called close compare fence figures problems reconcile remove settle start
        start_beside;
    swarmr_net::datapath::Problem: explain;
    swarmr_net::dataplane::Remote: new;
    swarmr_net::dns::Index: lookup new;
    swarmr_net::dns::DnsServer: answered close set_listeners set_table start;
    swarmr_net::fence::Moment: after left now;
    swarmr_net::gossip::Change: key;
    swarmr_net::gossip::Fact: key;
    swarmr_net::gossip::Life: of_start;
    swarmr_net::gossip::Roster: members;
    swarmr_net::gossip::Gossip: doubt facts kernel_answered neighbours new receive set set_members standing take unset
        view wake wake_at;
    swarmr_net::gossip::Time: NEVER ZERO as_micros from_micros since;
    swarmr_net::identity::Ca: certify create cross_sign digest from_pem issue issue_client key_pem root_pem;
    swarmr_net::identity::NodeKey: csr digest from_pem generate to_pem;
    swarmr_net::identity::NodeIdentity: as_of chain_pem cluster_id from_pem key node_id not_after renew_at role
        roots_pem save saved_subject signed_at trusted trusts;
    swarmr_net::identity::PeerIdentity: from_chain;
    swarmr_net::identity::Token: digest digest_text generate is_sound parse same_secret with_digest;
    swarmr_net::inside::Inside: connect of_process;
    swarmr_net::membership::Membership: doubt serve start view;
    swarmr_net::overlay::Mac: UNKNOWN;
    swarmr_net::overlay::Subnet: contains last network new prefix;
    swarmr_net::overlay::Plan: is_empty;
    swarmr_net::overlay::Have: take;
    swarmr_net::overlay::Overlay: doubt grow open plan shrink;
    swarmr_net::overlay::Range: origin;
    swarmr_net::overlay::Subnet6: contains last network new prefix twin;
    swarmr_net::overlay::RemoteWant: new;
    swarmr_net::quic::Address: as_str;
    swarmr_net::quic::Connection: accept_bi accept_duplex accept_framed accept_uni access alpn close closed lost
        max_datagram_size open_bi open_duplex open_framed open_uni peer read_datagram rtt send_datagram sent set_window;
    swarmr_net::quic::Peer: node_id;
    swarmr_net::quic::Credentials: anonymous identity new replace;
    swarmr_net::quic::Door: adopt bind bind_anonymous bind_with close credentials disconnect end_untrusted local_addr
        recheck serve stats;
    swarmr_net::quic::FramedReceiver: connection recv;
    swarmr_net::quic::FramedSender: finish send;
    swarmr_net::quic::FramedStream: connection recv send split;
    swarmr_net::quic::Pool: call door get new remove;
    swarmr_net::quic::Router: new;
    swarmr_net::quic::CallError: was_not_carried_out;
    swarmr_net::tls::Reception: accept new;
    swarmr_net::tls::Visitor: call from_pem;
    swarmr_net::tunnel::KernelTunnel: compare doubt open put remove traffic;
    swarmr_net::tunnel::PrivateKey: generate public;
    swarmr_net::tunnel::Tunnel: can_become change start traffic;
}
