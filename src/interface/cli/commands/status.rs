//! `swarmr status`: a one-screen summary of the cluster.

use clap::Args;
use swarmr_api_types::format::age;
use swarmr_api_types::status::{StatusNode, StatusReport};
use swarmr_client::api;

use crate::connect::context::Context;
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::template::Template;
use crate::output::{SafeText, go_types, safe_format, safe_writeln, table};

/// The summary should fit on one screen. Its JSON form lists all volumes.
const MAX_LISTED_VOLUMES: usize = 10;

#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Output format: json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Exit with 1 unless the cluster is healthy
    #[arg(long)]
    check: bool,
}

pub(crate) async fn run(context: &Context, args: StatusArgs) -> Result<(), Failure> {
    let request = api::system::status().decode_as();
    let data: Data = context.client.call(request).await?;
    let json = data.to_pretty_json();
    let report: StatusReport = serde_json::from_str(&json)
        .map_err(|error| Failure::error(format!("cannot read the daemon's status: {error}")))?;
    let printed = context.print(&match args.format.as_deref() {
        None => render_status(&report),
        Some("json") => SafeText::exact(json + "\n"),
        Some(template) => {
            let text = Template::parse(template)?.render_object(&data, go_types::ANY)?;
            SafeText::exact(text + "\n")
        }
    });
    // This comes first, because a closed pipe ends a command with 0.
    if args.check {
        check_health(&report)?;
    }
    printed
}

fn check_health(report: &StatusReport) -> Result<(), Failure> {
    if report.role == "worker" {
        Err(
            Failure::error("a worker does not know whether the cluster is healthy")
                .next("run this on a manager"),
        )
    } else if report.is_healthy() {
        Ok(())
    } else {
        Err(Failure::error("the cluster is not healthy"))
    }
}

fn render_status(report: &StatusReport) -> SafeText {
    SafeText::build(|text| write_status(text, report))
}

fn write_status(text: &mut SafeText, report: &StatusReport) {
    if matches!(report.role.as_str(), "locked" | "twin") {
        write_problems(text, report);
        return;
    }
    if report.cluster.is_empty() {
        safe_writeln!(
            text,
            "This node is not part of a cluster. Use \"swarmr init\" to create one, or \"swarmr join\"."
        );
        return;
    }
    safe_writeln!(text, "Cluster:  {}", report.cluster);
    safe_writeln!(text, "Node:     {} ({})", report.node, report.role);
    match report.locks_managers {
        Some(true) => safe_writeln!(text, "Keys:     locked"),
        Some(false) => safe_writeln!(text, "Keys:     on the managers' disks, next to the data"),
        None => {}
    }
    // Workers know neither the leader nor whether there is a quorum.
    let is_manager = report.role != "worker";
    if is_manager {
        let leader = report.leader.as_deref().unwrap_or("none");
        let quorum = if report.has_quorum {
            ""
        } else {
            "   NO QUORUM: the cluster cannot accept changes"
        };
        safe_writeln!(text, "Leader:   {}{}", leader, quorum);
    }
    if let Some(autopilot) = &report.autopilot {
        safe_writeln!(text, "Managers: {}", autopilot);
    }
    for (heading, nodes) in [("Managers", &report.managers), ("Workers", &report.workers)] {
        if !nodes.is_empty() {
            safe_writeln!(text, "\n{}", heading);
            text.push(&nodes_table(nodes));
        }
    }
    write_floating_ips(text, report);
    if !report.converging.is_empty() {
        safe_writeln!(text, "\nConverging");
        for line in &report.converging {
            safe_writeln!(text, "  {}", line);
        }
    }
    write_problems(text, report);
    write_alerts(text, report);
    write_unprotected_volumes(text, report);
    if is_manager && report.is_healthy() {
        safe_writeln!(text, "\nThe cluster is healthy.");
    }
}

fn nodes_table(nodes: &[StatusNode]) -> SafeText {
    let mut lines = vec![safe_format!(
        "  HOSTNAME\tADDRESS\tSTATE\tAVAILABILITY\tTASKS"
    )];
    lines.extend(nodes.iter().map(|node| {
        safe_format!(
            "  {}\t{}\t{}\t{}\t{}",
            node.hostname,
            node.addr,
            node.state,
            node.availability,
            node.tasks
        )
    }));
    table::align(&lines)
}

