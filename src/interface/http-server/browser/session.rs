//! The sessions of named users, from a password or from the OpenID Connect provider. They are in the
//! replicated state, so every manager accepts them.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use futures::StreamExt as _;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use hyper::Response;
use hyper::body::Body as _;
use hyper::header::CONTENT_TYPE;
use swarmr_api_types::format::short_id;
use swarmr_control::daemon::Control;
use swarmr_control::request::caller::Caller;
use swarmr_control::request::{RequestContext, WriteError};
use swarmr_spec::Nanos;
use swarmr_state::command::{OidcChange, SessionEnd};

use super::UiRequest;
use super::sender::{ForeignRequest, check_sign_in};
use crate::Body;
use crate::identity::identity_state;
use crate::in_process::InProcessClient;
use crate::password;

/// The reason why no session was started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SignInError {
    /// The user does not exist, or the password is wrong.
    Incorrect,
    /// The manager could not check the password or store the session.
    Unavailable(String),
}

/// Remembers the session and user with which a request was authenticated, so that a long response
/// can end when the session ends or the user's roles change.
#[derive(Debug, Clone)]
pub(super) struct SessionWatch {
    control: Arc<dyn Control>,
    granted: Arc<OnceLock<(String, IpAddr, Caller)>>,
}

/// Returns whether anyone can sign in without a link.
pub fn has_users(api: &RequestContext) -> bool {
    let state = api.control.local_state();
    state.users().next().is_some() || state.oidc_provider().is_some()
}

impl SessionWatch {
    pub(super) fn new(api: &RequestContext) -> Self {
        Self {
            control: api.control.clone(),
            granted: Arc::default(),
        }
    }

    /// Returns the user of a session that has not expired.
    fn user(&self, id: &str, from: IpAddr) -> Option<Caller> {
        let state = self.control.local_state();
        if let Some(session) = state.oidc_session(id).cloned() {
            let is_confirmed = session.ends_at() > self.control.now();
            return is_confirmed.then_some(Caller::Oidc { session, from });
        }
        let now = self.control.cluster_time(&state);
        let session = state.session(id).filter(|it| it.expires_at > now)?;
        let user = state.user(&session.user)?.clone();
        Some(Caller::User { user, from })
    }

    fn is_revoked(&self) -> bool {
        let granted = self.granted.get();
        granted.is_some_and(|(id, from, granted)| {
            let now = self.user(id, *from);
            now.is_none_or(|now| {
                now.role() != granted.role() || now.namespaces() != granted.namespaces()
            })
        })
    }

    /// Makes a download fail once the session is revoked. Event streams check for themselves,
    /// because they tell the browser to reload.
    pub(super) fn guard(self, response: Response<Body>) -> Response<Body> {
        let kind = response.headers().get(CONTENT_TYPE);
        let is_download = response.body().size_hint().exact().is_none()
            && kind.is_none_or(|kind| kind != "text/event-stream");
        if !is_download || self.granted.get().is_none() {
            return response;
        }
        response.map(|body| {
            let frames = BodyStream::new(body).map(move |frame| {
                if self.is_revoked() {
                    Err("the user's session has ended".into())
                } else {
                    frame
                }
            });
            StreamBody::new(frames).boxed_unsync()
        })
    }
}

impl UiRequest {
    /// Returns whether anyone can sign in with a password.
    pub fn accepts_passwords(&self) -> bool {
        let state = self.api.control.local_state();
        state.users().next().is_some() && !state.requires_oidc()
    }

    /// Returns the name of the cookie for a named user's session. It is the same on all managers,
    /// and differs between clusters, which a browser may reach at one address.
    pub fn user_cookie_name(&self) -> String {
        let state = self.api.control.local_state();
        let cluster = state.cluster().map(|it| it.id.to_string());
        format!("swarmr-user-{}", short_id(&cluster.unwrap_or_default()))
    }

    /// Returns API access for the user of a session, with the user's current role.
    pub fn as_user(&self, session: &str) -> Option<InProcessClient> {
        let from = self.came.from;
        let user = self.session.user(session, from)?;
        let granted = &self.session.granted;
        granted.get_or_init(|| (session.to_owned(), from, user.clone()));
        Some(self.client_for(user))
    }

    /// Returns whether the session has ended, or its user's roles have changed, since the first call
    /// of [`Self::as_user`].
    pub fn is_revoked(&self) -> bool {
        self.session.is_revoked()
    }

    /// Completes when a change of the state makes [`Self::is_revoked`] true.
    pub async fn revoked(&self) {
        let mut states = self.api.control.watch_state();
        while !self.is_revoked() {
            if states.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Explains why this request may not carry a password, if another site could have sent it.
    pub fn check_sign_in(&self) -> Result<(), ForeignRequest> {
        check_sign_in(&self.api, &self.method, &self.headers)
    }

    /// Verifies a password, and starts the session with this ID.
    pub async fn start_session(
        &self,
        name: &str,
        password: &str,
        id: String,
        lifetime: Nanos,
    ) -> Result<(), SignInError> {
        let from = self.came.from;
        let user = identity_state(&self.api).await.user(name).cloned();
        let hash = user.as_ref().map(|user| user.password_hash.clone());
        let matches = password::verify(password.to_owned(), hash).await;
        let matches = matches.map_err(|error| SignInError::Unavailable(error.body.message))?;
        let user = match user {
            Some(user) if matches => user,
            user => {
                // An unknown name is not logged, because it may be a password in the wrong field.
                // Nor does a failure enter the replicated audit log, from which strangers could
                // otherwise evict records.
                let user = user.as_ref().map(|user| user.name.as_str());
                tracing::warn!(target: "swarmr::audit", user, %from, "sign-in failed");
                return Err(SignInError::Incorrect);
            }
        };
        let started = self.api.start_session((user, from), id, lifetime).await;
        started.map_err(|error| {
            SignInError::Unavailable(match error {
                WriteError::Rejected(_) => "the user was changed at the same time".to_owned(),
                error => error.to_string(),
            })
        })
    }

    /// Ends a session on all managers.
    pub async fn end_session(&self, id: String) -> Result<(), WriteError> {
        match self.session.user(&id, self.came.from) {
            Some(Caller::User { user, from }) => self.api.end_session((user, from), id).await,
            Some(Caller::Oidc { session, from }) => {
                let cause = SessionEnd::SignedOut;
                let change = OidcChange::End { id, cause };
                self.api.change_oidc_session((session, from), change).await
            }
            _ => Ok(()),
        }
    }
}
