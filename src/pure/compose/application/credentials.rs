//! Keeps an environment from inheriting production's secrets and variables.

use std::collections::{BTreeMap, BTreeSet};

use super::environment::Separation;
use super::mounts::relative;
use super::{entries, entries_mut, items_mut, set_text, text};
use crate::dotenv;
use crate::fields::boolean;
use crate::finding::Findings;
use crate::load::Project;
use crate::node::{Node, Place, path};
use crate::variables::Variables;

type Pairs = BTreeMap<String, String>;

const SECRET_SOURCES: [&str; 5] = ["file", "content", "environment", "external", "driver"];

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
        for file in shared_files {
            let mut pairs = self.pairs(file, &self.production.variables);
            pairs.retain(|name, value| {
                used.contains(name) && variables.get(name) == Some(value.as_str())
            });
            pairs.retain(|name, _| !own.contains_key(name));
            inherited.insert(file.clone(), pairs);
        }
        for service in entries_mut(tree, "services") {
            self.add_own_env_files(&service.key, &mut service.node, variables, &mut inherited);
        }
        let of_secrets = entries(tree, "secrets")
            .iter()
            .filter_map(|secret| text(&secret.node, "environment"));
        let of_secrets: BTreeSet<&str> = of_secrets.collect();
        for (file, pairs) in &inherited {
            self.report_inherited(file, pairs, &of_secrets);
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
        name: &str,
        service: &mut Node,
        variables: &Variables,
        inherited: &mut BTreeMap<String, Pairs>,
    ) {
        let mut overridden = BTreeSet::new();
        for entry in entries(service, "environment") {
            overridden.insert(entry.key.clone());
            if is_credential(&entry.key, entry.node.as_text().unwrap_or_default())
                && self.is_inherited(&entry.node, &["services", name, "environment", &entry.key])
            {
                self.warn_of_equal(&entry.place, &entry.key);
            }
        }
        let Some(files) = items_mut(service, "env_file") else {
            return;
        };
        let shared = self
            .in_production(&["services", name])
            .map(|service| super::items(service, "env_file"));
        let shared: Vec<&str> = shared
            .into_iter()
            .flatten()
            .filter_map(|file| text(file, "path"))
            .collect();
        // The last file wins.
        for index in (0..files.len()).rev() {
            let file = text(&files[index], "path").unwrap_or_default().to_owned();
            let pairs = self.pairs(&file, variables);
            if !self.is_own(&files[index]) && shared.contains(&file.as_str()) {
                let mut same = self.pairs(&file, &self.production.variables);
                if let Some(own) = self.counterpart(&file) {
                    for (name, value) in self.pairs(&own, variables) {
                        if is_credential(&name, &value) && same.get(&name) == Some(&value) {
                            self.warn_of_equal(&self.start_of(&own), &name);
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
                    !overridden.contains(name) && pairs.get(name) == Some(&*value)
                });
                inherited.entry(file).or_default().extend(same);
            }
            overridden.extend(pairs.into_keys());
        }
    }

    fn warn_of_equal(&self, place: &Place, name: &str) {
        self.findings
            .warn(place, name, "it has the same value as in production");
    }

    fn report_inherited(&self, file: &str, pairs: &Pairs, of_secrets: &BTreeSet<&str>) {
        let names = pairs
            .keys()
            .map(String::as_str)
            .filter(|name| !name.starts_with("COMPOSE_"));
        let (credentials, others): (Vec<&str>, Vec<&str>) =
            names.partition(|name| of_secrets.contains(name) || is_credential(name, &pairs[*name]));
        let place = self.start_of(file);
        let advice = format!("set this environment's in {}.{}", place.file, self.suffix());
        if !credentials.is_empty() {
            let message = format!(
                "these credentials are production's: {}; {advice}",
                credentials.join(", ")
            );
            self.findings.error(&place, "", message);
        }
        if !others.is_empty() {
            let message = format!(
                "these variables have production's values: {}; {advice}",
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

/// The endings of the words that mark a name, as in `PGPASSWORD` or `apiKey`.
const ENDINGS: &str = "PASSWORD PASSWD PASS PASSPHRASE PWD PW SECRET TOKEN KEY KEYS SALT CREDENTIAL \
                       CREDENTIALS AUTH AUTHORIZATION DSN WEBHOOK";

/// Returns whether the name of a variable suggests that its value is confidential.
pub fn is_credential_name(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let mut words = name.split(|char: char| !char.is_ascii_alphabetic());
    !name.ends_with("_FILE")
        && words.any(|word| ENDINGS.split(' ').any(|ending| word.ends_with(ending)))
}

fn is_credential(name: &str, value: &str) -> bool {
    let user = value
        .split_once("://")
        .and_then(|(_, rest)| rest.split_once('@'));
    // Laravel's stock `.env` writes an unset password as `null`.
    let is_set = !value.is_empty() && !value.eq_ignore_ascii_case("null");
    (is_credential_name(name) && is_set && boolean(value).is_none())
        || user.is_some_and(|(user, _)| user.contains(':'))
}

#[cfg(test)]
mod tests {
    use super::is_credential;

    #[test]
    fn booleans_and_null_are_no_credentials() {
        assert!(!is_credential("MAIL_PASSWORD", "null"));
        assert!(!is_credential("AUTH_ENABLED", "true"));
        assert!(!is_credential("AUTH_ENABLED", "False"));
        assert!(is_credential("AUTH", "true-story"));
    }
}
