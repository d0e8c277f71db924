//! The task that owns the data path.

mod apply;
mod compare;
mod host;
mod reload;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, interval_at};

use self::compare::drifts;
use super::conntrack_cleanup::ConntrackCleanup;
use super::conntrack_table::ConntrackTable;
use super::default_route::DefaultRoute;
use super::drift::RepairHistory;
use super::tunnel_backend::TunnelBackend;
use super::{Comparison, DesiredState, Part, Problem, StartError, Stats};
use crate::balance::{EngineRules, EngineRulesCache, EngineRulesFile, Firewall, Tables};
use crate::dataplane::{DesiredRules, PlaneHandle};
use crate::fence::DesiredFence;
use crate::overlay::{LinkEvents, Overlay};
use crate::thaw::DesiredThaw;

/// Interval between drift checks.
const COMPARE_EVERY: Duration = Duration::from_secs(30);
/// Interval between checks for changes to the nftables ruleset by other programs.
const POLL_RULESET_EVERY: Duration = Duration::from_secs(5);
/// Debounce time for link events, which come in bursts. One container interface causes several.
const EVENT_DEBOUNCE: Duration = Duration::from_millis(5);

/// Time that the worker must be idle before it lists the nftables tables as a baseline for drift
/// checks. Listing a large table is slow, and the next change cancels the listing.
const IDLE_BEFORE_LISTING: Duration = Duration::from_millis(200);

/// Pause between responding to an apply and cleaning up conntrack, so that the caller runs first.
/// The conntrack dump does not yield, and may occupy the CPU that the caller needs.
const AFTER_APPLY_PAUSE: Duration = Duration::from_millis(1);

/// Interval for polling for waiting connections while a service is scaled to zero.
const ACTIVATION_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Delay before a dead data plane process is restarted.
const RESTART_PAUSE: Duration = Duration::from_millis(100);

/// A request to the task, with the channel for its response.
pub(super) enum Request {
    Apply(Box<DesiredState>, oneshot::Sender<Vec<Problem>>),
    Settle(oneshot::Sender<()>),
    Fence(DesiredFence, oneshot::Sender<Option<Problem>>),
    Thaw(DesiredThaw, oneshot::Sender<Option<Problem>>),
    Reconcile(oneshot::Sender<Vec<Problem>>),
    Compare(oneshot::Sender<Comparison>),
    GetStats(oneshot::Sender<Stats>),
    Close(oneshot::Sender<()>),
    Remove(oneshot::Sender<Vec<Problem>>),
}

/// The state of the data path task.
pub(super) struct Worker {
    overlay: Overlay,
    events: LinkEvents,
    tables: Tables,
    firewall: Firewall,
    engine_rules: EngineRules,
    engine_rules_file: Option<EngineRulesFile>,
    /// What the current apply has written. The data plane gets it last, so that DNS does not wait.
    unsent_rules: Option<Box<DesiredRules>>,
    /// The value of [`Tables::foreign_generation`] at the start of the last reconcile, or of the
    /// first apply. A different value means that another program has changed the ruleset.
    foreign_generation: Option<u32>,
    /// The same before the last check of the firewall while a bridge was new.
    firewall_generation: Option<u32>,
    /// The data plane, which serves DNS and binds published ports.
    services: PlaneHandle,
    tunnel_backend: TunnelBackend,
    conntrack_cleanup: ConntrackCleanup,
    conntrack_table: ConntrackTable,
    default_route: DefaultRoute,
    /// The node's upstream DNS servers, if none of them worked at the last check.
    dead_upstreams: Vec<SocketAddr>,
    /// The latest desired state. The worker changes nothing on the host until it has one.
    desired: Option<DesiredState>,
    /// Whether any desired state has been applied. `desired` cannot show this, because it is `None`
    /// while it is being reapplied.
    has_applied: bool,
    /// UDP ports that the balancer serves.
    balanced_udp: BTreeSet<u16>,
    /// One message for each published port that could not be bound, and so is not published on this
    /// host.
    unbound_ports: Vec<String>,
    /// Descriptions of the problems of the last apply.
    apply_problems: Vec<String>,
    /// Descriptions of all current problems.
    problems: watch::Sender<Vec<String>>,
    /// Whether one of them is another firewall that drops forwarded traffic.
    pub(super) drops_forwarding: watch::Sender<bool>,
    /// Why the last reconcile could not repair firewall rules.
    repair_errors: Vec<String>,
    /// Whether the last apply of the overlays succeeded completely.
    is_overlay_complete: bool,
    /// The history of repaired drift.
    repair_history: RepairHistory,
    /// Number of desired states applied.
    changes: u64,
    /// Scaled-to-zero services that have a waiting connection.
    awaited_services: watch::Sender<BTreeSet<Ipv4Addr>>,
    /// Whether any service is scaled to zero.
    is_any_scaled_to_zero: bool,
}

