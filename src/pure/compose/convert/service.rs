//! Converts one service.

use std::collections::BTreeSet;

use swarmr_spec::extension::{ContainerRole, ServiceKind};
use swarmr_spec::service::{EndpointMode, EndpointSpec, Labels, LogDriver, TaskSpec};
use swarmr_spec::validate::{Problem, validate, warnings};
use swarmr_spec::{ContainerSpec, ServiceSpec};

use super::build::{StackBuild, build};
use super::{
    IMAGE, Scope, container, deploy, extension, ignored, networks, pod, ports, routes, tmpfs,
};
use crate::fields::Fields;
use crate::finding::Findings;
use crate::node::{Node, Value};

/// Keys that do not apply in a cluster, and that can be ignored without affecting the container.
pub(super) const HARMLESS_KEYS: [&str; 3] = ["attach", "develop", "expose"];

/// Consumes the `HARMLESS_KEYS` of all services. Only `expose` gets a warning, because `swarmr deploy`
/// would use it.
pub(super) fn summarize_harmless_keys(services: &mut [(String, Fields<'_>)], findings: &Findings) {
    let mut exposed = None;
    for (_, fields) in services {
        for key in HARMLESS_KEYS {
            if let Some(node) = fields.take(key).filter(|_| key == "expose") {
                exposed.get_or_insert(node.place);
            }
        }
    }
    if let Some(place) = exposed {
        findings.warn(&place, "", "ignored in a cluster: expose");
    }
}

/// A service of the file that has been converted, but not yet merged with others or validated.
pub(super) struct ConvertedService<'a> {
    /// Its name in the file.
    pub(super) name: String,
    pub(super) spec: ServiceSpec,
    /// The value of `x-swarmr.role`.
    pub(super) role: Option<ContainerRole>,
    pub(super) build: Option<StackBuild>,
    pub(super) fields: Fields<'a>,
}

/// Converts one service and adds its networks to `used`.
pub(super) fn service<'a>(
    scope: &Scope<'_>,
    name: &str,
    mut fields: Fields<'a>,
    used: &mut BTreeSet<String>,
) -> ConvertedService<'a> {
    let owner = scope.owners.get(name);
    let own_keys = pod::take_keys(&mut fields);
    let empty = Node::new(fields.place(), Value::Null);
    let at = format!("{}.deploy", fields.at());
    let mut deploy: Fields<'_> = match fields.inner("deploy") {
        Some(deploy) => deploy,
        None => Fields::new(empty, at, scope.findings),
    };
    let mut resources = deploy.inner("resources");
    let mut labels = scope.with_stack_label(deploy.pairs("labels"));
    let build = build(scope, name, &mut fields);
    let image = fields.text("image").filter(|it| !it.is_empty());
    let image = image.or_else(|| Some(build.as_ref()?.image.clone()));
    let image = image.unwrap_or_default();
    labels.insert(IMAGE.to_owned(), image.clone());
    let container = container::container(scope, image, &mut fields);
    let extension = extension::extension(scope, &mut fields, resources.as_mut());
    let mut spec = ServiceSpec {
        name: scope.scoped(name),
        labels,
        mode: deploy::mode(&mut fields, &mut deploy),
        task_template: TaskSpec {
            container_spec: container,
            resources: Some(deploy::resources(&mut fields, resources.as_mut())),
            restart_policy: deploy::restart_policy(&mut fields, &mut deploy),
            placement: Some(deploy::placement(&mut fields, &mut deploy)),
            networks: match owner {
                Some(_) => Vec::new(),
                None => networks::attachments(scope, name, &mut fields, used),
            },
            log_driver: fields.inner("logging").map(log_driver),
            ..TaskSpec::default()
        },
        update_config: deploy::update_config(&mut deploy, "update_config"),
        rollback_config: deploy::update_config(&mut deploy, "rollback_config"),
        networks: Vec::new(),
        endpoint_spec: Some(endpoint(&mut deploy)),
        swarmr: Some(extension),
    };
    ports::publish(&mut spec, &mut fields);
    tmpfs::add(&mut spec, &mut fields);
    let task_name = scope.scoped(owner.map_or(name, String::as_str));
    let role = pod::apply(scope, &mut spec, &task_name, &mut fields, own_keys);
    routes::resolve_secrets(scope, &mut spec);
    if scope.run_once.contains(name) || spec.declared_kind() == Some(ServiceKind::Job) {
        deploy::run_once(&mut spec, &fields);
    }
    let is_job = spec.mode.is_job()
        || scope.run_once.contains(name)
        || spec.declared_kind() == Some(ServiceKind::Job);
    if owner.is_none() && !is_job {
        let readiness = scope.readiness.get(name).cloned();
        spec.swarmr.get_or_insert_default().readiness = readiness.map(Box::new);
    }
    apply_autoscale_labels(&mut spec, &deploy);
    fields.warn_ignored(ignored::SERVICE);
    if let Some(resources) = resources {
        resources.end();
    }
    deploy.end();
    ConvertedService {
        name: name.to_owned(),
        spec,
        role,
        build,
        fields,
    }
}

impl ConvertedService<'_> {
    /// Validates the service. `members` are the services that became its `Swarmr.Containers`, in that
    /// order. The problems of a container are reported where the file defines it.
    pub(super) fn finish(self, members: Vec<Self>) -> ServiceSpec {
        let source = |problem: &Problem| {
            let rest = problem.field.strip_prefix("Swarmr.Containers[");
            let index = rest.and_then(|it| it.split(']').next()?.parse::<usize>().ok());
            index.and_then(|index| members.get(index)).unwrap_or(&self)
        };
        // Secrets and configs have no IDs until they are created, so validate a copy with placeholder
        // IDs.
        let mut with_placeholder_files = self.spec.clone();
        with_placeholder_files
            .container_specs_mut()
            .for_each(ContainerSpec::presume_files);
        for problem in validate(&with_placeholder_files) {
            let Self { spec, fields, .. } = source(&problem);
            // A missing image has already been reported.
            if !(problem.field.ends_with(".Image")
                && spec.task_template.container_spec.image.is_empty())
            {
                fields.error(problem.to_string());
            }
        }
        for warning in warnings(&with_placeholder_files) {
            let fields = &source(&warning).fields;
            fields.warn_of_kind(&warning.allowed, warning.to_string());
        }
        members.into_iter().for_each(|member| member.fields.end());
        self.fields.end();
        self.spec
    }
}

/// Applies the autoscaling labels, which Docker's own tools pass through.
fn apply_autoscale_labels(spec: &mut ServiceSpec, deploy: &Fields<'_>) {
    let explicit = spec.autoscale().cloned();
    if let Err(error) = spec.heed_autoscale_labels(&Labels::new()) {
        deploy.error(format!("labels: {error}"));
    }
    if explicit.is_some() && spec.autoscale() != explicit.as_ref() {
        deploy.error(
            "labels: the autoscaling labels conflict with x-swarmr.autoscale: remove one of them",
        );
    }
}

fn log_driver(mut fields: Fields<'_>) -> LogDriver {
    let driver = LogDriver {
        name: fields.text("driver").unwrap_or_default(),
        options: fields.pairs("options"),
    };
    fields.end();
    driver
}

fn endpoint(deploy: &mut Fields<'_>) -> EndpointSpec {
    let modes = [("vip", EndpointMode::Vip), ("dnsrr", EndpointMode::Dnsrr)];
    EndpointSpec {
        mode: deploy.word("endpoint_mode", &modes),
        ports: Vec::new(),
    }
}
