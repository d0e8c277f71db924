//! The sender of a request: a local user, a task, or a remote client with the role that it was given.

use std::net::IpAddr;
use std::sync::Arc;

use hyper::{Method, StatusCode};

use super::error::ApiError;
use super::front::Invitation;
use super::query::segments;
use super::wire::ErrorCode;
use crate::access::{self, Denied, Look};
use crate::spec::ClientId;
use crate::spec::remote::ClientRole;
use crate::state::Client;

#[derive(Debug, Clone)]
pub(super) enum Caller {
    /// Whoever may open it could as well be root. The kernel tells who it is.
    Socket {
        uid: Option<u32>,
    },
    /// A task that mounts the engine's socket, which is equivalent to root on its node.
    Task {
        name: Arc<str>,
    },
    Elsewhere {
        client: Arc<Client>,
        from: IpAddr,
    },
    /// Somebody at the page, who was let in by a link.
    Guest {
        invitation: Arc<Invitation>,
        from: IpAddr,
    },
}

impl Caller {
    pub(super) fn role(&self) -> ClientRole {
        match self {
            Self::Socket { .. } | Self::Task { .. } => ClientRole::Admin,
            Self::Elsewhere { client, .. } => client.role,
            Self::Guest { invitation, .. } => invitation.role,
        }
    }

    /// Who it is, as the audit trail says it. No client is called like a user of this machine, for names
    /// have no colons.
    pub(super) fn name(&self) -> String {
        match self {
            Self::Socket { uid: Some(uid) } => format!("uid:{uid}"),
            Self::Socket { uid: None } => "uid:unknown".to_owned(),
            Self::Task { name } => format!("task:{name}"),
            Self::Elsewhere { client, .. } => client.name.clone(),
            Self::Guest { invitation, .. } => invitation.by.clone(),
        }
    }

    pub(super) fn address(&self) -> String {
        let from = self.ip().map(|from| from.to_string());
        from.unwrap_or_else(|| "socket".to_owned())
    }

    /// Where a request comes from that came over a network.
    pub(super) const fn ip(&self) -> Option<IpAddr> {
        match self {
            Self::Socket { .. } | Self::Task { .. } => None,
            Self::Elsewhere { from, .. } | Self::Guest { from, .. } => Some(*from),
        }
    }

    /// The client by whose certificate all this is allowed, if it is by one.
    pub(super) fn client(&self) -> Option<ClientId> {
        match self {
            Self::Socket { .. } | Self::Task { .. } => None,
            Self::Elsewhere { client, .. } => Some(client.id),
            Self::Guest { invitation, .. } => invitation.client,
        }
    }

    /// Whether it may ask that at all, and what has to be looked at besides. `path` is without a
    /// version.
    pub(super) fn admit(&self, method: &Method, path: &str) -> Result<Look, ApiError> {
        if self.role() == ClientRole::Admin {
            return Ok(Look::Nothing);
        }
        let parts = segments(path);
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        let rule = access::rule(method.as_str(), &parts);
        let (needs, look) =
            rule.map_or((ClientRole::Admin, Look::Nothing), |rule| (rule.2, rule.3));
        if self.role() >= needs {
            return Ok(look);
        }
        let why = format!("{method} {path}");
        Err(self.refuse(&Denied { needs, why }))
    }

    /// Admins may do everything; for others it is judged.
    pub(super) fn check(&self, judge: impl FnOnce() -> Result<(), Denied>) -> Result<(), ApiError> {
        match self.role() {
            ClientRole::Admin => Ok(()),
            _ => judge().map_err(|denied| self.refuse(&denied)),
        }
    }

    pub(super) fn refuse(&self, denied: &Denied) -> ApiError {
        let mut error = ApiError::new(
            StatusCode::FORBIDDEN,
            match self {
                Self::Socket { .. } | Self::Task { .. } => denied.to_string(),
                Self::Elsewhere { client, .. } => {
                    format!(
                        "client {} has the role {}: {denied}",
                        client.name, client.role
                    )
                }
                Self::Guest { invitation, .. } => {
                    format!("you are here as {}: {denied}", invitation.role)
                }
            },
        );
        error.body.code = Some(ErrorCode::Denied);
        error
    }
}