impl Worker {
    pub(super) fn new(
        services: PlaneHandle,
        cache: Option<EngineRulesCache>,
        problems: watch::Sender<Vec<String>>,
        awaited_services: watch::Sender<BTreeSet<Ipv4Addr>>,
    ) -> Result<Self, StartError> {
        let engine_rules_file = cache.as_ref().and_then(EngineRulesCache::file);
        let engine_rules = EngineRules::new(cache);
        Ok(Self {
            overlay: Overlay::open()?,
            events: LinkEvents::open()?,
            tables: Tables::default(),
            firewall: Firewall::after(engine_rules.drop_policies()),
            engine_rules,
            engine_rules_file,
            unsent_rules: None,
            foreign_generation: None,
            firewall_generation: None,
            services,
            tunnel_backend: TunnelBackend::default(),
            conntrack_cleanup: ConntrackCleanup::default(),
            conntrack_table: ConntrackTable::default(),
            default_route: DefaultRoute::default(),
            dead_upstreams: Vec::new(),
            apply_problems: Vec::new(),
            desired: None,
            has_applied: false,
            balanced_udp: BTreeSet::new(),
            unbound_ports: Vec::new(),
            problems,
            drops_forwarding: watch::Sender::new(false),
            repair_errors: Vec::new(),
            is_overlay_complete: false,
            repair_history: RepairHistory::default(),
            changes: 0,
            awaited_services,
            is_any_scaled_to_zero: false,
        })
    }

    pub(super) async fn run(mut self, mut inbox: mpsc::Receiver<Request>) {
        let mut compare = interval_at(crate::tick::after(COMPARE_EVERY), COMPARE_EVERY);
        compare.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut poll = interval_at(crate::tick::after(POLL_RULESET_EVERY), POLL_RULESET_EVERY);
        poll.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut poll_activations = interval(ACTIVATION_POLL_INTERVAL);
        poll_activations.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut idle_at = Instant::now() + IDLE_BEFORE_LISTING;
        loop {
            // Stop polling for scale-to-zero connections while the tables are listed, because each
            // poll would cancel the listing.
            let needs_listing =
                self.tables.is_unseen() && Instant::now() + ACTIVATION_POLL_INTERVAL >= idle_at;
            tokio::select! {
                // Requests take priority over background work.
                biased;
                request = inbox.recv() => match request {
                    Some(Request::Apply(desired, reply)) => {
                        let (problems, change) = self.apply(*desired).await;
                        self.changes += 1;
                        // The caller may have stopped waiting.
                        let _ = reply.send(problems);
                        tokio::time::sleep(AFTER_APPLY_PAUSE).await;
                        self.settle(change).await;
                    }
                    Some(Request::Settle(reply)) => {
                        // All earlier requests are complete.
                        let _ = reply.send(());
                    }
                    Some(Request::Fence(desired, reply)) => {
                        let reported = self.services.fence(desired).await;
                        let _ = reply.send(reported.err().map(Problem::from));
                    }
                    Some(Request::Thaw(desired, reply)) => {
                        let reported = self.services.schedule_thaw(desired).await;
                        let _ = reply.send(reported.err().map(Problem::from));
                    }
                    Some(Request::Reconcile(reply)) => {
                        let _ = reply.send(self.reconcile().await);
                    }
                    Some(Request::Compare(reply)) => {
                        let mut comparison = self.compare().await;
                        comparison.found.extend(self.lost_engine_rules().await);
                        self.check_upstreams().await;
                        self.default_route.check();
                        comparison.found.extend(drifts(Part::Host, self.host_faults()));
                        let _ = reply.send(comparison);
                    }
                    Some(Request::GetStats(reply)) => {
                        let _ = reply.send(self.count().await);
                    }
                    Some(Request::Remove(reply)) => {
                        let _ = reply.send(self.remove().await);
                        return;
                    }
                    Some(Request::Close(reply)) => {
                        self.services.close().await;
                        let _ = reply.send(());
                        return;
                    }
                    None => return,
                },
                () = self.events.changed() => self.handle_link_events().await,
                _ = compare.tick() => {
                    self.reconcile().await;
                }
                _ = poll.tick(), if self.desired.is_some() => {
                    self.poll_host().await;
                    let needs_repair = self.engine_rules.needs_restore() || !self.repair_errors.is_empty();
                    if !needs_repair && !self.has_ruleset_changed().await {
                        continue;
                    }
                    self.reconcile().await;
                    compare.reset();
                }
                () = self.services.wait_for_exit() => {
                    // Avoid a tight restart loop if the process dies immediately.
                    tokio::time::sleep(RESTART_PAUSE).await;
                    self.reconcile().await;
                }
                _ = poll_activations.tick(), if self.is_any_scaled_to_zero && !needs_listing => {
                    self.poll_activations().await;
                    continue;
                }
                () = self.conntrack_cleanup.due() => self.conntrack_cleanup.delete_unanswered().await,
                () = look(&mut self.tables, idle_at), if self.tables.is_unseen() => {}
            }
            idle_at = Instant::now() + IDLE_BEFORE_LISTING;
        }
    }

