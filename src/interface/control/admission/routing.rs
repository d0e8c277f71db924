//! The checks of HTTP routes and their cluster settings that need more than the spec.

use std::collections::BTreeSet;

use swarmr_io::http::{Roots, Target};
use swarmr_spec::routing::{HttpRoute, RouteTls};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::secret_variables::SecretVariables;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::validate::Problem;
use swarmr_spec::{ClusterSpec, SecretSpec, ServiceSpec, Timestamp};
use swarmr_state::State;

use super::{AdmissionError, require_none};
use crate::certificates::Validity;

/// Maximum size of a route's secret, which every node keeps in memory.
const SECRET_BYTES_MAX: usize = 64 << 10;

/// What a route needs from a secret.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Purpose {
    Passwords,
    BackendCa,
    Certificate { host: String },
}

impl Purpose {
    fn check(&self, name: &str, value: &SecretPayload, now: Timestamp) -> Option<Problem> {
        let text = match std::str::from_utf8(value.expose()) {
            Ok(text) if text.len() <= SECRET_BYTES_MAX => Ok(text),
            Ok(_) => Err("it is larger than 64 KiB".to_owned()),
            Err(_) => Err("it is not text".to_owned()),
        };
        let (field, checked, fix) = match self {
            Self::Passwords => (
                "BasicAuth",
                text.and_then(swarmr_proxy::check_passwords),
                "the secret must hold the output of htpasswd -nB USER".to_owned(),
            ),
            Self::BackendCa => (
                "BackendTls.Ca",
                text.and_then(|pem| {
                    if pem.contains("PRIVATE KEY") {
                        Err("it holds a private key".to_owned())
                    } else {
                        swarmr_proxy::check_roots(pem).map_err(|error| error.to_string())
                    }
                }),
                "the secret must hold only root certificates, as PEM".to_owned(),
            ),
            Self::Certificate { host } => (
                "Tls",
                text.and_then(|pem| check_certificate(pem, host, now)),
                format!("the secret must hold a certificate chain for {host} and its key, as PEM"),
            ),
        };
        Some(Problem {
            field: format!("Swarmr.Routes.{field}"),
            got: format!("secret {name}"),
            allowed: checked.err()?,
            fix,
        })
    }
}

fn check_certificate(pem: &str, host: &str, now: Timestamp) -> Result<(), String> {
    swarmr_proxy::check_certificate(pem, host)?;
    match Validity::from_pem(pem.as_bytes()).filter(|it| it.not_after <= now) {
        Some(validity) => Err(format!("its certificate expired at {}", validity.not_after)),
        None => Ok(()),
    }
}

/// Returns the names of the secrets that routes use, each with its purpose.
fn secrets(routes: Vec<HttpRoute>) -> BTreeSet<(String, Purpose)> {
    let of_route = |route: HttpRoute| {
        let certificate = match &route.tls {
            RouteTls::Secret(name) => {
                Some((name.clone(), Purpose::Certificate { host: route.host() }))
            }
            _ => None,
        };
        [
            certificate,
            (route.backend_ca()).map(|name| (name.to_owned(), Purpose::BackendCa)),
            route.basic_auth.map(|name| (name, Purpose::Passwords)),
        ]
    };
    routes.into_iter().flat_map(of_route).flatten().collect()
}

/// Checks that the proxy can serve a service's routes. Secrets that `stored` already used are skipped,
/// so that a certificate that has expired since does not block updates. A missing secret is left to
/// `apply`, which has the latest state.
pub fn check_service(
    spec: &ServiceSpec,
    stored: Option<&ServiceSpec>,
    state: &State,
) -> Result<(), AdmissionError> {
    let stored = stored.map(ServiceSpec::routes).unwrap_or_default();
    check_routes("service", &spec.name, spec.routes(), stored, state)
}

/// Like [`check_service`], for a selector service.
pub(super) fn check_selector_service(
    spec: &SelectorServiceSpec,
    state: &State,
) -> Result<(), AdmissionError> {
    let stored = state.selector_service(&spec.name);
    let stored = stored.map(|it| it.spec.routes.clone()).unwrap_or_default();
    check_routes(
        "selector service",
        &spec.name,
        spec.routes.clone(),
        stored,
        state,
    )
}

fn check_routes(
    kind: &'static str,
    owner: &str,
    routes: Vec<HttpRoute>,
    stored: Vec<HttpRoute>,
    state: &State,
) -> Result<(), AdmissionError> {
    if let Some(cluster) = state.cluster().filter(|_| !routes.is_empty()) {
        check_ports(&cluster.spec)?;
    }
    let added = routes.iter().enumerate();
    let added = added.filter(|(_, route)| !stored.contains(route));
    let problems = added.filter_map(|(index, route)| {
        let mut problem = dns_provider_problem(route, &stored, state)
            .or_else(|| auth_service_problem(owner, route, state))?;
        problem.field = format!("Swarmr.Routes[{index}].{}", problem.field);
        Some(problem)
    });
    require_none(kind, problems.collect())?;
    let new = secrets(routes);
    let old = secrets(stored);
    let problems = new.difference(&old);
    let problems = problems.filter_map(|(name, purpose)| {
        purpose.check(name, state.route_secret(name)?, state.clock())
    });
    require_none(kind, problems.collect())
}

