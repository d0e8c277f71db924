//! Names the public paths of the three crates in the last release, so that moving or renaming one fails to compile.
//!
//! Do not remove a name. Re-export an item that moves, and keep an alias for one that is renamed. Fields and the
//! entry points for fuzzing are not listed. Everything is in unnamed constants, so no code is generated.

use std::future::Ready;
use std::io;
use std::path::PathBuf;

use bytes::Bytes;
use futures::stream::Empty;
use swarmr::api::client::{Client, ClientError};
use swarmr::spec::routing::HttpRoute;
use swarmr::spec::{NodeId, SecretSpec, ServiceSpec};
use swarmr_net::identity::PeerIdentity;
use swarmr_net::quic::{Access, Connection, Endpoint, Refusal};

macro_rules! imports {
    ($($parent:path: $($name:ident)*;)*) => {$(
        #[allow(unused_imports, unused_qualifications, deprecated)]
        const _: () = {
            use $parent as parent;
            use parent::{$($name),*};
        };
    )*};
}

macro_rules! associated {
    ($($parent:ty: $($name:ident)*;)*) => {$(
        #[allow(unused_qualifications, deprecated)]
        const _: fn() = || {
            $(let _ = <$parent>::$name;)*
        };
    )*};
}

/// A generic function can be named only with its type arguments, and `impl Trait` cannot be specified explicitly.
/// So each function is called, in a closure that never runs, with arguments of the given types.
macro_rules! generic {
    ($($function:path: ($($argument:ty),*);)*) => {$(
        #[allow(deprecated)]
        const _: fn() = || {
            let _result = $function($(value::<$argument>()),*);
        };
    )*};
}

