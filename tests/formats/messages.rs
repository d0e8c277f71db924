//! Golden samples of the messages between nodes, by protocol.

use std::net::Ipv4Addr;

use golden::{Form, Group};
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarmr_protocol::control::{self, ControlRequest, ControlResponse};
use swarmr_protocol::examination::{Drift, DriftReport, Repair};
use swarmr_protocol::image::{
    self, Found, HeldImage, ImageContents, ImageDetails, ImageLayer, ImagePlatform, LayerOffer,
    Provenance,
};
use swarmr_protocol::import::{ImportRequest, StackOutcome};
use swarmr_protocol::join::{
    AdmitReply, AdmitRequest, Grant, JoinReply, JoinRequest, ReturnReply, ReturnRequest,
};
use swarmr_protocol::load::{
    CounterSample, DiskLoad, HistoryQuery, LoadHistory, NodeLoad, PathRequests, RequestSummary,
    RouteRequests, Subject, TaskLoad, TaskRequests, Usage,
};
use swarmr_protocol::logs::{LogFilter, LogOwner, LogPart, RetainedLog};
use swarmr_protocol::release::{
    PortClaim, PortConflict, PortHolder, PortPurpose, ReleaseFacts, ReleaseQuery, RouteRequest,
};
use swarmr_protocol::session::{ToAgent, ToManager};
use swarmr_protocol::slot::{
    Adoption, AnonymousVolume, ContainerData, ImagePull, SlotRequest, SlotResponse,
};
use swarmr_protocol::upgrade::{
    ArtifactChunk, ArtifactFormat, NodeInstallation, PreparedProgram, UpgradeArtifact,
    UpgradeOrder, UpgradePhase, UpgradeProgress, UpgradeReport, UpgradeStep,
};
use swarmr_protocol::volume::{
    ArchiveError, ArchiveMessage, CapturePurpose, HeldVolume, Quiesce, SnapshotCost,
    TransferRefusal, TransferReply, TransferRequest, VolumeUser,
};
use swarmr_spec::extension::PortBinding;
use swarmr_spec::import::{
    ComposeContainer, ComposeMount, ComposeProject, ImportOrder, ImportProgress, ImportStep,
    ImportTransfer,
};
use swarmr_spec::protection::SnapshotCommand;
use swarmr_spec::service::Protocol;
use swarmr_spec::{
    Availability, ClusterId, Digest, Nanos, NodeId, Role, ServiceId, TaskId, Timestamp,
};
use swarmr_state::assignment::{ManagerAddr, Stamp};
use swarmr_state::command::TaskReport;
use swarmr_state::objects::condition::{Condition, Scarce, Shortage};
use swarmr_state::objects::level::ClusterVersion;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::TaskState;
use swarmr_state::{Op, Reply};

use super::networking::{attach_request, attachment_changes};
use super::samples::{description, network, node, origin};
use super::states::assignment;
use super::{check_all_variants, check_all_variants_as, check_sample};

const JOIN_SOURCE_FILE: &str = "protocol/join.rs";
const STAMP: Stamp = Stamp {
    term: 3,
    revision: 4,
};

fn manager() -> ManagerAddr {
    ManagerAddr {
        node: node(1),
        addr: "192.0.2.1:2377".to_owned(),
    }
}

fn text(text: &str) -> String {
    text.to_owned()
}

fn unhealthy_description() -> NodeDescription {
    let condition = Condition {
        clock_ahead: Some(Nanos(-3_000_000_000)),
        shortage: Some(Shortage {
            path: text("/raft"),
            of: Scarce::Files,
            free: 7,
            wanted: 1_000,
        }),
        exposed_keys: vec![text("/raft/key")],
        ..Condition::default()
    };
    NodeDescription {
        start: 7,
        condition,
        ..description("n1")
    }
}

