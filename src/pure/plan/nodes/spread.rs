//! A tree of placement candidates, which finds the best one without scanning them all.
//!
//! The placement preferences define the tree: each level groups the nodes by the value of a label,
//! and a task goes to the branch with the fewest tasks of the service. Each leaf keeps its nodes
//! sorted, so finding or re-ranking a node takes logarithmic time.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

use swarmr_spec::extension::Strategy;
use swarmr_spec::topology::Topology;
use swarmr_spec::{NodeId, ServiceSpec};
use swarmr_state::{Node, Usage};

use super::sorted_queue::SortedQueue;

/// The sort key of a node. The smallest is the best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    /// The number of recent failures of the same spec on the node, or 0 if that is below
    /// `FAILURES`.
    failures: u32,
    /// The penalty from preferred affinity rules.
    penalty: i32,
    /// The criteria of the placement strategy.
    keys: [i32; 3],
}

impl Rank {
    /// Returns the best rank that the node can have with one more task of the service, or `None` if
    /// that cannot be derived from this rank.
    pub(crate) const fn with_one_more(self, strategy: Strategy) -> Option<Self> {
        match strategy {
            Strategy::Spread => {
                let [own, others, free] = self.keys;
                let keys = [own.saturating_add(1), others, free];
                Some(Self { keys, ..self })
            }
            // With binpacking, another task improves the rank.
            Strategy::Binpack => None,
        }
    }
}

/// The criteria by which a node is ranked.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Scores {
    pub(crate) failures: u64,
    pub(crate) penalty: i64,
    /// Desired tasks of the same service.
    pub(crate) own: u64,
    /// Desired tasks of other services.
    pub(crate) others: u64,
    /// The unreserved share of CPU and memory.
    pub(crate) free: i32,
}

impl Scores {
    pub(crate) fn rank(self, strategy: Strategy) -> Rank {
        // Ranks are kept small because there are many and they are compared often. No node has two
        // billion tasks.
        let count = |tasks: u64| i32::try_from(tasks).unwrap_or(i32::MAX);
        let own = count(self.own);
        let others = count(self.others);
        Rank {
            failures: u32::try_from(self.failures).unwrap_or(u32::MAX),
            penalty: i32::try_from(self.penalty).unwrap_or(i32::MAX),
            keys: match strategy {
                Strategy::Spread => [own, others, -self.free],
                // Where nothing is reserved, the node with the most tasks is the fullest.
                Strategy::Binpack => [self.free, -own.saturating_add(others), 0],
            },
        }
    }
}

/// The index of a candidate, in order of insertion.
pub(crate) type Candidate = usize;

/// The index of a leaf, in order of creation.
pub(crate) type Leaf = usize;

/// All candidates for one group of tasks.
///
/// Ties are broken by the smallest ID or label, so that decisions do not depend on the order in
/// which nodes were added.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tree {
    root: Branch,
    /// The path to each leaf.
    leaves: Vec<Vec<usize>>,
    /// Each candidate's node and leaf.
    locations: Vec<(NodeId, Leaf)>,
}

#[derive(Debug, Clone, Default)]
struct Branch {
    label: Arc<str>,
    /// The service's tasks below this branch, including those on nodes that are not candidates.
    tasks: i64,
    /// The leaf's candidates in order. Empty in an inner branch.
    ranked: SortedQueue<(Rank, NodeId, Candidate)>,
    /// Further candidates of the leaf, inserted temporarily by `put_aside`. They are kept in a heap
    /// because insertion is cheaper, and they are only ever removed best first.
    aside: BinaryHeap<Reverse<(Rank, NodeId, Candidate)>>,
    by_label: BTreeMap<Arc<str>, usize>,
    children: Vec<Self>,
    /// The children that have candidates, those with the fewest tasks first.
    open: BTreeSet<(i64, Arc<str>, usize)>,
    /// This branch's index in `Tree::leaves`, if it is a leaf.
    leaf: Option<Leaf>,
}

impl Branch {
    fn has_candidates(&self) -> bool {
        !self.ranked.is_empty() || !self.aside.is_empty() || !self.open.is_empty()
    }

