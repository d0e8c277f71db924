//! Client certificates and the tokens of service accounts.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, SEC_WEBSOCKET_PROTOCOL};
use swarmr_access::rbac::Rbac;
use swarmr_http_server::connections::Owner;
use swarmr_kube_model::Status;
use swarmr_spec::{ClientId, Timestamp};
use swarmr_state::State;
use swarmr_state::objects::account_token::{AccountToken, ISSUER};

use super::Identity;
use crate::api::Api;
use crate::error::unauthorized;

/// A browser cannot set a WebSocket's headers, so it offers a protocol whose name ends with its token.
pub(crate) const TOKEN_PROTOCOL: &str = "base64url.bearer.authorization.k8s.io.";

#[derive(Clone)]
pub(crate) enum Credentials {
    Certificate(ClientId),
    /// A token whose signature has been verified, and the key that signed it. A watch or stream can
    /// outlast that key.
    Token(Box<AccountToken>, Vec<u8>),
}

impl Credentials {
    pub(super) fn of(
        certificate: Option<ClientId>,
        headers: &HeaderMap,
        state: &State,
    ) -> Result<Self, Status> {
        // Pages of other origins may send a token, and must not get the browser's certificate too.
        let offered = websocket_token(headers);
        if let Some(id) = certificate.filter(|_| offered.is_none()) {
            return Ok(Self::Certificate(id));
        }
        let Some(text) = bearer_token(headers).or(offered.as_deref()) else {
            return Err(unauthorized(
                "the request has neither a client certificate nor a bearer token; run swarmr kubeconfig",
            ));
        };
        let token = verify_token(text.trim(), state)?;
        if token.audiences.is_empty() || token.audiences.iter().any(|it| it == ISSUER) {
            Ok(Self::verified(token, state))
        } else {
            Err(unauthorized("the token is for another audience"))
        }
    }

    /// Wraps a token that [`verify_token`] has returned for `state`.
    pub(crate) fn verified(token: AccountToken, state: &State) -> Self {
        let key = state.token_key().unwrap_or_default();
        Self::Token(Box::new(token), key.to_vec())
    }

    pub(crate) fn identify(&self, api: &Api, state: &State) -> Result<Identity, Status> {
        let now = api.context.control.now();
        match self {
            Self::Certificate(id) => match state.client(*id).filter(|it| it.expires_at > now) {
                Some(client) => Ok(Identity::of_client(client.clone())),
                None => Err(unauthorized(
                    "this certificate is no longer valid: sign in again (swarmr login), or ask an admin for a new one (swarmr client create)",
                )),
            },
            Self::Token(token, key) => {
                if state.token_key() != Some(key.as_slice()) {
                    return Err(unauthorized("the key that signed the token was replaced"));
                }
                check_token(token, state, now).map_err(unauthorized)?;
                let rbac = api.rbac(state);
                check_lasting_token(token, state, &rbac).map_err(unauthorized)?;
                // A token that expires was requested, perhaps by an operator, even if it names a pod.
                let pod = token.task.filter(|_| token.expires_at.is_none());
                Ok(Identity {
                    has_trusted_credentials: token.for_admin
                        || pod.is_some_and(|id| rbac.is_controller_pod(state, id)),
                    ..Identity::of_account(&token.namespace, &token.account)
                })
            }
        }
    }

    /// Returns the client that holds the certificate, or that requested the token.
    pub(crate) const fn client(&self) -> Option<ClientId> {
        match self {
            Self::Certificate(id) => Some(*id),
            Self::Token(token, _) => token.client,
        }
    }

    /// Returns the name for the audit log, even if the credentials are no longer valid.
    pub(crate) fn name(&self, state: &State) -> String {
        match self {
            Self::Certificate(id) => state
                .client(*id)
                .map_or_else(|| format!("client:{id}"), |it| it.name.clone()),
            Self::Token(token, _) => Identity::of_account(&token.namespace, &token.account).name,
        }
    }

    /// Returns the client that streams are counted against. The pods of a node share its address.
    pub(crate) fn owner(&self) -> Owner {
        match self {
            Self::Certificate(id) => Owner::Client(*id),
            Self::Token(token, _) => {
                let mut hasher = DefaultHasher::new();
                (&token.namespace, &token.account, token.task).hash(&mut hasher);
                Owner::Token(hasher.finish())
            }
        }
    }
}

fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, text) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(text)
}

/// Returns the token among the protocols of a WebSocket. It is empty if it cannot be decoded.
pub(crate) fn websocket_token(headers: &HeaderMap) -> Option<String> {
    let values = headers.get_all(SEC_WEBSOCKET_PROTOCOL).iter();
    let values = values.filter_map(|value| value.to_str().ok());
    let mut offered = values.flat_map(|value| value.split(','));
    let encoded = offered.find_map(|it| it.trim().strip_prefix(TOKEN_PROTOCOL))?;
    let decoded = URL_SAFE_NO_PAD.decode(encoded).unwrap_or_default();
    Some(String::from_utf8(decoded).unwrap_or_default())
}

pub(crate) fn verify_token(text: &str, state: &State) -> Result<AccountToken, Status> {
    let token = state.token_key();
    let token = token.and_then(|key| AccountToken::verify(text, key));
    token.ok_or_else(|| unauthorized("invalid bearer token"))
}

fn check_lasting_token(
    token: &AccountToken,
    state: &State,
    rbac: &Rbac,
) -> Result<(), &'static str> {
    let Some(uid) = &token.secret_uid else {
        return Ok(());
    };
    let secret = state
        .document_by_uid(uid)
        .filter(|secret| !secret.content.deleting);
    let account = secret.and_then(|secret| secret.content.token_account(&secret.key));
    if account.as_ref() != Some(&token.account) {
        return Err("the token's Secret was deleted, or names another account");
    }
    let Some(client) = token.client.and_then(|id| state.client(id)) else {
        return Ok(());
    };
    Identity::of_client(client.clone())
        .require_account(rbac, &token.namespace, &token.account)
        .map_err(|_| "the account now has rights that the client who read this token lacks")
}

fn check_token(token: &AccountToken, state: &State, now: Timestamp) -> Result<(), &'static str> {
    if token.expires_at.is_some_and(|at| at <= now) {
        return Err("the token has expired");
    }
    let is_alive = |id| state.task(id).is_some_and(|task| !task.has_ended());
    if !token.task.is_none_or(is_alive) {
        return Err("the token's pod has ended");
    }
    let is_valid = |id| {
        state
            .client(id)
            .is_some_and(|client| client.expires_at > now)
    };
    if !token.client.is_none_or(is_valid) {
        return Err("the client that requested the token was removed or has expired");
    }
    match state.account_uid(&token.namespace, &token.account) {
        Some(uid) if token.account_uid.is_empty() || token.account_uid == uid => Ok(()),
        _ => Err("the token's service account does not exist"),
    }
}
