//! Tests authorization between nodes. A client with a node's certificate sends every request in the
//! table of `swarmr_access::nodes` to every node. Permitted requests must be served, and the rest
//! must have no effect.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use swarmr_access::nodes::{NotPermitted, Rank, Request, TABLE};
use swarmr_net::identity::{NodeIdentity, Role};
use swarmr_net::quic::{ConnectionLost, RefusalCode};
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::join::{ReturnReply, ReturnRequest};
use swarmr_protocol::session::ToManager;
use swarmr_protocol::upgrade::{ArtifactChunk, UpgradeStep};
use swarmr_protocol::{ENGINE, RETURN};
use swarmr_spec::{NodeId, OperationId, RequestId, TaskId, Timestamp};
use swarmr_state::assignment::{ManagerAddr, Stamp};
use swarmr_state::command::TaskReport;
use swarmr_state::encoding::codec;
use swarmr_state::objects::level::Release;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::standalone::{AttachRequest, AttachmentChanges};
use swarmr_state::objects::task::TaskState;
use swarmr_state::{ClusterVersion, Op, Origin};
use testhosts::{LocalNode, eventually};

use super::helpers::{
    WAIT_LIMIT, cluster, config, converged, id, inspect_node, leader, others, replicated_state,
    run, text,
};
use super::peer_client::{PeerClient, identity, is_connection_refused};

/// Nearly the largest message that the leader accepts from an agent. `limits` tests larger ones.
const LARGE_MESSAGE_BYTES: usize = swarmr_protocol::AGENT_FRAME_BYTES_MAX - (64 << 10);

/// Returns all protocols between nodes.
pub(super) fn protocols() -> BTreeSet<&'static str> {
    TABLE.iter().map(|rule| rule.protocol).collect()
}

/// An attacker that holds a node's current certificate.
struct Attacker {
    peer: PeerClient,
    identity: NodeIdentity,
    node: NodeId,
    victim: NodeId,
}

impl Attacker {
    fn of(node: &LocalNode, victim: &LocalNode) -> Result<Self> {
        let identity = identity(node)?;
        Ok(Self {
            peer: PeerClient::with_identity_of(node)?,
            node: identity.node_id().parse()?,
            identity,
            victim: id(victim)?.parse()?,
        })
    }

    /// Returns whether `to` permits the request.
    fn is_permitted(&self, to: &LocalNode, request: Request) -> Result<bool> {
        let connection = match self.peer.open(to, request.rule().protocol) {
            Err(error) if is_connection_refused(&error) => return Ok(false),
            // The connection was authorized, but the node does not provide the service: it has no
            // manager or no images.
            Err(error) if format!("{error:#}").contains("closed by the peer: this node") => {
                return Ok(true);
            }
            opened => opened?,
        };
        let Some(control_request) = self.harmful_request(request)? else {
            return Ok(true);
        };
        let response = self
            .peer
            .send_request(&connection, &codec::encode(&control_request)?)?;
        let refusal = NotPermitted {
            node: self.node,
            needs: request.rule().least,
        };
        let response = codec::decode::<ControlResponse>(&response)?;
        Ok(!matches!(response, ControlResponse::Refused(why) if why == refusal.to_string()))
    }

    /// Checks every request against every node in `by`, except `Leave`, which would remove the
    /// attacker's node.
    fn check_rank(&self, rank: Rank, by: &[&LocalNode]) -> Result<()> {
        for rule in TABLE.iter().filter(|it| it.request != Request::Leave) {
            for to in by {
                let what = || format!("{:?} of {}", rule.request, to.name());
                let is_permitted = self.is_permitted(to, rule.request).with_context(what)?;
                ensure!(
                    is_permitted == (rank >= rule.least),
                    "{}: {is_permitted}",
                    what()
                );
            }
        }
        Ok(())
    }

