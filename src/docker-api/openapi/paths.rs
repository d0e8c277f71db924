//! The requests of the table in `swarmr_access`, with a name for each path parameter.

use swarmr_access::Rule;
use swarmr_api_types::route::service_action::Verb;
use swarmr_api_types::route::{self, Route};
use swarmr_spec::remote::ClientRole;

/// One request in the description.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) method: &'static str,
    pub(super) role: ClientRole,
    parts: Vec<Part>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Word(&'static str),
    /// A path parameter, named after the object that it identifies. It may contain slashes if the
    /// table allows that.
    Named {
        name: &'static str,
        is_long: bool,
    },
}

/// Maps a path segment to the name of the path parameter that follows it.
const NAMES: [(&str, &str); 22] = [
    ("clients", "client"),
    ("configs", "config"),
    ("containers", "container"),
    ("distribution", "image"),
    ("exec", "exec"),
    ("images", "image"),
    ("namespaces", "namespace"),
    ("network-policies", "policy"),
    ("networks", "network"),
    ("nodes", "node"),
    ("operations", "operation"),
    ("plugins", "plugin"),
    ("registries", "registry"),
    ("revisions", "revision"),
    ("secrets", "secret"),
    ("selector-services", "selector"),
    ("services", "service"),
    ("tasks", "task"),
    ("tokens", "token"),
    ("users", "user"),
    ("volumes", "volume"),
    ("webhooks", "webhook"),
];

impl Request {
    /// Expands a rule of the table into one request, or into one for each verb.
    pub(super) fn of(rule: &'static Rule) -> Vec<Self> {
        let (method, pattern, role, _) = *rule;
        let words: Vec<&'static str> = pattern.split('/').skip(1).collect();
        let is_verb = |place: usize| {
            words[place] == "{}" && place.checked_sub(1).is_some_and(|it| words[it] == "{}")
        };
        let request = |verb: &'static str| Self {
            method,
            role,
            parts: (0..words.len())
                .map(|place| match words[place] {
                    "{}" if is_verb(place) => Part::Word(verb),
                    "{}" | "{..}" => Part::Named {
                        name: name_after(place.checked_sub(1).map_or("", |it| words[it])),
                        is_long: words[place] == "{..}",
                    },
                    word => Part::Word(word),
                })
                .collect(),
        };
        if (0..words.len()).any(is_verb) {
            Verb::ALL.map(|(word, _)| request(word)).to_vec()
        } else {
            vec![request("")]
        }
    }

    /// Returns the path as an OpenAPI template.
    pub(super) fn template(&self) -> String {
        self.path(|name| format!("{{{name}}}"))
    }

    pub(super) fn route(&self) -> Route {
        // Substitute "1" for every parameter. Any value works as a name, but a revision must be a
        // number.
        let path = self.path(|_| "1".to_owned());
        let method = self.method.parse().unwrap_or_default();
        route::route(&method, &path)
    }

    /// Returns the names of the path parameters, and whether each may contain slashes.
    pub(super) fn named(&self) -> impl Iterator<Item = (&'static str, bool)> {
        self.parts.iter().filter_map(|part| match part {
            Part::Word(_) => None,
            Part::Named { name, is_long } => Some((*name, *is_long)),
        })
    }

    /// Returns the unique operation ID, such as `get_services_service_logs`.
    pub(super) fn id(&self) -> String {
        let path = self.path(str::to_owned).replace(['/', '.'], "_");
        format!("{}{path}", self.method.to_lowercase())
    }

    /// Returns the tag, such as `services`.
    pub(super) fn subject(&self) -> &'static str {
        let mut words = self.parts.iter().filter_map(|part| match part {
            Part::Word(word) if !matches!(*word, "swarmr" | "v1") => Some(*word),
            _ => None,
        });
        words.next().unwrap_or_default()
    }

    fn path(&self, named: impl Fn(&str) -> String) -> String {
        let parts = self.parts.iter().map(|part| match part {
            Part::Word(word) => format!("/{word}"),
            Part::Named { name, .. } => format!("/{}", named(name)),
        });
        parts.collect()
    }
}

fn name_after(word: &str) -> &'static str {
    let mut names = NAMES.iter();
    names
        .find(|(before, _)| *before == word)
        .map_or("name", |(_, name)| name)
}
