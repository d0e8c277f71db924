//! The snapshot before a release.
//!
//! - A release takes one if it runs a job, or gives a new image to a service that writes to a volume, and
//!   the stack has data.
//! - The plan says so, or why it takes none. That is no change of the stack, so the digest leaves it out.
//! - The request that applies the release takes it just before the commit. If that fails, or if the plan's
//!   promise can no longer be kept, nothing is applied.

use std::collections::BTreeMap;

use swarmr_api_types::release_plan::{ReleaseOptions, SNAPSHOT_DEADLINE};
use swarmr_protocol::volume::SnapshotCost;
use swarmr_spec::{NodeId, ServiceId, ServiceSpec};
use swarmr_state::judge::snapshot::{StackData, declared_by};
use swarmr_state::objects::stack_snapshot::SnapshotCause;
use swarmr_state::{Feature, State};
use tokio::time::timeout;

use super::{Planned, Planner};
use crate::request::{RequestContext, RequestError};
use crate::snapshots;

/// The most that one node copies for a release, where its file system has no reflinks.
pub(crate) const COPIED_BYTES_MAX: u64 = 4 << 30;
/// The most files and directories of one node.
pub(crate) const ENTRIES_MAX: u64 = 100_000;
/// A plan names this many of the volumes that are left out.
const NAMED_MAX: usize = 5;

impl Planner<'_> {
    /// Returns whether the planned operations give a new image to a service that writes to a volume.
    pub(super) fn replaces_writer(&self) -> bool {
        let writes = |spec: &ServiceSpec| spec.named_volumes().any(|mount| !mount.read_only);
        let has_other_image = |old: &ServiceSpec, new: &ServiceSpec| {
            let is_new = |image: &String| old.container_specs().all(|it| it.image != *image);
            new.container_specs().any(|it| is_new(&it.image))
        };
        let mut written = self.effects.iter().filter_map(|op| op.written_service());
        written.any(|(id, new)| {
            let old = self.state.service(id).map(|it| &*it.spec);
            !self.skipped.contains(&id)
                && writes(new)
                && old.is_some_and(|old| has_other_image(old, new))
        })
    }

    /// Refuses a job beside data that the release takes over. No snapshot covers that yet, because its
    /// container does not mount the new volume, and would not be paused.
    pub(super) fn check_adopted_data(&self) -> Result<(), RequestError> {
        let options = self.options;
        let wants_snapshot =
            !options.no_snapshot && options.imports_from.is_none() && options.restore.is_none();
        if !self.runs_job || !wants_snapshot || self.adopting.is_empty() {
            return Ok(());
        }
        let prefix = format!("{}_", self.stack);
        let names = self.adopting.iter();
        let names = Vec::from_iter(names.map(|it| it.strip_prefix(&prefix).unwrap_or(it)));
        Err(RequestError::Conflict(format!(
            "the release would run a job before a snapshot can cover the data in anonymous volumes; first run \
             \"swarmr deploy {}\" with unchanged jobs, or add --no-snapshot",
            names.join(" ")
        )))
    }

    /// Refuses to declare what a restore has left behind as the stack's own. It is not deleted then, because
    /// undoing the restore needs it.
    pub(super) fn check_undone_volumes(&self) -> Result<(), RequestError> {
        let mut stale = self.state.undone_volumes(self.stack);
        stale.retain(|name| {
            let mut written = self.effects.iter().filter_map(|op| op.written_service());
            written.any(|(_, spec)| declared_by(spec, name).is_some())
        });
        if stale.is_empty() || self.options.restore.is_some() {
            return Ok(());
        }
        Err(RequestError::Conflict(format!(
            "a restore has undone the release that added these volumes, so their data does not match the rest \
             of stack {}. To start them empty, run `swarmr volume rm {}` first. To keep their data, deploy \
             once with `external: true` and the volume's `name`",
            self.stack,
            Vec::from_iter(stale).join(" ")
        )))
    }
}

/// Decides on the snapshot of one planned release, and takes it.
#[derive(Debug)]
pub struct ReleaseSnapshot<'a> {
    api: &'a RequestContext,
    options: &'a ReleaseOptions,
    stack: String,
    data: StackData,
    /// Why it takes none, whatever the nodes report.
    ruled_out: Option<&'static str>,
}

