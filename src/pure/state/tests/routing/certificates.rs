//! What the issuer stores.

use swarmr_spec::Nanos;
use swarmr_spec::routing::CertificateSource::{Acme, Cluster};

use super::*;

/// Returns whether `a.test` has a certificate, a failure and a challenge.
fn stored(log: &Log) -> [bool; 3] {
    let certificate = log.state.route_certificate("a.test");
    [
        certificate.is_some_and(|it| it.issued.is_some()),
        certificate.is_some_and(|it| it.failure.is_some()),
        log.state.challenge_hosts().eq(["a.test"]),
    ]
}

#[test]
fn an_outcome_ends_the_challenge_and_a_failure_keeps_a_certificate_of_its_source() {
    let mut log = Log::started();
    let host = "a.test".to_owned();
    for (outcome, expected) in [
        (failed(&host, Acme), [false, true, false]),
        (issued(&host, Acme), [true, false, false]),
        (failed(&host, Acme), [true, true, false]),
        (failed(&host, Cluster), [false, true, false]),
        (CertificateChange::Remove { host }, [false, false, false]),
    ] {
        change(&mut log, challenge("a.test"));
        log.state = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
        assert!(stored(&log)[2]);
        accepted(change(&mut log, outcome));
        assert_eq!(stored(&log), expected);
    }
}

#[test]
fn the_authority_is_never_replaced() {
    let mut log = Log::started();
    accepted(change(&mut log, authority("first")));
    accepted(change(&mut log, authority("first")));
    log.state = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    let why = rejected(change(&mut log, authority("second")));
    assert!(matches!(why, Rejected::Invalid { .. }), "{why}");
    assert_eq!(log.state.route_authority().unwrap().certificate, "first");
}

#[test]
fn a_clock_jump_moves_the_retry_but_not_the_validity() {
    let mut log = Log::started();
    change(&mut log, issued("a.test", Acme));
    change(&mut log, failed("a.test", Acme));
    let before = log.state.route_certificate("a.test").unwrap().clone();
    log.set_offset(1);
    let after = log.state.route_certificate("a.test").unwrap();
    assert_eq!(after.issued, before.issued);
    let retry_at = after.failure.as_ref().unwrap().retry_at;
    assert_eq!(retry_at, Timestamp(5) + Nanos::from_secs(3_600));
}
