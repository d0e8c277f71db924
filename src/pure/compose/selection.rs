//! Limits a deployment to some of a stack's services.
//!
//! A selected service brings the jobs that it awaits and the dependencies that are not deployed yet, and so
//! does each of those. The release keeps the names as one more Compose file, because its other files
//! describe only those services. The web UI deploys it again with the same selection.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::dependency::Condition;
use swarmr_spec::release::{ReleaseFile, ReleaseSource};

use crate::convert::Stack;
use crate::node::{Entry, Node, Place, Value};
use crate::references::files_of;
use crate::yaml;

pub(crate) const FILE: &str = "swarmr.selection.yaml";
/// Other programs ignore it, as they do every extension.
pub(crate) const KEY: &str = "x-swarmr-selection";

impl Stack {
    /// Leaves out the services that `names` do not need, with the networks, secrets and configs that only
    /// they use. No name selects all.
    pub fn select(&mut self, names: &[String], deployed: &[ServiceSpec]) -> Result<(), String> {
        if names.is_empty() {
            return Ok(());
        }
        let mut pending = Vec::new();
        for name in names {
            pending.push(self.service_of(name)?);
        }
        let deployed = BTreeSet::from_iter(deployed.iter().map(|spec| &spec.name));
        let by_name = BTreeMap::from_iter(self.services.iter().map(|spec| (&spec.name, spec)));
        let mut selected = BTreeSet::new();
        while let Some(spec) = pending.pop() {
            if !selected.insert(spec.name.clone()) {
                continue;
            }
            for dependency in spec.depends_on() {
                let is_deployed = deployed.contains(&dependency.service);
                if dependency.condition == Condition::Completed || !is_deployed {
                    pending.extend(by_name.get(&dependency.service).copied());
                }
            }
        }
        self.keep_services(|spec| selected.contains(&spec.name));
        Ok(())
    }

    /// Leaves out the jobs that prepare a copy of data, so that nothing is built or created for them.
    pub fn omit_copy_jobs(&mut self) {
        if self.services.iter().any(ServiceSpec::runs_on_copy) {
            self.keep_services(|spec| !spec.runs_on_copy());
        }
    }

    fn keep_services(&mut self, is_kept: impl FnMut(&ServiceSpec) -> bool) {
        let all = std::mem::take(&mut self.services).into_iter();
        let (services, unselected): (Vec<_>, Vec<_>) = all.partition(is_kept);
        self.services = services;
        let names = unselected.iter().map(|spec| spec.name.clone());
        self.disabled_services.extend(names);
        self.unselected.extend(unselected);
        self.remove_objects_of_unselected();
    }

    /// Finds the service that has this name in the files, or in whose tasks that is a container.
    fn service_of(&self, name: &str) -> Result<&ServiceSpec, String> {
        let prefix = format!("{}_", self.name);
        let full_name = format!("{prefix}{name}");
        let services = || self.services.iter();
        let has_container =
            |spec: &&ServiceSpec| spec.other_containers().iter().any(|it| it.name == name);
        let found = services().find(|spec| spec.name == full_name);
        found
            .or_else(|| services().find(has_container))
            .ok_or_else(|| {
                if self.disabled_services.contains(&full_name) {
                    return format!("service {name} is disabled by its profiles: add --profile");
                }
                let known = BTreeSet::from_iter(
                    services().filter_map(|spec| spec.name.strip_prefix(&prefix)),
                );
                format!(
                    "the Compose files have no service {name:?}: expected one of {}",
                    Vec::from_iter(known).join(", ")
                )
            })
    }

    fn remove_objects_of_unselected(&mut self) {
        let mut files = BTreeSet::from_iter(self.unselected.iter().flat_map(files_of));
        for name in self.services.iter().flat_map(files_of) {
            files.remove(&name);
        }
        let routes = self.selector_services.iter().flat_map(|it| &it.routes);
        for name in routes.flat_map(|route| route.secrets()) {
            files.remove(name);
        }
        self.secrets.retain(|secret| !files.contains(&secret.name));
        self.configs.retain(|config| !files.contains(&config.name));
        let attachments = self.services.iter().flat_map(ServiceSpec::networks);
        let mut networks = BTreeSet::from_iter(attachments.map(|it| &it.target));
        networks.extend(self.selector_services.iter().map(|it| &it.network));
        self.networks
            .retain(|network| networks.contains(&network.spec.name));
    }
}

/// Adds the names of the selected services to what a release keeps.
pub fn record_selection(source: &mut ReleaseSource, names: &[String]) {
    if source.files.is_empty() {
        return;
    }
    let place = Place {
        file: FILE.into(),
        line: 1,
    };
    let names = names.iter().map(|name| Node::text(&place, name.as_str()));
    let list = Node::new(&place, Value::List(names.collect()));
    let tree = Node::new(&place, Value::Map(vec![Entry::new(KEY, list)]));
    let file = ReleaseFile {
        path: FILE.to_owned(),
        content: format!(
            "# Only these services were deployed, with what they need. An empty list selects all.\n{}",
            yaml::write(&tree)
        ),
        included: false,
    };
    let position = source.files.iter().filter(|file| !file.included).count();
    source.files.insert(position, file);
}

/// Returns the names in the value of [`KEY`].
pub(crate) fn names(list: &Node) -> Vec<String> {
    let Value::List(items) = &list.value else {
        return Vec::new();
    };
    items
        .iter()
        .filter_map(Node::as_text)
        .map(str::to_owned)
        .collect()
}
