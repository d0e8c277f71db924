//! The tree that Traefik's dotted label names form. Traefik ignores the case of its keys.

use std::collections::BTreeMap;

use swarmr_spec::ServiceSpec;

/// Maximum number of parts that a label's name is split into. Traefik's deepest keys have fewer.
const MAX_DEPTH: usize = 10;

/// The labels below one prefix.
#[derive(Debug, Default)]
pub(super) struct Section<'a> {
    /// The last part of the prefix, as it was written.
    pub(super) name: &'a str,
    pub(super) text: Option<&'a str>,
    children: BTreeMap<String, Self>,
}

impl<'a> Section<'a> {
    /// Collects the labels below `traefik.`, of the services and of their containers.
    pub(super) fn of(services: &'a [ServiceSpec]) -> Self {
        let mut root = Self::default();
        for spec in services {
            let of_containers = spec.container_specs().flat_map(|it| &it.labels);
            for (key, value) in of_containers.chain(&spec.labels) {
                if let Some(path) = key.strip_prefix("traefik.") {
                    root.insert(path, value);
                }
            }
        }
        root
    }

    fn insert(&mut self, path: &'a str, value: &'a str) {
        let mut section = self;
        for name in path.splitn(MAX_DEPTH, '.') {
            section = section.children.entry(name.to_lowercase()).or_default();
            section.name = name;
        }
        section.text = Some(value.trim());
    }

    pub(super) fn is_empty(&self) -> bool {
        self.children.is_empty()
    }

    pub(super) fn get(&self, path: &str) -> Option<&Self> {
        path.split('.').try_fold(self, |section, name| {
            section.children.get(&name.to_lowercase())
        })
    }

    pub(super) fn value(&self, path: &str) -> Option<&'a str> {
        self.get(path)?.text
    }

    /// Returns the items of a comma-separated value.
    pub(super) fn list(&self, path: &str) -> Vec<&'a str> {
        let items = self.value(path).unwrap_or_default().split(',');
        items.map(str::trim).filter(|it| !it.is_empty()).collect()
    }

    /// Returns whether an option is turned on, by `true` or by any of its own settings.
    pub(super) fn is_enabled(&self, path: &str) -> bool {
        self.get(path).is_some_and(|it| it.text != Some("false"))
    }

    pub(super) fn children(&self) -> impl Iterator<Item = &Self> {
        self.children.values()
    }

    pub(super) fn children_of(&self, path: &str) -> impl Iterator<Item = &Self> {
        self.get(path).into_iter().flat_map(Self::children)
    }
}
