//! The steps of a sequence: their text form, and their random generation.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, Result};

use super::cluster::HOSTS;
use super::engine::Engine;
use super::workload::Workload;
use crate::cluster::random::Random;

/// Declares [`Action`], with what each variant applies to and how often it is chosen.
macro_rules! actions {
    ($($(#[$doc:meta])* $name:ident: $target:ident, $weight:literal;)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Action {
            $($(#[$doc])* $name,)*
        }

        const ACTIONS: &[(Action, Target, usize)] = &[$((Action::$name, Target::$target, $weight),)*];
    };
}

actions! {
    /// Creates or starts the workload.
    Deploy: Workload, 12;
    Update: Workload, 2;
    Rollback: Workload, 1;
    Stop: Workload, 4;
    /// Removes the workload, but not its volume or claim.
    Remove: Workload, 6;
    /// Writes several megabytes, so that copies and backups take a while.
    Grow: Workload, 8;
    /// Turns on `idle=pause`, and leaves the task paused for the next step. Needs a real engine.
    Idle: Workload, 0;

    Move: Copy, 8;
    MoveDetached: Copy, 6;
    MoveForced: Copy, 3;
    CancelMove: Workload, 30;
    Bind: Copy, 8;
    Release: Workload, 12;
    RemoveVolume: Workload, 24;
    RemoveCopy: Copy, 2;
    Purge: Workload, 3;
    Undelete: Workload, 16;
    DockerRemove: Copy, 6;
    DockerPrune: Host, 2;
    /// Deletes a Kubernetes workload with its claim.
    DeleteClaim: Workload, 4;
    DeleteNamespace: Workload, 4;

    BackUpStopped: Workload, 4;
    BackUpPaused: Workload, 2;
    /// A backup with a slow reader, which overlaps the following steps.
    BackUpSlowly: Workload, 10;
    BackUpStoppedSlowly: Workload, 2;
    Restore: Workload, 4;
    RestoreCopy: Copy, 2;

    /// These have a stack of their own; see [`sharing`](super::sharing).
    DeployShared: Cluster, 2;
    RestoreShared: Host, 3;
    RenameWriter: Cluster, 2;
    EmptySibling: Cluster, 2;
    RestoreSeeded: Cluster, 2;

    /// Keeps two replicas, which are updated beside the following steps.
    Replicate: Workload, 3;
    StopReplicating: Workload, 2;
    /// Keeps one replica, and waits until it is current.
    SyncReplica: Workload, 16;
    /// Partitions the volume's node, and waits until it is declared down.
    LoseSource: Workload, 6;
    FailOver: Workload, 30;
    FailOverForced: Workload, 16;

    ScheduleBackups: Workload, 3;
    RunBackup: Workload, 10;
    RestoreBackup: Workload, 10;
    /// Restores a backup by its time.
    RestoreFirstBackup: Workload, 6;
    /// These back up and restore a volume of their own; see [`Hazard`](super::lineage::Hazard).
    WrongClock: Cluster, 2;
    ReusedName: Cluster, 2;
    DamagedRepository: Cluster, 2;
    SecondCluster: Cluster, 2;

    /// These deploy a routed stack with a migration; see [`ReleaseKind`](super::release::ReleaseKind).
    ShipGood: Cluster, 1;
    ShipMissingImage: Cluster, 1;
    ShipSlowPull: Cluster, 1;
    ShipSlowStart: Cluster, 1;
    ShipWrongPort: Cluster, 1;
    ShipCrash: Cluster, 1;
    ShipFailingMigration: Cluster, 1;
    ShipMoved: Cluster, 1;
    ShipCrashingWorker: Cluster, 1;
    ShipRenamed: Cluster, 3;
    ShipHandedOver: Cluster, 3;
    ShipCleanExit: Cluster, 2;
    ShipFailingChain: Cluster, 2;
    ShipFailingOneShot: Cluster, 2;
    /// A release on the wrong port, and one with a missing image before the first has failed.
    ShipTwoBad: Cluster, 1;
    /// These deploy two stacks from one file; see [`Rival`](super::overlap::Rival).
    ShipTogether: Cluster, 6;
    ShipAndSupersede: Cluster, 6;
    ShipAndRollBack: Cluster, 6;
    ShipBothStacks: Cluster, 4;
    ShipAndRotate: Cluster, 4;
    /// Kills the client at a random step.
    ShipInterrupted: Cluster, 8;
    ShipWithoutBuild: Cluster, 4;

    /// These deploy another routed stack from its source; see [`Source`](super::builds::Source).
    BuildGood: Cluster, 10;
    /// Deploys the same source again.
    BuildTwice: Cluster, 3;
    BuildFailing: Cluster, 4;
    BuildCrashing: Cluster, 4;
    RollBackStack: Cluster, 10;
    PruneImages: Cluster, 4;

    /// `node drain --move-volumes`.
    Drain: Host, 3;
    /// The node leaves the cluster, and joins it again with its volumes.
    Rejoin: Host, 1;
    Promote: Host, 1;
    Demote: Host, 1;
    BackUpCluster: Cluster, 6;
    RestoreCluster: Cluster, 6;
    Recover: Cluster, 1;

    /// These concern the managers' disks; see [`disks`](super::disks).
    PromoteAll: Cluster, 6;
    WriteConfig: Host, 24;
    SaveDisks: Cluster, 8;
    LoseLog: Host, 12;
    TruncateLog: Host, 6;
    PutDiskBack: Host, 8;
    PutMajorityBack: Cluster, 10;
    RunClone: Cluster, 4;

    /// Only scripts have these, and this one before the others.
    InstallPrograms: Cluster, 0;
    Upgrade: Cluster, 0;
    RollBackUpgrade: Cluster, 0;

    /// Kills the daemon until the next [`Action::Settle`], as the following faults last until then.
    Kill: Host, 1;
    Partition: Host, 1;
    /// Partitions a worker, and waits until it is declared down.
    Lose: Host, 2;
    /// Creates a service with a route and a published port, which every node must serve from then on.
    Serve: Cluster, 0;
    /// Checks that without ending the faults first.
    ExpectService: Cluster, 0;
    /// Cuts the link between a host and the next one. With the following two, this gives any set of cuts.
    Cut: Host, 3;
    /// Drops only the host's packets to the next one.
    CutOneWay: Host, 3;
    /// Drops only the next host's packets to this one.
    CutBack: Host, 3;
    /// Takes all links down for long enough that every node is alone.
    CutAll: Cluster, 2;
    /// Makes the host's link drop large packets.
    Narrow: Host, 3;
    /// Pauses the host's container of that service. Only the cluster ends that. Needs a real engine.
    Freeze: Host, 4;
    Disconnect: Host, 2;
    /// These damage the bridge of the routing mesh. Only the cluster repairs it. They need a real engine.
    DeleteBridge: Host, 3;
    FlushAddresses: Host, 3;
    FlushRoutes: Host, 3;
    /// Deletes the engine's and swarmr's firewall rules. Only the cluster restores them.
    FlushFirewall: Host, 3;
    Throttle: Cluster, 4;
    /// Leaves the manager's state little space.
    LowStateDisk: Cluster, 5;
    /// Leaves no free block for a node's state.
    FullStateDisk: Host, 3;
    FullVolumeDisk: Host, 1;
    StopEngine: Host, 1;
    CrashEngine: Host, 2;
    HangEngine: Host, 1;
    /// Checks that the nodes report their faults, and that the status is not healthy.
    Observe: Cluster, 6;
    /// Kills the daemon, and starts it again.
    Restart: Host, 3;
    /// Removes the volume directly on the engine.
    RemoveOnEngine: Copy, 12;
    RecreateOnEngine: Copy, 8;
    /// Ends all faults and drains, and checks that the cluster converges.
    Settle: Cluster, 8;
}

/// Actions that show little unless the sequence also has another kind.
const COMPANIONS: [(Action, Action); 14] = [
    (Action::LoseSource, Action::FailOver),
    (Action::RestoreCluster, Action::BackUpCluster),
    (Action::Restore, Action::BackUpStopped),
    (Action::RestoreCopy, Action::BackUpStopped),
    (Action::Undelete, Action::RemoveVolume),
    (Action::RemoveVolume, Action::Remove),
    (Action::CancelMove, Action::MoveDetached),
    (Action::CancelMove, Action::Grow),
    (Action::CancelMove, Action::Throttle),
    (Action::CancelMove, Action::Bind),
    (Action::LowStateDisk, Action::BackUpStopped),
    (Action::Purge, Action::Remove),
    (Action::Release, Action::Move),
    (Action::BackUpSlowly, Action::Grow),
];

/// What an action applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Target {
    Cluster,
    Host,
    Workload,
    /// A workload's volume on one host.
    Copy,
}

/// One action. `workload` and `host` have default values if it does not apply to them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) action: Action,
    pub(super) workload: Workload,
    pub(super) host: usize,
}

impl Step {
    fn new(action: Action, workload: Workload, host: usize) -> Self {
        let target = action.target();
        let has_workload = matches!(target, Target::Workload | Target::Copy);
        let has_host = matches!(target, Target::Host | Target::Copy);
        Self {
            action,
            workload: if has_workload {
                workload
            } else {
                Workload::Service
            },
            host: if has_host { host } else { 0 },
        }
    }
}

impl Action {
    fn target(self) -> Target {
        ACTIONS.iter().find(|it| it.0 == self).unwrap().1
    }

    /// Returns whether a seed's sequence may have this action. Half of the seeds have replicas. Every
    /// fifth has scheduled backups, which take restic several seconds each. Every third has builds.
    /// Every fourth has faults of the network, and on real engines, which have a data path, all do.
    /// Every sixth has overlapping deployments. Every seventh has renames, shared volumes, rarer bad
    /// releases and damaged bridges. Every eleventh changes the managers' disks.
    const fn is_allowed(self, seed: u64, engine: Engine) -> bool {
        use Action::*;
        match self {
            Replicate | StopReplicating | SyncReplica | LoseSource | FailOver | FailOverForced => {
                seed.is_multiple_of(2)
            }
            WrongClock | ReusedName | DamagedRepository | SecondCluster | ScheduleBackups
            | RunBackup | RestoreBackup | RestoreFirstBackup => seed.is_multiple_of(5),
            BuildGood | BuildTwice | BuildFailing | BuildCrashing | RollBackStack | PruneImages => {
                seed.is_multiple_of(3)
            }
            PromoteAll | WriteConfig | SaveDisks | LoseLog | TruncateLog | PutDiskBack
            | PutMajorityBack | RunClone => {
                matches!(engine, Engine::Fake) && seed.is_multiple_of(11)
            }
            InstallPrograms | Upgrade | RollBackUpgrade => false,
            Idle | ExpectService => false,
            ShipRenamed | ShipHandedOver | ShipCleanExit | ShipFailingChain
            | ShipFailingOneShot | DeployShared | RestoreShared | RenameWriter | EmptySibling
            | RestoreSeeded => seed.is_multiple_of(7),
            DeleteBridge | FlushAddresses | FlushRoutes | FlushFirewall => {
                matches!(engine, Engine::Docker) && seed.is_multiple_of(7)
            }
            ShipTogether | ShipAndSupersede | ShipAndRollBack | ShipBothStacks | ShipAndRotate
            | ShipInterrupted | ShipWithoutBuild => seed % 6 == 5,
            Serve | Cut | CutOneWay | CutBack | CutAll | Narrow => {
                matches!(engine, Engine::Docker) || seed.is_multiple_of(4)
            }
            Freeze | Disconnect => matches!(engine, Engine::Docker),
            _ => true,
        }
    }

    /// Returns whether no seed that allows this action leaves it out.
    const fn is_essential(self) -> bool {
        use Action::*;
        matches!(
            self,
            Deploy
                | Stop
                | Settle
                | SyncReplica
                | FailOverForced
                | RunBackup
                | RestoreBackup
                | BuildGood
                | RollBackStack
                | Cut
                | Freeze
                | PromoteAll
                | WriteConfig
                | SaveDisks
                | LoseLog
                | PutMajorityBack
        )
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            action,
            workload,
            host,
        } = self;
        match action.target() {
            Target::Cluster => write!(f, "{action:?}"),
            Target::Host => write!(f, "{action:?} h{}", host + 1),
            Target::Workload => write!(f, "{action:?} {workload:?}"),
            Target::Copy => write!(f, "{action:?} {workload:?} h{}", host + 1),
        }
    }
}

