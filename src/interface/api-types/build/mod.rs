//! Image builds: `POST /swarmr/v1/builds`.
//!
//! The request's body is a [`BuildRequest`] as one line of JSON, followed by the context as a tar
//! archive. The response has one [`BuildEvent`] on each line.
//!
//! The body of a build with SSH agents stays open. After the archive come a line break, and then one
//! [`SshReply`] on each line. Empty lines keep the connection alive.

pub mod dockerfile;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::service::Platform;

pub const BUILDS_PATH: &str = "/swarmr/v1/builds";
/// Maximum size of the line with the [`BuildRequest`].
pub const MAX_REQUEST_BYTES: usize = 4 << 20;
/// Maximum size of one secret, as in BuildKit.
pub const MAX_SECRET_BYTES: usize = 500 << 10;
/// Maximum size of a context's archive.
pub const MAX_CONTEXT_BYTES: u64 = 4 << 30;
/// The build argument that separates cache mounts. swarmr sets it to the namespace.
pub const CACHE_NAMESPACE_ARG: &str = "BUILDKIT_CACHE_MOUNT_NS";
/// The agent of an SSH mount that has no ID.
pub const DEFAULT_SSH_AGENT: &str = "default";
/// Maximum size of a message to or from an SSH agent, as in OpenSSH.
pub const MAX_SSH_MESSAGE_BYTES: usize = 256 << 10;

/// The parameters of a build.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct BuildRequest {
    /// The image's name, with an optional tag. A non-admin's image is named
    /// `swarmr.internal/NAMESPACE/NAME`.
    pub name: String,
    /// The namespace that the build is for. By default, the caller's only one, or `default`.
    #[serde(skip_serializing_if = "is_default")]
    pub namespace: String,
    /// The Dockerfile's path in the context. By default, `Dockerfile`.
    #[serde(skip_serializing_if = "is_default")]
    pub dockerfile: String,
    /// A Git repository as the context, with an optional `#REF:DIRECTORY`. An archive then follows
    /// only for additional directories or SSH agents.
    #[serde(rename = "GitURL", skip_serializing_if = "is_default")]
    pub git_url: String,
    #[serde(skip_serializing_if = "is_default")]
    pub args: BTreeMap<String, String>,
    /// The stage to build. By default, the last one.
    #[serde(skip_serializing_if = "is_default")]
    pub target: String,
    /// `OS/ARCHITECTURE[/VARIANT]`. By default, the platform that most nodes have.
    #[serde(skip_serializing_if = "is_default")]
    pub platform: String,
    #[serde(skip_serializing_if = "is_default")]
    pub labels: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "is_default")]
    pub no_cache: bool,
    /// Pull base images even if the node has them.
    #[serde(skip_serializing_if = "is_default")]
    pub pull: bool,
    /// The values for `RUN --mount=type=secret`, by ID.
    #[serde(skip_serializing_if = "is_default")]
    pub secrets: BTreeMap<String, BuildSecret>,
    /// Docker's `AuthConfig` as JSON, by registry host (`docker.io` for Docker Hub). These take
    /// precedence over the cluster's credentials.
    #[serde(skip_serializing_if = "is_default")]
    pub registry_auth: BTreeMap<String, BuildSecret>,
    /// Additional contexts, by the name of the image or stage that each replaces.
    #[serde(skip_serializing_if = "is_default")]
    pub contexts: BTreeMap<String, NamedContext>,
    /// The references of earlier builds, by the name of the image that each replaces. Unlike
    /// contexts, these never replace a stage.
    #[serde(skip_serializing_if = "is_default")]
    pub bases: BTreeMap<String, String>,
    /// The IDs of the client's agents for `RUN --mount=type=ssh`.
    #[serde(rename = "SSH", skip_serializing_if = "is_default")]
    pub ssh: BTreeSet<String>,
    /// The node that must build, because it has the earlier builds.
    #[serde(rename = "NodeID", skip_serializing_if = "is_default")]
    pub node_id: String,
}

/// The source of an additional context.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum NamedContext {
    /// A directory of the archive, which is then no part of the main context.
    Directory(String),
    /// The reference of an earlier build.
    Built(String),
    Image(String),
    /// A Git repository or an archive, which the node fetches.
    #[serde(rename = "URL")]
    Url(String),
}

