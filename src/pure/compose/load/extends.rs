//! `extends`: services that inherit from other services.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::{LoadContext, Loader};
use crate::fields::Fields;
use crate::merge::{SERVICE, merge};
use crate::node::{Entry, Node, Place};

/// Maximum length of a chain of services that extend each other.
const MAX_DEPTH: usize = 100;

/// A file in which extended services are looked up.
struct Source<'a> {
    file: String,
    context: LoadContext<'a>,
    services: BTreeMap<String, Node>,
}

/// The files in which the base services of one file's `extends` keys are looked up.
struct Sources<'a> {
    own: Rc<Source<'a>>,
    /// Other files, cached by path so that each is parsed once.
    others: BTreeMap<String, Rc<Source<'a>>>,
    /// The earlier files that `own` overrides. `earlier_services` indexes their services, and is
    /// built on first use.
    earlier: &'a [Node],
    earlier_services: OnceCell<BTreeMap<&'a str, Vec<&'a Node>>>,
}

impl Loader<'_> {
    pub(super) fn extend_all(
        &self,
        tree: &mut Node,
        file: &str,
        context: &LoadContext<'_>,
        earlier: &[Node],
    ) {
        if !services_of(tree).any(|it| it.node.get("extends").is_some()) {
            return;
        }
        let mut sources = Sources {
            own: Source::new(file, context.clone(), tree),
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

    /// Returns a service and all the services that it extends, the deepest base first.
    fn chain(&self, service: &Entry, sources: &mut Sources<'_>) -> Vec<Node> {
        let mut source = Rc::clone(&sources.own);
        let mut stack = vec![(source.file.clone(), service.key.clone())];
        let mut layers = vec![service.node.clone()];
        while let Some(extends) = layers.last_mut().and_then(|it| it.take("extends")) {
            let place = extends.place.clone();
            let at = format!(
                "services.{}.extends",
                stack.last().map_or("", |(_, name)| name)
            );
            let Some((name, file)) = self.reference(extends, &at) else {
                break;
            };
            if let Some(file) = file {
                source = self.source(&file, &source, &place, sources);
            }
            let step = (source.file.clone(), name.clone());
            let base = if stack.contains(&step) {
                let names: Vec<&str> = stack.iter().map(|(_, name)| name.as_str()).collect();
                let names = names.join(", ");
                Err(format!("extends cycle between services: {names}, {name}"))
            } else if stack.len() > MAX_DEPTH {
                Err(format!(
                    "services extend each other more than {MAX_DEPTH} levels deep"
                ))
            } else {
                let missing = || format!("service {name} is not defined in {}", source.file);
                sources.service(&source, &name).ok_or_else(missing)
            };
            match base {
                Ok(base) if self.charge(base.size(), &place) => layers.push(base),
                Ok(_) => {}
                Err(message) => self.findings.error(&place, &at, message),
            }
            stack.push(step);
        }
        layers.reverse();
        layers
    }

    /// Parses `extends` into the name of the base service and its file, if one is given.
    fn reference(&self, extends: Node, at: &str) -> Option<(String, Option<String>)> {
        if let Some(name) = extends.as_text() {
            return Some((name.to_owned(), None));
        }
        if extends.get("service").and_then(Node::as_text).is_none() {
            let message =
                "expected a service name, or a map with \"service\" and an optional \"file\"";
            self.findings.error(&extends.place, at, message);
            return None;
        }
        let mut fields = Fields::new(extends, at, self.findings);
        let reference = (fields.text("service")?, fields.text("file"));
        fields.finish_with_warnings();
        Some(reference)
    }

    /// Loads and caches the file that an `extends` key in `from` refers to.
    fn source<'a>(
        &self,
        file: &str,
        from: &Source<'a>,
        place: &Place,
        sources: &mut Sources<'a>,
    ) -> Rc<Source<'a>> {
        let file = from.context.folder.absolute(file);
        let load = || {
            let mut context = from.context.clone();
            context.folder = context.folder.of_file(&file);
            // Record the extending file, to prevent endless recursion if the extended file includes
            // it.
            context
                .include_chain
                .push(from.context.folder.absolute(&from.file));
            let tree = self.file(&file, &context, place);
            Source::new(&file, context, &tree)
        };
        Rc::clone(sources.others.entry(file.clone()).or_insert_with(load))
    }
}

impl<'a> Source<'a> {
    fn new(file: &str, context: LoadContext<'a>, tree: &Node) -> Rc<Self> {
        let services = services_of(tree).map(|it| (it.key.clone(), it.node.clone()));
        Rc::new(Self {
            file: file.to_owned(),
            context,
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
