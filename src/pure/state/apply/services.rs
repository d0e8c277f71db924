//! Creates, updates and removes services.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::extension::Rebalance;
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::service::Mode;
use swarmr_spec::{NetworkId, ServiceId, ServiceSpec, Timestamp};

use super::{Applied, check_version, jobs, not_found};
use crate::command::Reply;
use crate::objects::job::{Job, completed_by_run};
use crate::objects::meta::Meta;
use crate::objects::registry_auth::RegistryAuths;
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::revision::RevisionCause;
use crate::objects::scaling::Scaling;
use crate::objects::service::{
    Endpoint, Hold, Previous, Rollout, RolloutState, Service, redeploys,
};
use crate::objects::task::DesiredState;
use crate::{Feature, State};

impl State {
    pub(super) fn create_service(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        mut spec: ServiceSpec,
    ) -> Applied {
        // If the ID is known, this is a retry of a request whose reply was lost. The service may
        // have been removed in the meantime, so check the removed services too.
        if let Some(existing) = self.service_or_departed(id) {
            return Ok(Reply::Written {
                version: existing.meta.version,
            });
        }
        // DNS is case-insensitive, so names that differ only in case would collide.
        let differs_in_case = || {
            self.supports(Feature::CaseInsensitiveNames) && self.has_name_ignoring_case(&spec.name)
        };
        if self.service_names.contains_key(&spec.name) || differs_in_case() {
            return Err(Rejected::NameTaken {
                kind: Kind::Service,
                name: spec.name,
            });
        }
        if spec.semantics().has_dns_name {
            self.check_no_selector_named(&spec.name)?;
        }
        self.check_networks(&spec)?;
        self.check_files(&spec)?;
        self.check_dependencies(&spec)?;
        self.check_volumes(id, &spec)?;
        self.check_isolation(id, &spec)?;
        self.check_routes(id, &spec)?;
        self.check_idle_action(id, &spec)?;
        let endpoint = self.allocate_endpoint(id, &spec, &Endpoint::default())?;
        let job = Job::created(&spec, index, at);
        let scaling = Scaling::begun(&mut spec, index);
        let spec = Arc::new(spec);
        self.service_names.insert(spec.name.clone(), id);
        let mut service = Service {
            id,
            meta: Meta::new(index, at),
            specs: std::iter::once((index, spec.clone())).collect(),
            spec,
            spec_version: index,
            spec_written: index,
            previous: None,
            revisions: Vec::new(),
            endpoint,
            rollout: None,
            stopped: false,
            suspended_by: None,
            skipped_version: None,
            started_at: None,
            renewed: 0,
            job,
            rebalance: false,
            logins: RegistryAuths::new(),
            scaling,
        };
        service.record_revision(at, RevisionCause::Created);
        self.put_service(index, service);
        Ok(Reply::Written { version: index })
    }

    pub(super) fn update_service(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        version: u64,
        mut spec: ServiceSpec,
    ) -> Applied {
        let service = self.require_service(id)?.clone();
        check_version(
            Kind::Service,
            service.name(),
            service.current_versions(),
            version,
        )?;
        let unchangeable = |what: &str| Rejected::Unchangeable {
            name: service.name().to_owned(),
            what: what.to_owned(),
        };
        if spec.name != service.spec.name {
            return Err(unchangeable("the name"));
        }
        if std::mem::discriminant::<Mode>(&spec.mode) != std::mem::discriminant(&service.spec.mode)
        {
            return Err(unchangeable("the mode"));
        }
        self.check_networks(&spec)?;
        self.check_files(&spec)?;
        self.check_dependencies(&spec)?;
        self.check_volumes(id, &spec)?;
        self.check_isolation(id, &spec)?;
        self.check_routes(id, &spec)?;
        self.check_idle_action(id, &spec)?;
        let endpoint = self.allocate_endpoint(id, &spec, &service.endpoint)?;
        let scaling = service.rescaled(&mut spec, version, index);
        let joins_network = self.route_network(&service.spec).is_none()
            && self.has_unreachable_tasks(&service, &spec);
        let redeploys = joins_network || redeploys(&service.spec, &spec);
        let resumes = !redeploys && resumes(&service, &spec);
        let mut service = Arc::unwrap_or_clone(service);
        service.record_initial_revision();
        self.record_health(&mut service, at);
        // A lower partition continues the last update, and so keeps its rollback target.
        let continues = !redeploys && self.releases_partition(&service, &spec);
        let keeps_target = spec.semantics().keeps_rollback_target;
        service.previous = previous(&service, &spec, redeploys, continues).filter(|_| keeps_target);
        let rolls = service.job.is_none() && !spec.is_workload_of(WorkloadKind::Pod);
        let old = std::mem::replace(&mut service.spec, Arc::new(spec));
        service.endpoint = endpoint;
        service.scaling = scaling;
        if let Some(rollout) = service.rollout.as_mut().filter(|_| resumes) {
            let (state, message) = if rollout.state.is_rollback() {
                (RolloutState::RollbackStarted, "rollback resumed")
            } else {
                (RolloutState::Updating, "update resumed")
            };
            *rollout = Rollout {
                step: rollout.step,
                restart: rollout.restart,
                ..Rollout::started(state, rollout.target, at, message)
            };
        }
        if !redeploys && self.supports(Feature::RolloutStatusReset) {
            // Clear the status of a finished rollout, as Docker does. Docker's CLI stops waiting as
            // soon as it sees a completed update, even an earlier one.
            service.rollout.take_if(|rollout| !rollout.is_unfinished());
        }
        // The tasks from before a migration was skipped do not count as its run, even with the same spec.
        let ends_skip = redeploys && service.is_skipped();
        if redeploys {
            service.spec_version = index;
        }
        if joins_network || ends_skip {
            service.renewed = index;
        }
        if (redeploys || (continues && service.rollout.is_none())) && rolls {
            let target = service.spec_version;
            let update = Rollout::started(RolloutState::Updating, target, at, "update in progress");
            service.rollout =
                Some(update.follows(service.rollout.as_ref().filter(|_| keeps_target)));
        }
        let completed = completed_by_run(self.tasks_of(id));
        jobs::apply_spec_change(&mut service, &old, redeploys, &completed, at);
        service
            .specs
            .insert(service.spec_version, service.spec.clone());
        service.record_revision(at, RevisionCause::Updated);
        service.meta.write(index, at);
        service.spec_written = index;
        self.put_service(index, service);
        self.drop_unused_specs(id);
        Ok(Reply::Written { version: index })
    }

