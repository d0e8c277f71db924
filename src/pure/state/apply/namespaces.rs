//! Creates, changes and removes namespaces, and checks roles in them.

use std::sync::Arc;

use swarmr_spec::build::without_builder_for;
use swarmr_spec::namespace::{DEFAULT, NamespaceRoles, NamespaceSpec};
use swarmr_spec::remote::ClientRole;
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::{ServiceSpec, Timestamp};

use super::{Applied, not_found, written_meta};
use crate::command::Reply;
use crate::objects::document::DocumentKey;
use crate::objects::meta::Meta;
use crate::objects::namespace::{Namespace, prefix_of};
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::service::{Rollout, Service};
use crate::{Feature, Node, State};

/// The most objects that an error lists.
const LISTED_MAX: usize = 10;

impl State {
    pub(super) fn write_namespace(
        &mut self,
        index: u64,
        at: Timestamp,
        version: Option<u64>,
        mut spec: NamespaceSpec,
    ) -> Applied {
        if let Some(existing) = self.namespace(&spec.name) {
            spec.adopt = existing.spec.adopt;
        }
        let name = spec.name.as_str();
        let stored = self.namespaces.get(name).map(|it| it.meta);
        let meta = match stored {
            None if name == DEFAULT => Meta::new(index, at),
            _ => written_meta(Kind::Namespace, name, stored, version, index, at)?,
        };
        if stored.is_none() && name != DEFAULT {
            self.check_new_namespace(&spec)?;
        }
        let incarnation = match self.namespace(name) {
            Some(existing) => existing.incarnation,
            None if self.supports(Feature::NamespaceIncarnations) => index,
            None => 0,
        };
        let changes_totals = self.namespaces.is_empty() || (spec.adopt && stored.is_none());
        let name = spec.name.clone();
        self.namespaces.insert(
            name.clone(),
            Arc::new(Namespace {
                meta,
                spec,
                incarnation,
            }),
        );
        if stored.is_none() {
            self.index_namespace_keys(&name);
        }
        if changes_totals {
            self.rebuild_namespace_index();
        }
        self.namespaces_changed(index);
        Ok(Reply::Written { version: index })
    }

    pub(super) fn remove_namespace(&mut self, index: u64, at: Timestamp, name: &str) -> Applied {
        if name == DEFAULT {
            return Err(Rejected::Conflict {
                problem: format!("namespace {DEFAULT} is built in and cannot be removed"),
            });
        }
        if !self.namespaces.contains_key(name) {
            return Err(not_found(Kind::Namespace, &name));
        }
        if let Some(document) = self.documents_in(name).next() {
            return Err(Rejected::OwnedByDocument {
                kind: Kind::Namespace,
                name: name.to_owned(),
                document: document.key.to_string(),
                command: format!("kubectl delete namespace {name}"),
            });
        }
        let mut users = self.objects_with_prefix(name, |_| true);
        let clients = self.clients().filter(|it| it.expires_at > at);
        let clients = clients.map(|it| (Kind::Client, &it.name, &it.namespaces));
        let users_with_role = self
            .users()
            .map(|it| (Kind::User, &it.name, &it.namespaces));
        let granted = clients
            .chain(users_with_role)
            .filter(|it| it.2.0.contains_key(name));
        users.extend(granted.map(|(kind, name, _)| format!("{kind} {name}")));
        let groups = self.oidc_provider.iter().flat_map(|it| &it.spec.groups);
        let groups = groups.filter(|it| it.namespace.as_deref() == Some(name));
        users.extend(groups.map(|it| format!("oidc group {}", it.group)));
        if !users.is_empty() {
            return Err(Rejected::InUse {
                kind: Kind::Namespace,
                name: name.to_owned(),
                by: format_list(&users),
            });
        }
        self.namespaces.remove(name);
        self.index_namespace_keys(name);
        if self.supports(Feature::BuilderRelease) {
            self.release_builders(index, at, name);
        }
        self.change_document(index, at, DocumentKey::new("namespaces", "", name), None);
        self.documents.forget_namespace(name);
        if self.namespaces.is_empty() {
            self.rebuild_namespace_index();
        }
        self.namespaces_changed(index);
        Ok(Reply::Done)
    }

    /// Keeps a later namespace of the same name from inheriting the right to build.
    fn release_builders(&mut self, index: u64, at: Timestamp, namespace: &str) {
        let builders = self.nodes().filter_map(|node| {
            Some((
                node.clone(),
                without_builder_for(&node.spec.labels, namespace)?,
            ))
        });
        for (before, labels) in Vec::from_iter(builders) {
            let mut node = Node::clone(&before);
            node.spec.labels = labels;
            node.spec_written = index;
            node.meta.write(index, at);
            self.nodes.insert(before.id, Arc::new(node));
            self.nodes_changed(index, &[(before.id, Some(before))]);
        }
    }

    /// Quotas and weights decide which tasks are placed, and labels which peers a policy allows.
    fn namespaces_changed(&mut self, index: u64) {
        self.touch_waiting(index);
        self.touched.mark_all_assignments(index);
    }