#[test]
fn call_format_is_compatible_with_releases() {
    let mut group = Group::open("calls", Form::Named);
    let level = ClusterVersion::SECOND;
    let artifact = UpgradeArtifact {
        digest: Digest::from_bytes([7; 32]),
        format: ArtifactFormat::Deb,
    };
    let task_id = TaskId::from_bits(5);
    let claim = PortClaim {
        service: ServiceId::from_bits(4),
        binding: PortBinding {
            protocol: Protocol::Tcp,
            port: 8080,
            host_ip: Some(Ipv4Addr::LOCALHOST.into()),
        },
        purpose: PortPurpose::Mesh,
    };
    let conflict = |holder| PortConflict { claim, holder };
    let import = |step| {
        ControlRequest::Import(Box::new(ImportRequest {
            project: text("shop"),
            step,
            login: None,
        }))
    };
    let requests = [
        ControlRequest::Ping,
        ControlRequest::Propose(Box::new(Op::RemoveNode {
            id: node(2),
            force: true,
        })),
        ControlRequest::Renew {
            csr_pem: text("request"),
        },
        ControlRequest::PrepareMember { raft_id: 12, level },
        ControlRequest::IsMember { raft_id: 12 },
        ControlRequest::Leave { force: true },
        ControlRequest::Superseded {
            term: 1 << 32,
            managers: vec![manager()],
        },
        ControlRequest::HandOver { to: node(1) },
        ControlRequest::Examine { mend: true },
        ControlRequest::Images,
        ControlRequest::RemoveImage { image: text("a:1") },
        ControlRequest::Missing {
            paths: vec![text("/data")],
        },
        ControlRequest::PrepareLevel { level },
        ControlRequest::ProposeFor {
            op: Box::new(Op::RemoveNetwork { id: network() }),
            origin: Box::new(origin(1)),
        },
        ControlRequest::Start,
        ControlRequest::FindMe { start: 7 },
        ControlRequest::HasTwin {
            twin: text("n1 at 192.0.2.9"),
        },
        ControlRequest::ShutDown,
        ControlRequest::ReserveAttachment(attach_request(1)),
        ControlRequest::ChangeAttachments(attachment_changes()),
        ControlRequest::Volumes,
        ControlRequest::RemoveVolume { name: text("data") },
        ControlRequest::SteadyTime,
        ControlRequest::ProposeBatch(vec![b"ab".to_vec().into()]),
        ControlRequest::VolumeDeletion(swarmr_protocol::volume::DeletionRequest::Undelete {
            id: text("0123456789ab"),
            replace: true,
        }),
        ControlRequest::NeededImages,
        ControlRequest::PruneImages { dry_run: true },
        ControlRequest::RetainedLogs(LogFilter::Named(vec![text("web")])),
        ControlRequest::RetainedLogPart {
            container: text("ab"),
            number: 2,
        },
        ControlRequest::Upgrade(UpgradeStep::Inspect),
        ControlRequest::Upgrade(UpgradeStep::Prepare(artifact)),
        ControlRequest::Upgrade(UpgradeStep::Start(UpgradeOrder {
            attempt: 5,
            artifact,
            is_rollback: true,
            timeout_seconds: 40,
        })),
        ControlRequest::Upgrade(UpgradeStep::Progress),
        ControlRequest::StoreArtifact(ArtifactChunk {
            digest: artifact.digest,
            offset: 2,
            bytes: b"ab".to_vec().into(),
            is_last: true,
        }),
        ControlRequest::PrepareBuild {
            name: text("web:2"),
        },
        ControlRequest::CopyImage {
            reference: text("web:2"),
            from: vec![NodeId::from_bits(1)],
            is_required: true,
        },
        ControlRequest::HandOverImages,
        ControlRequest::Moved {
            start: 7,
            addr: text("192.0.2.9:2377"),
        },
        ControlRequest::MemberId,
        ControlRequest::StateDigest { index: 12 },
        ControlRequest::Diverged,
        ControlRequest::Slots(Box::new(SlotRequest::ImageVolumes {
            reference: text("db:2"),
            pull: Some(ImagePull {
                service: ServiceId::from_bits(1),
                logins: Vec::new(),
            }),
        })),
        ControlRequest::Slots(Box::new(SlotRequest::Container(text("c0ffee")))),
        ControlRequest::Slots(Box::new(SlotRequest::Adopt(Adoption {
            from: text("0a1b"),
            to: text("db-data-9e41b7-1"),
            labels: [(text("tier"), text("data"))].into(),
        }))),
        ControlRequest::InspectRelease(ReleaseQuery::Exits(vec![task_id])),
        ControlRequest::InspectRelease(ReleaseQuery::Response {
            task: task_id,
            request: RouteRequest {
                port: 80,
                tls: false,
                path: text("/"),
                headers: [(text("host"), text("shop.test"))].into(),
            },
        }),
        ControlRequest::InspectRelease(ReleaseQuery::Traffic(vec![claim.service])),
        ControlRequest::InspectRelease(ReleaseQuery::Ports(vec![claim])),
        import(ImportStep::Inspect(text("/srv/shop"))),
        import(ImportStep::Fetch(text("web:1"))),
        import(ImportStep::Begin(ImportOrder {
            stages: vec![vec![text("4af")]],
            transfers: vec![ImportTransfer::default()],
        })),
        import(ImportStep::Progress),
        import(ImportStep::Hold),
        import(ImportStep::Released),
        import(ImportStep::Settle),
        ControlRequest::StackOutcome {
            stack: text("shop"),
        },
        ControlRequest::ImageProgress {
            image: format!("sha256:{}", "7".repeat(64)).parse().unwrap(),
        },
    ];
    let drift = Drift {
        part: text("overlay"),
        what: text("the bridge is missing"),
    };
    let responses = [
        ControlResponse::Done,
        ControlResponse::Proposed {
            reply: Reply::Written { version: 12 },
            index: 12,
        },
        ControlResponse::Prepared { raft_id: 12 },
        ControlResponse::Member(true),
        ControlResponse::Examined(Box::new(DriftReport {
            found: vec![drift.clone()],
            remaining: Vec::new(),
            mended: vec![Repair {
                at: Timestamp(5_000),
                drift,
            }],
            problems: vec![text("no engine")],
            encryption: text("by the kernel"),
        })),
        ControlResponse::Images(vec![HeldImage {
            id: text("sha256:ab"),
            names: vec![text("a:1")],
            bytes: 7,
            created_at: Timestamp(5_000),
        }]),
        ControlResponse::Renewed {
            chain_pem: text("chain"),
            roots_pem: text("roots"),
            since: 15,
        },
        ControlResponse::NotLeader {
            leader: Some(node(1)),
        },
        ControlResponse::Refused(text("no")),
        ControlResponse::Unknown(text("perhaps")),
        ControlResponse::Missing(vec![text("/data")]),
        ControlResponse::Start(7),
        ControlResponse::Found(control::Found::You),
        ControlResponse::Found(control::Found::Another {
            addr: text("192.0.2.9:2377"),
        }),
        ControlResponse::Found(control::Found::Nobody),
        ControlResponse::TasksLeft(2),
        ControlResponse::Volumes(vec![HeldVolume {
            name: text("data"),
            driver: text("local"),
            shared: false,
            mountpoint: text("/var/lib/docker/volumes/data/_data"),
            labels: [(text("a"), text("b"))].into(),
            size: Some(7),
            containers: vec![VolumeUser {
                id: text("ab"),
                name: text("db.1"),
                task: Some(TaskId::from_bits(1)),
                running: true,
            }],
        }]),
        ControlResponse::SteadyTime(Timestamp(5_000)),
        ControlResponse::Batch(vec![ControlResponse::Done]),
        ControlResponse::NeededImages(image::NeededImages {
            required: [text("web:2")].into(),
            history: [text("web:1")].into(),
            is_collection_off: false,
        }),
        ControlResponse::RetainedLogs(vec![RetainedLog {
            owner: LogOwner {
                container_id: text("ab"),
                container_name: text("main"),
                task: TaskId::from_bits(1),
                task_name: text("team_web.1"),
                service: ServiceId::from_bits(2),
                service_name: text("team_web"),
                revision: 3,
                stack: text("team"),
                namespace: text("team"),
            },
            parts: vec![LogPart {
                number: 2,
                first_at: Timestamp(1_000),
                last_at: Timestamp(2_000),
                bytes: 9,
            }],
        }]),
        ControlResponse::RetainedLogPart(b"ab".to_vec().into()),
        ControlResponse::Upgrade(Box::new(UpgradeReport::Installation(NodeInstallation {
            package: Some(ArtifactFormat::Deb),
            level: 4,
            previous: Some(artifact),
            superseded: None,
            opt_out_file: Some(text("/refuse-upgrades")),
            progress: Some(UpgradeProgress {
                attempt: 5,
                phase: UpgradePhase::Reverted,
                message: text("the daemon exited"),
            }),
        }))),
        ControlResponse::Upgrade(Box::new(UpgradeReport::Prepared(PreparedProgram {
            version: text("swarmr 0.2.0"),
            level: Some(4),
            is_current: true,
        }))),
        ControlResponse::StrandedImages(vec![image::copies::StrandedImage {
            reference: text("web:2"),
            service: text("web"),
            is_required: true,
            cause: image::copies::StrandedCause::CopyFailed(text("its disk is too full")),
        }]),
        ControlResponse::NeededImages(image::NeededImages {
            is_collection_off: true,
            ..Default::default()
        }),
        ControlResponse::Upgrade(Box::new(UpgradeReport::Installation(NodeInstallation {
            package: None,
            level: 4,
            previous: None,
            superseded: Some(artifact),
            opt_out_file: None,
            progress: None,
        }))),
        ControlResponse::Moves(vec![manager()]),
        ControlResponse::MemberId(Some(12)),
        ControlResponse::StateDigest(Some(7)),
        ControlResponse::Slots(SlotResponse::ImageVolumes(vec![text("/data")])),
        ControlResponse::Slots(SlotResponse::NoImage),
        ControlResponse::Slots(SlotResponse::Pulling),
        ControlResponse::Slots(SlotResponse::PullFailed(text("not found"))),
        ControlResponse::Slots(SlotResponse::Container(Some(ContainerData {
            hostname: text("c0ffee"),
            image_volumes: vec![text("/data")],
            anonymous_volumes: vec![AnonymousVolume {
                name: text("0a1b"),
                path: text("/data"),
                is_empty: true,
            }],
        }))),
        ControlResponse::Slots(SlotResponse::Adopted),
        ControlResponse::ReleaseFacts(ReleaseFacts::Pending),
        ControlResponse::ReleaseFacts(ReleaseFacts::Exited(vec![task_id])),
        ControlResponse::ReleaseFacts(ReleaseFacts::Status(500)),
        ControlResponse::ReleaseFacts(ReleaseFacts::NoResponse(text("connection refused"))),
        ControlResponse::ReleaseFacts(ReleaseFacts::Traffic(vec![TaskRequests {
            task: task_id,
            requests: 9,
            errors: 2,
        }])),
        ControlResponse::ReleaseFacts(ReleaseFacts::PortConflicts(vec![
            conflict(PortHolder::Container(text("web"))),
            conflict(PortHolder::Process(Some(text("nginx (process 7)")))),
        ])),
        ControlResponse::ComposeProject(Box::new(ComposeProject {
            containers: vec![ComposeContainer {
                mounts: vec![ComposeMount::default()],
                ..ComposeContainer::default()
            }],
            import: Some(ImportProgress::default()),
            ..ComposeProject::default()
        })),
        ControlResponse::StackOutcome(StackOutcome::Deployed),
        ControlResponse::ImageProgress(Some(image::ImageProgress {
            received_bytes: 1,
            total_bytes: 2,
        })),
    ];
    check_all_variants_as(
        &mut group,
        "Ask",
        ("protocol/control.rs", "ControlRequest"),
        &requests,
    );
    check_all_variants_as(
        &mut group,
        "Answer",
        ("protocol/control.rs", "ControlResponse"),
        &responses,
    );
    group.finish();
}