// The items of each module.
imports! {
    swarmr: ;
    swarmr::access: BodyCheck Denied Look Policy Rule account_proposal conceal conceal_rejection delegate dry_run exec
        import_source is_namespace_aware namespaced_proposal new_container new_volume present_container process_list
        proposal query rule rules service volume_names;
    swarmr::access::nodes: Certified Known KnownRole NotPermitted ObjectScope Rank Request Rule TABLE Told Whose least
        own_address own_description own_reports;
    swarmr::access::rbac: Attributes RESOURCES Rbac Subject initial_roles;
    swarmr::agent: Agent AgentConfig Archive AssignOutcome Confinement Counters Deadlines Docker EngineState
        FakeNetworkDriver FakeRuntime GossipHealth Hearsay ImageEngine ImageSharing ImageView Inventory NetDriver
        NetworkDriver NetworkWants Paths PeerFailure Runtime RuntimeError SEALED Silence SocketError StoreError Taken
        TaskSockets Underlay Vault bridge_name clear_memory engine_name remove_everything tasks_to_announce to_be_told;
    swarmr::agent::container: ContainerError ContainerNetwork ContainerWant DesiredContainer HostPort LocalEndpoint
        Networking Swap;
    swarmr::agent::devices: ;
    swarmr::agent::fake: Delays FakeRuntime;
    swarmr::agent::net_driver: NetDriver;
    swarmr::agent::network: Comparison Concern FakeNetworkDriver Figures NetworkDriver NetworkError NetworkProblem
        NetworkWants Stats;
    swarmr::agent::runtime: ContainerView DesiredEngineNetwork EngineNetwork EngineNetworkWant EngineVolume EventKind
        ExitRecord Health LABEL_CLUSTER LABEL_NETWORK LABEL_TASK ListedContainer ListenedPorts Phase PullPolicy Runtime
        RuntimeError RuntimeEvent SANDBOX_IMAGE SANDBOX_PROGRAM StandaloneContainer StandaloneEndpoint VolumeUsers;
    swarmr::agent::runtime::confinement: Confinement SELINUX_LABEL;
    swarmr::agent::runtime::container: ContainerNetwork DesiredContainer HostPort LocalEndpoint Networking Swap;
    swarmr::agent::runtime::counters: Counters rounded;
    swarmr::agent::runtime::counters::kernel: Kernel Machine;
    swarmr::agent::runtime::deadlines: Bounded Deadlines;
    swarmr::agent::runtime::fake: Delays FakeRuntime;
    swarmr::agent::runtime::images: Archive Bounded ImageConfig ImageEngine ImageView;
    swarmr::agent::runtime::listening: listened_ports;
    swarmr::agent::runtime::probe: Exec ExecOutcome NetworkProbe OUTPUT_BYTES_MAX ProbeProtocol;
    swarmr::agent::wants: Paths Underlay desired_state wants;
    swarmr::api: ALERT_KINDS AlertKind Body Control EngineAddress EngineProxy Front Invitation Measured
        ParseEngineAddressError TaskConnection UiHandler UiRequest UsageSource Visit fetch load_history_of load_of serve
        serve_with_tasks status_report task_socket_directory;
    swarmr::api::client: Client ClientError Connector Identity REQUEST_ID_HEADER Streamed Upgraded filters target;
    swarmr::api::client::deploy: ChangeLog DeployError DeployMode DeployOptions DeployedService Deployment Kind
        ListedFile RESOLVE_DEADLINE Reporter ResolvePolicy StackObjects deploy deploy_service deploy_services files_of
        label_of pin remove_object remove_services remove_stack_objects restore_stack_objects stack_services
        unpinned_warning;
    swarmr::api::client::shared_decoders: instantiate;
    swarmr::api::control: Consensus Control Duplex InitRequest JoinRequest Lag LifecycleError LocalNodeState Pipe
        ProposeError RestoreRequest StandaloneControl Standing StatusNode StatusProblem StatusReport Unavailable;
    swarmr::api::figures: Figures GossipFigures GossipMetrics ManagerFigures ManagerMetrics NodeMetrics TaskFigures
        TaskMetrics;
    swarmr::api::openapi: document;
    swarmr::api::wire: AGE_HEADER Actor Config Created EngineVersion ErrorBody ErrorCode Event IDEMPOTENCY_KEY JobStatus
        JoinTokens Meta Network NetworkCreate NetworkCreated Node OPERATION_HEADER Renewed RunStarted STALE_HEADER
        Secret Service ServiceUpdated Swarm SwarmInfo SwarmInit SwarmJoin Task TlsInfo UnlockKey Version host_of;
    swarmr::api::wire::alert_kind: BACKUP_OLD CERTIFICATE CERTIFICATE_EXPIRED CERTIFICATE_EXPIRING CERTIFICATE_FAILING
        CLOCK_OFF CRASH_LOOP DISK_FILLING DISK_FULL DRAIN_BLOCKED JOB_FAILED KEY_EXPOSED KINDS Kind LOOP_FAILING
        MANAGERS_MISSING MANAGER_SILENT NETWORK_CONFLICT NETWORK_FAULT NETWORK_FULL NODE_CUT_OFF NODE_DOWN PROXY_FAILING
        QUORUM_AT_RISK QUORUM_LOST QUOTA_REACHED REFERENCE_MISSING ROLLOUT_STUCK ROOT_HELD_UP SELECTOR_EMPTY
        SERVICE_FLAPPING TASKS_NOT_READY TASKS_PENDING VERSIONS_DIFFER VOLUME_LEFT_BEHIND VOLUME_LOST WEBHOOK_FAILING;
    swarmr::api::wire::attachment: AttachedNetwork AttachedSpec Driver IpamOptions render;
    swarmr::api::wire::audit: AuditCheck AuditRecord Operation Outcome operation;
    swarmr::api::wire::backup: BACKUP_KEY_HEADER BackupKey Contents Restored;
    swarmr::api::wire::certificate: expires_at issuer_and_key;
    swarmr::api::wire::client: Client ClientCreate ClientCreated render;
    swarmr::api::wire::cluster: JoinTokens Swarm SwarmInit SwarmJoin TlsInfo UnlockKey changed_raft_settings render
        render_with_tokens;
    swarmr::api::wire::doctor: DriftReport Examination NodeReport;
    swarmr::api::wire::error: ErrorBody ErrorCode;
    swarmr::api::wire::event: Actor DROPPED_HEADER Event;
    swarmr::api::wire::file: Config FileExtension Renewed Secret ShownSecretSpec config secret;
    swarmr::api::wire::format: capitalised escape_controls familiar_image short_id size word;
    swarmr::api::wire::format::age: ago go_duration go_instant in_words;
    swarmr::api::wire::format::load: HISTORY_METRICS HistoryMetric IDLE_CORES bytes mean most number unknown;
    swarmr::api::wire::format::namespace: grants share usage;
    swarmr::api::wire::format::natural: compare;
    swarmr::api::wire::format::planning: format_dry_run format_explanation;
    swarmr::api::wire::format::ports: published;
    swarmr::api::wire::format::selector: address direction members ports selected;
    swarmr::api::wire::format::service: mode replicas;
    swarmr::api::wire::format::task: container_state last_exit readiness;
    swarmr::api::wire::host_problem: HostProblem clock_skew network_remarks others;
    swarmr::api::wire::http_route: BackendInfo CertificateInfo CertificateState RouteCa RouteInfo RouteTarget Traffic;
    swarmr::api::wire::image: Image ImageDescriptor ImageList ImageRemoved NodeError ResolvedImage;
    swarmr::api::wire::info: RemoteManager SwarmInfo render;
    swarmr::api::wire::job: JobIteration JobRun JobStatus RunCause RunStarted RunState render runs;
    swarmr::api::wire::load: ContainerUsage DiskLoad LoadHistory LoadReport NodeLoad NodeUsage ServiceUsage TaskUsage
        Traffic Usage;
    swarmr::api::wire::namespace: NAMESPACE_HEADER Namespace QuotaUsage render;
    swarmr::api::wire::network: ConfigFrom EndpointResource IpamConfig Network NetworkCreate NetworkCreated NetworkIpam
        Peer ServiceInfo TaskInfo VNI_OPTION render render_any render_assigned render_predefined render_whole;
    swarmr::api::wire::network_policy: NetworkPolicy render render_all;
    swarmr::api::wire::node: Beyond Certificate Description Drain DrainingTask EngineDescription Leaving ManagerStatus
        Node NodeExtension NodeResources Plugin Reachability Release Status is_blocked render;
    swarmr::api::wire::page: PageLinks PageOpen;
    swarmr::api::wire::planning: DryRun Explanation FilterFailure NodeVerdict Obstacle Rehearsal Step StillWaiting
        WaitingTasks;
    swarmr::api::wire::registry: Registry RegistryLogin render;
    swarmr::api::wire::revision: Revision list one;
    swarmr::api::wire::route: Route methods_of route;
    swarmr::api::wire::route::examples: EXAMPLES;
    swarmr::api::wire::route::object: ObjectAction ObjectKind;
    swarmr::api::wire::route::service_action: Verb;
    swarmr::api::wire::route::volume_action: Verb;
    swarmr::api::wire::selector: PublishedSelectorPort SelectorMember SelectorService render;
    swarmr::api::wire::service: Endpoint HoldReason HoldWord Service ServiceCondition ServiceStatus ServiceUpdated
        Settled Standing UpdateStatus VirtualIp arrived insert_defaults render status;
    swarmr::api::wire::status: StatusNode StatusProblem StatusReport;
    swarmr::api::wire::task: ContainerStatus DesiredState NetworkAttachment PortStatus PreviousContainer Task
        TaskContainerState TaskContainerStatus TaskExtension TaskStatus name render;
    swarmr::api::wire::task_detail: CONTAINER_DETAIL CRASH_LOOP_RESTARTS PreviousContainer TaskContainerStatus
        TaskExtension crash_looping;
    swarmr::api::wire::token: Token TokenCreate render;
    swarmr::api::wire::trust: Roots;
    swarmr::api::wire::uri: decode encode segments;
    swarmr::api::wire::user: UserCreate UserInfo UserUpdate render;
    swarmr::api::wire::version: Component EngineVersion Platform;
    swarmr::api::wire::volume: CopyStatus MoveOutcome MovePhase MoveProgress Volume VolumeCopy VolumeList progress
        render render_all;
    swarmr::api::wire::volume_archive: ARCHIVE_TYPE VolumeRestored WARNING_HEADER;
    swarmr::api::wire::webhook: Webhook WebhookCreate WebhookFormat WebhookTested render;
    swarmr::backup: Backup BackupError BackupKey BackupWriter Contents InvalidKey SALT_BYTES SealedError;
    swarmr::cli: ClientCommand DaemonArgs DataplaneArgs Parsed parse run;
    swarmr::clock: Clock SystemClock boot_id timestamp uptime;
    swarmr::credential: AuthConfig ask_helper server;
    swarmr::daemon: DaemonOptions LogFormat run run_with_min_election_timeout saved_identity;
    swarmr::daemon::dataplane: DataplaneOptions run;
    swarmr::daemon::planning: dry_run explain rehearse scaling;
    swarmr::import: Fate ImportAction ImportOptions Item Kind Move Note Plan Swarm Task Wishes chosen constrained_to
        is_parked moves parked plan unparked;
    swarmr::manager: Manager ManagerConfig SEGMENT_BYTES;
    swarmr::manager::authority: AuthorityError Issued issue role_of;
    swarmr::manager::force_new_cluster: Left RecoveryError begin;
    swarmr::manager::loads: LoadReader LoadSource;
    swarmr::manager::peers: PeerCallError ask connect start_of;
    swarmr::manager::returning: hexadecimal is_impostor;
    swarmr::message: ADMIT AGENT_FRAME_BYTES_MAX ANSWER_BYTES_MAX ARCHIVE ASSIGNMENT_BYTES_MAX CONTROL ENGINE
        FRAME_BYTES_MAX GOSSIP IMAGE JOIN PATH RAFT RETURN SESSION VOLUME;
    swarmr::message::attachment: AttachError OverlayAddress ReservedAttachment;
    swarmr::message::control: Answer Ask ControlRequest ControlResponse Found PROPOSALS_MAX;
    swarmr::message::engine: EngineRequest Errand;
    swarmr::message::examination: Drift DriftReport Examination Mended Repair;
    swarmr::message::image: AmbiguousImage Answer Ask Found HeldImage ImageContents ImageDetails ImageHolder ImageLayer
        ImageOrigin ImagePlatform ImageRequest ImageResponse LayerOffer PIECE_BYTES Provenance select_holder
        without_superseded;
    swarmr::message::join: AdmitReply AdmitRequest Grant JoinReply JoinRequest ReturnReply ReturnRequest;
    swarmr::message::load: ContainerUsage DETAILED_S DiskLoad HistoryQuery HistoryWant LATENCY_BOUNDS_MS LoadHistory
        Loads NodeLoad ProxyStatus REMEMBERED_S RouteLoad STEPS_MAX Subject TaskLoad TaskRequests Traffic TrafficTotals
        Usage WINDOW_S finite_sum;
    swarmr::message::session: REPORT_TEXT_BYTES_MAX ToAgent ToManager report_weight shortened;
    swarmr::message::shared_codecs: instantiate;
    swarmr::message::status: Consensus FailingLoop Lag LocalNodeState ProposeError Unavailable;
    swarmr::message::volume: ARCHIVE_CHUNK_BYTES ArchiveError ArchiveMessage HeldVolume Quiesce TransferRefusal
        TransferReply TransferRequest VolumeUser;
    swarmr::metrics: Distribution Histogram Kind METRICS Metric Of Page;
    swarmr::metrics::manager: ManagerMetrics;
    swarmr::metrics::table: ALERT API_REQUEST API_REQUESTS BACKUP BUILD CONTAINER_CORES_USED CONTAINER_MEMORY_USED
        CONTAINER_RESTARTS DNS_QUESTIONS GOSSIP_FALSE_ALARMS GOSSIP_MEMBERS Kind METRICS Metric NAMESPACE_QUOTA
        NAMESPACE_SHARE NAMESPACE_TASKS_WAITING NAMESPACE_USED NAMESPACE_WEIGHT NETWORK_BACKENDS NETWORK_CHANGES
        NETWORK_MENDED NETWORK_POLICY_DROPS NODES NODE_CORES NODE_CORES_USED NODE_DISK NODE_DISK_USED NODE_MEMORY
        NODE_MEMORY_USED NODE_TRAFFIC Of RAFT_ELECTION_TIMEOUT RAFT_FLUSH RAFT_INDEX RAFT_LEADER RAFT_LOG_WRITTEN
        RAFT_PROPOSAL RAFT_PROPOSALS_FAILED RAFT_TERM RAFT_VOTERS ROLLOUTS ROUTE_ACTIVE ROUTE_CERTIFICATE_EXPIRY
        ROUTE_ERRORS ROUTE_REQUEST ROUTE_REQUESTS SCHEDULER_CHANGES SCHEDULER_STAGE SELECTOR_MEMBERS SERVICES
        SERVICE_TASKS_NOT_READY SERVICE_TASKS_RUNNING SERVICE_TASKS_WANTED TASKS TASKS_WAITING TASK_CONNECTIONS
        TASK_CORES_USED TASK_COUNT TASK_MEMORY_USED TASK_TRAFFIC TUNNEL_BYTES TUNNEL_PEERS;
    swarmr::page: Page WebUi;
    swarmr::plan: Advice Agenda AutopilotStatus ClockReading DryRun Explanation Figures FilterFailure Fix Measured Need
        Obstacle Outlook Plan Rehearsal Remedy RequestCounts Restraint RoutedTraffic ScalingMetrics Stage
        SteadyClock Step Suggestion Verdict Voters Wait WaitingTasks WorkQueue add_routed_traffic autoscale
        check_error_rate choose_managers correct_report_times current_tasks dry_run error_rate_limit explain rehearse
        waits wake;
    swarmr::post: NoTarget PostError Roots Target exchange;
    swarmr::spec: Autopilot Availability ClientId ClusterId ClusterSpec ConfigId ConfigSpec Constraint ContainerSpec
        Digest FailureAction Mode Nanos NetworkId NetworkSpec NodeId NodeSpec OperationId RequestId RestartPolicy Role
        Schedule SecretId SecretSpec ServiceId ServiceSpec TaskId TaskSpec Timestamp TokenId UnlockKey UpdateOrder
        UpdatePolicy;
    swarmr::spec::autopilot: Autopilot;
    swarmr::spec::by_id: ById IdHasher;
    swarmr::spec::cluster: CaConfig ClusterSpec Dispatcher EncryptionConfig Orchestration;
    swarmr::spec::config: ConfigSpec Payload Templating;
    swarmr::spec::constraint: Constraint NodeFacts ParseConstraintError canonical_architecture is_set_based;
    swarmr::spec::container: ContainerSpec DnsConfig Healthcheck LABEL_CONTAINER LABEL_SANDBOX LABEL_SECRET_ARGS
        LABEL_SECRET_ENV Mount RESERVED_LABELS Ulimit;
    swarmr::spec::device: Device DeviceKind DeviceMapping DeviceRequest;
    swarmr::spec::difference: differences;
    swarmr::spec::digest: Digest ParseDigestError;
    swarmr::spec::engine_network: LABEL_REQUESTED_DNS NAME_SERVERS_MAX bridge_name engine_name local_engine_name
        local_network_id;
    swarmr::spec::engine_socket: ENGINE_SOCKETS;
    swarmr::spec::extension: AffinityRule Amount Autoscale Backoff Bounds ConfigDirectory Connections ContainerOptions
        ContainerRef ContainerRole DeviceRate DeviceWeight DisruptionBudget EnvSource Extension FieldFile GrpcAction
        Hook HostConfig HttpAction Measure MetricTarget MetricsEndpoint NamedPort Ordered PodField PortBinding
        PortExtension PortRef Probe ProxyProtocol PullPolicy Rebalance ReplaceAfter RestartExtension RollingExtension
        ScheduledBounds ScratchMount SlotVolume Step StepSize StepUnit Strategy Strength TaskContainer TaskVolume
        TaskVolumeMount Toleration ValueRef Variable VariableValue VolumeFile overlap;
    swarmr::spec::extension::dependency: Condition Dependency;
    swarmr::spec::extension::init: InitContainer;
    swarmr::spec::file: FileId FileKind FileReference;
    swarmr::spec::generic: DiscreteResource GenericResource NamedResource environment;
    swarmr::spec::id: ClientId ClusterId ConfigId Family ID_LENGTH Ids NetworkId NodeId OperationId ParseIdError
        RequestId SecretId ServiceId TaskId TokenId;
    swarmr::spec::image: ReferenceError check_reference digest familiar has_tag pinned registry repository;
    swarmr::spec::json_size: JsonSize;
    swarmr::spec::kubernetes: API_PORT CLUSTER_DOMAIN JobLimits KubernetesApi MAX_NAME_LENGTH NETWORK Workload
        WorkloadKind claim_volume load_balancer_name uid uid_bits;
    swarmr::spec::local_network: AddressPool LocalNetworkSpec;
    swarmr::spec::namespace: DEFAULT MAX_NAME_LENGTH NAME_LABEL NamespaceRoles NamespaceSpec Quota QuotaResource
        has_prefix qualify qualify_network qualify_stack short_name;
    swarmr::spec::network: DEFAULT_BRIDGE DEFAULT_POOL Ipam IpamConfig NetworkSpec ParseSubnetError Subnet TUNNEL_PORT
        is_nodes_own;
    swarmr::spec::network_policy: NetworkPolicySpec PolicyPeer PolicyPort PolicyRule;
    swarmr::spec::node: Availability NodeSpec Role;
    swarmr::spec::nullable: is_default is_trivial nullable;
    swarmr::spec::operation: MAX_KEY_BYTES;
    swarmr::spec::parse: FileReference ParseError PortAsked PortRequest PortToRemove Ports PortsToRemove affinity
        autoscale autoscale_schedule bytes capability count cpus device device_kind driver_opt duration error_rate
        exact_cpus exact_size fields file_reference generic_resource gpus host is_permissions key_value microseconds
        mount network node_resource of_block_device placement_preference port ports_to_remove ratio scale seccomp_file
        sysctl truth ulimit words;
    swarmr::spec::policy: FailureAction RestartCondition RestartPolicy UpdateConfig UpdateOrder UpdatePolicy;
    swarmr::spec::remote: ClientRole ClusterExtension RemoteApi is_host validate_client_name;
    swarmr::spec::retry_after: find note;
    swarmr::spec::routing: ANY_HOST BackendProtocol CertificateSource HttpRoute LABEL MAX_ADDRESS_RANGES MAX_ROUTES
        MAX_WEIGHT RouteTls Routing parse_address;
    swarmr::spec::schedule: Clock ClockError Concurrency Cron CronError Schedule;
    swarmr::spec::secret: SecretPayload SecretSpec;
    swarmr::spec::selector: LabelSelector Operator Requirement SelectorPort SelectorServiceSpec;
    swarmr::spec::service: ContainerFields EndpointMode EndpointSpec GlobalMode Labels LogDriver Mode
        NetworkAttachmentConfig Placement PlacementPreference Platform PortConfig Protocol PublishMode Replicated
        ReplicatedJob ResourceRequirements Resources STACK_LABEL ServiceSpec SpreadOver TaskSpec;
    swarmr::spec::subnet6: ParseSubnet6Error Subnet6;
    swarmr::spec::taint: LABEL_PREFIX Taint TaintEffect Toleration;
    swarmr::spec::template: Ask FileTemplateError Lookup ORDINAL TemplateError TemplateFields check_file expand
        expand_file;
    swarmr::spec::text_file: CARRIAGE_RETURN EncodingError EnvLine decode env_lines;
    swarmr::spec::time: Nanos Timestamp;
    swarmr::spec::topology: Topology;
    swarmr::spec::unlock_key: UnlockKey UnlockKeyError;
    swarmr::spec::validate: MAX_CONFIG_BYTES MAX_NANO_CPUS MAX_REPLICAS MIN_MEMORY_BYTES MIN_NANO_CPUS Problem
        SECRET_BYTES_LIMIT allow_stored is_dns_label network_warnings quoted_with template_warnings validate
        validate_config validate_local_network validate_namespace validate_network validate_network_policy validate_node
        validate_secret validate_selector_service warnings;
    swarmr::spec::volume: NameScope PIN_LABEL host_path is_network_storage;
    swarmr::spec::volume_name: NamePattern;
    swarmr::stack: Content Files Finding Folder IMAGE NAMESPACE Outcome Request Stack StackFile StackNetwork Variables
        compose convert filled same stack_name to_yaml variables;
    swarmr::stack::import: Fate ImportAction ImportOptions Item Kind Move Note Plan Swarm Task Wishes chosen
        constrained_to is_parked moves parked plan unparked;
    swarmr::state: Alert AnyNetwork AuditLog Change Client Cluster ClusterVersion Command Config Difference File
        FileSpec FindError Job Level LocalNetwork Login Meta Named Network Node Op Origin Record Registry RegistryAuth
        Rejected Reply Secret Service State Table Task Touched Trail Usage Webhook;
    swarmr::state::alert: Alert AlertKey Severity;
    swarmr::state::assignment: AddressBlock AssignedCertificate AssignedDevice AssignedFile AssignedLogin
        AssignedNetwork AssignedPod AssignedPolicy AssignedRoute AssignedRouting AssignedRule AssignedSelector
        AssignedSelectorPort AssignedSpec AssignedTask Assignment AssignmentCache AssignmentDelta AssignmentParts
        DeltaMismatch DesiredPhase ManagerAddr NamedFile NetworkEndpoint NetworkService Peer PortRange PublishedPort
        RouteBackend SHORT_ID SelectorMember ServicePort Stamp Want;
    swarmr::state::audit: Examination Verification examine last_number line records;
    swarmr::state::certificate: AssignedTrust NodeCertificate RETURN_WITHIN Revocation USUAL_LIFE;
    swarmr::state::check: Violation check check_slots;
    swarmr::state::claims: Ask ClaimedDevice ClaimedResources Claims ResourceRequest Shortage Taken;
    swarmr::state::client: Client;
    swarmr::state::cluster: Authority Cluster FormerManager JoinTokens;
    swarmr::state::codec: DecodeError decode encode;
    swarmr::state::command: AddNode Change Command DocumentChange DocumentWrite InitCluster NewTask NodeObservation Op
        RaiseLevel Recovery Reply ServiceAction ServiceChange ServiceScaling Steer TaskReport;
    swarmr::state::command::origin: Origin Refusal;
    swarmr::state::condition: Condition DiskSpace Room Scarce Shortage;
    swarmr::state::container: ContainerId;
    swarmr::state::dependency: DependencyState Standing Unmet;
    swarmr::state::fence: ENDED_AFTER FENCED_AFTER PATIENCE;
    swarmr::state::files: Config File FileSpec Files Secret;
    swarmr::state::host_network: AddressConflict AddressRole BlockedNetwork HostAddress HostNetwork HostRoute Prefix;
    swarmr::state::job: Cause End Job Omission Outcome Record Run Why completed_by_run records_kept;
    swarmr::state::level: ClusterVersion Level NotUnderstood Release;
    swarmr::state::local_network: LocalNetwork;
    swarmr::state::login: Login Logins RegistryAuth RegistryAuths registries;
    swarmr::state::members: ClusterMember ClusterMembers;
    swarmr::state::network: Held Holder Layout Network;
    swarmr::state::node: Node NodeDescription NodeState NodeStatus RaftMember Shutdown;
    swarmr::state::object: Meta;
    swarmr::state::origin: Origin Refusal;
    swarmr::state::rare: DefaultBox Rare SharedDefault Usual;
    swarmr::state::record: Link Record;
    swarmr::state::registry: Credential Registry;
    swarmr::state::rejected: Kind Rejected;
    swarmr::state::revision: Revision RevisionCause;
    swarmr::state::room: DiskPressure NoRoom;
    swarmr::state::rotation: FormerRoot NextRoot RootChange Rotation;
    swarmr::state::scaling: Peak ScaleStep Scaling;
    swarmr::state::service: Endpoint Hold Previous Rollout RolloutState Service;
    swarmr::state::snapshot: ;
    swarmr::state::standalone: ATTACHMENTS_PER_NODE_MAX AttachRequest AttachedContainer AttachmentChanges CHANGES_MAX
        NAMES_MAX NAME_BYTES_MAX NodeAttachments Reservation;
    swarmr::state::stay: DrainBlocker Stay;
    swarmr::state::task: Attachment ContainerPhase ContainerReport ContainerStatus CrashLoop DesiredState Displaced
        Fence Gate NodeRejection PreparationDelay PreviousContainer QuotaWait Replacement Restarts Slot Task TaskDetail
        TaskState TaskStatus Waiting;
    swarmr::state::text: Text;
    swarmr::state::token: JoinToken;
    swarmr::state::trail: AuditLog Entry Trail;
    swarmr::state::tunnel: AssignedTunnel ParseKeyError TunnelEnd TunnelKey TunnelPeer next_address range;
    swarmr::state::usage: Reserved Usage;
    swarmr::state::volume: Affinity AssignedTransfer BindCause BindProgress Binding MoveResult NODE_VOLUMES_MAX
        NodeVolume Pass TransferReport TransferStatus Volume VolumeAction VolumeMove VolumeProblem VolumeUse VolumeWait;
    swarmr::state::webhook: Delivered Webhook WebhookFormat WebhookSpec WebhookWant;
    swarmr_raft: Applied CallKind Config ERA Former InitializeError LogStats MAX_PROPOSAL_BYTES Machine Member MemberId
        MembershipError Peer Position ProposeError Raft ReadError Role Seal Sealing SnapshotEncoder StartError Status
        Timing Transport TransportError Unopened WaitError create_from_snapshot member_of plant salvage;
    swarmr_raft::disk: Damage Disk DiskFile DiskPath Fate Fault Open RealDisk SimDisk Unsynced Volume;
    swarmr_raft::fuzzing: answer log_segment request snapshot_description;
    swarmr_net: in_words;
    swarmr_net::balance: AddressBlock Addresses BalanceWant Balanced ConntrackError DesiredActivation DesiredBalancing
        DesiredPolicies DesiredPolicy DesiredPort DesiredRelay DesiredRule DesiredVip DesiredVipPort Firewall
        FirewallError Flows HeldSocket HoldProblem Holder Holds NftError Obstruction Outcome PolicyDrops PolicyError
        PortBinding PortRange Protocol ProxyProtocol PublishedWant RelayWant SleepWant Tables UdpTargets Unanswered
        VipWant callers;
    swarmr_net::datapath: Carried Closed Comparison DataPath DesiredState Drift Figures Mended Part Problem Repair
        StartError Stats Want;
    swarmr_net::dataplane: Launch Plane Remote RemoteError ServeError serve;
    swarmr_net::dns: Answer Answered ClientConfig DnsError DnsNetwork DnsServer Index Kind LISTEN_PORT ListenProblem
        NamespaceNames Served StackNames Table Zone;
    swarmr_net::fence: DesiredFence FenceWant Moment;
    swarmr_net::fuzzing: certificates data_plane_answer data_plane_ask device_packet frames packets question
        tunnel_message;
    swarmr_net::gossip: Change DATAGRAM_BYTES Event Fact FactKey Gossip Life MOST_FACTS MemberRings MemberState NodeId
        Output Phase Reason Roster Standing TaskId Time Timing TooManyFacts;
    swarmr_net::host: Address HostMonitor HostTables Route;
    swarmr_net::identity: BACKDATE Ca CaError CertificateError ClientCertificate IdentityError IssueError KeyError
        NameError NodeIdentity NodeKey PeerIdentity Role SuccessionError Token TokenError fingerprint random_id
        requested_key root_ends server_name;
    swarmr_net::inside: Inside;
    swarmr_net::membership: Absence LocalFacts Member Members Membership Settings Told View;
    swarmr_net::overlay: BridgeHave DesiredNetwork DesiredOverlay DesiredPeer DesiredRemote Have Mac NetlinkError
        NetworkWant ObservedBridge ObservedOverlay ObservedTunnel Overlay OverlayProblem OverlayWant PeerWant Plan Range
        RemoteWant Step Subnet Subnet6 Subnet6Error SubnetError TunnelHave diff has_ipv6 mac_of prepare_ipv6
        tunnel_name;
    swarmr_net::probe: Echo echo;
    swarmr_net::quic: Access Address BindError CallError Connection ConnectionLost Credentials DatagramError DialError
        Door DoorStats Duplex Endpoint EndpointStats FrameError FramedReceiver FramedSender FramedStream Limits Peer
        Pool PoolOptions RecvStream Refusal RefusalCode Router SendStream Sent ServeError be_measured call measure_path
        serve_calls;
    swarmr_net::tls: AcceptedClient Guest HandshakeOptions Predecessor Reception Stream TlsAcceptor TlsClient
        TlsClientError Visitor VisitorError call_outside outbound_config outbound_config_without_roots;
    swarmr_net::tunnel: DEVICE DesiredTunnel KernelTunnel KeyError PrivateKey PublicKey Traffic Tunnel TunnelError
        TunnelPeer TunnelWant;
}

