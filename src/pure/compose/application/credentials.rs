//! Keeps an environment from inheriting production's secrets, credentials and outside hosts.
//!
//! A value is decided where it is written: that of an env file in the environment's counterpart of the
//! file, and that of a Compose file in the environment's Compose file. No message shows a credential.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::access::{self, Access};
use super::environment::Separation;
use super::mounts::relative;
use super::{entries, entries_mut, items, items_mut, set_text, text};
use crate::dotenv;
use crate::finding::Findings;
use crate::load::Project;
use crate::node::{Node, Place, Value, path};
use crate::variables::Variables;

type Pairs = BTreeMap<String, String>;

const SECRET_SOURCES: [&str; 5] = ["file", "content", "environment", "external", "driver"];
/// The keys of a service that pass values to its programs, each with the form in which another file
/// replaces it. The variables of a map are replaced one by one.
const PROGRAM_KEYS: [(&str, &str); 8] = [
    ("environment", "{}"),
    ("build.args", "{}"),
    ("command", "COMMAND"),
    ("entrypoint", "COMMAND"),
    ("pre_start", "!override [HOOKS]"),
    ("post_start", "!override [HOOKS]"),
    ("pre_stop", "!override [HOOKS]"),
    ("x-swarmr.init_containers", "!override [CONTAINERS]"),
];

/// The names under which the tasks of a stack find each other, in lower case.
struct StackHosts(BTreeSet<String>);

impl StackHosts {
    fn of(tree: &Node) -> Self {
        let selectors = tree.get("x-swarmr").into_iter();
        let selectors = selectors.flat_map(|own| entries(own, "selector_services"));
        let mut names = Vec::new();
        for owner in entries(tree, "services").iter().chain(selectors) {
            let node = &owner.node;
            names.push(owner.key.as_str());
            names.extend(text(node, "container_name"));
            names.extend(text(node, "hostname"));
            let networks = entries(node, "networks").iter();
            let aliases = networks.flat_map(|network| items(&network.node, "aliases"));
            let aliases = aliases
                .chain(items(node, "aliases"))
                .chain(items(node, "links"));
            names.extend(aliases.filter_map(|alias| alias.as_text()?.rsplit(':').next()));
        }
        Self(names.into_iter().map(str::to_ascii_lowercase).collect())
    }

    /// Returns whether `access` may lead to data outside the stack. On the node's network, loopback does.
    fn is_left_by(&self, access: &Access, is_on_node: bool) -> bool {
        let Access::Host(host) = access else {
            return true;
        };
        match host.parse::<IpAddr>() {
            Ok(address) if address.is_loopback() => is_on_node,
            Ok(address) => !address.is_unspecified(),
            Err(_) if host.rsplit('.').next() == Some("localhost") => is_on_node,
            Err(_) => !self.0.contains(host.strip_prefix("tasks.").unwrap_or(host)),
        }
    }

    /// Returns whether two values of a variable have a credential or an outside host in common.
    fn have_common_access(&self, name: &str, one: &str, other: &str) -> bool {
        let [one, other] = [one, other].map(|value| access::in_variable(name, value));
        let mut common = one.intersection(&other);
        common.any(|access| self.is_left_by(access, false))
    }
}

