//! Resource usage: `swarmr top`, `service stats` and `node stats`.

mod spark;
mod stats;
mod table;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use clap::Args;
use tokio::time::sleep;

pub(crate) use self::stats::{NodeStatsArgs, ServiceStatsArgs, of_node, of_service};
use swarmr_api_types::format::load::{IDLE_CORES, most};
use swarmr_api_types::load::LoadReport;
use swarmr_client::api;

use self::table::{Kind, Row, SortMetric, aligned, rows};
use crate::connect::context::Context;
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::{SafeText, safe_format, terminal};

/// Refresh interval. Nodes take a sample every 5 s, and are not synchronized with each other.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// Number of samples kept for the sparklines.
const MAX_SAMPLES: usize = 20;

#[derive(Debug, Args)]
#[command(
    after_help = "On a terminal, refreshes until interrupted. Otherwise, prints the table once."
)]
pub(crate) struct TopArgs {
    /// Show tasks (the default)
    #[arg(long, group = "kind")]
    tasks: bool,
    /// Show services, with the request rate, error rate and latency of their HTTP routes
    #[arg(long, group = "kind")]
    services: bool,
    /// Show nodes
    #[arg(long, group = "kind")]
    pub(crate) nodes: bool,
    /// Metric to sort by, highest first
    #[arg(long, value_name = "METRIC", value_enum, default_value = "cpu")]
    sort: SortMetric,
    /// Print all metrics once, as JSON
    #[arg(long)]
    json: bool,
}

impl TopArgs {
    const fn kind(&self) -> Kind {
        match (self.tasks, self.services, self.nodes) {
            (false, true, _) => Kind::Services,
            (false, _, true) => Kind::Nodes,
            _ => Kind::Tasks,
        }
    }
}

pub(crate) async fn top(context: &Context, args: &TopArgs) -> Result<(), Failure> {
    if args.json {
        return print_json(context, &[]).await;
    }
    if args.sort == SortMetric::Requests && args.kind() == Kind::Tasks {
        return Err(Failure::usage("requests are not counted for each task")
            .next("Add --services or --nodes."));
    }
    let report = fetch(context, &[]).await?;
    if terminal::stdout_is_terminal() {
        let _screen = Screen::open(context)?;
        return tokio::select! {
            ended = watch(context, args, report) => ended,
            _ = tokio::signal::ctrl_c() => Ok(()),
        };
    }
    let rows = rows(&report, args.kind(), args.sort);
    context.print(&aligned(args.kind(), &rows, &[]))?;
    warn_missing(context, &report);
    Ok(())
}

/// Fetches the usage of the nodes, and of the services and tasks that are in scope.
async fn fetch(context: &Context, query: &[(&str, &str)]) -> Result<LoadReport, Failure> {
    let mut report = context.call(api::system::load().query(query)).await?;
    context
        .scope
        .retain_and_shorten(&mut report.services, |it| &mut it.name);
    context
        .scope
        .retain_and_shorten(&mut report.tasks, |it| &mut it.name);
    Ok(report)
}

async fn print_json(context: &Context, query: &[(&str, &str)]) -> Result<(), Failure> {
    let request = api::system::load().query(query).decode_as();
    let mut report: Data = context.call(request).await?;
    if let Data::Map(fields) = &mut report {
        for (key, value) in fields {
            if let ("Services" | "Tasks", Data::List(objects)) = (key.as_str(), value) {
                objects.retain(|object| context.scope.has(object, "Name"));
            }
        }
    }
    context.print(&SafeText::exact(report.to_pretty_json() + "\n"))
}

fn warn_missing(context: &Context, report: &LoadReport) {
    for missing in missing(report) {
        context.say(&missing);
    }
}

fn missing(report: &LoadReport) -> impl Iterator<Item = String> {
    let errors = report.errors.iter();
    errors.map(|it| {
        let hostname = &it.hostname;
        let error = &it.error;
        format!("warning: cannot get the resource usage of node {hostname} and its tasks: {error}")
    })
}

/// Refreshes the table forever. A failed request is displayed and does not end the loop.
async fn watch(context: &Context, args: &TopArgs, mut report: LoadReport) -> Result<(), Failure> {
    let mut history = History::default();
    let mut last_error = None;
    loop {
        let text = render(args, &report, last_error.take(), &mut history);
        context.print(&frame(&text, terminal::size()))?;
        sleep(REFRESH_INTERVAL).await;
        match fetch(context, &[]).await {
            Ok(newer) => report = newer,
            Err(failure) => last_error = Some(failure.message),
        }
    }
}

