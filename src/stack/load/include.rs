//! `include`: what other files have comes along.

use std::collections::BTreeMap;

use super::{Loader, SECTIONS, Setting};
use crate::stack::merge::merge;
use crate::stack::node::{Entry, Node, Value, path};
use crate::stack::yaml;

/// Files that include files, at most.
const MOST_LEVELS: usize = 16;

impl Loader<'_> {
    pub(super) fn include(&self, tree: &mut Node, include: &Node, file: &str, setting: &Setting) {
        let one = std::slice::from_ref(include);
        let items = match &include.value {
            Value::List(items) => items.as_slice(),
            _ => one,
        };
        for item in items {
            let texts = |key: &str| match item.get(key).map(|node| &node.value) {
                Some(Value::List(items)) => items
                    .iter()
                    .filter_map(|item| item.as_text().map(str::to_owned))
                    .collect(),
                Some(Value::Text { text, .. }) => vec![text.clone()],
                _ => Vec::new(),
            };
            let paths = item
                .as_text()
                .map_or_else(|| texts("path"), |text| vec![text.to_owned()]);
            let Some(first) = paths.first() else {
                let message = "want a path, or a map with \"path\"";
                self.findings.error(&item.place, "include", message);
                continue;
            };
            let folder = match texts("project_directory").first() {
                Some(folder) => setting.folder.inside(folder),
                None => setting.folder.of_file(first),
            };
            let mut within = setting.within.clone();
            within.push(setting.folder.absolute(file));
            let paths: Vec<String> = paths.iter().map(|it| setting.folder.absolute(it)).collect();
            if within.len() > MOST_LEVELS || paths.iter().any(|path| within.contains(path)) {
                let message = format!(
                    "the files include each other in a circle: {}",
                    within.join(", ")
                );
                self.findings.error(&item.place, "include", message);
                continue;
            }
            let env_files: Vec<String> = texts("env_file")
                .iter()
                .map(|file| setting.folder.absolute(file))
                .collect();
            let variables =
                self.with_env_files(&folder, setting.variables.clone(), &env_files, &item.place);
            let inner = Setting {
                folder,
                variables,
                within,
            };
            self.unite(tree, self.files(&paths, &inner, &item.place), file);
        }
    }

    /// Adds what an included file defines. Earlier definitions override it key by key, as in Compose.
    fn unite(&self, tree: &mut Node, mut included: Node, file: &str) {
        for section in SECTIONS {
            let Some(mut whole) = included.take(section) else {
                continue;
            };
            if let Some(own) = tree.take(section) {
                self.warn_of_conflicts(section, &own, &whole, file);
                merge(&mut whole, own);
            }
            if let Some(entries) = tree.as_map_mut() {
                entries.push(Entry::new(section, whole));
            }
        }
    }

    /// The including file overrides on purpose. Two included files probably use one name by accident.
    fn warn_of_conflicts(&self, section: &str, earlier: &Node, later: &Node, file: &str) {
        let earlier = earlier.as_map().into_iter().flatten();
        let included: BTreeMap<&str, &Entry> = earlier
            .filter(|entry| *entry.place.file != *file)
            .map(|entry| (entry.key.as_str(), entry))
            .collect();
        for entry in later.as_map().into_iter().flatten() {
            if let Some(first) = included.get(entry.key.as_str())
                && yaml::write(&first.node) != yaml::write(&entry.node)
            {
                let message = format!(
                    "it is merged with the definition at {}, which takes precedence",
                    first.place
                );
                self.findings
                    .warn(&entry.place, &path(section, &entry.key), message);
            }
        }
    }
}