    /// Returns whether `new` lowers an ordered service's partition below a slot that it held back.
    fn releases_partition(&self, service: &Service, new: &ServiceSpec) -> bool {
        let partition = |spec: &ServiceSpec| spec.ordered().map_or(0, |it| it.partition);
        partition(new) < partition(&service.spec)
            && self.tasks_of(service.id).any(|task| {
                task.is_wanted()
                    && task.spec_version != service.spec_version
                    && task.slot.number() > Some(partition(new))
            })
    }

    pub(super) fn remove_service(&mut self, index: u64, at: Timestamp, id: ServiceId) -> Applied {
        let service = self.require_service(id)?.clone();
        self.before_service_changes(at, &service, None);
        self.services.remove(&id);
        self.service_names.remove(&service.spec.name);
        self.forget_removed_stack(&service.spec.labels);
        if let Some(stack) = service.spec.stack() {
            self.retire_snapshots(index, at, stack);
        }
        self.index_service(id, Some(&service));
        self.anti_affinity_services.remove(&id);
        self.index_dependencies(id, Some(&service.spec));
        self.index_balance(id);
        let dependents: Vec<ServiceId> = self.dependents_of(service.name()).collect();
        for dependent in dependents {
            self.touched.service(dependent, index);
        }
        self.affinity_services.remove(&id);
        for (network, address) in &service.endpoint.virtual_addresses {
            self.release_virtual_address(*network, *address, &service.spec);
        }
        self.release_inherited(service.endpoint.inherited_addresses.iter().copied());
        let tasks: Vec<_> = self.tasks_of(id).map(|task| task.id).collect();
        for task in tasks {
            let never_ran = self.tasks.get(task).is_some_and(|task| task.node.is_none());
            if never_ran {
                self.delete_task(index, task);
            } else {
                self.change_task(index, at, task, |task| task.desired = DesiredState::Remove);
            }
        }
        let mut networks = self.service_networks(&service);
        networks.extend(self.host_pod_network(&service.spec));
        self.settle_gateways(&networks);
        self.touch_waiting(index);
        if self.tasks_of(id).next().is_none() {
            self.touched.forget(id, index);
        } else {
            self.departed.insert(id, service);
            self.index_file_follower(id);
            self.touched.service(id, index);
        }
        Ok(Reply::Done)
    }

    pub(super) fn require_service(&self, id: ServiceId) -> Result<&Arc<Service>, Rejected> {
        let service = self.services.get(&id);
        service.ok_or_else(|| not_found(Kind::Service, &id))
    }

    /// Starts or ends the rebalancing of a service's tasks.
    pub(super) fn set_rebalance(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        on: bool,
    ) -> Applied {
        let service = self
            .services
            .get_mut(&id)
            .ok_or_else(|| not_found(Kind::Service, &id))?;
        let service = Arc::make_mut(service);
        service.rebalance = on;
        service.meta.write(index, at);
        self.index_balance(id);
        self.touched.service(id, index);
        Ok(Reply::Written { version: index })
    }