fn write_floating_ips(text: &mut SafeText, report: &StatusReport) {
    if report.floating_ips.is_empty() {
        return;
    }
    let list = |names: &[String]| match names {
        [] => "none".to_owned(),
        names => names.join(", "),
    };
    let mut lines = vec![safe_format!("  ADDRESS\tHOLDER\tCANDIDATES\tROUTER ID")];
    lines.extend(report.floating_ips.iter().map(|it| {
        let holders = list(&it.holders);
        let candidates = list(&it.candidates);
        safe_format!(
            "  {}\t{}\t{}\t{}",
            it.address,
            holders,
            candidates,
            it.router_id
        )
    }));
    safe_writeln!(text, "\nFloating IP addresses");
    text.push(&table::align(&lines));
}

fn write_problems(text: &mut SafeText, report: &StatusReport) {
    if !report.problems.is_empty() {
        safe_writeln!(text, "\nProblems");
        for problem in &report.problems {
            safe_writeln!(text, "  {}", problem.what);
            if !problem.next.is_empty() {
                safe_writeln!(text, "    -> {}", problem.next);
            }
        }
    }
    for warning in &report.warnings {
        safe_writeln!(text, "\nWarning: {}", warning);
    }
}

/// Lists the firing alerts. The problems above already give their descriptions and fixes.
fn write_alerts(text: &mut SafeText, report: &StatusReport) {
    if report.alerts.is_empty() {
        return;
    }
    let mut lines = vec![safe_format!("  SEVERITY\tALERT\tABOUT\tSINCE")];
    lines.extend(report.alerts.iter().map(|alert| {
        let since = age::in_words(report.at - alert.since);
        let severity = alert.severity.word();
        let id = &alert.id;
        let about = &alert.about;
        safe_format!("  {}\t{}\t{}\t{}", severity, id, about, since)
    }));
    safe_writeln!(text, "\nAlerts");
    text.push(&table::align(&lines));
}

/// Lists the data that has neither a backup nor a replica.
fn write_unprotected_volumes(text: &mut SafeText, report: &StatusReport) {
    let volumes = &report.unprotected_volumes;
    let mounts = &report.unprotected_mounts;
    if volumes.is_empty() && mounts.is_empty() {
        return;
    }
    safe_writeln!(text, "\nSingle points of failure");
    for mount in mounts.iter().take(MAX_LISTED_VOLUMES) {
        safe_writeln!(
            text,
            "  {} has no backup\n    -> {}",
            mount.to_string(),
            mount.advice()
        );
    }
    if mounts.len() > MAX_LISTED_VOLUMES {
        safe_writeln!(
            text,
            "  and {} more, which swarmr backup coverage lists",
            mounts.len() - MAX_LISTED_VOLUMES
        );
    }
    if volumes.is_empty() {
        return;
    }
    for volume in volumes.iter().take(MAX_LISTED_VOLUMES) {
        safe_writeln!(
            text,
            "  volume {} on node {} has no backup and no replica",
            volume.name,
            volume.node
        );
    }
    if volumes.len() > MAX_LISTED_VOLUMES {
        safe_writeln!(text, "  and {} more", volumes.len() - MAX_LISTED_VOLUMES);
    }
    safe_writeln!(
        text,
        "    -> set a policy with swarmr volume update NAME --backup or --replicate"
    );
}

#[cfg(test)]
mod tests {
    use swarmr_api_types::status::{StatusProblem, UnprotectedVolume};
    use swarmr_spec::Timestamp;
    use swarmr_state::objects::alert::{Alert, Severity};

    use super::*;

    fn node(hostname: &str, state: &str) -> StatusNode {
        StatusNode {
            id: "x".into(),
            hostname: hostname.into(),
            addr: "10.0.0.1:2377".into(),
            state: state.into(),
            availability: "active".into(),
            tasks: 3,
        }
    }

