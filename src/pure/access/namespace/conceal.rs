//! Removes the names of other namespaces' objects from texts that describe the whole cluster, such
//! as conflicts about ports and subnets.

use swarmr_spec::file::FileKind;
use swarmr_spec::namespace::{DEFAULT, NamespaceRoles};
use swarmr_spec::{NodeId, ServiceId};
use swarmr_state::{Rejected, State};

const HIDDEN: &str = "(another namespace)";
/// The words that a name follows in messages. Their plurals count too.
const KINDS: [&str; 9] = [
    "config",
    "container",
    "job",
    "network",
    "policy",
    "secret",
    "service",
    "task",
    "volume",
];

/// Replaces the names and IDs in `text` that a caller with these roles may not see.
///
/// A name in `default` has no prefix and could be an ordinary word, so it is recognized only after
/// its kind, and only if the object exists. The text must therefore not repeat the caller's input,
/// or the result would reveal which names exist.
pub fn conceal(text: &str, roles: &NamespaceRoles, state: &State) -> String {
    let viewer = Viewer { roles, state };
    let is_in_name = |it: char| it.is_ascii_alphanumeric() || matches!(it, '_' | '-' | '.');
    let mut concealed = String::with_capacity(text.len());
    // The kind that the next word may be the name of.
    let mut kind = "";
    for piece in text.split_inclusive(|it| !is_in_name(it)) {
        let word = piece.trim_end_matches(|it| it == '.' || !is_in_name(it));
        let is_hidden = viewer.hides_word(kind, word);
        concealed.push_str(if is_hidden { HIDDEN } else { word });
        concealed.push_str(&piece[word.len()..]);
        let singular = word.strip_suffix('s').unwrap_or(word);
        let mut kinds = KINDS.into_iter().chain(["namespace"]);
        let continues_list =
            is_hidden || piece.ends_with(',') || word.contains('_') || matches!(word, "" | "and");
        kind = match kinds.find(|it| it.eq_ignore_ascii_case(singular)) {
            Some(kind) => kind,
            None if continues_list => kind,
            None => "",
        };
    }
    concealed
}

/// Removes what a caller with these roles may not see from the reason for a rejected write.
pub fn conceal_rejection(
    mut rejected: Rejected,
    roles: &NamespaceRoles,
    state: &State,
) -> Rejected {
    let viewer = Viewer { roles, state };
    let name = |name: &mut String| {
        if !viewer.can_see(name) {
            HIDDEN.clone_into(name);
        }
    };
    match &mut rejected {
        Rejected::PortTaken { by, .. }
        | Rejected::SubnetOverlaps { by, .. }
        | Rejected::Subnet6Overlaps { by, .. }
        | Rejected::ConditionFailed { name: by, .. } => name(by),
        Rejected::FileInUse { services, .. } => {
            services.iter_mut().for_each(name);
            services.dedup();
        }
        // The user is named after its kind, or by ID if it is a task.
        Rejected::InUse { by, .. } => match by.rsplit_once(' ') {
            Some(("task", _)) | None => *by = conceal(by, roles, state),
            Some((_, user)) if viewer.can_see(user) => {}
            Some(_) => "an object of another namespace".clone_into(by),
        },
        Rejected::Invalid { problem, .. }
        | Rejected::NotNow { problem, .. }
        | Rejected::Volume { problem, .. }
        | Rejected::RouteConflict { problem }
        | Rejected::Conflict { problem }
        | Rejected::DependencyCircle {
            circle: problem, ..
        } => *problem = conceal(problem, roles, state),
        _ => {}
    }
    rejected
}

#[derive(Clone, Copy)]
struct Viewer<'a> {
    roles: &'a NamespaceRoles,
    state: &'a State,
}

impl Viewer<'_> {
    fn has_role_in(self, namespace: &str) -> bool {
        self.roles.role_in(namespace).is_some()
    }

    /// Returns whether an object with this name would be visible.
    fn can_see(self, name: &str) -> bool {
        let mut own = self
            .roles
            .0
            .keys()
            .filter_map(|it| self.state.namespace(it));
        self.has_role_in(self.state.namespace_of(name))
            || super::references::is_pod_network(self.state, name)
            || own.any(|it| it.spec.shared_networks.iter().any(|it| it == name))
    }

    /// `kind` is the kind of object that precedes the word, or empty.
    fn hides_word(self, kind: &str, word: &str) -> bool {
        let state = self.state;
        if let Some(service) = self.service_with_id(word) {
            return !self.has_role_in(state.namespace_of_service(service));
        }
        if kind == "namespace" && state.namespace(word).is_some() {
            return !self.has_role_in(word);
        }
        let is_name = state.namespace_of(word) != DEFAULT
            || self.is_task_name(word)
            || (!kind.is_empty() && self.exists(word));
        is_name && !self.can_see(word)
    }

    /// Returns the service with this ID, or the service of the task with this ID.
    fn service_with_id(self, id: &str) -> Option<ServiceId> {
        let task = id.parse().ok().and_then(|id| self.state.task(id));
        let service = id.parse().ok().and_then(|id| self.state.service(id));
        task.map(|it| it.service).or(service.map(|it| it.id))
    }

    /// Returns whether a word is a service's name followed by a slot, like the names of tasks and
    /// their containers.
    fn is_task_name(self, word: &str) -> bool {
        word.match_indices('.').any(|(end, _)| {
            let slot = word[end + 1..].split('.').next().unwrap_or_default();
            let is_slot = slot.parse::<u64>().is_ok() || slot.parse::<NodeId>().is_ok();
            is_slot && self.is_service(&word[..end])
        })
    }

    fn is_service(self, name: &str) -> bool {
        self.state.find_service_named(name).is_some()
    }

    fn exists(self, name: &str) -> bool {
        let state = self.state;
        self.is_service(name)
            || state.selector_service(name).is_some()
            || state.network_policy(name).is_some()
            || state.file_named(FileKind::Secret, name).is_some()
            || state.file_named(FileKind::Config, name).is_some()
            || state.volume_copies(name).next().is_some()
            || (state.networks()).any(|it| it.name() == name && !it.spec.ingress)
    }
}