#[test]
fn session_format_is_compatible_with_releases() {
    let mut group = Group::open("sessions", Form::Named);
    let to_manager = [
        ToManager::Hello {
            addr: text("192.0.2.1:2377"),
            description: description("n1"),
            applied: STAMP,
            is_twin: false,
            tables: Vec::new(),
            held: None,
        },
        ToManager::Heartbeat,
        ToManager::Reports(vec![TaskReport {
            node: node(1),
            task: TaskId::from_bits(1),
            state: TaskState::Failed,
            at: Timestamp(5_000),
            message: text("started"),
            err: text("exit 1"),
            container: None,
        }]),
        ToManager::Applied(STAMP),
        ToManager::Described(description("n1")),
        ToManager::MayRun(7),
        ToManager::Hello {
            addr: text("192.0.2.1:2377"),
            description: unhealthy_description(),
            applied: STAMP,
            is_twin: true,
            tables: Vec::new(),
            held: None,
        },
        ToManager::AskTime(Timestamp(5_000)),
        ToManager::Called([ServiceId::from_bits(1)].into()),
        ToManager::Transfer(super::volumes::transfer_report()),
        ToManager::RequestsInFlight([TaskId::from_bits(1)].into()),
        ToManager::Protection(super::protection::replica_report()),
    ];
    let to_agent = [
        ToAgent::Redirect {
            leader: Some(manager()),
        },
        ToAgent::Assign(Box::new(assignment(2))),
        ToAgent::Heartbeat,
        ToAgent::Removed,
        ToAgent::MayRun(7),
        ToAgent::Twin {
            of: text("192.0.2.1:2377"),
        },
        ToAgent::Time {
            asked: Timestamp(5_000),
            now: Timestamp(6_000),
        },
        ToAgent::AssignChunk {
            bytes: vec![1, 2, 3].into(),
            is_last: true,
        },
    ];
    check_all_variants(
        &mut group,
        ("protocol/session.rs", "ToManager"),
        &to_manager,
    );
    check_all_variants(&mut group, ("protocol/session.rs", "ToAgent"), &to_agent);
    let opening = ToManager::Hello {
        addr: text("192.0.2.1:2377"),
        description: description("n1"),
        applied: STAMP,
        is_twin: false,
        tables: vec![swarmr_state::assignment::TableVersion {
            network: Some(swarmr_spec::NetworkId::from_bits(1)),
            digest: [7; 32],
        }],
        held: None,
    };
    check_sample(&mut group, "opening", &opening);
    let held = swarmr_protocol::session::HeldAssignment {
        stamp: STAMP,
        position: swarmr_state::objects::history::Position {
            index: 12,
            term_id: 7,
        },
        managers: vec![node(1)],
    };
    check_sample(&mut group, "held", &held);
    group.finish();
}

