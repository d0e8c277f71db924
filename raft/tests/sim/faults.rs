//! Fault injection. Temporary faults are chosen one after another from the seed.

use std::sync::Arc;

use rand::RngExt as _;
use tokio::time::Instant;

use super::admin::{Admin, Tampering};
use super::cluster::{Cluster, JOIN_TIMEOUT, member};
use super::network::{NetworkConditions, RunningMember};
use super::observer::Event;
use super::schedule::Schedule;
use super::steps::{self, CONSENSUS, FILES, LOG, WORLD, draw, pause};
use crate::MemberId;
use crate::disk;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    Lost,
    Delayed,
    Reordered,
    Duplicated,
    CutBothWays,
    CutOneWay,
    Crashed,
    PowerCut,
    AllCrashed,
    DiskSlow,
    DiskFailed,
    Paused,
    ClockStopped,
    Restarted,
    LeaderMoved,
    MemberAdded,
    MemberRemoved,
    WhileQuiet,
    DiskEmptied,
    LogTruncated,
    DiskRolledBack,
    CloneRan,
    Diverged,
}

impl Fault {
    /// All faults, with their labels for the summary table.
    pub(super) const ALL: [(Self, &str); 23] = [
        (Self::Lost, "messages lost"),
        (Self::Delayed, "messages delayed"),
        (Self::Reordered, "messages overtaken by later ones"),
        (Self::Duplicated, "messages doubled"),
        (Self::CutBothWays, "partitions"),
        (Self::CutOneWay, "partitions in one direction"),
        (Self::Crashed, "crashes that left all that was written"),
        (
            Self::PowerCut,
            "crashes that lost any of what was not synced",
        ),
        (Self::AllCrashed, "crashes of all members at once"),
        (Self::DiskSlow, "slow disks"),
        (Self::DiskFailed, "writes and syncs that failed"),
        (Self::Paused, "paused processes"),
        (
            Self::ClockStopped,
            "suspended hosts, with their clocks stopped",
        ),
        (Self::Restarted, "orderly restarts"),
        (Self::LeaderMoved, "leaders moved"),
        (Self::MemberAdded, "members added"),
        (Self::MemberRemoved, "members removed"),
        (Self::WhileQuiet, "faults that began under a quiet leader"),
        (Self::DiskEmptied, "disks emptied"),
        (Self::LogTruncated, "logs truncated"),
        (Self::DiskRolledBack, "disks rolled back"),
        (Self::CloneRan, "clones that ran in a member's place"),
        (Self::Diverged, "members that diverged, and started again"),
    ];
}

/// Injects faults until the schedule ends. Those that are still active end by themselves soon
/// afterwards.
pub(super) async fn inject_faults(cluster: &Arc<Cluster>, schedule: Schedule, disks: Tampering) {
    let mut admin = Admin::new(cluster.clone(), disks);
    while schedule.is_running() {
        schedule.before_fault().await;
        let Some((id, up)) = choose(cluster) else {
            continue;
        };
        let running = cluster.network.up();
        if running.iter().any(|(_, up)| up.raft.is_quiet()) {
            count(cluster, Fault::WhileQuiet);
        }
        if admin.tamper(id).await {
            continue;
        }
        match draw(|random| random.random_range(0..11)) {
            0 => cut_both_ways(cluster.clone()),
            1 => cut_one_way(cluster.clone(), id),
            2 => degrade_network(cluster.clone()),
            3 => cluster.crash(id, draw(|random| random.random_range(0..12))),
            4 => crash_all(cluster),
            5 => slow_disk(cluster, &up),
            6 => fail_disk(cluster, id),
            7 => pause_process(cluster, &up),
            8 => restart(cluster, up),
            9 => move_leader(cluster, up),
            _ if disks != Tampering::None => {}
            _ => steps::spawn_in(WORLD, CONSENSUS, change_members(cluster.clone(), up)),
        }
    }
}

/// Picks a running member. Half of the time it is restricted to leaders.
fn choose(cluster: &Cluster) -> Option<(MemberId, RunningMember)> {
    let mut up = cluster.network.up();
    let leads = |(_, up): &(MemberId, RunningMember)| up.raft.status().is_leader();
    if draw(|random| random.random()) && up.iter().any(leads) {
        up.retain(leads);
    }
    if up.is_empty() {
        return None;
    }
    let chosen = draw(|random| random.random_range(0..up.len()));
    Some(up.swap_remove(chosen))
}

fn count(cluster: &Cluster, fault: Fault) {
    cluster.observer.record(&Event::Failed(fault));
}

fn ids(cluster: &Cluster) -> Vec<MemberId> {
    let up = cluster.network.up();
    up.into_iter().map(|(id, _)| id).collect()
}

/// Partitions the members into two groups.
fn cut_both_ways(cluster: Arc<Cluster>) {
    let (one, other): (Vec<_>, Vec<_>) = ids(&cluster)
        .into_iter()
        .partition(|_| draw(|random| random.random()));
    let pairs = one
        .iter()
        .flat_map(|a| other.iter().flat_map(move |b| [(*a, *b), (*b, *a)]));
    cut(cluster, pairs.collect(), Fault::CutBothWays);
}

