//! Queries to an image's registry, through the local engine, with the best login available.

use std::cmp::Reverse;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use hyper::header::{HeaderMap, HeaderValue};
use hyper::{Method, StatusCode};
use serde_json::Value;
use swarmr_api_types::uri::encode;
use swarmr_http_server::error::ApiError;
use swarmr_io::credential;
use swarmr_io::registry::{DOCKER_HUB, Failure, digest_on_hub};
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Digest, build, image};
use swarmr_state::objects::registry::Credential;
use tokio::time::timeout;

use super::REGISTRY_AUTH;
use super::resolve::digest_in;
use crate::context::Api;
use crate::handlers::services;

/// Deadline for a query whose result decides which image runs, including all logins that are tried.
pub(crate) const DEADLINE: Duration = Duration::from_secs(45);

/// The repository of one image name.
pub(crate) struct Repository<'a> {
    api: &'a Api,
    pub(crate) name: String,
    /// The host of the repository's registry.
    pub(crate) host: String,
    /// The credentials, in the order in which they are tried.
    logins: Vec<LoginSource>,
}

#[derive(PartialEq)]
enum LoginSource {
    Anonymous,
    /// Docker's `AuthConfig`, as JSON.
    Stored(SecretPayload),
    Helper(String),
}

impl LoginSource {
    fn basic_auth(&self) -> Option<String> {
        let Self::Stored(auth) = self else {
            return None;
        };
        let auth: Value = serde_json::from_slice(auth.expose()).ok()?;
        let username = auth.get("username")?.as_str()?;
        let password = auth.get("password")?.as_str()?;
        Some(STANDARD.encode(format!("{username}:{password}")))
    }
}

impl<'a> Repository<'a> {
    /// Collects the credentials to try: first the client's, then those that the nodes would pull
    /// with. These are the login of a service that runs an image of this repository, and the
    /// cluster's login for the registry.
    pub(crate) fn new(api: &'a Api, headers: &HeaderMap, reference: &str) -> Self {
        let name = image::repository(reference);
        let host = image::registry(reference);
        let sent = services::login(headers, reference).map(|login| login.auth);
        let mut logins = Vec::from_iter(sent.map(LoginSource::Stored));
        // Only operators and admins may use the stored logins. Unlike viewers, they can already
        // make the cluster pull any image with them.
        if api.caller.role() >= ClientRole::Operator {
            let state = api.local_state();
            let stored = state
                .services()
                .filter_map(|service| Some((service, service.logins.get(host)?)))
                .filter(|(service, _)| {
                    let role = api.caller.role_in(state.namespace_of(service.name()));
                    let mut images = service.spec.images();
                    role >= Some(ClientRole::Operator)
                        && images.any(|used| image::repository(used) == name)
                })
                .min_by_key(|(service, _)| Reverse(service.meta.version));
            logins.extend(stored.map(|(_, auth)| LoginSource::Stored(auth.clone())));
            let cluster = state.registries().find(|registry| registry.name == host);
            logins.extend(cluster.map(|registry| match &registry.credential {
                Credential::Login { auth, .. } => LoginSource::Stored(auth.clone()),
                Credential::Helper(helper) => LoginSource::Helper(helper.clone()),
            }));
            logins.dedup();
        }
        // An expired token is refused even for a public image.
        logins.push(LoginSource::Anonymous);
        Self {
            api,
            name,
            host: host.to_owned(),
            logins,
        }
    }

    /// Fetches the registry's description of an image reference, as Docker's `DistributionInspect`.
    pub(crate) async fn inspect(
        &self,
        reference: &str,
        limit: Duration,
    ) -> Result<Value, ApiError> {
        if build::is_internal(reference) {
            return Err(ApiError::new(
                StatusCode::NOT_FOUND,
                format!(
                    "no registry has image {reference}: build it with \"swarmr build\" if no node has it"
                ),
            ));
        }
        let response = timeout(limit, self.describe(reference)).await;
        response.unwrap_or_else(|_| Err(self.silence(limit)))
    }

