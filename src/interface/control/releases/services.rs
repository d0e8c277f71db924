//! The services of a release: those that it creates, updates or tries again.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::release_plan::PlannedAction;
use swarmr_compose::compare::{comparable, summarize_changes};
use swarmr_compose::order::{dependencies_first, volume_owners_first};
use swarmr_compose::same;
use swarmr_spec::{RequestId, ServiceId, ServiceSpec, validate};
use swarmr_state::command::{ServiceAction, ServiceChange};
use swarmr_state::judge::convergence::Phase;
use swarmr_state::judge::one_shots::generates_files;
use swarmr_state::objects::migration::{can_complete, runs_once};
use swarmr_state::{Op, RegistryAuth, Service};

use super::Planner;
use crate::references::reference_warnings;
use crate::request::RequestError;
use crate::{admission, volumes};

impl Planner<'_> {
    pub(super) fn plan_services(
        &mut self,
        specs: &mut [ServiceSpec],
        logins: &BTreeMap<String, RegistryAuth>,
    ) -> Result<(), RequestError> {
        self.bridge_network_moves(specs);
        // The scheduler places new services in the order of their IDs.
        volume_owners_first(specs);
        let ids: BTreeSet<ServiceId> = specs
            .iter()
            .map(|_| ServiceId::from_bits(self.api.control.fresh_id()))
            .collect();
        let mut ids: BTreeMap<&str, ServiceId> =
            specs.iter().map(|it| it.name.as_str()).zip(ids).collect();
        // In this order, reversing a dependency passes through no cycle.
        for spec in dependencies_first(specs) {
            let login = logins.get(&spec.name).cloned();
            let is_one_shot = runs_once(spec, specs.iter()) || self.state.has_completed(spec);
            let is_migration = is_one_shot && !generates_files(spec, specs.iter());
            let stored = self
                .state
                .service_named(&spec.name)
                .filter(|it| self.has_label(&it.spec.labels));
            let starts_tasks = match stored {
                Some(service) => self.update_service(service, spec, login, is_migration),
                None => {
                    let id = ids
                        .remove(spec.name.as_str())
                        .unwrap_or_else(|| ServiceId::from_bits(self.api.control.fresh_id()));
                    self.create_service(id, spec, login).map(|()| true)
                }
            }?;
            if starts_tasks && !is_one_shot {
                self.note_unawaited(spec);
            } else if starts_tasks {
                let what = if is_migration && self.skips_migrations {
                    self.note_newer_volumes(spec, specs);
                    "does not run in a rollback"
                } else {
                    "will run once"
                };
                self.preview
                    .notes
                    .push(format!("service {} {what}", spec.name));
            }
        }
        Ok(())
    }

    fn create_service(
        &mut self,
        id: ServiceId,
        spec: &ServiceSpec,
        login: Option<RegistryAuth>,
    ) -> Result<(), RequestError> {
        let spec = Box::new(self.admit(id, spec, None)?);
        self.describe(PlannedAction::Create, "service", &spec.name, "");
        self.effects.push(Op::CreateService { id, spec, login });
        Ok(())
    }

    /// Returns whether the service gets new tasks.
    fn update_service(
        &mut self,
        service: &Service,
        spec: &ServiceSpec,
        login: Option<RegistryAuth>,
        is_migration: bool,
    ) -> Result<bool, RequestError> {
        let name = service.name();
        if service.stopped {
            self.preview.warnings.push(format!(
                "service {name} is stopped: start it with \"swarmr service start {name}\""
            ));
        }
        let (old, mut new) = comparable(spec, &service.spec, &self.network_names);
        self.keep_protection(&old, &mut new);
        if !same(&old, &new) {
            admission::namespaces::apply_defaults(&mut new, self.state)?;
        }
        if same(&old, &new) {
            return Ok(self.retry_if_failed(service, is_migration));
        }
        // Without the field, an update keeps the stored extensions.
        new.swarmr.get_or_insert_default();
        let mut admitted = self.admit(service.id, &new, Some(service))?;
        if admitted == *service.spec {
            return Ok(self.retry_if_failed(service, is_migration));
        }
        self.describe(
            PlannedAction::Update,
            "service",
            name,
            &summarize_changes(&old, &new),
        );
        if self
            .state
            .force_update_for_route_port(service, &mut admitted)
        {
            self.preview.notes.push(format!(
                "service {name} gets new tasks, which must listen on the new port of its route"
            ));
        }

        // An order that admission has filled in is not the user's setting.
        let as_written = ServiceSpec {
            update_config: new.update_config,
            ..admitted.clone()
        };
        if let Some(cause) = self
            .state
            .update_downtime(service, &as_written)
            .filter(|_| !is_migration)
        {
            self.preview.notes.push(format!(
                "service {name} will be unavailable for a moment: it stops first because {cause}"
            ));
        }
        let starts_tasks = service.is_redeployed_by(&admitted);
        self.effects.push(update(service, admitted, login));
        Ok(starts_tasks)
    }

    /// Returns the spec as the service's own endpoints would store it.
    fn admit(
        &mut self,
        id: ServiceId,
        spec: &ServiceSpec,
        stored: Option<&Service>,
    ) -> Result<ServiceSpec, RequestError> {
        // The Compose loader reports these with their lines.
        let known: Vec<String> = validate::warnings(spec)
            .iter()
            .map(ToString::to_string)
            .collect();
        let (mut spec, mut warnings) = self.validator.service(spec, stored.map(|it| &*it.spec))?;
        admission::service::resolve_planned_networks(&mut spec, self.state, &self.new_networks)?;
        admission::namespaces::apply_defaults(&mut spec, self.state)?;
        match stored {
            Some(service) => admission::autoscale::scale_changed(&mut spec, service, true)?,
            None => admission::autoscale::scale_new(&mut spec)?,
        }
        let is_created = |warning: &String| {
            let mut changes = self.preview.changes.iter();
            changes.any(|it| warning.starts_with(&format!("{} {} ", it.kind, it.name)))
        };
        warnings.retain(|it| !known.contains(it));
        warnings.extend(
            reference_warnings(self.state, &spec)
                .into_iter()
                .filter(|it| !is_created(it)),
        );
        warnings.extend(volumes::warnings(self.state, id, &spec));
        self.preview
            .warnings
            .extend(warnings.iter().map(|it| format!("{}: {it}", spec.name)));
        Ok(spec)
    }

    /// Runs a failed job or migration again, or resumes an update that a failure has paused. Returns whether it did.
    fn retry_if_failed(&mut self, service: &Service, is_migration: bool) -> bool {
        let id = service.id;
        let name = service.name();
        let convergence = self.state.convergence(service, self.now);
        let is_requested = service.is_skipped()
            && !self.skips_migrations
            && (self.options.run_migrations
                || (is_migration && self.is_current_migration(&service.spec)));
        if !self.retries || !(is_requested || matches!(convergence.phase, Phase::Failed(_))) {
            // Tasks that another client has just started need no release to monitor them.
            let has_started = convergence
                .task
                .is_some_and(|it| it.is_serving() && it.restarts.count == 0)
                && convergence.phase == Phase::Progressing;
            if !convergence.is_converged() && !has_started {
                self.preview.unconverged.push(name.to_owned());
            }
            return false;
        }
        let is_paused = service
            .rollout
            .as_ref()
            .is_some_and(|it| it.state.is_paused());
        let mut spec = ServiceSpec::clone(&service.spec);
        let (op, detail) = if is_migration && self.skips_migrations {
            (update(service, spec, None), "its failure is cleared")
        } else if service.job.is_some() {
            let request = RequestId::from_bits(self.api.control.fresh_id());
            (
                Op::RunJob { id, request },
                "its last run failed, so it runs again",
            )
        } else if is_paused && !can_complete(&spec) {
            let steer = ServiceAction::Resume;
            (
                Op::SteerService { id, steer },
                "its update has failed, so it is tried again",
            )
        } else {
            spec.task_template.force_update = spec.task_template.force_update.wrapping_add(1);
            (
                update(service, spec, None),
                "it has failed, so it runs again",
            )
        };
        let detail = if is_requested {
            "it was skipped, so it runs now"
        } else {
            detail
        };
        self.describe(PlannedAction::Update, "service", name, detail);
        self.effects.push(op);
        true
    }

    pub(super) fn plan_running_migrations(&mut self) {
        for service in self.state.stack_services(self.stack) {
            let name = service.name();
            let running = self.state.running_migrations(service);
            if running.is_empty() {
                continue;
            }
            if self.options.stop_migrations {
                self.describe(
                    PlannedAction::Update,
                    "service",
                    name,
                    "its running migration is stopped",
                );
                self.effects
                    .extend(running.iter().map(|task| Op::DeleteTask {
                        task: task.id,
                        respect_budget: false,
                        force: false,
                    }));
            } else {
                self.preview.notes.push(format!("the migration of service {name} is running, and finishes first; --stop-migrations stops it"));
            }
        }
    }
}

pub(super) fn update(service: &Service, spec: ServiceSpec, login: Option<RegistryAuth>) -> Op {
    Op::UpdateService {
        id: service.id,
        version: service.meta.version,
        change: Box::new(ServiceChange::Spec(spec)),
        login,
    }
}
