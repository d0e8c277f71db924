//! Converts `pre_start`, whose steps complete in order before their service starts.
//!
//! A step runs once for the whole service, and not again when a task is replaced. It is therefore a job
//! that the next step, or else the service, awaits. Only with `per_replica` is it an init container.

use std::collections::BTreeMap;

use swarmr_spec::extension::dependency::{Condition, Dependency};
use swarmr_spec::extension::{
    ContainerOptions, ContainerRole, Extension, HostConfig, ServiceKind, TaskContainer,
};
use swarmr_spec::host_directory::{DIRECTORY_LABEL, SHARED_LABEL};
use swarmr_spec::policy::RestartCondition;
use swarmr_spec::service::{Labels, Replicated};
use swarmr_spec::validate::validate;
use swarmr_spec::{ContainerSpec, Mode, RestartPolicy, ServiceSpec, TaskSpec};

use super::container::with_default_tag;
use super::service::ConvertedService;
use super::{IMAGE, Scope};
use crate::braces::escape;
use crate::fields::Fields;
use crate::load::pre_start_job;
use crate::node::Place;

pub(super) struct Step {
    place: Place,
    at: String,
    /// The position in the list, starting at 1.
    number: usize,
    image: Option<String>,
    command: Vec<String>,
    user: Option<String>,
    dir: Option<String>,
    env: Vec<(String, String)>,
    privileged: bool,
    per_replica: bool,
}

