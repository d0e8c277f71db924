//! This node's part in the cluster's floating IP addresses. It keeps keepalived running with the
//! assigned configuration and the node's readiness, and reports which addresses the node holds.

mod command;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use swarmr_keepalived::{
    Claim, Instance, Keepalived, KeepalivedError, Presence, Priority, RELOAD_AFTER, Rivals,
    Witness, is_local,
};
use swarmr_net::datapath::lacks_default_route;
use swarmr_proxy::Readiness;
use swarmr_spec::NodeId;
use swarmr_state::assignment::{AssignedEntryPoint, Assignment};
use swarmr_state::objects::floating_ip::FloatingIpReport;
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use self::command::{CommandRun, Takeovers, Trigger};
use super::gossip_health::GossipHealth;
use super::proxy::readiness::{Phase, Verdict};
use crate::backoff::Backoff;

/// Interval between checks of keepalived and of the addresses. The address of a killed keepalived
/// must be gone before another candidate takes it.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The same on a node that is no candidate, which waits only for keepalived to be installed.
const STANDBY_INTERVAL: Duration = Duration::from_secs(2);
/// Initial and maximum delay before keepalived is started again.
const RETRY: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(10));
/// Delay before a new holder runs the command. A node that is cut off takes the address too, and
/// needs this long to find that it is not ready.
const COMMAND_DELAY: Duration = Duration::from_millis(1_500);
/// A keepalived that exits sooner counts as failing.
const STABLE_AFTER: Duration = Duration::from_secs(10);
/// With more, a node would yield to one whose daemon is stopped, and which runs no command at all.
const FAILED_TAKEOVER_POINTS: u8 = 2;

#[derive(Debug)]
pub(crate) struct FloatingIps {
    keepalived: Keepalived,
    assignment: watch::Receiver<Option<Arc<Assignment>>>,
    /// Whether the managers say that this node is not in their cluster. The other candidates then
    /// send it no advertisements, so it would be a second holder.
    is_expelled: watch::Receiver<bool>,
    verdict: watch::Receiver<Verdict>,
    gossip: watch::Receiver<Arc<GossipHealth>>,
    description: watch::Sender<NodeDescription>,
    /// What keepalived runs. `None` if that is unknown.
    applied: Option<Vec<Instance>>,
    applied_at: Instant,
    /// No earlier than the start of the running keepalived.
    started_at: Instant,
    retry_at: Instant,
    backoff: Backoff,
    error: Option<String>,
    /// Whether nothing is left of a keepalived, because this node has no floating addresses to hold.
    is_removed: bool,
    /// The command for each address that this node holds.
    commands: BTreeMap<IpAddr, CommandRun>,
    takeovers: Takeovers,
    /// Since when this node holds each address.
    held_since: BTreeMap<IpAddr, Instant>,
    release_mark: u64,
    presence: Option<Presence>,
    witness: Witness,
    rivals: Rivals,
}

impl FloatingIps {
    pub(crate) fn new(
        keepalived: Keepalived,
        assignment: watch::Receiver<Option<Arc<Assignment>>>,
        is_expelled: watch::Receiver<bool>,
        verdict: watch::Receiver<Verdict>,
        gossip: watch::Receiver<Arc<GossipHealth>>,
        description: watch::Sender<NodeDescription>,
    ) -> Self {
        Self {
            keepalived,
            assignment,
            is_expelled,
            verdict,
            gossip,
            description,
            applied: None,
            applied_at: Instant::now(),
            started_at: Instant::now(),
            retry_at: Instant::now(),
            backoff: Backoff::new(RETRY.0, RETRY.1),
            error: None,
            is_removed: false,
            commands: BTreeMap::new(),
            takeovers: Takeovers::default(),
            held_since: BTreeMap::new(),
            release_mark: 0,
            presence: None,
            witness: Witness::default(),
            rivals: Rivals::default(),
        }
    }

