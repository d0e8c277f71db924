//! Authorization of writes to Kubernetes documents, and of the service accounts of workloads.
//!
//! The Kubernetes API has checked the request's verb. These checks concern what a document means, and
//! run against the state on which the write is conditional.

use serde_json::Value;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{Availability, ServiceSpec, TaskId};
use swarmr_state::objects::document::token_key_document;
use swarmr_state::{DocumentChange, DocumentKey, TaskMetadata};

use crate::allow_list::Verdict;
use crate::rbac::{self, Attributes, Rbac, Subject};
use crate::serving::INGRESSES;
use crate::{Denied, Policy};

/// The fields of roles and bindings that determine rights.
const GRANT_FIELDS: [&str; 4] = ["rules", "aggregationRule", "roleRef", "subjects"];
const TRUST_HINT: &str = "a controller is exempt if an admin has created its workload or token, \
                          its role and its binding; restart pods that the \
                          workload has adopted, with `kubectl rollout restart`";

impl Policy<'_> {
    fn rbac(&self) -> &Rbac {
        self.rbac.get_or_init(|| Rbac::new(self.state))
    }

    fn subject(&self) -> Subject {
        let account = self.account.and_then(Subject::account);
        account.unwrap_or_else(|| self.operator())
    }

    fn operator(&self) -> Subject {
        Subject::Person {
            name: "operator".to_owned(),
            role: ClientRole::Operator,
            namespaces: self.namespaces.cloned().unwrap_or_default(),
        }
    }

    /// Checks that the caller is trusted, or gains nothing from a workload's service account.
    pub(crate) fn service_account(&self, spec: &ServiceSpec) -> Verdict {
        if self.is_trusted || !spec.is_workload() {
            return Ok(());
        }
        let verdict = self
            .rbac()
            .check_workload(self.state, &self.subject(), spec);
        verdict.map_err(|why| match self.account {
            Some(_) => format!("{why} ({TRUST_HINT})"),
            None => why,
        })
    }

    /// Tells an account that a reservation has stopped how it can be trusted.
    fn with_trust_hint(&self, mut denied: Denied) -> Denied {
        if self.account.is_some() && !self.is_trusted && !denied.why.contains(TRUST_HINT) {
            denied.why = format!("{} ({TRUST_HINT})", denied.why);
        }
        denied
    }

    /// Authorizes creating, changing or revoking a lasting token.
    fn token_secret(&self, change: &DocumentChange) -> Verdict {
        let key = &change.key;
        let stored = self.state.document(key).map(|document| &document.content);
        stored
            .into_iter()
            .chain(&change.content)
            .filter_map(|content| content.token_account(key))
            .try_for_each(|account| {
                self.rbac()
                    .check_account(&self.subject(), &key.namespace, &account)
            })
    }

    pub(crate) fn document(&self, change: &DocumentChange) -> Result<(), Denied> {
        let key = &change.key;
        self.document_scope(key)?;
        // Even a change without effects, such as a new owner, can lead to the service's removal.
        if let Some(service) = self.state.document_service(key) {
            self.existing_service(service)
                .map_err(|denied| self.with_trust_hint(denied))?;
        }
        if !self.is_trusted {
            let users = self.state.document_users(key);
            self.file_users(&users, |spec| self.state.uses_document(spec, key))
                .and_then(|()| self.served_workloads(change))
                .and_then(|()| self.helm_release(key))
                .map_err(|denied| self.with_trust_hint(denied))?;
            self.token_secret(change).map_err(Denied::admin_required)?;
        }
        let is_rbac = rbac::RESOURCES.contains(&key.resource.as_str());
        let is_ingress = key.resource == INGRESSES;
        if !is_rbac && !is_ingress {
            return Ok(());
        }
        let stored = self.state.document(key).map(|it| it.json());
        let new = change.content.as_ref().map(|content| {
            serde_json::from_slice::<Value>(content.body.expose()).unwrap_or_default()
        });
        if is_rbac {
            self.grant(key, stored.as_ref(), new.as_ref())
        } else if new.is_some_and(|it| matches_any_host(&it)) {
            // Its routes may be created later, by another caller's write.
            self.cluster_wide("an Ingress without a host")
        } else {
            Ok(())
        }
    }

    fn document_scope(&self, key: &DocumentKey) -> Result<(), Denied> {
        let is_allowed = |subject: &Subject| {
            let plural = key.resource.as_str();
            let (resource, group) = plural.split_once('.').unwrap_or((plural, ""));
            let request = Attributes {
                verb: "update",
                group,
                resource,
                namespace: &key.namespace,
                name: &key.name,
                ..Attributes::default()
            };
            Rbac::role_allows(subject, &request)
        };
        let role = self.namespaces.map(|it| it.role_in(&key.namespace));
        if role.is_some_and(|role| role < Some(ClientRole::Operator)) {
            return Err(Denied {
                needs: ClientRole::Operator,
                why: format!("{key} is outside the namespaces in which you have that role"),
            });
        }
        // A PersistentVolume gives pods access to the nodes, so no binding grants it either.
        if key.resource == "persistentvolumes" {
            return Err(Denied::admin_required(format!("only admins write {key}")));
        }
        // An account's bindings, not a role, determine which resources it writes.
        if *key != token_key_document() && (self.account.is_some() || is_allowed(&self.subject())) {
            Ok(())
        } else {
            Err(Denied::admin_required(format!("only admins write {key}")))
        }
    }

    /// Authorizes a change to a role or a binding.
    fn grant(
        &self,
        key: &DocumentKey,
        stored: Option<&Value>,
        new: Option<&Value>,
    ) -> Result<(), Denied> {
        let rbac = self.rbac();
        let subject = self.subject();
        let check = |object: &Value| {
            let verdict = rbac.check_write(&subject, &key.resource, object);
            verdict.map_err(Denied::admin_required)
        };
        // Otherwise an operator could take an account's rights away, and then control its workloads.
        let is_guarded = !self.is_trusted && !key.namespace.is_empty();
        if is_guarded
            && self
                .state
                .document(key)
                .is_some_and(|document| rbac.confers_trust(document))
        {
            return Err(Denied::admin_required(format!(
                "{key} is reserved for admins: an admin created it, and it lets a controller \
                 change workloads or what they use"
            )));
        }
        let is_effective = |it: &&Value| it.get("roleRef").is_none() || rbac.has_role_of(it);
        if let Some(stored) = stored.filter(|it| is_guarded && is_effective(it))
            && rbac
                .check_write(&self.operator(), &key.resource, stored)
                .is_err()
        {
            check(stored).map_err(|it| it.about(format_args!("{key} is reserved for admins")))?;
        }
        let is_unchanged = |new: &&Value| {
            stored.is_some_and(|stored| GRANT_FIELDS.iter().all(|it| stored.get(it) == new.get(it)))
                && stored.map(|it| &it["metadata"]["labels"]) == Some(&new["metadata"]["labels"])
        };
        new.filter(|it| !is_unchanged(it)).map_or(Ok(()), check)
    }

    /// Authorizes deleting a task, or changing its labels.
    pub(crate) fn task(&self, id: TaskId) -> Result<(), Denied> {
        let task = self.state.task(id);
        let service = task.and_then(|it| self.state.service_or_departed(it.service));
        service.map_or(Ok(()), |service| self.existing_service(service))
    }

    /// Authorizes a change of one pod. With new ephemeral containers, the caller must be allowed to
    /// create a service that has all of the pod's containers, because they share namespaces.
    pub(crate) fn task_metadata(&self, id: TaskId, metadata: &TaskMetadata) -> Result<(), Denied> {
        self.task(id)?;
        let ephemeral = &metadata.ephemeral_containers;
        if ephemeral == self.state.ephemeral_containers(id) {
            return Ok(());
        }
        let spec = self.state.task(id).and_then(|it| self.state.spec_of(it));
        spec.map_or(Ok(()), |it| self.service(&it.with_ephemeral(ephemeral)))
    }

    /// Returns whether the caller could have moved a task anyway, by draining its cordoned node.
    pub(crate) fn may_drain(&self, id: TaskId) -> bool {
        let node = self.state.task(id).and_then(|it| self.state.node(it.node?));
        let is_cordoned = node.is_some_and(|it| it.spec.availability != Availability::Active);
        is_cordoned && self.namespaces.is_none() && self.account.is_none()
    }
}

fn matches_any_host(ingress: &Value) -> bool {
    let rules = ingress["spec"]["rules"].as_array();
    let has_no_host = |rule: &Value| rule["host"].as_str().is_none_or(str::is_empty);
    rules.is_none_or(|it| it.is_empty() || it.iter().any(has_no_host))
}
