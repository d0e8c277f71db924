//! `swarmr stack ls`.

use std::collections::BTreeMap;

use clap::Args;
use swarmr_api_types::Service;
use swarmr_api_types::format::natural;
use swarmr_client::api;
use swarmr_compose::NAMESPACE;

use crate::connect::context::{Context, filters};
use crate::connect::scope::Scope;
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns, ListOptions};

const COLUMNS: Columns = Columns {
    default: "{{.Name}}\t{{.Services}}",
    quiet: "{{.Name}}",
    headings: &[
        ("Name", "NAME"),
        ("Services", "SERVICES"),
        ("Maintenance", "MAINTENANCE"),
    ],
};
/// The default while some stack is in maintenance. Otherwise the columns are Docker's.
const WITH_MAINTENANCE: Columns = Columns {
    default: "{{.Name}}\t{{.Services}}\t{{.Maintenance}}",
    ..COLUMNS
};

#[derive(Debug, Args)]
pub(crate) struct StackListArgs {
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Only print names
    #[arg(short, long)]
    quiet: bool,
}

pub(super) async fn run(context: &Context, args: StackListArgs) -> Result<(), Failure> {
    let filters = filters(&[("label".to_owned(), NAMESPACE.to_owned())]).unwrap_or_default();
    let request = api::services::list().query(&[("filters", &filters)]);
    let services = context.call(request).await?;
    let options = ListOptions {
        format: args.format.as_deref(),
        quiet: args.quiet,
    };
    let has_maintenance = services
        .iter()
        .any(|it| it.swarmr.maintenance && context.scope.contains(&it.spec.name));
    let columns = if has_maintenance {
        WITH_MAINTENANCE
    } else {
        COLUMNS
    };
    context.print(&format::list(
        columns,
        &rows(&services, &context.scope),
        options,
    )?)
}

fn rows(services: &[Service], scope: &Scope) -> Vec<Data> {
    let mut counts: BTreeMap<&str, (usize, bool)> = BTreeMap::new();
    for service in services {
        if let Some(stack) = service.spec.labels.get(NAMESPACE)
            && scope.contains_stack(stack)
        {
            let (count, maintenance) = counts.entry(scope.short_stack(stack)).or_default();
            *count += 1;
            *maintenance |= service.swarmr.maintenance;
        }
    }
    let mut counts: Vec<_> = counts.into_iter().collect();
    counts.sort_by(|(left, _), (right, _)| natural::compare(left, right));
    let row = |(name, (count, maintenance)): &(&str, (usize, bool))| {
        format::row([
            ("Name", (*name).into()),
            ("Services", count.to_string().into()),
            (
                "Maintenance",
                if *maintenance { "on" } else { "off" }.into(),
            ),
        ])
    };
    counts.iter().map(row).collect()
}
