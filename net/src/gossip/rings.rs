//! The cluster's members and the probe topology.
//!
//! All nodes are placed on two rings, each ordered by a different hash of their IDs. A node's
//! neighbours are the two before and the two after it on each ring, so it has eight whatever the
//! size of the cluster. Two random rings together behave like a random graph: an update crosses
//! 5,000 nodes in a dozen hops. The nodes that monitor one node are next to each other, so each can
//! request an indirect probe without a new connection. Dead nodes are skipped, so that no node is
//! left unmonitored. Adding or removing a node changes only a few neighbourhoods.

use std::collections::BTreeSet;

use super::node::NodeId;
use super::rng;

/// The members of the cluster according to Raft, arranged on the two rings. Every node builds the
/// same rings from the same member list.
#[derive(Debug)]
pub struct MemberRings {
    /// Sorted.
    ids: Vec<NodeId>,
    rings: [Ring; 2],
}

#[derive(Debug)]
struct Ring {
    /// Members in the ring's order.
    order: Vec<MemberIndex>,
    /// Each member's position in `order`.
    positions: Vec<u32>,
}

/// A member's index in the sorted ID list of [`MemberRings`]. Variables of this type are called
/// `index`. Indexes change when the membership changes.
pub(super) type MemberIndex = u32;

/// A neighbour of a node on one of the rings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Neighbour {
    pub(super) index: MemberIndex,
    /// The neighbour is directly next to the node, so updates are pushed to it immediately.
    pub(super) adjacent: bool,
}

/// Number of neighbours that a node has in each direction on each ring.
const NEIGHBOURS_PER_DIRECTION: usize = 2;

impl MemberRings {
    pub fn new(members: impl IntoIterator<Item = NodeId>) -> Self {
        let ids: BTreeSet<NodeId> = members.into_iter().collect();
        let ids: Vec<NodeId> = ids.into_iter().collect();
        let rings = [1, 2].map(|ring| Ring::new(&ids, ring));
        Self { ids, rings }
    }

    pub fn members(&self) -> &[NodeId] {
        &self.ids
    }

    pub(super) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(super) fn index(&self, id: NodeId) -> Option<MemberIndex> {
        self.ids
            .binary_search(&id)
            .ok()
            .map(|index| index as MemberIndex)
    }

    pub(super) fn id(&self, index: MemberIndex) -> NodeId {
        self.ids[index as usize]
    }

    /// Returns the neighbours of `index`. The relation is symmetric as long as all nodes agree on
    /// `up`.
    pub(super) fn neighbours(
        &self,
        index: MemberIndex,
        up: impl Fn(MemberIndex) -> bool,
    ) -> Vec<Neighbour> {
        let mut found: Vec<Neighbour> = Vec::with_capacity(4 * NEIGHBOURS_PER_DIRECTION);
        for ring in &self.rings {
            for forward in [true, false] {
                let walk = ring.walk(index, forward).filter(|other| up(*other));
                for (distance, other) in walk.take(NEIGHBOURS_PER_DIRECTION).enumerate() {
                    let adjacent = distance == 0;
                    match found.iter_mut().find(|known| known.index == other) {
                        Some(known) => known.adjacent |= adjacent,
                        None => found.push(Neighbour {
                            index: other,
                            adjacent,
                        }),
                    }
                }
            }
        }
        found.sort_unstable();
        found
    }

    /// Returns the dead members between `index` and its nearest live neighbours. Every dead member
    /// is in this list for at least one live member, and for at most four.
    pub(super) fn adjacent_dead(
        &self,
        index: MemberIndex,
        up: impl Fn(MemberIndex) -> bool,
    ) -> Vec<MemberIndex> {
        let mut seen = BTreeSet::new();
        let mut found = Vec::new();
        for ring in &self.rings {
            for forward in [true, false] {
                let dead = ring.walk(index, forward).take_while(|other| !up(*other));
                found.extend(dead.filter(|other| seen.insert(*other)));
            }
        }
        found
    }
}

impl Ring {
    fn new(ids: &[NodeId], ring: u64) -> Self {
        let key = |index: &MemberIndex| {
            let id = ids[*index as usize];
            let words = [ring, (id.0 >> 64) as u64, id.0 as u64];
            (rng::hash(&words), id)
        };
        let mut order: Vec<MemberIndex> = (0..ids.len() as MemberIndex).collect();
        order.sort_by_cached_key(key);
        let mut positions = vec![0; ids.len()];
        for (at, index) in order.iter().enumerate() {
            positions[*index as usize] = at as u32;
        }
        Self { order, positions }
    }

    /// Iterates over all other members, starting next to `index`.
    fn walk(&self, index: MemberIndex, forward: bool) -> impl Iterator<Item = MemberIndex> + '_ {
        let count = self.order.len();
        let start = self.positions[index as usize] as usize;
        (1..count).map(move |steps| {
            let steps = if forward { steps } else { count - steps };
            self.order[(start + steps) % count]
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member_rings(count: u128) -> MemberRings {
        MemberRings::new((0..count).map(|id| NodeId(id * 7 + 1)))
    }

    fn neighbour_ids(member_rings: &MemberRings, index: MemberIndex) -> BTreeSet<NodeId> {
        let neighbours = member_rings.neighbours(index, |_| true);
        neighbours
            .iter()
            .map(|it| member_rings.id(it.index))
            .collect()
    }

    #[test]
    fn neighbours_are_symmetric_and_at_most_eight() {
        let member_rings = member_rings(1_000);
        for index in 0..1_000 {
            let neighbours = member_rings.neighbours(index, |_| true);
            assert!(
                (6..=8).contains(&neighbours.len()),
                "{index} has {neighbours:?}"
            );
            for other in neighbours {
                let back = Neighbour { index, ..other };
                assert!(
                    member_rings
                        .neighbours(other.index, |_| true)
                        .contains(&back)
                );
            }
        }
    }

    #[test]
    fn small_cluster_is_fully_connected() {
        for count in 1..=5 {
            let member_rings = member_rings(count);
            let others = member_rings.neighbours(0, |_| true).len();
            assert_eq!(others as u128, count - 1);
        }
    }

    #[test]
    fn adding_a_node_changes_few_neighbour_sets() {
        let before = member_rings(500);
        let after = member_rings(501);
        let same = |index: &MemberIndex| {
            let id = before.id(*index);
            let then = after.index(id).expect("it is still there");
            neighbour_ids(&before, *index) == neighbour_ids(&after, then)
        };
        let moved = (0..500).filter(|index| !same(index)).count();
        assert!((1..=8).contains(&moved), "{moved} nodes got new neighbours");
    }

    #[test]
    fn dead_members_are_skipped() {
        let member_rings = member_rings(300);
        let up = |index: MemberIndex| !index.is_multiple_of(3);
        for index in (0..300).filter(|index| up(*index)) {
            let neighbours = member_rings.neighbours(index, up);
            assert!(neighbours.len() >= 6, "{index} has only {neighbours:?}");
            assert!(
                neighbours
                    .iter()
                    .all(|it| up(it.index) && it.index != index)
            );
        }
    }

    #[test]
    fn each_neighbour_shares_another_one() {
        let member_rings = member_rings(1_000);
        for index in 0..1_000 {
            let neighbours = member_rings.neighbours(index, |_| true);
            for watcher in &neighbours {
                let theirs = member_rings.neighbours(watcher.index, |_| true);
                let shared = theirs
                    .iter()
                    .any(|it| neighbours.iter().any(|mine| mine.index == it.index));
                assert!(shared, "{} shares no neighbour with {index}", watcher.index);
            }
        }
    }
}
