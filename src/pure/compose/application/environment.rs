//! Keeps an environment from inheriting production's host names, ports, volumes and networks.

use std::collections::BTreeSet;

use swarmr_spec::ServiceSpec;
use swarmr_spec::network::is_nodes_own;
use swarmr_spec::routing::{HttpRoute, LABEL};

use super::{entries, entries_mut, is_true, items, items_mut, set_text, text};
use crate::file_set::FileSet;
use crate::finding::Findings;
use crate::load::{Project, Request};
use crate::node::{Node, path};

/// An environment other than production.
#[derive(Debug)]
pub struct Environment {
    /// The suffixes of its own files, most specific first, such as `preview-12` and `preview`.
    pub suffixes: Vec<String>,
    /// Its Compose file, which need not exist. What it sets is meant, even if production has the same.
    pub compose_file: String,
    /// The project without the environment's files and the shell's variables.
    pub production: Request,
    pub production_services: Vec<ServiceSpec>,
}

pub(super) struct Separation<'a> {
    pub(super) environment: &'a Environment,
    pub(super) request: &'a Request,
    pub(super) production: &'a Project,
    pub(super) file_set: &'a FileSet<'a>,
    pub(super) findings: &'a Findings,
}

impl Separation<'_> {
    /// `used` has the names of the variables that the Compose files use.
    pub(super) fn apply(&self, project: &mut Project, used: &[String]) {
        self.separate_credentials(project, used);
        let tree = &mut project.tree;
        let hosts = self.production_hosts();
        for service in entries_mut(tree, "services") {
            self.separate_ports(&service.key, &mut service.node);
            self.check_service(&service.key, &service.node);
            self.separate_routes(&path("services", &service.key), &mut service.node, &hosts);
        }
        for selector in tree
            .get_mut("x-swarmr")
            .into_iter()
            .flat_map(|own| entries_mut(own, "selector_services"))
        {
            self.separate_routes(
                &path("x-swarmr.selector_services", &selector.key),
                &mut selector.node,
                &hosts,
            );
        }
        let networks = used_networks(tree);
        for section in ["volumes", "networks", "secrets", "configs"] {
            for object in entries_mut(tree, section) {
                if section != "networks" || networks.contains(&object.key) {
                    self.separate_name(section, &object.key, &mut object.node);
                }
            }
        }
    }

    pub(super) fn is_own(&self, node: &Node) -> bool {
        *node.place.file == *self.environment.compose_file
    }

    pub(super) fn in_production(&self, keys: &[&str]) -> Option<&Node> {
        keys.iter()
            .try_fold(&self.production.tree, |node, key| node.get(key))
    }

    /// Returns whether a scalar comes from the shared files, and production has the same at `keys`.
    pub(super) fn is_inherited(&self, node: &Node, keys: &[&str]) -> bool {
        !self.is_own(node)
            && self
                .in_production(keys)
                .is_some_and(|other| other.value == node.value)
    }

    pub(super) fn refuse(&self, node: &Node, at: &str, what: &str) {
        let file = &self.environment.compose_file;
        let message = format!(
            "{what} is production's; set this environment's in {file}, or repeat it there to share it"
        );
        self.findings.error(&node.place, at, message);
    }

    /// Returns the advice to set a value in the environment's file, with its keys as one line of YAML.
    pub(super) fn line_to_add(&self, keys: &[&str], value: &str) -> String {
        let closing = "}".repeat(keys.len().saturating_sub(1));
        let file = &self.environment.compose_file;
        format!("add \"{}: {value}{closing}\" to {file}", keys.join(": {"))
    }

    fn production_hosts(&self) -> BTreeSet<String> {
        let selectors = self
            .in_production(&["x-swarmr", "selector_services"])
            .and_then(Node::as_map);
        let owners = entries(&self.production.tree, "services")
            .iter()
            .chain(selectors.into_iter().flatten());
        let written = owners
            .flat_map(|owner| routes(&owner.node))
            .filter_map(host);
        let deployed = self
            .environment
            .production_services
            .iter()
            .flat_map(ServiceSpec::routes);
        written.chain(deployed.map(|route| route.host())).collect()
    }

    fn separate_routes(&self, at: &str, owner: &mut Node, hosts: &BTreeSet<String>) {
        let is_kept = |route: &Node| {
            self.is_own(route) || host(route).is_none_or(|host| !hosts.contains(&host))
        };
        if !routes(owner).any(is_kept)
            && let Some(route) = routes(owner).next()
        {
            let message = format!(
                "it gets no route, because {} is production's; add one in {}",
                host(route).unwrap_or_default(),
                self.environment.compose_file
            );
            self.findings.warn(&route.place, at, message);
        }
        let labels = owner
            .get_mut("deploy")
            .and_then(|deploy| deploy.get_mut("labels")?.as_map_mut());
        if let Some(labels) = labels {
            labels.retain(|label| !label.key.starts_with(LABEL) || is_kept(&label.node));
        }
        if let Some(routes) = items_mut(owner, "routes") {
            routes.retain(is_kept);
        }
        if let Some(routes) = owner
            .get_mut("x-swarmr")
            .and_then(|own| items_mut(own, "routes"))
        {
            routes.retain(is_kept);
        }
    }

    fn separate_ports(&self, name: &str, service: &mut Node) {
        let Some(ports) = items_mut(service, "ports") else {
            return;
        };
        let published = |port: &Node| {
            text(port, "published")?
                .parse::<u16>()
                .ok()
                .filter(|number| *number != 0)
        };
        let written = entries(&self.production.tree, "services")
            .iter()
            .flat_map(|service| items(&service.node, "ports"));
        let deployed = self
            .environment
            .production_services
            .iter()
            .flat_map(ServiceSpec::ports);
        let taken: BTreeSet<u16> = written
            .filter_map(published)
            .chain(deployed.map(|port| port.published_port))
            .collect();
        let shared = |port: &Node| {
            published(port).filter(|number| !self.is_own(port) && taken.contains(number))
        };
        let target = |port: &Node| {
            format!(
                "{}/{}",
                text(port, "target").unwrap_or_default(),
                text(port, "protocol").unwrap_or("tcp")
            )
        };
        let mut targets: BTreeSet<String> = ports
            .iter()
            .filter(|port| shared(port).is_none())
            .map(target)
            .collect();
        ports.retain(|port| shared(port).is_none() || targets.insert(target(port)));
        for port in ports {
            if let Some(number) = shared(port) {
                drop(port.take("published"));
                let file = &self.environment.compose_file;
                let message = format!(
                    "port {number} is production's, so the cluster chooses another; or set one in {file}"
                );
                self.findings
                    .warn(&port.place, &format!("services.{name}.ports"), message);
            }
        }
    }

    /// Refuses what has no obvious counterpart.
    fn check_service(&self, name: &str, service: &Node) {
        let at = path("services", name);
        let written = entries(&self.production.tree, "services")
            .iter()
            .flat_map(|service| items(&service.node, "volumes"));
        let written: BTreeSet<&str> = written.filter_map(|mount| text(mount, "source")).collect();
        for mount in items(service, "volumes") {
            let source = text(mount, "source").unwrap_or_default();
            let system = [
                "/dev",
                "/etc/localtime",
                "/etc/timezone",
                "/proc",
                "/run",
                "/sys",
                "/var/run",
            ];
            let is_data = source.starts_with('/')
                && !is_true(mount, "read_only")
                && !system
                    .iter()
                    .any(|path| std::path::Path::new(source).starts_with(path));
            if is_data
                && !self.is_own(mount)
                && (written.contains(source) || self.production_mounts(source))
            {
                self.refuse(mount, &at, &format!("the mount of {source}"));
            }
        }
        for label in service
            .get("deploy")
            .into_iter()
            .flat_map(|deploy| entries(deploy, "labels"))
        {
            let is_rule = label.key.starts_with("traefik.") && label.key.ends_with(".rule");
            if is_rule
                && self.is_inherited(
                    &label.node,
                    &["services", name, "deploy", "labels", &label.key],
                )
            {
                self.refuse(&label.node, &at, &format!("the label {}", label.key));
            }
        }
    }

    fn production_mounts(&self, source: &str) -> bool {
        let mut services = self.environment.production_services.iter();
        services.any(|spec| spec.mounts().any(|mount| mount.source == source))
    }

    /// Gives an external or explicitly named object the name that it would have by default. An external
    /// network or config has no such counterpart, so it is refused until the environment's file repeats it.
    fn separate_name(&self, section: &str, key: &str, object: &mut Node) {
        let at = path(section, key);
        if let Some(device) = object
            .get("driver_opts")
            .and_then(|options| options.get("device"))
            && device.as_text() != Some("tmpfs")
            && self.is_inherited(device, &[section, key, "driver_opts", "device"])
        {
            self.refuse(device, &at, "driver_opts.device");
        }
        let is_external = is_true(object, "external");
        let name = text(object, "name").unwrap_or(key).to_owned();
        let is_shared = match object.get("name") {
            Some(node) => {
                let mut files = self
                    .environment
                    .production_services
                    .iter()
                    .flat_map(crate::references::files_of);
                let is_in_use = self.production_mounts(&name) || files.any(|file| file == name);
                self.is_inherited(node, &[section, key, "name"])
                    || (is_in_use && !self.is_own(node))
            }
            None => {
                is_external
                    && object
                        .get("external")
                        .is_some_and(|node| !self.is_own(node))
            }
        };
        if !is_shared {
            return;
        }
        if is_external && ["networks", "configs"].contains(&section) {
            let is_repeated = object.get("external").is_some_and(|node| self.is_own(node));
            let is_predefined = section == "networks" && is_nodes_own(&name);
            if !is_repeated && !is_predefined {
                let message = format!(
                    "{name} is production's; name this environment's, or repeat production's to share it: {}",
                    self.line_to_add(&[section, key, "name"], &name)
                );
                self.findings.error(&object.place, &at, message);
            }
            return;
        }
        let file = &self.environment.compose_file;
        let own = format!("{}_{key}", self.request.name);
        set_text(object, "name", &own);
        if section == "volumes" {
            drop(object.take("external"));
        }
        let message = format!(
            "{name} is production's, so this environment uses {own}; or set its \"name\" in {file}"
        );
        self.findings.warn(&object.place, &at, message);
    }
}

