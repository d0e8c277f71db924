//! Creates the cluster and updates its settings.

use std::sync::Arc;

use swarmr_spec::entry_point::EntryPoint;
use swarmr_spec::{ClusterSpec, NetworkSpec, Timestamp, UnlockKey};

use super::{Applied, check_version};
use crate::command::{InitCluster, Reply};
use crate::objects::clock::ClockAdjustment;
use crate::objects::cluster::{Cluster, JoinTokens};
use crate::objects::meta::Meta;
use crate::objects::rejected::{Kind, Rejected};
use crate::{Feature, State};

impl State {
    pub fn init_cluster(&mut self, index: u64, at: Timestamp, init: InitCluster) -> Applied {
        if self.cluster.is_some() {
            return Err(Rejected::ClusterExists);
        }
        let entry_point = init.spec.entry_point().clone();
        self.cluster = Some(Arc::new(Cluster {
            id: init.id,
            meta: Meta::new(index, at),
            spec: init.spec,
            authority: init.authority,
            join_tokens: init.join_tokens,
            unlock_key: init.unlock_key,
            address_pools: init.address_pools,
            subnet_prefix: init.subnet_prefix,
            data_path_port: init.data_path_port,
            seed: init.seed,
            former_managers: Vec::new(),
            certificates_since: 0,
            rotation: None,
            former: None,
            lost_before: 0,
            revoked: Vec::new(),
            tokens: Vec::new(),
            level: init.first_node.description.level(),
            clock: ClockAdjustment::default(),
        }));
        let node = init.first_node.id;
        self.add_node(index, at, init.first_node)?;
        self.set_member(index, at, node, Some(init.first_raft_id))?;
        let ingress = NetworkSpec {
            name: "ingress".to_owned(),
            ingress: true,
            // Clients of a published port may connect over IPv4 or IPv6.
            enable_ipv6: true,
            ..NetworkSpec::default()
        };
        let created = self.create_network(index, at, init.ingress, ingress)?;
        // No service exists yet, so the readiness port is free.
        let unchecked = EntryPoint {
            ready_port: entry_point.ready_port,
            ..EntryPoint::default()
        };
        self.check_entry_point(&unchecked, &entry_point)?;
        Ok(created)
    }

    pub(super) fn update_cluster(
        &mut self,
        index: u64,
        at: Timestamp,
        version: u64,
        spec: ClusterSpec,
        (worker_token, manager_token): (Option<String>, Option<String>),
        unlock_key: Option<UnlockKey>,
    ) -> Applied {
        let stored = self.cluster().ok_or(Rejected::NoCluster)?;
        let current = stored.meta.version;
        check_version(Kind::Cluster, "default", current..=current, version)?;
        self.check_routing_settings(&spec)?;
        self.check_entry_point(stored.spec.entry_point(), spec.entry_point())?;
        let cluster = Arc::make_mut(self.cluster.as_mut().ok_or(Rejected::NoCluster)?);
        let lifetime = cluster.certificate_life();
        if cluster.spec.denies_task_host_access() != spec.denies_task_host_access()
            || cluster.spec.volume_retention() != spec.volume_retention()
            || cluster.spec.default_log_driver() != spec.default_log_driver()
            || cluster.spec.entry_point() != spec.entry_point()
            || cluster.spec.routing() != spec.routing()
            || cluster.spec.kubernetes_api() != spec.kubernetes_api()
        {
            self.touched.mark_all_assignments(index);
        }
        cluster.spec = spec;
        if cluster.certificate_life() != lifetime
            && cluster.level.supports(Feature::CertificateLogIndexes)
        {
            cluster.certificates_since = index;
            self.touched.mark_all_assignments(index);
        }
        cluster.join_tokens = JoinTokens {
            worker: worker_token.unwrap_or_else(|| cluster.join_tokens.worker.clone()),
            manager: manager_token.unwrap_or_else(|| cluster.join_tokens.manager.clone()),
        };
        cluster.unlock_key = if cluster.spec.locks_managers() {
            unlock_key.or_else(|| cluster.unlock_key.take())
        } else {
            None
        };
        cluster.meta.write(index, at);
        Ok(Reply::Written { version: index })
    }
}
