//! Audit records and the outcomes of writes: `/swarmr/v1/audit` and `/swarmr/v1/operations`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::{Nanos, NodeId, OperationId, Timestamp};
use swarmr_state::audit::file;
use swarmr_state::{AuditLog, Record};

/// The variable in which the relay of a client that uses SSH has the name of that client's user.
pub const SSH_USER_VARIABLE: &str = "SWARMR_SSH_USER";

/// The record of one requested change, or of an access to a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct AuditRecord {
    /// Sequence number, starting at 1, without gaps.
    pub number: u64,
    pub at: Timestamp,
    pub operation: OperationId,
    /// The caller: the name of a client certificate, `uid:0` or `uid:0 (alice)` for a user of a
    /// manager's Unix socket, or `token:worker` for a node that joined with a token.
    pub by: String,
    /// The caller's address, or `socket`.
    pub from: String,
    /// The manager that received the request.
    pub manager: NodeId,
    /// The action as the CLI names it, such as `service update`.
    pub action: String,
    /// The object's ID.
    #[serde(rename = "ID", default, skip_serializing_if = "String::is_empty")]
    pub id: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The object's version after the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// The reason, if the change was rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
}

impl From<&Record> for AuditRecord {
    fn from(record: &Record) -> Self {
        let access = record.lowered_access();
        let (action, name) = access.unwrap_or((&*record.action, record.name.as_str()));
        let refused = record.refused.as_ref().filter(|_| access.is_none());
        Self {
            number: record.number,
            at: record.at,
            operation: record.operation,
            by: record.by.clone(),
            from: record.from.clone(),
            manager: record.manager,
            action: action.to_owned(),
            id: record.object.clone(),
            name: name.to_owned(),
            version: record.version,
            refused: refused.map(ToString::to_string),
        }
    }
}

/// The result of verifying this manager's audit log against the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct AuditCheck {
    /// Number of the oldest record on this manager. Older ones were pruned, or predate this
    /// manager.
    pub first: u64,
    pub last: u64,
    /// Hash of all records up to the last one. Store it outside the cluster to compare it later.
    pub hash: String,
    /// Records that were modified or are missing.
    pub problems: Vec<String>,
}

impl From<file::Verification> for AuditCheck {
    fn from(found: file::Verification) -> Self {
        Self {
            first: found.first,
            last: found.head.number,
            hash: found.head.hash.hex(),
            problems: found.problems,
        }
    }
}

/// The outcome of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    Done,
    Refused,
    /// Not applied yet, but possibly still in flight.
    Pending,
    /// Never applied. Nothing was changed.
    NeverTaken,
    /// Either too old to still be in the audit log, or never applied.
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Operation {
    pub outcome: Outcome,
    /// The outcome as a sentence.
    pub message: String,
    /// The audit record, if the write was applied or rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<AuditRecord>,
}

/// A write that has been neither applied nor rejected after this long never will be, because
/// managers time out sooner.
const MAX_IN_FLIGHT: Nanos = Nanos::from_secs(30);
/// Tolerated clock skew between the managers and clients that generate operation IDs.
const MAX_CLOCK_SKEW: Nanos = Nanos::from_secs(60);

/// Determines the outcome of a write from the audit log.
pub fn operation(audit_log: &AuditLog, id: OperationId, now: Timestamp) -> Operation {
    if let Some(entry) = audit_log.find(id) {
        return finished_operation(AuditRecord::from(&entry.record));
    }
    let created_at = id.made_at();
    let pruned_until = audit_log.forgotten();
    let is_recent =
        created_at.is_some_and(|at| now < at + MAX_IN_FLIGHT && at < now + MAX_CLOCK_SKEW);
    let is_known = |pruned_until: Timestamp| {
        created_at.is_some_and(|at| at > pruned_until + MAX_CLOCK_SKEW && at <= now)
    };
    let (outcome, message) = match pruned_until {
        _ if is_recent => (
            Outcome::Pending,
            format!(
                "not applied yet; it can be in flight for up to {MAX_IN_FLIGHT} after it was sent"
            ),
        ),
        Some(pruned_until) if !is_known(pruned_until) => (
            Outcome::Unknown,
            format!(
                "too old or never applied: it is not among the changes recorded since {}",
                pruned_until.whole_seconds()
            ),
        ),
        // An operation ID derived from the client's own idempotency key contains no timestamp.
        _ if created_at.is_none() => (
            Outcome::NeverTaken,
            format!(
                "never applied: nothing was changed (if it was sent in the last {MAX_IN_FLIGHT}, check again)"
            ),
        ),
        _ => (
            Outcome::NeverTaken,
            "never applied: nothing was changed, and it is safe to retry".to_owned(),
        ),
    };
    Operation {
        outcome,
        message,
        record: None,
    }
}

fn finished_operation(record: AuditRecord) -> Operation {
    let AuditRecord {
        action, name, at, ..
    } = &record;
    let what = format!("{action} {name}");
    let what = what.trim_end();
    let at = at.whole_seconds();
    let (outcome, message) = match &record.refused {
        Some(reason) => (
            Outcome::Refused,
            format!("refused: {what} at {at}: {reason}; nothing was changed"),
        ),
        None => (Outcome::Done, format!("done: {what} at {at}")),
    };
    Operation {
        outcome,
        message,
        record: Some(record),
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::ServiceId;
    use swarmr_state::{Command, Op, Origin, State};

    use super::*;

    const SECOND: i64 = 1_000_000_000;

    /// Builds an audit log with one rejected write per second.
    fn trail(records: i64) -> AuditLog {
        let mut state = State::default();
        for second in 1..=records {
            let origin = Origin {
                operation: OperationId::from_bits(u128::try_from(second).unwrap()),
                digest: 0,
                by: "uid:0".to_owned(),
                from: "socket".to_owned(),
                manager: NodeId::from_bits(1),
            };
            let id = ServiceId::from_bits(1);
            let at = Timestamp(second * SECOND);
            let command = Command {
                origin: Some(Box::new(origin)),
                ..Command::new(at, Op::RemoveService { id })
            };
            state.apply(state.index() + 1, command);
        }
        state.trail().clone()
    }

    #[test]
    fn write_outcome_is_reported_only_when_known() {
        let all = i64::try_from(AuditLog::LENGTH).unwrap();
        let short = trail(3);
        let long = trail(all + 10);
        let now = Timestamp((all + 100) * SECOND);
        let sent = |second: i64| OperationId::fresh(Timestamp(second * SECOND), 7);
        let key = OperationId::of_key("key");
        let outcome = |trail: &AuditLog, id| operation(trail, id, now).outcome;
        assert_eq!(outcome(&short, OperationId::from_bits(3)), Outcome::Refused);
        assert_eq!(outcome(&short, key), Outcome::NeverTaken);
        assert_eq!(outcome(&short, sent(1)), Outcome::NeverTaken);
        assert_eq!(outcome(&short, sent(all + 90)), Outcome::Pending);
        // The records of the first ten seconds have been evicted.
        assert_eq!(outcome(&long, OperationId::from_bits(3)), Outcome::Unknown);
        assert_eq!(outcome(&long, key), Outcome::Unknown);
        assert_eq!(outcome(&long, sent(5)), Outcome::Unknown);
        assert_eq!(outcome(&long, sent(60)), Outcome::Unknown, "clocks differ");
        assert_eq!(outcome(&long, sent(80)), Outcome::NeverTaken);
        assert_eq!(outcome(&long, sent(all + 100_000)), Outcome::Unknown);
    }
}
