//! Sign-in through an OpenID Connect provider.
//!
//! - Access rests on a confirmation: the provider's word, at most [`VALIDITY_MAX`] old, that the
//!   person exists and is in these groups. Without a new one, access ends by itself.
//! - Only the leader uses refresh tokens, because a provider may accept each only once.
//! - Nothing about the provider is cached, so a new signing key works at once.
//!
//! `provider` speaks the protocol, `sign_in` starts sessions, and `renewal` is the leader's loop.

mod provider;
mod renewal;
mod sign_in;

use swarmr_spec::Nanos;

pub use self::provider::{Attempt, check};
pub(crate) use self::renewal::follow;
pub use self::sign_in::{Callback, begin, sign_in_browser, sign_in_cli};
use crate::request::WriteError;

/// The time after which a person must sign in again.
pub const SESSION_LIFETIME: Nanos = Nanos::from_secs(12 * 3600);
/// A confirmation holds as long as the provider's access token, within these limits.
const VALIDITY_MIN: Nanos = Nanos::from_secs(10);
const VALIDITY_MAX: Nanos = Nanos::from_secs(300);

/// The reason why a person was not signed in, or not confirmed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OidcError {
    #[error(
        "the cluster has no OpenID Connect provider: an admin sets one with \"swarmr oidc set\""
    )]
    NoProvider,
    /// Another attempt may succeed.
    #[error("the request to the provider failed: {0}")]
    Unavailable(String),
    #[error("the provider has refused the code or token: {0}")]
    Refused(String),
    #[error("the provider's ID token is invalid: {0}")]
    InvalidToken(String),
    #[error(
        "the provider issued no refresh token: an admin must allow this client the scope offline_access and the grant refresh_token"
    )]
    NoRefreshToken,
    #[error("the claim {claim:?} of {name} has no group with a role in this cluster: ask an admin")]
    NoRole { name: String, claim: String },
    #[error("cannot issue a certificate: {0}")]
    Certificate(String),
    #[error(transparent)]
    Write(#[from] WriteError),
}