/// Consumes the steps of all services, and returns them by the full names of those.
pub(super) fn take_steps(
    scope: &Scope<'_>,
    services: &mut [ConvertedService<'_>],
) -> BTreeMap<String, Vec<Step>> {
    let mut all = BTreeMap::new();
    for service in services {
        let mut steps: Vec<Step> = Vec::new();
        for (fields, number) in service.fields.maps("pre_start").into_iter().zip(1..) {
            let step = Step::read(scope, fields, number);
            let job = pre_start_job(&service.name, number);
            if let Some(owner) = scope.owners.get(&service.name) {
                let message =
                    format!("this is a container in the tasks of {owner}, so set this there");
                scope.findings.error(&step.place, &step.at, message);
            } else if !step.per_replica && steps.iter().any(|earlier| earlier.per_replica) {
                let message =
                    "it runs before any replica starts: list it before the steps with per_replica";
                scope.findings.error(&step.place, &step.at, message);
            } else if scope.services.contains(&job) {
                let message =
                    format!("it runs as the service {job}: rename the service of that name");
                scope.findings.error(&step.place, &step.at, message);
            }
            steps.push(step);
        }
        all.insert(service.spec.name.clone(), steps);
    }
    all
}

/// Adds the jobs and init containers to services that have been merged and validated.
pub(super) fn lower(
    scope: &Scope<'_>,
    services: &mut Vec<ServiceSpec>,
    mut steps: BTreeMap<String, Vec<Step>>,
) {
    let mut jobs = Vec::new();
    for spec in services.iter_mut() {
        let mut previous = None;
        for step in steps.remove(&spec.name).unwrap_or_default() {
            if step.per_replica {
                let container = step.init_container(scope, spec);
                spec.swarmr
                    .get_or_insert_default()
                    .containers
                    .push(container);
                step.check(scope, spec);
            } else {
                let mut job = step.job(scope, spec, previous.take());
                if spec.runs_on_copy() {
                    let extension = job.swarmr.get_or_insert_default();
                    extension.on_copy = true;
                    extension.kind = Some(ServiceKind::Job);
                }
                step.check(scope, &job);
                previous = Some(Dependency {
                    service: job.name.clone(),
                    condition: Condition::Completed,
                    on_update: true,
                    ..Dependency::default()
                });
                jobs.push(job);
            }
        }
        if let Some(last) = previous {
            spec.swarmr.get_or_insert_default().depends_on.push(last);
        }
    }
    services.append(&mut jobs);
}

impl Step {
    fn read(scope: &Scope<'_>, mut fields: Fields<'_>, number: usize) -> Self {
        let variables = fields.pairs_or_names("environment").into_iter();
        let env = variables.filter_map(|(name, value)| {
            let value = escape(value.as_deref().or_else(|| scope.variables.get(&name))?);
            Some((name, value))
        });
        let step = Self {
            place: fields.place().clone(),
            at: fields.at().to_owned(),
            number,
            image: fields.unless_empty("image").text("image"),
            command: fields.strings("command"),
            user: fields.unless_empty("user").text("user"),
            dir: fields.unless_empty("working_dir").text("working_dir"),
            env: env.collect(),
            privileged: fields.boolean("privileged").unwrap_or(false),
            per_replica: fields.boolean("per_replica").unwrap_or(false),
        };
        fields.end();
        step
    }

    /// A step has its service's variables and files, but not its entry point or its restrictions.
    fn container(&self, scope: &Scope<'_>, service: &ServiceSpec) -> ContainerSpec {
        let main = &service.task_template.container_spec;
        let mut env = main.env.clone();
        for (name, value) in &self.env {
            env.retain(|pair| pair.split('=').next() != Some(name.as_str()));
            env.push(format!("{name}={value}"));
        }
        let mut mounts = main.mounts.clone();
        mounts.retain(|mount| {
            let is_anonymous = mount.source.is_empty() && mount.kind.as_deref() == Some("volume");
            if is_anonymous {
                let message = format!(
                    "it cannot share the anonymous volume at {}: give that a name if the step needs it",
                    mount.target
                );
                scope.findings.warn(&self.place, &self.at, message);
            }
            !is_anonymous
        });
        let inherited_user = self.image.is_none().then(|| main.user.clone());
        ContainerSpec {
            image: self
                .image
                .clone()
                .map_or_else(|| main.image.clone(), with_default_tag),
            labels: scope.with_stack_label(Labels::new()),
            args: self.command.clone(),
            env,
            dir: self.dir.clone().unwrap_or_else(|| main.dir.clone()),
            user: self.user.clone().or(inherited_user).unwrap_or_default(),
            mounts,
            secrets: main.secrets.clone(),
            configs: main.configs.clone(),
            ..ContainerSpec::default()
        }
    }

    fn host_config(&self) -> Option<HostConfig> {
        self.privileged.then(|| HostConfig {
            privileged: true,
            ..HostConfig::default()
        })
    }

    fn init_container(&self, scope: &Scope<'_>, service: &ServiceSpec) -> TaskContainer {
        TaskContainer {
            name: format!("pre-start-{}", self.number),
            role: ContainerRole::Init,
            container_spec: self.container(scope, service),
            host_config: self.host_config(),
            options: inherited_options(service),
            ..TaskContainer::default()
        }
    }

    /// The first step awaits what its service does, and each other the `previous` one.
    fn job(
        &self,
        scope: &Scope<'_>,
        service: &ServiceSpec,
        previous: Option<Dependency>,
    ) -> ServiceSpec {
        let template = &service.task_template;
        let mut container = ContainerSpec {
            hosts: template.container_spec.hosts.clone(),
            dns_config: template.container_spec.dns_config.clone(),
            ..self.container(scope, service)
        };
        for mount in &mut container.mounts {
            mount.source = mount.source.replace("{{.Service.Name}}", &service.name);
        }
        let mut networks = template.networks.clone();
        for network in &mut networks {
            network.aliases.clear();
        }
        let own = service.extension();
        let options = inherited_options(service);
        let mut extension = Extension {
            depends_on: previous.map_or(own.depends_on, |previous| vec![previous]),
            host_config: self.host_config(),
            container: (options != ContainerOptions::default()).then(|| Box::new(options)),
            task_volumes: own.task_volumes,
            fs_group: own.fs_group,
            tolerations: own.tolerations,
            ..Extension::default()
        };
        extension.remove_unused_task_volumes();
        let written_image = self.image.as_ref().or_else(|| service.labels.get(IMAGE));
        let written_image = written_image.cloned().unwrap_or_default();
        // These describe the mounts. Other labels could give the job the service's routes or backups.
        let mut labels = service.labels.clone();
        labels.retain(|label, _| {
            label.starts_with(DIRECTORY_LABEL) || label.starts_with(SHARED_LABEL)
        });
        labels.insert(IMAGE.to_owned(), written_image);
        ServiceSpec {
            name: pre_start_job(&service.name, self.number),
            labels: scope.with_stack_label(labels),
            mode: Mode::Replicated(Replicated {
                replicas: Some(u64::from(service.replicas() != Some(0))),
            }),
            task_template: TaskSpec {
                container_spec: container,
                restart_policy: Some(RestartPolicy {
                    condition: Some(RestartCondition::None),
                    ..RestartPolicy::default()
                }),
                placement: template.placement.clone(),
                networks,
                log_driver: template.log_driver.clone(),
                ..TaskSpec::default()
            },
            swarmr: Some(extension),
            ..ServiceSpec::default()
        }
    }

    fn check(&self, scope: &Scope<'_>, spec: &ServiceSpec) {
        // The step would repeat the errors of what it inherits.
        if scope.findings.any_error() {
            return;
        }
        let mut spec = spec.clone();
        spec.container_specs_mut()
            .for_each(ContainerSpec::presume_files);
        for problem in validate(&spec) {
            scope
                .findings
                .error(&self.place, &self.at, problem.to_string());
        }
    }
}

fn inherited_options(service: &ServiceSpec) -> ContainerOptions {
    let main = service.main_container().options;
    ContainerOptions {
        env_from: main.env_from.clone(),
        volume_mounts: main.volume_mounts.clone(),
        ..ContainerOptions::default()
    }
}
