//! Root rotation and node revocation.

use swarmr_spec::Nanos;

use super::rules::rejected;
use super::tokens::token;
use super::*;
use crate::assignment::Stamp;
use crate::command::{NodeObservation, Recovery};
use crate::objects::certificate::NodeCertificate;
use crate::objects::node::{NodeState, NodeStatus};
use crate::objects::rejected::Rejected;
use crate::objects::rotation::{NextRoot, RootChange};

fn root(name: &str) -> RootChange {
    RootChange::Replace(NextRoot {
        authority: Authority {
            root_pem: name.to_owned(),
            key_pem: format!("key of {name}"),
        },
        cross_signed_pem: format!("{name}, signed"),
    })
}

impl Log {
    fn cluster(&self) -> &crate::objects::cluster::Cluster {
        self.state.cluster().expect("a cluster")
    }

    fn change_root(&mut self, change: RootChange) -> Reply {
        let version = self.cluster().meta.version;
        let spec = self.cluster().spec.clone();
        self.apply(Op::ChangeRoot {
            version,
            spec: Box::new(spec),
            change: Box::new(change),
        })
    }

    fn end_rotation(&mut self) {
        let since = self.cluster().rotation.as_ref().map_or(0, |it| it.since);
        self.apply(Op::EndRotation {
            since,
            digest: "new".to_owned(),
        });
    }

    /// Reports that a node has a certificate that meets the current requirements.
    fn report_certificate(&mut self, id: u128) {
        let mut description = self.state.node(node(id)).unwrap().description.clone();
        description.certificate = Some(NodeCertificate {
            since: self.cluster().certificates_since,
            expires_at: Timestamp(self.now + 1_000),
            ..NodeCertificate::default()
        });
        self.observe_node(id, None, Some(description));
    }

    fn observe_node(
        &mut self,
        id: u128,
        state: Option<(NodeState, String)>,
        description: Option<NodeDescription>,
    ) {
        self.apply(Op::ObserveNodes(vec![NodeObservation {
            node: node(id),
            state,
            description,
            addr: None,
        }]));
    }

    fn assigned_trust(&self, id: u128) -> crate::objects::certificate::AssignedTrust {
        let assignment = self
            .state
            .assignment(node(id), Stamp::default(), &[].into());
        assignment.unwrap().trust
    }
}

/// Returns a cluster of two nodes with certificates, and join tokens in Docker's format.
fn certified_cluster() -> Log {
    let mut log = Log::started();
    log.worker(2);
    let version = log.cluster().meta.version;
    let spec = log.cluster().spec.clone();
    log.apply(Op::UpdateCluster {
        version,
        spec: Box::new(spec),
        worker_token: Some("SWMTKN-1-old-w".to_owned()),
        manager_token: Some("SWMTKN-1-old-m".to_owned()),
        unlock_key: None,
    });
    log.report_certificate(1);
    log.report_certificate(2);
    log
}

#[test]
fn old_root_is_dropped_once_all_nodes_have_rotated() {
    let mut log = certified_cluster();
    log.apply(Op::CreateToken(Box::new(token(1, None))));
    log.change_root(root("B"));
    let since = log.cluster().certificates_since;
    assert_eq!(
        log.assigned_trust(2).since,
        since,
        "nodes must renew their certificates"
    );
    log.report_certificate(1);
    log.observe_node(2, Some((NodeState::Down, String::new())), None);
    log.end_rotation();
    assert_eq!(
        log.cluster().authority.root_pem,
        "root",
        "a node that is down needs it"
    );
    let waiting: Vec<_> = log
        .state
        .nodes_under_former_root()
        .map(|it| it.id)
        .collect();
    assert_eq!(waiting, [node(2)]);

    log.report_certificate(2);
    log.end_rotation();
    let cluster = log.cluster();
    assert_eq!(cluster.authority.root_pem, "B");
    assert_eq!(cluster.authority.key_pem, "key of B");
    assert_eq!(cluster.rotation, None);
    assert_eq!(cluster.join_tokens.worker, "SWMTKN-1-new-w");
    assert_eq!(cluster.join_tokens.manager, "SWMTKN-1-new-m");
    assert_eq!(cluster.tokens[0].text, "SWMTKN-1-new-t");
    assert!(
        cluster.certificates_since > since,
        "nodes stop trusting the previous root"
    );
    let again = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    assert_eq!(again.cluster(), log.state.cluster());
}

