//! The addresses of the ExternalName Services that routes lead to, from the host's resolver.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_secs(5);
const LOOKUP_DEADLINE: Duration = Duration::from_secs(30);
/// Number of failed lookups in a row after which a name loses its last addresses.
const FAILURES_MAX: u32 = 12;
/// Each lookup occupies a thread.
const CONCURRENT_LOOKUPS: usize = 16;

pub(super) type Addresses = BTreeMap<String, BTreeSet<Ipv4Addr>>;

#[derive(Debug, Default)]
pub(in crate::network) struct ExternalNames {
    schedules: BTreeMap<String, Schedule>,
    addresses: Addresses,
    lookups: JoinSet<Lookup>,
}

#[derive(Debug)]
struct Schedule {
    /// `None` during a lookup.
    due: Option<Instant>,
    failures: u32,
}

struct Lookup {
    name: String,
    result: io::Result<BTreeSet<Ipv4Addr>>,
}

impl ExternalNames {
    pub(super) const fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Sets the names to resolve.
    pub(super) fn follow(&mut self, names: BTreeSet<&str>) {
        self.schedules.retain(|it, _| names.contains(it.as_str()));
        self.addresses.retain(|it, _| names.contains(it.as_str()));
        for name in names {
            let first = Schedule {
                due: Some(Instant::now()),
                failures: 0,
            };
            self.schedules.entry(name.to_owned()).or_insert(first);
        }
    }

    /// Runs the lookups that are due until some name's addresses change. Cancel safe.
    pub(in crate::network) async fn changed(&mut self) {
        loop {
            let has_capacity = self.lookups.len() < CONCURRENT_LOOKUPS;
            let waiting = self
                .schedules
                .iter_mut()
                .filter(|(_, it)| has_capacity && it.due.is_some());
            let next = waiting.min_by_key(|(_, it)| it.due);
            let due = next.as_ref().and_then(|(_, it)| it.due);
            tokio::select! {
                Some(joined) = self.lookups.join_next() => {
                    if joined.is_ok_and(|lookup| self.record(lookup)) {
                        return;
                    }
                }
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    if let Some((name, schedule)) = next {
                        schedule.due = None;
                        self.lookups.spawn(look_up(name.clone()));
                    }
                }
                else => std::future::pending().await,
            }
        }
    }

    /// Returns whether the name's addresses changed.
    fn record(&mut self, Lookup { name, result }: Lookup) -> bool {
        let Some(schedule) = self.schedules.get_mut(&name) else {
            return false;
        };
        match result {
            Ok(addresses) => {
                schedule.due = Some(Instant::now() + REFRESH_INTERVAL);
                schedule.failures = 0;
                self.addresses.insert(name, addresses.clone()) != Some(addresses)
            }
            Err(error) => {
                if schedule.failures == 0 {
                    tracing::warn!(name, %error, "cannot resolve the external name of a route");
                }
                schedule.due = Some(Instant::now() + RETRY_DELAY);
                schedule.failures = schedule.failures.saturating_add(1);
                schedule.failures >= FAILURES_MAX && self.addresses.remove(&name).is_some()
            }
        }
    }
}

async fn look_up(name: String) -> Lookup {
    let result = ipv4_addresses(&name).await;
    Lookup { name, result }
}

async fn ipv4_addresses(name: &str) -> io::Result<BTreeSet<Ipv4Addr>> {
    let found = timeout(LOOKUP_DEADLINE, lookup_host((name, 0))).await??;
    let addresses = found.filter_map(|it| match it.ip() {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    });
    Ok(addresses.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An address resolves to itself, without a query.
    const NAME: &str = "192.0.2.7";

    async fn resolved() -> ExternalNames {
        let mut names = ExternalNames::default();
        names.follow([NAME].into());
        names.changed().await;
        assert_eq!(
            names.addresses()[NAME],
            [Ipv4Addr::new(192, 0, 2, 7)].into()
        );
        names
    }

    #[tokio::test]
    async fn a_name_without_a_route_is_forgotten() {
        let mut names = resolved().await;
        names.follow(BTreeSet::new());
        assert!(names.addresses().is_empty() && names.schedules.is_empty());
    }

    #[tokio::test]
    async fn addresses_outlast_a_short_failure_of_the_resolver() {
        let mut names = resolved().await;
        for failures in 1..=FAILURES_MAX {
            let failure = Lookup {
                name: NAME.to_owned(),
                result: Err(io::ErrorKind::TimedOut.into()),
            };
            assert_eq!(names.record(failure), failures == FAILURES_MAX);
        }
        assert!(names.addresses().is_empty());
    }
}
