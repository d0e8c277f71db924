//! The sessions of named users. They are in the replicated state, so every manager accepts them.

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
use swarmr_state::objects::user::User;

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
    granted: Arc<OnceLock<(String, Arc<User>)>>,
}

pub fn has_users(api: &RequestContext) -> bool {
    api.control.local_state().users().next().is_some()
}

impl SessionWatch {
    pub(super) fn new(api: &RequestContext) -> Self {
        Self {
            control: api.control.clone(),
            granted: Arc::default(),
        }
    }

    /// Returns the user of a session that has not expired.
    fn user(&self, id: &str) -> Option<Arc<User>> {
        let state = self.control.local_state();
        let now = self.control.cluster_time(&state);
        let session = state.session(id).filter(|it| it.expires_at > now)?;
        state.user(&session.user).cloned()
    }

    fn is_revoked(&self) -> bool {
        let granted = self.granted.get();
        granted.is_some_and(|(id, granted_user)| {
            let now = self.user(id);
            now.is_none_or(|now| {
                now.role != granted_user.role || now.namespaces != granted_user.namespaces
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
    /// Returns whether the cluster has named users.
    pub fn has_users(&self) -> bool {
        has_users(&self.api)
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
        let user = self.session.user(session)?;
        let from = self.came.from;
        let granted = &self.session.granted;
        granted.get_or_init(|| (session.to_owned(), user.clone()));
        Some(self.client_for(Caller::User { user, from }))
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
        match self.session.user(&id) {
            Some(user) => self.api.end_session((user, self.came.from), id).await,
            None => Ok(()),
        }
    }
}
