//! The conditions that a node imposes on new tasks through its taints.

use swarmr_spec::ServiceSpec;
use swarmr_spec::taint::{Taint, TaintEffect};
use swarmr_state::Node;
use swarmr_state::objects::task::NodeRejection;

/// The ranking penalty of an untolerated `PreferNoSchedule` taint. It outweighs preferred affinity
/// rules, which count single tasks.
const TAINT_PENALTY: i64 = 100_000;

/// Decides whether nodes admit the tasks of a spec.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Admission<'a> {
    spec: &'a ServiceSpec,
}

impl<'a> Admission<'a> {
    pub(crate) const fn of(spec: &'a ServiceSpec) -> Self {
        Self { spec }
    }

    /// Returns why a node admits no new task, or `None` if it does.
    pub(crate) fn reject(self, node: &Node) -> Option<NodeRejection> {
        self.is_repelled_by(node)
            .then_some(NodeRejection::UntoleratedTaint)
    }

    pub(crate) fn is_repelled_by(self, node: &Node) -> bool {
        self.repelling_taints(node).next().is_some()
    }

    /// Returns the taints that keep new tasks off a node.
    pub(crate) fn repelling_taints(self, node: &Node) -> impl Iterator<Item = Taint> {
        self.untolerated(node)
            .filter(|taint| taint.effect != TaintEffect::PreferNoSchedule)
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

    fn untolerated(self, node: &Node) -> impl Iterator<Item = Taint> {
        let taints = node.spec.taints();
        taints.filter(move |taint| !self.spec.tolerations().iter().any(|it| it.tolerates(taint)))
    }
}
