//! Anti-entropy: two nodes whose views differ find and repair the differences.

use super::bounded_vec::BoundedVec;
use super::message::{Kernel, Message, NodeSummary};
use super::node::NodeId;
use super::rings::MemberIndex;
use super::state::Gossip;
use super::time::Time;

/// Maximum number of node summaries in one message. This many always fit in a datagram.
const SUMMARIES_PER_MESSAGE: usize = 24;
/// Maximum number of node summaries sent in response to one comparison. The next comparison finds
/// the remaining differences.
const MAX_SUMMARIES: usize = 4 * SUMMARIES_PER_MESSAGE;

impl Gossip {
    /// Records a neighbour's view hash, and schedules a comparison if it differs.
    pub(super) fn schedule_comparison(&mut self, from: MemberIndex, view: u64) {
        let own = self.table.view();
        let due = self.clock.now() + self.timing.settle;
        let Some(link) = self.link(from) else {
            return;
        };
        let since = link.differs.map_or(due, |(since, _)| since);
        link.differs = (view != own).then_some((since, view));
    }

    /// Starts a view comparison with the neighbour `links[at]` if the two views have differed for
    /// longer than updates in flight can explain.
    pub(super) fn compare_if_due(&mut self, at: usize, now: Time) {
        let Some((due, view)) = self.links[at].differs else {
            return;
        };
        if now < due {
            return;
        }
        let own = self.table.view();
        let next = self.compared_at + self.timing.compare;
        if view != own && self.compared_at != Time::ZERO && now < next {
            self.links[at].differs = Some((next, view));
            return;
        }
        self.links[at].differs = None;
        if view != own && self.budget.allows(now) {
            self.compared_at = now;
            let hashes: BoundedVec<[u8; 4]> = self.table.buckets().collect();
            let to = self.links[at].index;
            self.enqueue(to, &Message::Buckets { hashes });
        }
    }

    /// Compares a peer's bucket hashes with the local ones, and responds with a summary of each
    /// member in a bucket that differs.
    pub(super) fn compare_buckets(&mut self, from: MemberIndex, theirs: &[[u8; 4]]) {
        if let Some(link) = self.link(from) {
            link.differs = None;
        }
        let now = self.clock.now();
        let differing = self.table.differing(theirs);
        if differing.is_empty() || !self.budget.allows(now) {
            return;
        }
        // Start at a random member. The response is limited to `MAX_SUMMARIES`, and every member
        // must eventually be covered.
        let count = self.table.member_rings.len() as u64;
        let start = self.rng.below(count);
        let indexes = (start..count)
            .chain(0..start)
            .map(|index| index as MemberIndex);
        let briefs: Vec<NodeSummary> = indexes
            .filter(|index| differing.contains_node(self.table.member_rings.id(*index)))
            .map(|index| self.summary_of(index))
            .take(MAX_SUMMARIES)
            .collect();
        for chunk in briefs.chunks(SUMMARIES_PER_MESSAGE) {
            let briefs = chunk.iter().copied().collect();
            self.enqueue(from, &Message::Summary { briefs });
        }
    }

    /// Handles the summary that the peer `from` sent about the member `index`. Adopts it if it is
    /// newer than the local record, and sends the peer a correction if it is older.
    pub(super) fn on_summary(
        &mut self,
        from: MemberIndex,
        index: MemberIndex,
        theirs: &NodeSummary,
    ) {
        if Some(index) == self.me {
            self.check_own_record(theirs.life, theirs.version);
            if theirs.dead {
                self.suspect(index, theirs.life, from, Kernel::Unknown, Some(from));
            }
        } else if theirs.dead {
            // Treat the reported death only as a suspicion. The member may have been unreachable
            // from just one side of a partition.
            self.on_death_report(index, theirs.life, from);
        } else {
            self.observe_incarnation(index, theirs.life, Some(from));
        }
        let mine = self.summary_of(index);
        let same_start = mine.life.start == theirs.life.start;
        if same_start && theirs.version > mine.version && Some(index) != self.me {
            let request = Message::Want {
                node: theirs.node,
                start: mine.life.start,
                since: mine.version,
            };
            self.enqueue(from, &request);
        } else if mine.dead && !theirs.dead && mine.life >= theirs.life {
            let briefs = [mine].into_iter().collect();
            self.enqueue(from, &Message::Summary { briefs });
        } else if !mine.dead && mine.life > theirs.life
            || same_start && mine.version > theirs.version && !mine.dead
        {
            if !self.budget.allows(self.clock.now()) {
                return;
            }
            let since = if same_start { theirs.version } else { 0 };
            self.send_delta(from, index, since);
        }
    }

