//! `swarmr ca --rotate --emergency`: explains the consequences, and how unreachable nodes rejoin.

use swarmr_api_types::Node;
use swarmr_api_types::client::Client;
use swarmr_client::api;
use swarmr_spec::Role;

use crate::commands::cluster::{get_swarm, token};
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::output::{SafeText, safe_format};

/// Prints the consequences, and fails unless the user has confirmed them with `--yes`.
pub(super) async fn confirm(context: &Context, is_confirmed: bool) -> Result<(), Failure> {
    if context.client.uses_certificate() {
        return Err(Failure::usage(
            "--emergency cannot be used remotely: it revokes the root CA that signed your client certificate",
        )
        .next("Run it on a manager."));
    }
    let nodes = context.call(api::nodes::list()).await?;
    let clients = context.call(api::clients::list()).await?;
    context.say(&consequences(&nodes, &clients));
    if is_confirmed {
        Ok(())
    } else {
        Err(Failure::new(
            Exit::Conflict,
            "the emergency rotation needs confirmation; nothing was changed",
        )
        .next("To proceed, run: swarmr ca --rotate --emergency --yes"))
    }
}

fn consequences(nodes: &[Node], clients: &[Client]) -> SafeText {
    let named = |predicate: fn(&Node) -> bool| {
        let matching = nodes.iter().filter(|node| predicate(node));
        let names = matching.map(|node| format!("{} ({})", node.name(), node.status.addr));
        names.collect::<Vec<_>>().join(", ")
    };
    let managers = named(|node| node.manager_status.is_some());
    let absent = named(Node::is_down);
    let mut effects = vec![
        "The root CA is replaced within 10 s. All containers keep running. Afterwards:".to_owned(),
        "only certificates issued by the new root CA are trusted".to_owned(),
        "the join tokens are rotated, and those from \"swarmr token create\" are revoked"
            .to_owned(),
        format!(
            "these managers hold the new root's key: {managers}. If the old key was stolen from one of them, remove \
             that manager first: swarmr node rm --force"
        ),
        "all service account tokens and web UI sessions end; running pods get new tokens"
            .to_owned(),
        "the routes get new keys and certificates, from a new ACME account or a new CA".to_owned(),
    ];
    if !absent.is_empty() {
        effects.push(format!(
            "these nodes are unreachable and must rejoin manually, with one command each: {absent}"
        ));
    }
    if !clients.is_empty() {
        let names: Vec<&str> = clients.iter().map(|client| client.name.as_str()).collect();
        effects.push(format!(
            "these remote clients need new certificates (swarmr client rm, swarmr client create): {}",
            names.join(", ")
        ));
    }
    SafeText::join([SafeText::join(effects, "\n  - "), remaining_steps()], "\n")
}

/// Lists the credentials that a manager holds, and that only the user can replace.
fn remaining_steps() -> SafeText {
    let steps = [
        "Anyone who could read the old root key could read all other manager state. You must still replace:",
        "secrets and Kubernetes Secrets, including the routes' own certificates and passwords",
        "registry credentials (swarmr registry login) and the secrets of webhooks (swarmr webhook create)",
        "the passwords of users (swarmr user update)",
        "the unlock key (swarmr unlock-key --rotate)",
        "the routes' CA on the clients that trust it (swarmr route ca)",
        "your backups, which would bring back the old keys (swarmr backup)",
    ];
    SafeText::join(steps.map(str::to_owned), "\n  - ")
}

/// Lists the nodes that the rotation cut off, and the command to run on each.
pub(super) async fn print_rejoin_instructions(context: &Context) -> Result<(), Failure> {
    let nodes = context.call(api::nodes::list()).await?;
    let is_cut_off = |node: &&Node| {
        let extension = node.swarmr.as_ref().and_then(|it| it.certificate.as_ref());
        extension.is_some_and(|certificate| certificate.cut_off)
    };
    let cut_off: Vec<&str> = nodes.iter().filter(is_cut_off).map(Node::name).collect();
    context.print("The old root CA is no longer trusted.\n")?;
    if cut_off.is_empty() {
        return Ok(());
    }
    let swarm = get_swarm(context).await?;
    let join_info = token::join_info(context, &swarm, Role::Worker).await?;
    context.print(&safe_format!(
        "These nodes were unreachable and no longer trust any manager: {}. Run this on each of them, worker or \
         manager, once it is up;\nthe node keeps its identity:\n\n    {}\n\n",
        cut_off.join(", "),
        join_info.command()
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(host: &str, state: &str, is_manager: bool) -> Node {
        let mut node = json!({
            "ID": "d84zq49y3q1bkq6fne00uydd8",
            "Version": {"Index": 1},
            "CreatedAt": "2026-11-23T02:29:23Z",
            "UpdatedAt": "2026-11-23T02:29:23Z",
            "Spec": {"Labels": {}, "Role": "worker", "Availability": "active"},
            "Description": {"Hostname": host},
            "Status": {"State": state, "Addr": "10.0.0.1"}
        });
        if is_manager {
            node["ManagerStatus"] = json!({"Reachability": "reachable", "Addr": "10.0.0.1:2377"});
        }
        serde_json::from_value(node).unwrap()
    }

    #[test]
    fn nodes_that_need_action_are_listed_first() {
        let nodes = [node("h1", "ready", true), node("h2", "down", false)];
        let client = json!({
            "ID": "d84zq49y3q1bkq6fne00uydd8", "Name": "alice", "Role": "admin",
            "CreatedAt": "2026-11-23T02:29:23Z", "ExpiresAt": "2027-11-23T02:29:23Z"
        });
        let clients = [serde_json::from_value(client).unwrap()];
        let summary = consequences(&nodes, &clients);
        for words in [
            "root's key: h1 (10.0.0.1).",
            "one command each: h2 (10.0.0.1)",
            ": alice",
        ] {
            assert!(summary.contains(words), "{words}: {summary}");
        }
        let summary = consequences(&nodes[..1], &[]);
        assert!(
            !summary.contains("rejoin manually") && !summary.contains("remote clients"),
            "{summary}"
        );
    }
}
