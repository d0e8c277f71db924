//! `swarmr network doctor`.

use std::collections::BTreeMap;

use clap::Args;
use swarmr_api_types::doctor::NodeReport;

use crate::connect::context::Context;
use crate::connect::examination::{DoctorReport, name, run_doctor};
use crate::output::failure::Failure;
use crate::output::{SafeText, safe_format, safe_writeln, table};

#[derive(Debug, Args)]
pub(crate) struct DoctorArgs {
    /// Only report what differs from the desired state; do not repair it
    #[arg(long)]
    dry_run: bool,
    /// Output format [default: a table]
    #[arg(long, value_name = "FORMAT", value_parser = ["json"])]
    format: Option<String>,
}

pub(crate) async fn run(context: &Context, args: DoctorArgs) -> Result<(), Failure> {
    let DoctorReport { json, nodes } = run_doctor(context, !args.dry_run).await?;
    match args.format {
        Some(_) => context.print(&SafeText::exact(format!(
            "{}\n",
            String::from_utf8_lossy(&json).trim()
        )))?,
        None => context.print(&render_report(&nodes))?,
    }
    fail_on_drift(&nodes)
}

/// Fails if any drift remains, or if a node could not be checked completely.
fn fail_on_drift(nodes: &[NodeReport]) -> Result<(), Failure> {
    let remaining: usize = nodes.iter().map(|it| it.examination.remaining.len()).sum();
    let unknown = nodes
        .iter()
        .filter(|it| !it.error.is_empty() || !it.examination.problems.is_empty())
        .count();
    if remaining == 0 && unknown == 0 {
        return Ok(());
    }
    let failure = Failure::error(format!(
        "{remaining} items differ from the desired state; {unknown} of {} nodes could not be fully checked",
        nodes.len()
    ));
    Err(failure.next("\"swarmr network doctor\" without --dry-run repairs differences; \"swarmr status\" shows other problems."))
}

fn render_report(nodes: &[NodeReport]) -> SafeText {
    SafeText::build(|text| {
        text.push(&table::align(&rows(nodes)));
        let nodes_by_encryption = nodes_by_encryption(nodes);
        if !nodes_by_encryption.is_empty() {
            text.push_line("");
        }
        for (method, names) in nodes_by_encryption {
            safe_writeln!(
                text,
                "Networks are encrypted {} on {}",
                method,
                names.join(", ")
            );
        }
        let repairs = nodes.iter().flat_map(|node| {
            let repairs = node.examination.mended.iter();
            repairs.map(move |it| (node, it))
        });
        for (number, (node, repairs)) in repairs.enumerate() {
            if number == 0 {
                safe_writeln!(text, "\nRecent automatic repairs");
            }
            let at = repairs.at;
            let drift = &repairs.drift;
            safe_writeln!(
                text,
                "  {}  {}  {}: {}",
                at,
                name(node),
                drift.part,
                drift.what
            );
        }
    })
}

/// Groups the nodes that encrypt networks by their encryption method.
fn nodes_by_encryption(nodes: &[NodeReport]) -> BTreeMap<&str, Vec<&str>> {
    let mut by_method = BTreeMap::new();
    for node in nodes {
        let method = node.examination.encryption.as_str();
        if !method.is_empty() {
            by_method
                .entry(method)
                .or_insert_with(Vec::new)
                .push(name(node));
        }
    }
    by_method
}

fn rows(nodes: &[NodeReport]) -> Vec<SafeText> {
    let mut rows = vec![safe_format!("NODE\tPART\tSTATE\tACTION")];
    for node in nodes {
        let before = rows.len();
        let examination = &node.examination;
        let new = examination.remaining.iter();
        let new = new.filter(|drift| !examination.found.contains(drift));
        for drift in examination.found.iter().chain(new) {
            let state = if examination.remaining.contains(drift) {
                "drifted"
            } else {
                "repaired"
            };
            let part = &drift.part;
            let what = &drift.what;
            rows.push(safe_format!(
                "{}\t{}\t{}\t{}",
                name(node),
                part,
                state,
                what
            ));
        }
        let unknown = examination.problems.iter().chain(Some(&node.error));
        for problem in unknown.filter(|problem| !problem.is_empty()) {
            rows.push(safe_format!("{}\t-\tunknown\t{}", name(node), problem));
        }
        if before == rows.len() {
            rows.push(safe_format!("{}\t-\tok\t", name(node)));
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn nodes() -> Vec<NodeReport> {
        let add = json!({"Part": "overlay", "What": "add 10.0.1.2/32 to b"});
        let put = json!({"Part": "firewall", "What": "put back"});
        serde_json::from_value(json!([
            {"Node": "a", "Hostname": "one", "Found": [add, put], "Remaining": [put]},
            {"Node": "b", "Hostname": "two", "Encryption": "by the kernel"},
            {"Node": "c", "Error": "the node is down"},
        ]))
        .unwrap()
    }

    #[test]
    fn every_node_has_a_line_and_every_drift_its_state() {
        assert_eq!(
            rows(&nodes())[1..],
            [
                "one\toverlay\trepaired\tadd 10.0.1.2/32 to b",
                "one\tfirewall\tdrifted\tput back",
                "two\t-\tok\t",
                "c\t-\tunknown\tthe node is down",
            ]
        );
    }

    #[test]
    fn encryption_method_is_shown_where_used() {
        let message = render_report(&nodes());
        let last = message.lines().last().unwrap();
        assert_eq!(last, "Networks are encrypted by the kernel on two");
    }

    #[test]
    fn remaining_drift_or_unknown_nodes_fail() {
        let error = fail_on_drift(&nodes()).unwrap_err().message;
        assert!(
            error.contains("1 items differ from the desired state; 1 of 3"),
            "{error}"
        );
        let error = fail_on_drift(&nodes()[..1]).unwrap_err().message;
        assert!(
            error.contains("1 items differ from the desired state; 0 of 1"),
            "{error}"
        );
        assert!(fail_on_drift(&nodes()[1..2]).is_ok());
        let error = fail_on_drift(&nodes()[2..]).unwrap_err().message;
        assert!(
            error.contains("0 items differ from the desired state; 1 of 1"),
            "{error}"
        );
    }

    #[test]
    fn earlier_repairs_are_shown_with_their_time() {
        let mut nodes = nodes();
        nodes[1].examination = serde_json::from_value(json!({"Mended": [
            {"At": "2026-11-24T10:00:00Z", "Part": "rules", "What": "restore backends"}
        ]}))
        .unwrap();
        let message = render_report(&nodes);
        let line = message.lines().last().unwrap();
        assert!(line.starts_with("  2026-11-24T10:00:00"), "{line}");
        assert!(line.ends_with("two  rules: restore backends"), "{line}");
        let columns: Vec<&str> = message.lines().nth(3).unwrap().split_whitespace().collect();
        assert_eq!(columns, ["two", "-", "ok"]);
    }
}