impl<'a> ReleaseSnapshot<'a> {
    /// Returns `None` if the release needs or wants none. `state` is the one that it was planned from.
    pub fn of(
        api: &'a RequestContext,
        state: &State,
        options: &'a ReleaseOptions,
        planned: &Planned,
    ) -> Option<Self> {
        // An import keeps its way back by itself, and nothing serves while it waits.
        if !planned.may_change_data || options.no_snapshot || options.imports_from.is_some() {
            return None;
        }
        let stack = planned.commit.stack.clone();
        // The commit is refused, with a better reason than that of a failed snapshot.
        state.check_stack_prepared(&stack).ok()?;
        let specs: Vec<(ServiceId, &ServiceSpec)> = planned.commit.written_services().collect();
        let mut data = state.stack_data(&stack, &specs);
        for (_, adoption) in &planned.adoptions {
            data.volumes.remove(&adoption.to);
            let phrase = format!("volume {} (new in this release)", adoption.to);
            data.left_out.insert(phrase);
        }
        let is_first = state.stack_services(&stack).next().is_none();
        if data.volumes.is_empty() && (is_first || data.left_out.is_empty()) {
            return None;
        }
        let ruled_out = if !state.supports(Feature::StackSnapshots) {
            Some("the cluster's format level is below 6")
        } else if data.volumes.is_empty() {
            Some("none can cover the stack's data")
        } else {
            None
        };
        Some(Self {
            api,
            options,
            stack,
            data,
            ruled_out,
        })
    }

    /// Adds its line to the plan. Only for a caller who may deploy the stack does it ask the nodes.
    pub async fn describe(&self, planned: &mut Planned, may_deploy: bool) {
        let preview = &mut planned.preview;
        let left_out = self.left_out();
        let takes = format!(
            "the release first takes a snapshot of these volumes: {}",
            list(self.data.volumes.keys())
        );
        if let Some(reason) = self.ruled_out {
            let left_out = if self.data.volumes.is_empty() {
                left_out.as_str()
            } else {
                ""
            };
            let note = format!("the release takes no snapshot, because {reason}{left_out}");
            preview.notes.push(note);
        } else if !may_deploy {
            let note = format!("if the nodes have data and room, {takes}{left_out}");
            preview.notes.push(note);
        } else {
            match self.survey().await {
                Survey::NoData if left_out.is_empty() => {}
                Survey::NoData => {
                    let note = "the release takes no snapshot, because the volumes are empty";
                    preview.notes.push(format!("{note}{left_out}"));
                }
                Survey::Possible => {
                    preview.takes_snapshot = true;
                    preview.notes.push(format!("{takes}{left_out}"));
                }
                Survey::Impossible(reason) => {
                    let warning = format!("the release takes no snapshot: {reason}");
                    preview.warnings.push(warning);
                }
            }
        }
    }

    /// Returns whether to take it. The caller must be allowed to deploy the stack.
    pub async fn is_due(&self) -> bool {
        self.ruled_out.is_none()
            && (self.options.require_snapshot || self.survey().await == Survey::Possible)
    }

    /// Takes and records it, and returns its ID.
    pub async fn take(&self) -> Result<String, RequestError> {
        let volumes = self.data.volumes.clone();
        let cause = SnapshotCause::BeforeRelease;
        let taking = snapshots::take(&*self.api.control, &self.stack, volumes, cause, None);
        let reason = match timeout(SNAPSHOT_DEADLINE, Box::pin(taking)).await {
            Ok(Ok(snapshot)) => return Ok(snapshot.id),
            Ok(Err(error)) => self.api.conceal(&error.to_string()),
            Err(_) => format!("it took more than {} s", SNAPSHOT_DEADLINE.as_secs()),
        };
        Err(RequestError::Conflict(format!(
            "the snapshot before the release of stack {} has failed, so nothing was applied; try again, \
             or add --no-snapshot to go without one. The cause: {reason}",
            self.stack
        )))
    }

