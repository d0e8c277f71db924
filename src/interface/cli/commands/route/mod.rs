//! `swarmr route …`: shows HTTP routes and renews their certificates. Services set routes.

mod pending;
mod renew;
mod show;
mod stats;

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use swarmr_api_types::http_route::{CertificateState, RouteInfo, RouteTarget};
use swarmr_client::api;
use swarmr_spec::routing::parse_address;

pub(crate) use self::pending::{pending_certificate, wait_for_certificates};
pub(crate) use self::show::{certificate, traffic_cells};
use crate::connect::context::{Context, ListArgs};
use crate::output::data::Data;
use crate::output::failure::{Exit, Failure};
use crate::output::{SafeText, go_types};

/// Makes the daemon ask the nodes for their request figures and problems.
pub(crate) const FROM_NODES: (&str, &str) = ("traffic", "1");

#[derive(Debug, Subcommand)]
pub(crate) enum RouteCommand {
    /// List routes with their backends, certificates and problems
    #[command(
        alias = "list",
        after_help = "The filters are service=NAME and host=HOST. To add or remove a route, use \
        \"swarmr service update\" with --route-add or --route-rm."
    )]
    Ls(ListArgs),
    /// Show detailed information on one or more routes
    Inspect(InspectArgs),
    /// Show a route's requests over the last day, its slowest and failing paths, releases and logs
    Stats(stats::StatsArgs),
    /// Print the root certificate that clients need to trust routes with private names
    Ca,
    /// Replace the certificates and keys of hosts now
    Renew(renew::RenewArgs),
}

#[derive(Debug, Args)]
pub(crate) struct InspectArgs {
    /// Routes to show; a host without a path selects all of its routes
    #[arg(value_name = "HOST[/PATH]", required = true)]
    routes: Vec<String>,
    /// Output format: json, or a Go template
    #[arg(short, long, value_name = "FORMAT", conflicts_with = "pretty")]
    format: Option<String>,
    /// Print in a human-readable format
    #[arg(long)]
    pretty: bool,
}

pub(crate) async fn run(context: &Context, command: RouteCommand) -> Result<(), Failure> {
    match command {
        RouteCommand::Ls(args) => list(context, &args).await,
        RouteCommand::Inspect(args) => inspect(context, &args).await,
        RouteCommand::Stats(args) => stats::run(context, &args).await,
        RouteCommand::Renew(args) => renew::run(context, &args).await,
        RouteCommand::Ca => {
            let ca = context.call(api::routes::ca()).await?;
            context.print(&SafeText::lines_of(ca.certificate.lines()))
        }
    }
}

async fn list(context: &Context, args: &ListArgs) -> Result<(), Failure> {
    let mut query = Vec::new();
    let filters = context.scoped_filters(&args.filters).await?;
    for (key, value) in &filters {
        let is_repeated = query.iter().any(|(seen, _)| *seen == key.as_str());
        if !matches!(key.as_str(), "service" | "host") || is_repeated {
            return Err(Failure::usage(format!(
                "invalid filter {key:?}: expected service or host, each at most once"
            )));
        }
        query.push((key.as_str(), value.as_str()));
    }
    if !args.quiet {
        query.push(FROM_NODES);
    }
    let mut routes = context.call(api::routes::list().query(&query)).await?;
    if context.scope.name().is_some() {
        for route in &mut routes {
            context
                .scope
                .retain_and_shorten(&mut route.targets, |it| &mut it.service_name);
        }
        routes.retain(|route| !route.targets.is_empty());
    }
    context.print(&show::table(&routes, args.list_options(), context.now())?)
}

async fn inspect(context: &Context, args: &InspectArgs) -> Result<(), Failure> {
    let request = api::routes::list().query(&[FROM_NODES]).decode_as();
    let mut all: Vec<Data> = context.call(request).await?;
    // All targets of a route are in one namespace.
    all.retain(|route| match route.get("Targets") {
        Some(Data::List(targets)) => targets
            .iter()
            .all(|it| context.scope.has(it, "ServiceName")),
        _ => true,
    });
    let mut found = Vec::new();
    let mut failures = Vec::new();
    for name in &args.routes {
        let address = parse_address(name)?;
        let (host, path) = address.split_at(address.find('/').unwrap_or(address.len()));
        let path = if path.is_empty() { "/" } else { path };
        let matches = |route: &&Data| {
            let is = |key, text: &str| route.get(key) == Some(&Data::from(text));
            is("Host", host) && (!name.contains('/') || is("Path", path))
        };
        let before = found.len();
        found.extend(all.iter().filter(matches).cloned());
        if found.len() == before {
            let failure = Failure::new(Exit::NotFound, format!("no such route: {name}"));
            failures.push(failure.next("\"swarmr route ls -q\" lists the routes."));
        }
    }
    if !args.pretty && args.format.as_deref() != Some("pretty") {
        return context.print_inspected(&found, go_types::ANY, failures, args.format.as_deref());
    }
    let routes: Vec<RouteInfo> = serde_json::to_value(&found)
        .and_then(serde_json::from_value)
        .map_err(|error| Failure::error(format!("cannot decode the routes: {error}")))?;
    let texts = routes.iter().map(|it| show::pretty(it, context.now()));
    context.print(&SafeText::join(texts, "\n"))?;
    Failure::join(failures)
}

/// Tells the user the URLs of the services, which are given by name or ID. The services were
/// already written, so a failure is only a warning.
pub(crate) async fn print_urls(context: &Context, services: &[&str]) {
    if services.is_empty() {
        return;
    }
    let routes = match context.call(api::routes::list()).await {
        Ok(routes) => routes,
        Err(failure) => {
            return context.say(&failure.about("warning: cannot list the URLs").message);
        }
    };
    let is_selected = |target: &&RouteTarget| {
        let id = target.service_id.to_string();
        services.contains(&target.service_name.as_str()) || services.contains(&id.as_str())
    };
    let mut lines = BTreeSet::new();
    let mut warnings = BTreeSet::new();
    for route in &routes {
        let note = match &route.certificate {
            Some(it) if !matches!(it.state, CertificateState::Valid) => {
                format!(" (certificate {}; see \"swarmr route ls\")", it.state)
            }
            _ => String::new(),
        };
        for target in route.targets.iter().filter(is_selected) {
            lines.insert(format!("{}: {}{note}", target.service_name, route.url));
            warnings.extend(route.access_problems().map(|it| format!("warning: {it}")));
        }
    }
    for line in lines.into_iter().chain(warnings) {
        context.say(&line);
    }
}
