//! The cluster overview: a one-sentence summary, then problems, then work in progress.

use maud::{Markup, html};
use swarmr_api_types as wire;
use swarmr_api_types::status::{StatusProblem, StatusReport};
use swarmr_protocol::status::Consensus;
use swarmr_state::{Alert, Service};

use super::weak::weak_points;
use crate::parts::{
    Drawing, Mood, Part, ago, count, facts, few, node_link, path, service_link, state,
};
use crate::scene::Scene;

/// IDs of the alerts about tasks that are not running.
const WAITING: [&str; 2] = ["tasks-pending", "crash-loop"];
/// Maximum number of services listed per node.
const MOST_NAMED: usize = 5;

pub(super) fn draw(scene: &Scene) -> Drawing {
    let is_waiting = |alert: &&Alert| WAITING.contains(&alert.id.as_str());
    let waiting: Vec<&Alert> = scene.told.report.alerts.iter().filter(is_waiting).collect();
    Drawing::new(
        "Cluster",
        vec![
            health(scene),
            problems(scene, &waiting),
            tasks(scene, &waiting),
            updates(scene),
            fails_first(scene),
            warnings(&scene.told.report),
        ],
    )
}

/// Summarizes the cluster's health in one sentence. Each problem is listed once below it.
fn sentence(report: &StatusReport, active_alerts: usize) -> (Mood, String) {
    let (wrong, on_their_way) = (report.problems.len(), report.converging.len());
    match (wrong, on_their_way) {
        (0, _) if active_alerts > 0 => {
            let alerts = count(active_alerts, "active alert");
            (Mood::Busy, format!("The cluster has {alerts}."))
        }
        (0, _) if !report.are_managers_ready() => {
            (Mood::Busy, "A manager is not ready.".to_owned())
        }
        (0, 0) => (Mood::Good, "All is well.".to_owned()),
        (0, changes) => {
            let changes = count(changes, "change");
            (
                Mood::Busy,
                format!("All is well, with {changes} on the way."),
            )
        }
        (1, _) => (Mood::Bad, "One thing needs you.".to_owned()),
        (more, _) => (Mood::Bad, format!("{more} things need you.")),
    }
}

/// Describes how many more manager failures the cluster tolerates.
fn margin(consensus: &Consensus) -> String {
    let voters = consensus.voters.len();
    let answering = voters.saturating_sub(consensus.unreachable.len());
    match answering.checked_sub(consensus.quorum()) {
        None => "too few answer: nothing can be changed".to_owned(),
        Some(0) => "none may be lost".to_owned(),
        Some(spare) => format!("{spare} more may be lost"),
    }
}

fn health(scene: &Scene) -> Part {
    let (report, cluster) = (&scene.told.report, &scene.state);
    let (mood, sentence) = sentence(report, cluster.alerts().len());
    let nodes = cluster.nodes();
    let (all, down) = (nodes.len(), nodes.filter(|node| node.is_down()).count());
    let running = cluster
        .tasks()
        .filter(|task| cluster.is_serving(task))
        .count();
    let managers = html! {
        (count(scene.consensus.voters.len(), "manager"))
        @if let Some(leader) = &report.leader { ", " (leader) " leads" }
        "; " (margin(&scene.consensus))
    };
    let nodes = html! {
        (count(all, "node"))
        @if down > 0 { ", " (state(Mood::Bad, &format!("{down} down"))) }
    };
    let work =
        html! { (count(running, "task")) " of " (count(cluster.services().count(), "service")) };
    // `role="status"` makes screen readers announce changes.
    Part {
        id: "health".to_owned(),
        markup: html! {
            section #health role="status" {
                p.sentence.(mood.class()) { (sentence) }
                (facts(&[("Quorum", managers), ("Nodes", nodes), ("Running", work)]))
            }
        },
    }
}