impl Separation<'_> {
    pub(super) fn separate_credentials(&self, project: &mut Project, used: &[String]) {
        let Project {
            tree, variables, ..
        } = project;
        for secret in entries_mut(tree, "secrets") {
            self.separate_secret(&secret.key, &mut secret.node);
        }
        // The variables that each of production's files gives to this environment.
        let mut inherited: BTreeMap<String, Pairs> = BTreeMap::new();
        let shared_files = &self.environment.production.env_files;
        let own_files = self
            .request
            .env_files
            .iter()
            .filter(|file| !shared_files.contains(file));
        let mut own: Pairs = own_files
            .flat_map(|file| self.pairs(file, variables))
            .collect();
        own.extend(self.request.environment.0.clone());
        own.retain(|name, _| used.contains(name));
        for file in shared_files {
            let mut pairs = self.pairs(file, &self.production.variables);
            pairs.retain(|name, value| {
                used.contains(name) && variables.get(name) == Some(value.as_str())
            });
            pairs.retain(|name, _| !own.contains_key(name));
            inherited.insert(file.clone(), pairs);
        }
        let hosts = StackHosts::of(tree);
        // What comes from a variable is the environment's own, or is reported with its env file.
        let mut decided = BTreeSet::new();
        for (name, value) in own.iter().chain(inherited.values().flatten()) {
            decided.extend(access::in_variable(name, value));
        }
        for value in own.values() {
            decided.insert(Access::Credential(value.clone()));
            decided.insert(Access::Host(value.to_ascii_lowercase()));
        }
        self.check_services(tree, &hosts, &decided);
        self.check_configs(tree, &decided);
        // A service of this environment alone may extend one of production.
        let shared: BTreeSet<&str> = entries(&self.production.tree, "services")
            .iter()
            .flat_map(|service| items(&service.node, "env_file"))
            .filter_map(|file| text(file, "path"))
            .collect();
        for service in entries_mut(tree, "services") {
            self.add_own_env_files(
                &mut service.node,
                &shared,
                variables,
                &hosts,
                &mut inherited,
            );
        }
        let of_secrets = entries(tree, "secrets")
            .iter()
            .filter_map(|secret| text(&secret.node, "environment"));
        let of_secrets: BTreeSet<&str> = of_secrets.collect();
        for (file, pairs) in &inherited {
            self.report_inherited(file, pairs, &of_secrets, &hosts);
        }
    }

    /// Refuses the credentials and outside hosts that the shared files give to both environments. They are
    /// compared one by one, because the rest of a URL or command may differ.
    fn check_services(&self, tree: &Node, hosts: &StackHosts, decided: &BTreeSet<Access>) {
        let mut of_production = BTreeSet::new();
        for service in entries(&self.production.tree, "services") {
            let nodes = PROGRAM_KEYS
                .iter()
                .filter_map(|(key, _)| descend(&service.node, key));
            of_production.extend(nodes.flat_map(|node| self.shared_access("", node)));
        }
        of_production.retain(|access| !decided.contains(access));
        for service in entries(tree, "services") {
            let is_on_node = text(&service.node, "network_mode") == Some("host");
            let is_open = |name: &str, node: &Node| {
                let found = self.shared_access(name, node);
                let mut common = found.intersection(&of_production);
                common.any(|access| hosts.is_left_by(access, is_on_node))
            };
            for (key, form) in PROGRAM_KEYS {
                let Some(node) = descend(&service.node, key).filter(|node| is_open("", node))
                else {
                    continue;
                };
                let value = match node.as_map() {
                    Some(variables) => {
                        let open = variables.iter().filter(|it| is_open(&it.key, &it.node));
                        let pairs = Vec::from_iter(open.map(|it| format!("{}: VALUE", it.key)));
                        format!("{{{}}}", pairs.join(", "))
                    }
                    None => form.to_owned(),
                };
                let keys = ["services", service.key.as_str()]
                    .into_iter()
                    .chain(key.split('.'));
                self.refuse_access(node, &Vec::from_iter(keys), &value);
            }
        }
    }

    /// The hosts in a config do not count, because a page or a web server's settings are full of them.
    fn check_configs(&self, tree: &Node, decided: &BTreeSet<Access>) {
        for config in entries(tree, "configs") {
            let keys = ["configs", config.key.as_str(), "content"];
            if let Some(content) = config.node.get("content")
                && let Some(other) = self.in_production(&keys)
            {
                let [found, of_production] = [content, other].map(|it| self.shared_access("", it));
                let mut common = found.intersection(&of_production);
                if common.any(|it| matches!(it, Access::Credential(_)) && !decided.contains(it)) {
                    self.refuse_access(content, &keys, "TEXT");
                }
            }
        }
    }

    fn refuse_access(&self, node: &Node, keys: &[&str], value: &str) {
        let message = format!(
            "it has a credential or an outside host of production; set this environment's, or repeat \
             production's to share it: {}",
            self.line_to_add(keys, value)
        );
        self.findings.error(&node.place, &keys.join("."), message);
    }

    /// Returns the access in those parts of the value of the key `name` that the shared files have written.
    fn shared_access(&self, name: &str, node: &Node) -> BTreeSet<Access> {
        match &node.value {
            Value::Text { text, .. } if !self.is_own(node) => access::in_variable(name, text),
            Value::Null | Value::Text { .. } => BTreeSet::new(),
            Value::Map(pairs) => {
                let found = pairs
                    .iter()
                    .flat_map(|it| self.shared_access(&it.key, &it.node));
                found.collect()
            }
            Value::List(list) => {
                // An option and its value are separate items.
                let words = list
                    .iter()
                    .filter(|it| !self.is_own(it))
                    .filter_map(Node::as_text);
                let mut found = access::in_text(&Vec::from_iter(words).join(" "));
                let others = list.iter().filter(|it| it.as_text().is_none());
                found.extend(others.flat_map(|it| self.shared_access("", it)));
                found
            }
        }
    }

    fn separate_secret(&self, key: &str, secret: &mut Node) {
        let is_own = |source: &&str| secret.get(source).is_some_and(|node| self.is_own(node));
        let (own, shared): (Vec<&str>, Vec<&str>) = SECRET_SOURCES.into_iter().partition(is_own);
        if !own.is_empty() {
            // Merging would leave the secret with two sources.
            for source in shared {
                drop(secret.take(source));
            }
            return;
        }
        let at = path("secrets", key);
        let inherited = |source: &str| {
            secret
                .get(source)
                .filter(|node| self.is_inherited(node, &["secrets", key, source]))
        };
        if let Some(content) = inherited("content") {
            self.refuse(content, &at, "its content");
        }
        let Some(file) = inherited("file").and_then(Node::as_text) else {
            return;
        };
        match self.counterpart(file) {
            Some(own) => set_text(secret, "file", &own),
            None => {
                let file = relative(file, &self.request.folder.path);
                let message = format!(
                    "{file} is production's; put this environment's value into {file}.{}",
                    self.suffix()
                );
                self.findings.error(&secret.place, &at, message);
            }
        }
    }

    /// Reads `FILE.staging` after each of production's env files, and records what it does not override.
    fn add_own_env_files(
        &self,
        service: &mut Node,
        shared: &BTreeSet<&str>,
        variables: &Variables,
        hosts: &StackHosts,
        inherited: &mut BTreeMap<String, Pairs>,
    ) {
        let written = entries(service, "environment").iter();
        let mut overridden = BTreeSet::from_iter(written.map(|entry| entry.key.clone()));
        let Some(files) = items_mut(service, "env_file") else {
            return;
        };
        // The last file wins.
        for index in (0..files.len()).rev() {
            let file = text(&files[index], "path").unwrap_or_default().to_owned();
            let pairs = self.pairs(&file, variables);
            if !self.is_own(&files[index]) && shared.contains(file.as_str()) {
                let mut same = self.pairs(&file, &self.production.variables);
                if let Some(own) = self.counterpart(&file) {
                    for (name, value) in self.pairs(&own, variables) {
                        // The usual cause is a copy of production's file that is not finished.
                        if same.get(&name) == Some(&value) && has_credential(&name, &value) {
                            let message = "it has the same value as in production";
                            let place = self.start_of(&own);
                            self.findings.warn_of_kind(
                                &place,
                                &name,
                                message,
                                Some(&name),
                                message,
                            );
                        }
                        overridden.insert(name);
                    }
                    if files
                        .iter()
                        .all(|other| text(other, "path") != Some(own.as_str()))
                    {
                        let mut added = files[index].clone();
                        set_text(&mut added, "path", &own);
                        files.insert(index + 1, added);
                    }
                    // Those who deploy only this environment do not have production's file.
                    set_text(&mut files[index], "required", "false");
                }
                same.retain(|name, value| {
                    let is_kept =
                        |own: &String| *own == *value || hosts.have_common_access(name, own, value);
                    !overridden.contains(name) && pairs.get(name).is_some_and(is_kept)
                });
                inherited.entry(file).or_default().extend(same);
            }
            overridden.extend(pairs.into_keys());
        }
    }

    fn report_inherited(
        &self,
        file: &str,
        pairs: &Pairs,
        of_secrets: &BTreeSet<&str>,
        hosts: &StackHosts,
    ) {
        let names = pairs
            .keys()
            .map(String::as_str)
            .filter(|name| !name.starts_with("COMPOSE_"));
        let (open, others): (Vec<&str>, Vec<&str>) = names.partition(|name| {
            let found = access::in_variable(name, &pairs[*name]);
            of_secrets.contains(name) || found.iter().any(|it| hosts.is_left_by(it, false))
        });
        let place = self.start_of(file);
        let own = format!("{}.{}", place.file, self.suffix());
        if let Some(first) = open.first() {
            let message = format!(
                "these credentials and outside hosts are production's: {}; set this environment's, or \
                 repeat production's to share them: for each, add a line such as {first}=VALUE to {own}",
                open.join(", ")
            );
            self.findings.error(&place, "", message);
        }
        if !others.is_empty() {
            let message = format!(
                "these variables have production's values: {}; set this environment's in {own}",
                others.join(", ")
            );
            self.findings.warn(&place, "", message);
        }
    }

    /// Finds the environment's version of one of production's files.
    fn counterpart(&self, file: &str) -> Option<String> {
        let mut candidates = self
            .environment
            .suffixes
            .iter()
            .map(|suffix| format!("{file}.{suffix}"));
        candidates.find(|candidate| self.read(candidate).is_some())
    }

    fn suffix(&self) -> &str {
        self.environment.suffixes.last().map_or("", String::as_str)
    }

    fn read(&self, file: &str) -> Option<&[u8]> {
        self.file_set
            .optional_file(file, &self.start_of(file), "", self.findings)
    }

    /// The conversion reports the file's mistakes.
    fn pairs(&self, file: &str, variables: &Variables) -> Pairs {
        let mut pairs = Pairs::new();
        dotenv::read(
            file,
            self.read(file).unwrap_or_default(),
            &variables.lookup(),
            &mut pairs,
            &Findings::default(),
        );
        pairs
    }

    fn start_of(&self, file: &str) -> Place {
        Place {
            file: relative(file, &self.request.folder.path).into(),
            line: 1,
        }
    }
}

fn has_credential(name: &str, value: &str) -> bool {
    let found = access::in_variable(name, value);
    found.iter().any(|it| matches!(it, Access::Credential(_)))
}

/// Follows keys that are separated by dots.
fn descend<'a>(node: &'a Node, keys: &str) -> Option<&'a Node> {
    keys.split('.').try_fold(node, |node, key| node.get(key))
}