    /// Removes and returns the best of a leaf's candidates.
    fn pop(&mut self) -> Option<(Rank, NodeId, Candidate)> {
        match (self.ranked.first(), self.aside.peek()) {
            (Some(ranked), Some(Reverse(aside))) if aside < ranked => {
                self.aside.pop().map(|Reverse(key)| key)
            }
            (None, Some(_)) => self.aside.pop().map(|Reverse(key)| key),
            _ => self.ranked.pop_first(),
        }
    }

    /// Returns a child's key in `open`.
    fn key(&self, child: usize) -> (i64, Arc<str>, usize) {
        let branch = &self.children[child];
        (branch.tasks, branch.label.clone(), child)
    }
}

impl Tree {
    /// Adds a node, which becomes a candidate only after `put`. `labels` are its values at each
    /// level of the tree.
    pub(crate) fn add<L: AsRef<str>>(&mut self, node: NodeId, labels: &[L]) -> Candidate {
        let mut path = Vec::with_capacity(labels.len());
        let mut branch = &mut self.root;
        for label in labels {
            let label: Arc<str> = Arc::from(label.as_ref());
            let next = branch.children.len();
            let child = *branch.by_label.entry(label.clone()).or_insert(next);
            if child == next {
                branch.children.push(Branch {
                    label,
                    ..Branch::default()
                });
            }
            path.push(child);
            branch = &mut branch.children[child];
        }
        let leaf = *branch.leaf.get_or_insert_with(|| {
            self.leaves.push(path);
            self.leaves.len() - 1
        });
        self.locations.push((node, leaf));
        self.locations.len() - 1
    }

    pub(crate) fn node(&self, candidate: Candidate) -> NodeId {
        self.locations[candidate].0
    }

    /// The leaf that a candidate is in.
    pub(crate) fn leaf(&self, candidate: Candidate) -> Leaf {
        self.locations[candidate].1
    }

    /// Removes and returns the best candidate.
    pub(crate) fn pop(&mut self) -> Option<(Candidate, Rank)> {
        fn pop(branch: &mut Branch) -> Option<(Candidate, Rank)> {
            if let Some((rank, _, candidate)) = branch.pop() {
                return Some((candidate, rank));
            }
            let child = branch.open.first()?.2;
            let found = pop(&mut branch.children[child]);
            if !branch.children[child].has_candidates() {
                branch.open.remove(&branch.key(child));
            }
            found
        }
        pop(&mut self.root)
    }

    /// Inserts or reinserts a candidate.
    pub(crate) fn put(&mut self, candidate: Candidate, rank: Rank) {
        let (node, leaf) = self.locations[candidate];
        let branch = self.open(leaf);
        branch.ranked.insert((rank, node, candidate));
    }

    /// Inserts a candidate temporarily. Only `pop` and `clear_aside` can remove it.
    pub(crate) fn put_aside(&mut self, candidate: Candidate, rank: Rank) {
        let (node, leaf) = self.locations[candidate];
        let branch = self.open(leaf);
        branch.aside.push(Reverse((rank, node, candidate)));
    }

    /// Removes a leaf's temporary candidates.
    pub(crate) fn clear_aside(&mut self, leaf: Leaf) {
        fn clear(branch: &mut Branch, path: &[usize]) {
            let Some((child, rest)) = path.split_first() else {
                return branch.aside.clear();
            };
            clear(&mut branch.children[*child], rest);
            if !branch.children[*child].has_candidates() {
                branch.open.remove(&branch.key(*child));
            }
        }
        clear(&mut self.root, &self.leaves[leaf]);
    }

    /// Returns a leaf that is about to get a candidate, and adds each branch on the path to it to
    /// its parent's `open` set.
    fn open(&mut self, leaf: Leaf) -> &mut Branch {
        let mut branch = &mut self.root;
        for child in &self.leaves[leaf] {
            if !branch.children[*child].has_candidates() {
                branch.open.insert(branch.key(*child));
            }
            branch = &mut branch.children[*child];
        }
        branch
    }

    /// Removes a candidate that was inserted with `rank`.
    pub(crate) fn remove(&mut self, candidate: Candidate, rank: Rank) {
        fn remove(branch: &mut Branch, path: &[usize], key: &(Rank, NodeId, Candidate)) {
            let Some((child, rest)) = path.split_first() else {
                branch.ranked.remove(key);
                return;
            };
            remove(&mut branch.children[*child], rest, key);
            if !branch.children[*child].has_candidates() {
                branch.open.remove(&branch.key(*child));
            }
        }
        let (node, leaf) = self.locations[candidate];
        remove(&mut self.root, &self.leaves[leaf], &(rank, node, candidate));
    }

