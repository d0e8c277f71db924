//! Converts the merged tree to API objects, with the stack's name prefix and Docker's labels.

mod alerts;
mod build;
mod container;
mod deploy;
mod extension;
mod files;
mod grouping;
mod host;
mod ignored;
mod links;
#[cfg(test)]
mod manual_tests;
mod mounts;
mod networks;
mod objects;
mod pod;
mod ports;
mod pre_start;
mod protection;
mod pull_policy;
mod readiness;
mod routes;
mod service;
mod task;
mod tmpfs;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::config::Payload;
use swarmr_spec::extension::Readiness;
use swarmr_spec::namespace::{qualify, qualify_network};
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::release::ReleaseInputs;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::Labels;
use swarmr_spec::{NetworkSpec, ServiceSpec, image};

use crate::fields::Fields;
use crate::file_set::FileSet;
use crate::finding::Findings;
use crate::load::{MAX_BYTES, Project};
use crate::node::Node;
use crate::variables::Variables;
pub use build::{AdditionalContext, BuildOptions, Dockerfile, PinnedImage, StackBuild, image_name};
use mounts::VolumeDefinition;
pub use pull_policy::StackPullPolicy;

/// The label that ties objects to a stack.
pub const NAMESPACE: &str = swarmr_spec::service::STACK_LABEL;
/// The label that holds the image name as written in the Compose file, before a client pins it to a
/// digest.
pub const IMAGE: &str = "com.docker.stack.image";

/// The API objects of a stack.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Stack {
    pub name: String,
    /// Networks that services use.
    pub networks: Vec<StackNetwork>,
    pub secrets: Vec<StackFile>,
    pub configs: Vec<StackFile>,
    /// The service specs, which refer to networks, secrets and configs by name.
    pub services: Vec<ServiceSpec>,
    /// The names of the services whose profiles are not enabled, or that are unselected. Pruning keeps
    /// them.
    pub disabled_services: Vec<String>,
    /// The services that [`Self::select`] has left out.
    pub unselected: Vec<ServiceSpec>,
    /// They refer to their networks by name.
    pub selector_services: Vec<SelectorServiceSpec>,
    pub network_policies: Vec<NetworkPolicySpec>,
    /// Also those of unselected services, whose images a selected one may be built from.
    pub builds: Vec<StackBuild>,
    /// By the familiar names of the images.
    pub pull_policies: BTreeMap<String, StackPullPolicy>,
    /// What its release keeps of the variables and env files. [`crate::convert`] leaves it unset.
    pub inputs: Option<ReleaseInputs>,
    /// Whether the files declare that a copy of data needs no job to prepare it.
    pub copies_unprepared: bool,
}

impl Stack {
    /// Returns the names of the files' services, in any profile.
    pub fn defined_services(&self) -> BTreeSet<&str> {
        let enabled = self.services.iter().map(|spec| &spec.name);
        enabled
            .chain(&self.disabled_services)
            .map(String::as_str)
            .collect()
    }

    /// Returns the selected services by the familiar names of their containers' images.
    pub fn image_users(&self) -> BTreeMap<String, Vec<&ServiceSpec>> {
        let mut users: BTreeMap<String, Vec<&ServiceSpec>> = BTreeMap::new();
        for spec in &self.services {
            for name in spec.images() {
                users.entry(image::familiar(name)).or_default().push(spec);
            }
        }
        users
    }

    pub fn pull_policy(&self, name: &str) -> Option<StackPullPolicy> {
        self.pull_policies.get(&image::familiar(name)).copied()
    }