/// Renders all problems except waiting tasks, which have their own section.
fn problems(scene: &Scene, waiting: &[&Alert]) -> Part {
    let report = &scene.told.report;
    let is_other = |problem: &&StatusProblem| waiting.iter().all(|it| it.what != problem.what);
    let problems: Vec<_> = report.problems.iter().filter(is_other).collect();
    let problem = few(&problems, |problem| {
        let alert = report.alerts.iter().find(|it| it.what == problem.what);
        html! {
            @match alert {
                Some(alert) => { (told(scene, Mood::Bad, alert)) (standing(scene, alert)) }
                None => (state(Mood::Bad, &problem.what)),
            }
            @if !problem.next.is_empty() { p.next { (problem.next) } }
        }
    });
    Part::section("problems", "Needs you", problem)
}

fn tasks(scene: &Scene, waiting: &[&Alert]) -> Part {
    let tasks = few(waiting, |alert| told(scene, Mood::Busy, alert));
    let tasks = tasks.map(|tasks| {
        html! { (tasks) p { a href=(path(&["waiting"])) { "Why, node by node" } } }
    });
    Part::section("waiting", "Tasks that wait", tasks)
}

/// Renders an alert, with the affected object's name as a link if it has a page.
fn told(scene: &Scene, mood: Mood, alert: &Alert) -> Markup {
    let link = subject(scene, alert);
    let around = alert.what.split_once(&format!(" {} ", alert.about));
    html! {
        span.state.(mood.class()) {
            @match around {
                Some((before, after)) if !link.0.is_empty() => { (before) " " (link) " " (after) }
                _ => { (alert.what) " " (link) }
            }
        }
    }
}

/// Renders the start time of a firing alert, unless its text already contains one.
fn standing(scene: &Scene, alert: &Alert) -> Markup {
    let stands = scene.state.alert(&alert.key());
    let stands = stands.filter(|_| !alert.what.contains(" since "));
    html! { @if let Some(alert) = stands { " since " (ago(alert.since, scene.now)) } }
}

/// Renders a link to the affected object, if it has a page.
fn subject(scene: &Scene, alert: &Alert) -> Markup {
    // Match by exact name, because a node's name may be a prefix of a service's ID.
    if let Some(service) = scene.state.find_service_named(&alert.about) {
        return service_link(service.name());
    }
    let node = scene.state.find_node(&alert.about);
    node.map_or_else(|_| Markup::default(), |node| node_link(node))
}

fn updates(scene: &Scene) -> Part {
    let services = scene.state.services();
    let rolling: Vec<&Service> = services
        .map(|service| &**service)
        .filter(|service| {
            let rollout = service.rollout.as_ref();
            rollout.is_some_and(|rollout| rollout.is_unfinished())
        })
        .collect();
    let updates = few(&rolling, |service| {
        html! { (service_link(service.name())) " " (progress(scene, service)) }
    });
    Part::section("updates", "Updates", updates)
}

/// Renders a rollout's progress, or nothing if none is in progress.
pub(super) fn progress(scene: &Scene, service: &Service) -> Markup {
    let rollout = service.rollout.as_ref().filter(|it| it.is_unfinished());
    let Some(rollout) = rollout else {
        return Markup::default();
    };
    let done = wire::service::arrived(service, rollout, &scene.state);
    let wanted = wire::service::status(service, &scene.state).desired_tasks;
    let mood = if rollout.state.is_paused() {
        Mood::Bad
    } else {
        Mood::Busy
    };
    let noun = rollout.noun();
    html! {
        progress max=(wanted.max(1)) value=(done) aria-label={ (noun) " of " (service.name()) } {}
        " " (state(mood, &format!("{noun}: {done} of {wanted} tasks")))
        @if !rollout.message.is_empty() { span.next { " " (rollout.message) } }
    }
}

fn fails_first(scene: &Scene) -> Part {
    let points = few(&weak_points(&scene.state), |point| {
        let left = point.services.len().saturating_sub(MOST_NAMED);
        html! {
            "Without " (node_link(point.node)) " these stand still until they run elsewhere: "
            @for (place, service) in point.services.iter().take(MOST_NAMED).enumerate() {
                @if place > 0 { ", " }
                (service_link(service.name()))
            }
            @if left > 0 { " and " (left) " more" }
        }
    });
    Part::section("weak", "Fails first", points)
}

fn warnings(report: &StatusReport) -> Part {
    let warnings = few(&report.warnings, |warning| html! { (warning) });
    Part::section("warnings", "Worth knowing", warnings)
}
