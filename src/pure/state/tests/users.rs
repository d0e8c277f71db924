//! Users and their sessions.

use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Nanos, OperationId};

use super::rules::rejected;
use super::*;
use crate::command::Recovery;
use crate::objects::rejected::{Kind, Rejected};
use crate::store::check::check;
use crate::{Origin, Session, User};

const LATER: Timestamp = Timestamp(1_000_000_000);

pub(super) fn create_user(name: &str) -> Op {
    Op::CreateUser {
        name: name.to_owned(),
        role: ClientRole::Viewer,
        password_hash: SecretPayload::new("first-hash"),
        namespaces: swarmr_spec::namespace::NamespaceRoles::default(),
    }
}

pub(super) fn session(id: &str, user: &str, expires_at: Timestamp) -> Session {
    Session {
        id: id.to_owned(),
        user: user.to_owned(),
        expires_at,
    }
}

fn sign_in(log: &Log, id: &str, user: &str, expires_at: Timestamp) -> Op {
    Op::CreateSession {
        session: session(id, user, expires_at),
        user_version: log.state.user(user).unwrap().meta.version,
    }
}

fn update(role: Option<ClientRole>, password: Option<&'static str>) -> Op {
    Op::UpdateUser {
        name: "alice".to_owned(),
        role,
        password_hash: password.map(SecretPayload::new),
        namespaces: None,
    }
}

/// Returns a cluster in which alice has the session `a`, and bob the session `b`.
fn signed_in() -> Log {
    let mut log = Log::started();
    for (id, name) in [("a", "alice"), ("b", "bob")] {
        log.apply(create_user(name));
        assert_eq!(log.apply(sign_in(&log, id, name, LATER)), Reply::Done);
    }
    log
}

fn sessions(log: &Log) -> Vec<&str> {
    log.state.sessions.keys().map(String::as_str).collect()
}

#[test]
fn a_new_password_ends_sessions_and_a_new_role_does_not() {
    let mut log = signed_in();
    log.apply(update(Some(ClientRole::Operator), None));
    assert_eq!(sessions(&log), ["a", "b"]);
    let with_old_password = sign_in(&log, "c", "alice", LATER);
    log.apply(update(None, Some("second-hash")));
    let why = rejected(log.apply(with_old_password));
    assert!(matches!(why, Rejected::Stale { .. }), "{why}");
    assert_eq!(sessions(&log), ["b"]);
    let alice = log.state.user("alice").unwrap();
    assert_eq!(alice.role, ClientRole::Operator);
    assert_eq!(alice.password_hash, SecretPayload::new("second-hash"));
}

#[test]
fn a_user_who_is_created_again_has_no_sessions() {
    let mut log = signed_in();
    let kind = Kind::User;
    let name = "alice".to_owned();
    let why = rejected(log.apply(create_user("alice")));
    let remove = Op::RemoveUser { name: name.clone() };
    assert_eq!(why, Rejected::NameTaken { kind, name });
    log.apply(remove.clone());
    assert_eq!(
        rejected(log.apply(remove)).to_string(),
        "user alice not found"
    );
    log.apply(create_user("alice"));
    assert_eq!(sessions(&log), ["b"]);
}

#[test]
fn a_sign_in_drops_expired_sessions_and_the_oldest_beyond_the_limit() {
    let mut log = signed_in();
    log.apply(sign_in(&log, "short", "bob", Timestamp(log.now + 1_500)));
    assert!(log.state.session("short").is_some());
    for number in 1..=User::SESSIONS_MAX {
        assert!(log.state.session("a").is_some());
        let expires_at = LATER + Nanos(number as i64);
        log.apply(sign_in(&log, &number.to_string(), "alice", expires_at));
    }
    let exist = ["short", "a", "b", "1"].map(|id| log.state.session(id).is_some());
    assert_eq!(exist, [false, false, true, true]);
    assert_eq!(check(&log.state), []);
}

#[test]
fn sessions_survive_snapshots_and_clock_jumps_but_not_a_recovery() {
    let mut log = signed_in();
    log.state = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    log.set_offset(1);
    let expires_at = log.state.session("a").unwrap().expires_at;
    assert_eq!(expires_at, LATER + Nanos::from_secs(3_600));
    log.apply(Op::Recover(Box::new(Recovery {
        node: add_node(1, Role::Manager),
        raft_id: 9,
    })));
    assert_eq!((sessions(&log).len(), log.state.users().len()), (0, 2));
}

#[test]
fn audit_records_name_the_user_and_no_secret() {
    let mut log = Log::started();
    let submit = |log: &mut Log, op: Op| {
        let index = log.state.index() + 1;
        let origin = Origin {
            operation: OperationId::from_bits(index.into()),
            digest: 0,
            by: "alice".to_owned(),
            from: "192.0.2.7".to_owned(),
            manager: node(1),
        };
        let command = Command {
            origin: Some(Box::new(origin)),
            ..Command::new(Timestamp(log.now), op)
        };
        assert!(!format!("{command:?}").contains("-hash"));
        log.state.apply(index, command);
        let entry = log.state.trail().entries().next_back().unwrap();
        assert!(!entry.json.contains("-hash") && !entry.json.contains("cookie"));
        format!("{} {}", entry.record.action, entry.record.name)
    };
    assert_eq!(submit(&mut log, create_user("alice")), "user create alice");
    let op = sign_in(&log, "cookie", "alice", LATER);
    assert_eq!(submit(&mut log, op), "sign-in alice");
    let id = "cookie".to_owned();
    assert_eq!(submit(&mut log, Op::RemoveSession { id }), "sign-out alice");
    assert!(sessions(&log).is_empty());
    let op = update(None, Some("second-hash"));
    assert_eq!(submit(&mut log, op), "user update alice");
}
