//! Compares each view of a synthetic cluster with the files in `golden`. `SWARMR_BLESS=1 cargo test
//! -p swarmr-ui` updates them.

pub(crate) mod fixtures;
mod view_content;

use std::path::Path;
use std::sync::Arc;

use swarmr_api_types::image::{Image, ImageList, NodeError};
use swarmr_api_types::load::{LoadHistory, LoadReport, NodeLoad, NodeUsage, Usage};
use swarmr_api_types::planning::Explanation;
use swarmr_api_types::status::{StatusProblem, StatusReport};
use swarmr_api_types::{Actor, Event};
use swarmr_http_server::Query;
use swarmr_http_server::logs::LogLine;
use swarmr_protocol::status::Consensus;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{NodeId, TaskId, Timestamp};
use swarmr_state::objects::alert::Severity;
use swarmr_state::{Alert, State};
use test_support::golden_file;

use self::fixtures::{SECOND, WEB, cluster, populated_cluster};
use crate::context::{ViewContext, ViewData};
use crate::layout::parts;
use crate::view::View;

/// Two hours after the cluster was created.
const NOW: Timestamp = Timestamp(7200 * SECOND);
const PENDING_MESSAGE: &str =
    "1 task of web is not running: no suitable node (insufficient resources on 2 nodes)";

fn ctx(state: State) -> ViewContext {
    let first = NodeId::from_bits(1);
    let problem = |what: &str, next: &str| StatusProblem {
        what: what.to_owned(),
        next: next.to_owned(),
    };
    let line = |second, is_missing, text: &str| LogLine {
        task: TaskId::of(WEB, 1),
        source_name: String::new(),
        container: String::new(),
        at: Timestamp(second * SECOND),
        text: text.to_owned(),
        is_missing,
    };
    ViewContext {
        state: Arc::new(state),
        consensus: Consensus {
            leader: Some(first),
            voters: vec![first],
            ..Consensus::default()
        },
        now: NOW,
        role: ClientRole::Operator,
        namespaces: None,
        query: Query::default(),
        data: ViewData {
            report: StatusReport {
                has_quorum: true,
                leader: Some("n1".to_owned()),
                converging: vec!["web: 1/2 running".to_owned()],
                problems: vec![
                    problem(PENDING_MESSAGE, ""),
                    problem("node n9 is down", "start it again"),
                ],
                warnings: vec!["the cluster has only one manager".to_owned()],
                alerts: vec![Alert {
                    id: "tasks-pending".to_owned(),
                    severity: Severity::Warning,
                    about: "web".to_owned(),
                    since: NOW,
                    raised_at: NOW,
                    what: PENDING_MESSAGE.to_owned(),
                    next: String::new(),
                }],
                ..StatusReport::default()
            },
            log: vec![
                line(8, false, "hello"),
                line(9, false, "ERROR <oops>"),
                line(10, true, "its log broke off"),
            ],
            ..ViewData::default()
        },
    }
}

/// The API's usage report for the first node.
fn load() -> LoadReport {
    let usage = |cores| Usage {
        cores: Some(cores),
        memory_bytes: Some(1 << 30),
        ..Usage::default()
    };
    LoadReport {
        nodes: vec![NodeUsage {
            id: NodeId::from_bits(1),
            hostname: "n1".to_owned(),
            load: NodeLoad {
                usage: usage(0.5),
                ..NodeLoad::default()
            },
        }],
        errors: vec![NodeError {
            hostname: "n2".to_owned(),
            error: "no answer".to_owned(),
        }],
        history: Some(LoadHistory {
            step_s: 30,
            steps: vec![Usage::default(), usage(1.0), Usage::default(), usage(0.25)],
            ..LoadHistory::default()
        }),
        ..LoadReport::default()
    }
}

fn images() -> ImageList {
    let image = |name: &str, nodes: &[&str]| Image {
        id: format!("sha256:{}", "ab".repeat(32)),
        name: name.to_owned(),
        bytes: 3 << 20,
        created_at: Timestamp(0),
        nodes: nodes.iter().map(|node| (*node).to_owned()).collect(),
    };
    ImageList {
        images: vec![image("web:1", &["n1", "n2"]), image("", &["n1"])],
        errors: Vec::new(),
    }
}

fn event() -> Event {
    let attributes = [
        ("name", "web"),
        ("replicas.old", "1"),
        ("replicas.new", "2"),
    ];
    let attributes = attributes.map(|(key, value)| (key.to_owned(), value.to_owned()));
    Event {
        kind: "service".to_owned(),
        action: "update".to_owned(),
        actor: Actor {
            id: WEB.to_string(),
            attributes: attributes.into(),
        },
        time_nano: 11 * SECOND,
        ..Event::default()
    }
}

