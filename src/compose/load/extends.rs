//! `extends`: services on top of others.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::{Loader, Setting};
use crate::fields::Fields;
use crate::merge::{SERVICE, merge};
use crate::node::{Entry, Node, Place};

/// The longest chain of services that extend each other.
const MOST_LEVELS: usize = 100;

/// A file in which extended services are looked up.
struct Source<'a> {
    file: String,
    setting: Setting<'a>,
    services: BTreeMap<String, Node>,
}

/// The files that the services of one file extend.
struct Sources<'a> {
    own: Rc<Source<'a>>,
    /// By path, so that each is parsed once.
    others: BTreeMap<String, Rc<Source<'a>>>,
    /// The files that `own` overrides, and an index of their services that is made on first use.
    earlier: &'a [Node],
    earlier_services: OnceCell<BTreeMap<&'a str, Vec<&'a Node>>>,
}

impl Loader<'_> {
    pub(super) fn extend_all(
        &self,
        tree: &mut Node,
        file: &str,
        setting: &Setting<'_>,
        earlier: &[Node],
    ) {
        if !services_of(tree).any(|it| it.node.get("extends").is_some()) {
            return;
        }
        let mut sources = Sources {
            own: Source::new(file, setting.clone(), tree),
            others: BTreeMap::new(),
            earlier,
            earlier_services: OnceCell::new(),
        };
        let entries = tree.get_mut("services").and_then(Node::as_map_mut);
        for entry in entries.into_iter().flatten() {
            if entry.node.get("extends").is_some()
                && let Some(merged) = merge(self.chain(entry, &mut sources), SERVICE)
            {
                entry.node.value = merged.value;
            }
        }
    }

    /// A service and all that it extends, the deepest base first.
    fn chain(&self, service: &Entry, sources: &mut Sources<'_>) -> Vec<Node> {
        let mut source = Rc::clone(&sources.own);
        let mut trail = vec![(source.file.clone(), service.key.clone())];
        let mut layers = vec![service.node.clone()];
        while let Some(extends) = layers.last_mut().and_then(|it| it.take("extends")) {
            let place = extends.place.clone();
            let at = format!(
                "services.{}.extends",
                trail.last().map_or("", |(_, name)| name)
            );
            let Some((name, file)) = self.reference(extends, &at) else {
                break;
            };
            if let Some(file) = file {
                source = self.source(&file, &source, &place, sources);
            }
            let step = (source.file.clone(), name.clone());
            let base = if trail.contains(&step) {
                let names: Vec<&str> = trail.iter().map(|(_, name)| name.as_str()).collect();
                let names = names.join(", ");
                Err(format!(
                    "services extend each other in a circle: {names}, {name}"
                ))
            } else if trail.len() > MOST_LEVELS {
                Err(format!(
                    "services extend each other more than {MOST_LEVELS} levels deep"
                ))
            } else {
                let missing = || format!("there is no service {name} in {}", source.file);
                sources.service(&source, &name).ok_or_else(missing)
            };
            match base {
                Ok(base) if self.charge(base.size(), &place) => layers.push(base),
                Ok(_) => {}
                Err(message) => self.findings.error(&place, &at, message),
            }
            trail.push(step);
        }
        layers.reverse();
        layers
    }

    /// The service and the file that `extends` names.
    fn reference(&self, extends: Node, at: &str) -> Option<(String, Option<String>)> {
        if let Some(name) = extends.as_text() {
            return Some((name.to_owned(), None));
        }
        if extends.get("service").and_then(Node::as_text).is_none() {
            let message = "want a service's name, or a map with \"service\" and perhaps \"file\"";
            self.findings.error(&extends.place, at, message);
            return None;
        }
        let mut fields = Fields::new(extends, at, self.findings);
        let reference = (fields.text("service")?, fields.text("file"));
        fields.end_with_warnings();
        Some(reference)
    }

    /// The file that a service of `from` names.
    fn source<'a>(
        &self,
        file: &str,
        from: &Source<'a>,
        place: &Place,
        sources: &mut Sources<'a>,
    ) -> Rc<Source<'a>> {
        let file = from.setting.folder.absolute(file);
        let load = || {
            let mut setting = from.setting.clone();
            setting.folder = setting.folder.of_file(&file);
            // A file that includes this one again would have no end.
            setting
                .within
                .push(from.setting.folder.absolute(&from.file));
            let tree = self.file(&file, &setting, place);
            Source::new(&file, setting, &tree)
        };
        Rc::clone(sources.others.entry(file.clone()).or_insert_with(load))
    }
}

impl<'a> Source<'a> {
    fn new(file: &str, setting: Setting<'a>, tree: &Node) -> Rc<Self> {
        let services = services_of(tree).map(|it| (it.key.clone(), it.node.clone()));
        Rc::new(Self {
            file: file.to_owned(),
            setting,
            services: services.collect(),
        })
    }
}

impl<'a> Sources<'a> {
    fn service(&self, source: &Rc<Source<'a>>, name: &str) -> Option<Node> {
        let found = source.services.get(name);
        if found.is_some() || !Rc::ptr_eq(source, &self.own) {
            return found.cloned();
        }
        let earlier = self.earlier_services.get_or_init(|| {
            let mut index: BTreeMap<&str, Vec<&Node>> = BTreeMap::new();
            for entry in self.earlier.iter().flat_map(services_of) {
                index.entry(&entry.key).or_default().push(&entry.node);
            }
            index
        });
        merge(
            earlier.get(name)?.iter().copied().cloned().collect(),
            SERVICE,
        )
    }
}

fn services_of(tree: &Node) -> impl Iterator<Item = &Entry> {
    tree.get("services")
        .and_then(Node::as_map)
        .into_iter()
        .flatten()
}
