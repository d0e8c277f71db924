//! The Services, Ingresses and Helm releases that are reserved together with a workload.

use serde_json::Value;
use swarmr_spec::namespace::qualify;
use swarmr_state::{Document, DocumentChange, DocumentKey, Service};

use crate::rbac::Subject;
use crate::{Denied, Policy};

const SERVICES: &str = "services";
pub(crate) const INGRESSES: &str = "ingresses.networking.k8s.io";

/// Returns whether a document is a Service or an Ingress.
pub fn routes_traffic(key: &DocumentKey) -> bool {
    matches!(key.resource.as_str(), SERVICES | INGRESSES)
}

impl Policy<'_> {
    /// Refuses a change to an admin's Service or Ingress that leads to a reserved workload.
    pub(crate) fn served_workloads(&self, change: &DocumentChange) -> Result<(), Denied> {
        let key = &change.key;
        let stored = self.state.document(key);
        // Once it is deleted, controllers must be able to remove their finalizers.
        let Some(stored) = stored.filter(|stored| {
            routes_traffic(key) && stored.content.by_admin && !stored.content.deleting
        }) else {
            return Ok(());
        };
        let object = stored.json();
        if self.account.is_some() && only_reports_status(stored, &object, change) {
            return Ok(());
        }
        let names = match key.resource.as_str() {
            SERVICES => vec![key.name.as_str()],
            _ => backends(&object),
        };
        let is_served = |service: &Service| {
            names.iter().any(|name| {
                let name = qualify(&key.namespace, name);
                self.state.answers_for(&service.spec, &name)
            })
        };
        self.workloads_in(&key.namespace)
            .filter(|service| is_served(service) && !self.is_account_of(service))
            .try_for_each(|service| self.existing_service(service))
            .map_err(|denied| denied.about(format_args!("an admin created {key} for a workload")))
    }

    /// Refuses a write to the history of a release with an admin's reserved workload. That includes
    /// new revisions, because `helm rollback` applies them with the admin's rights.
    pub(crate) fn helm_release(&self, key: &DocumentKey) -> Result<(), Denied> {
        let Some(release) = release_name(key) else {
            return Ok(());
        };
        let is_in_release = |service: &Service| {
            let workload = service.spec.workload();
            let document = workload.and_then(|workload| self.state.document_by_uid(&workload.uid));
            document.is_some_and(|document| {
                document.content.by_admin
                    && document.json()["metadata"]["annotations"]["meta.helm.sh/release-name"]
                        == release
            })
        };
        self.workloads_in(&key.namespace)
            .filter(|service| is_in_release(service))
            .try_for_each(|service| self.existing_service(service))
            .map_err(|denied| denied.about(format_args!("an admin installed release {release}")))
    }

    fn workloads_in(&self, namespace: &str) -> impl Iterator<Item = &Service> {
        self.state
            .services_in(namespace)
            .map(|service| &**service)
            .filter(|service| service.spec.is_workload())
    }

    /// Returns whether the caller is a workload's own account. A trusted controller's pods have
    /// trusted tokens, so another token of its account does not count.
    fn is_account_of(&self, service: &Service) -> bool {
        let namespace = self.state.namespace_of(service.name());
        service.spec.workload().is_some_and(|workload| {
            let own = Subject::pod_account(namespace, &workload.service_account);
            self.account.and_then(Subject::account) == Some(own)
                && self.service_account(&service.spec).is_ok()
        })
    }
}

/// Ingress controllers and load balancers write the status and finalizers without being trusted.
fn only_reports_status(stored: &Document, object: &Value, change: &DocumentChange) -> bool {
    change.content.as_ref().is_some_and(|content| {
        let new: Value = serde_json::from_slice(content.body.expose()).unwrap_or_default();
        !content.deleting
            && content.owners == stored.content.owners
            && ["/spec", "/metadata/annotations", "/metadata/labels"]
                .iter()
                .all(|field| object.pointer(field) == new.pointer(field))
    })
}

/// Returns the names of the Services that an Ingress forwards to.
fn backends(ingress: &Value) -> Vec<&str> {
    let spec = &ingress["spec"];
    let rules = spec["rules"].as_array().into_iter().flatten();
    rules
        .filter_map(|rule| rule["http"]["paths"].as_array())
        .flatten()
        .map(|path| &path["backend"])
        .chain([&spec["defaultBackend"]])
        .filter_map(|backend| backend["service"]["name"].as_str())
        .collect()
}

/// Returns the Helm release of which a Secret holds a revision.
fn release_name(key: &DocumentKey) -> Option<&str> {
    let (release, _revision) = key
        .name
        .strip_prefix("sh.helm.release.v1.")?
        .rsplit_once(".v")?;
    (key.resource == "secrets").then_some(release)
}