    /// Sends every neighbour the local summary of the member `index`. A neighbour that knows a later
    /// incarnation of that member responds with it.
    pub(super) fn query_neighbours_about(&mut self, index: MemberIndex) {
        for at in 0..self.links.len() {
            let to = self.links[at].index;
            let briefs = [self.summary_of(index)].into_iter().collect();
            self.enqueue(to, &Message::Summary { briefs });
        }
    }

    /// Handles a request from the peer `from` for the facts of the member `index`. A request of a
    /// few bytes can cause a large response, so it is dropped when the send budget is exhausted.
    /// The next view comparison repairs the difference.
    pub(super) fn on_facts_request(
        &mut self,
        from: MemberIndex,
        index: MemberIndex,
        start: u64,
        since: u64,
    ) {
        if !self.budget.allows(self.clock.now()) {
            return;
        }
        let record = self.table.get(index);
        let since = if record.life.start == start { since } else { 0 };
        if record.dead.is_none() {
            self.send_delta(from, index, since);
        } else if record.version > since {
            // For a dead node, send its last known facts.
            let deltas = record.news(self.table.member_rings.id(index), since);
            for news in deltas {
                self.enqueue(from, &Message::News(news));
            }
        }
    }

    fn summary_of(&self, index: MemberIndex) -> NodeSummary {
        let record = self.table.get(index);
        let node: NodeId = self.table.member_rings.id(index);
        NodeSummary {
            node,
            life: record.life,
            dead: record.dead.is_some(),
            version: record.version,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::super::fact::{Fact, Phase, TaskId};
    use super::super::node::Life;
    use super::super::output::Output;
    use super::super::rings::MemberRings;
    use super::super::timing::Timing;
    use super::super::wire::{DATAGRAM_BYTES, Packet};
    use super::*;

    #[test]
    fn large_requests_are_limited_by_the_budget() {
        let me = NodeId(1);
        let other = NodeId(2);
        let timing = Timing::default();
        let start = Time::from_micros(1_000_000);
        let mut gossip = Gossip::new(me, 1, 1, timing, start);
        gossip.set_members(start, Arc::new(MemberRings::new([me, other])));
        for task in 0..1_000 {
            let fact = Fact::Task(TaskId(task), Phase::Serving);
            gossip.set(start, fact).unwrap();
        }
        let summary_of = NodeSummary {
            node: me,
            life: Life::of_start(1),
            dead: false,
            version: 0,
        };
        let request = Message::Want {
            node: me,
            start: 1,
            since: 0,
        };
        let summary = Message::Summary {
            briefs: [summary_of; SUMMARIES_PER_MESSAGE].into_iter().collect(),
        };
        let mut now = start;
        for message in [vec![request; 200], vec![summary]] {
            let mut packet = Packet::new();
            let whole = message.iter().all(|it| packet.push(it).is_none());
            assert!(whole, "it is one datagram");
            // The budget refills within this time.
            let until = now + Duration::from_secs(1);
            while gossip.wake_at() < until {
                now = gossip.wake_at();
                gossip.wake(now);
            }
            while gossip.take().is_some() {}
            now = until;
            gossip.receive(now, other, &packet.into_bytes());
            let outputs = std::iter::from_fn(|| gossip.take());
            let sent: usize = outputs
                .map(|output| match output {
                    Output::Send { datagram, .. } => datagram.len(),
                    _ => 0,
                })
                .sum();
            // A response that has been started is sent completely.
            assert!(
                sent > 1_000 && sent < 2 * timing.burst_bytes as usize,
                "{sent}"
            );
        }
    }

    #[test]
    fn a_summary_fits_a_datagram() {
        // A node ID, the two parts of its incarnation, a flag and a version, each at its maximum
        // size.
        const { assert!(SUMMARIES_PER_MESSAGE * (17 + 9 + 5 + 1 + 9) < DATAGRAM_BYTES) };
    }
}
