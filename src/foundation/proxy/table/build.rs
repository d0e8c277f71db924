//! Building a table from a configuration. Counters, connections, loaded keys and accepted passwords
//! carry over from the previous table.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::affinity::{cookie_name, token};
use super::{Backend, Networks, Options, RoundRobin, Route, Table, Target};
use crate::backend::{Connector, Endpoints};
use crate::config::{self, Config};
use crate::limits::AUTH_TIMEOUT;
use crate::passwords::Passwords;
use crate::path::Prefix;
use crate::tls::Identity;

/// Longer timeouts count as none, so that adding one to an instant cannot overflow.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

impl Table {
    /// Also returns a sentence for each part of the configuration that is unusable.
    pub(crate) fn build(
        config: Config,
        previous: &Self,
        endpoints: &Endpoints,
    ) -> (Self, Vec<String>) {
        let mut problems = Vec::new();
        let trusted_proxies = Networks::parse(&config.trusted_proxies, |entry| {
            problems.push(format!(
                "The trusted proxy {entry:?} is not an address or a CIDR, and is not trusted."
            ));
        });
        let proxy_protocol_from = Networks::parse(&config.proxy_protocol_from, |entry| {
            problems.push(format!(
                "The load balancer {entry:?} is not an address or a CIDR, and is not trusted."
            ));
        });
        let mut builder = Builder {
            table: Self {
                challenges: config.challenges,
                trusted_proxies,
                proxy_protocol_from,
                https_port: config.https_port,
                access_log: config.access_log,
                ..Self::default()
            },
            previous,
            endpoints,
            problems,
        };
        for certificate in &config.certificates {
            builder.add_certificate(certificate);
        }
        for route in config.routes {
            builder.add_route(route);
        }
        (builder.table, builder.problems)
    }
}

struct Builder<'a> {
    table: Table,
    previous: &'a Table,
    endpoints: &'a Endpoints,
    problems: Vec<String>,
}

impl Builder<'_> {
    fn add_certificate(&mut self, config::Certificate { host, pem }: &config::Certificate) {
        let previous = self.previous.identities.get(host);
        let loaded = match previous {
            Some(identity) if identity.was_loaded_from(pem) => Ok(identity.clone()),
            _ => Identity::load(pem, host),
        };
        let identity = loaded.map(Some).unwrap_or_else(|reason| {
            let problem = format!("The certificate for {host} cannot be used: {reason}.");
            self.problems.push(problem);
            // A bad renewal must not take the site down.
            previous.cloned()
        });
        if let Some(identity) = identity {
            if identity.address.is_some() {
                self.table.address_identities.push(identity.clone());
            }
            self.table.identities.insert(host, identity);
        }
    }

    fn add_route(&mut self, mut route: config::Route) {
        let name = format!("{}{}", route.host, route.path);
        let mut report = |problem: &str| self.problems.push(format!("The route {name} {problem}."));
        let (prefix, path) = if route.exact {
            (Prefix::parse_exact(&route.path), format!("{}$", route.path))
        } else {
            (Prefix::parse(&route.path), route.path.clone())
        };
        let Some(prefix) = prefix else {
            return report("has a malformed path, and is not served");
        };
        if self.table.route(&route.host, &prefix).is_some() {
            return report("is defined twice, and only the first is served");
        }
        let previous = self.previous.route(&route.host, &prefix);
        let parts = Parts::build(&mut route, &prefix, previous, self.endpoints);
        let Parts { targets, options } = parts.unwrap_or_else(|reason| {
            report(&format!("is not served: {reason}"));
            route.close();
            Parts::default()
        });

        let allow = (!route.allow.is_empty()).then(|| {
            Networks::parse(&route.allow, |entry| {
                report(&format!(
                    "allows {entry:?}, which is not an address or a CIDR"
                ));
            })
        });
        let passwords = route.passwords.as_deref().map(|text| {
            match previous.and_then(|route| route.passwords.as_ref()) {
                Some(passwords) if passwords.text == text => Arc::clone(passwords),
                _ => Arc::new(Passwords::parse(text).unwrap_or_else(|reason| {
                    report(&format!("admits nobody, because of its secret: {reason}"));
                    Passwords::default()
                })),
            }
        });
        let is_limit = |timeout: &Duration| !timeout.is_zero() && *timeout <= LONGEST_TIMEOUT;
        let has_certificate = self.table.identities.get(&route.host).is_some();

        let routes = self.table.routes.get_or_default(&route.host);
        let rank = |it: &Prefix| (it.segments(), it.is_exact());
        let position = routes.partition_point(|other| rank(&other.prefix) >= rank(&prefix));
        let route = Route {
            round_robin: RoundRobin::new(targets.iter().map(|target| target.weight)),
            targets,
            cookie: route.sticky.then(|| cookie_name(&prefix.text)),
            strip_prefix: route.strip_prefix && prefix.segments() > 0,
            passwords,
            allow,
            timeout: route.timeout.filter(is_limit),
            idle_timeout: route.idle_timeout.filter(is_limit),
            max_body_bytes: route.max_body_bytes,
            tls: route.tls,
            redirect: route.redirect && route.tls && has_certificate,
            options,
            maintenance: route.maintenance,
            is_for_auth: false,
            host: route.host,
            path,
            prefix,
        };
        routes.insert(position, Arc::new(route));
    }
}

