//! Simulated worker nodes, many to a process.
//!
//! Each has its own loopback address, key, certificate and QUIC endpoint. It joins with a token,
//! holds a session with the leader, applies every difference to its assignment, and takes part in
//! gossip. It has no engine, disk or network devices, and reports its tasks at once: a real agent's
//! work on those would use up the cores that it shares with the managers here.

mod gossip;
mod join;
mod session;

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use anyhow::Result;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use rustix::process::{Resource, Rlimit, getrlimit, setpriority_process, setrlimit};
use swarmr_state::assignment::ManagerAddr;
use testhosts::LocalNode;
use tokio::runtime::{Builder, Runtime};

use self::gossip::GossipHub;
use self::session::Progress;
use crate::observe::node_id;

const CONCURRENT_JOINS: usize = 64;
/// The priority of a daemon's threads. With a lower one, the managers would starve the agents.
const NICE: i32 = -5;

/// The states that an agent reports for a task that is to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reporting {
    FinalState,
    /// Preparing, starting and running, each in a message of its own, and with a container ID.
    EachStep,
}

/// The agents of one cluster. They stop when this is dropped.
pub(crate) struct Agents {
    runtime: Runtime,
    shared: Arc<Shared>,
}

struct Shared {
    reporting: Reporting,
    gossip: GossipHub,
    agents: OnceLock<Vec<Arc<Progress>>>,
    started_tasks: AtomicUsize,
    dials: AtomicUsize,
    sessions: AtomicUsize,
    assignments: AtomicUsize,
    assignment_bytes: AtomicUsize,
}

impl Agents {
    pub(crate) fn new(reporting: Reporting) -> Result<Self> {
        let maximum = getrlimit(Resource::Nofile).maximum;
        let current = maximum;
        setrlimit(Resource::Nofile, Rlimit { current, maximum })?;
        let runtime = Builder::new_multi_thread()
            .enable_all()
            // Without the privilege, the managers cannot raise their priority either.
            .on_thread_start(|| setpriority_process(None, NICE).unwrap_or_default())
            .build()?;
        let shared = Shared {
            reporting,
            gossip: GossipHub::start(&runtime),
            agents: OnceLock::new(),
            started_tasks: AtomicUsize::new(0),
            dials: AtomicUsize::new(0),
            sessions: AtomicUsize::new(0),
            assignments: AtomicUsize::new(0),
            assignment_bytes: AtomicUsize::new(0),
        };
        Ok(Self {
            runtime,
            shared: Arc::new(shared),
        })
    }

    /// Adds a real worker to the agents' gossip members, besides the managers and the agents.
    pub(crate) fn add_worker(&self, worker: &LocalNode) -> Result<()> {
        let node = node_id(worker)?.parse()?;
        let addr = worker.address();
        let added = self.shared.gossip.add_daemon(ManagerAddr { node, addr });
        self.runtime.block_on(added);
        Ok(())
    }

    /// Starts `count` agents, and waits until `manager` has admitted them. Call it only once.
    pub(crate) fn join(&self, manager: &LocalNode, count: usize) -> Result<()> {
        let token = manager.swarmr(&["join-token", "-q", "worker"])?.ok()?;
        let new_agents = || (0..count).map(|_| Arc::default()).collect();
        let agents = self.shared.agents.get_or_init(new_agents).iter().cloned();
        let joins = agents.zip(0..).map(|(progress, number)| {
            let token = token.trim().to_owned();
            let address = manager.address();
            let shared = self.shared.clone();
            async move {
                let joined = tokio::spawn(join::join(number, token, address, shared.clone()));
                tokio::spawn(session::run(joined.await??, progress, shared));
                anyhow::Ok(())
            }
        });
        let joins = stream::iter(joins).buffer_unordered(CONCURRENT_JOINS);
        self.runtime.block_on(joins.try_collect())
    }

    /// Returns how many agents hold a session in which a leader of `term` or later has sent them an
    /// assignment.
    pub(crate) fn in_session_since(&self, term: usize) -> usize {
        let agents = self.shared.agents.get().into_iter().flatten();
        let min_term = term.max(1) as u64;
        agents
            .filter(|it| it.term.load(Relaxed) >= min_term)
            .count()
    }

    /// Hashes every agent's tables ahead of a failover. Real agents do that when they reconnect, but
    /// each on a CPU of its own.
    pub(crate) fn hash_tables(&self) {
        for agent in self.shared.agents.get().into_iter().flatten() {
            agent.table_versions();
        }
    }

    pub(crate) fn started_tasks(&self) -> usize {
        self.shared.started_tasks.load(Relaxed)
    }

    pub(crate) fn totals(&self) -> String {
        format!(
            "{} dials, {} sessions, {} assignments of {} MB in all",
            self.shared.dials.load(Relaxed),
            self.shared.sessions.load(Relaxed),
            self.shared.assignments.load(Relaxed),
            self.shared.assignment_bytes.load(Relaxed) / 1_000_000,
        )
    }
}