    /// Rejects a new namespace that would take over objects, or data that services of `default` use,
    /// unless it is meant to.
    fn check_new_namespace(&self, spec: &NamespaceSpec) -> Result<(), Rejected> {
        let name = spec.name.as_str();
        if prefix_of(&format!("{name}_")).is_none_or(|prefix| prefix != name) {
            return Err(Rejected::Invalid {
                field: "namespace name".to_owned(),
                problem: "it must have no upper-case letter and no underscore".to_owned(),
            });
        }
        if spec.adopt {
            return self.check_adoption(spec);
        }
        let mut found = self.objects_with_prefix(name, |volume| !self.may_join_namespace(volume));
        for service in self.services().filter(|it| !has_prefix(it.name(), name)) {
            let mut names = self.referenced_names(service).into_iter();
            let used = names.find(|it| has_prefix(it, name));
            found.extend(used.map(|it| format!("{it} in the spec of service {}", service.name())));
        }
        if found.is_empty() {
            Ok(())
        } else {
            Err(Rejected::Conflict {
                problem: format!(
                    "namespace {name} cannot be created, because names that begin with {name}_ are \
                     in use: {}; remove them, or choose another name",
                    format_list(&found)
                ),
            })
        }
    }

    /// Returns whether a new namespace may take a volume over: it has no data, or it was bound in log
    /// entries that a restore has lost, together with its namespace.
    fn may_join_namespace(&self, volume: &str) -> bool {
        let is_from_lost_entries =
            |node| self.recovered_at.is_some() && self.copy_record(volume, node).is_some();
        self.supports(Feature::VolumeRecords)
            && self.volume_binding(volume).is_none()
            && self.volume_copies(volume).all(is_from_lost_entries)
    }

    /// Describes the objects that belong to a namespace, or would if it existed. Of the volumes, it takes
    /// only those for which `counts_volume` holds.
    fn objects_with_prefix(
        &self,
        namespace: &str,
        counts_volume: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        let mut found = Vec::new();
        let mut add = |kind: &str, names: &mut dyn Iterator<Item = &str>| {
            let own = names.filter(|name| has_prefix(name, namespace));
            found.extend(own.map(|name| format!("{kind} {name}")));
        };
        add("service", &mut self.services().map(|it| it.name()));
        let mut departed = self.departed.values().map(|it| it.name());
        add("the stopping tasks of service", &mut departed);
        let mut selectors = self.selector_services().map(|it| it.name());
        add("selector service", &mut selectors);
        let mut policies = self.network_policies().map(|it| it.name());
        add("network policy", &mut policies);
        add("network", &mut self.networks().map(|it| it.name()));
        add("network", &mut self.local_networks().map(|it| it.name()));
        add("secret", &mut self.secrets.names.keys().map(|it| &**it));
        add("config", &mut self.configs.names.keys().map(|it| &**it));
        add(
            "volume",
            &mut self
                .volume_names()
                .into_iter()
                .filter(|it| has_prefix(it, namespace) && counts_volume(it)),
        );
        // The services of the other stacks are listed already.
        let stacks = self.stack_histories().map(|it| it.stack.as_str());
        let stacks = stacks.filter(|stack| {
            has_prefix(&format!("{stack}_"), namespace)
                && self.stack_services(stack).next().is_none()
        });
        found.extend(stacks.map(|stack| format!("stack {stack}")));
        found
    }

    /// Returns the names, of objects that need not exist yet, that a service uses or would use after
    /// an automatic rollback.
    pub(super) fn referenced_names(&self, service: &Service) -> Vec<String> {
        let may_roll_back = service.rollout.as_ref().is_some_and(Rollout::is_update);
        let previous = service.previous.as_ref().filter(|_| may_roll_back);
        let mut specs: Vec<&ServiceSpec> = self.specs_in_use(service);
        specs.extend(previous.map(|it| &*it.spec));
        let mut names = Vec::new();
        for spec in specs {
            names.extend(self.planned_volumes(service.id, spec));
            names.extend(spec.named_volumes().map(|it| it.source.clone()));
            names.extend(
                spec.value_refs()
                    .filter(|it| !it.kubernetes)
                    .map(|it| it.name.clone()),
            );
            let dependencies = spec.swarmr.iter().flat_map(|it| &it.depends_on);
            names.extend(dependencies.map(|it| it.service.clone()));
            let routes = self.effective_routes(spec);
            let secrets = routes.iter().flat_map(HttpRoute::secrets);
            names.extend(secrets.map(str::to_owned));
        }
        names
    }

    /// Returns the role to store with `namespaces`: the highest of their roles, or `role` if it holds
    /// cluster-wide.
    pub(super) fn checked_role(
        &self,
        role: ClientRole,
        namespaces: &NamespaceRoles,
    ) -> Result<ClientRole, Rejected> {
        for (name, role) in &namespaces.0 {
            if self.namespace(name).is_none() {
                return Err(not_found(Kind::Namespace, name));
            }
            if *role == ClientRole::Admin {
                return Err(Rejected::Invalid {
                    field: "role".to_owned(),
                    problem: format!(
                        "an admin cannot be limited to namespace {name}: use viewer or operator"
                    ),
                });
            }
        }
        Ok(namespaces.0.values().copied().max().unwrap_or(role))
    }
}

pub(super) fn has_prefix(name: &str, namespace: &str) -> bool {
    prefix_of(name).is_some_and(|prefix| prefix == namespace)
}

pub(super) fn format_list(objects: &[String]) -> String {
    let (first, rest) = objects.split_at(objects.len().min(LISTED_MAX));
    match rest.len() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}
