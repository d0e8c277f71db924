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
mod board;
mod bounded;
mod carriers;
mod clock_check;
mod closing;
mod confinement;
mod conflicts;
pub mod container;
mod core;
pub mod devices;
mod docker;
mod engine;
mod examine;
pub mod fake;
mod fence;
mod files;
pub(crate) mod fuzzing;
mod handle;
mod health;
mod hearsay;
mod images;
mod inventory;
mod keeper;
mod leave;
mod limit;
mod listening;
mod measure;
mod memory;
mod names;
pub mod net_driver;
pub mod network;
mod opening;
mod order;
mod paths;
mod progress;
mod registry;
mod resolver;
pub mod runtime;
pub(crate) mod session;
mod sockets;
pub(crate) mod standalone;
mod steer;
mod step;
mod store;
mod tunnel;
mod tunnel_keys;
mod volumes;
pub mod wants;
mod worker;

pub use crate::spec::engine_network::{bridge_name, engine_name};
pub use bounded::Deadlines;
pub use confinement::Confinement;
pub use docker::Docker;
pub use engine::EngineState;
pub use fake::FakeRuntime;
pub use handle::{Agent, AgentConfig, Taken};
pub use hearsay::{Hearsay, Silence, to_be_told};
pub use images::ImageSharing;
pub use images::engine::{Archive, ImageEngine, ImageView};
pub use inventory::Inventory;
pub use leave::remove_everything;
pub use measure::Counters;
pub use memory::clear_memory;
pub use net_driver::NetDriver;
pub use network::{FakeNetworkDriver, NetworkDriver, NetworkWants};
pub use runtime::{Runtime, RuntimeError};
pub use sockets::{SocketError, TaskSockets};
pub use store::{SEALED, StoreError, Vault};
pub(crate) use volumes::described_volumes;
pub use wants::{Paths, Underlay};
