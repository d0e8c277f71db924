//! The conditions that a node imposes on new tasks: its taints and its format level.

use swarmr_spec::taint::{Taint, TaintEffect};
use swarmr_spec::{ServiceSpec, namespace};
use swarmr_state::objects::task::NodeRejection;
use swarmr_state::{ClusterVersion, Node, State};

/// The ranking penalty of an untolerated `PreferNoSchedule` taint. It outweighs preferred affinity
/// rules, which count single tasks.
const TAINT_PENALTY: i64 = 100_000;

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

    /// Returns whether an agent below level 3 would ignore some of the spec, or not isolate its
    /// tasks. Network policies, which are costly to match, count only while there is such an agent.
    pub(crate) fn needs_third_level(self) -> bool {
        let Self { state, spec } = self;
        let has_policy = || {
            let service = state.find_service_named(&spec.name);
            service.is_some_and(|it| !state.policies_of(it.id).is_empty())
        };
        spec.uses_pod_features()
            || (state.has_namespaces() && state.namespace_of(&spec.name) != namespace::DEFAULT)
            || (state.network_policies().next().is_some()
                && state.nodes().any(|node| is_below_third_level(node))
                && has_policy())
    }

    /// Returns whether an agent below level 4 could not decode the spec.
    pub(crate) fn needs_fourth_level(self) -> bool {
        self.spec.token_audiences().next().is_some() || self.spec.limits_scratch_on_disk()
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
        (is_below_third_level(node) && self.needs_third_level())
            || (node.description.level() < ClusterVersion::FOURTH && self.needs_fourth_level())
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
        self.state.level() >= ClusterVersion::THIRD
    }

    fn untolerated(self, node: &Node) -> impl Iterator<Item = Taint> {
        let taints = node.spec.taints().filter(move |_| self.honours_taints());
        taints.filter(move |taint| !self.spec.tolerations().iter().any(|it| it.tolerates(taint)))
    }
}

fn is_below_third_level(node: &Node) -> bool {
    node.description.level() < ClusterVersion::THIRD
}
