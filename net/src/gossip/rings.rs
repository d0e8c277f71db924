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
    place: Vec<u32>,
}

/// A member's index in the sorted ID list of [`MemberRings`]. Variables of this type are called
/// `seat`. Indexes change when the membership changes.
pub(super) type MemberIndex = u32;

/// A neighbour of a node on one of the rings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Neighbour {
    pub(super) seat: MemberIndex,
    /// The neighbour is directly next to the node, so updates are pushed to it immediately.
    pub(super) adjacent: bool,
}

/// Number of neighbours that a node has in each direction on each ring.
const REACH: usize = 2;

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

    pub(super) fn seat(&self, id: NodeId) -> Option<MemberIndex> {
        self.ids
            .binary_search(&id)
            .ok()
            .map(|seat| seat as MemberIndex)
    }

    pub(super) fn id(&self, seat: MemberIndex) -> NodeId {
        self.ids[seat as usize]
    }

    /// Returns the neighbours of `seat`. The relation is symmetric as long as all nodes agree on
    /// `up`.
    pub(super) fn neighbours(
        &self,
        seat: MemberIndex,
        up: impl Fn(MemberIndex) -> bool,
    ) -> Vec<Neighbour> {
        let mut found: Vec<Neighbour> = Vec::with_capacity(4 * REACH);
        for ring in &self.rings {
            for forward in [true, false] {
                let walk = ring.walk(seat, forward).filter(|other| up(*other));
                for (distance, other) in walk.take(REACH).enumerate() {
                    let adjacent = distance == 0;
                    match found.iter_mut().find(|known| known.seat == other) {
                        Some(known) => known.adjacent |= adjacent,
                        None => found.push(Neighbour {
                            seat: other,
                            adjacent,
                        }),
                    }
                }
            }
        }
        found.sort_unstable();
        found
    }
}

impl Ring {
    fn new(ids: &[NodeId], ring: u64) -> Self {
        let key = |seat: &MemberIndex| {
            let id = ids[*seat as usize];
            let words = [ring, (id.0 >> 64) as u64, id.0 as u64];
            (rng::hash(&words), id)
        };
        let mut order: Vec<MemberIndex> = (0..ids.len() as MemberIndex).collect();
        order.sort_by_cached_key(key);
        let mut place = vec![0; ids.len()];
        for (at, seat) in order.iter().enumerate() {
            place[*seat as usize] = at as u32;
        }
        Self { order, place }
    }

    /// Iterates over all other members, starting next to `seat`.
    fn walk(&self, seat: MemberIndex, forward: bool) -> impl Iterator<Item = MemberIndex> + '_ {
        let count = self.order.len();
        let start = self.place[seat as usize] as usize;
        (1..count).map(move |steps| {
            let steps = if forward { steps } else { count - steps };
            self.order[(start + steps) % count]
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roster(count: u128) -> MemberRings {
        MemberRings::new((0..count).map(|id| NodeId(id * 7 + 1)))
    }

    fn ids_around(roster: &MemberRings, seat: MemberIndex) -> BTreeSet<NodeId> {
        let around = roster.neighbours(seat, |_| true);
        around.iter().map(|it| roster.id(it.seat)).collect()
    }

    #[test]
    fn neighbours_are_mutual_and_eight() {
        let roster = roster(1_000);
        for seat in 0..1_000 {
            let around = roster.neighbours(seat, |_| true);
            assert!((6..=8).contains(&around.len()), "{seat} has {around:?}");
            for other in around {
                let back = Neighbour { seat, ..other };
                assert!(roster.neighbours(other.seat, |_| true).contains(&back));
            }
        }
    }

    #[test]
    fn small_cluster_is_fully_connected() {
        for count in 1..=5 {
            let roster = roster(count);
            let others = roster.neighbours(0, |_| true).len();
            assert_eq!(others as u128, count - 1);
        }
    }

    #[test]
    fn one_node_more_moves_few_neighbourhoods() {
        let before = roster(500);
        let after = roster(501);
        let same = |seat: &MemberIndex| {
            let id = before.id(*seat);
            let then = after.seat(id).expect("it is still there");
            ids_around(&before, *seat) == ids_around(&after, then)
        };
        let moved = (0..500).filter(|seat| !same(seat)).count();
        assert!((1..=8).contains(&moved), "{moved} nodes got new neighbours");
    }

    #[test]
    fn the_dead_are_stepped_over() {
        let roster = roster(300);
        let up = |seat: MemberIndex| !seat.is_multiple_of(3);
        for seat in (0..300).filter(|seat| up(*seat)) {
            let around = roster.neighbours(seat, up);
            assert!(around.len() >= 6, "{seat} has only {around:?}");
            assert!(around.iter().all(|it| up(it.seat) && it.seat != seat));
        }
    }

    #[test]
    fn each_neighbour_shares_another_one() {
        let roster = roster(1_000);
        for seat in 0..1_000 {
            let around = roster.neighbours(seat, |_| true);
            for watcher in &around {
                let theirs = roster.neighbours(watcher.seat, |_| true);
                let shared = theirs
                    .iter()
                    .any(|it| around.iter().any(|mine| mine.seat == it.seat));
                assert!(shared, "{} shares no neighbour with {seat}", watcher.seat);
            }
        }
    }
}