/// The parts of a route without which it must not be served.
#[derive(Default)]
struct Parts {
    targets: Vec<Target>,
    options: Option<Arc<Options>>,
}

impl Parts {
    /// Takes the targets out of `route`.
    fn build(
        route: &mut config::Route,
        prefix: &Prefix,
        previous: Option<&Arc<Route>>,
        endpoints: &Endpoints,
    ) -> io::Result<Self> {
        let mut parts = Self::default();
        let previous_targets = previous.map_or(&[][..], |route| &route.targets);
        for configured in std::mem::take(&mut route.targets) {
            parts
                .targets
                .push(target(configured, previous_targets, endpoints)?);
        }
        if route.options == config::Options::default() {
            return Ok(parts);
        }
        let auth = route.options.forward_auth.as_ref();
        let auth = auth.map(|auth| target(auth.target.clone(), &[], endpoints));
        let auth = auth
            .transpose()?
            .map(|it| auth_route(&route.host, prefix, it));
        let invalid = || {
            io::Error::other("it has an invalid header, redirect, rate or path among its options")
        };
        parts.options = Some(Arc::new(Options::parse(route, auth).ok_or_else(invalid)?));
        Ok(parts)
    }
}

fn auth_route(host: &str, prefix: &Prefix, target: Target) -> Route {
    Route {
        host: host.to_owned(),
        path: String::new(),
        prefix: prefix.clone(),
        round_robin: RoundRobin::new(std::iter::once(target.weight)),
        targets: vec![target],
        cookie: None,
        strip_prefix: false,
        passwords: None,
        allow: None,
        timeout: Some(AUTH_TIMEOUT),
        idle_timeout: Some(AUTH_TIMEOUT),
        max_body_bytes: None,
        tls: false,
        redirect: false,
        options: None,
        maintenance: false,
        is_for_auth: true,
    }
}

fn target(
    target: config::Target,
    previous: &[Target],
    endpoints: &Endpoints,
) -> io::Result<Target> {
    let previous = previous.iter().find(|old| old.service == target.service);
    let old_tls = previous.and_then(|old| old.tls.as_ref());
    let tls = target
        .tls
        .map(|settings| Connector::new(&settings, old_tls));
    let tls = tls.transpose()?;
    let old_backends = previous.into_iter().flat_map(|old| &old.backends);
    let counters: HashMap<_, _> = old_backends.map(|b| (&b.task, &b.counters)).collect();
    let backend = |backend: config::Backend| Backend {
        token: token(&backend.task),
        weight: backend.weight,
        endpoint: endpoints.get(
            &target.service,
            &backend.task,
            backend.address,
            tls.as_ref(),
        ),
        counters: (counters.get(&backend.task)).map_or_else(Arc::default, |&c| Arc::clone(c)),
        task: backend.task,
    };
    let backends: Vec<Backend> = target.backends.into_iter().map(backend).collect();
    let round_robin = RoundRobin::new(backends.iter().map(|backend| backend.weight));
    let is_skipped = round_robin.is_empty() && !target.wakes;
    Ok(Target {
        token: token(&target.service),
        service: target.service,
        weight: if is_skipped { 0 } else { target.weight },
        h2c: target.h2c,
        tls,
        backends,
        round_robin,
        counters: previous.map_or_else(Arc::default, |old| Arc::clone(&old.counters)),
    })
}
