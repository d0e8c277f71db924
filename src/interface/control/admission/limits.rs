//! Limits on the size of specs and on the number of objects, which keep every accepted state small
//! enough to be scheduled, listed and backed up. `docs/limits.md` lists them for users.
//!
//! A write is refused only if it ends above a limit and makes that excess worse, so objects that an
//! earlier release stored can still be updated, shrunk and removed. Totals are checked against the
//! local state, so concurrent writes can overshoot them slightly.

use serde::Serialize;
use swarmr_spec::json_size::JsonSize;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::validate::Problem;
use swarmr_spec::{ServiceId, ServiceSpec, budget};
use swarmr_state::command::{ServiceAction, ServiceChange};
use swarmr_state::encoding::codec;
use swarmr_state::store::service_index::Footprint;
use swarmr_state::{DocumentChange, FileSpec, Op, State};

use super::{AdmissionError, require_none};

pub const SERVICE_SPEC_BYTES: u64 = 2 << 20;
/// Applies to all other specs, and to the labels of secrets and configs.
pub const OTHER_SPEC_BYTES: u64 = 256 << 10;
/// Levels of nested objects and lists. Docker's own fields need 8.
pub const SPEC_DEPTH: u64 = 32;
/// Entries in any one list or map, such as a service's ports, variables or labels.
pub const SPEC_ENTRIES: u64 = 16_384;
pub const NETWORKS_PER_SERVICE: u64 = 256;
/// Applies to namespaces, and to selector services and network policies, which nodes keep in memory.
pub const SMALL_SPEC_BYTES: u64 = 32 << 10;

/// Applies to each Kubernetes object.
pub const DOCUMENT_BYTES: u64 = 3 << 20;

/// The limits on the cluster as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterLimits {
    pub services: u64,
    /// Requested tasks, not counting those that have finished.
    pub tasks: u64,
    pub ports: u64,
    /// DNS and load-balancing records, which every node on a network keeps in memory.
    pub records: u64,
    pub service_spec_bytes: u64,
    pub networks: u64,
    /// Secrets and configs together.
    pub files: u64,
    pub file_bytes: u64,
    pub clients: u64,
    pub registries: u64,
    pub routes: u64,
    /// Routes times the tasks of their services. Every node keeps them all in memory.
    pub route_backends: u64,
    pub users: u64,
    pub namespaces: u64,
    pub selector_services: u64,
    pub network_policies: u64,
}

pub const CLUSTER: ClusterLimits = ClusterLimits {
    services: 20_000,
    tasks: 500_000,
    ports: 100_000,
    records: 2_000_000,
    service_spec_bytes: 256 << 20,
    networks: 5_000,
    files: 500_000,
    file_bytes: 1 << 30,
    clients: 10_000,
    registries: 1_000,
    routes: 5_000,
    route_backends: 200_000,
    users: 1_000,
    namespaces: 1_000,
    selector_services: 5_000,
    network_policies: 5_000,
};

/// Checks a service spec by itself. `stored` is the spec that it replaces. Front ends call this
/// before validation, whose cost these limits bound.
pub fn check_service_spec(
    spec: &ServiceSpec,
    stored: Option<&ServiceSpec>,
) -> Result<(), AdmissionError> {
    let mut violations = LimitViolations::default();
    violations.document("Spec", spec, stored, SERVICE_SPEC_BYTES);
    let networks = |spec: &ServiceSpec| spec.networks().len() as u64;
    violations.count(
        "TaskTemplate.Networks",
        (stored.map_or(0, networks), networks(spec)),
        (NETWORKS_PER_SERVICE, "networks per service"),
        "attach the service to fewer networks",
    );
    require_none("service", violations.0)
}

/// Checks the spec of another kind of object. `stored` is the spec that it replaces.
pub fn check_spec<T: Serialize>(
    kind: &'static str,
    spec: &T,
    stored: Option<&T>,
) -> Result<(), AdmissionError> {
    let mut violations = LimitViolations::default();
    violations.document("Spec", spec, stored, OTHER_SPEC_BYTES);
    require_none(kind, violations.0)
}

