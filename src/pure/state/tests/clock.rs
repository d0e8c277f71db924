//! Jumps of the clock.

use swarmr_spec::{Nanos, TokenId};

use super::*;
use crate::ClusterVersion;
use crate::command::RaiseLevel;
use crate::objects::level::Release;
use crate::objects::token::JoinToken;

const HOUR: i64 = Nanos::from_secs(3_600).0;

impl Log {
    pub(super) fn set_offset(&mut self, hours: i64) {
        let reply = self.apply(Op::SetClockOffset(Nanos(hours * HOUR)));
        assert_eq!(reply, Reply::Done);
    }

    /// Creates a service, and returns the steady time of that.
    fn create_now(&mut self, id: u128) -> Timestamp {
        self.create(id, named(&format!("s{id}")));
        Timestamp(self.now)
    }

    fn created_at(&self, id: u128) -> Timestamp {
        self.state.service(service(id)).unwrap().meta.created_at
    }
}

#[test]
fn clock_jump_shifts_new_timestamps_and_preserves_uptime() {
    let mut log = Log::started();
    let created = log.create_now(1);
    log.running(1, 1, 1);
    let started = log.now;
    for hours in [1, -24 * 365, 0] {
        log.set_offset(hours);
        assert_eq!(log.state.clock(), Timestamp(log.now + hours * HOUR));
        let since = log.state.task(task(1)).unwrap().running_since.unwrap();
        assert_eq!(log.state.clock() - since, Nanos(log.now - started));
        assert_eq!(log.created_at(1), created);
    }
    log.set_offset(-1);
    log.state = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    let steady = log.create_now(2);
    assert_eq!(log.created_at(2), steady + Nanos(-HOUR));
}

#[test]
fn clock_correction_fixes_object_timestamps() {
    for wrong in [&[1][..], &[-1], &[1, -1], &[-9_000, 5]] {
        let mut log = Log::started();
        let mut created = vec![(1, log.create_now(1))];
        for (id, hours) in (2..).zip(wrong) {
            log.set_offset(*hours);
            created.push((id, log.create_now(id)));
        }
        log.set_offset(0);
        for (id, at) in created {
            assert_eq!(log.created_at(id), at, "service {id} after {wrong:?}");
            assert_eq!(log.state.service(service(id)).unwrap().revisions[0].at, at);
        }
    }
}

#[test]
fn future_clock_is_corrected_after_level_upgrade() {
    let mut first = add_node(1, Role::Manager);
    first.description.release = Some(Release {
        level: ClusterVersion::SECOND,
        version: String::new(),
    });
    let mut log = Log::default();
    log.apply(Op::InitCluster(Box::new(begun_by(first))));
    let before = log.create_now(1);
    log.now += 2 * HOUR;
    let during = log.create_now(2);
    log.apply(Op::RaiseLevel(Box::new(RaiseLevel {
        level: ClusterVersion::THIRD,
        seen: log.state.index(),
        nodes: Vec::new(),
    })));
    log.set_offset(-1);
    assert_eq!(log.state.clock(), Timestamp(log.now - HOUR));
    assert_eq!(log.created_at(1), before);
    assert_eq!(log.created_at(2), during + Nanos(-HOUR));
}

#[test]
fn clock_jump_preserves_token_lifetime() {
    let mut log = Log::started();
    let id = TokenId::from_bits(1);
    log.apply(Op::CreateToken(Box::new(JoinToken {
        id,
        label: String::new(),
        role: Role::Worker,
        text: "SWMTKN-1-old-t".to_owned(),
        created_at: Timestamp(0),
        expires_at: Some(Timestamp(HOUR)),
        uses: None,
        used: 0,
    })));
    for hours in [2, -2] {
        log.set_offset(hours);
        let end = log.state.token(id).unwrap().expires_at.unwrap();
        assert_eq!(end - log.state.clock(), Nanos(HOUR - log.now));
    }
}

#[test]
fn a_jump_forward_does_not_drop_a_revocation() {
    let mut log = Log::started();
    for id in [2, 3] {
        log.worker(id);
        log.apply(Op::RemoveNode {
            id: node(id),
            force: true,
        });
        log.set_offset(24 * 365);
    }
    let revoked: Vec<NodeId> = log.state.cluster().unwrap().rejected_nodes().collect();
    assert_eq!(revoked, [node(3), node(2)]);
}
