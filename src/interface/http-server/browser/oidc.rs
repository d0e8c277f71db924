//! A browser's part in signing in through the OpenID Connect provider.

use hyper::header::HOST;
use swarmr_api_types::oidc::{CALLBACK_PATH, OidcLogin};
use swarmr_control::oidc::{self, Attempt, Callback, OidcError};

use super::UiRequest;

impl UiRequest {
    /// Returns whether the cluster has a provider.
    pub fn has_oidc(&self) -> bool {
        self.api.control.local_state().oidc_provider().is_some()
    }

    /// Returns whether passwords are refused.
    pub fn requires_oidc(&self) -> bool {
        self.api.control.local_state().requires_oidc()
    }

    /// Returns the attempt with this secret. The provider sends the browser back to the address that
    /// it has used, if that is among the client's registered ones.
    pub fn oidc_attempt(&self, secret: &str) -> Attempt {
        let scheme = if self.came.is_secure { "https" } else { "http" };
        let host = self.headers.get(HOST).and_then(|it| it.to_str().ok());
        Attempt {
            secret: secret.to_owned(),
            redirect_uri: format!("{scheme}://{}{CALLBACK_PATH}", host.unwrap_or_default()),
        }
    }

    /// See [`oidc::begin`].
    pub async fn begin_oidc(
        &self,
        attempt: &Attempt,
        asks_consent: bool,
    ) -> Result<String, OidcError> {
        Box::pin(oidc::begin(&self.api, attempt, asks_consent)).await
    }

    /// See [`oidc::sign_in_browser`].
    pub async fn sign_in_browser(&self, callback: &Callback, id: String) -> Result<(), OidcError> {
        Box::pin(oidc::sign_in_browser(&self.api, callback, id)).await
    }

    /// See [`oidc::sign_in_cli`].
    pub async fn sign_in_cli(
        &self,
        callback: &Callback,
        public_key: &[u8],
    ) -> Result<OidcLogin, OidcError> {
        Box::pin(oidc::sign_in_cli(&self.api, callback, public_key)).await
    }
}
