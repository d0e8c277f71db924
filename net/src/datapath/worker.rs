//! The task that owns the data path.

mod apply;
mod compare;
mod reload;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, interval_at};

use super::carrier::Carrier;
use super::drift::Memory;
use super::leftovers::Leftovers;
use super::{Comparison, Figures, Problem, StartError, Want};
use crate::balance::{EngineRules, Firewall, Tables};
use crate::dataplane::Services;
use crate::fence::FenceWant;
use crate::overlay::{LinkEvents, Overlay};

/// Between two comparisons with the kernel.
const COMPARE_EVERY: Duration = Duration::from_secs(30);
/// Between two checks whether another program has changed the nftables ruleset.
const POLL_RULESET_EVERY: Duration = Duration::from_secs(5);
/// Devices come in bursts: a container's port is several events.
const EVENTS_SETTLE: Duration = Duration::from_millis(5);

/// Without a change before the kernel is asked for all of the table: that takes
/// long where it is large, and the next change breaks it off.
const QUIET: Duration = Duration::from_millis(200);

/// For whoever asked to go on: the kernel reads its connections without a pause, on a processor that
/// they may need.
const HEARD: Duration = Duration::from_millis(1);

/// How often the services' door is listened at, while one of them sleeps.
const LISTEN_EVERY: Duration = Duration::from_millis(100);

/// Before a process that has died is started again.
const RESTART_PAUSE: Duration = Duration::from_millis(100);

/// What the task is asked to do, and where the answer goes.
pub(super) enum Request {
    Apply(Box<Want>, oneshot::Sender<Vec<Problem>>),
    Settle(oneshot::Sender<()>),
    Fence(FenceWant, oneshot::Sender<Option<Problem>>),
    Reconcile(oneshot::Sender<Vec<Problem>>),
    Compare(oneshot::Sender<Comparison>),
    Count(oneshot::Sender<Figures>),
    Close(oneshot::Sender<()>),
    Remove(oneshot::Sender<Vec<Problem>>),
}

/// Everything the data path consists of.
pub(super) struct Worker {
    overlay: Overlay,
    events: LinkEvents,
    tables: Tables,
    firewall: Firewall,
    engine_rules: EngineRules,
    /// [`Tables::foreign_generation`] before the first apply or the last reconcile.
    foreign_generation: Option<u32>,
    /// Names and held ports.
    services: Services,
    carrier: Carrier,
    leftovers: Leftovers,
    /// The last want; nothing is touched before the first one.
    want: Option<Want>,
    /// Whether any want was applied. `want` is empty while it is applied again.
    has_applied: bool,
    /// UDP ports that the balancer serves.
    balanced_udp: BTreeSet<u16>,
    /// Why ports are not published that should be: somebody else has them.
    unheld: Vec<String>,
    /// What was wrong last time, in words.
    problems: watch::Sender<Vec<String>>,
    /// All of the overlays was done when they were applied last.
    whole: bool,
    /// What was put there and did not stay.
    memory: Memory,
    /// Wants that were put in force.
    changes: u64,
    /// Services without a task that somebody waits for.
    called: watch::Sender<BTreeSet<Ipv4Addr>>,
    /// Some may be.
    is_any_asleep: bool,
}

impl Worker {
    pub(super) fn new(
        services: Services,
        problems: watch::Sender<Vec<String>>,
        called: watch::Sender<BTreeSet<Ipv4Addr>>,
    ) -> Result<Self, StartError> {
        Ok(Self {
            overlay: Overlay::open()?,
            events: LinkEvents::open()?,
            tables: Tables::default(),
            firewall: Firewall::default(),
            engine_rules: EngineRules::default(),
            foreign_generation: None,
            services,
            carrier: Carrier::default(),
            leftovers: Leftovers::default(),
            want: None,
            has_applied: false,
            balanced_udp: BTreeSet::new(),
            unheld: Vec::new(),
            problems,
            whole: false,
            memory: Memory::default(),
            changes: 0,
            called,
            is_any_asleep: false,
        })
    }

