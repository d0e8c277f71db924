//! The services and roles on which the authorization of a write to Kubernetes documents depends.

use std::sync::Arc;

use swarmr_spec::ServiceSpec;
use swarmr_spec::file::FileKind;
use swarmr_spec::kubernetes::claim_volume;

use crate::command::{Op, ServiceChange};
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::service::Service;
use crate::{Document, DocumentKey, State};

const ROLE_BINDINGS: &str = "rolebindings.rbac.authorization.k8s.io";
const BINDINGS: [&str; 2] = [
    ROLE_BINDINGS,
    "clusterrolebindings.rbac.authorization.k8s.io",
];
const ROLES: [&str; 2] = [
    "roles.rbac.authorization.k8s.io",
    "clusterroles.rbac.authorization.k8s.io",
];
/// The resources that a pod template refers to.
const POD_REFERENCED_RESOURCES: [&str; 4] = [
    "configmaps",
    "persistentvolumeclaims",
    "secrets",
    "serviceaccounts",
];

impl State {
    /// Returns the service that was created from a workload's document.
    pub fn document_service(&self, key: &DocumentKey) -> Option<&Arc<Service>> {
        self.service(self.document(key)?.content.service?)
    }

    /// Returns the workloads that use a document, which need not exist, in any of their specs.
    pub fn document_users(&self, key: &DocumentKey) -> Vec<&Arc<Service>> {
        if !POD_REFERENCED_RESOURCES.contains(&key.resource.as_str()) {
            return Vec::new();
        }
        let uses = |service: &&Arc<Service>| {
            service.spec.is_workload() && service.all_specs().any(|it| self.uses_document(it, key))
        };
        self.services().filter(uses).collect()
    }

    /// Returns whether a workload refers to a ConfigMap, Secret, claim or service account.
    pub fn uses_document(&self, spec: &ServiceSpec, key: &DocumentKey) -> bool {
        let workload = spec.workload();
        let Some(workload) = workload.filter(|_| self.namespace_of(&spec.name) == key.namespace)
        else {
            return false;
        };
        let reads = |kind: FileKind| {
            let mut values = spec.value_refs();
            values.any(|it| it.kubernetes && it.kind == kind && it.name == key.name)
        };
        match key.resource.as_str() {
            "configmaps" => reads(FileKind::Config),
            "secrets" => reads(FileKind::Secret) || workload.pull_secrets.contains(&key.name),
            "persistentvolumeclaims" => {
                spec.may_mount_volume(&claim_volume(&key.namespace, &key.name))
            }
            "serviceaccounts" => workload.service_account == key.name,
            _ => false,
        }
    }

    /// Checks that the roles and bindings that `op` was authorized against have not been written after
    /// log index `seen`. `services` are the existing services that it affects.
    ///
    /// Unrelated writes must not fail the condition, because Helm creates all objects of one kind
    /// concurrently. A removal never matters, because it only takes rights away.
    pub(super) fn check_rbac_unchanged(
        &self,
        op: &Op,
        services: &[&Arc<Service>],
        seen: u64,
    ) -> Result<(), Rejected> {
        let new: Option<&ServiceSpec> = match op {
            Op::CreateService { spec, .. } => Some(spec),
            Op::UpdateService { change, .. } => match &**change {
                ServiceChange::Spec(spec) => Some(spec),
                ServiceChange::RollBack => None,
            },
            _ => None,
        };
        let specs = services.iter().map(|it| &*it.spec).chain(new);
        let workloads = specs.filter(|it| it.is_workload());
        let accounts: Vec<&str> = workloads.map(|it| self.namespace_of(&it.name)).collect();
        let changes = match op {
            Op::WriteDocuments(write) => write.changes.as_slice(),
            _ => &[],
        };
        let keys = changes.iter().map(|it| &it.key);
        let bindings = keys.filter(|it| BINDINGS.contains(&it.resource.as_str()));
        let bindings: Vec<&str> = bindings.map(|it| it.namespace.as_str()).collect();
        if accounts.is_empty() && bindings.is_empty() {
            return Ok(());
        }
        let is_relevant = |document: &&Arc<Document>| {
            let namespace = document.key.namespace.as_str();
            let is_in =
                |namespaces: &[&str]| namespace.is_empty() || namespaces.contains(&namespace);
            let is_role = ROLES.contains(&document.key.resource.as_str());
            (is_role && !bindings.is_empty() && is_in(&bindings))
                || (!accounts.is_empty()
                    && (is_in(&accounts) || self.binds_external_subjects(namespace)))
        };
        let resources = ROLES.into_iter().chain(BINDINGS);
        let written = resources.filter(|it| self.documents_written(it) > seen);
        let documents = written.flat_map(|it| self.documents(it, None));
        match documents
            .filter(|it| it.meta.version > seen)
            .find(is_relevant)
        {
            Some(document) => Err(Rejected::ConditionFailed {
                kind: Kind::Document,
                name: document.key.resource.clone(),
            }),
            None => Ok(()),
        }
    }

    /// Returns whether a RoleBinding of a namespace names anything but that namespace's accounts.
    fn binds_external_subjects(&self, namespace: &str) -> bool {
        self.documents(ROLE_BINDINGS, Some(namespace)).any(|it| {
            let binding = it.json();
            let mut subjects = binding["subjects"].as_array().into_iter().flatten();
            subjects.any(|subject| {
                let other = subject["namespace"].as_str().filter(|it| !it.is_empty());
                subject["kind"] != "ServiceAccount" || other.is_some_and(|it| it != namespace)
            })
        })
    }
}