// The variants of each enum.
imports! {
    swarmr::access::Look: Container Exec Image NewContainer NewVolume Nothing Processes Proposal Volume;
    swarmr::access::nodes::Rank: Manager Member Stranger Voter;
    swarmr::access::nodes::Request: Admit Applied AskTime BackUpVolume Called ChangeAttachments DescribeImage Described
        Examine FindImage FindMe FollowEvents Gossip HandOver HasTwin Heartbeat Hello Images IsMember Join Leave
        ListContainers MayRun MeasurePath Missing OfferLayer Ping PrepareLevel PrepareMember Propose ProposeBatch
        ProposeFor PullVolume Raft ReadLoad RemoveImage RemoveVolume Renew Reports ReserveAttachment RestoreVolume
        Return SendPiece ShutDown Start SteadyTime Superseded Transfer UseCommand UseContainer Volumes;
    swarmr::access::nodes::Whose: Any Own;
    swarmr::access::rbac::Subject: Account Person;
    swarmr::agent::RuntimeError: Deadline NameInUse NetworkConflict NetworkInUse NoSuchContainer NoSuchImage
        NoSuchNetwork Refused Unavailable Unguarded;
    swarmr::agent::Silence: Gone Suspected;
    swarmr::agent::SocketError: Listen NoEngine;
    swarmr::agent::StoreError: Io Version;
    swarmr::agent::Taken: Newest NotOurs Stale;
    swarmr::agent::container::ContainerError: Template Unsupported;
    swarmr::agent::container::Networking: Container EngineDefault Host None Overlays;
    swarmr::agent::network::Concern: Bridge Encrypted Node;
    swarmr::agent::runtime::EventKind: Exited HealthChanged Removed Signalled Started;
    swarmr::agent::runtime::Health: Healthy Starting Unchecked Unhealthy;
    swarmr::agent::runtime::Phase: Created Exited Running;
    swarmr::agent::runtime::PullPolicy: Always Missing;
    swarmr::agent::runtime::probe::ExecOutcome: Exited TimedOut;
    swarmr::agent::runtime::probe::ProbeProtocol: Grpc Http Tcp;
    swarmr::api::EngineAddress: Fake Unix;
    swarmr::api::client::ClientError: Broken NoPermission NotRunning Refused TimedOut Undecodable Unknown;
    swarmr::api::client::deploy::DeployError: Client Missing Output TimedOut;
    swarmr::api::client::deploy::DeployMode: Apply DryRun;
    swarmr::api::client::deploy::Kind: Config Secret;
    swarmr::api::client::deploy::ResolvePolicy: Always Changed Never;
    swarmr::api::control::LifecycleError: AlreadyMember Denied Failed Invalid NotLocked NotMember Unreachable Unsafe
        WrongKey;
    swarmr::api::control::ProposeError: TooLarge Unavailable Unknown;
    swarmr::api::control::Standing: Inactive Locked Member Pending Twin;
    swarmr::api::control::Unavailable: Locked NoQuorum NotInCluster NotManager;
    swarmr::api::wire::ErrorCode: AlreadyInCluster Conflict Denied EngineUnreachable Locked NoQuorum NotBuilt
        NotInCluster NotManager OutcomeUnknown Stale Unreachable Unsafe;
    swarmr::api::wire::audit::Outcome: Done NeverTaken Pending Refused Unknown;
    swarmr::api::wire::http_route::CertificateState: Expired Failing Pending Valid;
    swarmr::api::wire::job::RunCause: Created Request Schedule Updated;
    swarmr::api::wire::job::RunState: Completed Failed Missed Replaced Running Skipped;
    swarmr::api::wire::node::Reachability: Reachable Unknown Unreachable;
    swarmr::api::wire::route::Route: Audit AuditCheck Backup BackupCheck ClientCreate ClientList ClientRemove
        ConfigCreate ConfigInspect ConfigList ConfigRemove ConfigRenew ConfigUpdate ContainerConnect ContainerList
        Distribution Engine Events HttpRouteCa HttpRouteList ImageList ImageRemove Info Load Metrics NetworkConnect
        NetworkCreate NetworkDoctor NetworkInspect NetworkList NetworkPrune NetworkRemove NodeInspect NodeLead NodeList
        NodeRemove NodeUpdate Object OpenApi Operation PageOpen Ping RegistryList RegistryLogin RegistryRemove Restore
        SecretCreate SecretInspect SecretList SecretRemove SecretRenew SecretUpdate ServiceCreate ServiceExplain
        ServiceInspect ServiceList ServiceLogs ServicePlan ServiceRebalance ServiceRemove ServiceRevision
        ServiceRevisions ServiceRun ServiceSteer ServiceUpdate Status SwarmInit SwarmInspect SwarmJoin SwarmLeave
        SwarmUnlock SwarmUnlockKey SwarmUpdate TaskInspect TaskList TaskLogs TokenCreate TokenList TokenRemove Unknown
        UserCreate UserList UserRemove UserUpdate Version VolumeBackup VolumeChange VolumeInspect VolumeList
        VolumeRemove VolumeRestore WebhookCreate WebhookList WebhookRemove WebhookTest;
    swarmr::api::wire::route::object::ObjectAction: Create Inspect List Remove Update;
    swarmr::api::wire::route::object::ObjectKind: Namespace NetworkPolicy SelectorService;
    swarmr::api::wire::route::service_action::Verb: Pause Promote Restart Resume Rollback Start Stop;
    swarmr::api::wire::route::volume_action::Verb: Bind CancelMove Move Release;
    swarmr::api::wire::service::HoldWord: Deadline Failure Promotion User;
    swarmr::api::wire::service::Settled: Completed Failed Idle;
    swarmr::api::wire::task::DesiredState: Complete Ready Remove Running Shutdown;
    swarmr::api::wire::volume::CopyStatus: Bound Incoming Missing Moving Outdated Shared Stranded Unbound;
    swarmr::api::wire::volume::MovePhase: Copying Stopping Verifying;
    swarmr::backup::BackupError: Empty Sealed Unreadable;
    swarmr::backup::SealedError: Damaged Library NotABackup WrongKey;
    swarmr::cli::Parsed: Client Daemon Dataplane Done;
    swarmr::daemon::LogFormat: Json Text;
    swarmr::import::Fate: Lacks LeftOut Made Stays;
    swarmr::import::Kind: Config Network Node Secret Service;
    swarmr::import::Note: Bound Changed Dropped Mind;
    swarmr::manager::authority::AuthorityError: Authority Request;
    swarmr::manager::force_new_cluster::Left: Backup Log;
    swarmr::manager::force_new_cluster::RecoveryError: Disk State;
    swarmr::manager::peers::PeerCallError: Silent Unreachable;
    swarmr::message::attachment::AttachError: NoSuchNetwork Rejected Unavailable;
    swarmr::message::control::Answer: Batch Done Examined Found Images Member Missing NotLeader Prepared Proposed
        Refused Renewed Start SteadyTime TasksLeft Unknown Volumes;
    swarmr::message::control::Ask: ChangeAttachments Examine FindMe HandOver HasTwin Images IsMember Leave Missing Ping
        PrepareLevel PrepareMember Propose ProposeBatch ProposeFor RemoveImage RemoveVolume Renew ReserveAttachment
        ShutDown Start SteadyTime Superseded Volumes;
    swarmr::message::control::Found: Another Nobody You;
    swarmr::message::engine::Errand: Container Events Exec List Load LoadHistory;
    swarmr::message::image::Answer: Described Found Later Nothing Offered Piece Refused;
    swarmr::message::image::Ask: Describe Find Offer Piece;
    swarmr::message::image::ImageOrigin: Local Registry Untracked Unverified;
    swarmr::message::join::AdmitReply: Admitted Refused Unreachable;
    swarmr::message::join::JoinReply: Denied Granted Unavailable;
    swarmr::message::join::ReturnReply: Refused Unavailable Welcome;
    swarmr::message::load::Subject: Node Service Task;
    swarmr::message::session::ToAgent: Assign AssignChunk Heartbeat MayRun Redirect Removed Time Twin;
    swarmr::message::session::ToManager: Applied AskTime Called Described Heartbeat Hello MayRun Reports Transfer;
    swarmr::message::volume::ArchiveError: Conflict Failed Invalid NotFound;
    swarmr::message::volume::ArchiveMessage: Backup Data End Error Proceed Ready Restore;
    swarmr::message::volume::Quiesce: No Pause Stop;
    swarmr::message::volume::TransferReply: Accepted Refused;
    swarmr::metrics::Kind: Counter Gauge Histogram;
    swarmr::metrics::Of: Cluster Manager Node;
    swarmr::plan::Fix: Activate AddPlugin AskForDevices DropConstraint Free FreeCpus FreeMemory FreePort LowerBudget
        Prefer RaiseMaxReplicas RaiseQuota ReserveCpus ReserveGeneric ReserveMemory Return SetLabel Tolerate Upgrade
        UseImageFor;
    swarmr::plan::Obstacle: Affinity AntiAffinity Availability Constraint Cpus FeaturesUnsupported HostPort MaxReplicas
        Memory Network Platform Plugin Short Shutdown State Taint;
    swarmr::plan::Restraint: NoRoom Pace Silence Stopped Update Window;
    swarmr::plan::Step: Make Place Preempt Rollout Run Stop Wait;
    swarmr::plan::Wait: Delay Dependency InFlight Monitor NextRun NoTimes Paused PausedByUser Promotion Rebalance
        RunsStopping Step Stopped Suspended Unavailable Volume;
    swarmr::post::PostError: Refused Silent Unreachable;
    swarmr::spec::Availability: Active Drain Pause;
    swarmr::spec::FailureAction: Continue Pause Rollback;
    swarmr::spec::Mode: Global GlobalJob Replicated ReplicatedJob;
    swarmr::spec::Role: Manager Worker;
    swarmr::spec::UpdateOrder: StartFirst StopFirst;
    swarmr::spec::constraint::ParseConstraintError: Key NoOperator Operand Value;
    swarmr::spec::extension::Amount: Count Percent;
    swarmr::spec::extension::ContainerRole: Init Main Peer Sidecar;
    swarmr::spec::extension::Measure: Cpu Memory Metric Requests;
    swarmr::spec::extension::PodField: Annotation Annotations ClusterCa HostIp Label Labels Name Namespace NodeCpu
        NodeMemory NodeName PodIp ServiceAccount Text Token Uid;
    swarmr::spec::extension::PortRef: Name Number;
    swarmr::spec::extension::ProxyProtocol: V1 V2;
    swarmr::spec::extension::PullPolicy: Always IfNotPresent Never;
    swarmr::spec::extension::Rebalance: Auto Off;
    swarmr::spec::extension::ReplaceAfter: Never Silence;
    swarmr::spec::extension::StepSize: Percent Slots;
    swarmr::spec::extension::StepUnit: Requests Tasks;
    swarmr::spec::extension::Strategy: Binpack Spread;
    swarmr::spec::extension::Strength: Preferred Required;
    swarmr::spec::extension::VariableValue: AllKeys Field Key Literal;
    swarmr::spec::extension::dependency::Condition: Completed Healthy Started;
    swarmr::spec::file::FileId: Config Secret;
    swarmr::spec::file::FileKind: Config Secret;
    swarmr::spec::generic::GenericResource: Discrete Named;
    swarmr::spec::image::ReferenceError: Digest Empty Name Tag TooLong UpperCase;
    swarmr::spec::kubernetes::WorkloadKind: CronJob DaemonSet Deployment Job Pod StatefulSet;
    swarmr::spec::namespace::QuotaResource: Configs Cpu LimitCpu LimitMemory Memory Networks PublishedPorts Secrets
        Services Tasks Volumes;
    swarmr::spec::policy::RestartCondition: Any None OnFailure;
    swarmr::spec::remote::ClientRole: Admin Operator Viewer;
    swarmr::spec::routing::BackendProtocol: H2c Http;
    swarmr::spec::routing::CertificateSource: Acme Cluster KubernetesSecret Secret;
    swarmr::spec::routing::RouteTls: Acme Auto Cluster KubernetesSecret Off Secret;
    swarmr::spec::schedule::ClockError: Cron Zone;
    swarmr::spec::schedule::Concurrency: Allow Forbid Replace;
    swarmr::spec::schedule::CronError: Count Never Part Word;
    swarmr::spec::selector::Operator: DoesNotExist Exists In NotIn;
    swarmr::spec::service::EndpointMode: Dnsrr Vip;
    swarmr::spec::service::Protocol: Sctp Tcp Udp;
    swarmr::spec::service::PublishMode: Host Ingress;
    swarmr::spec::taint::TaintEffect: NoExecute NoSchedule PreferNoSchedule;
    swarmr::spec::template::Ask: Config Env Secret;
    swarmr::spec::template::FileTemplateError: Invalid TooLong Unknown;
    swarmr::spec::template::TemplateError: Invalid TooLong Unclosed Unknown;
    swarmr::spec::topology::Topology: EngineLabel Hostname Id NodeLabel;
    swarmr::spec::unlock_key::UnlockKeyError: Character Length Prefix;
    swarmr::spec::volume::NameScope: Node Service Slot Task;
    swarmr::spec::volume_name::NamePattern: Between Exact;
    swarmr::stack::Content: Bytes Missing Unreadable;
    swarmr::stack::Outcome: Made Refused Wants;
    swarmr::state::AnyNetwork: Local Overlay;
    swarmr::state::Change: Assign BindVolumes CreateTask DeleteTask EndRebalance Preempt Reinstate ReplaceTask RollBack
        SetDesired SetDisplaced SetJob SetRollout SetState SetWaiting;
    swarmr::state::FindError: Ambiguous NotFound;
    swarmr::state::Op: AddNode AddNodeByToken ChangeAlerts ChangeAttachments ChangeCertificates ChangeRoot ChangeVolume
        Conditional CreateClient CreateConfig CreateLocalNetwork CreateNetwork CreateSecret CreateService CreateSession
        CreateToken CreateUser CreateWebhook DeleteTask EndRotation FailRollout FormerManagerTold InitCluster NodeFenced
        NodeShutsDown NoteBackup NoteDeliveries NoteRefusals NoteSilences ObserveNodes Plan RaiseLevel Rebalance Recover
        RemoveClient RemoveConfig RemoveNamespace RemoveNetwork RemoveNetworkPolicy RemoveNode RemoveRegistry
        RemoveSecret RemoveSelectorService RemoveService RemoveSession RemoveToken RemoveUser RemoveWebhook RenewConfig
        RenewSecret Report ReportTransfer ReserveAttachment RunJob ScaleServices SetClockOffset SetMember SetRegistry
        SetTaskMetadata SteerService UpdateCluster UpdateConfig UpdateNode UpdateSecret UpdateService UpdateUser
        WriteDocuments WriteNamespace WriteNetworkPolicy WriteSelectorService;
    swarmr::state::Rejected: AddressesExhausted Budget ClusterExists ConditionFailed Conflict Denied DependencyCircle
        DocumentChanged DoneBefore FileInUse Immutable InUse IngressPresent Invalid KeyInUse LastManager LevelTooLow
        ManagerTooOld NameTaken NoCluster NoPreviousSpec NoSuchRevision NodeNotDown NodeNotFenced NotAJob NotFound
        NotNow OldTerm OwnedByDocument PoolExhausted PoolOverlapsHosts PortTaken PortsExhausted QuotaExceeded
        RouteConflict RunGoesOn Stale StillManager Subnet6Overlaps SubnetOverlaps TokenSpent Unchangeable Volume;
    swarmr::state::Reply: Done Planned Rejected Written;
    swarmr::state::alert::Severity: Critical Info Warning;
    swarmr::state::assignment::Want: Draining Ready Removed Running Stopped;
    swarmr::state::claims::Shortage: Device Devices Generic Named;
    swarmr::state::codec::DecodeError: Empty Malformed Version;
    swarmr::state::command::ServiceChange: RollBack Spec;
    swarmr::state::command::Steer: Pause Promote Restart Resume RollBackTo Start Stop;
    swarmr::state::condition::Scarce: Bytes Files;
    swarmr::state::dependency::Standing: Missing Tasks Updating;
    swarmr::state::host_network::AddressRole: Gateway Own Peer Resolver;
    swarmr::state::job::Cause: Created Due Requested Updated;
    swarmr::state::job::Outcome: Completed Failed Replaced;
    swarmr::state::job::Record: Omission Run;
    swarmr::state::job::Why: Missed Overlap TooMany;
    swarmr::state::network::Holder: Container Gateway Reserved Selector Service Task;
    swarmr::state::node::NodeState: Down Ready Unknown;
    swarmr::state::registry::Credential: Helper Login;
    swarmr::state::rejected::Kind: Client Cluster Config Document Namespace Network NetworkPolicy Node Registry Secret
        SelectorService Service Task Token User Volume Webhook;
    swarmr::state::revision::RevisionCause: Created RolledBack RolledBackByItself Updated;
    swarmr::state::rotation::RootChange: Keep Replace Supplant;
    swarmr::state::service::Hold: Deadline Failure Promotion User;
    swarmr::state::service::RolloutState: Completed Paused RollbackCompleted RollbackPaused RollbackStarted Updating;
    swarmr::state::stay::Stay: Budget Delay Down Last NowhereElse Successor Turn;
    swarmr::state::task::ContainerPhase: Exited Running Waiting;
    swarmr::state::task::DesiredState: Ready Remove Running Shutdown;
    swarmr::state::task::Displaced: Final Revocable;
    swarmr::state::task::NodeRejection: AffinityNotSatisfied AntiAffinity ConstraintNotSatisfied DeviceUnavailable
        FeaturesUnsupported HostPortInUse InsufficientResources MaxReplicasPerNode MissingPlugin NetworkConflict
        NodeTooOld NotAvailable UnsupportedPlatform UntoleratedTaint;
    swarmr::state::task::PreparationDelay: Fixed UntilImageArrives;
    swarmr::state::task::Replacement: At Never Ordered WhenPossible;
    swarmr::state::task::Slot: Completion Node Replica RunOnNode;
    swarmr::state::task::TaskState: Accepted Assigned Complete Failed New Orphaned Pending Preparing Ready Rejected
        Running Shutdown Starting;
    swarmr::state::task::Waiting: AddressesExhausted Claim CrashLoop Dependency Fence Leaving MinReady NoSuitableNode
        NodeDown Ordered Predecessor Preempting Quota Recreate RestartDelay Volume;
    swarmr::state::volume::Affinity: Binds Bound None Preferred;
    swarmr::state::volume::BindCause: Move Task Upgrade User;
    swarmr::state::volume::BindProgress: Listed Reserved Used;
    swarmr::state::volume::Pass: Final Live;
    swarmr::state::volume::TransferStatus: Done Failed Progress Retrying;
    swarmr::state::volume::VolumeAction: Backup Bind CancelMove Move Release Remove Restore;
    swarmr::state::volume::VolumeProblem: Conflict Down Drained Missing Moving Outdated Paused Rejected Removed;
    swarmr::state::webhook::WebhookFormat: Discord Json Ntfy Slack;
    swarmr_raft::CallKind: Append Heartbeat Other Snapshot Vote;
    swarmr_raft::Former: Nothing Plain Seal;
    swarmr_raft::InitializeError: AlreadyInitialized NotThisMember Stopped TimedOut;
    swarmr_raft::MembershipError: IdInUse LastVoter NoQuorum NotCaughtUp NotLeader Refused Stopped TransferFailed
        Unknown UnknownMember WouldLoseQuorum;
    swarmr_raft::ProposeError: Busy NoQuorum NotLeader Stopped TooLarge Unknown;
    swarmr_raft::ReadError: NoQuorum NotLeader Stopped TimedOut;
    swarmr_raft::Role: Candidate Follower Leader Learner;
    swarmr_raft::StartError: Config Damaged Format InUse Io Stopped WrongMember;
    swarmr_raft::TransportError: TimedOut Unreachable;
    swarmr_raft::WaitError: Stopped TimedOut;
    swarmr_raft::disk::Damage: End Flip Zeros;
    swarmr_raft::disk::Fate: Kept Lost Torn;
    swarmr_raft::disk::Fault: Full ShortWrite Sync Write;
    swarmr_raft::disk::Open: Any Empty New Read Write;
    swarmr_raft::disk::Unsynced: Length Name Sector;
    swarmr_net::balance::ConntrackError: Ended Refused Socket;
    swarmr_net::balance::Flows: Abandoned Before Departed Of RedirectedLookups UnredirectedLookups;
    swarmr_net::balance::HoldProblem: Bind Held;
    swarmr_net::balance::NftError: Command Elements;
    swarmr_net::balance::PolicyError: BridgeFilter Rules;
    swarmr_net::balance::Protocol: Sctp Tcp Udp;
    swarmr_net::balance::ProxyProtocol: V1 V2;
    swarmr_net::datapath::Carried: ByKernel InUserSpace;
    swarmr_net::datapath::Part: Container DataPlane EngineNetwork Firewall HostFirewall Overlay Port Rules Tunnel;
    swarmr_net::datapath::Problem: Firewall Hold Names Obstruction Overlay Plane Policies Reserved Rules;
    swarmr_net::datapath::StartError: Netlink;
    swarmr_net::dataplane::RemoteError: Refused Silent Start Tunnel;
    swarmr_net::dataplane::ServeError: Listen;
    swarmr_net::dns::Answer: Alias Empty Forward NotFound NotInZone Pointer Refused Served V4 V6;
    swarmr_net::dns::Kind: Other Pointer Served V4 V6;
    swarmr_net::gossip::Change: Gone Set;
    swarmr_net::gossip::Event: Alive Changed Dead Suspect;
    swarmr_net::gossip::Fact: Address Load Task TunnelKey;
    swarmr_net::gossip::FactKey: Address Load Task TunnelKey;
    swarmr_net::gossip::Output: AskKernel Event Send;
    swarmr_net::gossip::Phase: Draining Serving;
    swarmr_net::gossip::Reason: Silent Unresponsive;
    swarmr_net::gossip::Standing: Alive Dead Suspect;
    swarmr_net::identity::CaError: Key KeyOfAnother Name Root;
    swarmr_net::identity::CertificateError: Field Missing Names Unreadable;
    swarmr_net::identity::IdentityError: Certificate Closed Empty File Key KeyOfAnother Pem Untrusted;
    swarmr_net::identity::IssueError: Name Request Sign;
    swarmr_net::identity::Role: Manager Worker;
    swarmr_net::identity::SuccessionError: EndsSoon NoSuccessor Refused Sign Subject;
    swarmr_net::identity::TokenError: Character Fips Length Prefix TooLarge;
    swarmr_net::membership::Absence: Silent Suspected Unresponsive;
    swarmr_net::overlay::NetlinkError: Broken NoDevice Refused Socket TimedOut;
    swarmr_net::overlay::OverlayProblem: BridgeMissing Observe Step Switch;
    swarmr_net::overlay::Step: AddAddress AddEntry AddFlood AddTunnel DeleteAddress DeleteEntry DeleteFlood
        DeleteForward DeleteNeighbour DeleteTunnel SetBridge SetForward SetHairpin SetNeighbour;
    swarmr_net::quic::Access: Anonymous Manager Node;
    swarmr_net::quic::CallError: AnswerTooLarge GivenUp Lost NoConnection NotSent RequestTooLarge Timeout;
    swarmr_net::quic::ConnectionLost: Broken ByPeer Here Reset Silent;
    swarmr_net::quic::DatagramError: Lost TooLarge Unsupported;
    swarmr_net::quic::DialError: Closed Lost NoAddress NoIdentity NotManager NotTrusted NotTrustedThere Refused Timeout
        Unreachable WrongNode WrongRoot;
    swarmr_net::quic::FrameError: EndedByPeer Lost Stalled TooLarge Torn;
    swarmr_net::quic::RefusalCode: Busy CertificateRequired Disconnected Done LifetimeOver ManagerRequired NotAdmitted
        Other OtherCluster ShuttingDown UnknownProtocol;
    swarmr_net::tunnel::TunnelError: Device Port SetUp Threads;
}