impl FromStr for Step {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut steps = ACTIONS.iter().flat_map(|(action, ..)| {
            let on_hosts =
                move |workload| (0..HOSTS).map(move |host| Self::new(*action, workload, host));
            Workload::ALL.into_iter().flat_map(on_hosts)
        });
        let step = steps.find(|step| step.to_string() == text.trim());
        step.with_context(|| format!("{text:?} is not a step"))
    }
}

/// Returns the steps as a script that [`parse_script`] reads.
pub(super) fn script(steps: &[Step]) -> String {
    let texts: Vec<String> = steps.iter().map(Step::to_string).collect();
    texts.join("; ")
}

pub(super) fn parse_script(text: &str) -> Result<Vec<Step>> {
    text.split(';').map(str::parse).collect()
}

/// Generates a sequence for one or two workloads. Each seed leaves out about three fifths of the actions, which
/// makes long chains of the others likelier.
pub(super) fn generate(seed: u64, length: usize, engine: Engine) -> Vec<Step> {
    let mut random = Random::new(seed);
    let workloads = [(); 2].map(|()| Workload::ALL[random.below(Workload::ALL.len())]);
    let mut actions = Vec::new();
    for (action, _, weight) in ACTIONS {
        if action.is_allowed(seed, engine) && (action.is_essential() || random.below(5) < 2) {
            actions.extend(std::iter::repeat_n(*action, *weight));
        }
    }
    for (action, companion) in COMPANIONS {
        if actions.contains(&action) && !actions.contains(&companion) {
            actions.extend([companion; 4]);
        }
    }
    // The first replica, backup, build and route come before any fault can prevent them.
    let mut steps: Vec<Step> = [
        Action::Deploy,
        Action::SyncReplica,
        Action::RunBackup,
        Action::BuildGood,
        Action::Serve,
    ]
    .into_iter()
    .filter(|action| action.is_allowed(seed, engine))
    .map(|action| Step::new(action, workloads[0], 0))
    .collect();
    while steps.len() < length {
        // The first workload gets three quarters of the steps.
        let workload = workloads[random.below(4) / 3];
        let step = Step::new(
            actions[random.below(actions.len())],
            workload,
            random.below(HOSTS),
        );
        // A step that will probably be refused is still taken now and then.
        if is_promising(step, &steps) || random.below(12) == 0 {
            steps.push(step);
        }
    }
    steps
}