    /// Returns the most harmful form of a request, or `None` if opening its protocol is the only
    /// check.
    fn harmful_request(&self, request: Request) -> Result<Option<ControlRequest>> {
        let level = ClusterVersion::NEWEST;
        let force = true;
        let op = || {
            let id = self.victim;
            Box::new(Op::RemoveNode { id, force })
        };
        Ok(Some(match request {
            Request::Ping => ControlRequest::Ping,
            Request::Start => ControlRequest::Start,
            Request::FindMe => ControlRequest::FindMe { start: 1 },
            Request::Renew => ControlRequest::Renew {
                csr_pem: self.identity.key().csr()?,
            },
            Request::IsMember => ControlRequest::IsMember { raft_id: 1 },
            Request::Leave => ControlRequest::Leave { force },
            Request::ShutDown => ControlRequest::ShutDown,
            Request::Propose => ControlRequest::Propose(op()),
            Request::ProposeFor => ControlRequest::ProposeFor {
                op: op(),
                origin: Box::new(Origin {
                    operation: OperationId::from_bits(1),
                    digest: 0,
                    by: "uid:0".to_owned(),
                    from: "socket".to_owned(),
                    manager: self.node,
                }),
            },
            Request::ProposeBatch => {
                let request = codec::encode(&ControlRequest::Propose(op()))?;
                ControlRequest::ProposeBatch(vec![request.into()])
            }
            Request::HandOver => ControlRequest::HandOver { to: self.node },
            Request::PrepareMember => ControlRequest::PrepareMember { raft_id: 99, level },
            Request::PrepareLevel => ControlRequest::PrepareLevel { level },
            Request::Superseded => ControlRequest::Superseded {
                term: u64::MAX,
                managers: vec![ManagerAddr {
                    node: self.node,
                    addr: "127.0.0.1:1".to_owned(),
                }],
            },
            Request::Examine => ControlRequest::Examine { mend: true },
            Request::Images => ControlRequest::Images,
            Request::RemoveImage => ControlRequest::RemoveImage {
                image: "app:1".to_owned(),
            },
            Request::SteadyTime => ControlRequest::SteadyTime,
            Request::Volumes => ControlRequest::Volumes,
            Request::RemoveVolume => ControlRequest::RemoveVolume {
                name: "data".to_owned(),
            },
            Request::VolumeDeletion => {
                ControlRequest::VolumeDeletion(swarmr_protocol::volume::DeletionRequest::Purge {
                    id: "0123456789ab".to_owned(),
                })
            }
            Request::NeededImages => ControlRequest::NeededImages,
            Request::PruneImages => ControlRequest::PruneImages { dry_run: false },
            Request::PrepareBuild => ControlRequest::PrepareBuild {
                name: "app:1".to_owned(),
            },
            Request::CopyImage => ControlRequest::CopyImage {
                reference: "app:1".to_owned(),
                from: Vec::new(),
                is_required: true,
            },
            Request::ImageProgress => ControlRequest::ImageProgress {
                image: format!("sha256:{}", "0".repeat(64)).parse().unwrap(),
            },
            Request::Moved => ControlRequest::Moved {
                start: 1,
                addr: "127.0.0.1:1".to_owned(),
            },
            Request::MemberId => ControlRequest::MemberId,
            Request::StateDigest => ControlRequest::StateDigest { index: 1 },
            Request::Diverged => ControlRequest::Diverged,
            Request::Slots => ControlRequest::Slots(Box::new(
                swarmr_protocol::slot::SlotRequest::Container("web.1".to_owned()),
            )),
            Request::InspectRelease => ControlRequest::InspectRelease(
                swarmr_protocol::release::ReleaseQuery::Exits(Vec::new()),
            ),
            Request::Import => {
                ControlRequest::Import(Box::new(swarmr_protocol::import::ImportRequest {
                    project: "shop".to_owned(),
                    step: swarmr_spec::import::ImportStep::Settle,
                    login: None,
                }))
            }
            Request::StackOutcome => ControlRequest::StackOutcome {
                stack: "shop".to_owned(),
            },
            Request::HandOverImages => ControlRequest::HandOverImages,
            Request::RetainedLogs => {
                ControlRequest::RetainedLogs(swarmr_protocol::logs::LogFilter::All)
            }
            Request::RetainedLogPart => ControlRequest::RetainedLogPart {
                container: "../../etc/shadow".to_owned(),
                number: 0,
            },
            Request::Upgrade => ControlRequest::Upgrade(UpgradeStep::Progress),
            Request::StoreArtifact => ControlRequest::StoreArtifact(ArtifactChunk {
                digest: swarmr_spec::Digest::from_bytes([0; 32]),
                offset: 0,
                bytes: b"not a program".to_vec().into(),
                is_last: true,
            }),
            Request::Missing => ControlRequest::Missing {
                paths: vec!["/etc/shadow".to_owned()],
            },
            Request::HasTwin => ControlRequest::HasTwin {
                twin: "me".to_owned(),
            },
            Request::ReserveAttachment => ControlRequest::ReserveAttachment(AttachRequest {
                id: RequestId::from_bits(1),
                network: "ingress".to_owned(),
                address: None,
                address6: None,
            }),
            Request::ChangeAttachments => {
                ControlRequest::ChangeAttachments(AttachmentChanges::default())
            }
            Request::Join
            | Request::Return
            | Request::Admit
            | Request::Hello
            | Request::Heartbeat
            | Request::Reports
            | Request::Applied
            | Request::Described
            | Request::MayRun
            | Request::AskTime
            | Request::Called
            | Request::Transfer
            | Request::Protection
            | Request::Gossip
            | Request::MeasurePath
            | Request::FindImage
            | Request::DescribeImage
            | Request::OfferLayer
            | Request::SendPiece
            | Request::PullVolume
            | Request::PullReplica
            | Request::BackUpVolume
            | Request::RestoreVolume
            | Request::ListContainers
            | Request::FollowEvents
            | Request::UseContainer
            | Request::UseCommand
            | Request::ReadLoad
            | Request::Build
            | Request::Raft => return Ok(None),
        }))
    }

