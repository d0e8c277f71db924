//! The conditions that a node imposes on new tasks: its taints and its format level.

use swarmr_spec::taint::{Taint, TaintEffect};
use swarmr_spec::{ServiceSpec, namespace};
use swarmr_state::objects::task::NodeRejection;
use swarmr_state::{ClusterVersion, Feature, Node, State};

/// The ranking penalty of an untolerated `PreferNoSchedule` taint. It outweighs preferred affinity
/// rules, which count single tasks.
const TAINT_PENALTY: i64 = 100_000;

type IsUsed = fn(Admission<'_>) -> bool;

/// The features without which an agent would misread a spec, or not isolate its tasks.
const AGENT_FEATURES: [(Feature, IsUsed); 5] = [
    (Feature::Pods, |admission| {
        admission.spec.uses_pod_features()
    }),
    (Feature::Namespaces, |admission| admission.is_in_namespace()),
    (Feature::NetworkPolicies, |admission| {
        admission.needs_network_policies()
    }),
    (Feature::TokenAudiences, |admission| {
        admission.spec.token_audiences().next().is_some()
    }),
    (Feature::ScratchDiskLimits, |admission| {
        admission.spec.limits_scratch_on_disk()
    }),
];

/// Decides whether nodes admit the tasks of a spec.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Admission<'a> {
    state: &'a State,
    spec: &'a ServiceSpec,
}

impl<'a> Admission<'a> {
    pub(crate) const fn of(state: &'a State, spec: &'a ServiceSpec) -> Self {
        Self { state, spec }
    }

    /// Returns the level below which a node is too old for the spec.
    pub(crate) fn required_level(self) -> ClusterVersion {
        ClusterVersion::required_by(
            &AGENT_FEATURES.map(|(feature, is_used)| (feature, is_used(self))),
        )
    }

    fn is_in_namespace(self) -> bool {
        let Self { state, spec } = self;
        state.has_namespaces() && state.namespace_of(&spec.name) != namespace::DEFAULT
    }

    /// Network policies, which are costly to match, count only while some agent lacks them.
    fn needs_network_policies(self) -> bool {
        let Self { state, spec } = self;
        state.network_policies().next().is_some()
            && state
                .nodes()
                .any(|node| !node.description.supports(Feature::NetworkPolicies))
            && state
                .find_service_named(&spec.name)
                .is_some_and(|service| !state.policies_of(service.id).is_empty())
    }

    /// Returns why a node admits no new task, or `None` if it does.
    pub(crate) fn reject(self, node: &Node) -> Option<NodeRejection> {
        if self.is_repelled_by(node) {
            Some(NodeRejection::UntoleratedTaint)
        } else {
            self.is_too_old(node)
                .then_some(NodeRejection::FeaturesUnsupported)
        }
    }

    pub(crate) fn is_repelled_by(self, node: &Node) -> bool {
        self.repelling_taints(node).next().is_some()
    }

    /// Returns the taints that keep new tasks off a node.
    pub(crate) fn repelling_taints(self, node: &Node) -> impl Iterator<Item = Taint> {
        self.untolerated(node)
            .filter(|taint| taint.effect != TaintEffect::PreferNoSchedule)
    }

    pub(crate) fn is_too_old(self, node: &Node) -> bool {
        AGENT_FEATURES
            .iter()
            .any(|(feature, is_used)| !node.description.supports(*feature) && is_used(self))
    }

    /// Returns whether a node's taints also expel the tasks that are already there.
    pub(crate) fn is_evicted_by(self, node: &Node) -> bool {
        self.untolerated(node)
            .any(|taint| taint.effect == TaintEffect::NoExecute)
    }

    /// Returns the ranking penalty of a node that admits the task. Lower is better.
    pub(crate) fn penalty(self, node: &Node) -> i64 {
        if node.spec.labels.is_empty() {
            return 0;
        }
        self.untolerated(node).map(|_| TAINT_PENALTY).sum()
    }

    /// Returns whether taints have any effect. Below level 3 they are ordinary labels, because an
    /// older manager could not decode the reason why a task waits.
    pub(crate) fn honours_taints(self) -> bool {
        self.state.supports(Feature::Taints)
    }

    fn untolerated(self, node: &Node) -> impl Iterator<Item = Taint> {
        let taints = node.spec.taints().filter(move |_| self.honours_taints());
        taints.filter(move |taint| !self.spec.tolerations().iter().any(|it| it.tolerates(taint)))
    }
}
