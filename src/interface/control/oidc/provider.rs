//! The requests to the provider, and the verification of its answers.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use openidconnect::core::{
    CoreAuthDisplay, CoreAuthPrompt, CoreAuthenticationFlow, CoreClientAuthMethod,
    CoreErrorResponseType, CoreGenderClaim, CoreJsonWebKey, CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm, CoreProviderMetadata, CoreRevocableToken, CoreRevocationErrorResponse,
    CoreTokenIntrospectionResponse, CoreTokenType,
};
use openidconnect::{
    AdditionalClaims, AsyncHttpClient, AuthType, AuthorizationCode, ClientId, ClientSecret,
    CsrfToken, EmptyExtraTokenFields, EndpointMaybeSet, EndpointNotSet, EndpointSet, HttpRequest,
    HttpResponse, IdTokenFields, IssuerUrl, Nonce, NonceVerifier, OAuth2TokenResponse as _,
    PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RefreshToken, RequestTokenError, Scope,
    StandardErrorResponse, StandardTokenResponse, SubjectIdentifier, UserInfoClaims,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use swarmr_api_types::uri::encode;
use swarmr_net::error_chain;
use swarmr_spec::oidc::{OidcSpec, is_private_channel};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::objects::oidc::{Confirmation, OidcProvider};

use super::{OidcError, VALIDITY_MAX, VALIDITY_MIN};

/// Deadline for each request.
const DEADLINE: Duration = Duration::from_secs(10);
const NAME_BYTES_MAX: usize = 255;
const REFRESH_TOKEN_BYTES_MAX: usize = 16 << 10;

/// The claims that the standard does not define, among them the groups.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct OtherClaims(BTreeMap<String, Value>);

impl AdditionalClaims for OtherClaims {}

type Tokens = StandardTokenResponse<
    IdTokenFields<
        OtherClaims,
        EmptyExtraTokenFields,
        CoreGenderClaim,
        CoreJweContentEncryptionAlgorithm,
        CoreJwsSigningAlgorithm,
    >,
    CoreTokenType,
>;
type ErrorResponse = StandardErrorResponse<CoreErrorResponseType>;
type Client = openidconnect::Client<
    OtherClaims,
    CoreAuthDisplay,
    CoreGenderClaim,
    CoreJweContentEncryptionAlgorithm,
    CoreJsonWebKey,
    CoreAuthPrompt,
    ErrorResponse,
    Tokens,
    CoreTokenIntrospectionResponse,
    CoreRevocableToken,
    CoreRevocationErrorResponse,
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

struct Http;

impl<'c> AsyncHttpClient<'c> for Http {
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<HttpResponse>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            // The discovery document names the other endpoints.
            let url = request.uri().to_string();
            if !is_private_channel(&url) {
                return Err(io::Error::other(format!("{url} does not use HTTPS")));
            }
            let response = swarmr_io::http::exchange(request.map(Bytes::from), None, DEADLINE);
            Ok(response.await?.map(Vec::from))
        })
    }
}

/// One attempt to sign in. The state, the nonce and the PKCE verifier derive from a secret that only
/// the browser keeps, so any manager can finish it, and a stranger's attempts take no memory.
pub struct Attempt {
    pub secret: String,
    pub redirect_uri: String,
}

impl std::fmt::Debug for Attempt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Attempt").finish_non_exhaustive()
    }
}

impl Attempt {
    /// Returns whether the provider's redirect belongs to this attempt.
    pub fn has_state(&self, state: &str) -> bool {
        Sha256::digest(state) == Sha256::digest(self.derive("state"))
    }

    fn derive(&self, purpose: &str) -> String {
        hex::encode(Sha256::digest(format!("{purpose} {}", self.secret)))
    }

    fn verifier(&self) -> PkceCodeVerifier {
        PkceCodeVerifier::new(self.derive("verifier"))
    }

    fn redirect_url(&self) -> Result<RedirectUrl, OidcError> {
        RedirectUrl::new(self.redirect_uri.clone()).map_err(unavailable)
    }
}

/// What the provider says about a person.
#[derive(Debug)]
pub(super) struct Person {
    pub(super) subject: String,
    pub(super) name: String,
    pub(super) confirmation: Confirmation,
}

/// A provider whose endpoints and keys have just been read.
pub(super) struct Discovered {
    client: Client,
    scopes: Vec<Scope>,
    spec: OidcSpec,
}

/// Checks that a provider answers under the issuer's name.
pub async fn check(spec: &OidcSpec) -> Result<(), OidcError> {
    metadata(spec).await.map(drop)
}

