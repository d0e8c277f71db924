//! Checks that a spec stays within its namespace.

use swarmr_spec::ServiceSpec;
use swarmr_spec::container::Mount;
use swarmr_spec::file::FileId;
use swarmr_spec::kubernetes::NETWORK;
use swarmr_spec::namespace::DEFAULT;
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::{Labels, NetworkAttachmentConfig, STACK_LABEL};
use swarmr_spec::volume_name::NamePattern;
use swarmr_state::{AnyNetwork, State};

use crate::Denied;
use crate::allow_list::{Reasons, Verdict};
use crate::host_config::capability_name;

const ANONYMOUS_NAME_BYTES: usize = 64;

/// The checks for an object of one namespace. A verdict on a name does not depend on whether an
/// object has that name, so it reveals nothing about other namespaces.
#[derive(Debug, Clone, Copy)]
pub(crate) struct References<'a> {
    state: &'a State,
    namespace: &'a str,
}

impl<'a> References<'a> {
    pub(super) const fn new(state: &'a State, namespace: &'a str) -> Self {
        Self { state, namespace }
    }

    pub(crate) fn service(self, spec: &ServiceSpec) -> Result<(), Denied> {
        let mut reasons = Reasons::default();
        reasons.record("Labels", self.stack(&spec.labels));
        for container in spec.containers() {
            reasons.record("ContainerSpec.Labels", self.stack(&container.spec.labels));
            reasons.record("CapabilityAdd", raw_sockets(&container.spec.capability_add));
        }
        for image in crate::image::readable_images(spec) {
            reasons.record("Image", self.image(image));
        }
        for file in spec.files() {
            let stored = match file.id {
                FileId::Secret(id) => self.state.secret(id).map(|it| &it.spec.name),
                FileId::Config(id) => self.state.config(id).map(|it| &it.spec.name),
            };
            let is_inside = self.contains(&file.name) && stored.is_none_or(|it| self.contains(it));
            let verdict = self.verdict(is_inside, file.kind.word(), &file.name);
            reasons.record("ContainerSpec", verdict);
        }
        // A ConfigMap or a Kubernetes Secret is always looked up in the service's own namespace.
        for value in spec.value_refs().filter(|it| !it.kubernetes) {
            reasons.record("Swarmr", self.named(value.kind.word(), &value.name));
        }
        for mount in spec.named_volumes() {
            reasons.record("Mounts", self.volume(mount, spec));
        }
        for attachment in spec.networks().iter().filter(|it| it.target != "none") {
            reasons.record("Networks", self.network(&attachment.target));
            reasons.record("Networks", self.aliases(attachment));
        }
        for dependency in spec.swarmr.iter().flat_map(|it| &it.depends_on) {
            reasons.record("DependsOn", self.named("service", &dependency.service));
        }
        for route in spec.routes() {
            for name in route.secrets() {
                reasons.record("Routes", self.named("secret", name));
            }
        }
        reasons.record("Priority", self.priority(spec.priority()));
        reasons.into_result()
    }

    pub(crate) fn selector_service(self, spec: &SelectorServiceSpec) -> Result<(), Denied> {
        let mut reasons = Reasons::default();
        reasons.record("Labels", self.stack(&spec.labels));
        reasons.record("Network", self.network(&spec.network));
        for name in spec.routes.iter().flat_map(HttpRoute::secrets) {
            reasons.record("Routes", self.named("secret", name));
        }
        reasons.into_result()
    }

    /// Checks the labels of an object that refers to nothing else.
    pub(crate) fn labels(self, labels: &Labels) -> Result<(), Denied> {
        let verdict = self.stack(labels);
        verdict.map_err(|reason| Denied::admin_required(reason).about("Labels"))
    }

    fn contains(self, name: &str) -> bool {
        self.state.namespace_of(name) == self.namespace
    }

    fn verdict(self, is_inside: bool, kind: &str, name: &str) -> Verdict {
        if is_inside {
            Ok(())
        } else {
            Err(format!(
                "{kind} {name} is not in namespace {}",
                self.namespace
            ))
        }
    }

    fn named(self, kind: &str, name: &str) -> Verdict {
        self.verdict(self.contains(name), kind, name)
    }

    /// An image that a namespace has built contains its code.
    fn image(self, reference: &str) -> Verdict {
        // The source of a mount is a template.
        if reference.contains("{{") {
            return Err(format!(
                "image {reference} could expand to that of another namespace"
            ));
        }
        let owner = swarmr_spec::build::namespace_of(reference);
        self.verdict(
            owner.is_none_or(|it| it == self.namespace),
            "image",
            reference,
        )
    }

    /// With the label of another namespace's stack, an object would be listed, updated and removed
    /// with that stack.
    fn stack(self, labels: &Labels) -> Verdict {
        labels.get(STACK_LABEL).map_or(Ok(()), |stack| {
            self.verdict(self.contains(&format!("{stack}_")), "stack", stack)
        })
    }

