//! `swarmr service stats` and `swarmr node stats`: current and past resource usage.

use clap::Args;
use swarmr_api_types::format::load::{HISTORY_METRICS, bytes, mean, most, number};
use swarmr_api_types::format::natural;
use swarmr_api_types::load::{ContainerUsage, LoadReport};
use swarmr_client::api;

use super::table::{Kind, SortMetric, aligned, rows};
use super::{bars, fetch, print_json, warn_missing};
use crate::commands::service::check_container;
use crate::connect::context::Context;
use crate::output::failure::Failure;
use crate::output::{SafeText, safe_format, table, terminal};

#[derive(Debug, Args)]
pub(crate) struct ServiceStatsArgs {
    /// Service ID or name
    #[arg(value_name = "SERVICE")]
    pub(crate) service: String,
    /// Show only the current usage of this container in each task
    #[arg(short, long, value_name = "NAME", conflicts_with_all = ["all_containers", "since", "json"])]
    container: Option<String>,
    /// Show only the current usage of each container in each task
    #[arg(long, conflicts_with_all = ["since", "json"])]
    all_containers: bool,
    #[command(flatten)]
    stats: StatsArgs,
}

#[derive(Debug, Args)]
pub(crate) struct NodeStatsArgs {
    /// Node ID, name, or "self"
    #[arg(value_name = "NODE", default_value = "self")]
    node: String,
    #[command(flatten)]
    stats: StatsArgs,
}

#[derive(Debug, Args)]
struct StatsArgs {
    /// Start of the period for the average and peak: a duration ago (10m) or a time, at most one
    /// day ago
    #[arg(long, value_name = "TIME", default_value = "1h")]
    since: String,
    /// Print as JSON, including every sample
    #[arg(long)]
    json: bool,
}

pub(crate) async fn of_service(context: &Context, args: &ServiceStatsArgs) -> Result<(), Failure> {
    if args.container.is_none() && !args.all_containers {
        return show(context, ("service", &args.service), &args.stats).await;
    }
    let service = context.call(api::services::inspect(&args.service)).await?;
    if let Some(name) = &args.container {
        check_container(&service.spec, name)?;
    }
    let mut report = fetch(context, &[("service", &args.service)]).await?;
    for task in &mut report.tasks {
        // The usage of a task with one container is not broken down.
        if !service.spec.needs_sandbox() {
            task.usage.containers = vec![ContainerUsage {
                name: service.spec.main_container().name.to_owned(),
                cores: task.usage.cores,
                memory_bytes: task.usage.memory_bytes,
            }];
        }
        let is_selected = |it: &ContainerUsage| args.container.iter().all(|name| *name == it.name);
        task.usage.containers.retain(is_selected);
    }
    context.print(&containers(&report))?;
    warn_missing(context, &report);
    Ok(())
}

pub(crate) async fn of_node(context: &Context, args: &NodeStatsArgs) -> Result<(), Failure> {
    let node = context.node_name(&args.node).await?;
    show(context, ("node", &node), &args.stats).await
}

async fn show(context: &Context, subject: (&str, &str), args: &StatsArgs) -> Result<(), Failure> {
    let query = [subject, ("since", args.since.as_str())];
    if args.json {
        return print_json(context, &query).await;
    }
    let report = fetch(context, &query).await?;
    context.print(&render_stats(&report, terminal::shows_bars()))?;
    warn_missing(context, &report);
    Ok(())
}

fn render_stats(report: &LoadReport, with_bars: bool) -> SafeText {
    // The report covers one node or one service. A service without tasks has no usage.
    let node = report.nodes.first().map(|node| &node.load.usage);
    let now = node.or_else(|| report.services.first().map(|service| &service.usage));
    let steps = report.history.as_ref().map(|history| &history.steps[..]);
    let mut lines = vec![safe_format!("\tNOW\tAVERAGE\tPEAK\t")];
    lines.extend(HISTORY_METRICS.iter().map(|line| {
        let steps = steps.unwrap_or_default().iter();
        let values: Vec<Option<f64>> = steps.map(line.read).collect();
        let rendered = [now.and_then(line.read), mean(&values), most(&values)];
        let [current, average, peak] = rendered.map(line.write);
        let bars = if with_bars {
            bars(&values, line.least)
        } else {
            String::new()
        };
        safe_format!(
            "{}\t{}\t{}\t{}\t{}",
            line.name,
            current,
            average,
            peak,
            bars
        )
    }));
    let tasks = rows(report, Kind::Tasks, SortMetric::Cpu);
    let tasks = aligned(Kind::Tasks, &tasks, &[]);
    let mut tables = vec![table::align(&lines), tasks];
    if report.tasks.iter().any(|it| it.usage.containers.len() > 1) {
        tables.push(containers(report));
    }
    SafeText::join(tables, "\n")
}

/// Renders the usage of each container that is reported separately.
fn containers(report: &LoadReport) -> SafeText {
    let mut tasks: Vec<_> = report.tasks.iter().collect();
    tasks.sort_by(|left, right| natural::compare(&left.name, &right.name));
    let mut lines = vec![safe_format!("TASK\tCONTAINER\tCORES\tMEMORY")];
    for task in tasks {
        lines.extend(task.usage.containers.iter().map(|it| {
            let cores = number(it.cores);
            let memory = bytes(it.memory_bytes);
            safe_format!("{}\t{}\t{}\t{}", task.name, it.name, cores, memory)
        }));
    }
    table::align(&lines)
}

#[cfg(test)]
mod tests {
    use swarmr_api_types::load::{LoadHistory, Usage};

    use super::super::table::tests::report;
    use super::*;

    #[test]
    fn service_stats_show_current_history_and_tasks() {
        let mut report = report();
        report.nodes.clear();
        let step = |cores, memory_bytes| Usage {
            cores: Some(cores),
            memory_bytes: Some(memory_bytes),
            ..Usage::default()
        };
        report.history = Some(LoadHistory {
            steps: vec![step(0.5, 1 << 20), Usage::default(), step(1.0, 3 << 20)],
            ..LoadHistory::default()
        });
        let rendered = render_stats(&report, false);
        let lines: Vec<&str> = rendered.lines().map(str::trim_end).collect();
        assert_eq!(
            lines[..7],
            [
                "            NOW       AVERAGE   PEAK",
                "Cores       0.75      0.75      1",
                "Memory      120MiB    2MiB      3MiB",
                "Net in/s    1.5KiB    -         -",
                "Net out/s   0B        -         -",
                "Conn/s      2.5       -         -",
                "",
            ]
        );
        assert!(
            lines[7].starts_with("TASK ") && lines[8].starts_with("web.1 "),
            "{rendered}"
        );
    }
}
