//! The health of upstream servers, judged by the queries that clients send anyway. Pure.
//!
//! Nothing is probed, so a host that needs no external names never has a dead server, and a verdict
//! expires when the queries stop.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use hickory_server::proto::rr::Name;
use tokio::time::Instant;

/// A server is suspect after this many failures in a row.
const SUSPECT_AFTER: u32 = 3;
/// A suspect server is dead once its failures span this time.
const DEAD_AFTER: Duration = Duration::from_secs(30);
/// Failures are forgotten after this time without another one.
const MEMORY: Duration = Duration::from_secs(45);
/// Maximum number of failing servers that are tracked. Services can name their own.
const SERVERS_MAX: usize = 256;

/// The result of sending one query to one server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Resolved,
    /// SERVFAIL or REFUSED, which is also how a local stub resolver reports its dead upstream.
    Rejected,
    NoResponse,
}

#[derive(Debug, Default)]
pub(super) struct UpstreamHealth {
    failing: BTreeMap<SocketAddr, Streak>,
}

/// A server's failures since it last resolved a name.
#[derive(Debug)]
struct Streak {
    count: u32,
    first_at: Instant,
    last_at: Instant,
    last_name: Name,
}

impl UpstreamHealth {
    pub(super) fn record(
        &mut self,
        server: SocketAddr,
        name: &Name,
        outcome: Outcome,
        now: Instant,
    ) {
        if outcome == Outcome::Resolved {
            self.failing.remove(&server);
            return;
        }
        if !is_external(name) {
            return;
        }
        self.failing.retain(|_, it| now - it.last_at < MEMORY);
        let has_capacity = self.failing.len() < SERVERS_MAX;
        match self.failing.get_mut(&server) {
            // One name that is rejected again and again is the fault of its own domain.
            Some(streak) if outcome == Outcome::Rejected && streak.last_name == *name => {}
            Some(streak) => {
                streak.count = streak.count.saturating_add(1);
                streak.last_at = now;
                streak.last_name = name.clone();
            }
            None if has_capacity => {
                let streak = Streak {
                    count: 1,
                    first_at: now,
                    last_at: now,
                    last_name: name.clone(),
                };
                self.failing.insert(server, streak);
            }
            None => {}
        }
    }

    pub(super) fn is_suspect(&self, server: SocketAddr, now: Instant) -> bool {
        self.streak(server, now).is_some()
    }

    pub(super) fn is_dead(&self, server: SocketAddr, now: Instant) -> bool {
        self.streak(server, now)
            .is_some_and(|it| it.last_at - it.first_at >= DEAD_AFTER)
    }

    fn streak(&self, server: SocketAddr, now: Instant) -> Option<&Streak> {
        let streak = self.failing.get(&server)?;
        (streak.count >= SUSPECT_AFTER && now - streak.last_at < MEMORY).then_some(streak)
    }
}

/// Returns whether a failed lookup shows that a client needs the upstream servers. The names of
/// missing services and reverse lookups are forwarded too, also in a cluster without any such server.
fn is_external(name: &Name) -> bool {
    let is = |label: Option<&[u8]>, text: &str| {
        label.is_some_and(|it| it.eq_ignore_ascii_case(text.as_bytes()))
    };
    name.num_labels() > 1
        && !is(name.iter().next(), "tasks")
        && !is(name.iter().next_back(), "arpa")
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const SERVER: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 53);

    /// Records one query every 10 s, and returns the time of the last.
    fn fail(health: &mut UpstreamHealth, names: &[&str], outcome: Outcome) -> Instant {
        let mut now = Instant::now();
        for name in names {
            now += Duration::from_secs(10);
            health.record(SERVER, &Name::from_ascii(name).unwrap(), outcome, now);
        }
        now
    }

    #[test]
    fn only_lasting_failures_for_external_names_make_a_server_dead() {
        let two_names = ["a.test.", "b.test.", "a.test.", "b.test."];
        for (names, outcome, is_dead) in [
            (&["a.test."; 4][..], Outcome::NoResponse, true),
            (&["a.test."; 3], Outcome::NoResponse, false),
            (&["a.test."; 9], Outcome::Rejected, false),
            (&two_names, Outcome::Rejected, true),
            (&["db."; 9], Outcome::NoResponse, false),
            (&["tasks.db."; 9], Outcome::NoResponse, false),
            (&["1.2.0.192.in-addr.arpa."; 9], Outcome::NoResponse, false),
        ] {
            let mut health = UpstreamHealth::default();
            let now = fail(&mut health, names, outcome);
            assert_eq!(
                health.is_dead(SERVER, now),
                is_dead,
                "{names:?} {outcome:?}"
            );
        }
    }

    #[test]
    fn verdict_ends_with_an_answer_or_without_queries() {
        let mut health = UpstreamHealth::default();
        let now = fail(&mut health, &["a.test."; 4], Outcome::NoResponse);
        assert!(!health.is_suspect(SERVER, now + MEMORY));
        health.record(SERVER, &Name::root(), Outcome::Resolved, now);
        assert!(!health.is_suspect(SERVER, now));
    }
}
