//! Plans the replicas, backup runs and automatic failovers of volumes.

mod backups;
mod copies;
mod groups;
mod operation;
mod replicas;
mod scope;

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::assignment::{ChangeExtent, VolumeWatch};
use swarmr_state::objects::protection::{PlannedProtection, VolumeProtection};
use swarmr_state::objects::volume::Affinity;
use swarmr_state::{Rejected, ServiceFeature, State};

use self::groups::Users;
use self::replicas::Chooser;
use self::scope::Scope;

/// How often a node that may still come back is checked again.
const RECHECK_INTERVAL: Nanos = Nanos::from_secs(10);

/// The result of one pass.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProtectionPlan {
    pub changes: Vec<PlannedProtection>,
    /// When to plan again if the state does not change.
    pub wake_at: Option<Timestamp>,
}

impl ProtectionPlan {
    fn wake(&mut self, at: Timestamp) {
        self.wake_at = Some(self.wake_at.map_or(at, |earlier| earlier.min(at)));
    }
}

/// Plans only the groups whose inputs have changed, or whose time has come. Its plans equal those of a new
/// planner, which looks at all of them.
#[derive(Debug, Default)]
pub struct ProtectionPlanner {
    watch: VolumeWatch,
    /// The volumes to plan in the next pass, even if nothing changes. `None` stands for all.
    unsettled: Option<BTreeSet<String>>,
    /// When to plan each group again, by its first volume.
    timers: BTreeMap<String, Timestamp>,
    planned_at: Timestamp,
    planned_volumes: usize,
}

impl ProtectionPlanner {
    /// Returns the changes that are due. The caller applies them, and plans again until there are none.
    pub fn plan(&mut self, state: &State, now: Timestamp) -> ProtectionPlan {
        let now = now.max(state.clock());
        let mut plan = ProtectionPlan::default();
        if is_in_use(state) {
            plan = self.plan_volumes(state, now);
        } else {
            *self = Self::default();
        }
        operation::advance(state, now, &mut plan);
        plan
    }

    /// Returns how many protected volumes the last pass has looked at.
    pub const fn planned_volumes(&self) -> usize {
        self.planned_volumes
    }

    fn next_scope(&mut self, state: &State, now: Timestamp) -> Scope {
        let changes = self.watch.changes_until(state);
        if changes.extent != ChangeExtent::Named || now < self.planned_at {
            self.unsettled = None;
        }
        self.planned_at = now;
        let Some(unsettled) = &mut self.unsettled else {
            return Scope::All;
        };
        unsettled.extend(changes.names);
        let due = self.timers.iter().filter(|(_, at)| **at <= now);
        unsettled.extend(due.map(|(name, _)| name.clone()));
        Scope::around(state, unsettled)
    }

    fn plan_volumes(&mut self, state: &State, now: Timestamp) -> ProtectionPlan {
        let scope = self.next_scope(state, now);
        let records = scope.records(state);
        self.planned_volumes = records.len();
        let mut plan = ProtectionPlan::default();
        let users = Users::of(state, &scope);
        plan.changes = groups::declarations(state, &scope, &users);
        plan.changes.extend(
            records
                .iter()
                .filter_map(|it| copies::change(state, &users, it)),
        );
        if !plan.changes.is_empty() {
            // The other steps read the settings and groups from the state.
            return plan;
        }
        self.timers.retain(|name, _| !scope.contains(name));
        let unsettled = self.unsettled.insert(BTreeSet::new());
        let mut chooser = Chooser::new(state, &users, now);
        for record in records {
            let companion = record.companions.first();
            if companion.is_some_and(|it| *it < record.name) {
                continue;
            }
            let own = plan_group(state, &users, &mut chooser, record, now);
            // The changes may never be committed.
            if !own.changes.is_empty() || has_unavailable_node(state, record) {
                unsettled.insert(record.name.clone());
            }
            if let Some(at) = own.wake_at {
                self.timers.insert(record.name.clone(), at);
            }
            plan.changes.extend(own.changes);
        }
        plan.wake_at = self.timers.values().min().copied();
        backups::share_snapshots(state, &mut plan);
        backups::schedule_cluster(state, now, &mut plan);
        plan
    }
}

