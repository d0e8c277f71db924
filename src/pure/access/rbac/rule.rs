//! One rule of a role.

use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::nullable;

use super::Attributes;

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct PolicyRule {
    #[serde(deserialize_with = "nullable")]
    pub(super) verbs: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub(super) api_groups: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub(super) resources: Vec<String>,
    /// Empty for all names.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub(super) resource_names: Vec<String>,
    #[serde(rename = "nonResourceURLs")]
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub(super) paths: Vec<String>,
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

impl PolicyRule {
    /// `verbs` and `resources` are separated by spaces.
    pub(super) fn new(verbs: &str, group: &str, resources: &str) -> Self {
        Self {
            verbs: words(verbs),
            api_groups: vec![group.to_owned()],
            resources: words(resources),
            ..Self::default()
        }
    }

    pub(super) fn for_paths(verbs: &str, paths: &str) -> Self {
        Self {
            verbs: words(verbs),
            paths: words(paths),
            ..Self::default()
        }
    }

    pub(super) fn allows(&self, request: &Attributes<'_>) -> bool {
        let lists = |list: &[String], value: &str| list.iter().any(|it| it == "*" || it == value);
        if !lists(&self.verbs, request.verb) {
            return false;
        }
        if !request.path.is_empty() {
            return self.paths.iter().any(|it| {
                if it.ends_with('*') {
                    request.path.starts_with(it.trim_end_matches('*'))
                } else {
                    it == request.path
                }
            });
        }
        let is_resource = |listed: &String| match listed.split_once('/') {
            Some((resource, subresource)) => {
                !subresource.is_empty()
                    && subresource == request.subresource
                    && (resource == "*" || resource == request.resource)
            }
            None => listed == "*" || (listed == request.resource && request.subresource.is_empty()),
        };
        let is_name = |listed: &String| !listed.is_empty() && listed == request.name;
        lists(&self.api_groups, request.group)
            && self.resources.iter().any(is_resource)
            && (self.resource_names.is_empty() || self.resource_names.iter().any(is_name))
    }

    /// Returns whether the rule only lets a client find and call Services that it names.
    pub(super) fn only_calls_services(&self) -> bool {
        !self.resource_names.is_empty()
            && self.api_groups == [""]
            && (self.resources == ["services/proxy"]
                || (self.resources == ["services"] && self.verbs == ["get"]))
    }

    /// Returns each single right that the rule grants in a namespace, or in the whole cluster if
    /// `namespace` is empty.
    pub(super) fn rights<'a>(&'a self, namespace: &'a str) -> impl Iterator<Item = Attributes<'a>> {
        let any_name = self.resource_names.is_empty().then_some("");
        let names = self.resource_names.iter().map(String::as_str);
        let names = names.chain(any_name);
        let objects = self.api_groups.iter().flat_map(move |group| {
            let names = names.clone();
            self.resources.iter().flat_map(move |listed| {
                let (resource, subresource) = listed.split_once('/').unwrap_or((listed, ""));
                names.clone().map(move |name| Attributes {
                    group,
                    resource,
                    subresource,
                    namespace,
                    name,
                    ..Attributes::default()
                })
            })
        });
        let paths = self.paths.iter().filter(move |_| namespace.is_empty());
        let paths = paths.map(|path| Attributes {
            path,
            ..Attributes::default()
        });
        objects.chain(paths).flat_map(move |target| {
            let verbs = self.verbs.iter();
            verbs.map(move |verb| Attributes { verb, ..target })
        })
    }

    /// Returns an upper bound of the steps that [`Self::rights`] takes.
    pub(super) fn size(&self) -> usize {
        let lists = [&self.api_groups, &self.resources, &self.resource_names];
        let objects = (lists.iter()).fold(1_usize, |all, it| all.saturating_mul(it.len().max(1)));
        let targets = objects.saturating_add(self.paths.len());
        targets.saturating_mul(self.verbs.len().max(1))
    }
}
