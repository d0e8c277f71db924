//! `swarmr route stats`: a route's requests over time, its worst paths, its releases and its logs.

use clap::Args;
use swarmr_api_types::format::load::{mean, most};
use swarmr_api_types::format::{age, familiar_image};
use swarmr_api_types::route_stats::{
    LOG_LINES, PATH_COLUMNS, PathRequests, RouteStats, path_cells,
};
use swarmr_client::api;
use swarmr_spec::routing::parse_address;

use crate::commands::load::bars;
use crate::commands::service::logs;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::output::{SafeText, safe_format, table, terminal};

#[derive(Debug, Args)]
pub(crate) struct StatsArgs {
    /// Route to show; a host without a path selects the sum of its routes
    #[arg(value_name = "HOST[/PATH]")]
    route: String,
    /// Start of the period: a duration ago (1h) or a time, at most one day ago
    #[arg(long, value_name = "TIME", default_value = "24h")]
    since: String,
    /// Print as JSON, including every step, without logs
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(context: &Context, args: &StatsArgs) -> Result<(), Failure> {
    let address = parse_address(&args.route)?;
    let (host, path) = address.split_at(address.find('/').unwrap_or(address.len()));
    let mut query = vec![("host", host), ("since", args.since.as_str())];
    if args.route.contains('/') {
        query.push(("path", if path.is_empty() { "/" } else { path }));
    }
    let stats = context.call(api::routes::stats().query(&query)).await?;
    if stats.routes.is_empty() || !stats.services.iter().all(|it| context.scope.contains(it)) {
        let failure = Failure::new(Exit::NotFound, format!("no such route: {}", args.route));
        return Err(failure.next("\"swarmr route ls -q\" lists the routes."));
    }
    if args.json {
        let json = serde_json::to_string_pretty(&stats)
            .map_err(|error| Failure::error(format!("cannot encode the report: {error}")))?;
        return context.print(&SafeText::lines_of(json.lines()));
    }
    context.print(&render(&stats, terminal::shows_bars()))?;
    for node in &stats.errors {
        context.say(&format!(
            "warning: the requests of node {} are missing: {}",
            node.hostname, node.error
        ));
    }
    let (since, until) = stats.log_period();
    for service in &stats.services {
        let end = until.whole_seconds();
        context.print(&safe_format!(
            "\nLogs of {} in the minute before {}:\n",
            service,
            end.to_string()
        ))?;
        if let Err(failure) = logs::print_period(context, service, (since, until), LOG_LINES).await
        {
            if matches!(failure.exit, Exit::Done) {
                return Err(failure);
            }
            context.say(&failure.about("warning: cannot read all logs").message);
        }
    }
    Ok(())
}

fn render(stats: &RouteStats, with_bars: bool) -> SafeText {
    let mut parts = Vec::new();
    if !stats.problems.is_empty() {
        let problems = stats.problems.iter();
        parts.push(SafeText::lines_of(
            problems.map(|it| format!("Problem: {it}")),
        ));
    }
    let routes = stats.routes.join(", ");
    if stats.steps.is_empty() {
        parts.push(safe_format!("{} had no requests in this period.\n", routes));
    } else {
        let since = stats.since.to_string();
        let heading = safe_format!("{} since {}:\n", routes, since);
        parts.push(heading.then(&history(stats, with_bars)));
    }
    parts.extend(paths("SLOWEST PATHS", &stats.slowest_paths));
    parts.extend(paths("FAILING PATHS", &stats.failing_paths));
    if !stats.releases.is_empty() {
        let mut lines = vec![safe_format!("RELEASED\tSERVICE\tREVISION\tCAUSE\tIMAGE")];
        lines.extend(stats.releases.iter().map(|it| {
            let when = age::ago(it.at, stats.until);
            let revision = it.revision.to_string();
            let image = familiar_image(&it.image);
            safe_format!(
                "{}\t{}\t{}\t{}\t{}",
                when,
                it.service,
                revision,
                it.cause,
                image
            )
        }));
        parts.push(table::align(&lines));
    }
    SafeText::join(parts, "\n")
}

fn history(stats: &RouteStats, with_bars: bool) -> SafeText {
    let mut lines = vec![safe_format!("\tLATEST\tAVERAGE\tPEAK\t")];
    lines.extend(stats.series().map(|series| {
        let values = &series.values;
        let latest = values.last().copied().flatten();
        let [latest, average, peak] = [latest, mean(values), most(values)].map(series.write);
        let chart = if with_bars {
            bars(values, series.least)
        } else {
            String::new()
        };
        safe_format!(
            "{}\t{}\t{}\t{}\t{}",
            series.title,
            latest,
            average,
            peak,
            chart
        )
    }));
    let positions = stats.release_positions();
    if with_bars && !positions.is_empty() {
        let mut marks = vec![None; stats.steps.len()];
        for position in positions {
            if let Some(mark) = marks.get_mut((position * stats.steps.len() as f64) as usize) {
                *mark = Some(1.0);
            }
        }
        let marks = bars(&marks, 1.0).replace(|it| it != ' ', "^");
        lines.push(safe_format!("Releases\t\t\t\t{}", marks));
    }
    table::align(&lines)
}

fn paths(title: &str, paths: &[PathRequests]) -> Option<SafeText> {
    let mut headings = PATH_COLUMNS.map(str::to_uppercase);
    title.clone_into(&mut headings[0]);
    let rows = std::iter::once(headings).chain(paths.iter().map(path_cells));
    let lines = Vec::from_iter(rows.map(|cells| SafeText::join(cells, "\t")));
    (!paths.is_empty()).then(|| table::align(&lines))
}

#[cfg(test)]
mod tests {
    use swarmr_api_types::route_stats::{RequestSummary, ServiceRelease};
    use swarmr_spec::{Nanos, Timestamp};

    use super::*;

    #[test]
    fn a_release_is_marked_below_the_step_that_became_slow() {
        let step = |bucket: usize, max_ms| {
            let mut step = RequestSummary {
                max_ms,
                ..RequestSummary::default()
            };
            step.latency[bucket] = 60;
            step
        };
        let at = |seconds| Timestamp(0) + Nanos::from_secs(seconds);
        let stats = RouteStats {
            until: at(180),
            step_s: 60,
            steps: vec![step(0, 1), step(0, 1), step(13, 20_000)],
            slowest_paths: vec![PathRequests {
                path: "GET /\u{1b}[2J".to_owned(),
                requests: step(13, 20_000),
            }],
            releases: vec![ServiceRelease {
                at: at(130),
                ..ServiceRelease::default()
            }],
            ..RouteStats::default()
        };
        let text = render(&stats, true);
        let column = |title: &str, mark: char| {
            let line = text.lines().find(|it| it.starts_with(title)).unwrap();
            line.chars().position(|it| it == mark).unwrap()
        };
        assert_eq!(
            column("Releases", '^'),
            column("p99 latency", '█'),
            "{text}"
        );
        assert!(text.contains("20 s") && !text.contains('\u{1b}'), "{text}");
    }
}
