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

/// Declares the features of each level. Those that users need to know about are followed by their
/// row in the manual, and the others have a comment.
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

// A released feature keeps its level and its meaning, because two releases replay one log.
features! {
    SIXTH "swarmr 0.4.0" {
        StateChecks, Rollbacks =>
            "[Comparing the managers' states, and following a manager that went back in \
             time](operations.md#what-may-be-done-to-a-managers-disk)",
            until_then: "Only the managers' logs are compared. Nodes that refuse their leader are reported.";
        /// A rollout records that it waits for another service.
        RolloutDependencies;
    }

    FIFTH "swarmr 0.3.0" {
        AtomicReleases =>
            "[A release as one operation](shipping.md)",
            until_then: "The client updates the services one by one. Deployments do not wait for each other, \
             and only `--rollback` rolls a stack back. Migrations can be interrupted, and run in \
             rollbacks. The files' secrets replace rotated ones. The API's `AppliesReleases` is \
             false.";
        RotationReleases =>
            "[A rotation by short name as a release](secrets.md#rotate-a-secret)",
            until_then: "The command updates or restarts the services and waits for them. The new value stays \
             stored if they fail.";
        RollbackAfterRollback =>
            "`service rollback` after an automatic rollback",
            until_then: "It reports that the update is already undone.";
        OneOffJobs, UiHost, StackAdoption =>
            "`swarmr exec`, `--ui-host`, and adopting a stack with `namespace create --adopt` or \
             `client create --stack`";
        IngressRewrites =>
            "[`rewrite-target` and `use-regex`](routes.md#annotations-of-ingresses)",
            until_then: "They are ignored, and regular expressions are refused.";
        OrphanedPods =>
            "`kubectl delete --cascade=orphan` of a workload";
        ReadinessPort =>
            "The [readiness port](entry-point.md#readiness)",
            nodes: "All";
        FloatingIps, Drills =>
            "[Floating IP addresses](entry-point.md#floating-ip-addresses), \
             [drills](backups.md#drills)",
            nodes: "Those that take part";
        UnboundVolumeBackups, BindMountBackups, ImageBackups =>
            "Backups of unbound volumes, bind mounts and built images",
            nodes: "Those with the volume or mount",
            until_then: "They are not backed up.";
        ReadOnlyDestinations =>
            "Read-only backup destinations, and taking one over";
        TrustedControllers, TokenSecrets =>
            "Pods as [trusted controllers](kubernetes-access.md#trusted-controllers), and \
             [lasting tokens](kubernetes-access.md#lasting-tokens)",
            until_then: "A controller needs the rights of the workloads that it acts on. Token Secrets stay \
             empty.";
        ExtraBuildInputs =>
            "Builds with `additional_contexts`, `ssh` or the images of other services",
            nodes: "The builder",
            until_then: "They work if the builder and the manager that you connect to are upgraded.";
        /// A node finds an image by `NAME@ID`.
        ImageLookupByNameAndId;
        /// A node keeps spare copies of built images.
        SpareImageCopies;
        /// Removing a namespace releases its builders.
        BuilderRelease;
        /// A restore is recorded, and supersedes replicas, once it has succeeded.
        RestoreRecords;
        /// A backup's status records whether it was scheduled, and which snapshot was verified.
        BackupRunDetails;
        /// The planner chooses the target of an automatic failover.
        PlannedFailoverTargets;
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
        /// A node checks its replica before a failover.
        ReplicaChecks;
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
        Builds, VolumeProtection, VolumeRetention, EarlyRenewal =>
            "[Builds](builds.md), [scheduled backups](backups.md), [replicas](replicas.md), \
             `volume undelete`, `route renew`, and early renewal of certificates (ARI)";
        StackHistory =>
            "The [history of a stack](shipping.md#releases)",
            until_then: "None is kept.";
        ExtendedRouteOptions, DnsChallenge, ProxyProtocol =>
            "The second table of [route options](routes.md#options), and `--proxy-protocol-from`",
            nodes: "All, except for `challenge`";
        IdlePause, ExternalEndpoints =>
            "Autoscaling with `idle=pause`; Services for [servers outside the \
             cluster](selector-services.md#servers-outside-the-cluster)",
            nodes: "All";
        KubernetesWebhooks, PersistentVolumes, TokenAudiences, TerminationMessages,
        JobPolicies, JobRunRemoval =>
            "Kubernetes: webhooks, PersistentVolumes, tokens with an `audience`, termination \
             messages, the [policies of Jobs](jobs.md#kubernetes-jobs-and-cronjobs), and deleting \
             a CronJob's Jobs";
        EphemeralContainers =>
            "`kubectl debug`",
            nodes: "The pod's";
        DrainTimeout =>
            "`--drain-timeout`",
            until_then: "A stopping task has 8 s to finish its routed requests.";
        AffinityExpressions, DefaultLogDriver =>
            "Affinity rules with expressions, and the cluster's default log driver";
        ScratchDiskLimits =>
            "The size of a scratch volume on disk",
            nodes: "Those that are to run the task";
        IngressIsolation =>
            "Separation of namespaces on the network `ingress`",
            until_then: "Their tasks can reach each other there.";
        EmergencyKeyReplacement =>
            "Replacing all keys [after a compromise](cluster-security.md#after-a-compromise)",
            until_then: "Only the root and the join tokens are replaced.";
        UpgradeRecords =>
            "Audit records of upgrades",
            until_then: "They are only in the manager's own log.";
        /// A node can be upgraded without SSH.
        UpgradesThroughApi;
        /// A node prunes its images on request.
        ImagePruning;
        /// A node keeps the logs of removed containers.
        RetainedLogs;
        /// A manager suspends the services of a volume, instead of stopping them.
        ServiceSuspension;
        /// An agent reports that a pod, or a task with init containers, is prepared.
        PreparedPods;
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
        KubernetesApi, SelectorServices, NetworkPolicies =>
            "The Kubernetes API, selector services and network policies",
            nodes: "All";
        Routes, Pods, Namespaces, Users, SchedulingExtensions, VolumeBindings, VolumeMoves =>
            "Routes, pods, namespaces, users, ordered services, and bindings and moves of volumes",
            nodes: "Those that are to run a task that needs pod features, belongs to a namespace or is \
             selected by a network policy";
        SubnetChecks, HostAccess, StandaloneContainers, ExtendedDns =>
            "[Networking](networking.md): subnet checks, host access, standalone containers, and \
             DNS for host names, container IDs, starting tasks and stacks";
        LocalNetworks =>
            "Node-local networks of scope `swarm`",
            nodes: "Those at which clients enter the published ports of a service on such a network";
        IncrementalAssignments =>
            "A node's assignment of up to 2 GiB",
            nodes: "That node",
            until_then: "The limit is 64 MiB.";
        ClockJumps =>
            "Following a clock that jumps back",
            until_then: "Timestamps and schedules do not follow it.";
        ConditionalWrites =>
            "Complete checks of operators' requests",
            nodes: "All, because older ones do not report their volumes",
            until_then: "An admin's change between a request's authorization and its commit can go unnoticed.";
        Taints, Preemption, WebhookFormats, OperatorLogDestinations =>
            "Taints, preemption, the formats and authorization of webhooks, and log destinations \
             for operators";
        /// A node whose host is alive gets a grace period, in which it can be fenced.
        DaemonTimeout;
        /// A failed node's task can wait for it, and is kept if the node returns.
        DelayedReplacement;
        /// A node records that its drain was forced.
        ForcedDrains;
        /// The state follows the changes of a node's addresses.
        NodeAddressChanges;
        /// A task reports the ports on which it listens.
        OpenPortReports;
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
        /// Managers forward proposals to the leader in batches.
        BatchedForwarding;
        /// The nodes' descriptions can go ahead of the entry that raises the level.
        BatchedLevelRaise;
    }

    SECOND "swarmr 0.1.0, commit 5b25437" {
        EncryptionAtRest =>
            "Encryption at rest",
            until_then: "Nothing on disk is encrypted.";
        RootRotation, ExpiringJoinTokens, RegistryLogins, QuorumRecovery, AuditLog,
        Autoscaling, Alerts, Webhooks =>
            "Root rotation, expiring join tokens, registry logins, quorum recovery, the audit \
             log, autoscaling, alerts and webhooks";
        Autolock, AutomaticManagers =>
            "Autolock and automatic managers";
        /// Commands carry their origin, by which retries are detected.
        RequestOrigins;
        /// A removed node's certificate is revoked.
        CertificateRevocation;
        /// A node's certificate has the log index at which it was issued.
        CertificateLogIndexes;
        /// Managers distinguish a node from its clone.
        IdentityChecks;
        /// An agent can ask for the leader's time.
        ClockChecks;
        /// A node announces that its host shuts down.
        GracefulShutdown;
        /// The leader's lease can be shorter than in the first release.
        ShortLeaderLease;
    }

    FIRST "swarmr 0.1.0, commit db152f0" {}
}
