//! What a release asks nodes, so that slots keep their data and their host names.

use serde::{Deserialize, Serialize};
use swarmr_spec::ServiceId;
use swarmr_spec::service::Labels;
use swarmr_state::assignment::AssignedLogin;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum SlotRequest {
    /// Return the paths that an image declares with `VOLUME`.
    ImageVolumes {
        reference: String,
        /// How to obtain the image if the node lacks it.
        pull: Option<ImagePull>,
    },
    /// Describe the container with this ID, which need not be a task's.
    Container(String),
    Adopt(Adoption),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ImagePull {
    pub service: ServiceId,
    /// In the order in which they are tried.
    pub logins: Vec<AssignedLogin>,
}

/// Makes the data of the volume `from` that of the volume `to`, which is created if necessary. A running
/// container keeps using it, and `from` is empty afterwards. Repeating it has no effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    pub from: String,
    pub to: String,
    /// The labels with which `to` is created.
    pub labels: Labels,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SlotResponse {
    ImageVolumes(Vec<String>),
    NoImage,
    /// The pull continues, and a repeated request joins it.
    Pulling,
    PullFailed(String),
    /// `None` if the container does not exist.
    Container(Option<ContainerData>),
    Adopted,
}

/// What would end with a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerData {
    pub hostname: String,
    /// The paths that its image declares with `VOLUME`, whatever is mounted there.
    pub image_volumes: Vec<String>,
    pub anonymous_volumes: Vec<AnonymousVolume>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnonymousVolume {
    pub name: String,
    pub path: String,
    pub is_empty: bool,
}