    /// Returns the error for a registry that has not answered within `limit`.
    pub(super) fn silence(&self, limit: Duration) -> ApiError {
        ApiError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            format!(
                "registry {} did not respond within {} s",
                self.host,
                limit.as_secs()
            ),
        )
    }

    async fn describe(&self, reference: &str) -> Result<Value, ApiError> {
        if self.host != DOCKER_HUB {
            return self.try_logins(reference).await;
        }
        if let Some(known) = self.api.image_descriptions.get(reference) {
            let basic_auth = self.logins.first().and_then(LoginSource::basic_auth);
            let current = digest_on_hub(reference, basic_auth.as_deref()).await;
            if current.is_some_and(|it| digest_in(&known) == Some(it.to_string().as_str())) {
                return Ok(known);
            }
        }
        let description = self.try_logins(reference).await?;
        self.api.image_descriptions.keep(reference, &description);
        Ok(description)
    }

    /// Whether the registry confirms that the repository has this manifest.
    pub(crate) async fn has_manifest(&self, digest: Digest) -> bool {
        let reference = format!("{}@{digest}", self.name);
        self.inspect(&reference, DEADLINE).await.is_ok()
    }

    async fn try_logins(&self, reference: &str) -> Result<Value, ApiError> {
        let segments: Vec<String> = reference.split('/').map(path_segment).collect();
        let path = format!("/distribution/{}/json", segments.join("/"));
        let mut denial = None;
        for login in &self.logins {
            match self.query(&path, login).await {
                Err(error) if failure(&error) == Failure::Denied => {
                    denial = denial.or(Some(error));
                }
                // Some registries hide their private repositories from anonymous clients.
                Err(error)
                    if failure(&error) == Failure::UnknownName
                        && *login == LoginSource::Anonymous =>
                {
                    return Err(denial.unwrap_or(error));
                }
                result => return result,
            }
        }
        Err(denial.unwrap_or_else(ApiError::page_not_found))
    }

    async fn query(&self, path: &str, login: &LoginSource) -> Result<Value, ApiError> {
        let auth = match login {
            LoginSource::Anonymous => None,
            LoginSource::Stored(auth) => Some(URL_SAFE.encode(auth.expose())),
            LoginSource::Helper(helper) => self.run_helper(helper).await?,
        };
        let mut headers = HeaderMap::new();
        if let Some(mut value) = auth.and_then(|auth| HeaderValue::try_from(auth).ok()) {
            value.set_sensitive(true);
            headers.insert(REGISTRY_AUTH, value);
        }
        // This timeout is deliberately longer than the one in `inspect`, whose error message names
        // the registry.
        let query = self
            .api
            .engine
            .ask(Method::GET, path, headers, 2 * DEADLINE);
        match query.await? {
            (status, value) if status.is_success() => Ok(value),
            (status, value) => Err(swarmr_http_server::error::engine_message(status, &value)),
        }
    }

    async fn run_helper(&self, helper: &str) -> Result<Option<String>, ApiError> {
        let login = credential::ask_helper(helper, credential::server(&self.host)).await;
        let login = login.and_then(|login| Ok(login.map(|it| it.to_json()).transpose()?));
        let login = login.map_err(|error| {
            ApiError::new(
                StatusCode::SERVICE_UNAVAILABLE,
                format!("docker-credential-{helper} failed on this manager: {error}"),
            )
        })?;
        Ok(login.map(|json| URL_SAFE.encode(json)))
    }
}

pub(super) fn failure(error: &ApiError) -> Failure {
    match (error.status, Failure::of(&error.body.message)) {
        (StatusCode::TOO_MANY_REQUESTS, _) => Failure::Busy,
        (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) | (_, Failure::Denied) => {
            Failure::Denied
        }
        (StatusCode::NOT_FOUND, _) => Failure::UnknownName,
        (_, failure) => failure,
    }
}

fn path_segment(text: &str) -> String {
    encode(text).replace("%3A", ":").replace("%40", "@")
}
