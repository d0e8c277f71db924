//! The namespace that a command works in, and the translation between full names and names in it.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_api_types::namespace::{NAMESPACE_HEADER, Namespace};
use swarmr_client::{Client, ClientError, api};
use swarmr_spec::ServiceSpec;
use swarmr_spec::kubernetes::NETWORK;
use swarmr_spec::namespace::{self, DEFAULT};
use swarmr_spec::network::is_nodes_own;

use super::context::Context;
use crate::output::data::Data;
use crate::output::failure::{Exit, Failure};

/// The selected namespace. Without one, every name is a full name and every object is in scope.
#[derive(Debug, Clone, Default)]
pub(crate) struct Scope(Option<Arc<Selected>>);

#[derive(Debug)]
struct Selected {
    name: String,
    shared_networks: Vec<String>,
    copy_sources: Vec<String>,
    /// The names of all namespaces that the caller may see.
    namespaces: BTreeSet<String>,
}

impl Scope {
    /// Selects `requested`, or else the only namespace in which a remote client has a role.
    pub(crate) async fn select(client: &Client, requested: Option<&str>) -> Result<Self, Failure> {
        let name = match requested.filter(|name| !name.is_empty()) {
            Some(name) => name.to_owned(),
            // A socket gives access to the whole cluster.
            None if !client.uses_certificate() => return Ok(Self::default()),
            None => {
                let headers = match client.head(&api::system::ping_headers().target()).await {
                    // The command's own request gets the reason, which a response to HEAD lacks.
                    Err(ClientError::Refused { .. }) => return Ok(Self::default()),
                    headers => headers?,
                };
                match headers.get(NAMESPACE_HEADER).map(|it| it.to_str()) {
                    Some(Ok(name)) => name.to_owned(),
                    _ => return Ok(Self::default()),
                }
            }
        };
        Self::from_namespaces(&name, &client.call(api::namespaces::list()).await?)
    }

    /// A mistyped namespace must fail, because its prefix would be a valid name in `default`.
    pub(crate) fn from_namespaces(name: &str, all: &[Namespace]) -> Result<Self, Failure> {
        let mut specs = all.iter().map(|it| &it.spec);
        let namespaces = specs.clone().map(|spec| spec.name.clone()).collect();
        let spec = specs.find(|spec| spec.name == name).ok_or_else(|| {
            Failure::new(Exit::NotFound, format!("no such namespace: {name}"))
                .next("\"swarmr namespace ls\" lists the namespaces that you may use.")
        })?;
        let mut shared_networks = spec.shared_networks.clone();
        // All namespaces share the network of Kubernetes pods.
        shared_networks.push(NETWORK.to_owned());
        Ok(Self(Some(Arc::new(Selected {
            name: spec.name.clone(),
            shared_networks,
            copy_sources: spec.copy_sources.clone(),
            namespaces,
        }))))
    }

    /// Returns whether an admin lets the namespace copy the data of a stack, which it may not see.
    pub(crate) fn may_copy(&self, stack: &str) -> bool {
        let mut sources = self.0.iter().flat_map(|it| &it.copy_sources);
        sources.any(|it| it == stack)
    }

    pub(crate) fn name(&self) -> Option<&str> {
        self.0.as_ref().map(|it| it.name.as_str())
    }

    /// Returns whether the object with this full name is in scope.
    pub(crate) fn contains(&self, name: &str) -> bool {
        self.0.as_ref().is_none_or(|it| it.owner(name) == it.name)
    }

    /// Like [`Self::contains`], for the name in a field of an object.
    pub(crate) fn has(&self, object: &Data, field: &str) -> bool {
        !matches!(object.get(field), Some(Data::Text(name)) if !self.contains(name))
    }

    /// Returns the full name that a reference stands for.
    pub(crate) fn qualify(&self, name: &str) -> String {
        namespace::qualify(self.name().unwrap_or(DEFAULT), name)
    }

    /// Returns the full name of an object that the command acts on, which must be in scope.
    pub(crate) fn qualify_checked(&self, name: &str) -> Result<String, Failure> {
        let name = self.qualify(name);
        if self.contains(&name) {
            Ok(name)
        } else {
            Err(self.out_of_scope_error(&name))
        }
    }

    /// Like [`Self::qualify_checked`], for a stack. A stack may have the name of its namespace.
    pub(crate) fn qualify_stack_checked(&self, name: &str) -> Result<String, Failure> {
        let name = namespace::qualify_stack(self.name().unwrap_or(DEFAULT), name);
        if self.contains_stack(&name) {
            Ok(name)
        } else {
            Err(self.out_of_scope_error(&format!("{name}_")))
        }
    }

    pub(crate) fn contains_stack(&self, name: &str) -> bool {
        self.contains(&format!("{name}_"))
    }

