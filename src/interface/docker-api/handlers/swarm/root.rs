//! Derives root certificate rotations from updates of the cluster's settings, in the form that
//! Docker's clients send.

use std::time::SystemTime;

use hyper::StatusCode;
use serde_json::Value;
use swarmr_http_server::error::ApiError;
use swarmr_net::error_chain;
use swarmr_net::identity::Ca;
use swarmr_spec::ClusterSpec;
use swarmr_state::Cluster;
use swarmr_state::objects::cluster::Authority;
use swarmr_state::objects::rotation::{NextRoot, RootChange};

/// A requested root change: the fields of `CAConfig` that are not stored, and the request's flags.
#[derive(Default)]
pub(crate) struct RotationRequest {
    /// The new root certificate as PEM. Empty if swarmr is to generate the root.
    certificate: String,
    key: String,
    /// Abort the rotation that is in progress.
    pub(crate) keep: bool,
    /// Do not wait for unresponsive nodes, because the root key may be compromised. Always replaces
    /// the root.
    pub(crate) is_emergency: bool,
}

impl RotationRequest {
    /// Moves the root certificate and its key out of `spec`, because every client can read the
    /// stored spec.
    pub(crate) fn take_from(spec: &mut ClusterSpec) -> Self {
        let mut take = |name: &str| match spec.ca_config.other.remove(name) {
            Some(Value::String(text)) => text,
            _ => String::new(),
        };
        Self {
            certificate: take("SigningCACert"),
            key: take("SigningCAKey"),
            keep: false,
            is_emergency: false,
        }
    }

    /// Returns the requested change of the root, if any. `force_rotate` is the new `ForceRotate`.
    pub(crate) fn change(
        self,
        cluster: &Cluster,
        force_rotate: u64,
    ) -> Result<Option<RootChange>, ApiError> {
        if self.keep {
            return Ok(Some(RootChange::Keep));
        }
        let generates_root = self.certificate.is_empty() && self.key.is_empty();
        if generates_root
            && !self.is_emergency
            && force_rotate == cluster.spec.ca_config.force_rotate
        {
            return Ok(None);
        }
        let now = SystemTime::now();
        let current_ca = Ca::from_pem(&cluster.authority.root_pem, &cluster.authority.key_pem)
            .map_err(|error| rotation_error(&error_chain(&error)))?;
        let next = if generates_root {
            Ca::create(&cluster.id.to_string(), now)
                .map_err(|error| rotation_error(&error_chain(&error)))?
        } else {
            self.given()?
        };
        if next.digest() == current_ca.digest() {
            // Docker's clients abort a rotation by sending the current root.
            return Ok(cluster.rotation.is_some().then_some(RootChange::Keep));
        }
        let cross_signed_pem = current_ca
            .cross_sign(&next, now)
            .map_err(|error| invalid(&error_chain(&error)))?;
        Ok(Some(RootChange::Replace(NextRoot {
            authority: Authority {
                root_pem: next.root_pem().to_owned(),
                key_pem: next.key_pem(),
            },
            cross_signed_pem,
        })))
    }

    fn given(self) -> Result<Ca, ApiError> {
        if self.certificate.is_empty() {
            return Err(invalid("the key was given without its certificate"));
        }
        if self.key.is_empty() {
            return Err(invalid(
                "the certificate was given without its key, and external CAs are not supported yet",
            ));
        }
        let certificate = format!("{}\n", self.certificate.trim());
        Ca::from_pem(&certificate, &self.key).map_err(|error| invalid(&error_chain(&error)))
    }
}

fn invalid(why: &str) -> ApiError {
    ApiError::bad_request(format!(
        "invalid root CA (CAConfig.SigningCACert and SigningCAKey): {why}"
    ))
}

fn rotation_error(why: &str) -> ApiError {
    ApiError::new(
        StatusCode::INTERNAL_SERVER_ERROR,
        format!("cannot rotate the root CA: {why}"),
    )
}