/// Checks an operation against all limits.
pub fn check(op: &Op, state: &State, limits: &ClusterLimits) -> Result<(), AdmissionError> {
    let networks = || state.networks().len() + state.local_networks().len();
    match op {
        Op::CreateService { id, spec, .. } => check_service(*id, spec, state, limits),
        Op::UpdateService { id, change, .. } => match &**change {
            ServiceChange::Spec(spec) => check_service(*id, spec, state, limits),
            // A rollback may restore an oversized spec, which the cluster has already stored.
            ServiceChange::RollBack => {
                let previous = state.service(*id).and_then(|it| it.previous.as_ref());
                previous.map_or(Ok(()), |it| check_totals(*id, &it.spec, state, limits))
            }
        },
        Op::SteerService {
            id,
            steer: ServiceAction::RollBackTo { revision },
        } => {
            let spec = state.service(*id).and_then(|service| {
                let mut spec = ServiceSpec::clone(&service.revision_at(*revision)?.spec);
                // A rollback to a revision keeps the current number of replicas.
                spec.mode = service.spec.mode.clone();
                Some(spec)
            });
            spec.map_or(Ok(()), |it| check_totals(*id, &it, state, limits))
        }
        Op::CreateNetwork { spec, .. } => {
            check_spec("network", &**spec, None)?;
            check_one_more(
                "network",
                networks(),
                (limits.networks, "networks per cluster"),
            )
        }
        Op::CreateLocalNetwork { spec, .. } => {
            check_spec("network", &**spec, None)?;
            check_one_more(
                "network",
                networks(),
                (limits.networks, "networks per cluster"),
            )
        }
        Op::CreateConfig { spec, .. } => check_new_file(&**spec, None, state, limits),
        Op::CreateSecret { spec, .. } => check_new_file(&**spec, None, state, limits),
        Op::RenewConfig { former, spec, .. } => check_new_file(
            &**spec,
            state.config(*former).map(|it| &it.spec),
            state,
            limits,
        ),
        Op::RenewSecret { former, spec, .. } => check_new_file(
            &**spec,
            state.secret(*former).map(|it| &it.spec),
            state,
            limits,
        ),
        Op::UpdateConfig { id, spec, .. } => {
            check_file_update(&**spec, state.config(*id).map(|it| &it.spec), state, limits)
        }
        Op::UpdateSecret { id, spec, .. } => {
            check_file_update(&**spec, state.secret(*id).map(|it| &it.spec), state, limits)
        }
        Op::UpdateNode { id, spec, .. } => {
            check_spec("node", spec, state.node(*id).map(|it| &it.spec))
        }
        Op::UpdateCluster { spec, .. } | Op::ChangeRoot { spec, .. } => {
            check_spec("cluster", &**spec, state.cluster().map(|it| &it.spec))
        }
        Op::WriteNamespace { spec, .. } => {
            let stored = state.namespace(&spec.name).map(|it| &it.spec);
            let count = (state.namespaces().count(), limits.namespaces);
            check_object(("namespace", "namespaces"), (&**spec, stored), count)
        }
        Op::WriteSelectorService { spec, .. } => {
            let stored = state.selector_service(&spec.name).map(|it| &it.spec);
            let count = (state.selector_services().count(), limits.selector_services);
            let words = ("selector service", "selector services");
            // Endpoints have a limit of their own.
            let measured = |spec: &SelectorServiceSpec| SelectorServiceSpec {
                endpoints: Vec::new(),
                ..spec.clone()
            };
            check_object(
                words,
                (&measured(spec), stored.map(measured).as_ref()),
                count,
            )?;
            let old = stored.map_or(0, |it| it.routes.len());
            let new = spec.routes.len();
            if new > old {
                check_more_routes((new - old) as u64, state, limits)
            } else {
                Ok(())
            }
        }
        Op::WriteDocuments(write) => write.changes.iter().try_for_each(check_document),
        Op::SetTaskMetadata { .. } => check_request_size("pod", op),
        Op::WriteNetworkPolicy { spec, .. } => {
            let stored = state.network_policy(&spec.name).map(|it| &it.spec);
            let count = (state.network_policies().count(), limits.network_policies);
            let words = ("network policy", "network policies");
            check_object(words, (&**spec, stored), count)
        }
        Op::UpdateUser { .. } => check_request_size("user", op),
        Op::CreateWebhook { .. } => check_request_size("webhook", op),
        Op::CreateToken(_) => check_request_size("token", op),
        Op::ChangeVolume { .. } => check_request_size("volume", op),
        Op::CreateClient { .. } => {
            check_request_size("client", op)?;
            // Sessions have their own limit, and must not keep an admin from creating a client.
            let logins = state.oidc_sessions().filter(|it| it.client.is_some());
            let clients = state.clients().len().saturating_sub(logins.count());
            check_one_more("client", clients, (limits.clients, "clients per cluster"))
        }
        Op::CreateUser { .. } => {
            check_request_size("user", op)?;
            check_one_more(
                "user",
                state.users().len(),
                (limits.users, "users per cluster"),
            )
        }
        Op::SetRegistry { name, .. } => {
            check_request_size("registry", op)?;
            let others = state.registries().filter(|it| it.name != *name).count();
            check_one_more(
                "registry",
                others,
                (limits.registries, "registries per cluster"),
            )
        }
        _ => Ok(()),
    }
}

