//! `extends`: services on top of others.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::{Loader, Setting};
use crate::stack::merge::merge;
use crate::stack::node::Node;

impl Loader<'_> {
    pub(super) fn extend_all(
        &self,
        tree: &mut Node,
        file: &str,
        setting: &Setting,
        former: Option<&Node>,
    ) {
        let mut services = former.map(services_of).unwrap_or_default();
        services.extend(services_of(tree));
        let source = Source {
            file,
            services: &services,
        };
        let mut loaded = Loaded::new();
        let entries = tree.get_mut("services").and_then(Node::as_map_mut);
        for entry in entries.into_iter().flatten() {
            if entry.node.get("extends").is_some() {
                let mut trail = vec![(file.to_owned(), entry.key.clone())];
                entry.node = self.extended(
                    entry.node.clone(),
                    &source,
                    setting,
                    &mut trail,
                    &mut loaded,
                );
            }
        }
    }

    /// A service on top of the one that it extends.
    fn extended(
        &self,
        mut service: Node,
        source: &Source<'_>,
        setting: &Setting,
        trail: &mut Vec<(String, String)>,
        loaded: &mut Loaded,
    ) -> Node {
        let Some(extends) = service.take("extends") else {
            return service;
        };
        let part = |key: &str| extends.get(key).and_then(Node::as_text).map(str::to_owned);
        let at = format!(
            "services.{}.extends",
            trail.last().map_or("", |(_, name)| name)
        );
        let Some(name) = extends
            .as_text()
            .map(str::to_owned)
            .or_else(|| part("service"))
        else {
            let message = "want a service's name, or a map with \"service\" and perhaps \"file\"";
            self.findings.error(&extends.place, &at, message);
            return service;
        };
        let other = part("file").map(|file| setting.folder.absolute(&file));
        let file = other.as_deref().unwrap_or(source.file);
        let step = (file.to_owned(), name.clone());
        if trail.contains(&step) || trail.len() > 100 {
            let names: Vec<&str> = trail.iter().map(|(_, name)| name.as_str()).collect();
            let message = format!(
                "services extend each other in a circle: {}, {name}",
                names.join(", ")
            );
            self.findings.error(&extends.place, &at, message);
            return service;
        }
        trail.push(step);
        let mut base = match &other {
            None => match source.services.get(&name) {
                Some(base) => self.extended(base.clone(), source, setting, trail, loaded),
                None => return self.no_base(service, &extends, &at, &name, file),
            },
            Some(other) => {
                // One that includes this one again would have no end.
                let mut within = setting.within.clone();
                within.push(setting.folder.absolute(source.file));
                let setting = Setting {
                    folder: setting.folder.of_file(other),
                    variables: setting.variables.clone(),
                    within,
                };
                let load = || Rc::new(services_of(&self.file(other, &setting, &extends.place)));
                let services = Rc::clone(loaded.entry(other.clone()).or_insert_with(load));
                let source = Source {
                    file: other,
                    services: &services,
                };
                match source.services.get(&name) {
                    Some(base) => self.extended(base.clone(), &source, &setting, trail, loaded),
                    None => return self.no_base(service, &extends, &at, &name, file),
                }
            }
        };
        let place = service.place.clone();
        merge(&mut base, service);
        base.place = place;
        base
    }

    fn no_base(&self, service: Node, extends: &Node, at: &str, name: &str, file: &str) -> Node {
        // The file may only not have been read yet.
        self.findings.error(
            &extends.place,
            at,
            format!("there is no service {name} in {file}"),
        );
        service
    }
}

/// Where extended services are looked for.
struct Source<'a> {
    file: &'a str,
    /// Its own, and those of the files that it overrides.
    services: &'a Services,
}

type Services = BTreeMap<String, Node>;
/// The services of other files, so that each is parsed once.
type Loaded = BTreeMap<String, Rc<Services>>;

fn services_of(tree: &Node) -> Services {
    let entries = tree
        .get("services")
        .and_then(Node::as_map)
        .into_iter()
        .flatten();
    entries
        .map(|entry| (entry.key.clone(), entry.node.clone()))
        .collect()
}