fn dns_provider_problem(route: &HttpRoute, stored: &[HttpRoute], state: &State) -> Option<Problem> {
    let has_provider = state.cluster()?.spec.routing().acme_dns.is_some();
    let is_known = (stored.iter()).any(|it| it.host() == route.host() && it.uses_dns_challenge());
    (route.uses_dns_challenge() && !has_provider && !is_known).then(|| Problem {
        field: "Tls".to_owned(),
        got: format!("an ACME certificate for {}", route.host),
        allowed: "a wildcard or challenge=dns needs DNS-01, and the cluster has no DNS provider".to_owned(),
        fix: "have an admin run swarmr update --acme-dns PROVIDER --acme-dns-secret SECRET, or set tls to \
              secret:NAME, cluster or off"
            .to_owned(),
    })
}

/// The service need not exist yet, because a stack's services are created one after another.
fn auth_service_problem(owner: &str, route: &HttpRoute, state: &State) -> Option<Problem> {
    let service = &route.forward_auth.as_ref()?.service;
    let namespace = state.namespace_of(owner);
    (state.namespace_of(service) != namespace).then(|| Problem {
        field: "ForwardAuth".to_owned(),
        got: format!("service {service}"),
        allowed: format!("expected a service in namespace {namespace}"),
        fix: "run the authentication service in the route's namespace".to_owned(),
    })
}

fn check_dns_secret(name: &str, value: &SecretPayload) -> Result<(), AdmissionError> {
    SecretVariables::parse(value).map(drop).map_err(|error| {
        AdmissionError::Refused(format!(
            "the DNS provider cannot use secret {name}: {error}"
        ))
    })
}

fn check_floating_ip_secret(name: &str, value: &SecretPayload) -> Result<(), AdmissionError> {
    SecretVariables::parse(value).map(drop).map_err(|error| {
        AdmissionError::Refused(format!(
            "--floating-ip-command cannot use secret {name}: {error}"
        ))
    })
}

/// Checks a new version of a secret against the routes that use it, which switch to it at once.
pub(super) fn check_renewal(secret: &SecretSpec, state: &State) -> Result<(), AdmissionError> {
    let dns_secret = state
        .cluster()
        .and_then(|it| it.spec.routing().dns_secret());
    if dns_secret == Some(secret.name.as_str()) {
        check_dns_secret(&secret.name, &secret.data)?;
    }
    if state.floating_ip_secret() == Some(&secret.name) {
        check_floating_ip_secret(&secret.name, &secret.data)?;
    }
    let mut checked = BTreeSet::new();
    let services = state.routed_services();
    let services = services.map(|it| ("service", it.name(), it.spec.routes()));
    let selectors = state.selectors_using_secret(&secret.name).into_iter();
    let selectors = selectors.map(|it| ("selector service", it.name(), it.spec.routes.clone()));
    for (kind, owner, routes) in services.chain(selectors) {
        for (name, purpose) in secrets(routes) {
            if name != secret.name || checked.contains(&purpose) {
                continue;
            }
            if let Some(Problem { allowed, fix, .. }) =
                purpose.check(&name, &secret.data, state.clock())
            {
                return Err(AdmissionError::Refused(format!(
                    "a route of {kind} {owner} cannot use the new version of secret {name}: {allowed}; {fix}"
                )));
            }
            checked.insert(purpose);
        }
    }
    Ok(())
}

/// Checks that the ACME client can use the cluster's settings.
pub fn check_settings(spec: &ClusterSpec) -> Result<(), AdmissionError> {
    let routing = spec.routing();
    let directory = routing.acme_directory().parse::<Target>().err();
    let directory = directory.map(|error| Problem {
        field: "Swarmr.Routing.AcmeDirectory".to_owned(),
        got: "an invalid URL".to_owned(),
        allowed: error.to_string(),
        fix: String::new(),
    });
    let root = routing
        .acme_root
        .as_deref()
        .and_then(|pem| Roots::from_pem(pem).err());
    let root = root.map(|why| Problem {
        field: "Swarmr.Routing.AcmeRoot".to_owned(),
        got: "an unusable file".to_owned(),
        allowed: why,
        fix: "give the PEM certificate of the CA that signed the ACME server's own certificate"
            .to_owned(),
    });
    require_none("swarm", directory.into_iter().chain(root).collect())
}

/// Checks new cluster settings.
pub(super) fn check_cluster(spec: &ClusterSpec, state: &State) -> Result<(), AdmissionError> {
    check_settings(spec)?;
    if let Some(name) = spec.routing().dns_secret()
        && let Some(value) = state.route_secret(name)
    {
        check_dns_secret(name, value)?;
    }
    if let Some(name) = &spec.entry_point().secret
        && let Some(value) = state.route_secret(name)
    {
        check_floating_ip_secret(name, value)?;
    }
    if state.has_routes() || spec.routing().ui_host.is_some() {
        check_ports(spec)
    } else {
        Ok(())
    }
}

/// The APIs may use the proxy's default ports, but only while there are no routes.
fn check_ports(spec: &ClusterSpec) -> Result<(), AdmissionError> {
    let ports = [spec.routing().http_port(), spec.routing().https_port()];
    let remote = spec.remote_api().map(|it| ("remote", it.port));
    let kubernetes = spec.kubernetes_api().map(|it| ("Kubernetes", it.port));
    let mut apis = remote.into_iter().chain(kubernetes);
    match apis.find(|(_, port)| ports.contains(port)) {
        Some((api, port)) => Err(AdmissionError::Refused(format!(
            "HTTP routes and the {api} API cannot both use port {port}: move the {api} API, or the routes \
             with the cluster's --http-port and --https-port"
        ))),
        None => Ok(()),
    }
}
