//! Turns Traefik's middlewares into the options of a route.

use swarmr_spec::routing::{
    ForwardAuth, HeaderChanges, HttpRoute, RateLimit, RouteRedirect, RouteTls,
};
use swarmr_spec::{Nanos, parse};

use super::labels::Section;
use super::short_name;
use crate::Stack;

/// Maximum number of middlewares for one route. It ends a chain that contains itself.
const MAX_MIDDLEWARES: usize = 64;

/// The settings of `headers` whose value is that of one response header.
const HEADER_SETTINGS: [(&str, &str); 5] = [
    ("contentsecuritypolicy", "Content-Security-Policy"),
    ("customframeoptionsvalue", "X-Frame-Options"),
    ("custombrowserxssvalue", "X-XSS-Protection"),
    ("permissionspolicy", "Permissions-Policy"),
    ("referrerpolicy", "Referrer-Policy"),
];

/// A route that is being translated.
#[derive(Debug, Default)]
pub(super) struct Translation {
    pub(super) route: HttpRoute,
    /// What the user must do or know.
    pub(super) notes: Vec<String>,
    /// What the route lacks.
    pub(super) problems: Vec<String>,
    /// Whether the router redirects to HTTPS.
    pub(super) redirects_scheme: bool,
}

impl Translation {
    /// Applies the middlewares with these names, which are defined in `labels`.
    pub(super) fn apply_all<'a>(
        &mut self,
        stack: &Stack,
        labels: &Section<'a>,
        names: Vec<&'a str>,
    ) {
        let mut pending = names;
        pending.reverse();
        for _ in 0..MAX_MIDDLEWARES {
            let Some(name) = pending.pop() else {
                return;
            };
            let local_name = ["@docker", "@swarm"]
                .iter()
                .find_map(|provider| name.strip_suffix(provider))
                .unwrap_or(name);
            let path = format!("http.middlewares.{local_name}");
            let Some(settings) = labels.children_of(&path).next() else {
                let problem = format!("The middleware {name} is not defined in this stack.");
                self.problems.push(problem);
                continue;
            };
            if settings.name.eq_ignore_ascii_case("chain") {
                pending.extend(settings.list("middlewares").into_iter().rev());
            } else if self.apply(stack, local_name, settings).is_none() {
                let kind = settings.name;
                let problem = format!("The middleware {name} ({kind}) was not translated.");
                self.problems.push(problem);
            }
        }
        if !pending.is_empty() {
            let problem = format!("There are more than {MAX_MIDDLEWARES} middlewares.");
            self.problems.push(problem);
        }
    }

    /// Returns `None` if the middleware has no equivalent.
    fn apply(&mut self, stack: &Stack, name: &str, settings: &Section<'_>) -> Option<()> {
        let route = &mut self.route;
        match settings.name.to_lowercase().as_str() {
            "basicauth" => {
                let secret = format!("{name}-users");
                self.notes.push(format!(
                    "Define the secret {secret}, with a line from `htpasswd -nB USER` for each user."
                ));
                route.basic_auth = Some(secret);
            }
            "buffering" => {
                if let Some(bytes) = settings.value("maxrequestbodybytes") {
                    route.max_body_bytes = Some(bytes.parse().ok()?).filter(|it| *it > 0);
                }
            }
            "compress" => route.compress = settings.text != Some("false"),
            "forwardauth" if route.forward_auth.is_none() => {
                route.forward_auth = Some(forward_auth(stack, settings)?);
            }
            "headers" => return apply_headers(route, settings),
            // Two lists admit only what both have, which one list does not express.
            "ipallowlist" | "ipwhitelist" if route.allow.is_empty() => {
                let ranges = settings.list("sourcerange");
                ranges.first()?;
                route.allow = ranges.into_iter().map(str::to_owned).collect();
            }
            "ratelimit" => route.rate_limit = Some(rate_limit(settings)?),
            "redirectregex" => return apply_www_redirect(route, settings),
            "redirectscheme" if settings.value("scheme") == Some("https") => {
                route.tls = RouteTls::Auto;
                self.redirects_scheme = true;
            }
            // Routes always retry.
            "retry" => {}
            "stripprefix" => {
                let prefixes = settings.list("prefixes");
                let is_own = |prefix: &&str| prefix.trim_end_matches('/') == route.path();
                prefixes.into_iter().find(is_own)?;
                route.strip_prefix = true;
            }
            _ => return None,
        }
        Some(())
    }
}

