//! The rows of the comparison: name, unit, and which direction is better.

use anyhow::{Context, Result};

use crate::cluster::System;

/// A measured quantity. Scripts depend on the names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Row {
    /// Duration of the command that creates a one-node cluster, on a host whose engine is running.
    Init,
    /// Duration of the command that joins a manager.
    Join,
    /// Time from creating a one-task service until its application accepts a connection.
    TaskStart,
    /// The same container on the default bridge, started through the engine's API before the hosts
    /// form a cluster.
    EngineStart,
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
    pub(crate) const ALL: [Self; 11] = [
        Self::Init,
        Self::Join,
        Self::TaskStart,
        Self::EngineStart,
        Self::Converge60,
        Self::Writes1,
        Self::Writes64,
        Self::LeaderFailover,
        Self::NodeFailover,
        Self::ManagerRss,
        Self::ManagerCpu,
    ];

    /// Parses a comma-separated list of names into rows in the order of [`Self::ALL`].
    pub(crate) fn select(names: &str) -> Result<Vec<Self>> {
        let named = |name: &str| {
            let found = Self::ALL.into_iter().find(|row| row.name() == name);
            found.with_context(|| format!("unknown row {name:?}; --help lists the rows"))
        };
        let mut rows = names.split(',').map(named).collect::<Result<Vec<_>>>()?;
        rows.sort();
        rows.dedup();
        Ok(rows)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Init => "init",
            Self::Join => "join",
            Self::TaskStart => "task_start",
            Self::EngineStart => "engine_start",
            Self::Converge60 => "converge_60",
            Self::Writes1 => "writes_1",
            Self::Writes64 => "writes_64",
            Self::LeaderFailover => "leader_failover",
            Self::NodeFailover => "node_failover",
            Self::ManagerRss => "manager_rss",
            Self::ManagerCpu => "manager_cpu",
        }
    }

    /// Returns whether the row is measured for `system`.
    pub(crate) fn applies_to(self, system: System) -> bool {
        system != System::Nomad
            || !matches!(
                self,
                Self::Init | Self::Join | Self::Writes1 | Self::Writes64
            )
    }

    pub(crate) fn is_idle(self) -> bool {
        matches!(self, Self::ManagerRss | Self::ManagerCpu)
    }

    /// Returns what the engines alone take for the row's work.
    pub(crate) const fn floor(self) -> Option<Floor> {
        match self {
            Self::TaskStart => Some(Floor::OneContainer),
            Self::Converge60 => Some(Floor::SixtyContainers),
            _ => None,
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

    pub(crate) fn description(self) -> &'static str {
        match self {
            Self::Init => "first host becomes a cluster",
            Self::Join => "a manager joins",
            Self::TaskStart => "one task created to its application accepting",
            Self::EngineStart => "the same container started by the engine alone",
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

/// What the disk or the engines take alone, in milliseconds. These are lower bounds for the rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Floor {
    DiskWrite,
    OneContainer,
    SixtyContainers,
}

impl Floor {
    /// Returns the name in the JSON output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::DiskWrite => "floor_disk_write",
            Self::OneContainer => "floor_start",
            Self::SixtyContainers => "floor_start_60",
        }
    }

    pub(crate) const fn description(self) -> &'static str {
        match self {
            Self::DiskWrite => "1 KiB written and confirmed by the disk",
            Self::OneContainer => "one container on a user-defined bridge",
            Self::SixtyContainers => "60 containers on a user-defined bridge",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selection_is_ordered_and_has_each_row_once() {
        assert_eq!(
            Row::select("manager_cpu,task_start,init,init").unwrap(),
            [Row::Init, Row::TaskStart, Row::ManagerCpu]
        );
    }

    #[test]
    fn unknown_and_empty_names_are_refused() {
        for names in ["task-start", "", "init,"] {
            assert!(Row::select(names).is_err(), "{names}");
        }
    }
}
