//! The regular expressions and rewrite targets of ingress-nginx that amount to a path prefix.

use swarmr_spec::routing::HttpRoute;

/// The patterns for all that follows a prefix, each with the ends of the targets that keep it.
const REMAINDERS: [(&str, &[&str]); 11] = [
    ("(/|$)(.*)", &["/$2", "$1$2"]),
    ("($|/)(.*)", &["/$2", "$1$2"]),
    ("(?:/|$)(.*)", &["/$1"]),
    ("/()(.*)", &["/$2"]),
    ("/?(.*)", &["/$1"]),
    ("/(.*)", &["/$1"]),
    ("/(.+)", &["/$1"]),
    ("(/.*)?", &["/$1", "$1"]),
    ("(/.*)", &["/$1", "$1"]),
    ("(.*)", &["/$1", "$1"]),
    ("/.*", &[]),
];

/// The annotations `rewrite-target` and `use-regex`. The first implies the second.
#[derive(Default)]
pub(super) struct Rewrite {
    pub(super) target: Option<String>,
    pub(super) uses_regex: bool,
}

/// How a route departs from what ingress-nginx does with its path.
pub(super) enum Deviation {
    Warning(&'static str),
    Refusal(&'static str),
}

impl Rewrite {
    pub(super) const fn is_set(&self) -> bool {
        self.uses_regex || self.target.is_some()
    }

    /// Reduces a route's path to its prefix, and strips that if the target leaves it out. Other
    /// expressions stay, for validation to refuse.
    pub(super) fn apply(&self, route: &mut HttpRoute) -> Option<Deviation> {
        let target = self
            .target
            .as_deref()
            .filter(|target| *target != route.path);
        let Some((prefix, ends)) = split(&route.path) else {
            return apply_to_literal(target?, route);
        };
        let is_narrowed = matches_within_segment(&route.path, prefix);
        route.path = prefix.to_owned();
        route.exact = false;
        let refusal = (is_narrowed && route.is_protected()).then_some(Deviation::Refusal(
            "the built-in proxy matches whole segments, so the access rules would miss a part of \
             this pattern; write a path such as /admin(/|$)(.*), and list others such as /admin.php",
        ));
        let Some(target) = target else {
            return refusal;
        };
        match ends.iter().find_map(|end| target.strip_suffix(*end)) {
            Some(start) if start == route.path => {}
            Some("") => route.strip_prefix = true,
            _ => {
                return Some(Deviation::Refusal(
                    "rewrite-target can only keep or remove a prefix; \
                 write a path such as /api(/|$)(.*) with the target /$2",
                ));
            }
        }
        refusal
    }
}

/// Returns whether a pattern also matches paths that continue the last segment of its prefix.
fn matches_within_segment(pattern: &str, prefix: &str) -> bool {
    let remainder = pattern.trim_end_matches('$').strip_prefix(prefix);
    !prefix.is_empty() && !prefix.ends_with('/') && matches!(remainder, Some("(.*)" | "/?(.*)"))
}

/// Returns the prefix of a pattern, and the ends of the targets that keep the rest of a path.
fn split(pattern: &str) -> Option<(&str, &'static [&'static str])> {
    let pattern = pattern.trim_end_matches('$');
    REMAINDERS
        .into_iter()
        .find_map(|(remainder, ends)| Some((pattern.strip_suffix(remainder)?, ends)))
}

/// Returns whether `pattern` matches everything below the plain path of `route`, but not that path.
pub(super) fn matches_only_below(pattern: &HttpRoute, route: &HttpRoute) -> bool {
    let remainder = pattern.path.trim_end_matches('$').strip_prefix(&route.path);
    pattern.host == route.host
        && !route.path.is_empty()
        && matches!(
            remainder,
            Some("/(.*)" | "/()(.*)" | "/(.+)" | "(/.*)" | "/.*" | "(.+)")
        )
}

fn apply_to_literal(target: &str, route: &mut HttpRoute) -> Option<Deviation> {
    // A plain path captures nothing, so references to groups are empty.
    let expanded = target.replace("$1", "").replace("$2", "");
    let target = if route.exact {
        expanded.as_str()
    } else {
        target
    };
    if target == route.path {
        return None;
    }
    if target != "/" {
        return Some(Deviation::Warning(
            "rewrite-target is ignored, because the built-in proxy can only remove a prefix",
        ));
    }
    route.strip_prefix = true;
    (!route.exact).then_some(Deviation::Warning(
        "rewrite-target removes only the prefix, whereas ingress-nginx replaces the whole path; \
         write a path such as /api(/|$)(.*) with the target /$2, or use the type Exact",
    ))
}