    pub(crate) fn put_service(&mut self, index: u64, service: Service) {
        let id = service.id;
        let mut networks = self.service_networks(&service);
        if let Some(previous) = self.services.get(&id) {
            networks.extend(self.service_networks(previous));
        }
        if service.keeps_apart() {
            self.anti_affinity_services.insert(id);
        } else {
            self.anti_affinity_services.remove(&id);
        }
        if service.keeps_near() {
            self.affinity_services.insert(id);
        } else {
            self.affinity_services.remove(&id);
        }
        let service = Arc::new(service);
        if let Some(stored) = self.services.get(&id).cloned() {
            self.before_service_changes(service.meta.updated_at, &stored, Some(&service));
        }
        let previous = self.services.insert(id, service.clone());
        if let Some(relabelled) = previous
            .as_ref()
            .filter(|it| it.spec.stack() != service.spec.stack())
        {
            self.forget_removed_stack(&relabelled.spec.labels);
        }
        self.index_service(id, previous.as_deref());
        self.index_balance(id);
        self.index_dependencies(id, previous.as_ref().map(|previous| previous.spec.as_ref()));
        let specs = previous.iter().chain([&service]).map(|it| &*it.spec);
        networks.extend(specs.filter_map(|it| self.host_pod_network(it)));
        self.settle_gateways(&networks);
        self.reconcile_bindings(
            index,
            self.clock,
            id,
            previous.as_ref().map(|it| it.spec.as_ref()),
        );
        if self.affects_waiting_tasks(previous.as_deref(), &service) {
            self.touch_waiting(index);
        }
        self.touched.service(id, index);
    }

    /// Returns whether writing `service` can unblock other services' tasks, or change the reason why
    /// they wait. Otherwise each write would reconcile every service with pending tasks.
    fn affects_waiting_tasks(&self, previous: Option<&Service>, service: &Service) -> bool {
        let networks = self.networks_of(&service.spec);
        let changes_endpoint = match previous {
            Some(previous) => {
                previous.endpoint != service.endpoint
                    || self.networks_of(&previous.spec) != networks
            }
            None => !service.endpoint.ports.is_empty(),
        };
        // A task needs up to two addresses: its own, and a gateway for its node.
        let is_exhausted = |id: &NetworkId| self.network(*id).is_some_and(|it| it.free() < 2);
        let has_affinity_rules = !self.anti_affinity_services.is_empty()
            || !self.affinity_services.is_empty()
            || previous.is_some_and(Service::keeps_apart);
        changes_endpoint
            || networks.iter().any(is_exhausted)
            || has_affinity_rules
            || service.spec.has_named_volumes()
            || previous.is_some_and(|it| it.spec.has_named_volumes())
    }

    /// Updates the index of services whose tasks are rebalanced, either on request or
    /// automatically.
    pub(crate) fn index_balance(&mut self, id: ServiceId) {
        let is_rebalanced = self.services.get(&id).is_some_and(|service| {
            let extension = service.spec.swarmr.as_ref();
            service.rebalance || extension.is_some_and(|it| it.rebalance == Some(Rebalance::Auto))
        });
        if is_rebalanced {
            self.balanced.insert(id);
        } else {
            self.balanced.remove(&id);
        }
    }

    /// Deletes the service's old spec versions that no task or active job run uses any more. The
    /// rollback target is stored separately and is not affected.
    pub(crate) fn drop_unused_specs(&mut self, id: ServiceId) {
        let mut used: BTreeSet<u64> = self.tasks_of(id).map(|task| task.spec_version).collect();
        let job = self
            .services
            .get(&id)
            .and_then(|service| service.job.as_ref());
        used.extend(
            job.into_iter()
                .flat_map(Job::live_runs)
                .map(|run| run.spec_version),
        );
        if let Some(service) = self.services.get_mut(&id) {
            let current = service.spec_version;
            if service
                .specs
                .keys()
                .any(|version| *version != current && !used.contains(version))
            {
                Arc::make_mut(service)
                    .specs
                    .retain(|version, _| *version == current || used.contains(version));
                self.index_file_follower(id);
            }
        }
    }
}

/// Returns whether an update resumes a paused rollout, which it does by changing the update or
/// rollback policy.
fn resumes(service: &Service, new: &ServiceSpec) -> bool {
    // A rollout that a user paused must be resumed explicitly.
    let paused = service
        .rollout
        .as_ref()
        .is_some_and(|rollout| rollout.state.is_paused() && rollout.hold != Some(Hold::User));
    paused
        && (service.spec.update_config != new.update_config
            || service.spec.rollback_config != new.rollback_config
            || service.spec.update_policy() != new.update_policy()
            || service.spec.rollback_policy() != new.rollback_policy())
}

/// Returns the rollback target after an update. While a rollout is unfinished, an update that only
/// changes the scale, labels or policies must not make the half-deployed spec the target. The
/// previous target is kept instead, with the new scale.
fn previous(
    service: &Service,
    new: &ServiceSpec,
    redeploys: bool,
    continues: bool,
) -> Option<Previous> {
    let unfinished = continues || service.rollout.as_ref().is_some_and(Rollout::is_unfinished);
    if redeploys || !unfinished {
        return Some(Previous {
            spec: service.spec.clone(),
            spec_version: service.spec_version,
        });
    }
    service.previous.clone().map(|mut previous| {
        Arc::make_mut(&mut previous.spec).mode = new.mode.clone();
        previous
    })
}