/// Starts an emergency rotation.
fn start_emergency_rotation(log: &mut Log) {
    let RootChange::Replace(next) = root("B") else {
        unreachable!("it replaces the root");
    };
    let join_tokens = JoinTokens {
        worker: "SWMTKN-1-old-fresh".to_owned(),
        manager: "SWMTKN-1-old-fresh2".to_owned(),
    };
    log.change_root(RootChange::Supplant { next, join_tokens });
}

#[test]
fn emergency_rotation_does_not_wait_for_down_nodes() {
    let mut log = certified_cluster();
    log.worker(3);
    log.report_certificate(3);
    log.apply(Op::CreateToken(Box::new(token(1, None))));
    log.observe_node(2, Some((NodeState::Down, String::new())), None);
    start_emergency_rotation(&mut log);
    assert_eq!(log.cluster().tokens.len(), 0, "they may be compromised");
    log.report_certificate(1);
    log.end_rotation();
    assert_eq!(log.cluster().authority.root_pem, "root", "node 3 is there");
    log.report_certificate(3);
    log.end_rotation();

    let cluster = log.cluster();
    assert_eq!(cluster.authority.root_pem, "B");
    assert_eq!(
        cluster.former, None,
        "no cross-signed chain from the previous root remains"
    );
    assert_eq!(cluster.join_tokens.worker, "SWMTKN-1-new-fresh");
    assert!(log.assigned_trust(3).former_is_lost);
    let cut_off = |log: &Log| -> Vec<u128> {
        let nodes = log.state.nodes().filter(|it| log.state.is_cut_off(it));
        nodes.map(|it| it.id.bits()).collect()
    };
    assert_eq!(cut_off(&log), [2]);
    // The cut-off node does not block later rotations, and is an ordinary node once it has
    // returned.
    log.change_root(root("C"));
    log.report_certificate(1);
    log.report_certificate(3);
    log.end_rotation();
    assert_eq!(log.cluster().authority.root_pem, "C");
    assert!(!log.assigned_trust(3).former_is_lost);
    log.report_certificate(2);
    assert_eq!(cut_off(&log), [0_u128; 0]);
}

#[test]
fn emergency_rotation_times_out_for_nodes_but_requires_a_majority() {
    let mut log = certified_cluster();
    start_emergency_rotation(&mut log);
    log.report_certificate(1);
    log.end_rotation();
    assert_eq!(log.cluster().authority.root_pem, "root", "node 2 is there");
    log.now += 10_000_000_000;
    log.end_rotation();
    assert_eq!(log.cluster().authority.root_pem, "B");

    let mut log = certified_cluster();
    start_emergency_rotation(&mut log);
    log.report_certificate(2);
    log.now += 60_000_000_000;
    log.end_rotation();
    assert_eq!(
        log.cluster().authority.root_pem,
        "root",
        "the only manager has not moved"
    );
}

#[test]
fn node_is_identified_by_its_certificate_key() {
    let mut log = certified_cluster();
    let is_known_by = |log: &Log, key| log.state.node(node(2)).unwrap().is_known_by(key);
    assert!(is_known_by(&log, "aa"), "none is known yet");
    let mut description = log.state.node(node(2)).unwrap().description.clone();
    description.certificate = Some(NodeCertificate {
        key: "aa".to_owned(),
        ..NodeCertificate::default()
    });
    log.observe_node(2, None, Some(description));
    assert!(is_known_by(&log, "aa"));
    assert!(!is_known_by(&log, "bb"));
}

#[test]
fn departed_or_removed_node_blocks_nothing() {
    for leaves in [true, false] {
        let mut log = certified_cluster();
        log.change_root(root("B"));
        log.report_certificate(1);
        if leaves {
            log.observe_node(
                2,
                Some((NodeState::Down, NodeStatus::LEFT.to_owned())),
                None,
            );
        } else {
            log.apply(Op::RemoveNode {
                id: node(2),
                force: true,
            });
        }
        log.end_rotation();
        assert_eq!(log.cluster().authority.root_pem, "B");
    }
}

