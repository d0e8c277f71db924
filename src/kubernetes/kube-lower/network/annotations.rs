//! The annotations with which Ingresses configure their controllers.

use std::net::IpAddr;

use swarmr_kube_model::k8s;
use swarmr_spec::Nanos;
use swarmr_spec::namespace::qualify;
use swarmr_spec::routing::{BackendProtocol, BackendTls, ForwardAuth, HttpRoute, RateLimit};
use swarmr_spec::selector::service_of_dns_name;

use super::certificates::is_issuer_annotation;
use super::rewrite::Rewrite;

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
/// The default ratio of a burst to a rate limit in ingress-nginx.
const BURST_MULTIPLIER: u32 = 5;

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
    if let Some(is_valid) = apply_one(key, value, &mut Settings::default()) {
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

/// Returns whether an annotation makes its Ingress a canary.
pub(crate) fn marks_canary(key: &str, value: &str) -> bool {
    let mut settings = Settings::default();
    apply_one(key, value, &mut settings);
    settings.is_canary
}

/// What the annotations of an Ingress set.
#[derive(Default)]
pub(super) struct Settings {
    /// The options that all routes of the Ingress have.
    pub(super) route: HttpRoute,
    /// Whether each host's counterpart with or without `www.` redirects to it.
    pub(super) redirects_www: bool,
    /// Whether the Ingress is meant for a share of another one's requests. It gets none.
    pub(super) is_canary: bool,
    /// The namespace of the authentication service.
    pub(super) auth_namespace: Option<String>,
    pub(super) rewrite: Rewrite,
    auth_headers: Vec<String>,
    burst_multiplier: Option<u32>,
}

impl Settings {
    pub(super) fn of(ingress: k8s::Ingress<'_>) -> Self {
        let mut settings = Self::default();
        for (key, value) in ingress.metadata().annotations().iter() {
            apply_one(key, value, &mut settings);
        }
        let route = &mut settings.route;
        if let Some(auth) = &mut route.forward_auth {
            auth.headers = std::mem::take(&mut settings.auth_headers);
        }
        if let Some(limit) = &mut route.rate_limit {
            let multiplier = settings.burst_multiplier.unwrap_or(BURST_MULTIPLIER);
            limit.burst = Some(limit.requests.saturating_mul(multiplier));
        }
        route.redirect_to.take_if(|it| it.target.is_empty());
        settings
    }
}

/// Applies an annotation. Returns whether its value is valid, or `None` if the proxy lacks it.
fn apply_one(key: &str, value: &str, settings: &mut Settings) -> Option<bool> {
    let route = &mut settings.route;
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
        "backend-protocol" if matches!(&*value.to_ascii_uppercase(), "HTTPS" | "GRPCS") => {
            if value.eq_ignore_ascii_case("GRPCS") {
                route.protocol = BackendProtocol::H2c;
            }
            // ingress-nginx verifies only with `proxy-ssl-verify`, which is refused.
            route.backend_tls = Some(BackendTls {
                insecure: true,
                ..BackendTls::default()
            });
            Some(())
        }
        "upstream-vhost" if !value.contains('$') => {
            let headers = &mut route.request_headers.set;
            headers.insert("Host".to_owned(), value.to_owned());
            Some(())
        }
        // Annotations are sorted, so a code follows its redirect, and a temporal redirect wins.
        "permanent-redirect" | "temporal-redirect" => {
            let kept = value.strip_suffix("$request_uri");
            let target = Some(kept.unwrap_or(value)).filter(|it| !it.contains('$'))?;
            let redirect = route.redirect_to.get_or_insert_default();
            target.clone_into(&mut redirect.target);
            redirect.drop_path = kept.is_none();
            redirect.status = Some(if name == "permanent-redirect" {
                301
            } else {
                302
            });
            Some(())
        }
        "permanent-redirect-code" | "temporal-redirect-code" => value.parse().ok().map(|status| {
            route.redirect_to.get_or_insert_default().status = Some(status);
        }),
        "rewrite-target" => {
            settings.rewrite.target = (!value.is_empty()).then(|| value.to_owned());
            Some(())
        }
        "use-regex" => {
            settings.rewrite.uses_regex = value.eq_ignore_ascii_case("true");
            Some(())
        }
        "canary" => (value.to_ascii_lowercase().parse().ok()).map(|it| settings.is_canary = it),
        "from-to-www-redirect" => value.parse().ok().map(|it| settings.redirects_www = it),
        "limit-rps" => value.parse().ok().map(|it| limit_rate(route, it, 1)),
        "limit-rpm" => value.parse().ok().map(|it| limit_rate(route, it, 60)),
        "limit-burst-multiplier" => (value.parse().ok().filter(|it: &u32| *it > 0))
            .map(|it| settings.burst_multiplier = Some(it)),
        "auth-url" => {
            let (namespace, auth) = auth_service(value)?;
            route.forward_auth = Some(auth);
            settings.auth_namespace = Some(namespace.to_owned());
            Some(())
        }
        "auth-response-headers" => {
            let names = value.split(',').map(str::trim).filter(|it| !it.is_empty());
            settings.auth_headers = names.map(str::to_owned).collect();
            Some(())
        }
        _ => return None,
    };
    Some(applied.is_some())
}

/// A route has one limit, so the lower of two rates applies. A rate of 0 is no limit.
fn limit_rate(route: &mut HttpRoute, requests: u32, seconds: u32) {
    let period = Nanos::from_secs(seconds.into());
    let is_lower = route.rate_limit.as_ref().is_none_or(|other| {
        u64::from(requests) * other.period().to_std().as_secs()
            < u64::from(other.requests) * u64::from(seconds)
    });
    if requests > 0 && is_lower {
        route.rate_limit = Some(RateLimit {
            requests,
            period: Some(period).filter(|it| *it != RateLimit::PERIOD),
            ..RateLimit::default()
        });
    }
}

/// Parses `http://NAME.NAMESPACE.svc.cluster.local[:PORT][/PATH]` without nginx's variables, and
/// returns the namespace with the service.
fn auth_service(url: &str) -> Option<(&str, ForwardAuth)> {
    let rest = url.strip_prefix("http://").filter(|it| !it.contains('$'))?;
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (host, port) = authority.split_once(':').unwrap_or((authority, "80"));
    let (namespace, name) = service_of_dns_name(host)?;
    let auth = ForwardAuth {
        service: qualify(namespace, name),
        port: port.parse().ok()?,
        path: path.to_owned(),
        ..ForwardAuth::default()
    };
    Some((namespace, auth))
}

/// Parses a size as nginx writes it, which is also Docker's syntax.
fn size(text: &str) -> Option<u64> {
    swarmr_spec::parse::bytes(text).ok()?.try_into().ok()
}
