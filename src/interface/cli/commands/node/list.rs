//! `swarmr node ls`.

use swarmr_api_types::Node;
use swarmr_api_types::format::natural;
use swarmr_client::api;

use crate::connect::context::{Context, ListArgs};
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns};
use crate::output::{capitalised, word};

const COLUMNS: Columns = Columns {
    default: "{{.ID}} {{if .Self}}*{{else}} {{end}}\t{{.Hostname}}\t{{.Status}}\t\
        {{.Availability}}\t{{.ManagerStatus}}\t{{.EngineVersion}}",
    quiet: "{{.ID}}",
    headings: &[
        ("ID", "ID"),
        ("Self", ""),
        ("Hostname", "HOSTNAME"),
        ("Status", "STATUS"),
        ("Availability", "AVAILABILITY"),
        ("ManagerStatus", "MANAGER STATUS"),
        ("TLSStatus", "TLS STATUS"),
        ("EngineVersion", "ENGINE VERSION"),
        ("SwarmrVersion", "SWARMR VERSION"),
    ],
};

/// The columns used while nodes run different versions of swarmr.
const MIXED_VERSION_COLUMNS: Columns = Columns {
    default: "{{.ID}} {{if .Self}}*{{else}} {{end}}\t{{.Hostname}}\t{{.Status}}\t\
        {{.Availability}}\t{{.ManagerStatus}}\t{{.EngineVersion}}\t{{.SwarmrVersion}}",
    ..COLUMNS
};

pub(super) async fn run(context: &Context, args: &ListArgs) -> Result<(), Failure> {
    let request = api::nodes::list().filters(&args.filters);
    let nodes = context.call(request).await?;
    // Printing only IDs needs no second request.
    let (local_node_id, trust_root) = if args.quiet && args.format.is_none() {
        (String::new(), None)
    } else {
        let info = context.swarm_info().await?;
        let root = info.cluster.map(|cluster| cluster.tls_info.trust_root);
        (info.node_id, root)
    };
    let columns = columns(&nodes);
    let status_messages = status_messages(&nodes);
    let rows = rows(nodes, &local_node_id, trust_root.as_deref());
    context.print(&format::list(columns, &rows, args.list_options())?)?;
    if !args.quiet && args.format.is_none() {
        status_messages
            .iter()
            .for_each(|message| context.say(message));
    }
    Ok(())
}

/// Returns the status messages of responding nodes, which are too long for the table.
fn status_messages(nodes: &[Node]) -> Vec<String> {
    let ready = nodes
        .iter()
        .filter(|node| word(&node.status.state) == "ready" || !conditions(node).is_empty());
    let with_message = ready.filter(|node| !node.status.message.is_empty());
    with_message
        .map(|node| format!("{}: {}", node.name(), node.status.message))
        .collect()
}

fn columns(nodes: &[Node]) -> Columns {
    if nodes
        .windows(2)
        .all(|pair| version(&pair[0]) == version(&pair[1]))
    {
        COLUMNS
    } else {
        MIXED_VERSION_COLUMNS
    }
}

/// Returns the node's swarmr version.
fn version(node: &Node) -> &str {
    let release = node.swarmr.as_ref().and_then(|it| it.release.as_ref());
    release.map_or("older", |release| release.version.as_str())
}

fn rows(mut nodes: Vec<Node>, local_node_id: &str, trust_root: Option<&str>) -> Vec<Data> {
    nodes.sort_by(|left, right| {
        natural::compare(&left.description.hostname, &right.description.hostname)
            .then_with(|| left.id.cmp(&right.id))
    });
    nodes
        .iter()
        .map(|node| row(node, local_node_id, trust_root))
        .collect()
}

fn row(node: &Node, local_node_id: &str, trust_root: Option<&str>) -> Data {
    let manager_status = match &node.manager_status {
        None => String::new(),
        Some(status) if status.leader => "Leader".to_owned(),
        Some(status) => capitalised(&word(&status.reachability)),
    };
    let own_root = node.description.tls_info.trust_root.as_str();
    let tls_status = match trust_root {
        Some(root) if !own_root.is_empty() && own_root == root => "Ready",
        Some(_) if !own_root.is_empty() => "Needs Rotation",
        _ => "Unknown",
    };
    let id = node.id.to_string();
    format::row([
        ("Self", (id == local_node_id).into()),
        ("ID", id.into()),
        ("Hostname", node.description.hostname.clone().into()),
        ("Status", status(node).into()),
        (
            "Availability",
            capitalised(&word(&node.spec.availability)).into(),
        ),
        ("ManagerStatus", manager_status.into()),
        ("TLSStatus", tls_status.into()),
        (
            "EngineVersion",
            node.description.engine.engine_version.clone().into(),
        ),
        ("SwarmrVersion", version(node).into()),
    ])
}