/// Checks a new or changed object of a kind of which the cluster has `count`.
fn check_object<T: Serialize>(
    (kind, plural): (&'static str, &str),
    (spec, stored): (&T, Option<&T>),
    (count, limit): (usize, u64),
) -> Result<(), AdmissionError> {
    let mut violations = LimitViolations::default();
    violations.document("Spec", spec, stored, SMALL_SPEC_BYTES);
    require_none(kind, violations.0)?;
    match stored {
        Some(_) => Ok(()),
        None => check_one_more(kind, count, (limit, &format!("{plural} per cluster"))),
    }
}

fn check_service(
    id: ServiceId,
    spec: &ServiceSpec,
    state: &State,
    limits: &ClusterLimits,
) -> Result<(), AdmissionError> {
    let stored = state.service(id).map(|it| &*it.spec);
    check_service_spec(spec, stored)?;
    if stored.is_none() {
        let services = state.services().len();
        check_one_more(
            "service",
            services,
            (limits.services, "services per cluster"),
        )?;
    }
    check_totals(id, spec, state, limits)
}

/// Checks the cluster's totals as they would be if service `id` had `spec`.
fn check_totals(
    id: ServiceId,
    spec: &ServiceSpec,
    state: &State,
    limits: &ClusterLimits,
) -> Result<(), AdmissionError> {
    let old = state.footprint(id);
    let new = Footprint::of(spec);
    let before = state.total_footprint();
    let after = before.replacing(old, new);
    let nodes = state.nodes().len();
    let mut violations = LimitViolations::default();
    violations.count(
        "Mode",
        (before.tasks(nodes), after.tasks(nodes)),
        (limits.tasks, "tasks per cluster"),
        "use fewer replicas, or scale down or remove another service",
    );
    let steps = |tasks: u64, spec: &ServiceSpec| tasks.saturating_mul(spec.steps_per_task() as u64);
    let stored_steps = state
        .service(id)
        .map_or(0, |it| steps(old.tasks(nodes), &it.spec));
    violations.count(
        "TaskTemplate.ContainerSpec",
        (stored_steps, steps(new.tasks(nodes), spec)),
        (
            budget::STEPS as u64,
            "steps to name the hosts and volumes of all tasks",
        ),
        "use fewer replicas, volumes or labels, or templates that only insert fields",
    );
    violations.count(
        "EndpointSpec.Ports",
        (before.ports, after.ports),
        (limits.ports, "published ports per cluster"),
        "publish fewer ports, or remove another service",
    );
    violations.count(
        "Spec",
        (before.records(nodes), after.records(nodes)),
        (
            limits.records,
            "network records (tasks times names times published ports) per cluster",
        ),
        "use fewer replicas, aliases or ports, or the host's network",
    );
    violations.bytes(
        "Spec",
        (before.spec_bytes, after.spec_bytes),
        (limits.service_spec_bytes, "for all service specs together"),
        "move large values into configs, or remove another service",
    );
    if spec.has_routes() {
        let of_selectors = state.selector_route_count();
        violations.count(
            "Swarmr.Routes",
            (before.routes + of_selectors, after.routes + of_selectors),
            (limits.routes, "routes per cluster"),
            "use a wildcard host, or remove other routes",
        );
        violations.count(
            "Swarmr.Routes",
            (before.backends(nodes), after.backends(nodes)),
            (
                limits.route_backends,
                "route backends (routes times tasks) per cluster",
            ),
            "use fewer routes or replicas",
        );
    }
    require_none("service", violations.0)
}

/// Checks the number of routes after a selector service has `added` some.
fn check_more_routes(
    added: u64,
    state: &State,
    limits: &ClusterLimits,
) -> Result<(), AdmissionError> {
    let before = state.total_footprint().routes + state.selector_route_count();
    let mut violations = LimitViolations::default();
    violations.count(
        "Routes",
        (before, before + added),
        (limits.routes, "routes per cluster"),
        "use a wildcard host, or remove other routes",
    );
    require_none("selector service", violations.0)
}

fn check_document(change: &DocumentChange) -> Result<(), AdmissionError> {
    let bytes = change
        .content
        .as_ref()
        .map_or(0, |it| it.body.expose().len());
    let mut violations = LimitViolations::default();
    violations.bytes(
        &change.key.to_string(),
        (0, bytes as u64),
        (DOCUMENT_BYTES, "as JSON, including managedFields"),
        "split the object",
    );
    require_none("object", violations.0)
}

/// Checks a new secret or config, or a new version of `former`.
fn check_new_file<S: FileSpec>(
    spec: &S,
    previous: Option<&S>,
    state: &State,
    limits: &ClusterLimits,
) -> Result<(), AdmissionError> {
    check_labels(spec, previous)?;
    let limit = (limits.files, "secrets and configs per cluster");
    check_one_more(S::KIND.word(), state.file_count(), limit)?;
    let before = state.file_bytes() as u64;
    let total = (before.min(limits.file_bytes), before + spec.size() as u64);
    check_file_bytes::<S>("Data", total, limits)
}

/// Checks an update of a secret or config, which can change only its labels.
fn check_file_update<S: FileSpec>(
    spec: &S,
    stored: Option<&S>,
    state: &State,
    limits: &ClusterLimits,
) -> Result<(), AdmissionError> {
    check_labels(spec, stored)?;
    let Some(stored) = stored else {
        return Ok(());
    };
    // An update may omit the payload.
    let label_bytes = |spec: &S| (spec.size() - spec.payload().len()) as u64;
    let before = state.file_bytes() as u64;
    let after = before + label_bytes(spec) - label_bytes(stored);
    check_file_bytes::<S>("Labels", (before, after), limits)
}

/// Checks the size of all secrets and configs, given as `total` before and after a write.
fn check_file_bytes<S: FileSpec>(
    field: &str,
    total: (u64, u64),
    limits: &ClusterLimits,
) -> Result<(), AdmissionError> {
    let mut violations = LimitViolations::default();
    violations.bytes(
        field,
        total,
        (limits.file_bytes, "for all secrets and configs together"),
        "remove secrets or configs that are no longer used",
    );
    require_none(S::KIND.word(), violations.0)
}

fn check_labels<S: FileSpec>(spec: &S, stored: Option<&S>) -> Result<(), AdmissionError> {
    let mut violations = LimitViolations::default();
    violations.document(
        "Labels",
        spec.labels(),
        stored.map(S::labels),
        OTHER_SPEC_BYTES,
    );
    require_none(S::KIND.word(), violations.0)
}

/// Limits an operation that has no JSON spec, by its size in the log.
fn check_request_size(kind: &'static str, op: &Op) -> Result<(), AdmissionError> {
    let bytes = codec::encode(op).map_or(0, |it| it.len() as u64);
    let mut violations = LimitViolations::default();
    let limit = (OTHER_SPEC_BYTES, "for this kind of request");
    violations.bytes("Request", (0, bytes), limit, "use shorter values");
    require_none(kind, violations.0)
}

fn check_one_more(
    kind: &'static str,
    count: usize,
    (limit, unit): (u64, &str),
) -> Result<(), AdmissionError> {
    if (count as u64) < limit {
        Ok(())
    } else {
        Err(AdmissionError::Refused(format!(
            "cannot create the {kind}: the limit is {limit} {unit}; remove some that are no longer used"
        )))
    }
}

/// How much one update may add to a size that was already above its limit. This lets an oversized
/// service be scaled or get a new image.
pub(super) const OVERSIZE_GROWTH_BYTES: u64 = 4 << 10;

/// The limits that a write exceeds. Each method takes the value before and after the write, and the
/// limit with a description of what it applies to.
#[derive(Default)]
pub(super) struct LimitViolations(pub(super) Vec<Problem>);

impl LimitViolations {
    pub(super) fn document<T: Serialize>(
        &mut self,
        field: &str,
        new: &T,
        stored: Option<&T>,
        bytes_max: u64,
    ) {
        let old = stored.map(JsonSize::of).unwrap_or_default();
        let new = JsonSize::of(new);
        let pair = |of: fn(JsonSize) -> usize| (of(old) as u64, of(new) as u64);
        self.bytes(
            field,
            pair(|it| it.bytes),
            (bytes_max, "as JSON"),
            "move large values into a config",
        );
        self.count(
            field,
            pair(|it| it.depth),
            (SPEC_DEPTH, "levels of nesting"),
            "remove the deeply nested field",
        );
        self.count(
            field,
            pair(|it| it.entries),
            (SPEC_ENTRIES, "entries in one list or map"),
            "use fewer ports, labels, variables or other entries",
        );
    }

    pub(super) fn count(
        &mut self,
        field: &str,
        (old, new): (u64, u64),
        (limit, unit): (u64, &str),
        fix: &str,
    ) {
        if new > limit.max(old) {
            self.add(
                field,
                new.to_string(),
                format!("the limit is {limit} {unit}"),
                fix,
            );
        }
    }

    pub(super) fn bytes(
        &mut self,
        field: &str,
        (old, new): (u64, u64),
        (limit, of): (u64, &str),
        fix: &str,
    ) {
        let allowed = if old > limit {
            old + OVERSIZE_GROWTH_BYTES
        } else {
            limit
        };
        if new > allowed {
            let limit = match limit >> 20 {
                0 => format!("{} KiB", limit >> 10),
                mib => format!("{mib} MiB"),
            };
            self.add(
                field,
                format!("{new} bytes"),
                format!("the limit is {limit} {of}"),
                fix,
            );
        }
    }

    fn add(&mut self, field: &str, got: String, allowed: String, fix: &str) {
        self.0.push(Problem {
            field: field.to_owned(),
            got,
            allowed,
            fix: fix.to_owned(),
        });
    }
}
