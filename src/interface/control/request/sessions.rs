//! Starts and ends the sessions of named users. No role permits these operations: the caller's
//! authority is the password, the provider's answer or the session's secret, which has been verified.

use std::net::IpAddr;
use std::sync::Arc;

use swarmr_spec::Nanos;
use swarmr_state::Op;
use swarmr_state::command::OidcChange;
use swarmr_state::objects::oidc::OidcSession;
use swarmr_state::objects::user::{Session, User};

use super::caller::Caller;
use super::{RequestContext, WriteError};

impl RequestContext {
    /// Starts a session. It is rejected if `user` has changed since it was read, because the
    /// password that was verified may have been replaced.
    pub async fn start_session(
        &self,
        (user, from): (Arc<User>, IpAddr),
        id: String,
        lifetime: Nanos,
    ) -> Result<(), WriteError> {
        let now = self.control.cluster_time(&self.control.local_state());
        let op = Op::CreateSession {
            session: Session {
                id,
                user: user.name.clone(),
                expires_at: now + lifetime,
            },
            user_version: user.meta.version,
        };
        self.commit_as(Caller::User { user, from }, op).await
    }

    pub async fn end_session(
        &self,
        (user, from): (Arc<User>, IpAddr),
        id: String,
    ) -> Result<(), WriteError> {
        let op = Op::RemoveSession { id };
        self.commit_as(Caller::User { user, from }, op).await
    }

    /// Starts or ends the session of a person who signs in through the provider.
    pub async fn change_oidc_session(
        &self,
        (session, from): (Arc<OidcSession>, IpAddr),
        change: OidcChange,
    ) -> Result<(), WriteError> {
        self.commit_as(Caller::Oidc { session, from }, change.into())
            .await
    }

    async fn commit_as(&self, caller: Caller, op: Op) -> Result<(), WriteError> {
        let write = self.new_write(None);
        let origin = self
            .here()
            .map(|local_node| write.origin(&caller, local_node));
        self.commit(op, origin, &write).await.map(drop)
    }
}