fn rate_limit(settings: &Section<'_>) -> Option<RateLimit> {
    let period = match settings.value("period") {
        Some(text) => match text.parse::<u32>() {
            Ok(seconds) => Some(Nanos::from_secs(seconds.into())),
            Err(_) => Some(parse::duration(text).ok()?),
        },
        None => None,
    };
    Some(RateLimit {
        requests: settings.value("average")?.parse().ok()?,
        period,
        burst: Some(settings.value("burst").unwrap_or("1").parse().ok()?),
        ..RateLimit::default()
    })
}

/// Only a service of the same stack is recognized.
fn forward_auth(stack: &Stack, settings: &Section<'_>) -> Option<ForwardAuth> {
    let address = settings.value("address")?.strip_prefix("http://")?;
    let (authority, path) = address.split_at(address.find('/').unwrap_or(address.len()));
    let (host, port) = authority.split_once(':').unwrap_or((authority, "80"));
    let service = short_name(stack, host);
    let mut services = stack.services.iter();
    services.find(|it| short_name(stack, &it.name) == service)?;
    let headers = settings.list("authresponseheaders");
    Some(ForwardAuth {
        service: service.to_owned(),
        port: port.parse().ok()?,
        path: path.to_owned(),
        headers: headers.into_iter().map(str::to_owned).collect(),
        ..ForwardAuth::default()
    })
}

/// Applies every setting that has an equivalent, and returns `None` if one has none.
fn apply_headers(route: &mut HttpRoute, settings: &Section<'_>) -> Option<()> {
    let mut result = Some(());
    for setting in settings.children() {
        result = apply_header_setting(route, setting).and(result);
    }
    // Traefik sends the header only if it has a duration.
    route.hsts.take_if(|it| it.max_age.is_none());
    result
}

fn apply_header_setting(route: &mut HttpRoute, setting: &Section<'_>) -> Option<()> {
    let key = setting.name.to_lowercase();
    let value = setting.text.unwrap_or_default();
    let mut set = |name: &str, value: &str| {
        let headers = &mut route.response_headers.set;
        headers.insert(name.to_owned(), value.to_owned());
    };
    match key.as_str() {
        _ if value == "false" => {}
        "framedeny" => set("X-Frame-Options", "DENY"),
        "contenttypenosniff" => set("X-Content-Type-Options", "nosniff"),
        "browserxssfilter" => set("X-XSS-Protection", "1; mode=block"),
        "customrequestheaders" => change_headers(&mut route.request_headers, setting),
        "customresponseheaders" => change_headers(&mut route.response_headers, setting),
        "stsseconds" => {
            let seconds: u32 = value.parse().ok()?;
            route.hsts.get_or_insert_default().max_age =
                (seconds > 0).then(|| Nanos::from_secs(seconds.into()));
        }
        "stsincludesubdomains" => route.hsts.get_or_insert_default().subdomains = true,
        "stspreload" => route.hsts.get_or_insert_default().preload = true,
        // Browsers ignore the header over HTTP, and routes redirect to HTTPS by default.
        "forcestsheader" | "sslredirect" => {}
        key => {
            let (_, name) = HEADER_SETTINGS.iter().find(|(it, _)| *it == key)?;
            set(name, value);
        }
    }
    Some(())
}

/// An empty value removes the header.
fn change_headers(changes: &mut HeaderChanges, headers: &Section<'_>) {
    for header in headers.children() {
        let name = header.name.to_owned();
        match header.text.unwrap_or_default() {
            "" => changes.remove.push(name),
            value => {
                changes.set.insert(name, value.to_owned());
            }
        }
    }
}

/// Recognizes the usual expressions that remove `www.` from a URL and keep the rest.
fn apply_www_redirect(route: &mut HttpRoute, settings: &Section<'_>) -> Option<()> {
    let regex = settings.value("regex")?.replace('\\', "");
    let (_, pattern) = regex.trim_end_matches('$').split_once("://www.")?;
    let (_, replacement) = settings.value("replacement")?.split_once("://")?;
    let matched = ["(.*)", "(.+)"]
        .iter()
        .find_map(|rest| pattern.strip_suffix(rest))?;
    let kept = ["${1}", "$1"]
        .iter()
        .find_map(|group| replacement.strip_suffix(group))?;
    if matched != kept {
        return None;
    }
    let named_host = matched.trim_end_matches('/');
    let bare_host = route.host.strip_prefix("www.");
    if let Some(host) = bare_host.filter(|it| named_host.is_empty() || *it == named_host) {
        route.redirect_to = Some(RouteRedirect {
            target: format!("{host}{}", route.path.trim_end_matches('/')),
            status: (!settings.is_enabled("permanent")).then_some(307),
            ..RouteRedirect::default()
        });
    }
    Some(())
}