    pub(super) async fn run(mut self, mut inbox: mpsc::Receiver<Request>) {
        let mut compare = interval_at(Instant::now() + COMPARE_EVERY, COMPARE_EVERY);
        compare.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut poll = interval_at(Instant::now() + POLL_RULESET_EVERY, POLL_RULESET_EVERY);
        poll.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut listen = interval(LISTEN_EVERY);
        listen.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut quiet = Instant::now() + QUIET;
        loop {
            // Whoever listens meanwhile would break off the look at the table each time.
            let looks = self.tables.is_unseen() && Instant::now() + LISTEN_EVERY >= quiet;
            tokio::select! {
                // What is asked goes before what we look after by ourselves.
                biased;
                request = inbox.recv() => match request {
                    Some(Request::Apply(want, answer)) => {
                        let (problems, change) = self.apply(*want).await;
                        self.changes += 1;
                        // The caller may have stopped waiting.
                        let _ = answer.send(problems);
                        tokio::time::sleep(HEARD).await;
                        self.settle(change).await;
                    }
                    Some(Request::Settle(answer)) => {
                        // Whatever was asked before is done.
                        let _ = answer.send(());
                    }
                    Some(Request::Fence(want, answer)) => {
                        let told = self.services.fence(want).await;
                        let _ = answer.send(told.err().map(Problem::from));
                    }
                    Some(Request::Reconcile(answer)) => {
                        let _ = answer.send(self.reconcile().await);
                    }
                    Some(Request::Compare(answer)) => {
                        let mut comparison = self.compare().await;
                        comparison.found.extend(self.lost_engine_rules().await);
                        let _ = answer.send(comparison);
                    }
                    Some(Request::Count(answer)) => {
                        let _ = answer.send(self.count().await);
                    }
                    Some(Request::Remove(answer)) => {
                        let _ = answer.send(self.remove().await);
                        return;
                    }
                    Some(Request::Close(answer)) => {
                        self.services.close().await;
                        let _ = answer.send(());
                        return;
                    }
                    None => return,
                },
                () = self.events.changed() => {
                    tokio::time::sleep(EVENTS_SETTLE).await;
                    self.events.settle();
                    self.carrier.doubt(&mut self.services);
                    self.note_overlay().await;
                    self.follow_devices().await;
                }
                _ = compare.tick() => {
                    self.reconcile().await;
                }
                _ = poll.tick(), if self.want.is_some() => {
                    if !self.has_ruleset_changed().await {
                        continue;
                    }
                    self.reconcile().await;
                    compare.reset();
                }
                () = self.services.gone() => {
                    // One that dies at once is not started without a pause.
                    tokio::time::sleep(RESTART_PAUSE).await;
                    self.reconcile().await;
                }
                _ = listen.tick(), if self.is_any_asleep && !looks => {
                    self.listen().await;
                    continue;
                }
                () = self.leftovers.due() => self.leftovers.end_unanswered().await,
                () = look(&mut self.tables, quiet), if self.tables.is_unseen() => {}
            }
            quiet = Instant::now() + QUIET;
        }
    }

    async fn listen(&mut self) {
        match self.services.called().await {
            Ok(called) => self.hear(called),
            Err(error) => tracing::debug!(%error, "callers are not heard"),
        }
    }

    fn hear(&self, called: BTreeSet<Ipv4Addr>) {
        self.called.send_if_modified(|known| {
            let news = *known != called;
            if news {
                *known = called;
            }
            news
        });
    }

    /// Compares everything with the kernel and repairs.
    async fn reconcile(&mut self) -> Vec<Problem> {
        self.foreign_generation = self.tables.foreign_generation().await;
        let were_rules_damaged = self.note().await;
        self.carrier.doubt(&mut self.services);
        let repaired = self.tables.repair().await;
        if were_rules_damaged {
            self.forget_unredirected_lookups().await;
        }
        let restored = self.restore_engine_rules().await;
        let there = self.services.reconcile().await;
        let mut problems = self.again().await;
        problems.extend(repaired.err().map(Problem::from));
        problems.extend(restored.err().map(Problem::from));
        problems.extend(there.err().map(Problem::from));
        problems
    }

    /// Makes the kernel follow `want`, and ends what that leaves behind.
    async fn change(&mut self, want: Want) -> Vec<Problem> {
        let (problems, change) = self.apply(want).await;
        self.settle(change).await;
        problems
    }

    /// Applies the last want once more.
    async fn again(&mut self) -> Vec<Problem> {
        match self.want.take() {
            Some(want) => self.change(want).await,
            None => Vec::new(),
        }
    }

    /// Removes everything.
    async fn remove(mut self) -> Vec<Problem> {
        self.overlay.doubt();
        self.firewall.doubt();
        let mut problems = self.change(Want::default()).await;
        if let Err(error) = self.tables.remove().await {
            problems.push(error.into());
        }
        self.services.close().await;
        problems
    }

    /// Says what is wrong when it is not what was wrong before.
    fn tell(&self, problems: &[Problem]) {
        let texts: Vec<String> = problems.iter().map(Problem::explain).collect();
        self.problems.send_if_modified(|before| {
            let changed = *before != texts;
            if changed {
                for text in texts.iter().filter(|text| !before.contains(text)) {
                    tracing::warn!("data path: {text}");
                }
                *before = texts;
            }
            changed
        });
    }
}

async fn look(tables: &mut Tables, quiet: Instant) {
    tokio::time::sleep_until(quiet).await;
    tables.look().await;
}
