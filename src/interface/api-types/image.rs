//! The images of the cluster's nodes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_protocol::image::ImagePlatform;
use swarmr_spec::service::Platform;
use swarmr_spec::{ServiceSpec, Timestamp, image};

/// The parts of `GET /distribution/{name}/json` that a service needs.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ResolvedImage {
    pub descriptor: ImageDescriptor,
    pub platforms: Option<Vec<ImagePlatform>>,
    /// A swarmr extension. Present with `?warnings=true`.
    #[serde(default)]
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct ImageDescriptor {
    pub digest: String,
}

impl ResolvedImage {
    /// Pins the tag in `spec` to this digest, and limits its tasks to the image's platforms.
    pub fn pin(&self, spec: &mut ServiceSpec) {
        let reference = &mut spec.task_template.container_spec.image;
        if !reference.ends_with(&format!("@{}", self.descriptor.digest)) {
            *reference = image::pinned(reference, &self.descriptor.digest);
        }
        let platforms = self.platforms.iter().flatten().map(|platform| Platform {
            // Do not restrict the architecture for 32-bit ARM, which nodes report under many names,
            // such as armv7l. Docker's client does the same.
            architecture: match platform.architecture.as_str() {
                "arm" => String::new(),
                other => other.to_owned(),
            },
            os: platform.os.clone(),
        });
        let platforms: Vec<Platform> = platforms.collect();
        if !platforms.is_empty() {
            spec.task_template
                .placement
                .get_or_insert_default()
                .platforms = platforms;
        }
    }
}

/// `GET /swarmr/v1/images`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImageList {
    pub images: Vec<Image>,
    /// Nodes that did not report their images.
    pub errors: Vec<NodeError>,
}

/// An image under one of its names, or an untagged image.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Image {
    #[serde(rename = "ID")]
    pub id: String,
    /// The name and tag. Empty for an untagged image.
    pub name: String,
    pub bytes: u64,
    pub created_at: Timestamp,
    /// Host names of the nodes that have the image under this name.
    pub nodes: Vec<String>,
}

/// `POST /swarmr/v1/images/prune`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImagesPruned {
    /// The images that were removed, or would be in a dry run, each with the nodes concerned.
    pub images: Vec<Image>,
    /// Nodes whose images were not pruned.
    pub errors: Vec<NodeError>,
}

/// `POST /swarmr/v1/nodes/{id}/hand-over-images`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImageHandover {
    /// Whether copies are still in progress. Repeat the request to wait for them.
    pub is_copying: bool,
    /// One for each image that would be lost with the node.
    pub warnings: Vec<String>,
}

/// `DELETE /swarmr/v1/images/{name}`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImageRemoved {
    /// Host names of the nodes from which the image was removed.
    pub nodes: Vec<String>,
    pub errors: Vec<NodeError>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeError {
    pub hostname: String,
    pub error: String,
}
