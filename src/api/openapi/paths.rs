//! Requests as the table of `access` has them, with a name for each part of a path that is a client's.

use crate::access::Rule;
use crate::api::route::{self, Route};
use crate::api::steer::Verb;
use crate::spec::remote::ClientRole;

/// One request that the description has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) method: &'static str,
    pub(super) role: ClientRole,
    parts: Vec<Part>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Word(&'static str),
    /// A client's own, by what it names. It may have slashes where that is so in the table.
    Named {
        name: &'static str,
        is_long: bool,
    },
}

/// What a part of a path names, by the part before it.
const NAMES: [(&str, &str); 18] = [
    ("clients", "client"),
    ("configs", "config"),
    ("containers", "container"),
    ("distribution", "image"),
    ("exec", "exec"),
    ("images", "image"),
    ("networks", "network"),
    ("nodes", "node"),
    ("operations", "operation"),
    ("plugins", "plugin"),
    ("registries", "registry"),
    ("revisions", "revision"),
    ("secrets", "secret"),
    ("services", "service"),
    ("tasks", "task"),
    ("tokens", "token"),
    ("volumes", "volume"),
    ("webhooks", "webhook"),
];

impl Request {
    /// The requests that a line of the table stands for: one, or one for each verb.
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
        match (0..words.len()).any(is_verb) {
            true => Verb::ALL.map(|(word, _)| request(word)).to_vec(),
            false => vec![request("")],
        }
    }

    /// As OpenAPI writes paths.
    pub(super) fn template(&self) -> String {
        self.path(|name| format!("{{{name}}}"))
    }

    pub(super) fn route(&self) -> Route {
        // Any name will do, but a revision is a number.
        let path = self.path(|_| "1".to_owned());
        let method = self.method.parse().unwrap_or_default();
        route::route(&method, &path)
    }

    /// The names of the parts that are a client's, and whether they may have slashes.
    pub(super) fn named(&self) -> impl Iterator<Item = (&'static str, bool)> {
        self.parts.iter().filter_map(|part| match part {
            Part::Word(_) => None,
            Part::Named { name, is_long } => Some((*name, *is_long)),
        })
    }

    /// What nothing else is called: `get_services_service_logs`.
    pub(super) fn id(&self) -> String {
        let path = self.path(str::to_owned).replace(['/', '.'], "_");
        format!("{}{path}", self.method.to_lowercase())
    }

    /// What it is about: `services`.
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
