//! Pulls images from registries with the credentials of the service or the cluster.

mod pull_error;
mod throttling;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarmr_io::credential;
use swarmr_io::registry::Failure;
use swarmr_runtime::{PullPolicy, Runtime, RuntimeError};
use swarmr_spec::image;
use swarmr_spec::secret::SecretPayload;
use swarmr_state::objects::registry::Credential;
use tokio::sync::Mutex;
use tokio::time::Instant;

use self::pull_error::with_advice;
use super::Images;

/// How long a credential helper's result is cached. Cloud providers issue passwords that last for
/// hours.
const CREDENTIAL_TTL: Duration = Duration::from_secs(300);

/// This node's credentials for a registry, in the order in which they are tried.
#[derive(Debug, Clone)]
pub(crate) struct Login(pub(super) Vec<LoginSource>);

#[derive(Debug, Clone)]
pub(crate) enum LoginSource {
    /// Docker's `AuthConfig`, as JSON.
    Known(SecretPayload),
    /// The credentials come from `docker-credential-NAME`.
    Helper {
        name: String,
        credential_cache: Arc<CredentialCache>,
    },
}

/// A cache of credential helper results, by helper name and registry.
///
/// Calls are serialized per entry, so that many tasks starting together run the helper once, and a
/// hung helper blocks only its own registry.
#[derive(Debug, Default)]
pub(crate) struct CredentialCache(Mutex<BTreeMap<(String, String), CacheEntry>>);

/// A cache entry, locked while its helper runs.
type CacheEntry = Arc<Mutex<Option<CachedCredential>>>;

#[derive(Debug, Clone)]
struct CachedCredential {
    at: Instant,
    auth: Option<SecretPayload>,
}

/// Pulls an image according to `policy`, and adds advice and any retry delay to the error.
pub(crate) async fn pull(
    runtime: &dyn Runtime,
    reference: &str,
    policy: PullPolicy,
    login: Option<&Login>,
) -> Result<(), RuntimeError> {
    let pull = |auth: Option<SecretPayload>| async move {
        runtime.pull(reference, policy, auth.as_ref()).await
    };
    let pulled = with_login(reference, login, pull).await;
    let Err(error) = pulled else { return Ok(()) };
    let error = throttling::with_retry_after(reference, error).await;
    Err(with_advice(reference, error))
}

impl Images {
    /// Returns whether the registry serves an image with one of these credentials, or with none.
    pub(crate) async fn may_pull(&self, reference: &str, credentials: Vec<Credential>) -> bool {
        let sources = credentials.into_iter().map(|credential| match credential {
            Credential::Login { auth, .. } => LoginSource::Known(auth),
            Credential::Helper(name) => LoginSource::Helper {
                name,
                credential_cache: Arc::default(),
            },
        });
        let login = Login(sources.collect());
        let engine = &self.engine;
        let lookup = |auth: Option<SecretPayload>| async move {
            engine.find_in_registry(reference, auth.as_ref()).await
        };
        with_login(reference, Some(&login), lookup).await.is_ok()
    }
}

/// Runs a request to the registry of `reference` with each of the credentials until one is not denied, and
/// at last with none, because an expired token is refused even for a public image.
pub(crate) async fn with_login<F: Future<Output = Result<(), RuntimeError>>>(
    reference: &str,
    login: Option<&Login>,
    request: impl Fn(Option<SecretPayload>) -> F,
) -> Result<(), RuntimeError> {
    let mut denial = None;
    for source in login.map_or(&[][..], |login| login.0.as_slice()) {
        match with_source(reference, source, &request).await {
            Err(error) if Failure::of(&error.to_string()) == Failure::Denied => {
                denial = Some(error);
            }
            result => return result,
        }
    }
    request(None).await.map_err(|error| denial.unwrap_or(error))
}

async fn with_source<F: Future<Output = Result<(), RuntimeError>>>(
    reference: &str,
    source: &LoginSource,
    request: &impl Fn(Option<SecretPayload>) -> F,
) -> Result<(), RuntimeError> {
    let (name, credential_cache) = match source {
        LoginSource::Known(auth) => return request(Some(auth.clone())).await,
        LoginSource::Helper {
            name,
            credential_cache,
        } => (name, credential_cache),
    };
    let began = Instant::now();
    let registry = image::registry(reference);
    let cached = credential_cache.get_or_fetch(name, registry, None).await?;
    match request(cached.auth).await {
        // The cached password may have been rotated since.
        Err(RuntimeError::NoSuchImage(_) | RuntimeError::Refused(_)) if cached.at < began => {
            request(
                credential_cache
                    .get_or_fetch(name, registry, Some(cached.at))
                    .await?
                    .auth,
            )
            .await
        }
        result => result,
    }
}

impl CredentialCache {
    /// Returns the cached credentials if they have not expired, and otherwise runs the helper.
    /// `refused` is the fetch time of credentials that the registry rejected; only newer ones are
    /// returned.
    async fn get_or_fetch(
        &self,
        helper: &str,
        registry: &str,
        refused: Option<Instant>,
    ) -> Result<CachedCredential, RuntimeError> {
        let failed = |why: String| {
            RuntimeError::Refused(format!(
                "cannot get credentials for {registry} from docker-credential-{helper} on this node: {why}"
            ))
        };
        let key = (helper.to_owned(), registry.to_owned());
        let known = self.0.lock().await.entry(key).or_default().clone();
        let mut known = known.lock().await;
        if let Some(cached) = &*known
            && cached.at.elapsed() < CREDENTIAL_TTL
            && refused.is_none_or(|refused| cached.at > refused)
        {
            return Ok(cached.clone());
        }
        let response = credential::ask_helper(helper, credential::server(registry)).await;
        let login = response.map_err(|error| failed(error.to_string()))?;
        let auth = login.map(|login| login.to_json()).transpose();
        let cached = CachedCredential {
            at: Instant::now(),
            auth: auth
                .map_err(|error| failed(error.to_string()))?
                .map(SecretPayload::new),
        };
        *known = Some(cached.clone());
        Ok(cached)
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn a_denial_leads_to_the_next_login_and_then_to_none() {
        let sources = ["expired", "cluster"].map(|it| LoginSource::Known(SecretPayload::new(it)));
        let login = Login(sources.into());
        let denied = Err(RuntimeError::Refused("unauthorized".to_owned()));
        for (valid, is_pulled) in [
            (Some("cluster"), true),
            (None, true),
            (Some("other"), false),
        ] {
            let request = |auth: Option<SecretPayload>| {
                let is_valid = auth == valid.map(SecretPayload::new);
                ready(if is_valid { Ok(()) } else { denied.clone() })
            };
            let result = with_login("a.b/web:1", Some(&login), request).await;
            assert_eq!(result.is_ok(), is_pulled, "{valid:?}");
        }
    }
}