    fn out_of_scope_error(&self, name: &str) -> Failure {
        let owner = self.0.as_ref().map_or(DEFAULT, |it| it.owner(name));
        let name = name.trim_end_matches('_');
        let selected = self.name().unwrap_or(DEFAULT);
        let message = format!("{name} belongs to namespace {owner}, not to {selected}");
        Failure::new(Exit::NotFound, message).next(format!("Use --namespace {owner}."))
    }

    /// Returns the name to display, which is the full name if a shorter one would mean another object.
    pub(crate) fn short<'a>(&self, name: &'a str) -> &'a str {
        let short = namespace::short_name(self.name().unwrap_or(DEFAULT), name);
        if self.qualify(short) == name {
            short
        } else {
            name
        }
    }

    /// Like [`Self::short`], for a network.
    pub(crate) fn short_network<'a>(&self, name: &'a str) -> &'a str {
        let short = self.short(name);
        if self.is_common_network(short) {
            name
        } else {
            short
        }
    }

    /// Like [`Self::short`], for a stack.
    pub(crate) fn short_stack<'a>(&self, name: &'a str) -> &'a str {
        let short = self.short(name);
        if self.contains_stack(short) {
            name
        } else {
            short
        }
    }

    pub(crate) fn shorten<'a>(&self, names: impl IntoIterator<Item = &'a mut String>) {
        for name in names {
            *name = self.short(name).to_owned();
        }
    }

    /// Keeps the objects that are in scope, and shortens their names.
    pub(crate) fn retain_and_shorten<T>(
        &self,
        objects: &mut Vec<T>,
        name: impl Fn(&mut T) -> &mut String,
    ) {
        if self.0.is_some() {
            objects.retain_mut(|object| self.contains(name(object)));
            self.shorten(objects.iter_mut().map(name));
        }
    }

    /// Returns whether the network is built in or shared with the namespace, and so keeps its name.
    pub(crate) fn is_common_network(&self, name: &str) -> bool {
        let mut shared = self.shared_networks().iter();
        is_nodes_own(name) || name == "ingress" || shared.any(|it| it.eq_ignore_ascii_case(name))
    }

    pub(crate) fn shared_networks(&self) -> &[String] {
        self.0.as_ref().map_or(&[], |it| &it.shared_networks)
    }

    /// Qualifies the references in `values`, as if they were at `field` in a spec.
    pub(crate) fn qualify_in<T>(&self, values: &mut T, field: impl Fn(&mut ServiceSpec) -> &mut T) {
        if let Some(namespace) = self.name() {
            let mut spec = ServiceSpec::default();
            std::mem::swap(values, field(&mut spec));
            spec.qualify_references(namespace, &[]);
            std::mem::swap(values, field(&mut spec));
        }
    }
}

impl Selected {
    fn owner(&self, name: &str) -> &str {
        let owner = name
            .split_once('_')
            .and_then(|(prefix, _)| self.namespaces.get(&prefix.to_ascii_lowercase()));
        owner.map_or(DEFAULT, String::as_str)
    }
}

/// Returns the names of the namespaces that a caller sees, unless `default` is among them.
fn names_without_default(visible: Vec<Namespace>) -> Option<Vec<String>> {
    let names: Vec<String> = visible.into_iter().map(|it| it.spec.name).collect();
    names.iter().all(|it| it != DEFAULT).then_some(names)
}

impl Context {
    /// Returns the namespaces of a client that has selected none and may not use `default`. Looking for
    /// something outside them would leave a refusal in the audit log.
    pub(crate) async fn own_namespaces(&self) -> Option<Vec<String>> {
        if self.scope.name().is_some() || !self.client.uses_certificate() {
            return None;
        }
        names_without_default(self.call(api::namespaces::list()).await.ok()?)
    }

    /// Turns a name or an ID into what identifies the same object to the API. `kind` is the segment of
    /// the API's path. The result never identifies an object of another namespace, except for a
    /// common network.
    pub(crate) async fn resolve(&self, kind: &str, reference: &str) -> Result<String, Failure> {
        let scope = &self.scope;
        let is_common = |name: &str| kind == "networks" && scope.is_common_network(name);
        if scope.name().is_none() || is_common(reference) {
            return Ok(reference.to_owned());
        }
        let name = scope.qualify_checked(reference)?;
        let may_be_id = reference.bytes().all(|it| it.is_ascii_alphanumeric());
        if !may_be_id || (name != reference && self.name_of(kind, &name).await?.is_some()) {
            return Ok(name);
        }
        match self.name_of(kind, reference).await? {
            Some(found) if scope.contains(&found) || is_common(&found) => Ok(reference.to_owned()),
            Some(found) if name == reference => Err(scope.out_of_scope_error(&found)),
            _ => Ok(name),
        }
    }