    /// Checks every name that a mount's source can expand to.
    fn volume(self, mount: &Mount, spec: &ServiceSpec) -> Verdict {
        let source = &mount.source;
        if let Some(start) = up_to_task_name(source, spec) {
            return self.verdict(self.contains(&start), "volume", source);
        }
        let (prefix, suffix) = match NamePattern::of(mount, spec) {
            NamePattern::Exact(name) => {
                let is_inside = self.contains(&name) && !is_anonymous_volume(&name);
                return self.verdict(is_inside, "volume", source);
            }
            NamePattern::Between { prefix, suffix } => (prefix, suffix),
        };
        // Placeholders could complete the name of an anonymous volume.
        let is_hexadecimal = |text: &str| text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let may_be_anonymous = is_hexadecimal(&prefix)
            && is_hexadecimal(&suffix)
            && source.len() + spec.name.len() >= ANONYMOUS_NAME_BYTES;
        // The first underscore ends a namespace's name, and none has a dot.
        let is_decided = prefix.contains(['_', '.'])
            || (self.namespace == DEFAULT
                && !may_be_anonymous
                && expands_without_underscore(source, spec));
        if is_decided {
            self.verdict(self.contains(&prefix), "volume", source)
        } else {
            Err(format!(
                "volume {source} could expand to a name outside namespace {}; start it with fixed \
                 text that has an underscore",
                self.namespace
            ))
        }
    }

    /// On the network of all pods, an alias with a dot could take over a public name or that of
    /// another namespace's Service.
    fn aliases(self, attachment: &NetworkAttachmentConfig) -> Verdict {
        let network = attachment.target.parse().ok();
        let network = network.and_then(|id| self.state.network(id));
        let is_common = network.is_some_and(|it| is_pod_network(self.state, it.name()));
        match attachment.aliases.iter().find(|it| it.contains('.')) {
            Some(alias) if is_common => Err(format!(
                "alias {alias} has a dot, and all namespaces share the network {NETWORK}"
            )),
            _ => Ok(()),
        }
    }

    /// Allows the overlays of the namespace, those that are shared with it, and the network of all
    /// pods. `target` is an ID unless it is one of the nodes' own networks.
    fn network(self, target: &str) -> Verdict {
        let is_shared = |name: &str| {
            let namespace = self.state.namespace(self.namespace);
            namespace.is_some_and(|it| it.spec.shared_networks.iter().any(|it| it == name))
                || is_pod_network(self.state, name)
        };
        let found = target.parse().ok();
        match found.and_then(|id| self.state.any_network(id)) {
            Some(AnyNetwork::Overlay(it))
                if !it.spec.ingress && (self.contains(it.name()) || is_shared(it.name())) =>
            {
                Ok(())
            }
            _ => Err(format!(
                "network {target} is neither an overlay of namespace {0} nor shared with it (an \
                 admin can share one with swarmr namespace update {0} --shared-network)",
                self.namespace
            )),
        }
    }

    fn priority(self, priority: i32) -> Verdict {
        let namespace = self.state.namespace(self.namespace);
        match namespace.map_or(0, |it| it.spec.max_priority()) {
            highest if priority > highest => Err(format!(
                "{priority} is above {highest}, the highest priority in namespace {0} (an admin can \
                 raise it with swarmr namespace update {0} --max-priority)",
                self.namespace
            )),
            _ => Ok(()),
        }
    }
}

/// Returns whether a network is the one to which every namespace may attach. In a cluster that does
/// not use the Kubernetes API, its name has no special meaning.
pub(super) fn is_pod_network(state: &State, name: &str) -> bool {
    let is_enabled = || (state.cluster()).is_some_and(|it| it.spec.kubernetes_api().is_some());
    name == NETWORK && (is_enabled() || state.all_documents().next().is_some())
}

fn raw_sockets(added: &[String]) -> Verdict {
    if added.iter().any(|it| capability_name(it) == "NET_RAW") {
        Err("capability NET_RAW lets a task forge its source address".to_owned())
    } else {
        Ok(())
    }
}

/// Returns whether a name has the form that engines generate. Such a volume has no prefix, although
/// it can belong to a task of any namespace.
pub(crate) fn is_anonymous_volume(name: &str) -> bool {
    name.len() == ANONYMOUS_NAME_BYTES && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the start of every expansion of a template whose first placeholder is the task's name,
/// which a [`NamePattern`] does not spell out. It ends with a dot, and so decides the namespace.
fn up_to_task_name(template: &str, spec: &ServiceSpec) -> Option<String> {
    let (literal, rest) = template.split_once("{{")?;
    let (action, _) = rest.split_once("}}")?;
    (action.trim() == ".Task.Name").then(|| format!("{literal}{}.", spec.name))
}

/// Returns whether no expansion of a template has an underscore, and so a namespace's prefix.
fn expands_without_underscore(template: &str, spec: &ServiceSpec) -> bool {
    let is_plain = |rest: &str| match rest.split_once("}}").map(|(action, _)| action.trim()) {
        Some(".Task.Slot" | ".Task.Ordinal" | ".Task.ID" | ".Node.ID" | ".Service.ID") => true,
        Some(".Service.Name" | ".Task.Name") => !spec.name.contains('_'),
        _ => false,
    };
    !template.contains('_') && template.split("{{").skip(1).all(is_plain)
}
