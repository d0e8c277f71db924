//! `swarmr service history`.

use clap::Args;
use swarmr_api_types::format::age;
use swarmr_api_types::revision::Revision;
use swarmr_client::api;
use swarmr_spec::Timestamp;

use crate::connect::context::Context;
use crate::output::SafeText;
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns, ListOptions};

const COLUMNS: Columns = Columns {
    default: "{{.Revision}}\t{{.Created}}\t{{.Cause}}\t{{.Changes}}",
    quiet: "{{.Revision}}",
    headings: &[
        ("Revision", "REVISION"),
        ("Created", "CREATED"),
        ("Cause", "CAUSE"),
        ("Changes", "CHANGES"),
        ("Current", "CURRENT"),
        ("Healthy", "HEALTHY"),
    ],
};

#[derive(Debug, Args)]
pub(crate) struct HistoryArgs {
    /// Service ID or name
    pub(super) service: String,
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Only print revision numbers
    #[arg(short, long)]
    quiet: bool,
}

pub(super) async fn run(context: &Context, args: HistoryArgs) -> Result<(), Failure> {
    let revisions = context
        .call(api::services::revisions(&args.service))
        .await?;
    let options = ListOptions {
        format: args.format.as_deref(),
        quiet: args.quiet,
    };
    context.print(&table(&revisions, options, context.now())?)
}

fn table(
    revisions: &[Revision],
    options: ListOptions<'_>,
    now: Timestamp,
) -> Result<SafeText, Failure> {
    let rows: Vec<Data> = revisions
        .iter()
        .map(|revision| row(revision, now))
        .collect();
    Ok(format::list(COLUMNS, &rows, options)?)
}

fn row(revision: &Revision, now: Timestamp) -> Data {
    let number = revision.revision;
    let text = if revision.current {
        format!("{number} (current)")
    } else {
        number.to_string()
    };
    format::row([
        ("Revision", text.into()),
        ("Created", age::ago(revision.created_at, now).into()),
        ("Cause", revision.cause.clone().into()),
        ("Changes", revision.changes.join(", ").into()),
        ("Healthy", revision.healthy.to_string().into()),
        ("Current", revision.current.to_string().into()),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_current_revision_is_marked() {
        let now: Timestamp = "2026-11-23T03:00:00Z".parse().unwrap();
        let revision = |revision, cause: &str, changes: &[&str], current| Revision {
            healthy: true,
            revision,
            created_at: "2026-11-23T02:00:00Z".parse().unwrap(),
            cause: cause.to_owned(),
            current,
            changes: changes.iter().map(|text| (*text).to_owned()).collect(),
            spec: None,
        };
        let revisions = [
            revision(3, "rolled back to 1", &["image web:2 to web:1"], true),
            revision(2, "updated", &["image web:1 to web:2", "env LOG"], false),
            revision(1, "created", &[], false),
        ];
        let expected = [
            "REVISION      CREATED             CAUSE              CHANGES",
            "3 (current)   about an hour ago   rolled back to 1   image web:2 to web:1",
            "2             about an hour ago   updated            image web:1 to web:2, env LOG",
            "1             about an hour ago   created            ",
        ];
        let shown = table(&revisions, ListOptions::default(), now).unwrap();
        assert_eq!(shown, expected.join("\n") + "\n");
    }
}
