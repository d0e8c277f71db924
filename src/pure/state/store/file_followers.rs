//! The index of the services whose tasks need their secrets and configs for as long as they live,
//! so that other clusters never look for such tasks.

use std::sync::Arc;

use swarmr_spec::file::{FileId, FileKind};
use swarmr_spec::{ServiceId, ServiceSpec};

use super::document_users::DocumentUsers;
use crate::State;
use crate::objects::service::Service;

/// Returns whether a task creates containers or rewrites files after it has started.
pub(crate) fn follows_files(spec: &ServiceSpec) -> bool {
    spec.needs_sandbox() || spec.value_refs().next().is_some()
}

/// Returns whether a variable or a directory of `spec` refers to a secret or config by name.
pub(crate) fn references_file_by_name(spec: &ServiceSpec, kind: FileKind, name: &str) -> bool {
    spec.value_refs()
        .any(|it| !it.kubernetes && it.kind == kind && it.name == name)
}

impl State {
    /// Returns the newest version of the secret or config with this name.
    pub fn file_named(&self, kind: FileKind, name: &str) -> Option<FileId> {
        match kind {
            FileKind::Secret => self.secrets.names.get(name).copied().map(FileId::Secret),
            FileKind::Config => self.configs.names.get(name).copied().map(FileId::Config),
        }
    }

    /// Returns whether a service's current spec, or that of one of its tasks, refers to a secret or
    /// config by name.
    pub(crate) fn is_file_followed(&self, kind: FileKind, name: &str) -> bool {
        let ids = self.name_followers.iter();
        let services = ids.filter_map(|id| self.service_or_departed(*id));
        let mut specs = services.flat_map(|service| service.specs.values());
        specs.any(|spec| references_file_by_name(spec, kind, name))
    }

    /// Updates the index after the stored specs of a service changed, or the service was deleted.
    pub(crate) fn index_file_follower(&mut self, id: ServiceId) {
        self.index_document_users(id);
        self.index_service_keys(id);
        if self
            .service_or_departed(id)
            .is_some_and(|it| is_file_follower(it))
        {
            self.file_followers.insert(id);
        } else {
            self.file_followers.remove(&id);
        }
        if self
            .service_or_departed(id)
            .is_some_and(|service| is_name_follower(service))
        {
            self.name_followers.insert(id);
        } else {
            self.name_followers.remove(&id);
        }
    }

    pub(crate) fn rebuild_file_followers(&mut self) {
        let followers = self
            .services_and_departed()
            .filter(|it| is_file_follower(it));
        self.file_followers = followers.map(|it| it.id).collect();
        self.document_users = DocumentUsers::default();
        self.name_followers.clear();
        for id in self.file_followers.clone() {
            self.index_file_follower(id);
        }
    }

    /// Returns the services of Kubernetes workloads, including removed ones that still have tasks.
    pub(crate) fn workload_services(&self) -> impl Iterator<Item = &Arc<Service>> {
        let services = self
            .file_followers
            .iter()
            .filter_map(|id| self.service_or_departed(*id));
        services.filter(|it| it.spec.is_workload())
    }
}

fn is_file_follower(service: &Service) -> bool {
    service.specs.values().any(|spec| follows_files(spec))
}

fn is_name_follower(service: &Service) -> bool {
    let mut references = service.specs.values().flat_map(|spec| spec.value_refs());
    references.any(|reference| !reference.kubernetes)
}
