//! `swarmr backup coverage`.

use clap::Args;
use swarmr_api_types::coverage::{Coverage, DataKind};
use swarmr_api_types::format::age;
use swarmr_spec::Timestamp;

use crate::connect::context::Context;
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns, ListOptions};

const COLUMNS: Columns = Columns {
    default: "{{.Kind}}\t{{.Name}}\t{{.Services}}\t{{.Nodes}}\t{{.Backup}}\t{{.Replica}}",
    quiet: "{{.Name}}",
    headings: &[
        ("Kind", "KIND"),
        ("Name", "NAME"),
        ("Services", "SERVICES"),
        ("Nodes", "NODES"),
        ("Backup", "BACKUP"),
        ("Replica", "REPLICA"),
        ("BackupName", "BACKUP NAME"),
    ],
};

#[derive(Debug, Args)]
pub(crate) struct CoverageArgs {
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
}

pub(super) async fn run(context: &Context, args: &CoverageArgs) -> Result<(), Failure> {
    let all = select(context, context.client.coverage().await?);
    let rows: Vec<Data> = all.iter().map(|it| row(it, context.now())).collect();
    let options = ListOptions {
        format: args.format.as_deref(),
        quiet: false,
    };
    context.print(&format::list(COLUMNS, &rows, options)?)
}

/// Returns the coverage of the mounts in scope.
pub(in crate::commands) async fn mounts(context: &Context) -> Result<Vec<Coverage>, Failure> {
    Ok(select(context, context.client.mount_coverage().await?))
}

/// Names everything in scope that has no backup, and fails for the data that needs a decision.
pub(super) async fn check(context: &Context) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for row in select(context, context.client.coverage().await?) {
        if !row.lacks_backup() {
            continue;
        }
        let message = format!("{row} is not backed up: {}", row.advice());
        if row.needs_policy() {
            failures.push(Failure::error(message));
        } else {
            context.say(&format!("warning: {message}"));
        }
    }
    Failure::join(failures)
}

fn select(context: &Context, mut rows: Vec<Coverage>) -> Vec<Coverage> {
    rows.retain(|row| is_in_scope(context, row));
    rows
}

fn is_in_scope(context: &Context, row: &Coverage) -> bool {
    context
        .scope
        .contains(row.services.first().unwrap_or(&row.name))
}

fn row(coverage: &Coverage, now: Timestamp) -> Data {
    let backup = match coverage.last_backup {
        Some(time) => age::ago(time, now),
        None if coverage.disposable => "disposable".to_owned(),
        None => "not covered".to_owned(),
    };
    let replica = match coverage.last_replica {
        Some(time) => age::ago(time, now),
        None if coverage.kind == DataKind::Image && coverage.nodes.len() > 1 => {
            format!("{} copies", coverage.nodes.len())
        }
        None => "none".to_owned(),
    };
    format::row([
        ("Kind", coverage.kind.to_string().into()),
        ("Name", coverage.name.clone().into()),
        ("Services", coverage.services.join(",").into()),
        ("Nodes", coverage.nodes.join(",").into()),
        ("Backup", backup.into()),
        ("Replica", replica.into()),
        ("BackupName", coverage.backup_name.clone().into()),
    ])
}
