//! What each format level enables. Other code asks for a [`Feature`], and never for a level's number.

use super::level::ClusterVersion;

/// A format level, as the manual's table describes it.
#[derive(Debug, Clone, Copy)]
pub struct LevelDescription {
    pub level: ClusterVersion,
    /// The first release that supports it.
    pub release: &'static str,
    pub rows: &'static [FeatureDescription],
}

/// A row of the manual's table, in Markdown.
#[derive(Debug, Clone, Copy)]
pub struct FeatureDescription {
    pub summary: &'static str,
    /// The nodes that need the release, besides managers.
    pub nodes: &'static str,
    /// What happens at a lower level. It is empty if the feature is refused.
    pub until_then: &'static str,
}

/// Declares the features of each level. Those of the newest level that users need to know about are
/// followed by their row in the manual, and the others have a comment.
macro_rules! features {
    ($($level:ident $release:literal {$(
        $(#[$comment:meta])*
        $($feature:ident),+
        $(=> $summary:literal $(, nodes: $nodes:literal)? $(, until_then: $until_then:literal)?)?;
    )*})*) => {
        /// Something that the releases below a format level lack, or do differently.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Feature {
            $($($(#[$comment])* $($feature,)+)*)*
        }

        impl Feature {
            /// Returns the lowest level that supports the feature.
            #[inline]
            pub const fn level(self) -> ClusterVersion {
                match self {
                    $($($(Self::$feature)|+ => ClusterVersion::$level,)*)*
                }
            }
        }

        /// All format levels, the newest first.
        pub const LEVELS: &[LevelDescription] = &[$(LevelDescription {
            level: ClusterVersion::$level,
            release: $release,
            rows: &[$($(FeatureDescription {
                summary: $summary,
                nodes: concat!("" $(, $nodes)?),
                until_then: concat!("" $(, $until_then)?),
            },)?)*],
        }),*];
    };
}

// A released feature keeps its level and its meaning, because stored logs are replayed. Those up to
// `ClusterVersion::OLDEST_LIVE` are for stored data only: a running cluster has all of them.
features! {
    SIXTH "swarmr 0.4.0" {
        StateChecks, Rewinds =>
            "[Comparing the managers' states, and following a manager that went back in \
             time](operations.md#what-may-be-done-to-a-managers-disk)",
            until_then: "Only the managers' logs are compared. Nodes that refuse their leader are reported.";
        ServiceKinds =>
            "[Jobs and servers](shipping.md#jobs-and-servers): `on_rollback`, `required: false`, and \
             starting a server that has stopped",
            until_then: "A rollback skips the same services as 0.3.0 did. Only a job that others await, or \
                         that has a job mode, is left to finish.";
        VolumeOperations =>
            "[Operations on volumes](volumes.md#operations) that the leader finishes, in the stack's order",
            until_then: "Services start in no order after a restore, a move or a failover.";
        OperatorBackups =>
            "[An operator's backups displace no others](backups.md#retention)",
            nodes: "Those that back up volumes",
            until_then: "An operator's `backup run` counts as an admin's.";
        StackBackups =>
            "[Backups of a stack at one instant](backups.md#stacks), and [keeping their copy between \
             runs](backups.md#cost)",
            nodes: "Those that back up volumes",
            until_then: "Only the volumes of one task share an instant, and each backup reads the whole volume.";
        ReleaseInputs =>
            "[A release keeps its variables and env files](shipping.md#changing-a-variable)",
            until_then: "`stack set` is refused, and the web UI asks for the values.";
        /// A node writes the archive of a volume that is in use from a snapshot.
        ArchiveSnapshots;
        StackSnapshots =>
            "[Snapshots of stacks](backups.md#snapshots), and one before a release",
            nodes: "Those that have the stack's volumes",
            until_then: "A release's plan says that it takes none.";
        /// Access to a container has its own kind of audit record.
        AccessRecords;
        AdoptedVolumes =>
            "[Taking over the anonymous volumes of running tasks](stacks.md#data-and-host-names)",
            nodes: "Those that run the tasks",
            until_then: "`swarmr deploy` refuses to replace a task that has data in one.";
        Maintenance =>
            "[The maintenance page](routes.md#maintenance)",
            nodes: "All",
            until_then: "It cannot be turned on. A stopped service's routes answer with a plain 503.";
        StripComponents =>
            "[Checking and stripping an archive's top folder](volumes.md#tar-archives)",
            nodes: "The volume's node",
            until_then: "An archive is restored with its top folder.";
        MailWebhooks => "[Webhooks that send e-mail](monitoring.md#e-mail)";
        /// A node reports how much of an image it has received.
        ImageProgress;
        /// A release records when it has ended.
        ReleaseEnds;
        Oidc => "[Single sign-on](single-sign-on.md)";
        AlertThresholds => "[A service's own thresholds for alerts](monitoring.md#slow-routes-and-exhausted-limits)";
        RouteHistories =>
            "[The history and paths of a route](routes.md#history-and-paths)",
            nodes: "Those that receive its requests",
            until_then: "`route stats` names the nodes whose requests are missing.";
        /// A rollout records that it waits for another service.
        RolloutDependencies;
        /// A rollback keeps a new service that has taken a route until the earlier one serves it again.
        RoutesOutlastRollback;
        /// A binding records that its node has taken it over.
        ConfirmedBindings;
        /// A node is sent only the changes of its copies and replicas.
        VolumeDeltas;
        /// A paused node gets the pods of DaemonSets.
        DaemonSetsOnPausedNodes;
        /// The path of an Ingress stays a route while its Service or port is missing.
        IngressPlaceholders;
        /// A release records which routes worked before it.
        RouteResults;
    }

    FIFTH "swarmr 0.3.0" {
        /// A release is one operation, which the leader finishes.
        AtomicReleases;
        /// A rotation records the value that it replaces.
        RotationReleases;
        /// A rollback after an automatic one returns to the revision before.
        RollbackAfterRollback;
        /// Nodes answer on the readiness port.
        ReadinessPort;
        /// A node can hold floating IP addresses.
        FloatingIps;
        /// Removing a namespace releases its builders.
        BuilderRelease;
        /// A restore is recorded, and supersedes replicas, once it has succeeded.
        RestoreRecords;
        /// A backup's status records whether it was scheduled, and which snapshot was verified.
        BackupRunDetails;
        /// A volume fails over automatically if its tasks have died with their engine.
        EngineOutageFailover;
        /// The state tracks the failures of a replica's rounds.
        ReplicaFailureTracking;
        /// The ID of a sync is derived from its time.
        TimeBasedSyncIds;
        /// A task that has not started shows its error even if its agent reports an earlier state.
        ErrorsOfEarlierStates;
        /// A restored binding yields to a replica of a later one.
        LaterReplicas;
        /// A restore, an undelete or a release can take the place of a pending promotion.
        AbandonedPromotions;
        /// The holder of a replica knows the services that would follow a failover.
        ReplicaFollowers;
        /// Failovers and waiting tasks report where the data of a lost volume remains.
        VolumeLossAdvice;
        /// A missing volume can be released while a task waits for it.
        MissingVolumeRelease;
        /// A recovered cluster waits for the nodes to report their volumes.
        VolumeReportsAfterRecovery;
        /// A service stays on its old networks during a rollout.
        OutgoingNetworks;
        /// An old task that still serves does not delay the verdict on a revision.
        HealthIgnoresReplacedTasks;
        /// A slot's tasks of the same age have a defined order.
        NewestTaskTieBreak;
        /// A network remembers the virtual IP that a service has released.
        VirtualAddressReuse;
    }

    FOURTH "swarmr 0.2.0" {
        /// A node takes snapshots for replicas and backups.
        VolumeProtection;
        /// Nodes keep the data of deleted volumes for a while.
        VolumeRetention;
        /// A proxy knows the second table of route options.
        ExtendedRouteOptions;
        /// A proxy accepts the PROXY protocol.
        ProxyProtocol;
        /// A node pauses idle tasks.
        IdlePause;
        /// A node mounts PersistentVolumes.
        PersistentVolumes;
        /// A task's status keeps termination messages.
        TerminationMessages;
        /// Namespaces are separated on the network `ingress`.
        IngressIsolation;
        /// An emergency rotation replaces all keys.
        EmergencyKeyReplacement;
        /// A revision records whether it worked.
        RevisionHealth;
        /// The secrets and configs of a rollback's target count as used.
        RollbackTargetFiles;
        /// An assigned spec has its revision.
        AssignedRevisions;
        /// A namespace differs from an earlier one of the same name.
        NamespaceIncarnations;
        /// A node's status follows the outages of its engine.
        EngineOutages;
        /// A task records why it was deleted.
        TaskDeletionRecords;
        /// Nodes keep a record beside each copy of a volume.
        VolumeRecords;
        /// A claim holds its volume, but not the outdated copies.
        ClaimedVolumes;
        /// The target of a move knows the specs that will follow the volume.
        IncomingSpecs;
    }

    THIRD "swarmr 0.1.0, commit 0d2b40e8" {
        /// A node balances selector services.
        SelectorServices;
        /// A node enforces network policies.
        NetworkPolicies;
        /// The route label has an effect.
        Routes;
        /// A task can have a sandbox, and a status for each container.
        Pods;
        /// Volumes are bound to nodes.
        VolumeBindings;
        /// A node sends and receives volumes.
        VolumeMoves;
        /// Subnets are checked against the hosts' networks.
        SubnetChecks;
        /// Tasks can reach their host.
        HostAccess;
        /// Standalone containers can join networks.
        StandaloneContainers;
        /// DNS has host names, container IDs, starting tasks and stacks.
        ExtendedDns;
        /// A node installs node-local networks of scope `swarm`.
        LocalNetworks;
        /// Cluster time follows jumps of the leader's clock.
        ClockJumps;
        /// A node whose host is alive gets a grace period, in which it can be fenced.
        DaemonTimeout;
        /// A node records that its drain was forced.
        ForcedDrains;
        /// The state follows the changes of a node's addresses.
        NodeAddressChanges;
        /// Rejected tasks have their own backoff, which delays their preparation.
        RejectionBackoff;
        /// A network remembers the gateway that a node has released.
        GatewayReuse;
        /// A network's spec decides the layout of its subnet.
        AddressLayouts;
        /// The names of services must differ in more than case.
        CaseInsensitiveNames;
        /// An update that replaces no task clears the status of a finished rollout.
        RolloutStatusReset;
    }

    SECOND "swarmr 0.1.0, commit 5b25437" {
        /// The state directory is encrypted.
        EncryptionAtRest;
        /// A removed node's certificate is revoked.
        CertificateRevocation;
        /// A node's certificate has the log index at which it was issued.
        CertificateLogIndexes;
    }

    FIRST "swarmr 0.1.0, commit db152f0" {}
}
