//! Applies updates about other nodes and disseminates them to neighbours.

use std::time::Duration;

use super::link::Update;
use super::message::{Kernel, Message, NodeDelta, Reason};
use super::node::Life;
use super::output::Event;
use super::record::ApplyResult;
use super::rings::MemberIndex;
use super::state::Gossip;
use super::suspicion::Suspicion;
use super::time::Time;

/// Maximum number of accusations per suspect that are passed on to neighbours.
const ACCUSERS_DISSEMINATED: usize = 4;
/// Minimum interval between notifications to a node that it is suspected or dead.
const RENOTIFY_INTERVAL: Duration = Duration::from_millis(50);

/// Time that neighbours have to report a refutation before an unresponsive node is declared dead.
const FINAL_PROBE_TIMEOUT: Duration = Duration::from_millis(200);

impl Gossip {
    pub(super) fn receive_from(&mut self, from: MemberIndex, message: Message) {
        let now = self.clock.now();
        let now_ms = self.now_ms();
        if message
            .life()
            .is_some_and(|it| !it.has_plausible_start(now_ms))
        {
            return;
        }
        match message {
            Message::Heartbeat { view } => {
                self.schedule_comparison(from, u64::from_le_bytes(view));
                self.answer_heartbeat(from);
            }
            Message::Ping { number } => self.enqueue(from, &Message::Ack { number }),
            Message::Ack { number } => {
                if let Some(link) = self.link(from)
                    && link.pong(number, now)
                {
                    let number = link.ping(now);
                    self.enqueue(from, &Message::Ping { number });
                }
            }
            Message::Ask { about } => self.about(about, |it, about| it.asked(from, about)),
            Message::Heard { about } => {
                self.about(about, |it, about| {
                    it.on_indirect_probe_response(from, about, true)
                });
            }
            Message::Trying { about } => {
                self.about(about, |it, about| {
                    it.on_indirect_probe_response(from, about, false)
                });
            }
            Message::Suspect {
                node,
                life,
                by,
                kernel,
            } => self.about(node, |it, node| {
                if let Some(by) = it.index(by) {
                    it.suspect(node, life, by, kernel, Some(from));
                }
            }),
            Message::Dead { node, life, reason } => {
                self.about(node, |it, node| {
                    it.mark_dead(node, life, reason, Some(from))
                });
            }
            Message::News(news) => {
                self.about(news.node, |it, node| it.apply_delta(node, &news, from));
            }
            Message::Buckets { hashes } => self.compare_buckets(from, &hashes),
            Message::Summary { briefs } => {
                let possible = briefs
                    .iter()
                    .filter(|it| it.life.has_plausible_start(now_ms));
                for summary in possible {
                    self.about(summary.node, |it, node| it.on_summary(from, node, summary));
                }
            }
            Message::Want { node, start, since } => {
                self.about(node, |it, node| {
                    it.on_facts_request(from, node, start, since)
                });
            }
        }
    }

    /// Runs `what` if `node` is a member. Claims about non-members are ignored.
    fn about(&mut self, node: super::NodeId, what: impl FnOnce(&mut Self, MemberIndex)) {
        if let Some(index) = self.index(node) {
            what(self, index);
        }
    }

    /// Raises a suspicion based on this node's own probe.
    pub(super) fn raise_suspicion(&mut self, index: MemberIndex, life: Life, kernel: Kernel) {
        if let Some(me) = self.me {
            self.suspect(index, life, me, kernel, None);
        }
    }

    pub(super) fn suspect(
        &mut self,
        index: MemberIndex,
        life: Life,
        by: MemberIndex,
        kernel: Kernel,
        from: Option<MemberIndex>,
    ) {
        if Some(index) == self.me {
            return self.refute(life, from);
        }
        if life < self.table.get(index).life || !self.table.is_up(index) {
            return;
        }
        self.observe_incarnation(index, life, from);
        let now = self.clock.now();
        let known = self.suspicions.end(index);
        let new = known.is_none();
        let mut suspicion = known.unwrap_or_else(|| Suspicion::new(life, now));
        let counts = suspicion.accuse(by, kernel);
        let position = suspicion.accusers().iter().position(|it| it.0 == by);
        let notified = position.is_some_and(|position| position < ACCUSERS_DISSEMINATED);
        let confirmers = self.confirmers(index);
        let (end, _) = suspicion.verdict(confirmers, &self.timing);
        self.suspicions.keep(index, suspicion, end);
        if new {
            self.event(Event::Suspect(self.table.member_rings.id(index)));
            // The suspect's other neighbours probe it now, without waiting for their own silence
            // timeout.
            self.start_probe(index);
        }
        if counts && notified {
            for link in self.links.iter_mut().filter(|it| it.adjacent) {
                if Some(link.index) != from {
                    link.queue.add_suspicion(index, by, kernel);
                }
            }
        }
    }