    /// Dropping the future leaves keepalived running.
    pub(crate) async fn run(mut self) {
        loop {
            let assignment = self.assignment.borrow_and_update().clone();
            let is_expelled = *self.is_expelled.borrow_and_update();
            let interval = match assignment {
                _ if is_expelled => self.remove().await,
                Some(it) => self.reconcile(it.node, &it.routing.entry_point).await,
                None => None,
            };
            tokio::select! {
                Ok(()) = self.assignment.changed() => {}
                Ok(()) = self.is_expelled.changed() => {}
                Ok(()) = self.verdict.changed() => {}
                () = sleep(interval.unwrap_or_default()), if interval.is_some() => {}
                else => return,
            }
        }
    }

    /// Returns the time until the next check, if one is needed.
    async fn reconcile(&mut self, node: NodeId, assigned: &AssignedEntryPoint) -> Option<Duration> {
        if assigned.floating_ips.is_empty() {
            return self.remove().await;
        }
        self.is_removed = false;
        let is_installed = Keepalived::is_installed();
        let mut instances = instances(node, assigned);
        instances.retain(|_| is_installed);
        let is_candidate = !instances.is_empty();
        let mut verdict = *self.verdict.borrow_and_update();
        if self.takeovers.should_yield(&held(assigned)) {
            let points = verdict.score.points;
            let raised = points.saturating_add(FAILED_TAKEOVER_POINTS);
            // The worst score would end the retries.
            verdict.score.points = raised.min(Readiness::WORST_SCORE - 1).max(points);
        }
        if verdict.score.is_stranded {
            let gossip = self.gossip.borrow().clone();
            instances.retain(|it| !has_lost_candidate(assigned, it.address, &gossip));
        }
        if verdict.score.has_lost_most {
            self.rivals
                .retain_undisputed(&mut instances, &held(assigned));
        } else {
            self.rivals = Rivals::default();
        }
        let priority = priority(verdict);
        let claim = Claim {
            priority,
            missing_default_routes: missing_default_routes(&instances),
            blocks_routes: verdict.blocks_routes,
            takes_over: self.witness.should_take_over(&instances, &held(assigned)),
        };
        let priority_error = self.keepalived.set_priority(claim).err();
        if priority_error.is_none() {
            if self.presence.is_none() {
                self.presence = self.keepalived.show_presence();
            }
            self.supervise(&instances).await;
        }
        let held = held(assigned);
        let is_ready = matches!(priority, Priority::Ready | Priority::Degraded(_));
        self.run_commands(node, assigned, &held, is_ready);
        let unclaimed = held.iter().find(|it| !self.commands.contains_key(it));
        let unclaimed = unclaimed.filter(|_| assigned.command.is_some() && !is_ready);
        let waiting =
            unclaimed.map(|it| format!("the command for {it} waits until this node is ready"));
        let error = (priority_error.map(|it| it.to_string()))
            .or_else(|| self.error.clone())
            .or_else(|| self.commands.values().find_map(CommandRun::error))
            .or(waiting);
        self.report(FloatingIpReport {
            held,
            lacks_keepalived: !is_installed,
            error,
            release_mark: self.release_mark,
        });
        Some(if is_candidate {
            CHECK_INTERVAL
        } else {
            STANDBY_INTERVAL
        })
    }

    async fn remove(&mut self) -> Option<Duration> {
        if self.is_removed {
            return None;
        }
        self.commands.clear();
        self.takeovers = Takeovers::default();
        self.held_since.clear();
        self.witness = Witness::default();
        self.rivals = Rivals::default();
        self.applied = None;
        self.error = None;
        let error = self.keepalived.remove().await.err();
        self.is_removed = error.is_none();
        self.report(FloatingIpReport {
            error: error.map(|it| it.to_string()),
            ..FloatingIpReport::default()
        });
        (!self.is_removed).then_some(STANDBY_INTERVAL)
    }

