//! Plans the replicas, backup runs and automatic failovers of volumes.

mod backups;
mod copies;
mod groups;
mod operation;
mod replicas;

use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::objects::protection::{PlannedProtection, VolumeProtection};
use swarmr_state::objects::volume::Affinity;
use swarmr_state::{Rejected, ServiceFeature, State};

use self::groups::Users;

/// How often a node that may still come back is checked again.
const RECHECK_INTERVAL: Nanos = Nanos::from_secs(10);

/// The result of one pass over all protected volumes.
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

/// Returns the changes that are due. The caller applies them, and plans again until there are none.
pub fn plan_protection(state: &State, now: Timestamp) -> ProtectionPlan {
    let now = now.max(state.clock());
    let mut plan = ProtectionPlan::default();
    if is_in_use(state) {
        plan = plan_volumes(state, now);
    }
    operation::advance(state, now, &mut plan);
    plan
}

fn plan_volumes(state: &State, now: Timestamp) -> ProtectionPlan {
    let mut plan = ProtectionPlan::default();
    let users = Users::of(state);
    plan.changes = groups::declarations(state, &users);
    plan.changes.extend(
        state
            .protections()
            .filter_map(|it| copies::change(state, &users, it)),
    );
    if !plan.changes.is_empty() {
        // The other steps read the settings and groups from the state.
        return plan;
    }
    let mut chooser = replicas::Chooser::new(state, &users, now);
    for record in state.protections() {
        if record
            .companions
            .first()
            .is_some_and(|it| *it < record.name)
        {
            continue;
        }
        let failover_problem = fail_over(state, &record.name, now, &mut plan);
        let shortage = chooser.choose(record, &mut plan);
        let group_problem = failover_problem.or(shortage);
        let group = record.group();
        for member in group.iter().filter_map(|name| state.protection(name)) {
            backups::schedule_volume(state, member, now, &mut plan);
            let problem = obstacle(state, &users, member)
                .or_else(|| group_problem.clone())
                .or_else(|| users.conflict(member));
            if problem != member.problem {
                let volume = member.name.clone();
                plan.changes
                    .push(PlannedProtection::SetProblem { volume, problem });
            }
        }
    }
    backups::share_snapshots(state, &mut plan);
    backups::schedule_cluster(state, now, &mut plan);
    plan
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