    /// Handles the claim that the peer `from` has declared the member `index` dead. The local node
    /// records only a suspicion with a shorter timeout, which that member can still refute.
    pub(super) fn on_death_report(&mut self, index: MemberIndex, life: Life, from: MemberIndex) {
        self.suspect(index, life, from, Kernel::Unknown, Some(from));
        let Some(mut suspicion) = self.suspicions.end(index) else {
            return;
        };
        suspicion
            .declared_dead_since
            .get_or_insert(self.clock.now());
        let (end, _) = suspicion.verdict(self.confirmers(index), &self.timing);
        self.suspicions.keep(index, suspicion, end);
    }

    /// Returns how many neighbours of the member `index` must confirm its death. The configured
    /// number is capped at the number of its neighbours that are neither dead nor suspected, and is
    /// at least one.
    fn confirmers(&self, index: MemberIndex) -> usize {
        let up = |index: MemberIndex| self.table.is_up(index);
        let neighbours = self.table.member_rings.neighbours(index, up);
        let confirming_peers = neighbours
            .iter()
            .filter(|it| self.suspicions.get(it.index).is_none())
            .count();
        self.timing.confirmers.min(confirming_peers).max(1)
    }

    pub(super) fn expire_suspicions(&mut self, now: Time) {
        while let Some((end, index)) = self.suspicions.deadlines.first().copied()
            && end <= now
        {
            let confirmers = self.confirmers(index);
            let Some(mut suspicion) = self.suspicions.end(index) else {
                break;
            };
            let (_, reason) = suspicion.verdict(confirmers, &self.timing);
            let life = suspicion.life;
            if reason == Reason::Unresponsive && suspicion.final_probe_deadline.is_none() {
                // Ask the neighbours once more before giving up: this node may have been paused or
                // overloaded, and have missed the suspect's announcement that it is alive.
                let until = now + FINAL_PROBE_TIMEOUT;
                suspicion.final_probe_deadline = Some(until);
                self.suspicions.keep(index, suspicion, until);
                self.query_neighbours_about(index);
            } else {
                self.mark_dead(index, life, reason, None);
            }
        }
    }

    fn mark_dead(
        &mut self,
        index: MemberIndex,
        life: Life,
        reason: Reason,
        from: Option<MemberIndex>,
    ) {
        if Some(index) == self.me {
            return self.refute(life, from);
        }
        if life < self.table.get(index).life || !self.table.is_up(index) {
            return;
        }
        self.observe_incarnation(index, life, from);
        self.suspicions.end(index);
        self.table
            .change(index, |record| record.dead = Some(reason));
        self.neighbours_changed = true;
        let node = self.table.member_rings.id(index);
        self.event(Event::Dead { node, reason });
        let since = self.table.get(index).version;
        self.disseminate_delta(index, since, from, true);
    }

    /// Records `life` as the incarnation of the member `index` if it is later than the known one. A
    /// new incarnation proves that the member was alive, so this also clears any suspicion or
    /// death.
    pub(super) fn observe_incarnation(
        &mut self,
        index: MemberIndex,
        life: Life,
        from: Option<MemberIndex>,
    ) {
        let record = self.table.get(index);
        if life <= record.life {
            return;
        }
        let was_dead = record.dead.is_some();
        let gone = self.table.change(index, |record| {
            record.dead = None;
            record.advance_incarnation(life)
        });
        let node = self.table.member_rings.id(index);
        self.neighbours_changed |= was_dead;
        let suspected = self.suspicions.end(index).is_some();
        let now = self.clock.now();
        if let Some(link) = self.link(index) {
            link.heard = now;
            link.active_probe = None;
        }
        if was_dead || suspected {
            self.event(Event::Alive(node));
        }
        for change in gone {
            self.event(Event::Changed { node, change });
        }
        let since = self.table.get(index).version;
        self.disseminate_delta(index, since, from, true);
    }

    /// Applies an update about a node, received from `from`.
    fn apply_delta(&mut self, index: MemberIndex, news: &NodeDelta, from: MemberIndex) {
        if Some(index) == self.me {
            return self.check_own_record(news.life, news.to);
        }
        self.observe_incarnation(index, news.life, Some(from));
        let record = self.table.get(index);
        if news.life.start != record.life.start {
            return;
        }
        let start = record.life.start;
        let since = record.version;
        if !news.whole && (news.to <= since || news.from > since) {
            if news.from > since {
                let node = news.node;
                self.enqueue(from, &Message::Want { node, start, since });
            }
            return;
        }
        let now = self.clock.now();
        let tombstone_ttl = self.timing.remember;
        let result = self
            .table
            .change(index, |record| record.take(news, now, tombstone_ttl));
        if let ApplyResult::New(changes) = result {
            let node = news.node;
            let urgent = changes.iter().any(|it| it.key() != super::FactKey::Load);
            for change in changes {
                self.event(Event::Changed { node, change });
            }
            if self.table.get(index).version > since {
                self.disseminate_delta(index, since, Some(from), urgent);
            }
        }
    }

