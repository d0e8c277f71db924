//! `/metrics` over the API, and its consistency with the manual's tables and the dashboard.
//!
//! `SWARMR_BLESS=1 cargo test --test it metrics` regenerates the manual's tables.

use std::path::{Path, PathBuf};

use serde_json::Value;
use swarmr_api_types::alert_kind::KINDS as ALERT_KINDS;
use swarmr_metrics::{Kind, METRICS, Metric, Of};
use test_support::golden_file;

use super::harness::Server;

#[tokio::test]
async fn node_exports_its_metrics() {
    let server = Server::manager();
    server.get("/nodes").await.expect(200);
    let response = server.get("/metrics").await.expect(200);
    let kind = response.headers["content-type"].to_str().unwrap();
    assert!(kind.starts_with("text/plain; version=0.0.4"), "{kind}");
    let text = String::from_utf8(response.body.to_vec()).unwrap();
    for line in [
        "swarmr_nodes{role=\"manager\",state=\"ready\",availability=\"active\"} 1",
        "swarmr_api_requests_total{method=\"GET\",path=\"/nodes\",status=\"200\"} 1",
    ] {
        assert!(
            text.lines().any(|it| it == line),
            "{line} is not in\n{text}"
        );
    }
    server.get("/metrics?tasks=perhaps").await.expect(400);
}

fn file(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// Generates the tables at the end of the manual's page.
fn lists() -> String {
    let mut lines = vec!["\n## All metrics\n".to_owned()];
    for (of, heading) in [
        (
            Of::Cluster,
            "Cluster metrics: all managers report the same values, so aggregate with `max`",
        ),
        (Of::Manager, "Manager metrics"),
        (Of::Node, "Node metrics"),
    ] {
        let heading =
            format!("\n### {heading}\n\n| metric | labels | description |\n|---|---|---|\n");
        let metrics = METRICS.iter().filter(|metric| metric.of == of);
        let metrics = metrics.map(
            |Metric {
                 name, labels, help, ..
             }| { format!("| `{name}` | {} | {help} |\n", labels.join(", ")) },
        );
        lines.push(heading);
        lines.extend(metrics);
    }
    lines.push(
        "\n## All alerts\n\n| alert | severity | begins after | ends after | description |\n|---|---|---|---|---|\n"
            .to_owned(),
    );
    lines.extend(ALERT_KINDS.iter().map(|kind| {
        format!(
            "| `{}` | {} | {} | {} | {} |\n",
            kind.id,
            kind.severity.word(),
            kind.begins_after,
            kind.ends_after,
            kind.means
        )
    }));
    lines.concat()
}

#[test]
fn the_manual_lists_every_metric_and_alert() {
    let path = file("docs/monitoring.md");
    let manual = std::fs::read_to_string(&path).unwrap();
    let lists = lists();
    let (introduction, _) = manual.split_once("\n## All metrics").unwrap();
    golden_file::assert_matches(path, &format!("{introduction}{lists}"));
}

/// Returns the names of a metric's samples.
fn samples(metric: &Metric) -> Vec<String> {
    let suffixes: &[&str] = match metric.kind {
        Kind::Histogram => &["_bucket", "_sum", "_count"],
        Kind::Counter | Kind::Gauge => &[""],
    };
    let names = suffixes.iter().map(|end| format!("{}{end}", metric.name));
    names.collect()
}

#[test]
fn dashboard_queries_only_existing_metrics() {
    let text = std::fs::read_to_string(file("scripts/grafana/swarmr.json")).unwrap();
    let dashboard: Value = serde_json::from_str(&text).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let targets = panels
        .iter()
        .flat_map(|it| it["targets"].as_array().unwrap());
    let mut metric_count = 0;
    for query in targets.map(|target| target["expr"].as_str().unwrap()) {
        let words = query.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let names: Vec<&str> = words.filter(|it| it.starts_with("swarmr_")).collect();
        let metric = |name: &str| {
            METRICS
                .iter()
                .find(|it| samples(it).iter().any(|it| it == name))
        };
        let metrics: Vec<&Metric> = names
            .iter()
            .map(|name| metric(name).unwrap_or_else(|| panic!("{name} does not exist: {query}")))
            .collect();
        assert!(!metrics.is_empty(), "{query}");
        metric_count += metrics.len();
        let groups = query
            .split("by (")
            .skip(1)
            .filter_map(|rest| rest.split(')').next());
        for label in groups.flat_map(|labels| labels.split(", ")) {
            let is_known = metrics.iter().any(|metric| metric.labels.contains(&label));
            assert!(
                is_known || ["le", "instance"].contains(&label),
                "{label}: {query}"
            );
        }
    }
    assert!(metric_count >= panels.len());
}
