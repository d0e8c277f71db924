//! Namespaces. An object's name determines its namespace, so no object stores one.

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};
use swarmr_spec::ServiceId;
use swarmr_spec::kubernetes::{hash, uid};
use swarmr_spec::namespace::{DEFAULT, NAME_LABEL, NamespaceSpec};
use swarmr_spec::nullable::is_default;

use super::meta::Meta;
use crate::State;

/// One namespace, identified by its name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Namespace {
    pub meta: Meta,
    pub spec: NamespaceSpec,
    /// The log index of its creation, which distinguishes it from earlier namespaces of this name.
    /// 0 for `default`, and if it was created below format level 4.
    #[serde(default, skip_serializing_if = "is_default")]
    pub incarnation: u64,
}

/// The `default` namespace until it is first written.
static UNSTORED_DEFAULT: LazyLock<Arc<Namespace>> = LazyLock::new(|| {
    Arc::new(Namespace {
        meta: Meta::default(),
        incarnation: 0,
        spec: NamespaceSpec {
            name: DEFAULT.to_owned(),
            ..NamespaceSpec::default()
        },
    })
});

impl Namespace {
    pub fn name(&self) -> &str {
        &self.spec.name
    }

    /// Returns a label, including the implied one that holds the namespace's name.
    pub fn label(&self, key: &str) -> Option<&str> {
        if key == NAME_LABEL {
            Some(self.name())
        } else {
            self.spec.labels.get(key).map(String::as_str)
        }
    }
}

impl State {
    /// Returns whether any namespace is stored. If not, everything is in `default` and has no quota.
    pub fn has_namespaces(&self) -> bool {
        !self.namespaces.is_empty() || !self.hidden_namespaces.is_empty()
    }

    pub fn namespace(&self, name: &str) -> Option<&Arc<Namespace>> {
        let stored = self.namespaces.get(name);
        stored.or_else(|| self.unstored_default().filter(|_| name == DEFAULT))
    }

    /// Returns the UID of an object of a Kubernetes resource that exists because `namespace` does.
    pub fn implied_uid(&self, resource: &str, namespace: &Namespace) -> String {
        let cluster = self
            .cluster()
            .map(|it| it.id.to_string())
            .unwrap_or_default();
        let incarnation = namespace.incarnation.to_string();
        let mut parts = vec![cluster.as_str(), resource, namespace.name()];
        if namespace.incarnation != 0 {
            parts.push(&incarnation);
        }
        uid(hash(&parts))
    }

    /// Returns all namespaces including `default`, ordered by name.
    pub fn namespaces(&self) -> impl Iterator<Item = &Arc<Namespace>> {
        let before = self.namespaces.values().filter(|it| it.name() < DEFAULT);
        let rest = self.namespaces.values().filter(|it| it.name() >= DEFAULT);
        before.chain(self.unstored_default()).chain(rest)
    }

    /// Returns whether a namespace that `old` lacks has taken over objects of `default`.
    pub fn has_adopted_since(&self, old: &Self) -> bool {
        self.changed_namespaces(old).any(|(before, after)| {
            after.is_some_and(|after| {
                after.spec.adopt
                    && before.is_none_or(|before| before.incarnation != after.incarnation)
            })
        })
    }

    fn unstored_default(&self) -> Option<&Arc<Namespace>> {
        let is_absent =
            self.namespaces.contains_key(DEFAULT) || self.hidden_namespaces.contains(DEFAULT);
        (!is_absent).then(|| &*UNSTORED_DEFAULT)
    }

    /// Returns the namespace of the object with this name, whether or not that object exists.
    pub fn namespace_of(&self, object_name: &str) -> &str {
        if !self.has_namespaces() {
            return DEFAULT;
        }
        let Some(prefix) = prefix_of(object_name) else {
            return DEFAULT;
        };
        if let Some(namespace) = self.namespaces.get(&*prefix) {
            return namespace.name();
        }
        let hidden = self.hidden_namespaces.get_next(&*prefix);
        hidden.filter(|it| **it == prefix).map_or(DEFAULT, |it| it)
    }

    /// Returns the namespace of a service, even if it has been removed and only its tasks remain.
    pub fn namespace_of_service(&self, id: ServiceId) -> &str {
        if !self.has_namespaces() {
            return DEFAULT;
        }
        let service = self.service_or_departed(id);
        service.map_or(DEFAULT, |service| self.namespace_of(service.name()))
    }

    /// Returns the namespace of an object as assignments write it: empty for `default`.
    pub(crate) fn assigned_namespace(&self, object_name: &str) -> String {
        match self.namespace_of(object_name) {
            DEFAULT => String::new(),
            name => name.to_owned(),
        }
    }
}

/// Returns the namespace to which an object with this name belongs if that namespace exists.
pub(crate) fn prefix_of(object_name: &str) -> Option<Cow<'_, str>> {
    let (prefix, _) = object_name.split_once('_')?;
    Some(if prefix.bytes().any(|it| it.is_ascii_uppercase()) {
        prefix.to_ascii_lowercase().into()
    } else {
        prefix.into()
    })
}
