//! The worker side of a node, which runs the tasks that the managers assign to it.
//! The agent makes no scheduling decisions. It receives complete, versioned [`Assignment`]s through
//! its `session` with the leader, and responds with [`TaskReport`]s. Without a manager it continues
//! with its last assignment, even after a restart.
//! Each task has a `worker`, which gets its next action from `task::step`, and performs it through
//! the container runtime.
//! `network` reconciles overlays, load balancing and DNS through the
//! [`NetworkDriver`], and HTTP routes through the [`ProxyDriver`]. `node` monitors the engine and the
//! host, `images` transfers images between nodes, `volumes` reports and transfers volumes, `usage`
//! samples resource usage, `monitor` reports the node's condition, `logs` retains the logs of removed
//! containers, and `store` persists the agent's state.
//!
//! [`Assignment`]: swarmr_state::assignment::Assignment
//! [`TaskReport`]: swarmr_state::command::TaskReport

mod backoff;
pub mod fuzzing;
mod handle;
mod images;
mod leave;
mod logs;
mod monitor;
pub mod network;
pub mod network_driver;
mod node;
pub mod session;
mod store;
pub mod task;
mod usage;
mod volumes;
pub mod worker;

pub use node::engine::EngineState;

pub use handle::{Agent, AgentConfig, AssignOutcome};
pub use images::{CollectError, CopyError, ImageArchives, ImageSharing};
pub use network::gossip_health::{GossipHealth, PeerFailure, disputed_nodes, tasks_to_announce};

pub use leave::remove_everything;
pub use node::inventory::Inventory;

pub use network::kernel_driver::NetDriver;
pub use network::proxy::ProxyDriver;
pub use network_driver::{FakeNetworkDriver, NetworkDriver, NetworkWants};
pub use worker::memory::clear_memory;

pub use network::desired::{Paths, Underlay};
pub use store::{SEALED, StoreError, Vault};
pub use volumes::{StackOutcomes, described_volumes};
pub use worker::sockets::{SocketError, TaskSockets};
pub use worker::storage::TaskStorage;
