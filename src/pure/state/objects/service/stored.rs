//! The snapshot format of a service. Each distinct spec is stored once, because the history, the
//! tasks and the rollback target usually refer to the same few specs.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::{ServiceId, ServiceSpec, Timestamp};

use super::{Endpoint, Previous, Rollout, Service};
use crate::objects::job::Job;
use crate::objects::meta::Meta;
use crate::objects::registry_auth::RegistryAuths;
use crate::objects::revision::{Revision, RevisionCause};
use crate::objects::scaling::Scaling;

/// An index into `Stored::table`.
type SpecIndex = usize;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Stored {
    id: ServiceId,
    meta: Meta,
    /// The distinct specs, in order of first use.
    #[serde(default)]
    table: Vec<Arc<ServiceSpec>>,
    #[serde(default)]
    current: SpecIndex,
    spec_version: u64,
    /// 0 in snapshots written by older releases.
    #[serde(default)]
    spec_written: u64,
    #[serde(default)]
    before: Option<(SpecIndex, u64)>,
    #[serde(default)]
    by_version: BTreeMap<u64, SpecIndex>,
    #[serde(default)]
    history: Vec<StoredRevision>,
    endpoint: Endpoint,
    rollout: Option<Rollout>,
    #[serde(default)]
    stopped: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    suspended_by: Option<swarmr_spec::NodeId>,
    #[serde(default)]
    started_at: Option<Timestamp>,
    #[serde(default)]
    renewed: u64,
    #[serde(default)]
    job: Option<Job>,
    #[serde(default)]
    rebalance: bool,
    #[serde(default)]
    logins: RegistryAuths,
    #[serde(default, skip_serializing_if = "is_default")]
    scaling: Scaling,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    skipped_version: Option<u64>,
    /// This field and the following ones occur only in snapshots of older releases, which store
    /// whole specs instead of indexes into `table`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    spec: Option<Arc<ServiceSpec>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    previous: Option<Previous>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    specs: BTreeMap<u64, Arc<ServiceSpec>>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct StoredRevision {
    number: u64,
    at: Timestamp,
    cause: RevisionCause,
    spec: SpecIndex,
    spec_version: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    was_healthy: bool,
}

impl From<Service> for Stored {
    fn from(service: Service) -> Self {
        let mut table = Vec::new();
        let current = intern_spec(&mut table, &service.spec);
        let before = service.previous.map(|previous| {
            (
                intern_spec(&mut table, &previous.spec),
                previous.spec_version,
            )
        });
        let by_version = service
            .specs
            .iter()
            .map(|(version, spec)| (*version, intern_spec(&mut table, spec)))
            .collect();
        let history = service
            .revisions
            .iter()
            .map(|revision| StoredRevision {
                number: revision.number,
                at: revision.at,
                cause: revision.cause,
                spec: intern_spec(&mut table, &revision.spec),
                spec_version: revision.spec_version,
                was_healthy: revision.was_healthy,
            })
            .collect();
        Self {
            id: service.id,
            meta: service.meta,
            table,
            current,
            spec_version: service.spec_version,
            spec_written: service.spec_written,
            before,
            by_version,
            history,
            endpoint: service.endpoint,
            rollout: service.rollout,
            stopped: service.stopped,
            suspended_by: service.suspended_by,
            started_at: service.started_at,
            renewed: service.renewed,
            job: service.job,
            rebalance: service.rebalance,
            logins: service.logins,
            scaling: service.scaling,
            skipped_version: service.skipped_version,
            spec: None,
            previous: None,
            specs: BTreeMap::new(),
        }
    }
}

impl TryFrom<Stored> for Service {
    type Error = String;

