//! The configuration in the form that requests read. A table is immutable, and replaced as a whole.

mod affinity;
mod balance;
mod build;
mod networks;
mod options;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use affinity::Affinity;
pub(crate) use balance::Choice;
use balance::RoundRobin;
pub(crate) use networks::Networks;
pub(crate) use options::{ForwardAuth, Options, Redirect, remove_all_spellings};

use crate::backend::{Connector, Endpoint};
use crate::host::ByHost;
use crate::passwords::Passwords;
use crate::path::{Path, Prefix};
use crate::refusal::Refusal;
use crate::stats::{TargetCounters, TargetStats, TaskCounters};
use crate::tls::Identity;

#[derive(Default)]
pub(crate) struct Table {
    /// Each host's routes, longest path first, and exact paths before equal prefixes.
    routes: ByHost<Vec<Arc<Route>>>,
    pub(crate) identities: ByHost<Identity>,
    /// Those of `identities` whose host is an IP address.
    pub(crate) address_identities: Vec<Identity>,
    pub(crate) challenges: BTreeMap<String, String>,
    pub(crate) trusted_proxies: Networks,
    pub(crate) proxy_protocol_from: Networks,
    pub(crate) https_port: u16,
    pub(crate) access_log: bool,
}

pub(crate) struct Route {
    pub(crate) host: String,
    /// As configured, and followed by `$` if it is exact.
    path: String,
    pub(crate) prefix: Prefix,
    targets: Vec<Target>,
    round_robin: RoundRobin,
    /// The name of the affinity cookie, if the route is sticky.
    pub(crate) cookie: Option<String>,
    pub(crate) strip_prefix: bool,
    pub(crate) passwords: Option<Arc<Passwords>>,
    pub(crate) allow: Option<Networks>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) idle_timeout: Option<Duration>,
    pub(crate) max_body_bytes: Option<u64>,
    pub(crate) tls: bool,
    /// False while the host has no certificate.
    pub(crate) redirect: bool,
    /// `None` if the route has none of them, so that its requests skip them all at once.
    pub(crate) options: Option<Arc<Options>>,
    pub(crate) maintenance: bool,
    /// Whether it leads to the authentication service of the route with this host and path.
    is_for_auth: bool,
}

impl Route {
    pub(crate) fn auth(&self) -> Option<&ForwardAuth> {
        self.options.as_ref()?.auth.as_ref()
    }

    fn is_protected(&self) -> bool {
        self.passwords.is_some() || self.allow.is_some() || self.auth().is_some()
    }
}

pub(crate) struct Target {
    pub(crate) service: String,
    /// Stands for the service in cookies.
    pub(crate) token: u64,
    /// Zero if the target has no backend and does not wake.
    weight: u32,
    pub(crate) h2c: bool,
    pub(crate) tls: Option<Arc<Connector>>,
    backends: Vec<Backend>,
    round_robin: RoundRobin,
    pub(crate) counters: Arc<TargetCounters>,
}

pub(crate) struct Backend {
    pub(crate) task: String,
    /// Stands for the task in cookies.
    pub(crate) token: u64,
    weight: u32,
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) counters: Arc<TaskCounters>,
}

impl Table {
    /// The route for a request: the longest path of the exact host, or else of its wildcard. A host
    /// that has neither takes the routes of `*`.
    pub(crate) fn find(&self, host: &str, path: &Path<'_>) -> Result<&Arc<Route>, Refusal> {
        for route in self.routes.matching_or_any(host).flatten() {
            if path.is_under(&route.prefix) {
                let may_escape = path.hides_dot_segment && route.prefix.segments() > 0;
                return if may_escape {
                    Err(Refusal::AMBIGUOUS_PATH)
                } else {
                    Ok(route)
                };
            }
            // A later route may lead to the same application, without this one's protection.
            if route.is_protected() && path.may_be_under(&route.prefix) {
                return Err(Refusal::AMBIGUOUS_PATH);
            }
        }
        Err(Refusal::NO_ROUTE)
    }

    /// The route that is configured with exactly this host and path.
    fn route(&self, host: &str, prefix: &Prefix) -> Option<&Arc<Route>> {
        let routes = self.routes.get(host)?;
        routes.iter().find(|route| route.prefix == *prefix)
    }

    /// This table's version of a route from an earlier table.
    pub(crate) fn current(&self, earlier: &Route) -> Option<&Arc<Route>> {
        let route = self.route(&earlier.host, &earlier.prefix)?;
        if earlier.is_for_auth {
            Some(&route.auth()?.route)
        } else {
            Some(route)
        }
    }

    pub(crate) fn endpoints(&self) -> impl Iterator<Item = &Arc<Endpoint>> {
        let routes = self.routes.values().flatten();
        let auth_routes = routes.clone().filter_map(|it| Some(&it.auth()?.route));
        let targets = routes.chain(auth_routes).flat_map(|route| &route.targets);
        let backends = targets.flat_map(|target| &target.backends);
        backends.map(|backend| &backend.endpoint)
    }

    pub(crate) fn stats(&self) -> Vec<TargetStats> {
        // Keeps the answer within the size of a message.
        let mut paths_left = 50_000;
        let mut stats = Vec::new();
        for route in self.routes.values().flatten() {
            for target in &route.targets {
                let tasks = target.backends.iter();
                stats.push(TargetStats {
                    host: route.host.clone(),
                    path: route.path.clone(),
                    service: target.service.clone(),
                    tasks: tasks.map(|b| b.counters.read(&b.task)).collect(),
                    paths: target.counters.paths.take(&mut paths_left),
                    ..target.counters.read()
                });
            }
        }
        stats.sort_by(|a, b| (&a.host, &a.path).cmp(&(&b.host, &b.path)));
        stats
    }
}
