//! Tests of the guard's rules and of the floor.

use std::collections::{BTreeMap, BTreeSet};

use super::floor::{self, Floor};
use super::*;
use crate::codec::LogStatus;
use crate::types::{Contact, Membership, log_id};

const fn ballot(term: u64, node_id: MemberId) -> LeaderId {
    LeaderId { term, node_id }
}

/// Returns the floor of member 1, which `witnesses` answer. Member 2 leads `voters` members.
fn floor_with(voters: u64, witnesses: &[MemberId]) -> Option<Floor> {
    let nodes = BTreeMap::from_iter((1..=voters).map(|id| (id, Contact::default())));
    let membership = Membership::new(vec![BTreeSet::from_iter(1..=voters)], nodes).unwrap();
    let answers = witnesses.iter().map(|id| {
        let log_status = LogStatus {
            ballot: ballot(3, 2),
            last_log: Some(log_id(3, 2, 100 - id)),
            membership: membership.clone(),
            has_whole_log: true,
            fingerprint: None,
        };
        (*id, log_status)
    });
    floor::find(1, &answers.collect())
}

#[test]
fn a_floor_needs_a_witness_from_every_quorum_and_the_leader() {
    for (voters, witnesses, is_enough) in [
        (1, &[][..], false),
        (2, &[2], true),
        (3, &[2], false),
        (3, &[2, 3], true),
        (5, &[2, 3], false),
        (5, &[2, 3, 4], true),
        (5, &[3, 4, 5], false),
    ] {
        let expected = is_enough.then_some(Some(log_id(3, 2, 98)));
        let found = floor_with(voters, witnesses).map(|it| it.last_log);
        assert_eq!(found, expected, "{witnesses:?} of {voters}");
    }
}

#[test]
fn a_member_without_its_log_supports_nobody_below_its_floor() {
    let [shorter, floor] = [97, 98].map(|index| Some(log_id(3, 2, index)));
    let mut guard = Guard::new(true);
    let follows = |guard: &mut Guard, term| {
        let admitted = guard.admit_leader(ballot(term, 2), Fit::Consistent, false);
        admitted.is_ok()
    };
    assert!(!follows(&mut guard, 9));
    assert!(guard.admit_candidate(ballot(9, 3), floor).is_err());

    guard.measured(floor_with(3, &[2, 3]).unwrap());
    assert!(!follows(&mut guard, 2) && follows(&mut guard, 3));
    assert!(guard.admit_candidate(ballot(4, 3), shorter).is_err());
    assert!(guard.admit_candidate(ballot(4, 3), floor).is_ok());

    guard.matched(ballot(3, 2), shorter);
    assert!(!guard.has_whole_log());
    guard.matched(ballot(3, 2), floor);
    assert!(guard.has_whole_log());
}

#[test]
fn a_disputed_leader_gets_no_support_until_another_has_led() {
    let mut guard = Guard::new(false);
    for fit in [Fit::Conflicting, Fit::Consistent] {
        let admitted = guard.admit_leader(ballot(3, 2), fit, true);
        assert_eq!(admitted, Err(Refusal::Disputed));
    }
    assert!(!guard.may_read());
    assert!(guard.admit_candidate(ballot(4, 2), None).is_err());
    assert!(guard.admit_candidate(ballot(4, 3), None).is_ok());
    guard.matched(ballot(4, 3), None);
    assert_eq!(guard.integrity(), Integrity::Intact);
}

#[test]
fn fingerprints_are_forgotten_across_a_snapshot() {
    let fingerprints = Fingerprints::default();
    for index in [1, 2, 10, 11] {
        fingerprints.record(index, Some(index * 7));
    }
    let found = [2, 10, 11, 12].map(|index| fingerprints.at(index));
    assert_eq!(found, [None, Some(70), Some(77), None]);
}

#[test]
fn a_group_from_before_it_grew_replaces_no_later_history() {
    let wins = |agreeing: &[u64], voters: &[u64], own: &[u64]| {
        let set = |ids: &[u64]| ids.iter().copied().collect();
        prevails(&set(agreeing), &[set(voters)], &set(own))
    };
    assert!(wins(&[1, 2], &[1, 2, 3], &[1, 2, 3]));
    assert!(wins(&[2, 3], &[1, 2, 3], &[1]));
    assert!(wins(&[1], &[1], &[1, 2]));
    assert!(!wins(&[1], &[1, 2], &[1, 2]));
    assert!(!wins(&[1], &[1], &[1, 2, 3]));
    assert!(!wins(&[1, 2], &[1, 2, 3], &[1, 2, 3, 4, 5]));
}