    fn try_from(stored: Stored) -> Result<Self, String> {
        let at = |index: SpecIndex| {
            stored
                .table
                .get(index)
                .cloned()
                .ok_or_else(|| format!("a service refers to spec {index}, which is missing"))
        };
        let spec = match stored.spec {
            Some(spec) => spec,
            None => at(stored.current)?,
        };
        let previous = match stored.before {
            Some((index, spec_version)) => Some(Previous {
                spec: at(index)?,
                spec_version,
            }),
            None => stored.previous,
        };
        let mut specs = stored.specs;
        for (version, index) in stored.by_version {
            specs.insert(version, at(index)?);
        }
        let revisions = stored
            .history
            .into_iter()
            .map(|revision| {
                Ok(Revision {
                    number: revision.number,
                    at: revision.at,
                    cause: revision.cause,
                    spec: at(revision.spec)?,
                    spec_version: revision.spec_version,
                    was_healthy: revision.was_healthy,
                })
            })
            .collect::<Result<_, String>>()?;
        let spec_written = match stored.spec_written {
            0 => stored.meta.version,
            written => written,
        };
        Ok(Self {
            id: stored.id,
            meta: stored.meta,
            spec,
            spec_version: stored.spec_version,
            spec_written,
            previous,
            specs,
            revisions,
            endpoint: stored.endpoint,
            rollout: stored.rollout,
            stopped: stored.stopped,
            suspended_by: stored.suspended_by,
            started_at: stored.started_at,
            renewed: stored.renewed,
            job: stored.job,
            rebalance: stored.rebalance,
            logins: stored.logins,
            scaling: stored.scaling,
            skipped_version: stored.skipped_version,
        })
    }
}

fn intern_spec(table: &mut Vec<Arc<ServiceSpec>>, spec: &Arc<ServiceSpec>) -> SpecIndex {
    let known = table
        .iter()
        .position(|known| Arc::ptr_eq(known, spec) || known == spec);
    known.unwrap_or_else(|| {
        table.push(spec.clone());
        table.len() - 1
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::codec;

    fn spec(image: &str) -> Arc<ServiceSpec> {
        let mut spec = ServiceSpec::default();
        spec.task_template.container_spec.image = image.to_owned();
        Arc::new(spec)
    }

    fn service() -> Service {
        let one = spec("web:1");
        let two = spec("web:2");
        let revision = |number, spec: &Arc<ServiceSpec>| Revision {
            was_healthy: true,
            number,
            at: Timestamp(1),
            cause: RevisionCause::Updated,
            spec: spec.clone(),
            spec_version: number,
        };
        Service {
            id: ServiceId::from_bits(7),
            meta: Meta::new(9, Timestamp(1)),
            spec_version: 2,
            spec_written: 4,
            previous: Some(Previous {
                spec: one.clone(),
                spec_version: 1,
            }),
            specs: [(1, one.clone()), (2, two.clone())].into(),
            // Equal, though not the same allocation.
            revisions: vec![revision(1, &spec("web:1")), revision(2, &two)],
            spec: two,
            endpoint: Endpoint::default(),
            rollout: None,
            stopped: true,
            suspended_by: None,
            skipped_version: None,
            started_at: None,
            renewed: 0,
            rebalance: true,
            logins: RegistryAuths::new(),
            scaling: Scaling::default(),
            job: Some(Job {
                iteration: 3,
                ..Job::default()
            }),
        }
    }

    #[test]
    fn each_spec_is_stored_once_and_shared_again() {
        let service = service();
        assert_eq!(Stored::from(service.clone()).table.len(), 2);
        let bytes = codec::encode(&service).unwrap();
        let read: Service = codec::decode(&bytes).unwrap();
        assert_eq!(read, service);
        let last = read.revisions.last().unwrap();
        assert!(Arc::ptr_eq(&read.spec, &last.spec));
        assert!(Arc::ptr_eq(&read.specs[&1], &read.revisions[0].spec));
    }

    #[test]
    fn snapshots_from_before_revisions_are_read() {
        #[derive(Serialize)]
        struct Old {
            id: ServiceId,
            meta: Meta,
            spec: Arc<ServiceSpec>,
            spec_version: u64,
            previous: Option<Previous>,
            specs: BTreeMap<u64, Arc<ServiceSpec>>,
            endpoint: Endpoint,
            rollout: Option<Rollout>,
        }
        let current = service();
        let bytes = codec::encode(&Old {
            id: current.id,
            meta: current.meta,
            spec: current.spec.clone(),
            spec_version: current.spec_version,
            previous: current.previous.clone(),
            specs: current.specs.clone(),
            endpoint: current.endpoint.clone(),
            rollout: None,
        })
        .unwrap();
        let read: Service = codec::decode(&bytes).unwrap();
        let expected = Service {
            spec_written: current.meta.version,
            revisions: Vec::new(),
            stopped: false,
            suspended_by: None,
            skipped_version: None,
            rebalance: false,
            logins: RegistryAuths::new(),
            scaling: Scaling::default(),
            job: None,
            ..current
        };
        assert_eq!(read, expected);
    }
}
