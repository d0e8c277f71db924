//! Starts the sessions of browsers and of the CLI.

use std::net::IpAddr;
use std::sync::Arc;

use swarmr_api_types::oidc::OidcLogin;
use swarmr_net::identity::Ca;
use swarmr_spec::ClientId;
use swarmr_state::command::OidcChange;
use swarmr_state::objects::oidc::{OidcProvider, OidcSession};

use super::provider::{Attempt, Discovered};
use super::{OidcError, SESSION_LIFETIME};
use crate::clients::{all_addresses, system_time};
use crate::request::RequestContext;

/// A browser's return from the provider. Its state must have been checked.
#[derive(Debug)]
pub struct Callback {
    pub attempt: Attempt,
    pub code: String,
    pub from: IpAddr,
}

/// Returns the URL of the provider's page for an attempt.
pub async fn begin(
    context: &RequestContext,
    attempt: &Attempt,
    asks_consent: bool,
) -> Result<String, OidcError> {
    let provider = provider(context)?;
    let discovered = Discovered::new(&provider).await?;
    discovered.authorization_url(attempt, asks_consent)
}

/// Starts the session with this ID.
pub async fn sign_in_browser(
    context: &RequestContext,
    callback: &Callback,
    id: String,
) -> Result<(), OidcError> {
    let (issuer, session) = identify(context, callback).await?;
    start(context, callback, issuer, OidcSession { id, ..session }).await
}

/// Starts a session with a certificate for a public key, which is a SubjectPublicKeyInfo in DER.
pub async fn sign_in_cli(
    context: &RequestContext,
    callback: &Callback,
    public_key: &[u8],
) -> Result<OidcLogin, OidcError> {
    let state = context.control.local_state();
    let cluster = state.cluster().filter(|it| it.spec.remote_api().is_some());
    let cluster = cluster.ok_or_else(|| {
        let why =
            "the remote API is off: an admin turns it on with \"swarmr update --api-port 2376\"";
        OidcError::Certificate(why.to_owned())
    })?;
    let (issuer, mut session) = identify(context, callback).await?;
    let validity = system_time(context.control.now())..system_time(session.expires_at);
    let (certificate, fingerprint) =
        Ca::from_pem(&cluster.authority.root_pem, &cluster.authority.key_pem)
            .map_err(|error| OidcError::Certificate(error.to_string()))?
            .certify_client(public_key, "oidc", &cluster.id.to_string(), validity)
            .map_err(|error| OidcError::Certificate(error.to_string()))?;
    let client = ClientId::of_certificate(&fingerprint);
    session.id = client.to_string();
    session.client = Some(client);
    let login = OidcLogin {
        name: session.name.clone(),
        role: session.role,
        namespaces: session.namespaces.clone(),
        expires_at: session.expires_at,
        addresses: all_addresses(&state, cluster),
        ca: cluster.authority.root_pem.clone(),
        certificate,
    };
    start(context, callback, issuer, session).await?;
    Ok(login)
}

fn provider(context: &RequestContext) -> Result<Arc<OidcProvider>, OidcError> {
    let state = context.control.local_state();
    state.oidc_provider().cloned().ok_or(OidcError::NoProvider)
}

/// Returns the issuer, and the person's session, which has no ID yet.
async fn identify(
    context: &RequestContext,
    callback: &Callback,
) -> Result<(String, OidcSession), OidcError> {
    let provider = provider(context)?;
    let discovered = Discovered::new(&provider).await?;
    let now = context.control.now();
    let redeemed = discovered.redeem(&callback.attempt, &callback.code, now);
    let (person, refresh_token) = redeemed.await?;
    let spec = &provider.spec;
    let Some((role, namespaces)) = spec.roles_of(&person.confirmation.groups) else {
        return Err(OidcError::NoRole {
            name: person.name,
            claim: spec.groups_claim.clone(),
        });
    };
    let session = OidcSession {
        id: String::new(),
        subject: person.subject,
        name: person.name,
        role,
        namespaces,
        client: None,
        refresh_token,
        confirmation: person.confirmation,
        expires_at: now + SESSION_LIFETIME,
    };
    Ok((spec.issuer.clone(), session))
}

async fn start(
    context: &RequestContext,
    callback: &Callback,
    issuer: String,
    session: OidcSession,
) -> Result<(), OidcError> {
    let person = (Arc::new(session.clone()), callback.from);
    let session = Box::new(session);
    let change = OidcChange::SignIn { issuer, session };
    Ok(context.change_oidc_session(person, change).await?)
}
