//! Pulling images from their registries, with the login that a service or the cluster has there.

mod refusal;
mod throttling;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use self::refusal::explained;
use super::runtime::{PullPolicy, Runtime, RuntimeError};
use crate::credential;
use crate::spec::image;
use crate::spec::secret::SecretPayload;

/// What a helper said counts for so long: clouds give passwords that last for hours.
const FRESH: Duration = Duration::from_secs(300);

/// How this node logs in where an image comes from.
#[derive(Debug, Clone)]
pub(super) enum Login {
    /// Docker's `AuthConfig`, as JSON.
    Known(SecretPayload),
    /// `docker-credential-NAME` knows it.
    Helper { name: String, keyring: Arc<Keyring> },
}

/// What helpers have said lately, by their name and the registry. Of each registry one is asked at a time,
/// so that many tasks that start at once ask once; a helper that hangs holds up only its own registry.
#[derive(Debug, Default)]
pub(super) struct Keyring(Mutex<BTreeMap<(String, String), Answer>>);

/// Held while its helper is asked.
type Answer = Arc<Mutex<Option<Said>>>;

#[derive(Debug, Clone)]
struct Said {
    at: Instant,
    auth: Option<SecretPayload>,
}

/// Makes an image available.
pub(super) async fn pull(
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
    Err(explained(reference, error))
}

/// Runs a request to the registry of `reference` with the credentials that `login` stands for.
pub(super) async fn with_login<F: Future<Output = Result<(), RuntimeError>>>(
    reference: &str,
    login: Option<&Login>,
    request: impl Fn(Option<SecretPayload>) -> F,
) -> Result<(), RuntimeError> {
    let (name, keyring) = match login {
        None => return request(None).await,
        Some(Login::Known(auth)) => return request(Some(auth.clone())).await,
        Some(Login::Helper { name, keyring }) => (name, keyring),
    };
    let began = Instant::now();
    let registry = image::registry(reference);
    let said = keyring.ask(name, registry, None).await?;
    match request(said.auth).await {
        // The password may have been replaced since.
        Err(RuntimeError::NoSuchImage(_) | RuntimeError::Refused(_)) if said.at < began => {
            request(keyring.ask(name, registry, Some(said.at)).await?.auth).await
        }
        result => result,
    }
}

impl Keyring {
    /// What the helper says now, or has said lately but after `refused`.
    async fn ask(
        &self,
        helper: &str,
        registry: &str,
        refused: Option<Instant>,
    ) -> Result<Said, RuntimeError> {
        let failed = |why: String| {
            RuntimeError::Refused(format!(
                "docker-credential-{helper} of this node gives no login at {registry}: {why}"
            ))
        };
        let key = (helper.to_owned(), registry.to_owned());
        let known = self.0.lock().await.entry(key).or_default().clone();
        let mut known = known.lock().await;
        if let Some(said) = &*known
            && said.at.elapsed() < FRESH
            && refused.is_none_or(|refused| said.at > refused)
        {
            return Ok(said.clone());
        }
        let answer = credential::ask_helper(helper, credential::server(registry)).await;
        let login = answer.map_err(|error| failed(error.to_string()))?;
        let auth = login.map(|login| login.to_json()).transpose();
        let said = Said {
            at: Instant::now(),
            auth: auth
                .map_err(|error| failed(error.to_string()))?
                .map(SecretPayload::new),
        };
        *known = Some(said.clone());
        Ok(said)
    }
}