#[test]
fn join_format_is_compatible_with_releases() {
    let mut group = Group::open("joining", Form::Named);
    let request = JoinRequest {
        token: text("SWMTKN-1-digest-worker"),
        csr_pem: text("request"),
    };
    check_sample(&mut group, "join", &request);
    let replies = [
        JoinReply::Granted(Box::new(Grant {
            node: node(4),
            cluster: ClusterId::from_bits(1),
            role: Role::Worker,
            chain_pem: text("chain"),
            roots_pem: text("roots"),
            since: 15,
            level: ClusterVersion::SECOND,
            observed: Ipv4Addr::new(192, 0, 2, 4).into(),
        })),
        JoinReply::Denied(text("no")),
        JoinReply::Unavailable(text("later")),
    ];
    check_all_variants(&mut group, (JOIN_SOURCE_FILE, "JoinReply"), &replies);
    let request = AdmitRequest {
        addr: text("192.0.2.4:2377"),
        data_path_addr: Ipv4Addr::new(192, 0, 2, 4),
        availability: Availability::Active,
        description: description("n4"),
    };
    check_sample(&mut group, "admit", &request);
    let replies = [
        AdmitReply::Admitted {
            managers: vec![manager()],
        },
        AdmitReply::Unreachable(text("a firewall")),
        AdmitReply::Refused(text("no")),
    ];
    check_all_variants(&mut group, (JOIN_SOURCE_FILE, "AdmitReply"), &replies);
    let request = ReturnRequest {
        node: node(4),
        csr_pem: text("request"),
    };
    check_sample(&mut group, "return", &request);
    let replies = [
        ReturnReply::Welcome {
            chain_pem: text("chain"),
            roots_pem: text("roots"),
            since: 15,
        },
        ReturnReply::Refused(text("no")),
        ReturnReply::Unavailable(text("later")),
    ];
    check_all_variants(&mut group, (JOIN_SOURCE_FILE, "ReturnReply"), &replies);
    group.finish();
}

