//! Translation of NetworkPolicies.

use serde_json::Value;
use swarmr_kube_model::{Status, selector};
use swarmr_spec::namespace::{NAME_LABEL, qualify};
use swarmr_spec::network_policy::{NetworkPolicySpec, PolicyPeer, PolicyPort, PolicyRule};
use swarmr_spec::selector::LabelSelector;
use swarmr_spec::validate::validate_network_policy;
use swarmr_state::Op;

use crate::cluster::namespace::KUBERNETES_NAME_LABEL;
use crate::json::{is_deleting, items, port, port_ref, protocol, strings, text};
use crate::lowering::Lowering;
use crate::problems;

const FIELDS: [(&str, &str); 3] = [
    ("Selector", "spec.podSelector"),
    ("Ingress", "spec.ingress"),
    ("Egress", "spec.egress"),
];

pub(crate) fn write(lowering: &mut Lowering<'_>, policy: &Value) -> Result<(), Status> {
    let name = qualify(&lowering.namespace, &lowering.name);
    let existing = lowering.state.network_policy(&name);
    if existing.is_some_and(|it| !it.spec.kubernetes) {
        let why = format!(
            "the network policy {name} of swarmr has this name; remove it, or choose another name"
        );
        return Err(lowering.refused("metadata.name", why));
    }
    if existing.is_none() && is_deleting(policy) {
        return Ok(());
    }
    let spec = lower(name, &policy["spec"]).map_err(|why| lowering.refused("spec", why))?;
    let problems = validate_network_policy(&spec);
    if !problems.is_empty() {
        return Err(lowering.invalid(problems::by_prefix(&problems, &FIELDS)));
    }
    if existing.is_none_or(|it| it.spec != spec) {
        lowering.emit(Op::WriteNetworkPolicy {
            version: existing.map(|it| it.meta.version),
            spec: Box::new(spec),
        });
    }
    Ok(())
}

pub(crate) fn remove(lowering: &mut Lowering<'_>) {
    let name = qualify(&lowering.namespace, &lowering.name);
    let existing = lowering.state.network_policy(&name);
    if existing.is_some_and(|it| it.spec.kubernetes) {
        lowering.emit(Op::RemoveNetworkPolicy { name });
    }
}

fn lower(name: String, spec: &Value) -> Result<NetworkPolicySpec, String> {
    // The rules of a direction that `policyTypes` does not list have no effect.
    let direction = |kind: &str, list: &str, peers: &str| {
        let is_restricted = items(&spec["policyTypes"]).iter().any(|it| it == kind);
        let rules = items(&spec[list]).iter().map(|it| rule(it, peers));
        is_restricted
            .then(|| rules.collect::<Result<Vec<_>, _>>())
            .transpose()
    };
    Ok(NetworkPolicySpec {
        name,
        selector: optional_selector(&spec["podSelector"])?.unwrap_or_default(),
        ingress: direction("Ingress", "ingress", "from")?,
        egress: direction("Egress", "egress", "to")?,
        kubernetes: true,
        ..NetworkPolicySpec::default()
    })
}

fn rule(rule: &Value, peers: &str) -> Result<PolicyRule, String> {
    let ports = items(&rule["ports"]).iter().map(|it| PolicyPort {
        protocol: protocol(it),
        port: it.get("port").map(port_ref),
        end_port: it.get("endPort").map(port),
        ..PolicyPort::default()
    });
    Ok(PolicyRule {
        peers: items(&rule[peers])
            .iter()
            .map(peer)
            .collect::<Result<_, _>>()?,
        ports: ports.collect(),
        ..PolicyRule::default()
    })
}

fn peer(peer: &Value) -> Result<PolicyPeer, String> {
    Ok(PolicyPeer {
        selector: optional_selector(&peer["podSelector"])?,
        namespace_selector: optional_selector(&peer["namespaceSelector"])?
            .map(with_native_name_label),
        cidr: peer.get("ipBlock").map(|it| text(&it["cidr"]).to_owned()),
        except: strings(&peer["ipBlock"]["except"]),
        ..PolicyPeer::default()
    })
}

fn optional_selector(value: &Value) -> Result<Option<LabelSelector>, String> {
    value
        .is_object()
        .then(|| selector::from_json(value))
        .transpose()
}

fn with_native_name_label(mut selector: LabelSelector) -> LabelSelector {
    if let Some(name) = selector.match_labels.remove(KUBERNETES_NAME_LABEL) {
        selector.match_labels.insert(NAME_LABEL.to_owned(), name);
    }
    for expression in &mut selector.match_expressions {
        if expression.key == KUBERNETES_NAME_LABEL {
            NAME_LABEL.clone_into(&mut expression.key);
        }
    }
    selector
}