    async fn survey(&self) -> Survey {
        let control = &*self.api.control;
        match Box::pin(snapshots::survey(control, &self.data.volumes)).await {
            Ok(costs) => {
                let state = control.local_state();
                let hostnames = costs.iter().filter_map(|(node, _)| {
                    Some((*node, state.node(*node)?.description.hostname.clone()))
                });
                judge(&costs, &hostnames.collect())
            }
            Err(error) => Survey::Impossible(self.api.conceal(&error.to_string())),
        }
    }

    fn left_out(&self) -> String {
        if self.data.left_out.is_empty() {
            return String::new();
        }
        format!("; left out: {}", list(self.data.left_out.iter()))
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Survey {
    NoData,
    Possible,
    Impossible(String),
}

fn judge(costs: &[(NodeId, SnapshotCost)], hostnames: &BTreeMap<NodeId, String>) -> Survey {
    if costs.iter().all(|(_, cost)| !cost.has_data) {
        return Survey::NoData;
    }
    let obstacles = costs.iter().filter_map(|(node, cost)| {
        let hostname = hostnames.get(node).map_or("", String::as_str);
        Some(format!("node {hostname}: {}", obstacle(cost)?))
    });
    let obstacles = Vec::from_iter(obstacles);
    if obstacles.is_empty() {
        return Survey::Possible;
    }
    Survey::Impossible(obstacles.join("; "))
}

fn obstacle(cost: &SnapshotCost) -> Option<String> {
    let mebibytes = cost.copied_bytes.div_ceil(1 << 20);
    Some(if cost.entries > ENTRIES_MAX {
        format!("its volumes have more than {ENTRIES_MAX} files")
    } else if cost.is_incomplete {
        "it could not count its volumes' files in time".to_owned()
    } else if cost.copied_bytes > COPIED_BYTES_MAX {
        format!(
            "it would copy {mebibytes} MiB, and the limit is {} MiB; on XFS or Btrfs it would copy nothing",
            COPIED_BYTES_MAX >> 20
        )
    } else if cost.room == 0 {
        "its disk is low".to_owned()
    } else if cost.copied_bytes >= cost.room {
        format!("a copy of {mebibytes} MiB would leave its disk low")
    } else {
        return None;
    })
}

fn list<'a>(items: impl ExactSizeIterator<Item = &'a String>) -> String {
    let others = items.len().saturating_sub(NAMED_MAX);
    let named = Vec::from_iter(items.take(NAMED_MAX).map(String::as_str)).join(", ");
    match others {
        0 => named,
        _ => format!("{named} and {others} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: SnapshotCost = SnapshotCost {
        entries: 2_000,
        copied_bytes: 1 << 30,
        room: 50 << 30,
        has_data: true,
        is_incomplete: false,
    };

    fn survey(first: SnapshotCost, second: SnapshotCost) -> Survey {
        let nodes = [1, 2].map(NodeId::from_bits);
        let hostnames = [(nodes[0], "one".to_owned()), (nodes[1], "two".to_owned())];
        judge(&[(nodes[0], first), (nodes[1], second)], &hostnames.into())
    }

    #[test]
    fn only_a_stack_with_data_takes_a_snapshot() {
        let empty = SnapshotCost::default();
        assert_eq!(survey(empty, empty), Survey::NoData);
        let with_room = SnapshotCost { room: 1, ..empty };
        assert_eq!(survey(with_room, SMALL), Survey::Possible);
    }

    #[test]
    fn one_node_rules_a_snapshot_out_with_its_reason() {
        type Edit = fn(&mut SnapshotCost);
        let cases: [(Edit, &str); 5] = [
            (|it| it.copied_bytes = 10 << 30, "would copy 10240 MiB"),
            (|it| it.entries = ENTRIES_MAX + 1, "more than 100000 files"),
            (|it| it.is_incomplete = true, "in time"),
            (|it| it.room = 1 << 29, "1024 MiB would leave its disk low"),
            (|it| (it.copied_bytes, it.room) = (0, 0), "its disk is low"),
        ];
        for (edit, expected) in cases {
            let mut cost = SMALL;
            edit(&mut cost);
            let Survey::Impossible(reason) = survey(SMALL, cost) else {
                panic!("{expected}: it is possible");
            };
            assert!(reason.starts_with("node two: "), "{reason}");
            assert!(reason.contains(expected), "{reason}");
        }
    }
}
