//! `swarmr audit`: shows and verifies the audit log.

use clap::Args;
use swarmr_api_types::audit::{AuditCheck, AuditRecord};
use swarmr_client::api;

use crate::connect::context::Context;
use crate::output::data::Data;
use crate::output::failure::{Exit, Failure};
use crate::output::format::{self, Columns, ListOptions};
use crate::output::{SafeText, safe_format};

const COLUMNS: Columns = Columns {
    default: "{{.At}}\t{{.By}}\t{{.From}}\t{{.Action}}\t{{.Name}}\t{{.Result}}",
    quiet: "{{.Operation}}",
    headings: &[
        ("Number", "NUMBER"),
        ("At", "TIME"),
        ("By", "BY"),
        ("From", "FROM"),
        ("Manager", "MANAGER"),
        ("Action", "ACTION"),
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Version", "VERSION"),
        ("Result", "RESULT"),
        ("Operation", "OPERATION"),
    ],
};

#[derive(Debug, Args)]
#[command(
    after_help = "Every requested change is recorded, even if it was rejected, and so are exec, attach, cp and port \
    forwarding. A record shows the caller (a client certificate's name, uid:N with a name for a user of a manager's \
    socket, task:… for a task, token:… for a joining node), the source address and the object. Secrets and the \
    arguments of commands are never recorded."
)]
pub(crate) struct AuditArgs {
    /// Show records since a time (2026-11-23T02:30:00Z or Unix seconds) or a duration ago (10m)
    #[arg(long, value_name = "INSTANT|DURATION")]
    since: Option<String>,
    /// Show records until a time or a duration ago, in the same formats as --since
    #[arg(long, value_name = "INSTANT|DURATION")]
    until: Option<String>,
    /// Number of most recent records to show; 0 shows all
    #[arg(long, value_name = "COUNT", default_value_t = 100)]
    limit: usize,
    /// Only show requests from this remote client (NAME) or this user of a manager's socket
    /// (NAME or uid:1000)
    #[arg(long, value_name = "NAME|uid:NUMBER")]
    by: Option<String>,
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Verify that no record on this manager's disk was modified or is missing
    #[arg(long, conflicts_with_all = ["since", "until", "by", "format"])]
    verify: bool,
}

pub(crate) async fn run(context: &Context, args: AuditArgs) -> Result<(), Failure> {
    if args.verify {
        return verify(context).await;
    }
    let limit = args.limit.to_string();
    let mut query = vec![("limit", limit.as_str())];
    for (key, value) in [
        ("since", &args.since),
        ("until", &args.until),
        ("by", &args.by),
    ] {
        query.extend(value.as_deref().map(|value| (key, value)));
    }
    let records = context.call(api::audit::list().query(&query)).await?;
    let rows: Vec<Data> = records.iter().map(row).collect();
    let wanted = ListOptions {
        format: args.format.as_deref(),
        quiet: false,
    };
    context.print(&format::list(COLUMNS, &rows, wanted)?)
}

fn row(record: &AuditRecord) -> Data {
    let version = record.version.map(|version| version.to_string());
    let result = match &record.refused {
        Some(reason) => format!("refused: {reason}"),
        None => "done".to_owned(),
    };
    format::row([
        ("Number", record.number.to_string().into()),
        ("At", record.at.whole_seconds().to_string().into()),
        ("By", record.by.clone().into()),
        ("From", record.from.clone().into()),
        ("Manager", record.manager.to_string().into()),
        ("Action", record.action.clone().into()),
        ("ID", record.id.clone().into()),
        ("Name", record.name.clone().into()),
        ("Version", version.unwrap_or_default().into()),
        ("Result", result.into()),
        ("Operation", record.operation.to_string().into()),
    ])
}

async fn verify(context: &Context) -> Result<(), Failure> {
    let found = context.call(api::audit::check()).await?;
    let AuditCheck {
        first, last, hash, ..
    } = &found;
    if !found.problems.is_empty() {
        let problems = SafeText::join(&found.problems, "\n");
        return Err(Failure::new(Exit::Error, problems).next(
            "Missing records may have been written while this manager was offline; check the other managers.",
        ));
    }
    context.print(&match last {
        0 => safe_format!("There are no records yet.\n"),
        _ => safe_format!(
            "Records {} to {} are intact. Hash of the last record:\n{}\n",
            first,
            last,
            hash
        ),
    })
}

#[cfg(test)]
mod tests {
    use swarmr_spec::{NodeId, OperationId, Timestamp};

    use super::*;

    #[test]
    fn table_shows_actor_action_and_outcome() {
        let record = |refused: Option<&str>| AuditRecord {
            number: 1,
            at: Timestamp(1_763_877_323_500_677_043),
            operation: OperationId::from_bits(1),
            by: "alice".to_owned(),
            from: "192.0.2.7".to_owned(),
            manager: NodeId::from_bits(1),
            action: "service update".to_owned(),
            id: "x".to_owned(),
            name: "web".to_owned(),
            version: Some(12),
            refused: refused.map(ToOwned::to_owned),
        };
        let rows = [row(&record(None)), row(&record(Some("no")))];
        let table = format::list(COLUMNS, &rows, ListOptions::default()).unwrap();
        let lines: Vec<Vec<&str>> = table
            .lines()
            .map(|line| {
                line.split("   ")
                    .map(str::trim)
                    .filter(|it| !it.is_empty())
                    .collect()
            })
            .collect();
        let wanted = |result| {
            let at = "2025-11-23T05:55:23Z";
            vec![at, "alice", "192.0.2.7", "service update", "web", result]
        };
        assert_eq!(lines[1..], [wanted("done"), wanted("refused: no")]);
    }
}