/// Returns the STATUS cell, which distinguishes a planned shutdown from a failure. It also flags
/// conditions and a failed certificate renewal, which the state does not show.
fn status(node: &Node) -> String {
    let is_shut_down = node.swarmr.as_ref().is_some_and(|it| it.shutdown);
    let state = match word(&node.status.state).as_str() {
        "ready" if is_shut_down => "Going down".to_owned(),
        "down" if is_shut_down => "Shut down".to_owned(),
        state => capitalised(state),
    };
    let mut notes: Vec<String> = conditions(node)
        .iter()
        .map(|it| it.replace('-', " "))
        .collect();
    let certificate = node.swarmr.as_ref().and_then(|it| it.certificate.as_ref());
    if certificate.is_some_and(|it| !it.trouble.is_empty()) {
        notes.push("certificate not renewed".to_owned());
    }
    if notes.is_empty() {
        state
    } else {
        format!("{state} ({})", notes.join(", "))
    }
}

fn conditions(node: &Node) -> &[String] {
    node.swarmr.as_ref().map_or(&[], |it| &it.conditions)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::output::format::ListOptions;

    fn node(id: &str, host: &str, state: &str, manager: serde_json::Value) -> Node {
        let mut node = json!({
            "ID": id,
            "Version": {"Index": 1},
            "CreatedAt": "2026-11-23T02:29:23Z",
            "UpdatedAt": "2026-11-23T02:29:23Z",
            "Spec": {"Labels": {}, "Role": "manager", "Availability": "active"},
            "Description": {
                "Hostname": host,
                "Engine": {"EngineVersion": "20.10.24"},
                "TLSInfo": {"TrustRoot": "PEM"}
            },
            "Status": {"State": state, "Addr": "10.0.0.1"}
        });
        if !manager.is_null() {
            node["ManagerStatus"] = manager;
        }
        serde_json::from_value(node).unwrap()
    }

    fn cluster() -> Vec<Node> {
        vec![
            node("d84zq49y3q1bkq6fne00uydd8", "h10", "down", json!(null)),
            node(
                "a84zq49y3q1bkq6fne00uydd8",
                "h1",
                "ready",
                json!({"Leader": true, "Reachability": "reachable", "Addr": "10.0.0.1:2377"}),
            ),
            node(
                "b84zq49y3q1bkq6fne00uydd8",
                "h2",
                "ready",
                json!({"Reachability": "unreachable", "Addr": "10.0.0.2:2377"}),
            ),
        ]
    }

    #[test]
    fn nodes_are_listed_as_docker_lists_them() {
        let rows = rows(cluster(), "a84zq49y3q1bkq6fne00uydd8", Some("PEM"));
        let text = format::list(COLUMNS, &rows, ListOptions::default()).unwrap();
        let expected = [
            "ID                            HOSTNAME   STATUS    AVAILABILITY   MANAGER STATUS   ENGINE VERSION",
            "a84zq49y3q1bkq6fne00uydd8 *   h1         Ready     Active         Leader           20.10.24",
            "b84zq49y3q1bkq6fne00uydd8     h2         Ready     Active         Unreachable      20.10.24",
            "d84zq49y3q1bkq6fne00uydd8     h10        Down      Active                          20.10.24",
        ];
        assert_eq!(text, expected.join("\n") + "\n");
        let quiet = ListOptions {
            quiet: true,
            format: None,
        };
        assert!(
            format::list(COLUMNS, &rows, quiet)
                .unwrap()
                .starts_with("a84zq")
        );
    }

    #[test]
    fn the_state_of_certificates_is_compared_with_the_cluster() {
        let tls_status = |root| {
            let rows = rows(cluster(), "", root);
            let options = ListOptions {
                format: Some("{{.TLSStatus}}"),
                quiet: false,
            };
            format::list(COLUMNS, &rows[..1], options).unwrap()
        };
        assert_eq!(tls_status(Some("PEM")), "Ready\n");
        assert_eq!(tls_status(Some("OTHER")), "Needs Rotation\n");
        assert_eq!(tls_status(None), "Unknown\n");
    }

    #[test]
    fn ready_node_messages_are_shown_beside_the_table() {
        let mut nodes = cluster();
        for node in &mut nodes {
            node.status.message = "two hosts share this node's identity".to_owned();
        }
        let message = status_messages(&nodes);
        assert_eq!(message[0], "h1: two hosts share this node's identity");
        assert_eq!(
            message.len(),
            2,
            "of one that is down it is why: {message:?}"
        );
    }

    #[test]
    fn planned_host_shutdown_is_shown() {
        let mut nodes = cluster();
        for node in &mut nodes {
            node.swarmr = Some(serde_json::from_value(json!({"Shutdown": true})).unwrap());
        }
        let states: Vec<String> = nodes.iter().map(status).collect();
        assert_eq!(states, ["Shut down", "Going down", "Going down"]);
    }

    #[test]
    fn versions_of_swarmr_are_shown_where_they_differ() {
        let render = |nodes: Vec<Node>| {
            let columns = columns(&nodes);
            format::list(columns, &rows(nodes, "", None), ListOptions::default()).unwrap()
        };
        let mut nodes = cluster();
        assert!(!render(nodes.clone()).contains("SWARMR VERSION"));
        let release = json!({"Release": {"Version": "1.2.3", "Level": 7}});
        nodes[1].swarmr = Some(serde_json::from_value(release).unwrap());
        let text = render(nodes);
        let cells: Vec<&str> = text
            .lines()
            .filter_map(|line| line.split("   ").last())
            .collect();
        assert_eq!(cells, ["SWARMR VERSION", "1.2.3", "older", "older"]);
    }
}