    async fn supervise(&mut self, instances: &[Instance]) {
        let is_stable = self.applied_at.elapsed() >= STABLE_AFTER;
        let should_run = self.applied.as_ref().is_some_and(|it| !it.is_empty());
        if should_run && !self.keepalived.is_running() {
            tracing::warn!("keepalived has exited; removing its addresses and starting it again");
            self.applied = None;
            self.retry_at = Instant::now() + self.backoff.pause();
            if !is_stable {
                self.error = Some("keepalived keeps exiting".to_owned());
            }
            // The addresses do not wait for the delay.
            if let Err(error) = self.keepalived.apply(&[]).await {
                self.fail(&error);
            }
        } else if self.applied.as_deref() == Some(instances) {
            if is_stable {
                self.error = None;
                self.backoff.reset();
            }
        } else if Instant::now() >= self.retry_at {
            let was_running = self.keepalived.is_running();
            if was_running && !instances.is_empty() && self.started_at.elapsed() < RELOAD_AFTER {
                return;
            }
            let result = self.keepalived.apply(instances).await;
            if !was_running {
                self.started_at = Instant::now();
            }
            match result {
                Ok(()) => {
                    self.applied = Some(instances.to_vec());
                    self.applied_at = Instant::now();
                }
                Err(error) => self.fail(&error),
            }
        }
    }

    fn fail(&mut self, error: &KeepalivedError) {
        tracing::warn!(%error, "cannot set up the floating IP addresses");
        self.applied = None;
        self.retry_at = Instant::now() + self.backoff.pause();
        self.error = Some(error.to_string());
    }

    fn run_commands(
        &mut self,
        node: NodeId,
        assigned: &AssignedEntryPoint,
        held: &[IpAddr],
        is_ready: bool,
    ) {
        self.held_since.retain(|address, _| held.contains(address));
        let running = self.commands.len();
        self.commands.retain(|address, _| held.contains(address));
        if self.commands.len() < running {
            self.release_mark = rand::random();
        }
        self.takeovers.follow(assigned.command.as_ref());
        let Some(command) = &assigned.command else {
            return self.commands.clear();
        };
        for address in assigned.floating_ips.iter().map(|it| it.address) {
            let run = self.commands.get(&address);
            let run = run.filter(|it| it.trigger.command == *command);
            if !held.contains(&address) {
                self.takeovers.record_absence(address);
            } else if run.is_some_and(CommandRun::has_succeeded) {
                self.takeovers.record_success(address);
            } else if run.and_then(CommandRun::error).is_some() {
                self.takeovers.record_failure(address);
            }
        }
        let floating_ips = assigned.floating_ips.iter();
        for floating in floating_ips.filter(|it| held.contains(&it.address)) {
            let since = self.held_since.entry(floating.address);
            if since.or_insert_with(Instant::now).elapsed() < COMMAND_DELAY || !is_ready {
                continue;
            }
            let others = floating.candidates.iter().filter(|it| it.node != node);
            let marks = others.map(|it| it.release_mark).filter(|it| *it != 0);
            let trigger = Trigger {
                command: command.clone(),
                release_marks: marks.collect(),
            };
            let known = self.commands.get(&floating.address);
            if known.is_none_or(|it| it.trigger != trigger) {
                let run = CommandRun::start(floating.address, trigger);
                self.commands.insert(floating.address, run);
            }
        }
    }

    fn report(&self, report: FloatingIpReport) {
        self.description.send_if_modified(|description| {
            let known = &mut description.condition.floating_ips;
            if known.held != report.held {
                tracing::info!(held = ?report.held, "this node's floating IP addresses have changed");
            }
            std::mem::replace(known, report) != *known
        });
    }
}

const fn priority(verdict: Verdict) -> Priority {
    match (verdict.phase, verdict.score.points) {
        (Phase::ShuttingDown, _) => Priority::ShuttingDown,
        (Phase::Starting | Phase::Unbound, _) | (_, Readiness::WORST_SCORE) => Priority::NotReady,
        (Phase::Serving, _) if verdict.score.is_cut_off => Priority::NotReady,
        (Phase::Serving, 0) => Priority::Ready,
        (Phase::Serving, points) => Priority::Degraded(points),
    }
}