#[test]
fn usage_format_is_compatible_with_releases() {
    let mut group = Group::open("loads", Form::Json);
    let usage = Usage {
        cores: Some(1.5),
        memory_bytes: Some(7),
        processes: Some(3),
        received_bytes_per_s: Some(1),
        sent_bytes_per_s: Some(2),
        read_bytes_per_s: Some(3),
        written_bytes_per_s: Some(4),
        connections_per_s: Some(0.5),
        connections: Some(5),
        callers: Some(6),
        custom: [(text("queue"), 2.5)].into(),
        ..Usage::default()
    };
    let disk = Some(DiskLoad {
        used_bytes: 1,
        total_bytes: 2,
    });
    let since = Timestamp(5_000_000_000);
    let load = NodeLoad {
        at: since,
        usage: usage.clone(),
        cores_total: Some(4),
        memory_total_bytes: Some(8),
        engine_disk: disk,
        state_disk: disk,
        tasks: vec![TaskLoad {
            task: TaskId::from_bits(1),
            usage: usage.clone(),
        }],
        routes: Vec::new(),
        proxy: None,
        counters: None,
    };
    check_json_sample(&mut group, "load", &load);
    let with_counters = NodeLoad {
        counters: Some(vec![CounterSample {
            task: Some(TaskId::from_bits(1)),
            cpu_ns: Some(9),
            ..CounterSample::default()
        }]),
        ..NodeLoad::default()
    };
    check_json_sample(&mut group, "load-with-routes", &super::routing::load(load));
    let history = LoadHistory {
        since,
        step_s: 60,
        steps: vec![usage, Usage::default()],
        routes: Vec::new(),
    };
    check_json_sample(&mut group, "history", &history);
    let subjects = [
        Subject::Node,
        Subject::Service(ServiceId::from_bits(1)),
        Subject::Task(TaskId::from_bits(1)),
        Subject::Requests(ServiceId::from_bits(1)),
    ];
    for (number, of) in subjects.into_iter().enumerate() {
        let query = HistoryQuery {
            of,
            since,
            step_s: 60,
        };
        check_json_sample(&mut group, &format!("want-{number}"), &query);
    }
    check_json_sample(&mut group, "load-with-counters", &with_counters);
    check_json_sample(&mut group, "history-of-routes", &route_history(since));
    group.finish();
}