/// Renders the table, with any errors above it.
fn render(
    args: &TopArgs,
    report: &LoadReport,
    last_error: Option<SafeText>,
    history: &mut History,
) -> SafeText {
    let rows = rows(report, args.kind(), args.sort);
    if last_error.is_none() {
        history.record(&rows);
    }
    let bars: Vec<String> = if terminal::shows_bars() {
        rows.iter().map(|row| history.bars(row.name)).collect()
    } else {
        Vec::new()
    };
    SafeText::lines_of(last_error)
        .then(&SafeText::lines_of(missing(report)))
        .then(&aligned(args.kind(), &rows, &bars))
}

/// Recent CPU samples of each row, in cores.
#[derive(Debug, Default)]
struct History(BTreeMap<String, VecDeque<Option<f64>>>);

impl History {
    fn record(&mut self, rows: &[Row<'_>]) {
        let mut before = std::mem::take(&mut self.0);
        for row in rows {
            let mut samples = before.remove(row.name).unwrap_or_default();
            if samples.len() == MAX_SAMPLES {
                samples.pop_front();
            }
            samples.push_back(row.usage.cores);
            self.0.insert(row.name.to_owned(), samples);
        }
    }

    fn bars(&self, name: &str) -> String {
        let samples: Vec<Option<f64>> = self.0.get(name).into_iter().flatten().copied().collect();
        bars(&samples, IDLE_CORES)
    }
}

/// Renders a sparkline scaled to the largest value, or to `least` if that is greater.
pub(crate) fn bars(values: &[Option<f64>], least: f64) -> String {
    let highest = most(values).unwrap_or(0.0);
    spark::bars(values, highest.max(least))
}

/// A guard that keeps the terminal on its alternate screen until it is dropped.
#[derive(Debug)]
struct Screen<'a>(&'a Context);

impl<'a> Screen<'a> {
    /// Switches to the alternate screen and hides the cursor.
    fn open(context: &'a Context) -> Result<Self, Failure> {
        context.print(&safe_format!("\x1b[?1049h\x1b[?25l"))?;
        Ok(Self(context))
    }
}

impl Drop for Screen<'_> {
    fn drop(&mut self) {
        // The terminal may have been closed.
        drop(self.0.print(&safe_format!("\x1b[?25h\x1b[?1049l")));
    }
}

/// Returns output that clears the screen and draws `text`, clipped to `size` (lines, columns).
fn frame(text: &str, size: Option<(u16, u16)>) -> SafeText {
    let (lines, columns) = size.unwrap_or((24, 80));
    let lines = text.lines().take(lines.into());
    let lines = lines.map(|line| line.chars().take(columns.into()).collect());
    let lines: Vec<String> = lines.collect();
    safe_format!("\x1b[H\x1b[J").then(&SafeText::join(lines, "\r\n"))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::table::tests::report;
    use super::*;

    #[derive(Debug, clap::Parser)]
    struct Top {
        #[command(flatten)]
        args: TopArgs,
    }

    #[test]
    fn one_kind_is_shown_at_a_time() {
        let kind = |words: &[&str]| Top::try_parse_from(words).map(|it| it.args.kind());
        assert_eq!(kind(&["top"]).unwrap(), Kind::Tasks);
        assert_eq!(kind(&["top", "--nodes"]).unwrap(), Kind::Nodes);
        assert_eq!(
            kind(&["top", "--services", "--sort", "memory"]).unwrap(),
            Kind::Services
        );
        let error = kind(&["top", "--services", "--nodes"]).unwrap_err();
        assert_eq!(error.kind(), clap::error::ErrorKind::ArgumentConflict);
        let error = kind(&["top", "--sort", "colour"]).unwrap_err();
        assert_eq!(error.kind(), clap::error::ErrorKind::InvalidValue);
    }

    #[test]
    fn frame_fits_and_clears_the_previous_frame() {
        let text = "one two\nthree\nfour\n";
        assert_eq!(frame(text, Some((2, 5))), "\x1b[H\x1b[Jone t\r\nthree");
        assert_eq!(frame(text, None).lines().count(), 3);
    }

    #[test]
    fn samples_are_kept_only_for_current_rows() {
        let report = report();
        let all = rows(&report, Kind::Tasks, SortMetric::Cpu);
        let mut history = History::default();
        for _ in 0..MAX_SAMPLES + 3 {
            history.record(&all);
        }
        assert_eq!(history.0["web.1"], [Some(0.5); MAX_SAMPLES]);
        history.record(&all[1..]);
        assert!(!history.0.contains_key("web.1"));
    }
}