    /// Moves the objects that the file names explicitly, and the references to them, into a namespace,
    /// except the networks in `keep_networks`. The stack's own name must already be qualified.
    pub fn qualify(&mut self, namespace: &str, keep_networks: &[String]) {
        let networks = self.networks.iter_mut().map(|it| &mut it.spec.name);
        for name in networks.chain(self.selector_services.iter_mut().map(|it| &mut it.network)) {
            *name = qualify_network(namespace, name, keep_networks);
        }
        for file in self.secrets.iter_mut().chain(&mut self.configs) {
            file.name = qualify(namespace, &file.name);
        }
        for name in self.builds.iter_mut().flat_map(|it| &mut it.secret_names) {
            *name = qualify(namespace, name);
        }
        for route in self
            .selector_services
            .iter_mut()
            .flat_map(|it| &mut it.routes)
        {
            route.rename_secrets(|name| Some(qualify(namespace, name)));
            route.rename_auth_service(|name| Some(qualify(namespace, name)));
        }
        for spec in &mut self.services {
            spec.qualify_references(namespace, keep_networks);
            // A deployment compares the networks in this order.
            spec.task_template
                .networks
                .sort_by(|left, right| left.target.cmp(&right.target));
        }
    }
}

#[derive(Debug, Clone, PartialEq, Default)]
pub struct StackNetwork {
    pub spec: NetworkSpec,
    pub driver: String,
    /// Whether it must already exist.
    pub external: bool,
}

/// A secret or a config.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct StackFile {
    pub name: String,
    pub labels: Labels,
    /// `None` if it is external or provided by a driver.
    pub data: Option<Payload>,
    /// Whether it must already exist.
    pub external: bool,
    /// The secret driver.
    pub driver: Option<String>,
    pub driver_opts: Labels,
    pub template_driver: Option<String>,
}

/// The context that all parts of a stack share.
struct Scope<'a> {
    stack: &'a str,
    variables: &'a Variables,
    /// See [`Project::contents`].
    contents: &'a BTreeMap<String, String>,
    file_set: &'a FileSet<'a>,
    /// How many more bytes of env and label files may be read. The limit is shared, because every
    /// service could reference the same large file.
    budget: Cell<usize>,
    findings: &'a Findings,
    left_out: &'a BTreeSet<String>,
    /// This map and the following ones are keyed by the names in the Compose file.
    volumes: BTreeMap<String, VolumeDefinition>,
    networks: BTreeMap<String, StackNetwork>,
    secrets: BTreeMap<String, StackFile>,
    configs: BTreeMap<String, StackFile>,
    readiness: BTreeMap<String, Readiness>,
    services: BTreeSet<String>,
    /// For each service that is a container in the tasks of another, the name of that one.
    owners: BTreeMap<String, String>,
    /// Services whose completion others wait for.
    run_once: BTreeSet<String>,
    /// Whether the file declares `version: 3.x`. Those files are written for `docker stack deploy`,
    /// which ignores `depends_on`.
    is_version_3: bool,
}

impl Scope<'_> {
    fn scoped(&self, name: &str) -> String {
        format!("{}_{name}", self.stack)
    }

    /// Deducts the size of an env or label file from `budget`, and returns its content. Returns no
    /// bytes if the file is missing or exceeds the budget.
    fn charge_budget<'b>(&self, bytes: Option<&'b [u8]>, fields: &Fields<'_>) -> &'b [u8] {
        let bytes = bytes.unwrap_or_default();
        let Some(left) = self.budget.get().checked_sub(bytes.len()) else {
            fields.error(format!(
                "the env and label files exceed {MAX_BYTES} bytes in total, counting each file once per \
                 reference"
            ));
            return &[];
        };
        self.budget.set(left);
        bytes
    }

    /// Adds the stack's namespace label.
    fn with_stack_label(&self, mut labels: Labels) -> Labels {
        labels.insert(NAMESPACE.to_owned(), self.stack.to_owned());
        labels
    }
}