/// Returns the name and current output of each view that differs from its golden file.
fn compare(ctx: &ViewContext, views: &[(&str, View)]) -> Vec<String> {
    let mut differ = Vec::new();
    for (name, view) in views {
        let rendered = view.render(ctx).unwrap();
        let feed = rendered.feed.clone().unwrap_or_default();
        let html = rendered.tools.clone().into_string()
            + &parts(&rendered).into_string()
            + &feed.into_string();
        // One element per line keeps diffs readable.
        let html = html.replace("><", ">\n<") + "\n";
        let golden = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("tests/golden")
            .join(format!("{name}.html"));
        differ.extend(golden_file::compare(&golden, &html));
    }
    differ
}

#[test]
fn views_render_unchanged() {
    let mut first = ctx(cluster());
    first.data.load = Some(Arc::new(Ok(load())));
    let task = View::Task(TaskId::of(WEB, 1).to_string());
    let mut differ = compare(
        &first,
        &[
            ("overview", View::Overview),
            ("board", View::Nodes),
            ("services", View::Services),
            ("stacks", View::Stacks),
            ("service", View::Service("web".to_owned())),
            ("task", task),
            ("node", View::Node("n2".to_owned())),
        ],
    );
    let mut second = ctx(populated_cluster());
    second.role = ClientRole::Admin;
    second.query = Query::parse(Some("of=web+nobody"));
    second.data.images = Some(Arc::new(Ok(images())));
    second.data.events = vec![event()];
    second.data.explanations = vec![Explanation {
        service: "web".to_owned(),
        rollout: vec!["waiting for 1 task to run".to_owned()],
        ..Explanation::default()
    }];
    differ.extend(compare(
        &second,
        &[
            ("waiting", View::Waiting),
            ("networks", View::Networks),
            ("network", View::Network("shop".to_owned())),
            ("files", View::Files),
            ("secret", View::Secret("key".to_owned())),
            ("config", View::Config("motd".to_owned())),
            ("images", View::Images),
            ("logs", View::Logs),
            ("events", View::Events),
            ("access", View::Access),
        ],
    ));
    assert!(differ.is_empty(), "{}", differ.join("\n"));
}

#[test]
fn volumes_are_listed_with_their_nodes_and_sizes() {
    use swarmr_api_types::volume::{VolumeList, render};
    use swarmr_state::command::NodeObservation;
    use swarmr_state::objects::volume::NodeVolume;
    use swarmr_state::{Command, Op};

    let mut state = populated_cluster();
    let node = state.find_node("n1").unwrap().clone();
    let mut description = node.description.clone();
    let name = "<rows>".to_owned();
    description.volumes = Some(vec![NodeVolume {
        name: name.clone(),
        driver: "local".to_owned(),
        shared: false,
        host_path: None,
        ..NodeVolume::default()
    }]);
    let observation = NodeObservation {
        node: node.id,
        state: None,
        description: Some(description),
        addr: None,
    };
    state.apply(
        state.index() + 1,
        Command::new(NOW, Op::ObserveNodes(vec![observation])),
    );
    let mut measured = render(&name, &state);
    measured.copies[0].size = Some(3 << 20);
    let mut ctx = ctx(state);
    ctx.data.volumes = Some(Arc::new(Ok(VolumeList {
        volumes: vec![measured],
        errors: Vec::new(),
    })));
    let html = parts(&View::Volumes.render(&ctx).unwrap()).into_string();
    for expected in [
        "&lt;rows&gt;",
        ">n1<",
        "unbound",
        &swarmr_api_types::format::load::bytes(Some(3 << 20)),
    ] {
        assert!(html.contains(expected), "{expected} is missing in {html}");
    }
}

#[test]
fn only_admins_see_join_tokens_and_clients() {
    let mut ctx = ctx(populated_cluster());
    let html = |ctx: &ViewContext| parts(&View::Access.render(ctx).unwrap()).into_string();
    let secrets = ["--token worker", "--token manager", "rack 7", "alice"];
    ctx.role = ClientRole::Admin;
    let seen = html(&ctx);
    assert!(secrets.iter().all(|secret| seen.contains(secret)), "{seen}");
    ctx.role = ClientRole::Operator;
    let seen = html(&ctx);
    assert!(
        !secrets.iter().any(|secret| seen.contains(secret)),
        "{seen}"
    );
}

#[test]
fn missing_object_is_reported_by_name() {
    let missing = View::Service("nobody".to_owned()).render(&ctx(cluster()));
    let missing = missing.unwrap_err().to_string();
    assert_eq!(missing, "service nobody not found");
}

#[test]
fn the_last_streams_are_reserved_for_admins() {
    let stream_permits = Arc::new(tokio::sync::Semaphore::new(crate::RESERVED + 2));
    let take_all =
        |role| Vec::from_iter(std::iter::from_fn(|| crate::acquire(&stream_permits, role)));
    let of_operators = take_all(ClientRole::Operator);
    assert_eq!(of_operators.len(), 2);
    assert_eq!(take_all(ClientRole::Admin).len(), crate::RESERVED);
}
