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
    headings: &[("Name", "NAME"), ("Services", "SERVICES")],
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
    context.print(&format::list(
        COLUMNS,
        &rows(&services, &context.scope),
        options,
    )?)
}

fn rows(services: &[Service], scope: &Scope) -> Vec<Data> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for service in services {
        if let Some(stack) = service.spec.labels.get(NAMESPACE)
            && scope.contains_stack(stack)
        {
            *counts.entry(scope.short_stack(stack)).or_default() += 1;
        }
    }
    let mut counts: Vec<_> = counts.into_iter().collect();
    counts.sort_by(|(left, _), (right, _)| natural::compare(left, right));
    let row = |(name, count): &(&str, usize)| {
        format::row([
            ("Name", (*name).into()),
            ("Services", count.to_string().into()),
        ])
    };
    counts.iter().map(row).collect()
}
