//! The cluster overview: a one-sentence summary, then problems and alerts, work in progress, usage
//! and recent deployments.

mod deployments;
mod usage;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use swarmr_api_types as wire;
use swarmr_api_types::format::capitalised;
use swarmr_api_types::route::object::ObjectKind;
use swarmr_api_types::status::{StatusProblem, StatusReport};
use swarmr_protocol::status::Consensus;
use swarmr_state::objects::alert::Severity;
use swarmr_state::{Alert, Service};

use super::failure_points::failure_points;
use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, Tone, ago, count, facts, is_empty, links, message, node_link, path,
    service_link, short_list, state, volume_link,
};

/// IDs of the alerts about tasks that are not running.
const WAITING: [&str; 3] = ["tasks-pending", "crash-loop", "quota-reached"];
/// Maximum number of services listed per node.
const MAX_LISTED: usize = 5;

pub(super) fn render(ctx: &ViewContext) -> RenderedView {
    let is_waiting = |alert: &&Alert| WAITING.contains(&alert.id.as_str());
    let waiting: Vec<&Alert> = ctx.data.report.alerts.iter().filter(is_waiting).collect();
    RenderedView::new(
        "Cluster",
        vec![
            health(ctx),
            problems(ctx, &waiting),
            alerts(ctx),
            tasks(ctx, &waiting),
            updates(ctx),
            usage::nodes(ctx),
            usage::requests(ctx),
            deployments::part(ctx),
            single_points_of_failure(ctx),
            warnings(ctx),
        ],
    )
}

/// Summarizes the cluster's health in one sentence. Each problem is listed once below it.
fn sentence(report: &StatusReport, active_alerts: usize) -> (Tone, String) {
    let problem_count = report.problems.len();
    let converging_count = report.converging.len();
    match (problem_count, converging_count) {
        (0, _) if active_alerts > 0 => {
            let alerts = count(active_alerts, "active alert");
            (Tone::Busy, format!("The cluster has {alerts}."))
        }
        (0, _) if !report.are_managers_ready() => {
            (Tone::Busy, "A manager is not ready.".to_owned())
        }
        (0, 0) => (Tone::Good, "The cluster is healthy.".to_owned()),
        (0, changes) => {
            let changes = count(changes, "change");
            (
                Tone::Busy,
                format!("The cluster has {changes} in progress."),
            )
        }
        (1, _) => (Tone::Bad, "1 problem needs attention.".to_owned()),
        (more, _) => (Tone::Bad, format!("{more} problems need attention.")),
    }
}

/// Describes how many more manager failures the cluster tolerates.
fn fault_tolerance(consensus: &Consensus) -> String {
    let spare = consensus.reachable_voters().checked_sub(consensus.quorum());
    match spare.filter(|_| consensus.has_quorum()) {
        None => "quorum lost, no changes are possible".to_owned(),
        Some(0) => "cannot tolerate a manager failure".to_owned(),
        Some(spare) => format!("tolerates {}", count(spare, "manager failure")),
    }
}

fn health(ctx: &ViewContext) -> Part {
    let report = &ctx.data.report;
    let cluster = &ctx.state;
    let (tone, sentence) = sentence(report, cluster.alerts().len());
    let nodes = cluster.nodes();
    let all = nodes.len();
    let down = nodes
        .filter(|node| node.is_down() || node.is_engine_down())
        .count();
    let running = cluster
        .tasks()
        .filter(|task| cluster.is_serving(task))
        .count();
    let managers = html! {
        (count(ctx.consensus.voters.len(), "manager"))
        @if let Some(leader) = report.leader.as_ref().filter(|_| !ctx.is_stale()) { ", leader " (leader) }
        "; " (fault_tolerance(&ctx.consensus))
    };
    let nodes = html! {
        (count(all, "node"))
        @if down > 0 { ", " (state(Tone::Bad, &format!("{down} down"))) }
    };
    let work =
        html! { (count(running, "task")) " of " (count(cluster.services().count(), "service")) };
    // `role="status"` makes screen readers announce changes.
    Part {
        id: "health".to_owned(),
        markup: html! {
            section #health role="status" {
                p.sentence.(tone.class()) { (sentence) }
                (facts(&[("Quorum", managers), ("Nodes", nodes), ("Running", work)]))
            }
        },
    }
}

