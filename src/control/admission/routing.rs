//! The checks of HTTP routes and their cluster settings that need more than the spec.

use std::collections::BTreeSet;

use swarmr_io::http::{Roots, Target};
use swarmr_spec::routing::{HttpRoute, RouteTls};
use swarmr_spec::secret::SecretPayload;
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
    check_routes("service", spec.routes(), stored, state)
}

/// Like [`check_service`], for a selector service.
pub(super) fn check_selector_service(
    spec: &SelectorServiceSpec,
    state: &State,
) -> Result<(), AdmissionError> {
    let stored = state.selector_service(&spec.name);
    let stored = stored.map(|it| it.spec.routes.clone()).unwrap_or_default();
    check_routes("selector service", spec.routes.clone(), stored, state)
}

fn check_routes(
    kind: &'static str,
    routes: Vec<HttpRoute>,
    stored: Vec<HttpRoute>,
    state: &State,
) -> Result<(), AdmissionError> {
    if let Some(cluster) = state.cluster().filter(|_| !routes.is_empty()) {
        check_ports(&cluster.spec)?;
    }
    let new = secrets(routes);
    let old = secrets(stored);
    let problems = new.difference(&old);
    let problems = problems.filter_map(|(name, purpose)| {
        purpose.check(name, state.route_secret(name)?, state.clock())
    });
    require_none(kind, problems.collect())
}

/// Checks a new version of a secret against the routes that use it, which switch to it at once.
pub(super) fn check_renewal(secret: &SecretSpec, state: &State) -> Result<(), AdmissionError> {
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
    if state.has_routes() {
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
