//! The worker half of a node: runs the tasks that the managers assigned to it. Layer: shell.
//!
//! An agent cannot decide. It gets whole, stamped [`Assignment`]s and says what became of them in
//! [`TaskReport`]s. Without any manager it goes on with the last assignment it was given, also
//! after a restart. The daemon starts it; manager sessions feed it.
//!
//! Who does what: `core` gives each task a `worker`, which asks `step` (pure) what to do next and
//! does it through the [`Runtime`]; `keeper` makes networks and tables follow `wants` (pure)
//! through the [`NetworkDriver`], less what
//! `hearsay` takes out of the tables; `memory` holds the secrets and configs of containers; `engine`
//! watches the container engine; `board` collects what is to be reported; `fence` says whether tasks
//! may run that must not run twice; `images` gets images from other nodes; `measure` knows what all of it uses;
//! `store` keeps it on disk. `standalone` tracks containers that are not tasks on attachable networks,
//! `health` probes the data path, `volumes` reports and transfers volumes, and `sockets` gives tasks the API
//! in place of the engine's socket.
//!
//! [`Assignment`]: crate::state::assignment::Assignment
//! [`TaskReport`]: crate::state::command::TaskReport

mod backoff;
pub mod fuzzing;
mod handle;
mod images;
mod leave;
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

pub use handle::{Agent, AgentConfig, Taken};
pub use images::ImageSharing;
pub use network::gossip_health::{GossipHealth, Silence, to_be_told};

pub use leave::remove_everything;
pub use node::inventory::Inventory;

pub use network::kernel_driver::NetDriver;
pub use network_driver::{FakeNetworkDriver, NetworkDriver, NetworkWants};
pub use worker::memory::clear_memory;

pub use network::desired::{Paths, Underlay};
pub use store::{SEALED, StoreError, Vault};
pub use volumes::described_volumes;
pub use worker::sockets::{SocketError, TaskSockets};
