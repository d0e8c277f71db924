//! `swarmr node update`, `promote`, `demote`.

use clap::Args;
use swarmr_client::{Edit, api};
use swarmr_spec::taint::{Taint, Toleration};
use swarmr_spec::{Availability, Nanos, NodeSpec, Role, parse};

use crate::commands::values;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};

#[derive(Debug, Args)]
pub(crate) struct UpdateArgs {
    /// Node ID, name, or "self"
    node: String,
    /// Whether the node runs tasks: active accepts new tasks, pause only keeps the existing ones,
    /// and drain moves them to other nodes
    #[arg(long, value_parser = values::availability())]
    availability: Option<Availability>,
    /// Promote the node to manager, or demote it to worker
    #[arg(long, value_parser = values::role())]
    role: Option<Role>,
    /// Add or update a label
    #[arg(long, value_name = "KEY[=VALUE]", value_parser = parse::key_value)]
    label_add: Vec<(String, String)>,
    /// Remove a label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    /// Keep off the services that lack a matching --toleration; the EFFECT is NoSchedule,
    /// PreferNoSchedule, or NoExecute, which also moves running tasks away
    #[arg(long, value_name = "KEY[=VALUE]:EFFECT")]
    taint_add: Vec<Taint>,
    /// Remove the taints with this key, or only the one with this effect
    #[arg(long, value_name = "KEY[:EFFECT]", value_parser = taint_pattern)]
    taint_rm: Vec<Toleration>,
    /// With --availability drain, stop all tasks at once, without waiting for replacements
    #[arg(short, long)]
    force: bool,
}

/// Parses `--taint-rm`. It matches taints as a toleration does, but needs a key.
fn taint_pattern(text: &str) -> Result<Toleration, &'static str> {
    let pattern = text
        .parse()
        .ok()
        .filter(|it: &Toleration| !it.key.is_empty());
    pattern.ok_or("expected KEY, or KEY:EFFECT with NoSchedule, PreferNoSchedule or NoExecute")
}

impl UpdateArgs {
    fn apply(&self, spec: &mut NodeSpec) -> Result<(), Failure> {
        for key in &self.label_rm {
            if spec.labels.remove(key).is_none() {
                return Err(Failure::new(
                    Exit::NotFound,
                    format!("node {} has no label {key:?}", self.node),
                ));
            }
        }
        for pattern in &self.taint_rm {
            let taints = spec.taints().filter(|taint| pattern.tolerates(taint));
            let keys: Vec<String> = taints.map(|taint| taint.label().0).collect();
            if keys.is_empty() {
                let message = format!("node {} has no taint {pattern}", self.node);
                return Err(Failure::new(Exit::NotFound, message));
            }
            spec.labels.retain(|key, _| !keys.contains(key));
        }
        spec.labels.extend(self.label_add.iter().cloned());
        spec.labels.extend(self.taint_add.iter().map(Taint::label));
        if let Some(availability) = self.availability {
            spec.availability = availability;
        }
        if let Some(role) = self.role {
            spec.role = role;
        }
        Ok(())
    }
}

pub(super) async fn update(context: &Context, args: UpdateArgs) -> Result<(), Failure> {
    let drains = args.availability == Some(Availability::Drain);
    if args.force && !drains {
        return Err(Failure::new(
            Exit::Usage,
            "--force requires --availability drain",
        ));
    }
    let query: &[(&str, &str)] = if args.force { &[("force", "1")] } else { &[] };
    edit(context, &args.node, query, |spec| args.apply(spec)).await?;
    context.print(&format!("{}\n", args.node))
}

pub(super) async fn promote(context: &Context, nodes: &[String]) -> Result<(), Failure> {
    set_role(context, nodes, Role::Manager, |node, changed| {
        if changed {
            format!("Node {node} promoted to a manager in the swarm.\n")
        } else {
            format!("Node {node} is already a manager.\n")
        }
    })
    .await
}

pub(super) async fn demote(context: &Context, nodes: &[String]) -> Result<(), Failure> {
    set_role(context, nodes, Role::Worker, |node, changed| {
        if changed {
            format!("Manager {node} demoted in the swarm.\n")
        } else {
            format!("Node {node} is already a worker.\n")
        }
    })
    .await
}

async fn set_role(
    context: &Context,
    nodes: &[String],
    role: Role,
    describe: fn(&str, bool) -> String,
) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for node in nodes {
        let changed = edit(context, node, &[], |spec| {
            spec.role = role;
            Ok(())
        })
        .await;
        match changed {
            Ok(changed) => context.print(&describe(node, changed))?,
            Err(failure) => failures.push(failure),
        }
    }
    Failure::join(failures)
}

/// Sets a node's availability. `limit` is the drain timeout.
pub(super) async fn set_availability(
    context: &Context,
    node: &str,
    availability: Availability,
    limit: Option<Nanos>,
) -> Result<(), Failure> {
    let limit = limit.map(|limit| format!("{}ns", limit.0));
    let query: Vec<(&str, &str)> = limit
        .iter()
        .map(|limit| ("drainTimeout", limit.as_str()))
        .collect();
    edit(context, node, &query, |spec| {
        spec.availability = availability;
        Ok(())
    })
    .await
    .map(|_| ())
}

/// Reads a node's spec, applies `change` and writes it back, retrying on version conflicts. Returns
/// whether an update was sent. `query` carries options that are not part of the spec.
pub(crate) async fn edit(
    context: &Context,
    name: &str,
    query: &[(&str, &str)],
    change: impl Fn(&mut NodeSpec) -> Result<(), Failure>,
) -> Result<bool, Failure> {
    let name = context.node_name(name).await?;
    let mut edit = Edit::new(&name, context.call(api::nodes::inspect(&name)).await?);
    loop {
        let mut spec = edit.current.spec.clone();
        change(&mut spec)?;
        if spec == edit.current.spec && query.is_empty() {
            return Ok(false);
        }
        let written = edit.try_write(&context.client, &spec, query).await?;
        if written.is_some() {
            return Ok(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_update_changes_only_the_given_fields() {
        let mut args = UpdateArgs {
            node: "h1".into(),
            availability: Some(Availability::Drain),
            role: None,
            label_add: vec![("zone".into(), "b".into())],
            taint_add: Vec::new(),
            taint_rm: Vec::new(),
            label_rm: vec!["old".into()],
            force: false,
        };
        let mut spec = NodeSpec {
            labels: [("old", "1"), ("zone", "a"), ("kept", "x")]
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
            role: Role::Manager,
            ..NodeSpec::default()
        };
        args.apply(&mut spec).unwrap();
        assert_eq!(spec.availability, Availability::Drain);
        assert_eq!(spec.role, Role::Manager);
        let labels: Vec<String> = spec
            .labels
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        assert_eq!(labels, ["kept=x", "zone=b"]);
        args.label_rm = vec!["missing".into()];
        let failure = args.apply(&mut spec).unwrap_err();
        assert_eq!(failure.message, "node h1 has no label \"missing\"");
        assert_eq!(failure.exit, Exit::NotFound);
    }
}
