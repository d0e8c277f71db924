//! Tests which timing follows from which measurements.

use super::*;
use crate::member::Member;

const LAN: Timing = Timing::lan();

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns the timing of member 0. Its peers are voters numbered from 1, each given as a round trip
/// and a flush time in milliseconds.
fn timing_with_peers(peers: &[(u64, u64)], leader: Option<MemberId>) -> AdaptiveTiming {
    let member = |id| Member {
        id,
        label: String::new(),
        addr: String::new(),
    };
    let timing = AdaptiveTiming::new(LAN, Arc::default());
    timing.set_members(&Status {
        members: (0..=peers.len() as u64).map(member).collect(),
        leader: leader.map(member),
        ..Status::unknown(0)
    });
    for (id, (round_trip, flush)) in (1..).zip(peers) {
        while timing.record(id, result(*round_trip, *flush)) {}
    }
    timing
}

fn result(round_trip: u64, flush: u64) -> Option<ProbeResult> {
    Some(ProbeResult {
        round_trip: ms(round_trip),
        flush: ms(flush),
    })
}

#[test]
fn lease_is_three_exchanges_within_bounds_and_the_read_lease_never_changes() {
    for (peer, lease, election_max) in [
        ((1, 5), 150, 600),
        ((20, 30), 150, 600),
        ((180, 0), 540, 1_380),
        ((300, 0), 900, 2_100),
        ((0, 800), 2_400, 5_100),
        ((300, 60_000), 10_000, 20_300),
    ] {
        let timing = timing_with_peers(&[(1, 1), peer], None).current();
        assert_eq!(timing.lease, ms(lease), "{peer:?}");
        assert_eq!(timing.election_max, ms(election_max), "{peer:?}");
        assert_eq!(timing.read_lease(), LAN.read_lease(), "{peer:?}");
    }
}

#[test]
fn one_distant_voter_of_five_lengthens_only_its_own_calls() {
    let timing = timing_with_peers(&[(1, 0), (300, 0), (1, 0), (1, 0)], None);
    assert_eq!(timing.current(), LAN);
    assert_eq!(timing.for_peer(1), LAN);
    assert_eq!(timing.for_peer(2).lease, ms(900));
    let two_distant = timing_with_peers(&[(1, 0), (300, 0), (200, 0), (1, 0)], None);
    assert_eq!(two_distant.current().lease, ms(600));
}

#[test]
fn the_leaders_slow_disk_does_not_delay_a_failover() {
    assert_eq!(
        timing_with_peers(&[(1, 5_000), (1, 1)], Some(1)).current(),
        LAN
    );
}

#[test]
fn one_slow_probe_counts_only_until_the_next() {
    for next in [result(1, 0), None] {
        let timing = timing_with_peers(&[(1, 0), (1, 0)], None);
        assert!(timing.record(1, result(2_000, 0)), "it is probed again");
        assert_eq!(timing.current().lease, ms(6_000));
        assert!(!timing.record(1, next));
        assert_eq!(timing.current(), LAN);
    }
}

#[test]
fn flush_estimate_rises_during_a_slow_flush_and_forgets_a_single_one() {
    let flushes = FlushTimes::default();
    let start = std::time::Instant::now();
    let at = |millis| start + ms(millis);
    flushes.begin(at(0));
    assert_eq!(flushes.estimate(at(400)), ms(200));
    flushes.end(at(800));
    assert_eq!(flushes.estimate(at(900)), ms(400));
    assert_eq!(flushes.estimate(at(20_000)), Duration::ZERO);
    for begin in [20_000, 21_000] {
        flushes.begin(at(begin));
        flushes.end(at(begin + 800));
    }
    assert_eq!(flushes.estimate(at(90_000)), ms(800));
}