// The methods and constants of each type and trait object.
associated! {
    dyn swarmr::agent::ImageEngine: find find_in_registry images load platform platforms_of remove save tag;
    dyn swarmr::agent::NetworkDriver: apply called callers compare connect echo fence figures problems reconcile;
    dyn swarmr::agent::Runtime: confinement counters create create_volume describe disconnect_all ensure_local_network
        ensure_network ensure_sandbox_image exec exit_record folder inspect inspect_image inspect_volume is_paused list
        list_networks list_volumes listened_ports probe pull remove remove_network remove_volume set_paused
        standalone_containers start stop told volume_users watch watch_standalone watch_volumes;
    dyn swarmr::agent::Vault: open seal;
    dyn swarmr::api::Control: assignment autopilot certificate_trouble cluster_time consensus current_tasks
        election_timeout examine explain failing_loops figures fresh_id fresh_token hand_over has_lost_state
        image_holders images init is_alongside_swarm join lag leave listen_ip load_history loads local_state
        metrics_address missing_paths now propose reach_engine reach_volumes read rehearse remove_image remove_volume
        restore scaling standalone standing states_since traces unlock volumes_of watch_state written_trail;
    dyn swarmr::api::UiHandler: answer has_guests invite knows;
    dyn swarmr::api::UsageSource: load load_history;
    dyn swarmr::api::client::Connector: open;
    dyn swarmr::api::client::deploy::Reporter: report_change say;
    dyn swarmr::api::control::StandaloneControl: name_servers refresh reserve;
    dyn swarmr::clock::Clock: now;
    dyn swarmr::manager::loads::LoadSource: load;
    swarmr::access::Denied: outside_namespaces;
    swarmr::access::Policy: acting_as change_image change_volume engine_volume existing_container existing_service
        limited_to load_images new new_container prune_volumes service without_allow_lists;
    swarmr::access::nodes::KnownRole: by_state by_trust;
    swarmr::access::nodes::Rank: of;
    swarmr::access::nodes::Request: permit rule;
    swarmr::access::nodes::Told: by_state by_trust;
    swarmr::access::rbac::Rbac: allows allows_named check_account check_write is_admin is_current new rules;
    swarmr::access::rbac::Subject: account groups user_name;
    swarmr::agent::Agent: applied assign assignment assignments certified changes close dead describe descriptions
        engine examine full_report hear image_holders images load load_history missing_paths network_figures
        next_reports node note_host_shutdown record_attempt remove_image remove_volume serve_images set_host set_paths
        standalone start troubles volume_service volumes;
    swarmr::agent::AgentConfig: new;
    swarmr::agent::Confinement: in_mode mount_options of_engine owner;
    swarmr::agent::Counters: usage;
    swarmr::agent::Docker: new;
    swarmr::agent::FakeNetworkDriver: applied applies call set_busy set_failing;
    swarmr::agent::FakeRuntime: come_back containers created end_before_listening exit exit_container go_down history
        networks new occupy open remove_behind_our_back running set_health set_responsive shut_down spec_of;
    swarmr::agent::Inventory: complete new;
    swarmr::agent::NetDriver: new;
    swarmr::agent::RuntimeError: is_passing;
    swarmr::agent::TaskSockets: release_all reopen start task_at tasks;
    swarmr::agent::runtime::EngineVolume: is_anonymous is_plain local of_mount;
    swarmr::agent::runtime::counters::kernel::Kernel: container containers machine runs ways_out;
    swarmr::agent::runtime::deadlines::Bounded: new;
    swarmr::api::AlertKind: of;
    swarmr::api::EngineProxy: new with_loads;
    swarmr::api::UiRequest: as_client as_guest as_user check_sign_in cookie end_session has_users here is_revoked now
        revoked start_session user_cookie_name;
    swarmr::api::client::Client: age broken collect connect delete exchange get_bytes head is_remote new pass ping
        post_empty remote request_id server_pid socket stream that_waits_for_nobody with_backup_key with_deadline
        with_login within write write_as;
    swarmr::api::client::ClientError: is_stale;
    swarmr::api::client::Streamed: content_type header next;
    swarmr::api::client::deploy::ChangeLog: begin new say;
    swarmr::api::client::deploy::Kind: path;
    swarmr::api::control::Consensus: quorum;
    swarmr::api::control::Standing: is_manager;
    swarmr::api::control::StatusReport: alert are_managers_ready problem warning;
    swarmr::api::wire::Event: cursor dropped;
    swarmr::api::wire::Node: is_down name;
    swarmr::api::wire::Task: containers is_ready not_ready_reason restarts;
    swarmr::api::wire::TlsInfo: of;
    swarmr::api::wire::image::ResolvedImage: pin;
    swarmr::api::wire::namespace::Namespace: usage_of;
    swarmr::api::wire::page::PageOpen: LIFETIME;
    swarmr::api::wire::route::Route: proposes shows_state;
    swarmr::api::wire::route::object::ObjectKind: ALL noun parse path;
    swarmr::api::wire::route::service_action::Verb: ALL parse;
    swarmr::api::wire::route::volume_action::Verb: parse;
    swarmr::api::wire::selector::SelectorService: ready_members;
    swarmr::api::wire::task::DesiredState: of word;
    swarmr::api::wire::trust::Roots: of of_node;
    swarmr::backup::Backup: contents read read_from verify write;
    swarmr::backup::BackupKey: bytes new reveal;
    swarmr::backup::BackupWriter: new write_to;
    swarmr::credential::AuthConfig: new of_token to_json;
    swarmr::import::Item: lines;
    swarmr::import::Kind: path;
    swarmr::import::Move: lines;
    swarmr::import::Plan: changes lacking;
    swarmr::import::Swarm: hostname service shares_machines;
    swarmr::import::Task: is_there;
    swarmr::manager::Manager: answer certify_itself certify_itself_until failing_loops group initialize loads raft_id
        serve_admit serve_join serve_raft serve_return serve_session start state states_since stop store until_leading;
    swarmr::manager::loads::LoadReader: new of of_tasks;
    swarmr::message::attachment::ReservedAttachment: for_test new;
    swarmr::message::engine::EngineRequest: begins_at_once read;
    swarmr::message::image::ImageHolder: copied_from created_at has_same_image is_known_as origin platforms provenance
        runs_on;
    swarmr::message::image::ImagePlatform: runs_on;
    swarmr::message::image::Provenance: origin;
    swarmr::message::load::LoadHistory: add;
    swarmr::message::load::Loads: routes tasks traffic_of;
    swarmr::message::load::NodeLoad: bounded without_tasks;
    swarmr::message::load::ProxyStatus: bounded;
    swarmr::message::load::Traffic: add error_rate latency_ms;
    swarmr::message::load::Usage: add;
    swarmr::message::volume::TransferRefusal: permanent;
    swarmr::metrics::Histogram: note read;
    swarmr::metrics::Page: CONTENT_TYPE add_times finish;
    swarmr::plan::Advice: hold lines new why;
    swarmr::plan::Agenda: new_leader pass wake_at;
    swarmr::plan::Obstacle: rejection;
    swarmr::plan::Remedy: text;
    swarmr::plan::RequestCounts: add;
    swarmr::plan::SteadyClock: boot jump now set start;
    swarmr::plan::Suggestion: text;
    swarmr::plan::WorkQueue: interrupted new_leader pass resume suspend wake_at;
    swarmr::post::Roots: from_pem;
    swarmr::post::Target: below head post post_any reveal;
    swarmr::spec::Autopilot: LABEL NEVER ZONE allows patience problems zone;
    swarmr::spec::ClientId: bits from_bits of_certificate;
    swarmr::spec::ClusterId: bits from_bits;
    swarmr::spec::ClusterSpec: DAEMON_TIMEOUT autopilot daemon_timeout denies_task_host_access holds_level
        kubernetes_api locks_managers operator_log_destinations operator_mounts remote_api routing sets_routing
        task_history_limit;
    swarmr::spec::ConfigId: bits from_bits;
    swarmr::spec::Constraint: holds;
    swarmr::spec::ContainerSpec: files presume_files redirect_files refers_to stop_grace_period written_files;
    swarmr::spec::Digest: from_bytes hex;
    swarmr::spec::Mode: is_job scaled;
    swarmr::spec::Nanos: ZERO from_millis from_secs to_std;
    swarmr::spec::NetworkId: bits from_bits;
    swarmr::spec::NetworkSpec: ENCRYPTED is_encrypted subnet_asked;
    swarmr::spec::NodeId: bits from_bits;
    swarmr::spec::NodeSpec: taints;
    swarmr::spec::OperationId: bits fresh from_bits made_at of_key step;
    swarmr::spec::RequestId: bits from_bits;
    swarmr::spec::RestartPolicy: condition delay max_attempts window;
    swarmr::spec::Schedule: HISTORY_RUNS MISSED_WINDOW MOST_AT_ONCE MOST_HISTORY_RUNS clock history_runs missed_window
        retimes;
    swarmr::spec::SecretId: bits from_bits;
    swarmr::spec::ServiceId: bits family from_bits;
    swarmr::spec::ServiceSpec: autoscale backoff bindings combines_default_bridge connections container_specs
        container_specs_mut containers containers_with_fields disruption_budget extends_same_tasks extension files
        has_named_volumes has_routes heed_autoscale_labels host_ips hostname_template images is_global
        is_host_network_pod is_single is_strict_single is_workload_of listed_routes main_container max_error_rate
        may_mount_volume mounts named_volumes needs_ingress needs_sandbox networks ordered other_containers pod_fields
        port_extension ports preempts priority publish publish_anew publish_elsewhere publishes_in_mesh
        qualify_references replace_after replicas resolve_port restarts_in_place rollback_policy route_labels routes
        schedule share_of stack steps_by task_limits task_reservations task_volumes tolerations update_monitor
        update_policy update_steps uses_host_network uses_nodes_network uses_pod_features uses_routing
        uses_scheduling_features value_refs value_refs_mut wants_vip workload;
    swarmr::spec::TaskId: bits family from_bits of;
    swarmr::spec::TaskSpec: constraints placement reservations without_pins;
    swarmr::spec::Timestamp: whole_seconds;
    swarmr::spec::TokenId: bits from_bits;
    swarmr::spec::UnlockKey: expose from_bits parse;
    swarmr::spec::UpdatePolicy: MONITOR new;
    swarmr::spec::by_id::ById<NodeId, ()>: contains get insert remove reserve;
    swarmr::spec::cluster::Dispatcher: HEARTBEAT_PERIOD tolerated_silence;
    swarmr::spec::config::Templating: GOLANG;
    swarmr::spec::container::Mount: binds_engine_socket binds_engine_socket_directory is_bare_engine is_bind
        is_named_volume keeps_no_local_data name_contains_slot name_scope pin pin_text set_bare_engine set_pin sub_path
        volume_host_path volume_templates;
    swarmr::spec::device::DeviceMapping: covers;
    swarmr::spec::device::DeviceRequest: gpus kind may_take;
    swarmr::spec::extension::AffinityRule: selects;
    swarmr::spec::extension::Amount: is_zero round_down round_up;
    swarmr::spec::extension::Autoscale: SCALE_DOWN_AFTER bounds scale_down_after sleeps targets widest;
    swarmr::spec::extension::Backoff: delay delay_after_failed_start delay_after_rejection new resets_after;
    swarmr::spec::extension::Bounds: nearest;
    swarmr::spec::extension::ConfigDirectory: add_to;
    swarmr::spec::extension::Connections: HEAVIEST no_weight weight;
    swarmr::spec::extension::ContainerOptions: MAIN none;
    swarmr::spec::extension::ContainerRef: limits reservations;
    swarmr::spec::extension::DisruptionBudget: required;
    swarmr::spec::extension::EnvSource: parse;
    swarmr::spec::extension::Extension: REVISIONS container_options keep_ports_of makes_same_tasks
        remove_unused_task_volumes restarts_in_place revisions_limit;
    swarmr::spec::extension::FieldFile: mode;
    swarmr::spec::extension::HttpAction: path;
    swarmr::spec::extension::MetricsEndpoint: path;
    swarmr::spec::extension::NamedPort: is_name;
    swarmr::spec::extension::PortBinding: overlaps;
    swarmr::spec::extension::PortExtension: about is_about is_empty;
    swarmr::spec::extension::Probe: failure_threshold initial_delay period success_threshold timeout;
    swarmr::spec::extension::ReplaceAfter: CAUTIOUS;
    swarmr::spec::extension::RollingExtension: ERROR_RATE_MONITOR PROGRESS_DEADLINE has_bounds;
    swarmr::spec::extension::ScratchMount: add_to;
    swarmr::spec::extension::SlotVolume: mount;
    swarmr::spec::extension::StepSize: of;
    swarmr::spec::extension::StepUnit: slots;
    swarmr::spec::extension::TaskVolume: is_scratch;
    swarmr::spec::extension::Toleration: tolerates;
    swarmr::spec::extension::ValueRef: assigned_name extract extract_all resource subject;
    swarmr::spec::extension::VariableValue: reference;
    swarmr::spec::extension::VolumeFile: is_all_keys mode;
    swarmr::spec::extension::init::InitContainer: container;
    swarmr::spec::file::FileKind: word;
    swarmr::spec::file::FileReference: path read;
    swarmr::spec::generic::GenericResource: discrete kind named value;
    swarmr::spec::id::Ids: new next_bits next_u64;
    swarmr::spec::kubernetes::Workload: is_indexed makes_same_tasks;
    swarmr::spec::kubernetes::WorkloadKind: resource;
    swarmr::spec::namespace::NamespaceRoles: grant highest is_cluster_wide role_in;
    swarmr::spec::namespace::NamespaceSpec: apply_defaults label max_priority missing_resources weight;
    swarmr::spec::namespace::Quota: limit set;
    swarmr::spec::namespace::QuotaResource: ALL format name;
    swarmr::spec::network::IpamConfig: is_ipv6;
    swarmr::spec::network::Subnet: base contains host new offset overlaps prefix prefix_in size split;
    swarmr::spec::network_policy::PolicyPeer: selects_tasks;
    swarmr::spec::remote::ClusterExtension: problems;
    swarmr::spec::remote::RemoteApi: USUAL_PORT;
    swarmr::spec::routing::CertificateSource: is_issued;
    swarmr::spec::routing::HttpRoute: IDLE_TIMEOUT TIMEOUT address certificate_source host idle_timeout normalized path
        pattern redirects secrets timeout;
    swarmr::spec::routing::Routing: ACME_DIRECTORY HTTPS_PORT HTTP_PORT acme_directory http_port https_port url;
    swarmr::spec::schedule::Clock: after last_between new show times_after;
    swarmr::spec::schedule::Cron: every_hour has_day has_month times_from;
    swarmr::spec::secret::SecretPayload: expose;
    swarmr::spec::selector::LabelSelector: is_empty matches_labels;
    swarmr::spec::selector::SelectorPort: target;
    swarmr::spec::selector::SelectorServiceSpec: routed_port selects_tasks wants_vip;
    swarmr::spec::service::Platform: runs_on;
    swarmr::spec::service::ReplicatedJob: max_concurrent total_completions;
    swarmr::spec::subnet6::Subnet6: base contains host is_as_large_as new overlaps prefix;
    swarmr::spec::taint::Taint: from_label label;
    swarmr::spec::taint::TaintEffect: ALL name;
    swarmr::spec::text_file::EnvLine: error warning;
    swarmr::spec::topology::Topology: ALLOWED parse;
    swarmr::spec::volume_name::NamePattern: matches of overlaps;
    swarmr::stack::Folder: absolute inside of_file resolve;
    swarmr::stack::Stack: qualify;
    swarmr::stack::Variables: apply expand fill_in get list;
    swarmr::state::Alert: key;
    swarmr::state::AnyNetwork: engine_name find id is_attachable name;
    swarmr::state::AuditLog: LENGTH add after answered entries find forgotten head link;
    swarmr::state::Change: placed_on rejects;
    swarmr::state::Cluster: certificate_life trust turned_away;
    swarmr::state::Command: new;
    swarmr::state::Job: close_standing_runs created is_live live_runs omit replace_live_runs run runs set_end
        standing_run start trim;
    swarmr::state::Level: FIRST NEWEST SECOND THIRD number;
    swarmr::state::LocalNetwork: engine_name name;
    swarmr::state::Meta: new write;
    swarmr::state::Network: former_nodes free gateway gateway_offset gateways hold is_nearly_full name needed_by pool
        range ranges release twin usable;
    swarmr::state::Node: advertised_addresses current_versions drain_is_forced drained_by facts goes_down is_down
        is_drained is_draining is_expected_back is_known_by is_manager is_unreachable keeps_tasks reason responds
        runs_platform_of silent_since takes_tasks takes_tasks_since unmet_constraint was_shut_down;
    swarmr::state::Op: effects is_audited needs takes_room;
    swarmr::state::Origin: LEVEL;
    swarmr::state::Record: json;
    swarmr::state::Service: all_specs current_versions keeps_apart keeps_near name newly_asked revision revision_at
        scale spec_at;
    swarmr::state::State: acme_account add_node added_routes affected_config affected_configs affected_secret
        affected_services alert alerts all_documents all_networks all_networks_of any_network apply assigned_routes
        assigned_selector assignment attached_to autopilot backed_up_at certificate_hosts challenge_hosts
        changed_configs changed_documents changed_local_networks changed_namespaces changed_network_policies
        changed_networks changed_nodes changed_route_certificates changed_secrets changed_selector_services
        changed_services changed_tasks changed_volumes check_budget check_level check_not_moving check_ownership
        check_quota check_volume_quota client clients clock clock_jumped_at clock_offset cluster cluster_ca
        cluster_capacity config config_users configs create_local_network create_network deleting_documents
        departed_namesake dependents_of document document_by_uid document_service document_users documents documents_in
        documents_written file_bytes file_count file_named find_any_network find_client find_config find_network
        find_node find_secret find_service find_service_named find_task find_token footprint former_root_can_go
        free_subnet_sized from_snapshot has_blocked_networks has_namespaces has_priorities has_routes index ingress
        init_cluster is_cut_off is_network_volume is_on_live_node is_outdated_copy is_preemptible
        is_published_before_ready is_serving is_steady is_strict is_volume_missing is_volume_mounted_on kubernetes_node
        kubernetes_node_name level local_networks local_networks_of lowest_priority manager_addrs managers
        may_run_unseen mesh_network missing_claim move_of_report move_pass move_target namespace namespace_of
        namespace_of_service namespace_usage namespaces network network_policies network_policy network_user networks
        networks_of new_selector_routes next_level no_room node nodes nodes_under_former_root note_silences
        operator_mounts owned_documents permits pod_annotations pod_hostname pod_labels pod_name pod_uid policies_of
        port_user published_ports quota_used quota_wait raise_level read_snapshot recover registries remove_network
        report reserved_port restricted_to roomier_than route_authority route_certificate route_certificates
        route_challenge route_secret routed_selectors routed_services routes_for_host routes_of secret secret_users
        secrets selector_service selector_services selectors_sharing_host selectors_using_secret selects service
        service_changed service_named service_or_departed services services_and_departed services_keeping_apart
        services_leaving_nodes services_on services_sharing_host services_waiting_for_neighbours
        services_waiting_for_nodes session slot_volumes spec_of standalone_user_of steady_clock subject
        supplied_certificate task task_count task_metadata task_volumes tasks tasks_of tasks_on tasks_on_network
        to_cluster_time to_snapshot to_steady_time token token_key tokens total_footprint touched trail unassigned usage
        user users uses_config uses_document uses_secret volume volume_binding volume_copies volume_holders volume_host
        volume_move volume_moves volume_names volume_node volume_node_problem volume_tasks volume_users volume_uses
        volume_wait volumes volumes_allow volumes_bound_to warned_documents webhook webhooks webhooks_using workload_of
        write_snapshot;
    swarmr::state::Task: came_by_a_step detail ended_by_itself has_ended has_failed is_ready is_serving is_unplaced
        is_wanted may_be_forgotten may_be_reinstated new occupies_node open_ports preparation_delay
        waits_for_dependencies;
    swarmr::state::Touched: assignments begin forget load loads_since node nodes_since service services_since;
    swarmr::state::Trail: LENGTH after entries find forgotten head link;
    swarmr::state::Usage: add has_port remove;
    swarmr::state::alert::Severity: word;
    swarmr::state::assignment::AssignedNetwork: to_network twin;
    swarmr::state::assignment::Assignment: services_at strict_tasks;
    swarmr::state::assignment::AssignmentCache: assignment changed_tasks update;
    swarmr::state::assignment::AssignmentDelta: apply between;
    swarmr::state::assignment::AssignmentParts: has_same_content into_assignment managers stamp tasks;
    swarmr::state::assignment::RouteBackend: port;
    swarmr::state::claims::ClaimedResources: NONE add count exceeds forget has_name leaves remove;
    swarmr::state::claims::Claims: is_empty;
    swarmr::state::claims::ResourceRequest: claim fits is_empty of;
    swarmr::state::claims::Taken: add count exceeds forget has_name leaves remove;
    swarmr::state::command::RaiseLevel: DESCRIPTIONS_ONLY;
    swarmr::state::command::TaskReport: sequence;
    swarmr::state::condition::Condition: record_attempt;
    swarmr::state::condition::Shortage: find;
    swarmr::state::container::ContainerId: starts_with;
    swarmr::state::files::Files<SecretSpec>: create newest update versions;
    swarmr::state::host_network::HostNetwork: conflict external_addresses lacks;
    swarmr::state::host_network::Prefix: contains of_network overlaps;
    swarmr::state::job::End: replaced;
    swarmr::state::level::Release: of_this_program;
    swarmr::state::network::Held: insert remove;
    swarmr::state::network::Layout: of;
    swarmr::state::node::NodeDescription: count_of lacks_volume level volume;
    swarmr::state::node::NodeStatus: LEFT UNREACHABLE has_left;
    swarmr::state::record::Link: START next;
    swarmr::state::rejected::Kind: word;
    swarmr::state::scaling::Scaling: before begun highest note;
    swarmr::state::service::Rollout: follows is_unfinished is_update noun shown_state started;
    swarmr::state::service::RolloutState: is_active is_paused is_rollback;
    swarmr::state::standalone::AttachedContainer: name;
    swarmr::state::standalone::AttachmentChanges: is_empty is_within_limits;
    swarmr::state::standalone::NodeAttachments: addresses is_empty len networks new;
    swarmr::state::stay::Stay: is_blocked;
    swarmr::state::task::QuotaWait: in_namespace;
    swarmr::state::task::Slot: node number run;
    swarmr::state::text::Text: as_str;
    swarmr::state::token::JoinToken: problem;
    swarmr::state::trail::Entry: is_of link;
    swarmr::state::tunnel::TunnelKey: as_str;
    swarmr::state::usage::Reserved: of;
    swarmr::state::volume::VolumeUse: bound_node is_local;
    swarmr::state::volume::VolumeWait: advice summary;
    swarmr::state::webhook::WebhookFormat: ALL;
    dyn swarmr_raft::Machine: apply published restore restore_from snapshot snapshot_encoder;
    dyn swarmr_raft::Transport: call;
    dyn swarmr_raft::disk::Disk: exists free_bytes list make_dirs open remove rename sync_dir sync_failed;
    dyn swarmr_raft::disk::DiskFile: drop_cache length read_exact_at set_length sync_data try_lock write_all_at;
    swarmr_raft::Position: in_next_era;
    swarmr_raft::Raft: abort add_learner add_member announce initialize last_contact leave_gracefully log_stats promote
        propose read_barrier read_barrier_anywhere read_barrier_confirmed reclaim_space remove_member serve shutdown
        status timing transfer_leader trigger_snapshot update_member_addr wait_applied wait_recovered watch;
    swarmr_raft::Seal: EXTRA_BYTES KEY_BYTES new open seal;
    swarmr_raft::Status: is_leader member since_quorum_ack;
    swarmr_raft::Timing: lan wan with_lease_at_least;
    swarmr_raft::disk::SimDisk: end_before end_process fail fired has_ended hold_syncs holding make_room operations
        record set_free_bytes take_history volume;
    swarmr_raft::disk::Volume: cut damage files unsynced;
    swarmr_net::balance::AddressBlock: contains parse single;
    swarmr_net::balance::Addresses: contains is_subset;
    swarmr_net::balance::Balanced: backends find forget_stale;
    swarmr_net::balance::Firewall: doubt put;
    swarmr_net::balance::Flows: forget;
    swarmr_net::balance::Holds: adopt called held idle release share sleep take;
    swarmr_net::balance::PortBinding: everywhere;
    swarmr_net::balance::Tables: compare is_unseen look policy_drops put put_policies remove repair;
    swarmr_net::balance::Unanswered: forget is_empty;
    swarmr_net::datapath::DataPath: apply called close compare fence figures problems reconcile remove settle start
        start_beside;
    swarmr_net::datapath::Problem: explain;
    swarmr_net::dataplane::Remote: new;
    swarmr_net::dns::DnsServer: answered close set_interceptions set_listeners set_table start;
    swarmr_net::dns::Index: lookup new;
    swarmr_net::fence::Moment: after left now;
    swarmr_net::gossip::Change: key;
    swarmr_net::gossip::Fact: key;
    swarmr_net::gossip::Gossip: doubt facts kernel_answered neighbours new receive set set_members standing take unset
        view wake wake_at;
    swarmr_net::gossip::Life: of_start;
    swarmr_net::gossip::MemberRings: members;
    swarmr_net::gossip::Roster: members;
    swarmr_net::gossip::Time: NEVER ZERO as_micros from_micros since;
    swarmr_net::host::HostMonitor: changed open read;
    swarmr_net::identity::Ca: certify create cross_sign digest from_pem issue issue_client key_pem root_pem;
    swarmr_net::identity::NodeIdentity: as_of chain_pem cluster_id from_pem key node_id not_after renew_at role
        roots_pem save saved_subject signed_at trusted trusts;
    swarmr_net::identity::NodeKey: csr digest from_pem generate to_pem;
    swarmr_net::identity::PeerIdentity: from_chain;
    swarmr_net::identity::Token: digest digest_text generate is_sound parse same_secret with_digest;
    swarmr_net::inside::Inside: connect connect_external connect_to of_process;
    swarmr_net::membership::Membership: doubt serve start view;
    swarmr_net::overlay::DesiredRemote: new;
    swarmr_net::overlay::Have: take;
    swarmr_net::overlay::Mac: UNKNOWN;
    swarmr_net::overlay::ObservedOverlay: take;
    swarmr_net::overlay::Overlay: doubt grow open plan shrink;
    swarmr_net::overlay::Plan: is_empty;
    swarmr_net::overlay::Range: origin;
    swarmr_net::overlay::RemoteWant: new;
    swarmr_net::overlay::Subnet: contains last network new prefix;
    swarmr_net::overlay::Subnet6: contains last network new prefix twin;
    swarmr_net::quic::Address: as_str;
    swarmr_net::quic::CallError: was_not_carried_out;
    swarmr_net::quic::Connection: accept_bi accept_duplex accept_framed accept_uni access alpn close closed lost
        max_datagram_size open_bi open_duplex open_framed open_uni peer read_datagram rtt send_datagram sent set_window;
    swarmr_net::quic::Credentials: anonymous identity new replace;
    swarmr_net::quic::Door: adopt bind bind_anonymous bind_with close credentials disconnect end_untrusted local_addr
        recheck serve stats;
    swarmr_net::quic::Endpoint: adopt bind bind_anonymous bind_with close credentials disconnect end_untrusted
        local_addr recheck serve stats;
    swarmr_net::quic::FramedReceiver: connection recv set_max_frame;
    swarmr_net::quic::FramedSender: finish send;
    swarmr_net::quic::FramedStream: connection recv send split;
    swarmr_net::quic::Peer: node_id;
    swarmr_net::quic::Pool: call door get new remove;
    swarmr_net::quic::Router: new;
    swarmr_net::tls::Reception: accept new;
    swarmr_net::tls::TlsAcceptor: accept accept_with new;
    swarmr_net::tls::TlsClient: call from_pem;
    swarmr_net::tls::Visitor: call from_pem;
    swarmr_net::tunnel::KernelTunnel: compare doubt open put remove traffic;
    swarmr_net::tunnel::PrivateKey: generate public;
    swarmr_net::tunnel::Tunnel: can_become change start traffic;
}

