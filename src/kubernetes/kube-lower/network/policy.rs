//! Translation of NetworkPolicies.

use serde_json::Value;
use swarmr_kube_model::k8s::{self, checked};
use swarmr_kube_model::selector::InvalidSelector;
use swarmr_kube_model::{Status, selector};
use swarmr_spec::namespace::{NAME_LABEL, qualify};
use swarmr_spec::network_policy::{NetworkPolicySpec, PolicyPeer, PolicyPort, PolicyRule};
use swarmr_spec::selector::LabelSelector;
use swarmr_spec::validate::validate_network_policy;
use swarmr_state::Op;

use crate::cluster::namespace::KUBERNETES_NAME_LABEL;
use crate::json::{port_ref, protocol};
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
    if existing.is_none() && k8s::metadata(policy).is_deleting() {
        return Ok(());
    }
    let spec = lower(name, k8s::NetworkPolicy::new(policy).spec())
        .map_err(|error| lowering.refused("spec", error.to_string()))?;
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

fn lower(
    name: String,
    spec: k8s::NetworkPolicySpec<'_>,
) -> Result<NetworkPolicySpec, InvalidSelector> {
    // The rules of a direction that `policyTypes` does not list have no effect.
    let restricts = |direction: &str| spec.policy_types().any(|it| it == direction);
    let ingress = spec.ingress().map(|it| rule(it.from(), it.ports()));
    let egress = spec.egress().map(|it| rule(it.to(), it.ports()));
    Ok(NetworkPolicySpec {
        name,
        selector: selector::from_json(spec.pod_selector())?,
        ingress: restricts("Ingress")
            .then(|| ingress.collect())
            .transpose()?,
        egress: restricts("Egress").then(|| egress.collect()).transpose()?,
        kubernetes: true,
        ..NetworkPolicySpec::default()
    })
}

fn rule(
    peers: k8s::List<'_, k8s::NetworkPolicyPeer<'_>>,
    ports: k8s::List<'_, k8s::NetworkPolicyPort<'_>>,
) -> Result<PolicyRule, InvalidSelector> {
    let ports = ports.map(|it| PolicyPort {
        protocol: protocol(it.protocol().unwrap_or_default()),
        port: it.port().map(port_ref),
        end_port: checked(it.end_port()),
        ..PolicyPort::default()
    });
    Ok(PolicyRule {
        peers: peers.map(peer).collect::<Result<_, _>>()?,
        ports: ports.collect(),
        ..PolicyRule::default()
    })
}

fn peer(peer: k8s::NetworkPolicyPeer<'_>) -> Result<PolicyPeer, InvalidSelector> {
    Ok(PolicyPeer {
        selector: optional_selector(peer.pod_selector())?,
        namespace_selector: optional_selector(peer.namespace_selector())?
            .map(with_native_name_label),
        cidr: peer.ip_block().if_set().map(|it| it.cidr().to_owned()),
        except: peer.ip_block().except().to_strings(),
        ..PolicyPeer::default()
    })
}

fn optional_selector(
    value: k8s::LabelSelector<'_>,
) -> Result<Option<LabelSelector>, InvalidSelector> {
    value.if_set().map(selector::from_json).transpose()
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
