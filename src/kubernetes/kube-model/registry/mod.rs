//! The resources that the API serves: the built-in ones and those of CustomResourceDefinitions.

mod discovery;
mod kind;
mod openapi;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;

pub use self::discovery::subresource_kind;
pub use self::kind::Kind;
use self::kind::{ALL_VERBS, BUILT_IN};
use crate::custom::CustomResource;
use crate::k8s;
use crate::schema::Schema;

/// One version of a kind, as it appears in URLs and discovery.
#[derive(Debug, Clone)]
pub struct Resource {
    pub kind: Kind,
    pub group: String,
    pub version: String,
    pub kind_name: String,
    pub plural: String,
    pub singular: String,
    pub namespaced: bool,
    pub short_names: Vec<String>,
    pub categories: Vec<String>,
    pub verbs: Vec<&'static str>,
    pub subresources: Vec<&'static str>,
    pub custom: Option<Arc<CustomResource>>,
}

impl Resource {
    /// Returns the name under which documents are stored, which all versions share.
    pub fn key(&self) -> &str {
        match &self.custom {
            Some(custom) => &custom.key,
            None => self.kind.key(),
        }
    }

    pub fn api_version(&self) -> String {
        group_version(&self.group, &self.version)
    }

    pub fn schema(&self) -> Schema<'_> {
        match &self.custom {
            Some(custom) => custom.schema(),
            None => Schema::of_kind(&self.group, &self.version, &self.kind_name),
        }
    }

    pub fn has_subresource(&self, name: &str) -> bool {
        self.subresources.contains(&name)
    }

    /// Returns whether the server computes `status`, so that it is neither written nor stored.
    /// That of a CustomResourceDefinition is set by `prepare` and stored.
    pub fn has_computed_status(&self) -> bool {
        !matches!(
            self.kind,
            Kind::Custom | Kind::CustomResourceDefinition | Kind::CertificateSigningRequest
        ) && self.has_subresource("status")
    }

    /// Returns whether controllers may write the status although the server computes one. The view
    /// then shows theirs.
    pub const fn shares_status(&self) -> bool {
        matches!(self.kind, Kind::Service | Kind::Ingress)
    }

    /// Returns the name of the list kind.
    pub fn list_kind(&self) -> String {
        match &self.custom {
            Some(custom) => custom.list_kind.clone(),
            None => format!("{}List", self.kind_name),
        }
    }

    /// Returns the path below which the resource is served, without the leading slash.
    fn prefix(&self) -> String {
        let root = if self.group.is_empty() { "api" } else { "apis" };
        format!("{root}/{}", self.api_version())
    }

    fn of_definition<'a>(
        definition: k8s::CustomResourceDefinition<'a>,
        version: k8s::CustomResourceDefinitionVersion<'a>,
    ) -> Self {
        let spec = definition.spec();
        let names = definition.spec().names();
        let status = version.subresources().status().is_set().then_some("status");
        let scale = version.subresources().scale().is_set().then_some("scale");
        Self {
            kind: Kind::Custom,
            group: spec.group().to_owned(),
            version: version.name().to_owned(),
            kind_name: names.kind().to_owned(),
            plural: names.plural().to_owned(),
            singular: names.singular().to_owned(),
            namespaced: spec.scope() == "Namespaced",
            short_names: names.short_names().to_strings(),
            categories: names.categories().to_strings(),
            verbs: ALL_VERBS.split(' ').collect(),
            subresources: status.into_iter().chain(scale).collect(),
            custom: Some(Arc::new(CustomResource::new(definition, version))),
        }
    }
}

pub(crate) fn group_version(group: &str, version: &str) -> String {
    match group {
        "" => version.to_owned(),
        _ => format!("{group}/{version}"),
    }
}

/// Returns whether built-in resources are served in an API group.
pub(crate) fn is_built_in_group(group: &str) -> bool {
    BUILT_IN.iter().any(|it| it.group == group)
}

#[derive(Debug, Clone, Default)]
pub struct Registry {
    /// The served versions of custom resources.
    served: Vec<Arc<Resource>>,
    /// The positions in `served` of each group.
    groups: BTreeMap<String, Vec<usize>>,
    /// The stored version of each custom resource, which need not be served.
    stored: Vec<Arc<Resource>>,
}

impl Registry {
    /// Takes the stored CustomResourceDefinitions.
    pub fn new(definitions: impl Iterator<Item = Value>) -> Self {
        let mut registry = Self::default();
        for definition in definitions {
            let definition = k8s::CustomResourceDefinition::new(&definition);
            for version in definition.spec().versions() {
                let resource = Arc::new(Resource::of_definition(definition, version));
                if version.storage() {
                    registry.stored.push(resource.clone());
                }
                if version.served() {
                    registry.serve(resource);
                }
            }
        }
        registry
    }

    /// Adds the custom resources of another registry.
    pub fn merge(&mut self, other: &Self) {
        self.stored.extend_from_slice(&other.stored);
        for resource in &other.served {
            self.serve(resource.clone());
        }
    }

    fn serve(&mut self, resource: Arc<Resource>) {
        let positions = self.groups.entry(resource.group.clone()).or_default();
        positions.push(self.served.len());
        self.served.push(resource);
    }

    /// Returns every served version of every resource.
    pub fn resources(&self) -> impl Iterator<Item = &Resource> {
        let built_in = BUILT_IN.iter().filter(|it| !it.verbs.is_empty());
        built_in.chain(self.served.iter().map(Arc::as_ref))
    }

    fn resources_in(&self, group: &str) -> Vec<&Resource> {
        let built_in = BUILT_IN
            .iter()
            .filter(|resource| !resource.verbs.is_empty() && resource.group == group);
        let positions = self.groups.get(group).into_iter().flatten();
        built_in
            .chain(positions.map(|position| &*self.served[*position]))
            .collect()
    }

    pub fn find(&self, group: &str, version: &str, plural: &str) -> Option<&Resource> {
        self.resources()
            .find(|it| it.plural == plural && it.group == group && it.version == version)
    }

    pub fn find_kind(&self, api_version: &str, kind: &str) -> Option<&Resource> {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        self.resources()
            .find(|it| it.kind_name == kind && it.group == group && it.version == version)
    }

    /// Returns the stored version of the resource whose documents have this key.
    pub fn by_key(&self, key: &str) -> Option<&Resource> {
        let built_in = BUILT_IN.iter().filter(|it| !it.verbs.is_empty());
        built_in
            .chain(self.stored.iter().map(Arc::as_ref))
            .find(|it| it.key() == key)
    }
}