    #[test]
    fn status_shows_leader_missing_nodes_and_advice() {
        let report = StatusReport {
            at: Timestamp(180_000_000_000),
            node: "h1".into(),
            role: "manager".into(),
            cluster: "abc".into(),
            locks_managers: Some(false),
            has_quorum: true,
            leader: Some("h2".into()),
            autopilot: Some("wants 3 and has 2: no other ready node".into()),
            managers: vec![node("h1", "ready"), node("h2", "leader")],
            workers: vec![node("h3", "down")],
            converging: vec!["web: 4/6 running".into()],
            problems: vec![StatusProblem {
                what: "node h3 is down".into(),
                next: "look at it".into(),
            }],
            warnings: vec!["network app is not encrypted".into()],
            alerts: vec![Alert {
                id: "node-down".into(),
                severity: Severity::Warning,
                about: "h3".into(),
                since: Timestamp(60_000_000_000),
                raised_at: Timestamp(120_000_000_000),
                what: "node h3 is down".into(),
                next: "look at it".into(),
            }],
            ..StatusReport::default()
        };
        let expected = "Cluster:  abc\nNode:     h1 (manager)\n\
            Keys:     on the managers' disks, next to the data\nLeader:   h2\n\
            Managers: wants 3 and has 2: no other ready node\n\n\
            Managers\n  HOSTNAME   ADDRESS         STATE     AVAILABILITY   TASKS\n  \
            h1         10.0.0.1:2377   ready     active         3\n  \
            h2         10.0.0.1:2377   leader    active         3\n\n\
            Workers\n  HOSTNAME   ADDRESS         STATE     AVAILABILITY   TASKS\n  \
            h3         10.0.0.1:2377   down      active         3\n\n\
            Converging\n  web: 4/6 running\n\n\
            Problems\n  node h3 is down\n    -> look at it\n\n\
            Warning: network app is not encrypted\n\n\
            Alerts\n  SEVERITY   ALERT       ABOUT     SINCE\n  \
            warning    node-down   h3        2 minutes\n";
        assert_eq!(render_status(&report), expected);
    }

    #[test]
    fn cluster_with_an_alert_or_missing_manager_is_not_healthy() {
        let healthy = StatusReport {
            cluster: "abc".into(),
            has_quorum: true,
            managers: vec![node("h1", "ready")],
            ..StatusReport::default()
        };
        assert!(render_status(&healthy).contains("The cluster is healthy"));
        for state in ["down", "unreachable", "shut down", "unknown"] {
            let mut report = healthy.clone();
            report.managers.push(node("h2", state));
            assert!(
                !render_status(&report).contains("The cluster is healthy"),
                "{state}"
            );
        }
        let mut report = healthy;
        report.alerts.push(Alert {
            id: "crash-loop".into(),
            severity: Severity::Warning,
            about: "web".into(),
            since: Timestamp(0),
            raised_at: Timestamp(0),
            what: String::new(),
            next: String::new(),
        });
        assert!(!render_status(&report).contains("The cluster is healthy"));
    }

    #[test]
    fn unprotected_volumes_are_listed_and_leave_the_cluster_healthy() {
        let volume = |number| UnprotectedVolume {
            name: format!("data{number}"),
            node: "h1".into(),
        };
        let report = StatusReport {
            cluster: "abc".into(),
            has_quorum: true,
            unprotected_volumes: (1..=12).map(volume).collect(),
            ..StatusReport::default()
        };
        let text = render_status(&report);
        let last = "  volume data10 on node h1 has no backup and no replica\n  and 2 more\n";
        assert!(text.contains(last), "{text}");
        assert!(text.ends_with("The cluster is healthy.\n"), "{text}");
    }

    #[test]
    fn lost_quorum_is_highlighted_and_health_is_stated() {
        let mut report = StatusReport {
            cluster: "abc".into(),
            has_quorum: false,
            ..StatusReport::default()
        };
        assert!(render_status(&report).contains("Leader:   none   NO QUORUM"));
        report.has_quorum = true;
        assert!(render_status(&report).ends_with("The cluster is healthy.\n"));
        report.role = "worker".into();
        report.has_quorum = false;
        assert_eq!(
            render_status(&report),
            "Cluster:  abc\nNode:      (worker)\n"
        );
        assert!(render_status(&StatusReport::default()).contains("not part of a cluster"));
    }
}
