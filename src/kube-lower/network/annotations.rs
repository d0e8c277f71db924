//! The annotations with which Ingresses configure their controllers.

use std::net::IpAddr;

use swarmr_kube_model::k8s;
use swarmr_spec::Nanos;
use swarmr_spec::routing::{BackendProtocol, HttpRoute};

use super::certificates::is_issuer_annotation;

/// The prefixes under which the built-in proxy understands the settings of ingress-nginx.
const PREFIXES: [&str; 2] = ["nginx.ingress.kubernetes.io/", "ingress.kubernetes.io/"];
/// Parts of the domains of ingress controllers and of their helpers.
const CONTROLLERS: &str = "ingress nginx haproxy traefik konghq contour ambassador apisix cert-manager \
    skipper zalando pomerium cilium networking.gke.io";
/// Parts of the names of settings that restrict who or what reaches a backend, or that could.
const PROTECTIVE: &str = "auth oidc jwt satisfy allowlist allow-list whitelist denylist deny-list blocklist \
    blacklist source-range cidrs security-groups allow-http snippet middlewares plugins filter policy \
    policies modsecurity waf app-protect limit-rp limit-connections rate-limit passthrough ssl-ciphers \
    proxy-ssl secure-backends router.tls entrypoints ssl-redirect certificate-arn managed-certificates";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Treatment {
    /// It is acted on, or is not meant for a controller.
    Accepted,
    Ignored,
    /// Ignoring it would expose the backend.
    Protective,
    Malformed,
}

pub(crate) fn treatment(key: &str, value: &str) -> Treatment {
    if let Some(is_valid) = apply_one(key, value, &mut HttpRoute::default()) {
        return if is_valid {
            Treatment::Accepted
        } else {
            Treatment::Malformed
        };
    }
    let (domain, name) = key.split_once('/').unwrap_or(("", key));
    let contains_any =
        |text: &str, parts: &str| parts.split_whitespace().any(|it| text.contains(it));
    let is_for_controller = contains_any(domain, CONTROLLERS)
        || (domain == "kubernetes.io" && name.starts_with("ingress."));
    let is_protective = (contains_any(name, PROTECTIVE) && !domain.ends_with("cert-manager.io"))
        || (name == "backend-protocol" && value.to_ascii_uppercase().ends_with('S'))
        || (name == "scheme" && value == "internal");
    if !is_for_controller || name == "ingress.class" || is_issuer_annotation(key) {
        Treatment::Accepted
    } else if is_protective {
        Treatment::Protective
    } else {
        Treatment::Ignored
    }
}

/// Returns a route with the options that an Ingress's annotations set.
pub(super) fn options(ingress: k8s::Ingress<'_>) -> HttpRoute {
    let mut route = HttpRoute::default();
    for (key, value) in ingress.metadata().annotations().iter() {
        apply_one(key, value, &mut route);
    }
    route
}

/// Applies an annotation. Returns whether its value is valid, or `None` if the proxy lacks it.
fn apply_one(key: &str, value: &str, route: &mut HttpRoute) -> Option<bool> {
    let name = PREFIXES.iter().find_map(|it| key.strip_prefix(it))?;
    let value = value.trim();
    let applied = match name {
        "allowlist-source-range" | "whitelist-source-range" => {
            let ranges = Vec::from_iter(value.split(',').map(|it| it.trim().to_owned()));
            let is_address = |it: &String| {
                it.split('/')
                    .next()
                    .is_some_and(|it| it.parse::<IpAddr>().is_ok())
            };
            let is_valid = ranges.iter().all(is_address);
            // The first of the synonyms wins, which is the newer one.
            if route.allow.is_empty() {
                route.allow = ranges;
            }
            is_valid.then_some(())
        }
        "ssl-redirect" => value.parse().ok().map(|it| {
            route.redirect.get_or_insert(it);
        }),
        "force-ssl-redirect" => value.parse().ok().map(|is_forced: bool| {
            route.redirect = is_forced.then_some(true).or(route.redirect);
        }),
        "proxy-body-size" => {
            size(value).map(|it| route.max_body_bytes = Some(it).filter(|it| *it > 0))
        }
        "proxy-read-timeout" => (value.trim_end_matches('s').parse().ok())
            .map(|seconds: u32| route.timeout = Some(Nanos::from_secs(seconds.into()))),
        "affinity" if value == "cookie" => {
            route.sticky = true;
            Some(())
        }
        "backend-protocol" if value.eq_ignore_ascii_case("HTTP") => Some(()),
        "backend-protocol" if value.eq_ignore_ascii_case("GRPC") => {
            route.protocol = BackendProtocol::H2c;
            Some(())
        }
        _ => return None,
    };
    Some(applied.is_some())
}

/// Parses a size as nginx writes it, which is also Docker's syntax.
fn size(text: &str) -> Option<u64> {
    swarmr_spec::parse::bytes(text).ok()?.try_into().ok()
}