#[test]
fn root_rotation_can_be_cancelled_or_superseded() {
    let mut log = certified_cluster();
    let nothing = rejected(log.change_root(RootChange::Keep));
    assert!(matches!(nothing, Rejected::Invalid { .. }), "{nothing}");
    log.change_root(root("B"));
    log.report_certificate(1);
    log.report_certificate(2);
    let first = log.cluster().rotation.as_ref().unwrap().since;
    log.change_root(root("C"));
    // A proposer with stale state tries to end the first rotation.
    log.apply(Op::EndRotation {
        since: first,
        digest: "b".to_owned(),
    });
    log.end_rotation();
    assert_eq!(
        log.cluster().authority.root_pem,
        "root",
        "no node has a certificate from root C"
    );
    let since = log.cluster().certificates_since;
    log.change_root(RootChange::Keep);
    assert_eq!(log.cluster().rotation, None);
    assert_eq!(log.cluster().authority.root_pem, "root");
    assert!(log.cluster().certificates_since > since);
}

#[test]
fn only_a_certificate_lifetime_change_is_pushed_at_once() {
    let mut log = certified_cluster();
    let mut update = |life: Option<Nanos>, history: i64| {
        let mut spec = log.cluster().spec.clone();
        spec.ca_config.node_cert_expiry = life;
        spec.orchestration.task_history_retention_limit = Some(history);
        let version = log.cluster().meta.version;
        log.apply(Op::UpdateCluster {
            version,
            spec: Box::new(spec),
            worker_token: None,
            manager_token: None,
            unlock_key: None,
        });
        log.assigned_trust(2).since
    };
    assert_eq!(update(None, 3), 0);
    // Docker's client sends the default when the user specified nothing.
    assert_eq!(update(Some(crate::objects::certificate::USUAL_LIFE), 4), 0);
    let since = update(Some(Nanos::from_secs(3_600)), 4);
    assert!(since > 0);
    assert_eq!(update(Some(Nanos::from_secs(3_600)), 5), since);
}

#[test]
fn removed_node_stays_revoked_until_its_certificate_expires() {
    let mut log = certified_cluster();
    log.worker(3);
    log.apply(Op::RemoveNode {
        id: node(2),
        force: true,
    });
    assert_eq!(log.cluster().rejected_nodes().next(), Some(node(2)));
    assert_eq!(log.assigned_trust(3).revoked, [node(2)]);
    log.now += 100 * 24 * 3_600 * 1_000_000_000;
    log.apply(Op::RemoveNode {
        id: node(3),
        force: true,
    });
    assert_eq!(
        log.assigned_trust(1).revoked,
        [node(3)],
        "the other's has expired"
    );
}

#[test]
fn node_removed_during_rotation_is_rejected_under_the_new_root() {
    let mut log = certified_cluster();
    for id in 3..=5 {
        log.worker(id);
    }
    let remove = |log: &mut Log, id| {
        log.apply(Op::RemoveNode {
            id: node(id),
            force: true,
        });
    };
    remove(&mut log, 2);
    log.change_root(root("B"));
    for id in [1, 3, 4, 5] {
        log.report_certificate(id);
    }
    remove(&mut log, 3);
    log.end_rotation();
    assert_eq!(log.cluster().authority.root_pem, "B");
    log.now += 2 * 3_600 * 1_000_000_000;
    remove(&mut log, 4);
    assert_eq!(
        log.assigned_trust(5).revoked,
        [node(4), node(3)],
        "the certificate of node 2 was issued only under the previous root"
    );
}

#[test]
fn rejoined_lost_manager_is_revoked_on_removal() {
    let mut log = Log::started();
    let member = |id, raft_id| Op::SetMember {
        node: node(id),
        raft_id: Some(raft_id),
    };
    log.apply(Op::AddNode(Box::new(add_node(2, Role::Manager))));
    log.apply(member(2, 2));
    log.apply(Op::Recover(Box::new(Recovery {
        node: add_node(1, Role::Manager),
        raft_id: 1_000,
    })));
    assert_eq!(log.cluster().former_managers.len(), 1);
    log.apply(member(2, 1_001));
    log.apply(Op::RemoveNode {
        id: node(2),
        force: true,
    });
    assert_eq!(log.cluster().rejected_nodes().next(), Some(node(2)));
}
