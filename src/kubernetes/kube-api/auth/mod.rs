//! Authentication, impersonation and authorization of requests.

mod credentials;
mod identity;
mod impersonation;

use std::net::IpAddr;

use hyper::HeaderMap;
use swarmr_kube_model::Status;
use swarmr_spec::ClientId;
use swarmr_state::State;

pub(crate) use self::credentials::{Credentials, TOKEN_PROTOCOL, verify_token, websocket_token};
pub(crate) use self::identity::Identity;
use self::impersonation::Impersonation;
use crate::api::Api;
use crate::request::Target;

/// The claims of a request about its sender. Whether they hold depends on the state.
#[derive(Clone)]
pub(crate) struct Requester {
    pub(crate) credentials: Credentials,
    pub(crate) from: IpAddr,
    impersonation: Option<Impersonation>,
}

impl Requester {
    pub(crate) fn of(
        certificate: Option<ClientId>,
        from: IpAddr,
        headers: &HeaderMap,
        state: &State,
    ) -> Result<Self, Status> {
        Ok(Self {
            credentials: Credentials::of(certificate, headers, state)?,
            from,
            impersonation: Impersonation::of(headers)?,
        })
    }

    pub(crate) fn identify(&self, api: &Api, state: &State) -> Result<Identity, Status> {
        let identity = self.credentials.identify(api, state)?;
        match &self.impersonation {
            Some(impersonation) => impersonation.assume(&identity, &api.rbac(state), state),
            None => Ok(identity),
        }
    }
}

/// The permission that a watch or stream was opened with, and that it needs for as long as it lasts.
#[derive(Clone)]
pub(crate) struct Permit {
    pub(crate) sender: Requester,
    pub(crate) target: Target,
}

impl Permit {
    pub(crate) fn check(&self, api: &Api, state: &State) -> Result<Identity, Status> {
        let identity = self.sender.identify(api, state)?;
        identity.require(&api.rbac(state), &self.target.attributes())?;
        Ok(identity)
    }
}
