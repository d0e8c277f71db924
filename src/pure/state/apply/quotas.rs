//! The checks of placements and writes against the quotas of namespaces.

use std::collections::BTreeSet;

use swarmr_spec::namespace::{Quota, QuotaResource};
use swarmr_spec::{ServiceId, ServiceSpec};

use crate::State;
use crate::objects::quota::{NamespaceUsage, QuotaWait};
use crate::objects::rejected::Rejected;

impl State {
    /// Returns the quota that one more task of `spec` would exceed.
    pub fn quota_wait(&self, spec: &ServiceSpec) -> Option<QuotaWait> {
        let namespace = self.namespace_of(&spec.name);
        let quota = self.quota_of(namespace)?;
        let used = self.namespace_usage(namespace);
        let wait = used.exceeded(&NamespaceUsage::of_task(spec), quota)?;
        Some(wait.in_namespace(namespace))
    }

    /// Checks that the namespace of the object `name` has room for `more` of a counted resource.
    pub fn check_quota(
        &self,
        name: &str,
        resource: QuotaResource,
        more: usize,
    ) -> Result<(), Rejected> {
        let namespace = self.namespace_of(name);
        let Some(quota) = self.quota_on(namespace, resource).filter(|_| more > 0) else {
            return Ok(());
        };
        let used = self.quota_used(namespace, resource);
        let needed = i64::try_from(more).unwrap_or(i64::MAX);
        match QuotaWait::of(quota, resource, used, needed) {
            Some(wait) => Err(Rejected::QuotaExceeded(Box::new(
                wait.in_namespace(namespace),
            ))),
            None => Ok(()),
        }
    }

    /// Checks that a volume counts already, or that its namespace has room for it.
    pub fn check_volume_quota(&self, name: &str) -> Result<(), Rejected> {
        let namespace = self.namespace_of(name);
        let is_new = self.quota_on(namespace, QuotaResource::Volumes).is_some()
            && !self.counted_volumes(namespace, None).contains(name);
        self.check_quota(name, QuotaResource::Volumes, is_new.into())
    }

    /// Checks what `spec` adds to the counts. A namespace that is over a lowered quota can still
    /// change its services.
    pub(super) fn check_service_quotas(
        &self,
        id: ServiceId,
        spec: &ServiceSpec,
    ) -> Result<(), Rejected> {
        if !self.has_namespaces() {
            return Ok(());
        }
        let previous = self.service(id);
        self.check_quota(
            &spec.name,
            QuotaResource::Services,
            previous.is_none().into(),
        )?;
        let previous_count = previous.map_or(0, |it| it.spec.ports().len());
        let ports = spec.ports().len().saturating_sub(previous_count);
        self.check_quota(&spec.name, QuotaResource::PublishedPorts, ports)?;

        // An admin's service may mount the volumes of other namespaces than its own.
        let volumes = self.planned_volumes(id, spec);
        let mut seen = BTreeSet::new();
        for volume in &volumes {
            let namespace = self.namespace_of(volume);
            if !seen.insert(namespace) || self.quota_on(namespace, QuotaResource::Volumes).is_none()
            {
                continue;
            }
            let mut after = self.counted_volumes(namespace, Some(id));
            let own = volumes
                .iter()
                .filter(|it| self.namespace_of(it) == namespace);
            after.extend(own.cloned());
            let before = self.counted_volumes(namespace, None).len();
            let more = after.len().saturating_sub(before);
            self.check_quota(volume, QuotaResource::Volumes, more)?;
        }
        Ok(())
    }

    fn quota_of(&self, namespace: &str) -> Option<&Quota> {
        let quota = &self.namespaces.get(namespace)?.spec.quota;
        (*quota != Quota::default()).then_some(quota)
    }

    fn quota_on(&self, namespace: &str, resource: QuotaResource) -> Option<&Quota> {
        self.quota_of(namespace)
            .filter(|quota| quota.limit(resource).is_some())
    }
}