    /// Adds `tasks`, which may be negative, to the counts on the path to a leaf.
    pub(crate) fn count(&mut self, leaf: Leaf, tasks: i64) {
        let mut branch = &mut self.root;
        for child in &self.leaves[leaf] {
            // A task has usually just gone to the first child, whose key needs no search.
            let key = match branch.open.first() {
                Some((.., first)) if first == child => branch.open.pop_first(),
                _ => branch.open.take(&branch.key(*child)),
            };
            branch.children[*child].tasks += tasks;
            if let Some((count, label, child)) = key {
                branch.open.insert((count + tasks, label, child));
            }
            branch = &mut branch.children[*child];
        }
    }
}

/// Returns a node's value for a topology key, or `None` if it lacks the label.
pub(crate) fn value_of<'a>(topology: Topology<'_>, node: &'a Node) -> Option<Cow<'a, str>> {
    let label = |value: Option<&'a String>| value.map(|value| Cow::Borrowed(value.as_str()));
    match topology {
        Topology::Id => Some(Cow::Owned(node.id.to_string())),
        Topology::Hostname => Some(Cow::Borrowed(&node.description.hostname)),
        Topology::NodeLabel(name) => label(node.spec.labels.get(name)),
        Topology::EngineLabel(name) => label(node.description.engine_labels.get(name)),
    }
}

/// A service's task counts on one node.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Tally {
    /// Desired tasks, except those that a newer task is about to replace.
    pub(crate) own: u64,
    /// The service's tasks that the `CapacityTracker` counts as active on the node. Subtracting
    /// them from the node's total gives the tasks of other services.
    pub(crate) counted: u64,
    /// Recent failures of the spec that is being placed.
    pub(crate) failures: u64,
}

impl Tally {
    /// Returns the ranking criteria of a node with these counts.
    pub(crate) fn scores(self, node: &Node, usage: &Usage, penalty: i64) -> Scores {
        Scores {
            failures: if self.failures >= FAILURES {
                self.failures
            } else {
                0
            },
            penalty,
            own: self.own,
            others: usage.active.saturating_sub(self.counted),
            free: free_share(node, usage),
        }
    }
}

/// Returns the levels of the placement preferences. Invalid descriptors are ignored.
pub(crate) fn levels(spec: &ServiceSpec) -> Vec<Topology<'_>> {
    let placement = spec.task_template.placement.as_ref();
    placement
        .iter()
        .flat_map(|placement| &placement.preferences)
        .filter_map(|preference| preference.spread.as_ref())
        .filter_map(|spread| Topology::parse(&spread.spread_descriptor))
        .collect()
}

/// A node is ranked lower for a spec once at least this many tasks of that spec have recently
/// failed on it.
pub(crate) const FAILURES: u64 = 5;