async fn metadata(spec: &OidcSpec) -> Result<CoreProviderMetadata, OidcError> {
    let issuer = IssuerUrl::new(spec.issuer.clone()).map_err(unavailable)?;
    let discovered = CoreProviderMetadata::discover_async(issuer, &Http);
    discovered.await.map_err(unavailable)
}

impl Discovered {
    pub(super) async fn new(provider: &OidcProvider) -> Result<Self, OidcError> {
        let spec = provider.spec.clone();
        let metadata = metadata(&spec).await?;
        // Some providers refuse a request with a scope that they do not know.
        let scopes = ["email", "profile", "groups", "offline_access"];
        let mut scopes = Vec::from(scopes.map(|it| Scope::new(it.to_owned())));
        if let Some(supported) = metadata.scopes_supported() {
            scopes.retain(|scope| supported.contains(scope));
        }
        let methods = metadata.token_endpoint_auth_methods_supported();
        let takes_basic =
            methods.is_none_or(|it| it.contains(&CoreClientAuthMethod::ClientSecretBasic));
        let auth_type = if takes_basic {
            AuthType::BasicAuth
        } else {
            AuthType::RequestBody
        };
        let id = ClientId::new(spec.client_id.clone());
        let secret = provider.client_secret.as_ref().map(text);
        let client = Client::from_provider_metadata(metadata, id, secret.map(ClientSecret::new));
        Ok(Self {
            client: client.set_auth_type(auth_type),
            scopes,
            spec,
        })
    }

    /// Returns the provider's page for an attempt.
    pub(super) fn authorization_url(
        &self,
        attempt: &Attempt,
        asks_consent: bool,
    ) -> Result<String, OidcError> {
        let state = CsrfToken::new(attempt.derive("state"));
        let nonce = Nonce::new(attempt.derive("nonce"));
        let challenge = PkceCodeChallenge::from_code_verifier_sha256(&attempt.verifier());
        let flow = CoreAuthenticationFlow::AuthorizationCode;
        let mut request = self
            .client
            .authorize_url(flow, move || state, move || nonce)
            .add_scopes(self.scopes.clone())
            .set_pkce_challenge(challenge)
            .set_redirect_uri(Cow::Owned(attempt.redirect_url()?));
        if asks_consent {
            request = request.add_prompt(CoreAuthPrompt::Consent);
        }
        Ok(request.url().0.to_string())
    }

    /// Redeems the code of an attempt for the person and a refresh token.
    pub(super) async fn redeem(
        &self,
        attempt: &Attempt,
        code: &str,
        now: Timestamp,
    ) -> Result<(Person, SecretPayload), OidcError> {
        let code = AuthorizationCode::new(code.to_owned());
        let request = self.client.exchange_code(code).map_err(unavailable)?;
        let request = request
            .set_pkce_verifier(attempt.verifier())
            .set_redirect_uri(Cow::Owned(attempt.redirect_url()?));
        let tokens = request.request_async(&Http).await.map_err(token_error)?;
        let claims = self.verified_claims(&tokens, &Nonce::new(attempt.derive("nonce")))?;
        let subject = claims["sub"].as_str().map(str::to_owned);
        let subject = subject.filter(|it| (1..=NAME_BYTES_MAX).contains(&it.len()));
        let subject = subject.ok_or_else(|| invalid("it is missing, or has no usable subject"))?;
        let person = self.describe(&tokens, claims, subject, now).await?;
        let token = refresh_token(&tokens).ok_or(OidcError::NoRefreshToken)?;
        Ok((person, token))
    }

    /// Asks about a person again, and replaces `token` if the provider does, even on failure.
    pub(super) async fn refresh(
        &self,
        token: &mut SecretPayload,
        subject: &str,
        now: Timestamp,
    ) -> Result<Person, OidcError> {
        let current = RefreshToken::new(text(token));
        let request = self.client.exchange_refresh_token(&current);
        let request = request.map_err(unavailable)?;
        let tokens = request.request_async(&Http).await.map_err(token_error)?;
        if let Some(next) = refresh_token(&tokens) {
            *token = next;
        }
        // No browser is involved, so the token need not repeat the nonce.
        let claims = self.verified_claims(&tokens, |_: Option<&Nonce>| Ok(()))?;
        if claims["sub"].as_str().is_some_and(|it| it != subject) {
            return Err(invalid("it names another person"));
        }
        self.describe(&tokens, claims, subject.to_owned(), now)
            .await
    }

