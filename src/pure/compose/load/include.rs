//! `include`: adds the services and other objects of further files to the including file.

use std::collections::BTreeMap;

use super::{LoadContext, Loader, SECTIONS};
use crate::fields::Fields;
use crate::forms::{one_to_list, text_to_map};
use crate::merge::{FILE, merge};
use crate::node::{Entry, Node, Value, is_foreign_extension, path};
use crate::yaml;

/// Maximum nesting depth of includes.
const MAX_DEPTH: usize = 16;

impl Loader<'_> {
    /// Merges the included files into `tree`. As in Compose, the including file overrides included
    /// files key by key, and an earlier include overrides a later one.
    pub(super) fn include(
        &self,
        tree: Node,
        include: Node,
        file: &str,
        context: &LoadContext<'_>,
    ) -> Node {
        let items = match include.value {
            Value::List(items) => items,
            Value::Null => return tree,
            _ => vec![include],
        };
        let included = items
            .into_iter()
            .filter_map(|item| self.included(item, file, context));
        let mut layers: Vec<Node> = included.collect();
        self.warn_of_conflicts(&layers);
        let mut merged = Node::new(&tree.place, Value::Null);
        let own = tree.as_map().into_iter().flatten();
        let order: BTreeMap<String, usize> = own.map(|it| it.key.clone()).zip(0..).collect();
        layers.reverse();
        layers.push(tree);
        merged.value = merge(layers, FILE).map_or(Value::Null, |it| it.value);
        if let Some(entries) = merged.as_map_mut() {
            entries.sort_by_key(|it| order.get(&it.key).copied().unwrap_or(usize::MAX));
        }
        merged
    }

    /// Loads the files of one `include` entry and returns their merged top-level sections.
    fn included(&self, mut item: Node, file: &str, context: &LoadContext<'_>) -> Option<Node> {
        let place = item.place.clone();
        text_to_map(&mut item, "path");
        for key in ["path", "env_file"] {
            item.get_mut(key).into_iter().for_each(one_to_list);
        }
        let mut fields = Fields::new(item, "include", self.findings);
        let [paths, env_files] = ["path", "env_file"].map(|key| {
            let paths = fields.strings(key).into_iter();
            paths
                .map(|it| context.folder.absolute(&it))
                .collect::<Vec<_>>()
        });
        let directory = fields.text("project_directory");
        fields.finish_with_warnings();
        let mut include_chain = context.include_chain.clone();
        include_chain.push(context.folder.absolute(file));
        let problem = if paths.is_empty() {
            Some("expected a path, or a map with \"path\"".to_owned())
        } else if paths.iter().any(|path| include_chain.contains(path)) {
            Some(format!(
                "include cycle between files: {}",
                include_chain.join(", ")
            ))
        } else if include_chain.len() > MAX_DEPTH {
            Some(format!(
                "the files include each other more than {MAX_DEPTH} levels deep"
            ))
        } else {
            None
        };
        if let Some(message) = problem {
            self.findings.error(&place, "include", message);
            return None;
        }
        let folder = match directory {
            Some(directory) => context.folder.inside(&directory),
            None => context.folder.of_file(paths.first()?),
        };
        let own = self.env_files(&folder, &context.variables, &env_files, &place);
        let inner = LoadContext {
            folder,
            variables: context.variables.or(&own),
            include_chain,
        };
        let mut tree = self.files(&paths, &inner, &place);
        // Drop the keys that apply only to the included file. Keep all others, so that a misspelt
        // section is reported.
        let is_local = |key: &str| ["version", "name"].contains(&key) || is_foreign_extension(key);
        tree.as_map_mut()?.retain(|entry| !is_local(&entry.key));
        Some(tree)
    }

    /// Warns if two included files define the same name differently, which is probably an accident.
    /// An override by the including file is deliberate and gets no warning.
    fn warn_of_conflicts(&self, included: &[Node]) {
        for section in SECTIONS {
            let mut seen: BTreeMap<&str, &Entry> = BTreeMap::new();
            let sections = included.iter().filter_map(|it| it.get(section)?.as_map());
            for entry in sections.flatten() {
                let first = *seen.entry(&entry.key).or_insert(entry);
                if first.place != entry.place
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
}
