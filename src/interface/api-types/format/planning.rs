//! Formats explanations of waiting tasks, and dry runs, as text.

use super::escape_controls;
use crate::planning::{DrainOutcome, DrainPlan, DryRun, Explanation, Step};

/// Formats why a service's tasks are waiting, node by node, with suggested fixes.
pub fn format_explanation(explanation: &Explanation) -> String {
    let name = &explanation.service;
    let mut lines = Vec::new();
    if explanation.waiting.is_empty() && explanation.rollout.is_empty() {
        lines.push(format!("{name} has no pending tasks"));
    }
    for wait in &explanation.rollout {
        lines.push(format!("{name}: rollout: {wait}"));
    }
    for waiting in &explanation.waiting {
        lines.push(format!(
            "{} ({}): {}",
            waiting.tasks.join(", "),
            waiting.image,
            waiting.reason
        ));
        let widest = waiting
            .nodes
            .iter()
            .map(|it| escape_controls(&it.node).len())
            .max();
        for verdict in &waiting.nodes {
            let reasons: Vec<&str> = verdict
                .obstacles
                .iter()
                .map(|obstacle| obstacle.reason.as_str())
                .collect();
            let reasons = if reasons.is_empty() {
                "can run the task".to_owned()
            } else {
                reasons.join("; ")
            };
            lines.push(format!(
                "  {:<width$}  {reasons}",
                escape_controls(&verdict.node),
                width = widest.unwrap_or(0)
            ));
        }
        if waiting.remedies.is_empty() && !waiting.nodes.is_empty() {
            lines.push("  no simple fix found".to_owned());
        }
        for remedy in &waiting.remedies {
            lines.push(format!("  suggestion: {remedy}"));
        }
    }
    if !explanation.scaling.is_empty() {
        lines.push(format!("{name} is autoscaled:"));
    }
    for line in &explanation.scaling {
        lines.push(format!("  {line}"));
    }
    join_escaped(&lines)
}

/// Formats a dry run, one line per step.
pub fn format_dry_run(dry_run: &DryRun) -> String {
    let mut lines = Vec::new();
    for step in &dry_run.steps {
        let seconds = step.after.0 / 1_000_000_000;
        lines.push(format!("+{seconds:<5} {}", format_step(step)));
    }
    if dry_run.steps.is_empty() {
        lines.push("no tasks would be started or stopped".to_owned());
    }
    if dry_run.cut_short {
        lines.push("(further steps omitted)".to_owned());
    }
    for waiting in &dry_run.waiting {
        lines.push(format!(
            "{} would remain pending: {}",
            waiting.task, waiting.reason
        ));
    }
    for warning in &dry_run.warnings {
        lines.push(format!("warning: {warning}"));
    }
    join_escaped(&lines)
}

/// Formats the dry run of a drain, one line per task.
pub fn format_drain_plan(plan: &DrainPlan) -> String {
    let lines = plan.tasks.iter().map(|it| {
        let outcome = match it.outcome {
            DrainOutcome::Stays => "stays".to_owned(),
            DrainOutcome::Stops => "stops".to_owned(),
            DrainOutcome::Moves => format!("moves to {}", it.node),
            DrainOutcome::Finishes => "is left to finish".to_owned(),
        };
        let colon = if it.reason.is_empty() { "" } else { ": " };
        format!("{} {outcome}{colon}{}", it.task, it.reason)
    });
    let mut lines: Vec<String> = lines.collect();
    if lines.is_empty() {
        lines.push("the node has no tasks".to_owned());
    }
    if plan.cut_short {
        lines.push("(the dry run ended early; tasks that stay may still leave)".to_owned());
    }
    join_escaped(&lines)
}

/// Escapes each line, so that names and errors in it cannot add lines or control a terminal.
fn join_escaped(lines: &[String]) -> String {
    let lines = lines.iter();
    lines
        .map(|line| escape_controls(line).into_owned() + "\n")
        .collect()
}

fn format_step(step: &Step) -> String {
    let Step {
        action,
        task,
        image,
        node,
        message,
        ..
    } = step;
    match action.as_str() {
        "rollout" => message.clone(),
        "wait" => format!("{task:<8} wait   {message}"),
        "preempt" => format!("preempt {message} on {node}"),
        "make" => format!("{task:<8} create {image}"),
        action => format!("{task:<8} {action:<6} {image} on {node}"),
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::Nanos;

    use super::*;
    use crate::planning::{FilterFailure, NodeVerdict, StillWaiting, WaitingTasks};

    #[test]
    fn explanation_lists_nodes_and_suggestions() {
        let obstacle = |reason: &str| FilterFailure {
            filter: "x".to_owned(),
            reason: reason.to_owned(),
        };
        let verdict = |node: &str, obstacles| NodeVerdict {
            id: "x".to_owned(),
            node: node.to_owned(),
            obstacles,
        };
        let explanation = Explanation {
            service: "web".to_owned(),
            waiting: vec![WaitingTasks {
                tasks: vec!["web.1".to_owned(), "web.2".to_owned()],
                image: "web:1".to_owned(),
                reason: "no suitable node (…)".to_owned(),
                nodes: vec![
                    verdict("n1", vec![obstacle("one"), obstacle("two")]),
                    verdict("node2", Vec::new()),
                ],
                remedies: vec!["do it".to_owned()],
            }],
            rollout: vec!["waiting for 1 task to run".to_owned()],
            scaling: Vec::new(),
        };
        assert_eq!(
            format_explanation(&explanation),
            "web: rollout: waiting for 1 task to run\n\
             web.1, web.2 (web:1): no suitable node (…)\n  \
             n1     one; two\n  \
             node2  can run the task\n  \
             suggestion: do it\n"
        );
        let mut nothing = Explanation {
            service: "web".to_owned(),
            ..Explanation::default()
        };
        assert_eq!(format_explanation(&nothing), "web has no pending tasks\n");
        nothing.scaling = vec!["stays at 3 (2-20)".to_owned()];
        let expected = "web has no pending tasks\nweb is autoscaled:\n  stays at 3 (2-20)\n";
        assert_eq!(format_explanation(&nothing), expected);
    }

    #[test]
    fn dry_run_is_printed_step_by_step() {
        let step = |seconds, action: &str, node: &str, message: &str| Step {
            after: Nanos::from_secs(seconds),
            action: action.to_owned(),
            task: "web.1".to_owned(),
            image: "web:2".to_owned(),
            node: node.to_owned(),
            message: message.to_owned(),
        };
        let dry_run = DryRun {
            steps: vec![
                step(0, "make", "", ""),
                step(0, "place", "n1", ""),
                step(12, "rollout", "", "update completed"),
            ],
            cut_short: false,
            waiting: vec![StillWaiting {
                task: "web.2".to_owned(),
                reason: "no suitable node".to_owned(),
            }],
            warnings: Vec::new(),
        };
        assert_eq!(
            format_dry_run(&dry_run),
            "+0     web.1    create web:2\n\
             +0     web.1    place  web:2 on n1\n\
             +12    update completed\n\
             web.2 would remain pending: no suitable node\n"
        );
        let nothing = format_dry_run(&DryRun::default());
        assert_eq!(nothing, "no tasks would be started or stopped\n");
    }
}