/// Blocks either the incoming or the outgoing messages of one member.
fn cut_one_way(cluster: Arc<Cluster>, id: MemberId) {
    let blocks_outgoing: bool = draw(|random| random.random());
    let others = ids(&cluster).into_iter().filter(|other| *other != id);
    let links = others.map(|other| {
        if blocks_outgoing {
            (id, other)
        } else {
            (other, id)
        }
    });
    let links = links.collect();
    cut(cluster, links, Fault::CutOneWay);
}

fn cut(cluster: Arc<Cluster>, links: Vec<(MemberId, MemberId)>, fault: Fault) {
    if links.is_empty() {
        return;
    }
    count(&cluster, fault);
    cluster.network.cut(links);
    steps::spawn_in(WORLD, CONSENSUS, async move {
        pause(50..=1_200).await;
        cluster.network.heal();
    });
}

fn degrade_network(cluster: Arc<Cluster>) {
    let conditions = draw(|random| NetworkConditions {
        slowest_ms: [10, 40, 200][random.random_range(0..3_usize)],
        lost_percent: random.random_range(0..25),
        duplicated_percent: random.random_range(0..25),
    });
    cluster.network.set_conditions(conditions);
    steps::spawn_in(WORLD, CONSENSUS, async move {
        pause(100..=800).await;
        cluster.network.set_conditions(NetworkConditions::HEALTHY);
    });
}

fn crash_all(cluster: &Cluster) {
    count(cluster, Fault::AllCrashed);
    for id in ids(cluster) {
        cluster.crash(id, draw(|random| random.random_range(0..3)));
    }
}

/// Delays a member's disk I/O for a while.
fn slow_disk(cluster: &Cluster, up: &RunningMember) {
    count(cluster, Fault::DiskSlow);
    let process = up.process;
    steps::spawn_in(WORLD, CONSENSUS, async move {
        for _ in 0..draw(|random| random.random_range(2..20)) {
            for (is_held, longest_ms) in [(true, 60), (false, 2)] {
                steps::hold(process, Some(LOG), is_held);
                steps::hold(process, Some(FILES), is_held);
                pause(1..=longest_ms).await;
            }
        }
    });
}

fn fail_disk(cluster: &Cluster, id: MemberId) {
    let Some(machine) = cluster.machine(id) else {
        return;
    };
    let (operations, fault) = draw(|random| {
        let faults = [
            disk::Fault::Write,
            disk::Fault::ShortWrite,
            disk::Fault::Sync,
        ];
        let fault = faults[random.random_range(0..faults.len())];
        (random.random_range(0..6_u64), fault)
    });
    // The fault is counted only when it fires.
    let disk = machine.disk;
    disk.fail(disk.operations() + operations, fault);
}

/// Pauses a process for a while. If its clock stops too, it cannot detect the pause.
fn pause_process(cluster: &Cluster, up: &RunningMember) {
    let process = up.process;
    let clock_keeps_running = cluster.clocks_run_while_paused;
    if !steps::hold(process, None, true) {
        return;
    }
    let fault = if clock_keeps_running {
        Fault::Paused
    } else {
        Fault::ClockStopped
    };
    count(cluster, fault);
    steps::spawn_in(WORLD, CONSENSUS, async move {
        let begin = Instant::now();
        pause(20..=1_200).await;
        if !clock_keeps_running {
            steps::set_clock_back(process, begin.elapsed());
        }
        steps::hold(process, None, false);
    });
}

fn restart(cluster: &Cluster, up: RunningMember) {
    count(cluster, Fault::Restarted);
    steps::spawn_in(up.process, CONSENSUS, async move {
        up.raft.leave_gracefully().await;
        steps::kill(up.process);
    });
}

fn move_leader(cluster: &Arc<Cluster>, up: RunningMember) {
    let cluster = cluster.clone();
    steps::spawn_in(up.process, CONSENSUS, async move {
        if up.raft.transfer_leader(None).await.is_ok() {
            count(&cluster, Fault::LeaderMoved);
        }
    });
}

/// Adds a member if there are at most three, and removes one otherwise.
async fn change_members(cluster: Arc<Cluster>, up: RunningMember) {
    let status = up.raft.status();
    if !status.is_leader() {
        return;
    }
    let raft = up.raft;
    if status.members.len() <= 3 {
        let id = cluster.next_id();
        cluster.add(id).await;
        let add = async move { raft.add_member(member(id), JOIN_TIMEOUT).await };
        if let Some(Ok(())) = steps::run_in_process(up.process, add).await {
            count(&cluster, Fault::MemberAdded);
        }
        return;
    }
    let chosen = draw(|random| random.random_range(0..status.members.len()));
    let id = status.members[chosen].id;
    let remove = async move { raft.remove_member(id).await };
    if let Some(Ok(())) = steps::run_in_process(up.process, remove).await {
        count(&cluster, Fault::MemberRemoved);
        cluster.remove(id);
    }
}