fn route_history(since: Timestamp) -> LoadHistory {
    let mut requests = RequestSummary {
        errors: 1,
        slow: 2,
        max_ms: 3,
        ..RequestSummary::default()
    };
    requests.latency[0] = 4;
    let route = RouteRequests {
        host: text("shop.test"),
        path: text("/api"),
        steps: vec![(since, requests)],
        paths: vec![PathRequests {
            path: text("GET /api/*"),
            requests,
        }],
        troubled_at: Some(since),
    };
    LoadHistory {
        since,
        step_s: 60,
        steps: Vec::new(),
        routes: vec![route],
    }
}

fn check_json_sample<T: Serialize + DeserializeOwned>(group: &mut Group, name: &str, value: &T) {
    let reencode = |bytes: &[u8]| {
        let value: T = serde_json::from_slice(bytes)?;
        serde_json::to_vec(&value)
    };
    group.check_sample(name, serde_json::to_vec(value).unwrap(), reencode);
}

#[test]
fn image_transfer_format_is_compatible_with_releases() {
    let mut group = Group::open("images", Form::Named);
    let digest: Digest = format!("sha256:{}", "ab".repeat(32)).parse().unwrap();
    let platform = ImagePlatform {
        architecture: text("arm"),
        os: text("linux"),
        variant: text("v7"),
    };
    let requests = [
        image::ImageRequest::Find {
            reference: text("a:1"),
        },
        image::ImageRequest::Describe {
            image: digest,
            with_layers: true,
            platform: None,
            only_layers: None,
        },
        image::ImageRequest::Offer { layer: digest },
        image::ImageRequest::Piece {
            layer: digest,
            offset: image::PIECE_BYTES,
        },
        image::ImageRequest::Describe {
            image: digest,
            with_layers: false,
            platform: Some(platform.clone()),
            only_layers: None,
        },
        image::ImageRequest::Describe {
            image: digest,
            with_layers: true,
            platform: None,
            only_layers: Some(vec![digest]),
        },
    ];
    let responses = [
        image::ImageResponse::Found(Box::new(Found {
            image: digest,
            hostname: text("n1"),
            details: None,
        })),
        image::ImageResponse::Described(Box::new(ImageContents {
            config: (&b"{}"[..]).into(),
            layers: vec![ImageLayer { digest, bytes: 7 }],
            manifests: Vec::new(),
        })),
        image::ImageResponse::Offered(LayerOffer {
            bytes: 7,
            is_whole: true,
            is_busy: false,
            served: 1,
        }),
        image::ImageResponse::Piece((&b"piece"[..]).into()),
        image::ImageResponse::Later,
        image::ImageResponse::Nothing,
        image::ImageResponse::Refused(text("no")),
        image::ImageResponse::Found(Box::new(Found {
            image: digest,
            hostname: text("n1"),
            details: Some(ImageDetails {
                platforms: vec![platform],
                is_manifest: true,
                bytes: 7,
                created_at: Timestamp(8),
                provenance: Provenance {
                    aliases: vec![digest],
                    repositories: vec![text("a")],
                    copied_from: Some(node(1)),
                    unverified_manifest: Some(digest),
                    is_untracked: true,
                },
                build_names: Vec::new(),
            }),
        })),
        image::ImageResponse::Described(Box::new(ImageContents {
            config: (&b"{}"[..]).into(),
            layers: Vec::new(),
            manifests: vec![(&b"{}"[..]).into()],
        })),
        image::ImageResponse::Found(Box::new(Found {
            image: digest,
            hostname: text("n1"),
            details: Some(ImageDetails {
                build_names: vec![text("a:swarmr-build-abababababab")],
                ..ImageDetails::default()
            }),
        })),
    ];
    check_all_variants_as(
        &mut group,
        "Ask",
        ("protocol/image/mod.rs", "ImageRequest"),
        &requests,
    );
    check_all_variants_as(
        &mut group,
        "Answer",
        ("protocol/image/mod.rs", "ImageResponse"),
        &responses,
    );
    group.finish();
}