/// Returns whether the host of another candidate is out of reach. A low priority does not make this
/// node yield to that one, because they do not receive each other's advertisements.
fn has_lost_candidate(
    assigned: &AssignedEntryPoint,
    address: IpAddr,
    gossip: &GossipHealth,
) -> bool {
    let floating = assigned.floating_ips.iter();
    let floating = floating.filter(|it| it.address == address);
    let mut candidates = floating.flat_map(|it| &it.candidates);
    candidates.any(|it| gossip.nodes.contains_key(&it.node))
}

/// Counts the families in which this node could not answer a client beyond its subnet.
fn missing_default_routes(instances: &[Instance]) -> u8 {
    let is_missing = |is_ipv6: bool| {
        let instance = instances.iter().find(|it| it.address.is_ipv6() == is_ipv6);
        instance.is_some_and(|it| lacks_default_route(it.address))
    };
    u8::from(is_missing(false)) + u8::from(is_missing(true))
}

fn held(assigned: &AssignedEntryPoint) -> Vec<IpAddr> {
    let addresses = assigned.floating_ips.iter().map(|it| it.address);
    addresses.filter(|it| is_local(*it)).collect()
}

/// Returns keepalived's instances for the addresses of which `node` is a candidate.
fn instances(node: NodeId, assigned: &AssignedEntryPoint) -> Vec<Instance> {
    let instances = assigned.floating_ips.iter().filter_map(|floating| {
        let mut candidates = floating.candidates.iter().enumerate();
        let (rank, own) = candidates.find(|(_, it)| it.node == node)?;
        let peers = floating.candidates.iter().filter(|it| it.node != node);
        Some(Instance {
            address: floating.address,
            router_id: floating.router_id,
            device: own.device.clone(),
            source: own.address,
            peers: peers.map(|it| it.address).collect(),
            rank,
            is_routed: assigned.command.is_some(),
        })
    });
    instances.collect()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::{Command, Stdio};

    use test_support::WaitLimit;

    use super::*;

    const START_LIMIT: Duration = Duration::from_secs(20);

    #[tokio::test(start_paused = true)]
    async fn a_process_that_may_be_young_is_reloaded_only_later() {
        let directory = tempfile::tempdir().unwrap();
        let keepalived = Keepalived::beside(&directory.path().join("docker.sock"));
        fs::create_dir(keepalived.directory()).unwrap();
        let config = keepalived.directory().join("keepalived.conf");
        fs::write(&config, "").unwrap();
        // It counts as keepalived by its argument, and ends with its input.
        let mut command = Command::new("cat");
        command.arg("-").arg(&config);
        command.stdin(Stdio::piped()).stdout(Stdio::null());
        let mut process = command.spawn().unwrap();
        for name in ["keepalived.pid", "vrrp.pid"] {
            fs::write(keepalived.directory().join(name), process.id().to_string()).unwrap();
        }
        WaitLimit(START_LIMIT).block_until("the process runs", || keepalived.is_running());
        let mut floating = FloatingIps::new(
            keepalived,
            watch::channel(None).1,
            watch::channel(false).1,
            watch::channel(Verdict::default()).1,
            watch::channel(Arc::default()).1,
            watch::channel(NodeDescription::default()).0,
        );
        let instances = [Instance {
            address: [127, 0, 0, 2].into(),
            router_id: 1,
            device: "absent0".to_owned(),
            source: [127, 0, 0, 1].into(),
            peers: Vec::new(),
            rank: 0,
            is_routed: false,
        }];
        for is_reloaded in [false, false, true] {
            floating.supervise(&instances).await;
            assert_eq!(floating.error, None);
            assert_eq!(floating.applied.is_some(), is_reloaded);
            let written = fs::read_to_string(&config).unwrap();
            assert_eq!(written.contains("absent0"), is_reloaded);
            tokio::time::advance(RELOAD_AFTER / 2).await;
        }
        process.wait().unwrap();
    }
}