    /// Applies [`Self::resolve`] to each reference.
    pub(crate) async fn resolve_all<'a>(
        &self,
        kind: &str,
        references: impl IntoIterator<Item = &'a mut String>,
    ) -> Result<(), Failure> {
        for reference in references {
            *reference = self.resolve(kind, reference).await?;
        }
        Ok(())
    }

    /// Returns the name of the object that the API finds for `reference`.
    async fn name_of(&self, kind: &str, reference: &str) -> Result<Option<String>, Failure> {
        match self.call(api::collections::inspect(kind, reference)).await {
            Ok(object) => {
                let name = object["Spec"]["Name"].as_str().or(object["Name"].as_str());
                Ok(name.map(str::to_owned))
            }
            Err(failure) if failure.exit == Exit::NotFound => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Returns `--filter` arguments with their names qualified.
    pub(crate) async fn scoped_filters(
        &self,
        filters: &[(String, String)],
    ) -> Result<Vec<(String, String)>, Failure> {
        let mut filters = filters.to_vec();
        for (key, value) in &mut filters {
            match key.as_str() {
                "name" | "volume" => *value = self.scope.qualify(value),
                "service" => *value = self.resolve("services", value).await?,
                "network" => *value = self.resolve("networks", value).await?,
                "secret" => *value = self.resolve("secrets", value).await?,
                "config" => *value = self.resolve("configs", value).await?,
                _ => {}
            }
        }
        Ok(filters)
    }
}

#[cfg(test)]
impl Scope {
    /// Selects `name` in a cluster that has `team`, which may use the network `edge`, and `other`.
    pub(crate) fn example(name: &str) -> Self {
        let all = serde_json::json!([
            {"Spec": {"Name": "default"}},
            {"Spec": {"Name": "team", "SharedNetworks": ["edge"]}},
            {"Spec": {"Name": "other"}},
        ]);
        let all: Vec<Namespace> = serde_json::from_value(all).unwrap();
        Self::from_namespaces(name, &all).unwrap()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(scope: &Scope) -> String {
        let names = "web team_web TEAM_db team_team_x other_web shop_web default_web team";
        let mut names: Vec<String> = names.split(' ').map(str::to_owned).collect();
        scope.retain_and_shorten(&mut names, |name| name);
        names.join(" ")
    }

    #[test]
    fn listed_names_resolve_to_their_objects() {
        assert_eq!(listed(&Scope::example("team")), "web TEAM_db team_team_x");
        assert_eq!(
            listed(&Scope::example("default")),
            "web shop_web default_web team"
        );
        assert_eq!(listed(&Scope::default()).split(' ').count(), 8);
        let team = Scope::example("team");
        assert_eq!(team.short_network("team_back"), "back");
        assert_eq!(team.short_network("team_edge"), "team_edge");
        assert_eq!(team.short_network("team_host"), "team_host");
    }

    #[test]
    fn a_client_that_does_not_see_default_is_limited() {
        let names = |first: &str| {
            let all = serde_json::json!([{"Spec": {"Name": first}}, {"Spec": {"Name": "team"}}]);
            names_without_default(serde_json::from_value(all).unwrap())
        };
        assert_eq!(names("shop").unwrap(), ["shop", "team"]);
        assert!(names("default").is_none());
    }

    #[test]
    fn the_network_of_pods_keeps_its_name_in_every_namespace() {
        let other = Scope::example("other");
        assert!(other.is_common_network("kube"));
        assert_eq!(other.shared_networks(), ["kube"]);
        assert_eq!(other.short_network("other_kube"), "other_kube");
    }

    #[test]
    fn name_never_resolves_to_another_namespace() {
        let team = Scope::example("team");
        let default = Scope::example("default");
        assert_eq!(team.qualify_checked("web").unwrap(), "team_web");
        assert_eq!(team.qualify_checked("team_web").unwrap(), "team_web");
        assert_eq!(team.qualify_checked("other_web").unwrap(), "team_other_web");
        assert_eq!(default.qualify_checked("shop_web").unwrap(), "shop_web");
        assert_eq!(
            default.qualify_checked("team_web").unwrap_err().message,
            "team_web belongs to namespace team, not to default"
        );
    }

    #[test]
    fn stack_is_in_the_namespace_of_its_services() {
        let team = Scope::example("team");
        let default = Scope::example("default");
        assert_eq!(team.qualify_stack_checked("shop").unwrap(), "team_shop");
        assert_eq!(team.qualify_stack_checked("team").unwrap(), "team");
        assert_eq!(team.qualify_stack_checked("other").unwrap(), "team_other");
        assert_eq!(team.short_stack("team_shop"), "shop");
        assert_eq!(team.short_stack("team_team"), "team_team");
        assert_eq!(default.qualify_stack_checked("shop").unwrap(), "shop");
        assert_eq!(
            default.qualify_stack_checked("team").unwrap_err().exit,
            Exit::NotFound
        );
    }
}
