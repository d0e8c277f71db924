//! Narrows the computation of routes to the Services and Ingresses that a change can affect.
//!
//! Ingresses interact only through their hosts. They are found by the names in their text, which
//! can only find too many.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value;
use swarmr_kube_model::{Kind, k8s};
use swarmr_state::{Document, DocumentKey, State};

use crate::lowering::Lowering;

/// With more texts to search for, parsing all Ingresses is cheaper.
const SEARCHES_MAX: usize = 32;

/// The Services of one namespace whose routes are computed.
pub(super) enum Scope {
    All,
    Services(BTreeSet<String>),
}

impl Scope {
    /// Returns the Services whose routes can depend on these Ingresses.
    pub(super) fn affected_by(state: &State, namespace: &str, ingresses: &[Value]) -> Self {
        let sharing = domains(ingresses).and_then(|domains| {
            let names: BTreeSet<String> = domains.into_iter().map(str::to_owned).collect();
            ingresses_naming(state, namespace, &names)
        });
        sharing.map_or(Self::All, |sharing| {
            Self::Services(sharing.iter().chain(ingresses).flat_map(backends).collect())
        })
    }

    pub(super) fn services<'a>(
        &self,
        lowering: &mut Lowering<'a>,
        namespace: &str,
    ) -> Vec<&'a Arc<Document>> {
        let resource = Kind::Service.key();
        let Self::Services(names) = self else {
            return lowering.stored_documents(resource, namespace);
        };
        lowering.guard(resource, namespace);
        let state = lowering.state;
        names
            .iter()
            .filter_map(|name| state.document(&DocumentKey::new(resource, namespace, name)))
            .collect()
    }

    /// Returns the Ingresses that determine the Services' routes, as they are after the write.
    pub(super) fn ingresses(&self, lowering: &mut Lowering<'_>, namespace: &str) -> Vec<Value> {
        match self.host_texts(lowering, namespace) {
            Some(texts) => {
                let stored = search(lowering.state, namespace, &texts);
                lowering.objects_among(Kind::Ingress, namespace, stored)
            }
            None => lowering.objects(Kind::Ingress, namespace),
        }
    }

    /// Returns texts of which each Ingress that shares a host with the Services contains one.
    fn host_texts(&self, lowering: &Lowering<'_>, namespace: &str) -> Option<BTreeSet<String>> {
        let Self::Services(names) = self else {
            return None;
        };
        let mut ingresses = ingresses_naming(lowering.state, namespace, names)?;
        if lowering.resource.kind == Kind::Ingress {
            ingresses.extend(lowering.object.cloned());
        }
        let mut texts = BTreeSet::new();
        for domain in domains(&ingresses)? {
            texts.insert(domain.to_owned());
            texts.extend(
                domain
                    .split_once('.')
                    .map(|(_, parent)| format!("*.{parent}")),
            );
        }
        (texts.len() <= SEARCHES_MAX).then_some(texts)
    }
}

/// Returns the stored Ingresses that may refer to one of `names`, or `None` if these are too many.
pub(super) fn ingresses_naming(
    state: &State,
    namespace: &str,
    names: &BTreeSet<String>,
) -> Option<Vec<Value>> {
    (names.len() <= SEARCHES_MAX).then(|| {
        let found = search(state, namespace, names);
        found.iter().map(|document| document.json()).collect()
    })
}

fn search<'a>(
    state: &'a State,
    namespace: &str,
    names: &BTreeSet<String>,
) -> Vec<&'a Arc<Document>> {
    let mut found: Vec<&Arc<Document>> = Vec::new();
    for name in names {
        found.extend(state.documents_naming(Kind::Ingress.key(), Some(namespace), name));
    }
    found.sort_by(|a, b| a.key.cmp(&b.key));
    found.dedup_by(|a, b| a.key == b.key);
    found
}

/// Returns the hosts of Ingresses without `*.` and `www.`, or `None` if one serves any host.
fn domains(ingresses: &[Value]) -> Option<BTreeSet<&str>> {
    let mut hosts = Vec::new();
    for ingress in ingresses {
        let spec = k8s::Ingress::new(ingress).spec();
        spec.rules().next()?;
        hosts.extend(spec.rules().map(|rule| rule.host()));
        hosts.extend(spec.tls().flat_map(|tls| tls.hosts()));
    }
    hosts
        .into_iter()
        .map(|host| host.trim_start_matches("*.").trim_start_matches("www."))
        .map(|domain| (!domain.is_empty()).then_some(domain))
        .collect()
}

fn backends(ingress: &Value) -> Vec<String> {
    let spec = k8s::Ingress::new(ingress).spec();
    spec.rules()
        .flat_map(|rule| rule.http().paths())
        .map(|path| path.backend())
        .chain(spec.default_backend().if_set())
        .map(|backend| backend.service().name().to_owned())
        .collect()
}