    /// Returns forged agent messages: a claim to the victim's address, failure reports for the
    /// victim's tasks, and oversized messages that could block other nodes' reports.
    fn forged_messages(&self, victim: &LocalNode, tasks: &[Value]) -> Result<Vec<ToManager>> {
        let failed = |node, task, err| TaskReport {
            node,
            task,
            state: TaskState::Failed,
            at: Timestamp::default(),
            message: String::new(),
            err,
            container: None,
        };
        let mut reports = Vec::new();
        for task in tasks {
            let task: TaskId = text(task, "/ID").parse()?;
            reports.push(failed(self.node, task, String::new()));
            reports.push(failed(self.victim, task, String::new()));
        }
        let oversized = "x".repeat(LARGE_MESSAGE_BYTES);
        reports.push(failed(self.node, TaskId::from_bits(1), oversized.clone()));
        Ok(vec![
            ToManager::Hello {
                addr: victim.address(),
                description: NodeDescription {
                    release: Some(Release::of_this_program()),
                    ..NodeDescription::default()
                },
                applied: Stamp::default(),
                is_twin: false,
                tables: Vec::new(),
                held: None,
            },
            ToManager::Reports(reports),
            ToManager::Described(NodeDescription {
                hostname: oversized,
                ..NodeDescription::default()
            }),
        ])
    }
}

fn ids(tasks: &[Value]) -> BTreeSet<String> {
    tasks.iter().map(|task| text(task, "/ID")).collect()
}

#[test]
fn a_worker_gets_what_its_own_tasks_need_and_nothing_else() {
    let local = cluster(3, 5).unwrap();
    let manager = &local[0];
    let victim = &local[3];
    let stolen = &local[4];
    for name in ["word", "named"] {
        let secret = config(name, "canary-in-a-secret");
        manager.api().post("/secrets/create", &secret).unwrap();
    }
    let constraint = format!("--constraint node.id=={}", id(victim).unwrap());
    run(
        manager,
        &format!(
            "service create -d --name web --replicas 2 {constraint} --secret word --env-secret NAMED=named --env WORD=canary-in-a-service app:1"
        ),
    );
    let tasks = converged(manager, "web", 2).unwrap();
    let before = replicated_state(manager).unwrap();

    let attacker = Attacker::of(stolen, victim).unwrap();
    stolen.kill().unwrap();
    let all_nodes: Vec<&LocalNode> = local.iter().take(4).collect();
    attacker.check_rank(Rank::Member, &all_nodes).unwrap();
    assert_confined_to_own_node(&attacker, &local[leader(&local).unwrap()]);

    let forged_messages = attacker.forged_messages(victim, &tasks).unwrap();
    // On a busy host this may take so long that the leader changes.
    let send_forged = || {
        attacker
            .peer
            .report(&local[leader(&local)?], &forged_messages)
    };
    let received = eventually(
        "a leader has received the false reports",
        WAIT_LIMIT,
        send_forged,
    )
    .unwrap();
    let canary = b"canary-in-a-";
    let leaks_secret = |frame: &[u8]| frame.windows(canary.len()).any(|part| part == canary);
    assert!(!received.iter().any(|frame| leaks_secret(frame)));

    // Other nodes' task reports and heartbeats are still processed.
    run(
        manager,
        &format!("service create -d --name later --replicas 2 {constraint} app:1"),
    );
    converged(manager, "later", 2).unwrap();
    assert_eq!(ids(&converged(manager, "web", 2).unwrap()), ids(&tasks));
    run(manager, "service rm later");
    assert_eq!(replicated_state(manager).unwrap(), before);
    assert!(all_nodes.iter().all(|node| node.is_running()));

    // It is allowed to make its own node leave.
    let leader_node = &local[leader(&local).unwrap()];
    assert!(attacker.is_permitted(leader_node, Request::Leave).unwrap());
    victim.kill().unwrap();
    for (node, message) in [(attacker.node, "the node left"), (attacker.victim, "")] {
        eventually("both are down", WAIT_LIMIT, || {
            let seen = inspect_node(manager, &node.to_string())?;
            ensure!(text(&seen, "/Status/State") == "down", "{seen}");
            ensure!(text(&seen, "/Status/Message").contains(message), "{seen}");
            Ok(())
        })
        .unwrap();
    }
}