/// Guesses whether `step` can have an effect after `earlier`.
fn is_promising(step: Step, earlier: &[Step]) -> bool {
    use Action::*;
    let own = || {
        earlier
            .iter()
            .rev()
            .filter(|it| it.workload == step.workload)
            .map(|it| it.action)
    };
    let phase =
        own().find(|it| matches!(it, Deploy | Stop | Remove | DeleteClaim | DeleteNamespace));
    let mut since_settle = earlier
        .iter()
        .rev()
        .map(|it| it.action)
        .take_while(|it| *it != Settle);
    match step.action {
        Deploy => phase != Some(Deploy),
        _ if step.action.target() != Target::Host
            && step.action.target() != Target::Cluster
            && phase.is_none() =>
        {
            false
        }
        Update | Rollback | Stop | Grow => phase == Some(Deploy),
        Remove => matches!(phase, Some(Deploy | Stop)),
        RemoveVolume | Purge => phase == Some(Remove),
        Release => phase != Some(Deploy) || since_settle.any(|it| matches!(it, Lose | Drain)),
        RemoveOnEngine | RecreateOnEngine | DockerRemove => phase != Some(Deploy),
        Undelete => {
            phase != Some(Deploy)
                && own().any(|it| {
                    matches!(
                        it,
                        RemoveVolume | DockerRemove | DeleteClaim | DeleteNamespace | Restore
                    )
                })
        }
        BackUpSlowly => own().any(|it| it == Grow),
        CancelMove => own().take(2).any(|it| it == MoveDetached),
        DeleteClaim => step.workload.is_kubernetes(),
        DeleteNamespace => step.workload == Workload::Claim,
        Restore | RestoreCopy => own().any(|it| matches!(it, BackUpStopped | BackUpPaused)),
        SyncReplica | RunBackup => phase == Some(Deploy) && own().next() != Some(step.action),
        LoseSource | StopReplicating => own().any(|it| it == SyncReplica),
        FailOver | FailOverForced => {
            let mut since_failover =
                own().take_while(|it| !matches!(it, FailOver | FailOverForced));
            since_failover.any(|it| it == SyncReplica)
                && (step.action == FailOverForced
                    || since_settle
                        .any(|it| matches!(it, LoseSource | RemoveOnEngine | RecreateOnEngine)))
        }
        RestoreBackup | RestoreFirstBackup => own().any(|it| it == RunBackup),
        RestoreCluster => earlier.iter().any(|it| it.action == BackUpCluster),
        BackUpCluster => !earlier
            .iter()
            .rev()
            .take(8)
            .any(|it| it.action == BackUpCluster),
        RollBackStack => earlier.iter().filter(|it| it.action == BuildGood).count() > 1,
        Rejoin | Promote | Demote | Lose => step.host != 0,
        Observe => since_settle.take_while(|it| *it != Observe).any(|it| {
            matches!(
                it,
                FullStateDisk
                    | FullVolumeDisk
                    | StopEngine
                    | CrashEngine
                    | HangEngine
                    | Cut
                    | CutOneWay
                    | CutBack
                    | Narrow
                    | Freeze
                    | Disconnect
                    | DeleteBridge
                    | FlushAddresses
                    | FlushRoutes
                    | FlushFirewall
            )
        }),
        Settle => since_settle.count() > 2,
        _ => true,
    }
}

#[test]
fn a_script_reproduces_its_steps() {
    for seed in 0..8 {
        let steps = generate(seed, 30, Engine::Docker);
        assert_eq!(steps.len(), 30);
        assert_eq!(parse_script(&script(&steps)).unwrap(), steps);
    }
    assert!(parse_script("Deploy h1").is_err());
}