/// Returns the sum of a node's unreserved shares of CPU and memory, each in units of 1/10,000.
pub(crate) fn free_share(node: &Node, usage: &Usage) -> i32 {
    const WHOLE: i32 = 10_000;
    let share = |has: i64, used: i64| {
        let left = has.saturating_sub(used).max(0);
        let share = left.saturating_mul(i64::from(WHOLE)).checked_div(has);
        let share = share.and_then(|share| i32::try_from(share).ok());
        share.unwrap_or(WHOLE)
    };
    let has = &node.description;
    share(has.nano_cpus, usage.nano_cpus) + share(has.memory_bytes, usage.memory_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rank(own: u64) -> Rank {
        let scores = Scores {
            own,
            ..Scores::default()
        };
        scores.rank(Strategy::Spread)
    }

    fn add(tree: &mut Tree, labels: &[&str], tasks: i64, rank: Option<Rank>) -> Candidate {
        let node = NodeId::from_bits(tree.locations.len() as u128 + 1);
        let candidate = tree.add(node, labels);
        tree.count(tree.leaf(candidate), tasks);
        if let Some(rank) = rank {
            tree.put(candidate, rank);
        }
        candidate
    }

    fn popped(tree: &mut Tree) -> Option<Candidate> {
        tree.pop().map(|(candidate, _)| candidate)
    }

    /// Places `tasks` tasks on nodes with these labels, and returns each node's final count.
    fn place(nodes: &[&[&str]], existing: &[u64], tasks: usize) -> Vec<u64> {
        let mut tree = Tree::default();
        for (labels, existing) in nodes.iter().zip(existing) {
            let tasks = i64::try_from(*existing).unwrap();
            add(&mut tree, labels, tasks, Some(rank(*existing)));
        }
        let mut counts = existing.to_vec();
        for _ in 0..tasks {
            let (node, _) = tree.pop().unwrap();
            counts[node] += 1;
            tree.count(tree.leaf(node), 1);
            tree.put(node, rank(counts[node]));
        }
        counts
    }

    #[test]
    fn without_preferences_nodes_fill_evenly() {
        assert_eq!(place(&[&[], &[], &[]], &[0, 0, 0], 7), [3, 2, 2]);
        assert_eq!(place(&[&[], &[], &[]], &[5, 0, 1], 4), [5, 3, 2]);
    }

    #[test]
    fn branches_fill_evenly_regardless_of_size() {
        let nodes: &[&[&str]] = &[&["a"], &["b"], &["b"], &["b"]];
        assert_eq!(place(nodes, &[0, 0, 0, 0], 6), [3, 1, 1, 1]);
    }

    #[test]
    fn existing_tasks_count_for_their_branch() {
        let nodes: &[&[&str]] = &[&["a"], &["b"]];
        assert_eq!(place(nodes, &[4, 0], 4), [4, 4]);
    }

    #[test]
    fn preferences_nest() {
        let nodes: &[&[&str]] = &[&["a", "1"], &["a", "2"], &["a", "2"], &["b", "1"]];
        assert_eq!(place(nodes, &[0, 0, 0, 0], 8), [2, 1, 1, 4]);
    }

    #[test]
    fn a_branch_without_candidates_drops_out_but_its_tasks_count() {
        let mut tree = Tree::default();
        let full = add(&mut tree, &["a"], 1, None);
        let free = add(&mut tree, &["b"], 9, Some(rank(9)));
        assert_eq!(popped(&mut tree), Some(free));
        assert_eq!(popped(&mut tree), None);
        tree.put(full, rank(1));
        tree.put(free, rank(0));
        assert_eq!(popped(&mut tree), Some(full), "branch a has fewer tasks");
    }

    #[test]
    fn nodes_that_failed_come_last() {
        let mut tree = Tree::default();
        add(
            &mut tree,
            &[],
            0,
            Some(
                Scores {
                    failures: 5,
                    ..Scores::default()
                }
                .rank(Strategy::Spread),
            ),
        );
        let busy = add(&mut tree, &[], 3, Some(rank(3)));
        assert_eq!(popped(&mut tree), Some(busy));
    }

    #[test]
    fn removed_entries_are_not_found() {
        let mut tree = Tree::default();
        let first = add(&mut tree, &["a"], 0, Some(rank(0)));
        let second = add(&mut tree, &["b"], 0, Some(rank(1)));
        tree.remove(first, rank(0));
        assert_eq!(popped(&mut tree), Some(second));
        assert_eq!(popped(&mut tree), None);
    }

    #[test]
    fn set_aside_entries_keep_their_order() {
        let mut tree = Tree::default();
        let first = add(&mut tree, &["a"], 0, None);
        let second = add(&mut tree, &["a"], 0, Some(rank(1)));
        let third = add(&mut tree, &["b"], 7, None);
        tree.put_aside(first, rank(2));
        tree.put_aside(third, rank(0));
        assert_eq!(popped(&mut tree), Some(second));
        assert_eq!(popped(&mut tree), Some(first));
        tree.clear_aside(tree.leaf(third));
        assert_eq!(popped(&mut tree), None);
    }

    #[test]
    fn strategies_differ_in_what_they_rank_by() {
        let empty = Scores {
            free: 20_000,
            ..Scores::default()
        };
        let half = Scores {
            free: 10_000,
            others: 1,
            ..Scores::default()
        };
        assert!(empty.rank(Strategy::Spread) < half.rank(Strategy::Spread));
        assert!(half.rank(Strategy::Binpack) < empty.rank(Strategy::Binpack));
        let small = Scores { others: 0, ..half };
        assert!(empty.rank(Strategy::Spread) < small.rank(Strategy::Spread));
    }
}
