//! Tasks of several containers, and the settings that swarmr adds to each container.

mod action;
mod container;
mod ephemeral;
mod hook;
mod port;
mod probe;
#[cfg(test)]
mod tests;
mod value;
mod variable;
mod volume;

pub use action::{GrpcAction, HttpAction};
pub use container::{ContainerOptions, ContainerRef, ContainerRole, PullPolicy, TaskContainer};
pub use ephemeral::EphemeralContainer;
pub use hook::Hook;
pub use port::{NamedPort, PortRef};
pub use probe::Probe;
pub use value::{EnvSource, ValueRef};
pub use variable::{FieldFile, PodField, Variable, VariableValue};
pub use volume::{ConfigDirectory, ScratchMount, TaskVolume, TaskVolumeMount, VolumeFile};
