//! The rows of the comparison: name, unit, and which direction is better.

/// A measured quantity. Scripts depend on the names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Row {
    /// Duration of the command that creates a one-node cluster, on a host whose engine is running.
    Init,
    /// Duration of the command that joins a manager.
    Join,
    /// Time from creating a one-task service on an overlay network until its application accepts a
    /// connection.
    TaskStart,
    /// Time from creating a service of 60 tasks until all of them accept connections.
    Converge60,
    /// Durable writes per second through the API, with one client.
    Writes1,
    /// The same with 64 concurrent clients.
    Writes64,
    /// Time from the leader's power loss until a survivor accepts a write.
    LeaderFailover,
    /// Time from a worker's power loss until all replacements accept connections.
    NodeFailover,
    /// Proportional set size of all processes on an idle leader's host.
    ManagerRss,
    /// CPU usage of the same processes, in percent of one CPU.
    ManagerCpu,
}

impl Row {
    pub(crate) const ALL: [Self; 10] = [
        Self::Init,
        Self::Join,
        Self::TaskStart,
        Self::Converge60,
        Self::Writes1,
        Self::Writes64,
        Self::LeaderFailover,
        Self::NodeFailover,
        Self::ManagerRss,
        Self::ManagerCpu,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Init => "init",
            Self::Join => "join",
            Self::TaskStart => "task_start",
            Self::Converge60 => "converge_60",
            Self::Writes1 => "writes_1",
            Self::Writes64 => "writes_64",
            Self::LeaderFailover => "leader_failover",
            Self::NodeFailover => "node_failover",
            Self::ManagerRss => "manager_rss",
            Self::ManagerCpu => "manager_cpu",
        }
    }

    pub(crate) fn unit(self) -> &'static str {
        match self {
            Self::Writes1 | Self::Writes64 => "1/s",
            Self::ManagerRss => "MB",
            Self::ManagerCpu => "%",
            _ => "ms",
        }
    }

    pub(crate) fn more_is_better(self) -> bool {
        matches!(self, Self::Writes1 | Self::Writes64)
    }

    pub(crate) fn what(self) -> &'static str {
        match self {
            Self::Init => "first host becomes a cluster",
            Self::Join => "a manager joins",
            Self::TaskStart => "one task created to its application accepting",
            Self::Converge60 => "60 tasks created to 60 applications accepting",
            Self::Writes1 => "durable writes, 1 client",
            Self::Writes64 => "durable writes, 64 clients",
            Self::LeaderFailover => "leader's power lost to next accepted write",
            Self::NodeFailover => "worker's power lost to its tasks replaced",
            Self::ManagerRss => "memory of an idle leader, engine included",
            Self::ManagerCpu => "CPU of an idle leader, engine included",
        }
    }
}
