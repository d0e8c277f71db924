//! The services of a release: those that it creates or updates.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::release_plan::PlannedAction;
use swarmr_compose::compare::{comparable, summarize_changes};
use swarmr_compose::order::{dependencies_first, volume_owners_first};
use swarmr_compose::same;
use swarmr_spec::summary::FEW_SUBJECTS;
use swarmr_spec::{ServiceId, ServiceSpec, validate};
use swarmr_state::command::ServiceChange;
use swarmr_state::{Feature, Op, RegistryAuth, Service};

use super::Planner;
use super::runs::{Changes, Run, can_resume, force_update};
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
        let mut changes = Changes::new(self.awaited_by(specs));
        let mut servers = Vec::new();
        for spec in dependencies_first(specs) {
            let login = logins.get(&spec.name).cloned();
            let run = self.run_of(spec, &changes);
            let supported = self.at_cluster_level(spec);
            let stored = self
                .state
                .service_named(&spec.name)
                .filter(|it| self.has_label(&it.spec.labels));
            let (id, starts_tasks) = match stored {
                Some(service) => (
                    service.id,
                    self.update_service(service, &supported, login, &run)?,
                ),
                None => {
                    let id = ids
                        .remove(spec.name.as_str())
                        .unwrap_or_else(|| ServiceId::from_bits(self.api.control.fresh_id()));
                    self.create_service(id, &supported, login)?;
                    (id, true)
                }
            };
            changes.record(spec, starts_tasks && !run.is_skipped);
            self.runs_job |= starts_tasks && run.is_job && !run.is_skipped;
            if starts_tasks {
                self.note_run(id, spec, &run);
            }
            if starts_tasks && !run.is_job && !run.is_skipped {
                servers.push(spec);
            }
        }
        self.note_readiness(&servers);
        Ok(())
    }

    /// Leaves out the settings of dependencies that older managers would drop.
    fn at_cluster_level(&mut self, spec: &ServiceSpec) -> ServiceSpec {
        let mut spec = spec.clone();
        if !self.state.supports(Feature::ServiceKinds) {
            for dependency in spec.swarmr.iter_mut().flat_map(|it| &mut it.depends_on) {
                dependency.restart = false;
                if std::mem::take(&mut dependency.optional) {
                    self.preview.warnings.push(format!(
                        "service {} requires service {} until the cluster's format level has risen",
                        spec.name, dependency.service
                    ));
                }
            }
        }
        spec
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
        run: &Run,
    ) -> Result<bool, RequestError> {
        let name = service.name();
        let failed_copy = service
            .spec
            .stack()
            .and_then(|it| self.state.unprepared_copy(it));
        if service.stopped && failed_copy.is_none_or(|it| !it.stopped.contains(&service.id)) {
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
            return Ok(self.run_again(service, run));
        }
        // Without the field, an update keeps the stored extensions.
        new.swarmr.get_or_insert_default();
        let mut admitted = self.admit(service.id, &new, Some(service))?;
        if admitted == *service.spec {
            return Ok(self.run_again(service, run));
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

        // A paused update resumes by itself.
        if !service.is_redeployed_by(&admitted)
            && !can_resume(service)
            && let Some(reason) = self.reason_to_run(service, run)
        {
            force_update(&mut admitted);
            self.preview.notes.push(format!("service {name}: {reason}"));
        }

        // An order that admission has filled in is not the user's setting.
        let as_written = ServiceSpec {
            update_config: new.update_config,
            ..admitted.clone()
        };
        if let Some(cause) = self
            .state
            .update_downtime(service, &as_written)
            .filter(|_| !run.is_job)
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
        for warning in &warnings {
            let text = format!("{}: {warning}", spec.name);
            self.service_warnings
                .add(warning, &spec.name, text, FEW_SUBJECTS);
        }
        Ok(spec)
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