/// Returns the keys of the networks that services or selector services may be on.
fn used_networks(tree: &Node) -> BTreeSet<String> {
    let services = entries(tree, "services").iter();
    let attached = services.flat_map(|service| entries(&service.node, "networks"));
    let selectors = tree.get("x-swarmr").into_iter();
    let selectors = selectors.flat_map(|own| entries(own, "selector_services"));
    attached
        .map(|network| network.key.as_str())
        .chain(selectors.filter_map(|selector| text(&selector.node, "network")))
        .chain(["default"])
        .map(str::to_owned)
        .collect()
}

/// Returns the routes of a service or a selector service.
pub(super) fn routes(owner: &Node) -> impl Iterator<Item = &Node> {
    let labels = owner
        .get("deploy")
        .into_iter()
        .flat_map(|deploy| entries(deploy, "labels"));
    let labels = labels
        .filter(|label| label.key.starts_with(LABEL))
        .map(|label| &label.node);
    items(owner.get("x-swarmr").unwrap_or(owner), "routes")
        .iter()
        .chain(labels)
}

fn host(route: &Node) -> Option<String> {
    Some(parse_address(route)?.host())
}

/// Of the long form, it reads only what [`HttpRoute::address`] needs.
pub(super) fn parse_address(route: &Node) -> Option<HttpRoute> {
    let route = match route.as_text() {
        Some(short) => short.parse::<HttpRoute>().ok()?,
        None => HttpRoute {
            host: text(route, "host")?.to_owned(),
            path: text(route, "path").unwrap_or_default().to_owned(),
            exact: is_true(route, "exact"),
            ..HttpRoute::default()
        },
    };
    Some(route)
}