    async fn poll_activations(&mut self) {
        match self.services.awaited_services().await {
            Ok(awaited_services) => self.on_activation(awaited_services),
            Err(error) => {
                tracing::debug!(%error, "cannot poll for connections to services scaled to zero")
            }
        }
    }

    fn on_activation(&self, awaited_services: BTreeSet<Ipv4Addr>) {
        self.awaited_services.send_if_modified(|known| {
            let has_changed = *known != awaited_services;
            if has_changed {
                *known = awaited_services;
            }
            has_changed
        });
    }

    /// Reads the kernel's tables only after an unexpected event. Doing so takes longer with every
    /// task of the cluster, and holds a lock that the engine needs to start a container.
    async fn handle_link_events(&mut self) {
        let are_expected = self.overlay.follow(self.events.take()).await;
        if are_expected && !self.engine_rules.expects_rules() {
            return;
        }
        tokio::time::sleep(EVENT_DEBOUNCE).await;
        let later = self.events.take();
        let are_expected = are_expected && self.overlay.follow(later).await;
        if !are_expected {
            self.tunnel_backend.doubt(&mut self.services);
            self.record_overlay_drift().await;
        }
        let in_use = self.overlay.bridges_in_use();
        self.on_devices_changed().await;
        self.engine_rules.checked_with_containers(&in_use);
        if !are_expected {
            self.restore_routes().await;
        }
    }

    /// Checks everything for drift and repairs it.
    async fn reconcile(&mut self) -> Vec<Problem> {
        self.foreign_generation = self.tables.foreign_generation().await;
        let were_rules_damaged = self.record_drift().await;
        self.tunnel_backend.doubt(&mut self.services);
        // Damage since the check is left to the next poll, which records it and cleans up after it.
        let mut repaired = Ok(());
        if were_rules_damaged {
            repaired = self.tables.repair().await;
            self.forget_unredirected_lookups().await;
            self.forget_untranslated_flows().await;
        }
        let restored = self.restore_engine_rules().await;
        let plane_result = self.services.reconcile().await;
        self.check_upstreams().await;
        let mut failed_repairs = Vec::new();
        failed_repairs.extend(repaired.err().map(Problem::from));
        failed_repairs.extend(restored.err().map(Problem::from));
        self.repair_errors = failed_repairs.iter().map(Problem::explain).collect();
        let mut problems = self.reapply().await;
        self.restore_routes().await;
        problems.extend(failed_repairs);
        problems.extend(plane_result.err().map(Problem::from));
        problems
    }

    async fn restore_routes(&mut self) {
        if let Some(desired) = &self.desired {
            let tunnel = desired.tunnel.as_ref();
            let routes = self.overlay.restore_routes(&desired.overlay, tunnel).await;
            self.repair_history
                .add(drifts(Part::Overlay, routes).collect());
        }
    }

    /// Applies `desired` and cleans up stale connections.
    async fn change(&mut self, desired: DesiredState) -> Vec<Problem> {
        let (problems, change) = self.apply(desired).await;
        self.settle(change).await;
        problems
    }

    /// Reapplies the latest desired state.
    async fn reapply(&mut self) -> Vec<Problem> {
        match self.desired.take() {
            Some(desired) => self.change(desired).await,
            None => Vec::new(),
        }
    }

    /// Removes everything.
    async fn remove(mut self) -> Vec<Problem> {
        self.overlay.doubt();
        self.firewall.doubt();
        let mut problems = self.change(DesiredState::default()).await;
        if let Err(error) = self.tables.remove().await {
            problems.push(error.into());
        }
        self.services.close().await;
        problems
    }

    /// Publishes the problems if they changed, and logs the new ones.
    fn publish_problems(&self) {
        let mut obstructions = self.firewall.obstructions().iter();
        self.drops_forwarding
            .send_replace(obstructions.any(|it| it.is_of_forwarding));
        let mut texts = self.apply_problems.clone();
        for error in &self.repair_errors {
            if !texts.contains(error) {
                texts.push(error.clone());
            }
        }
        texts.extend(self.engine_rules.waiting_reason());
        texts.extend(self.host_faults());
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

async fn look(tables: &mut Tables, idle_at: Instant) {
    tokio::time::sleep_until(idle_at).await;
    tables.look().await;
}