    /// Returns the claims of the ID token, or null if there is none.
    fn verified_claims(
        &self,
        tokens: &Tokens,
        nonce: impl NonceVerifier,
    ) -> Result<Value, OidcError> {
        let Some(token) = tokens.extra_fields().id_token() else {
            return Ok(Value::Null);
        };
        let claims = token.claims(&self.client.id_token_verifier(), nonce);
        let claims = claims.map_err(|error| invalid(&error_chain(&error)))?;
        serde_json::to_value(claims).map_err(unavailable)
    }

    /// Reads the groups and the name from the ID token's claims or, if they lack the groups, from
    /// the UserInfo endpoint.
    async fn describe(
        &self,
        tokens: &Tokens,
        mut claims: Value,
        subject: String,
        now: Timestamp,
    ) -> Result<Person, OidcError> {
        let claim = self.spec.groups_claim.as_str();
        let mut name = name_in(&claims);
        if claims[claim].is_null() && self.client.user_info_url().is_some() {
            let expected = Some(SubjectIdentifier::new(subject.clone()));
            let request = self
                .client
                .user_info(tokens.access_token().clone(), expected);
            let request = request.map_err(unavailable)?;
            let info: UserInfoClaims<OtherClaims, CoreGenderClaim> =
                request.request_async(&Http).await.map_err(unavailable)?;
            claims = serde_json::to_value(info).map_err(unavailable)?;
            name = name.max(name_in(&claims));
        }
        let listed = match &claims[claim] {
            Value::Array(groups) => groups.as_slice(),
            one => std::slice::from_ref(one),
        };
        let groups = self.spec.groups.iter().map(|it| it.group.clone());
        let groups =
            groups.filter(|group| listed.iter().any(|it| it.as_str() == Some(group.as_str())));
        let lifetime = tokens
            .expires_in()
            .and_then(|it| it.as_nanos().try_into().ok());
        let validity = lifetime
            .map_or(VALIDITY_MAX, Nanos)
            .clamp(VALIDITY_MIN, VALIDITY_MAX);
        let name = match name {
            Name::Verified(address) => address,
            Name::Claimed(name) => format!("{name}#{}", encode(&subject)),
            Name::Unknown => format!("#{}", encode(&subject)),
        };
        Ok(Person {
            name,
            subject,
            confirmation: Confirmation {
                groups: groups.collect(),
                renew_at: now + Nanos(validity.0 / 3),
                valid_until: now + validity,
            },
        })
    }
}

/// What the claims call a person, the most reliable last. Many providers let people choose their user
/// name and an unverified address, so these never appear without the subject.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Name {
    Unknown,
    Claimed(String),
    Verified(String),
}

fn name_in(claims: &Value) -> Name {
    let word = |claim: &str| {
        let text = claims[claim].as_str()?;
        let is_word = (1..=NAME_BYTES_MAX).contains(&text.len()) && !text.contains(is_unfit);
        is_word.then(|| text.to_owned())
    };
    match word("email") {
        Some(address) if claims["email_verified"] == true => Name::Verified(address),
        address => word("preferred_username")
            .or(address)
            .map_or(Name::Unknown, Name::Claimed),
    }
}

/// A name is one word in the audit log, in which `#` begins the subject.
fn is_unfit(character: char) -> bool {
    character.is_control() || character.is_whitespace() || character == '#'
}

fn refresh_token(tokens: &Tokens) -> Option<SecretPayload> {
    let token = tokens.refresh_token()?.secret();
    (token.len() <= REFRESH_TOKEN_BYTES_MAX).then(|| SecretPayload::new(token.clone()))
}

fn text(secret: &SecretPayload) -> String {
    String::from_utf8_lossy(secret.expose()).into_owned()
}

/// Only `invalid_grant` is a verdict on the person. Other errors concern the client or the provider.
fn token_error(error: RequestTokenError<io::Error, ErrorResponse>) -> OidcError {
    match error {
        RequestTokenError::ServerResponse(response)
            if *response.error() == CoreErrorResponseType::InvalidGrant =>
        {
            OidcError::Refused(response.error().to_string())
        }
        // A description could quote a token, and viewers read these errors in the status.
        RequestTokenError::ServerResponse(response) => {
            OidcError::Unavailable(format!("its token endpoint answered {}", response.error()))
        }
        // The parser's error could quote a token.
        RequestTokenError::Parse(..) => {
            OidcError::Unavailable("its token endpoint sent a malformed response".to_owned())
        }
        error => unavailable(error),
    }
}

fn unavailable(error: impl Error) -> OidcError {
    OidcError::Unavailable(error_chain(&error))
}

fn invalid(why: &str) -> OidcError {
    OidcError::InvalidToken(why.to_owned())
}
