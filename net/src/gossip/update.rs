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
        let date = self.date();
        if message.life().is_some_and(|it| !it.can_have_begun(date)) {
            return;
        }
        match message {
            Message::Heartbeat { view } => {
                self.compare_later(from, u64::from_le_bytes(view));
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
                self.about(about, |it, about| it.relayed(from, about, true));
            }
            Message::Trying { about } => {
                self.about(about, |it, about| it.relayed(from, about, false));
            }
            Message::Suspect {
                node,
                life,
                by,
                kernel,
            } => self.about(node, |it, node| {
                if let Some(by) = it.seat(by) {
                    it.suspect(node, life, by, kernel, Some(from));
                }
            }),
            Message::Dead { node, life, reason } => {
                self.about(node, |it, node| it.give_up(node, life, reason, Some(from)));
            }
            Message::News(news) => {
                self.about(news.node, |it, node| it.learn(node, &news, from));
            }
            Message::Buckets { hashes } => self.compare_buckets(from, &hashes),
            Message::Summary { briefs } => {
                let possible = briefs.iter().filter(|it| it.life.can_have_begun(date));
                for brief in possible {
                    self.about(brief.node, |it, node| it.compare_brief(from, node, brief));
                }
            }
            Message::Want { node, start, since } => {
                self.about(node, |it, node| it.wanted(from, node, start, since));
            }
        }
    }

    /// Runs `what` if `node` is a member. Claims about non-members are ignored.
    fn about(&mut self, node: super::NodeId, what: impl FnOnce(&mut Self, MemberIndex)) {
        if let Some(seat) = self.seat(node) {
            what(self, seat);
        }
    }

    /// Raises a suspicion based on this node's own probe.
    pub(super) fn suspect_myself(&mut self, seat: MemberIndex, life: Life, kernel: Kernel) {
        if let Some(me) = self.me {
            self.suspect(seat, life, me, kernel, None);
        }
    }

    pub(super) fn suspect(
        &mut self,
        seat: MemberIndex,
        life: Life,
        by: MemberIndex,
        kernel: Kernel,
        from: Option<MemberIndex>,
    ) {
        if Some(seat) == self.me {
            return self.refute(life, from);
        }
        if life < self.table.get(seat).life || !self.table.is_up(seat) {
            return;
        }
        self.meet(seat, life, from);
        let now = self.clock.now();
        let known = self.suspicions.end(seat);
        let new = known.is_none();
        let mut suspicion = known.unwrap_or_else(|| Suspicion::new(life, now));
        let counts = suspicion.accuse(by, kernel);
        let place = suspicion.accusers().iter().position(|it| it.0 == by);
        let told = place.is_some_and(|place| place < ACCUSERS_DISSEMINATED);
        let confirmers = self.confirmers(seat);
        let (end, _) = suspicion.verdict(confirmers, &self.timing);
        self.suspicions.keep(seat, suspicion, end);
        if new {
            self.event(Event::Suspect(self.table.roster.id(seat)));
            // The suspect's other neighbours probe it now, without waiting for their own silence
            // timeout.
            self.start_probe(seat);
        }
        if counts && told {
            for link in self.links.iter_mut().filter(|it| it.adjacent) {
                if Some(link.seat) != from {
                    link.queue.add_suspicion(seat, by, kernel);
                }
            }
        }
    }

    /// Handles the claim that the peer `from` has declared the member `seat` dead. The local node
    /// records only a suspicion with a shorter timeout, which that member can still refute.
    pub(super) fn declared_dead(&mut self, seat: MemberIndex, life: Life, from: MemberIndex) {
        self.suspect(seat, life, from, Kernel::Unknown, Some(from));
        let Some(mut suspicion) = self.suspicions.end(seat) else {
            return;
        };
        suspicion
            .declared_dead_since
            .get_or_insert(self.clock.now());
        let (end, _) = suspicion.verdict(self.confirmers(seat), &self.timing);
        self.suspicions.keep(seat, suspicion, end);
    }

    /// Returns how many neighbours of the member `seat` must confirm its death. The configured
    /// number is capped at the number of its neighbours that are neither dead nor suspected, and is
    /// at least one.
    fn confirmers(&self, seat: MemberIndex) -> usize {
        let up = |seat: MemberIndex| self.table.is_up(seat);
        let around = self.table.roster.neighbours(seat, up);
        let judges = around
            .iter()
            .filter(|it| self.suspicions.get(it.seat).is_none())
            .count();
        self.timing.confirmers.min(judges).max(1)
    }

    pub(super) fn expire_suspicions(&mut self, now: Time) {
        while let Some((end, seat)) = self.suspicions.ends.first().copied()
            && end <= now
        {
            let confirmers = self.confirmers(seat);
            let Some(mut suspicion) = self.suspicions.end(seat) else {
                break;
            };
            let (_, reason) = suspicion.verdict(confirmers, &self.timing);
            let life = suspicion.life;
            if reason == Reason::Unresponsive && suspicion.asked_until.is_none() {
                // Ask the neighbours once more before giving up: this node may have been paused or
                // overloaded, and have missed the suspect's announcement that it is alive.
                let until = now + FINAL_PROBE_TIMEOUT;
                suspicion.asked_until = Some(until);
                self.suspicions.keep(seat, suspicion, until);
                self.request_all_about(seat);
            } else {
                self.give_up(seat, life, reason, None);
            }
        }
    }

    fn give_up(
        &mut self,
        seat: MemberIndex,
        life: Life,
        reason: Reason,
        from: Option<MemberIndex>,
    ) {
        if Some(seat) == self.me {
            return self.refute(life, from);
        }
        if life < self.table.get(seat).life || !self.table.is_up(seat) {
            return;
        }
        self.meet(seat, life, from);
        self.suspicions.end(seat);
        self.table.change(seat, |record| record.dead = Some(reason));
        self.neighbours_moved = true;
        let node = self.table.roster.id(seat);
        self.event(Event::Dead { node, reason });
        let since = self.table.get(seat).version;
        self.spread_delta(seat, since, from, true);
    }

    /// Records `life` as the incarnation of the member `seat` if it is later than the known one. A
    /// new incarnation proves that the member was alive, so this also clears any suspicion or
    /// death.
    pub(super) fn meet(&mut self, seat: MemberIndex, life: Life, from: Option<MemberIndex>) {
        let record = self.table.get(seat);
        if life <= record.life {
            return;
        }
        let was_dead = record.dead.is_some();
        let gone = self.table.change(seat, |record| {
            record.dead = None;
            record.begin(life)
        });
        let node = self.table.roster.id(seat);
        self.neighbours_moved |= was_dead;
        let suspected = self.suspicions.end(seat).is_some();
        let now = self.clock.now();
        if let Some(link) = self.link(seat) {
            link.heard = now;
            link.active_probe = None;
        }
        if was_dead || suspected {
            self.event(Event::Alive(node));
        }
        for change in gone {
            self.event(Event::Changed { node, change });
        }
        let since = self.table.get(seat).version;
        self.spread_delta(seat, since, from, true);
    }

    /// Applies an update about a node, received from `from`.
    fn learn(&mut self, seat: MemberIndex, news: &NodeDelta, from: MemberIndex) {
        if Some(seat) == self.me {
            return self.compare_myself(news.life, news.to);
        }
        self.meet(seat, news.life, Some(from));
        let record = self.table.get(seat);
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
        let remember = self.timing.remember;
        let taken = self
            .table
            .change(seat, |record| record.take(news, now, remember));
        if let ApplyResult::New(changes) = taken {
            let node = news.node;
            let urgent = changes.iter().any(|it| it.key() != super::FactKey::Load);
            for change in changes {
                self.event(Event::Changed { node, change });
            }
            if self.table.get(seat).version > since {
                self.spread_delta(seat, since, Some(from), urgent);
            }
        }
    }

    /// Checks the incarnation and fact version that a peer has recorded for the local node. If
    /// either is ahead of the local node's own, starts a later incarnation to override the peer's
    /// record.
    pub(super) fn compare_myself(&mut self, life: Life, version: u64) {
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
            self.health.worse();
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
            own.beyond(life)
        };
        let now = self.clock.now();
        self.table.change(me, |own| {
            if new_start {
                own.begin_again(next, now)
            } else {
                drop(own.begin(next))
            }
        });
        let since = if new_start {
            0
        } else {
            self.table.get(me).version
        };
        for link in &mut self.links {
            link.queue.add_news(me, since, true);
        }
    }

    /// Queues an update about `seat` for the adjacent neighbours, except the one that it came from.
    pub(super) fn spread_delta(
        &mut self,
        seat: MemberIndex,
        since: u64,
        from: Option<MemberIndex>,
        urgent: bool,
    ) {
        for link in self.links.iter_mut().filter(|it| it.adjacent) {
            if Some(link.seat) != from {
                link.queue.add_news(seat, since, urgent);
            }
        }
    }

    /// Sends a queued update, using the current state.
    pub(super) fn send_update(&mut self, to: MemberIndex, about: MemberIndex, update: &Update) {
        let node = self.table.roster.id(about);
        if let Some(since) = update.news_since {
            self.send_delta(to, about, since);
        }
        let Some(life) = self.suspicions.get(about).map(|it| it.life) else {
            return;
        };
        for (by, kernel) in &update.suspicions {
            let by = self.table.roster.id(*by);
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
        let node = self.table.roster.id(about);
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
        let told = self.told.get(&from).copied().unwrap_or_default();
        if told != Time::ZERO && now < told + RENOTIFY_INTERVAL {
            return;
        }
        self.told.retain(|_, at| now < *at + RENOTIFY_INTERVAL);
        self.told.insert(from, now);
        let accuser = suspicion.and_then(|it| it.accusers().first().copied());
        match accuser {
            Some((by, kernel)) => {
                let update = Update {
                    news_since: None,
                    suspicions: vec![(by, kernel)],
                };
                self.send_update(from, from, &update);
            }
            None => self.send_delta(from, from, u64::MAX),
        }
    }
}