fn plan_group(
    state: &State,
    users: &Users<'_>,
    chooser: &mut Chooser<'_>,
    first: &VolumeProtection,
    now: Timestamp,
) -> ProtectionPlan {
    let mut plan = ProtectionPlan::default();
    let failover_problem = fail_over(state, &first.name, now, &mut plan);
    let shortage = chooser.choose(first, &mut plan);
    let group_problem = failover_problem.or(shortage);
    let group = first.group();
    for member in group.iter().filter_map(|name| state.protection(name)) {
        backups::schedule_volume(state, member, now, &mut plan);
        let problem = obstacle(state, users, member)
            .or_else(|| group_problem.clone())
            .or_else(|| users.conflict(member));
        if problem != member.problem {
            let volume = member.name.clone();
            plan.changes
                .push(PlannedProtection::SetProblem { volume, problem });
        }
    }
    plan
}

/// Returns whether a group's node or one of its holders takes no tasks. Its plan may then depend on the
/// time and, for a failover, on the room on all nodes.
fn has_unavailable_node(state: &State, first: &VolumeProtection) -> bool {
    let holders = first.replicas.keys().copied();
    let mut nodes = holders.chain(state.volume_node(&first.name));
    nodes.any(|id| {
        state
            .node(id)
            .is_none_or(|it| !it.takes_tasks() || !it.responds())
    })
}

fn is_in_use(state: &State) -> bool {
    state.protections().next().is_some()
        || state
            .cluster()
            .is_some_and(|it| it.spec.backup_policy().is_some())
        || state
            .services_with(ServiceFeature::Protection)
            .next()
            .is_some()
        || state
            .claimed_settings()
            .any(|(_, settings)| !settings.is_empty())
}

/// Fails a group over if its policy calls for that. Returns why that is not possible.
fn fail_over(
    state: &State,
    name: &str,
    now: Timestamp,
    plan: &mut ProtectionPlan,
) -> Option<String> {
    state.replication_policy(name)?.auto_failover?;
    let source = state.volume_node(name).and_then(|id| state.node(id));
    if source.is_some_and(|node| {
        node.is_engine_down() || (!node.responds() && node.is_expected_back(now))
    }) {
        plan.wake(now + RECHECK_INTERVAL);
    }
    let reason = match replicas::failover_target(state, name, now)? {
        Ok(node) => {
            let volume = name.to_owned();
            plan.changes.push(PlannedProtection::Failover {
                volume,
                node: Some(node),
                members: operation::failover_members(state, name, node, now),
            });
            return None;
        }
        Err(Rejected::Volume { problem, .. }) => problem,
        Err(other) => other.to_string(),
    };
    Some(format!("it cannot fail over automatically: {reason}"))
}

/// Returns why one of a volume's policies cannot take effect, whichever nodes are available.
fn obstacle(state: &State, users: &Users<'_>, record: &VolumeProtection) -> Option<String> {
    let name = record.name.as_str();
    let replication = state.replication_policy(name);
    let backup = state.backup_policy(name);
    if replication.is_none() && backup.is_none() {
        return None;
    }
    if state.volume_node(name).is_none() {
        let mounts = users.mounts(name);
        let will_bind = mounts.iter().any(|it| it.affinity == Affinity::Binds);
        let needs_binding = replication.is_some() || record.copies.is_empty();
        return (needs_binding && !will_bind && !mounts.is_empty()).then(|| {
            "it is not bound to a node, so it has no snapshots. Only a local volume that one \
             replica writes to, or that is mounted with pin=true, is bound"
                .to_owned()
        });
    }
    if let Some(policy) = backup.filter(|it| state.destination(&it.destination).is_none()) {
        return Some(format!(
            "backup destination {} does not exist; create it with `swarmr backup destination create`",
            policy.destination
        ));
    }
    replication?.auto_failover?;
    let mut services = users.following(name);
    let service = services.find(|it| !it.spec.is_strict_single())?;
    Some(format!(
        "it cannot fail over automatically, because service {} lacks --strict-single",
        service.name()
    ))
}
