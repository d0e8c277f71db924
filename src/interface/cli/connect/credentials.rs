//! `SWARMR_CREDENTIALS`: the managers' addresses and a client's certificate in one line, which CI
//! systems can store as a secret and mask in their logs.

use std::fmt;
use std::str::FromStr;

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use swarmr_api_types::client::ClientCreated;
use swarmr_client::Identity;

use super::endpoint::Host;

pub(crate) const VARIABLE: &str = "SWARMR_CREDENTIALS";

/// Users store the encoded form, so its fields must stay readable.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Credentials {
    address: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    fallbacks: Vec<String>,
    ca: String,
    certificate: String,
    key: String,
}

impl Credentials {
    pub(crate) fn new(address: &str, created: &ClientCreated) -> Self {
        let others = created.addresses.iter().filter(|other| *other != address);
        Self {
            address: address.to_owned(),
            fallbacks: others.cloned().collect(),
            ca: created.ca.clone(),
            certificate: created.certificate.clone(),
            key: created.key.clone(),
        }
    }

    pub(crate) fn host(&self) -> anyhow::Result<Host> {
        format!("tcp://{}", self.address).parse()
    }

    /// Returns the hosts and ports to try if the first address fails.
    pub(crate) fn fallbacks(&self) -> Vec<(String, u16)> {
        let parse = |address| match format!("tcp://{address}").parse() {
            Ok(Host::Manager { host, port }) => Some((host, port)),
            _ => None,
        };
        self.fallbacks.iter().filter_map(parse).collect()
    }

    /// Leaves the choice of the manager to the user.
    pub(crate) fn clear_fallbacks(&mut self) {
        self.fallbacks.clear();
    }

    pub(crate) fn identity(&self) -> Identity {
        Identity {
            ca: self.ca.clone().into_bytes(),
            certificate: self.certificate.clone().into_bytes(),
            key: self.key.clone().into_bytes(),
        }
    }

    /// Returns the line of an environment file that sets the variable.
    pub(crate) fn to_line(&self) -> String {
        let json = serde_json::json!(self).to_string();
        format!("{VARIABLE}={}\n", STANDARD.encode(json))
    }
}

/// Also accepts the whole line, so that it can be piped into a command that stores a secret.
impl FromStr for Credentials {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let text = String::from_iter(text.split_whitespace());
        let value = text.strip_prefix(&format!("{VARIABLE}=")).unwrap_or(&text);
        // The decoders' errors could quote the key.
        let json = STANDARD.decode(value).unwrap_or_default();
        serde_json::from_slice(&json).ok().with_context(|| {
            format!("invalid {VARIABLE}: expected the whole line from \"swarmr client create\"")
        })
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}
