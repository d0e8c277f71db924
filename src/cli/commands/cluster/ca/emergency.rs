//! `swarmr ca --rotate --emergency`: explains the consequences, and how unreachable nodes rejoin.

use swarmr_api_types::Node;
use swarmr_api_types::client::Client;
use swarmr_spec::Role;

use crate::commands::cluster::{get_swarm, token};
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};

/// Prints the consequences, and fails unless the user has confirmed them with `--yes`.
pub(super) async fn consider(context: &Context, is_considered: bool) -> Result<(), Failure> {
    if context.client.is_remote() {
        return Err(Failure::usage(
            "--emergency takes away the root that your own certificate hangs on",
        )
        .next("Run it on a manager."));
    }
    let nodes: Vec<Node> = context.get(&["nodes"], &[]).await?;
    let clients: Vec<Client> = context.get(&["swarmr", "v1", "clients"], &[]).await?;
    context.say(&costs(&nodes, &clients));
    match is_considered {
        true => Ok(()),
        false => Err(Failure::new(Exit::Conflict, "nothing was done yet")
            .next("If that is what you want: swarmr ca --rotate --emergency --yes")),
    }
}

fn costs(nodes: &[Node], clients: &[Client]) -> String {
    let named = |is_meant: fn(&Node) -> bool| {
        let meant = nodes.iter().filter(|node| is_meant(node));
        let names = meant.map(|node| format!("{} ({})", node.name(), node.status.addr));
        names.collect::<Vec<_>>().join(", ")
    };
    let managers = named(|node| node.manager_status.is_some());
    let absent = named(super::is_down);
    let mut costs = vec![
        "Another root takes the place of the present one within 10 s. Containers go on everywhere. Then:".to_owned(),
        "nobody is let in, or obeyed, who has no certificate under the new root".to_owned(),
        "join tokens are others, and those of \"swarmr token create\" are gone".to_owned(),
        format!(
            "these managers hold the new root's key: {managers}. If the old one was stolen from one of them, remove \
             that one first: swarmr node rm --force"
        ),
        "who could read the old root's key could read all else that managers know: replace secrets, and the unlock \
         key"
        .to_owned(),
        "older backups hold the old root: make another".to_owned(),
    ];
    if !absent.is_empty() {
        costs.push(format!(
            "these nodes do not answer and have to come back by hand, with one command each: {absent}"
        ));
    }
    if !clients.is_empty() {
        let names: Vec<&str> = clients.iter().map(|client| client.name.as_str()).collect();
        costs.push(format!(
            "these clients from elsewhere need new certificates (swarmr client rm, swarmr client create): {}",
            names.join(", ")
        ));
    }
    costs.join("\n  - ")
}

/// Lists the nodes that the rotation cut off, and the command to run on each.
pub(super) async fn tell_how_to_return(context: &Context) -> Result<(), Failure> {
    let nodes: Vec<Node> = context.get(&["nodes"], &[]).await?;
    let is_cut_off = |node: &&Node| {
        let beyond = node.swarmr.as_ref().and_then(|it| it.certificate.as_ref());
        beyond.is_some_and(|certificate| certificate.cut_off)
    };
    let cut_off: Vec<&str> = nodes.iter().filter(is_cut_off).map(Node::name).collect();
    let done = "The former root is worth nothing any more.\n";
    if cut_off.is_empty() {
        return context.print(done);
    }
    let swarm = get_swarm(context).await?;
    let joining = token::joining(context, &swarm, Role::Worker).await?;
    context.print(&format!(
        "{done}These nodes did not answer and trust no manager now: {}. Run this on each of them, workers and managers \
         alike, once it is up;\nit stays the node that it is:\n\n    {}\n\n",
        cut_off.join(", "),
        joining.command()
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(host: &str, state: &str, manages: bool) -> Node {
        let mut node = json!({
            "ID": "d84zq49y3q1bkq6fne00uydd8",
            "Version": {"Index": 1},
            "CreatedAt": "2026-11-23T02:29:23Z",
            "UpdatedAt": "2026-11-23T02:29:23Z",
            "Spec": {"Labels": {}, "Role": "worker", "Availability": "active"},
            "Description": {"Hostname": host},
            "Status": {"State": state, "Addr": "10.0.0.1"}
        });
        if manages {
            node["ManagerStatus"] = json!({"Reachability": "reachable", "Addr": "10.0.0.1:2377"});
        }
        serde_json::from_value(node).unwrap()
    }

    #[test]
    fn who_has_to_do_something_is_named_beforehand() {
        let nodes = [node("h1", "ready", true), node("h2", "down", false)];
        let client = json!({
            "ID": "d84zq49y3q1bkq6fne00uydd8", "Name": "alice", "Role": "admin",
            "CreatedAt": "2026-11-23T02:29:23Z", "ExpiresAt": "2027-11-23T02:29:23Z"
        });
        let clients = [serde_json::from_value(client).unwrap()];
        let said = costs(&nodes, &clients);
        for words in [
            "root's key: h1 (10.0.0.1).",
            "one command each: h2 (10.0.0.1)",
            ": alice",
        ] {
            assert!(said.contains(words), "{words}: {said}");
        }
        let said = costs(&nodes[..1], &[]);
        assert!(
            !said.contains("by hand") && !said.contains("from elsewhere"),
            "{said}"
        );
    }
}