/// Returns the findings that have lasted long enough to fire. They are listed only as alerts.
fn firing(ctx: &ViewContext) -> impl Iterator<Item = &Alert> {
    let findings = ctx.data.report.alerts.iter();
    findings.filter(|it| is_firing(ctx, it))
}

fn is_firing(ctx: &ViewContext, finding: &Alert) -> bool {
    ctx.state.alert(&finding.key()).is_some()
}

/// Renders all problems except alerts and waiting tasks, which have their own sections.
fn problems(ctx: &ViewContext, waiting: &[&Alert]) -> Part {
    let report = &ctx.data.report;
    let already_listed = waiting.iter().copied().chain(firing(ctx));
    let already_listed: BTreeSet<&String> = already_listed.map(|it| &it.what).collect();
    let is_other = |problem: &&StatusProblem| !already_listed.contains(&problem.what);
    let problems: Vec<_> = report.problems.iter().filter(is_other).collect();
    let problem = short_list(&problems, |problem| {
        let alert = report.alerts.iter().find(|it| it.what == problem.what);
        html! {
            @match alert {
                Some(alert) => (alert_line(ctx, Tone::Bad, alert)),
                None => span.state.bad { (message(&problem.what)) },
            }
            @if !problem.next.is_empty() { p.next { (message(&problem.next)) } }
        }
    });
    Part::section("problems", "Problems", problem)
}

/// Renders the firing alerts, most severe first.
fn alerts(ctx: &ViewContext) -> Part {
    let current: BTreeMap<_, &Alert> = firing(ctx).map(|it| (it.key(), it)).collect();
    let mut alerts: Vec<&Alert> = ctx.state.alerts().map(|alert| &**alert).collect();
    alerts.sort_by_key(|alert| (Reverse(alert.severity), alert.since));
    let list = short_list(&alerts, |stored| {
        // The stored text is from when the alert was raised.
        let alert = current.get(&stored.key()).unwrap_or(stored);
        let tone = match stored.severity {
            Severity::Critical => Tone::Bad,
            Severity::Warning => Tone::Busy,
            Severity::Info => Tone::Idle,
        };
        html! {
            (alert_line(ctx, tone, alert))
            p.next {
                (capitalised(stored.severity.word())) ", since " (ago(stored.since, ctx.now))
                @if !alert.next.is_empty() { ": " (message(&alert.next)) }
            }
            @if WAITING.contains(&alert.id.as_str()) { (reasons_link()) }
            (super::route_stats::alert_link(ctx, alert))
        }
    });
    let none = || html! { p.next { "None. A problem becomes an alert if it lasts." } };
    Part::section("alerts", "Alerts", Some(list.unwrap_or_else(none)))
}

fn tasks(ctx: &ViewContext, waiting: &[&Alert]) -> Part {
    let mut waiting = waiting.to_vec();
    waiting.retain(|it| !is_firing(ctx, it));
    let tasks = short_list(&waiting, |alert| alert_line(ctx, Tone::Busy, alert));
    let tasks = tasks.map(|tasks| html! { (tasks) p { (reasons_link()) } });
    Part::section("waiting", "Pending tasks", tasks)
}

fn reasons_link() -> Html {
    html! { a href=(path(&["waiting"])) { "Show the reasons for each node" } }
}

/// Renders an alert, with the affected object's name as a link if it has a page.
fn alert_line(ctx: &ViewContext, tone: Tone, alert: &Alert) -> Html {
    let link = subject(ctx, alert);
    let around = alert.what.split_once(&format!(" {} ", alert.about));
    html! {
        span.state.(tone.class()) {
            @match around {
                Some((before, after)) if !is_empty(&link) => { (message(&before)) " " (link) " " (message(&after)) }
                _ => { (message(&alert.what)) " " (link) }
            }
        }
    }
}