impl BuildRequest {
    pub fn dockerfile_path(&self) -> &str {
        match self.dockerfile.as_str() {
            "" => "Dockerfile",
            path => path,
        }
    }

    /// Returns whether an archive follows the parameters.
    pub fn has_archive(&self) -> bool {
        let mut contexts = self.contexts.values();
        self.git_url.is_empty()
            || !self.ssh.is_empty()
            || contexts.any(|it| matches!(it, NamedContext::Directory(_)))
    }

    /// Returns the earlier builds that this one reads, each as its name here and its reference.
    pub fn built_images(&self) -> impl Iterator<Item = (&String, &String)> {
        let contexts = self
            .contexts
            .iter()
            .filter_map(|(name, source)| match source {
                NamedContext::Built(reference) => Some((name, reference)),
                _ => None,
            });
        self.bases.iter().chain(contexts)
    }

    /// Returns the requested platform without its variant, if it is given and valid.
    pub fn parsed_platform(&self) -> Option<Platform> {
        let parts: Vec<&str> = self.platform.split('/').collect();
        let is_word = |part: &&str| {
            !part.is_empty()
                && part
                    .chars()
                    .all(|it| it.is_ascii_alphanumeric() || it == '_')
        };
        match parts[..] {
            [os, architecture] | [os, architecture, _] if parts.iter().all(is_word) => {
                Some(Platform {
                    architecture: architecture.to_owned(),
                    os: os.to_owned(),
                })
            }
            _ => None,
        }
    }

    /// Returns the start of the request's body, which the archive follows.
    pub fn to_line(&self) -> serde_json::Result<Vec<u8>> {
        let mut line = serde_json::to_vec(self)?;
        line.push(b'\n');
        Ok(line)
    }
}

/// Secret bytes in base64.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct BuildSecret(String);

impl BuildSecret {
    pub fn new(bytes: impl AsRef<[u8]>) -> Self {
        Self(STANDARD.encode(bytes))
    }

    /// Returns the bytes, or `None` if the client did not send base64.
    pub fn expose(&self) -> Option<Vec<u8>> {
        STANDARD.decode(&self.0).ok()
    }
}

impl fmt::Debug for BuildSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// A line of a build's response. The last one is `Built` or `Failed`. A response that ends without
/// either is a failure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all_fields = "PascalCase")]
pub enum BuildEvent {
    /// `Node` is the host name of the node that builds, and `Name` the name that the image gets.
    Started {
        node: String,
        name: String,
    },
    /// One line of output, without its line break. It may contain control characters.
    Output {
        line: String,
    },
    Warning {
        message: String,
    },
    /// Sent while a build is silent, so that a lost connection is noticed.
    Heartbeat {},
    /// Sent only to a client that has offered agents.
    #[serde(rename = "SSHRequest")]
    SshRequest(SshRequest),
    Built(BuiltImage),
    /// `Status` is the HTTP status of the error: 422 if the engine ran the build and it failed.
    Failed {
        status: u16,
        message: String,
    },
}

/// A message for one of the client's SSH agents, without its length.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct SshRequest {
    #[serde(rename = "ID")]
    pub id: u32,
    pub agent: String,
    pub message: BuildSecret,
}

/// The agent's answer to the [`SshRequest`] with the same ID.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SshReply {
    #[serde(rename = "ID")]
    pub id: u32,
    pub message: BuildSecret,
}

/// The result of a build.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct BuiltImage {
    /// `NAME:TAG@ID`, for a service's spec.
    pub reference: String,
    #[serde(rename = "ID")]
    pub id: String,
    /// The platform for a service's placement.
    pub platform: Platform,
    /// The host name of the node that has the image.
    pub node: String,
    /// That node's ID, for builds that read this image.
    #[serde(rename = "NodeID", skip_serializing_if = "is_default")]
    pub node_id: String,
    /// Host names of the nodes that cannot run the image, because their platform differs.
    #[serde(skip_serializing_if = "is_default")]
    pub excluded_nodes: Vec<String>,
}