#[test]
fn volume_stream_format_is_compatible_with_releases() {
    let mut group = Group::open("volume-streams", Form::Named);
    let volume = text("data");
    let source_file = "protocol/volume.rs";
    let request = TransferRequest {
        volume: volume.clone(),
        id: 7,
        pass: swarmr_state::objects::volume::Pass::Final,
    };
    check_sample(&mut group, "TransferRequest", &request);
    let replies = [
        TransferReply::Accepted {
            labels: [(text("a"), text("b"))].into(),
            options: [(text("size"), text("1g"))].into(),
        },
        TransferReply::Refused(TransferRefusal::permanent(text("no"))),
    ];
    check_all_variants(&mut group, (source_file, "TransferReply"), &replies);
    let messages = [
        ArchiveMessage::Backup {
            volume: volume.clone(),
            quiesce: Quiesce::Pause,
        },
        ArchiveMessage::Restore {
            volume,
            stop: true,
            force: false,
            keep_as: None,
            stack: None,
        },
        ArchiveMessage::Ready {
            running: vec![text("db.1")],
        },
        ArchiveMessage::Proceed,
        ArchiveMessage::Data(vec![0, 255].into()),
        ArchiveMessage::End,
        ArchiveMessage::Error(ArchiveError::Conflict(text("in use"))),
        ArchiveMessage::RestoreBackup {
            volume: text("rows"),
            repository: Box::new(super::protection::repository()),
            backup: text("0a1b2c3d"),
            stop: true,
            force: false,
            keep_as: None,
            stack: None,
        },
        ArchiveMessage::Progress { done: 1, total: 2 },
        ArchiveMessage::CheckTask {
            task: TaskId::from_bits(1),
            command: SnapshotCommand::default(),
        },
        ArchiveMessage::Checked {
            is_healthy: true,
            error: Some(text("exit code 1")),
        },
        ArchiveMessage::CheckReplica {
            volumes: vec![text("rows")],
            snapshot_at: Timestamp(1_000),
        },
        ArchiveMessage::StripComponents(1),
        ArchiveMessage::UndoRestore {
            volume: text("rows"),
            keep_as: text("0123456789ab"),
        },
        ArchiveMessage::MeasureSnapshot {
            volumes: vec![text("rows")],
        },
        ArchiveMessage::Measured(SnapshotCost {
            entries: 3,
            copied_bytes: 5,
            room: 7,
            has_data: true,
            is_incomplete: true,
        }),
        ArchiveMessage::Capture {
            id: text(super::stack_snapshots::ID),
            groups: vec![Default::default()],
            purpose: CapturePurpose::Keep,
            walks_all: true,
        },
        ArchiveMessage::RestoreSnapshot {
            volume: text("rows"),
            snapshot: text(super::stack_snapshots::ID),
            source: text("rows"),
            stop: true,
            force: true,
            keep_as: Some(text("ba9876543210")),
            stack: Some(text("shop")),
        },
        ArchiveMessage::RestoreDeleted {
            volume: text("rows"),
            id: text("0123456789ab"),
            stop: true,
            force: true,
            keep_as: None,
        },
        ArchiveMessage::SendSnapshot {
            snapshot: text(super::stack_snapshots::ID),
            volume: text("rows"),
        },
    ];
    check_all_variants(&mut group, (source_file, "ArchiveMessage"), &messages);
    group.finish();
}