    /// Checks the incarnation and fact version that a peer has recorded for the local node. If
    /// either is ahead of the local node's own, starts a later incarnation to override the peer's
    /// record.
    pub(super) fn check_own_record(&mut self, life: Life, version: u64) {
        let Some(me) = self.me else { return };
        let own = self.table.get(me);
        let same_start = life.start == own.life.start;
        if life > own.life || same_start && version > own.version {
            self.refute_beyond(life, same_start && version > own.version);
        }
    }

    /// Handles a claim that this node is suspected or dead, refuting it unless it concerns an
    /// earlier incarnation.
    fn refute(&mut self, life: Life, from: Option<MemberIndex>) {
        let Some(me) = self.me else { return };
        if life >= self.table.get(me).life {
            self.health.degrade();
            self.refute_beyond(life, false);
        }
        // Reply directly, because the sender may not be a neighbour, for example across a healed
        // partition.
        if let Some(from) = from {
            let since = self.table.get(me).version;
            self.send_delta(from, me, since);
        }
    }

    /// Starts an incarnation later than `life`. With a new start time, all facts are announced
    /// again, because peers still have those of a previous process.
    fn refute_beyond(&mut self, life: Life, mut new_start: bool) {
        let Some(me) = self.me else { return };
        let own = self.table.get(me).life;
        new_start |= life.start > own.start;
        let next = if new_start {
            Life::of_start(own.start.max(life.start).saturating_add(1))
        } else {
            own.successor_of(life)
        };
        let now = self.clock.now();
        self.table.change(me, |own| {
            if new_start {
                own.reannounce(next, now)
            } else {
                drop(own.advance_incarnation(next))
            }
        });
        let since = if new_start {
            0
        } else {
            self.table.get(me).version
        };
        for link in &mut self.links {
            link.queue.add_delta(me, since, true);
        }
    }

    /// Queues an update about `index` for the adjacent neighbours, except the one that it came from.
    pub(super) fn disseminate_delta(
        &mut self,
        index: MemberIndex,
        since: u64,
        from: Option<MemberIndex>,
        urgent: bool,
    ) {
        for link in self.links.iter_mut().filter(|it| it.adjacent) {
            if Some(link.index) != from {
                link.queue.add_delta(index, since, urgent);
            }
        }
    }

    /// Sends a queued update, using the current state.
    pub(super) fn send_update(&mut self, to: MemberIndex, about: MemberIndex, update: &Update) {
        let node = self.table.member_rings.id(about);
        if let Some(since) = update.delta_since {
            self.send_delta(to, about, since);
        }
        let Some(life) = self.suspicions.get(about).map(|it| it.life) else {
            return;
        };
        for (by, kernel) in &update.suspicions {
            let by = self.table.member_rings.id(*by);
            let kernel = *kernel;
            let suspect = Message::Suspect {
                node,
                life,
                by,
                kernel,
            };
            self.enqueue(to, &suspect);
        }
    }

    pub(super) fn send_delta(&mut self, to: MemberIndex, about: MemberIndex, since: u64) {
        let node = self.table.member_rings.id(about);
        let record = self.table.get(about);
        let life = record.life;
        if let Some(reason) = record.dead {
            return self.enqueue(to, &Message::Dead { node, life, reason });
        }
        for news in record.news(node, since) {
            self.enqueue(to, &Message::News(news));
        }
    }

    /// Notifies the member `from`, which has just sent a datagram, if it is suspected or considered
    /// dead. Only that member can refute the claim.
    pub(super) fn notify_suspect(&mut self, from: MemberIndex) {
        let record = self.table.get(from);
        let suspicion = self.suspicions.get(from);
        if record.dead.is_none() && suspicion.is_none() {
            return;
        }
        let now = self.clock.now();
        let notified = self.notified.get(&from).copied().unwrap_or_default();
        if notified != Time::ZERO && now < notified + RENOTIFY_INTERVAL {
            return;
        }
        self.notified.retain(|_, at| now < *at + RENOTIFY_INTERVAL);
        self.notified.insert(from, now);
        let accuser = suspicion.and_then(|it| it.accusers().first().copied());
        match accuser {
            Some((by, kernel)) => {
                let update = Update {
                    delta_since: None,
                    suspicions: vec![(by, kernel)],
                };
                self.send_update(from, from, &update);
            }
            None => self.send_delta(from, from, u64::MAX),
        }
    }
}