/// Converts a loaded project and reports problems to `findings`.
pub(crate) fn convert(
    stack: &str,
    project: Project,
    file_set: &FileSet<'_>,
    findings: &Findings,
) -> Stack {
    let Project {
        tree,
        contents,
        variables,
        left_out,
    } = project;
    let mut top = Fields::new(tree, "", findings);
    let version = top.take("version");
    // The name on the command line takes precedence.
    drop(top.take("name"));
    top.warn_ignored(ignored::TOP_LEVEL);
    let mut scope = Scope {
        stack,
        variables: &variables,
        contents: &contents,
        budget: Cell::new(MAX_BYTES),
        file_set,
        findings,
        left_out: &left_out,
        volumes: BTreeMap::new(),
        networks: BTreeMap::new(),
        secrets: BTreeMap::new(),
        configs: BTreeMap::new(),
        readiness: BTreeMap::new(),
        services: BTreeSet::new(),
        owners: BTreeMap::new(),
        run_once: BTreeSet::new(),
        is_version_3: version
            .as_ref()
            .and_then(Node::as_text)
            .is_some_and(|it| it.starts_with('3')),
    };
    for (name, fields) in top.named("volumes") {
        let volume = mounts::definition(&scope, &name, fields);
        scope.volumes.insert(name, volume);
    }
    for (name, fields) in top.named("networks") {
        let network = networks::definition(&scope, &name, fields);
        scope.networks.insert(name, network);
    }
    for (name, fields) in top.named("secrets") {
        let secret = files::definition(&scope, &name, fields);
        scope.secrets.insert(name, secret);
    }
    for (name, fields) in top.named("configs") {
        let config = files::definition(&scope, &name, fields);
        scope.configs.insert(name, config);
    }
    let mut services = top.named("services");
    if services.is_empty() && !findings.any_error() {
        top.error("no services are defined: expected at least one under \"services\"");
    }
    scope.services = services.iter().map(|(name, _)| name.clone()).collect();
    scope.run_once = services
        .iter()
        .flat_map(|(_, fields)| extension::awaited_completions(fields))
        .collect();
    scope.readiness = readiness::of_services(&mut top, &mut services);
    service::summarize_harmless_keys(&mut services, findings);
    scope.owners = grouping::owners(&scope, &mut services);
    let mut used = BTreeSet::new();
    let place = top.place().clone();
    let mut services: Vec<_> = services
        .into_iter()
        .map(|(name, fields)| service::service(&scope, &name, fields, &mut used))
        .collect();
    links::add_aliases(&scope, &mut services);
    let builds = services.iter_mut().filter_map(|it| it.build.take());
    let builds = builds.collect();
    let pull_policies = pull_policy::by_image(&mut services);
    let steps = pre_start::take_steps(&scope, &mut services);
    let written_cycle = extension::cycle(services.iter().map(|it| &it.spec));
    let mut services = task::merge(&scope, services);
    if let Some(cycle) = written_cycle.or_else(|| extension::cycle(services.iter())) {
        let message = format!("dependency cycle between services: {}", cycle.join(", "));
        findings.error(&place, "services", message);
    }
    pre_start::lower(&scope, &mut services, steps);
    if let Some(message) = extension::dependency_on_copy_job(&services) {
        findings.error(&place, "services", message);
    }
    let mut selector_services = Vec::new();
    let mut network_policies = Vec::new();
    let mut copies_unprepared = false;
    // Only read if present, so that the key is not listed among the expected ones of a Compose file.
    if top.peek("x-swarmr").is_some()
        && let Some(mut own) = top.inner("x-swarmr")
    {
        for (name, fields) in own.named("selector_services") {
            selector_services.push(objects::selector_service(&scope, &name, fields, &mut used));
        }
        for (name, fields) in own.named("network_policies") {
            network_policies.push(objects::network_policy(&scope, &name, fields));
        }
        copies_unprepared = own.word("on_copy", &[("none", ())]).is_some();
        own.end();
    }
    top.end();
    routes::insert_update_defaults(&mut services, &selector_services);
    let networks = used.iter().map(|name| networks::used(&scope, name));
    Stack {
        inputs: None,
        copies_unprepared,
        name: stack.to_owned(),
        networks: networks.collect(),
        secrets: scope.secrets.values().cloned().collect(),
        configs: scope.configs.values().cloned().collect(),
        services,
        disabled_services: left_out.iter().map(|name| scope.scoped(name)).collect(),
        unselected: Vec::new(),
        selector_services,
        network_policies,
        builds,
        pull_policies,
    }
}