/// Renders a link to the affected object, if it has a page.
fn subject(ctx: &ViewContext, alert: &Alert) -> Html {
    // Match by exact name, because a node's name may be a prefix of a service's ID.
    if let Some(service) = ctx.state.find_service_named(&alert.about) {
        return service_link(service.name());
    }
    if ctx.state.selector_service(&alert.about).is_some() {
        return links([alert.about.as_str()], ObjectKind::SelectorService.path());
    }
    let node = ctx.state.find_node(&alert.about);
    node.map_or_else(|_| Html::default(), |node| node_link(node))
}

fn updates(ctx: &ViewContext) -> Part {
    let services = ctx.state.services();
    let rolling: Vec<&Service> = services
        .map(|service| &**service)
        .filter(|service| {
            let rollout = service.rollout.as_ref();
            rollout.is_some_and(|rollout| rollout.is_unfinished())
        })
        .collect();
    let updates = short_list(&rolling, |service| {
        html! { (service_link(service.name())) " " (progress(ctx, service)) }
    });
    Part::section("updates", "Updates", updates)
}

/// Renders a rollout's progress, or nothing if none is in progress.
pub(super) fn progress(ctx: &ViewContext, service: &Service) -> Html {
    let rollout = service.rollout.as_ref().filter(|it| it.is_unfinished());
    let Some(rollout) = rollout else {
        return Html::default();
    };
    let done = wire::service::arrived(service, rollout, &ctx.state);
    let desired = wire::service::status(service, &ctx.state).desired_tasks;
    let tone = if rollout.state.is_paused() {
        Tone::Bad
    } else {
        Tone::Busy
    };
    let noun = rollout.noun();
    html! {
        progress max=(desired.max(1)) value=(done) aria-label={ (noun) " of " (service.name()) } {}
        " " (state(tone, &format!("{noun}: {done} of {desired} tasks")))
        @if !rollout.message.is_empty() { span.next { " " (rollout.message) } }
    }
}

fn single_points_of_failure(ctx: &ViewContext) -> Part {
    let points = short_list(&failure_points(&ctx.state), |point| {
        html! {
            "If " (node_link(point.node)) " fails, "
            @if !point.movable.is_empty() {
                "these services are down until they are rescheduled: " (service_links(&point.movable))
                @if !point.bound.is_empty() { "; " }
            }
            @if !point.bound.is_empty() {
                "these services are down until it returns, because it holds their volumes: "
                (service_links(&point.bound))
            }
        }
    });
    let volumes = short_list(&ctx.data.report.unprotected_volumes, |volume| {
        html! {
            "Volume " (volume_link(&volume.name)) " exists only on node " (volume.node)
            ": it has no backup and no replica"
        }
    });
    let lists = [points, volumes].into_iter().flatten();
    let body = lists.reduce(|first, second| html! { (first) (second) });
    Part::section("weak", "Single points of failure", body)
}

fn service_links(services: &[&Service]) -> Html {
    let left = services.len().saturating_sub(MAX_LISTED);
    html! {
        @for (index, service) in services.iter().take(MAX_LISTED).enumerate() {
            @if index > 0 { ", " }
            (service_link(service.name()))
        }
        @if left > 0 { " and " (left) " more" }
    }
}

fn warnings(ctx: &ViewContext) -> Part {
    let alerts: BTreeSet<String> = firing(ctx)
        .map(|it| format!("{}: {}", it.what, it.next))
        .collect();
    let warnings = ctx.data.report.warnings.iter();
    let warnings: Vec<&String> = warnings.filter(|it| !alerts.contains(*it)).collect();
    let warnings = short_list(&warnings, message);
    Part::section("warnings", "Warnings", warnings)
}