// The generic methods. `_` stands for an argument whose type can be inferred.
generic! {
    swarmr::access::Denied::about: (_, String);
    swarmr::agent::Agent::found: (_, fn(&mut swarmr::state::condition::Condition));
    swarmr::agent::FakeRuntime::listen: (_, Vec<u16>);
    swarmr::agent::FakeRuntime::listen_over_ipv4: (_, Vec<u16>);
    swarmr::api::EngineProxy::serve: (_, tokio::net::UnixStream);
    Client::delete_json::<()>: (_, _);
    Client::download: (_, _, fn(&[u8]) -> Result<(), ClientError>);
    Client::get::<()>: (_, _);
    Client::post::<(), ()>: (_, _, _);
    Client::post_bytes::<()>: (_, _, _);
    Client::post_file::<()>: (_, _, _);
    Client::send_tar: (_, _, _, Empty<io::Result<Bytes>>);
    Client::upgrade::<()>: (_, _, _);
    Client::upload::<()>: (_, _, Empty<io::Result<Bytes>>);
    swarmr::message::volume::TransferRefusal::transient: (String);
    swarmr::metrics::Page::add: (_, _, _, u64);
    ServiceSpec::rename_route_secrets: (_, fn(&str) -> Option<String>);
    ServiceSpec::retain_routes: (_, fn(&HttpRoute) -> bool);
    HttpRoute::rename_secrets: (_, fn(&str) -> Option<String>);
    swarmr::spec::by_id::ById::get_or_insert_with: (_, NodeId, fn() -> u8);
    swarmr::spec::json_size::JsonSize::of::<()>: (_);
    swarmr::spec::parse::ParseError::new: (_, _, String);
    swarmr::spec::secret::SecretPayload::new: (Bytes);
    swarmr::spec::selector::LabelSelector::matches: (_, fn(&str) -> Option<&'static str>);
    swarmr::state::State::remove_file::<SecretSpec>: (_, _, _);
    swarmr::state::members::ClusterMembers::of: (std::iter::Empty<_>);
    swarmr_raft::disk::DiskPath::new: (_, PathBuf);
    swarmr_raft::disk::SimDisk::cut_power: (_, fn(u64) -> u64);
    swarmr_raft::disk::SimDisk::path: (_, PathBuf);
    swarmr_raft::disk::Volume::draw: (_, fn(u64) -> u64);
    swarmr_net::datapath::Drift::new: (_, String);
    swarmr_net::gossip::MemberRings::new: (Vec<_>);
    swarmr_net::identity::NodeIdentity::load: (_, fn(&str) -> Result<String, String>);
    swarmr_net::membership::Members::new: (Vec<_>);
    Endpoint::connect: (_, String, _, _, _);
    Endpoint::connect_any_manager: (_, String, _, _);
    Endpoint::connect_pinned: (_, String, _, _, _);
    Endpoint::set_admission: (_, fn(&PeerIdentity, Access, &'static str) -> Result<(), Refusal>);
    swarmr_net::quic::Pool::set_address: (_, _, String);
    Refusal::new: (_, String);
    Refusal::not_admitted: (String);
    swarmr_net::quic::Router::route: (_, _, _, fn(Connection) -> Ready<()>);
}

// The items that need a type parameter, because they belong to or require a trait.
const _: () = {
    use swarmr::state::rare::{DefaultBox, SharedDefault};
    use swarmr::state::{FileSpec, Named};

    fn _shared_default<T: SharedDefault>() {
        let _ = (T::USUAL, DefaultBox::<T>::into_inner);
    }

    fn _file_spec<T: FileSpec>(_id: T::Id) {
        let _ = (T::KIND, T::FILE_KIND);
        let _ = (T::name, T::labels, T::relabelled, T::payload, T::size);
    }

    fn _named<T: Named>() {
        let _ = (T::KIND, T::id_text, T::name_text);
    }

    fn _raft<M: swarmr_raft::Machine>(config: swarmr_raft::Config<PathBuf>, machine: M) {
        let _future = swarmr_raft::Raft::start(config, machine, value());
    }
};

/// Stands for an argument in code that is only type-checked.
fn value<T>() -> T {
    unreachable!("the code in this file never runs")
}