/// Checks that permitted requests affect only the attacker's own node, whatever they claim.
fn assert_confined_to_own_node(attacker: &Attacker, leader_node: &LocalNode) {
    let request = |request: &ControlRequest| {
        let connection = attacker.peer.connect(leader_node).unwrap();
        let payload = codec::encode(request).unwrap();
        let response = attacker.peer.send_request(&connection, &payload).unwrap();
        codec::decode::<ControlResponse>(&response).unwrap()
    };
    let first = request(&ControlRequest::IsMember { raft_id: 1 });
    assert!(matches!(first, ControlResponse::Member(false)), "{first:?}");

    let key = attacker.identity.key().clone();
    let csr_pem = key.csr().unwrap();
    let renewed = request(&ControlRequest::Renew {
        csr_pem: csr_pem.clone(),
    });
    let ControlResponse::Renewed {
        chain_pem,
        roots_pem,
        ..
    } = renewed
    else {
        panic!("{renewed:?}");
    };
    let renewed = NodeIdentity::from_pem(&chain_pem, key, &roots_pem).unwrap();
    assert_eq!(renewed.node_id(), attacker.identity.node_id());
    assert_eq!(renewed.role(), Role::Worker);

    let as_another = ReturnRequest {
        node: attacker.victim,
        csr_pem,
    };
    let connection = attacker.peer.open(leader_node, RETURN).unwrap();
    let payload = codec::encode(&as_another).unwrap();
    let response = attacker.peer.send_request(&connection, &payload).unwrap();
    let response = codec::decode::<ReturnReply>(&response).unwrap();
    assert!(matches!(response, ReturnReply::Refused(_)), "{response:?}");
}

#[test]
fn demoted_manager_credentials_grant_only_worker_rights() {
    let local = cluster(3, 4).unwrap();
    let index = (leader(&local).unwrap() + 1) % 3;
    let demoted = &local[index];
    let worker = &local[3];
    let rest = others(&local, index);
    let attacker = Attacker::of(demoted, worker).unwrap();
    let all_nodes = [rest[0], rest[1], worker];
    let engines = all_nodes.map(|to| {
        let open = || attacker.peer.open(to, ENGINE);
        eventually("a manager reaches the engines of all", WAIT_LIMIT, open).unwrap()
    });

    run(rest[0], &format!("node demote {}", attacker.node));
    for (connection, to) in engines.iter().zip(all_nodes) {
        let reason = attacker.peer.wait_for_close(connection).unwrap();
        let is_refused = matches!(
            &reason,
            ConnectionLost::ByPeer(refusal) if refusal.code == RefusalCode::NotAdmitted
        );
        assert!(is_refused, "{}: {reason:?}", to.name());
    }
    eventually("it is out of the Raft group", WAIT_LIMIT, || {
        for to in &rest {
            ensure!(
                !attacker.is_permitted(to, Request::Raft)?,
                "{} receives it",
                to.name()
            );
        }
        Ok(())
    })
    .unwrap();
    attacker.check_rank(Rank::Member, &all_nodes).unwrap();

    // The last known roles still apply without a quorum and after a restart.
    rest[1].kill().unwrap();
    worker.kill().unwrap();
    worker.start().unwrap();
    assert!(
        !attacker
            .is_permitted(worker, Request::UseContainer)
            .unwrap()
    );
    let manager = Attacker::of(rest[0], worker).unwrap();
    assert!(manager.is_permitted(worker, Request::UseContainer).unwrap());
}
