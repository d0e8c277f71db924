//! Hashes and verifies passwords with Argon2id, off the async threads.

use std::time::Duration;

use argon2::{
    Algorithm, Argon2, Params, PasswordHasher as _, PasswordVerifier as _, Version, password_hash,
};
use hyper::StatusCode;
use swarmr_spec::secret::SecretPayload;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::error::ApiError;

/// The parameters that OWASP recommends. A stored hash names its own, so they can be raised.
const MEMORY_KIB: u32 = 19 * 1024;
const ITERATIONS: u32 = 2;
const LANES: u32 = 1;

/// Bounds the CPU time and memory that sign-in attempts can take from the rest of the daemon.
static SLOTS: Semaphore = Semaphore::const_new(2);
/// Deadline for getting a slot. The connection limits bound the number of waiting requests.
const QUEUE_DEADLINE: Duration = Duration::from_secs(10);

/// Returns the hash as a PHC string.
pub async fn hash(password: String) -> Result<SecretPayload, ApiError> {
    let hashed = in_slot(move || hash_now(&password)).await?;
    hashed.map(SecretPayload::new).map_err(failed)
}

/// Returns whether the password matches. Without a hash it does not, but the work is the same, so
/// that the response time does not reveal whether a user exists.
pub async fn verify(password: String, hash: Option<SecretPayload>) -> Result<bool, ApiError> {
    let verified = in_slot(move || {
        let Some(hash) = hash else {
            return hash_now(&password).map(|_| false);
        };
        let text = String::from_utf8_lossy(hash.expose());
        match hasher()?.verify_password(password.as_bytes(), &*text) {
            Err(password_hash::Error::PasswordInvalid) => Ok(false),
            verified => verified.map(|()| true),
        }
    });
    verified.await?.map_err(failed)
}

fn hasher() -> password_hash::Result<Argon2<'static>> {
    let params = Params::new(MEMORY_KIB, ITERATIONS, LANES, None)?;
    Ok(Argon2::new(Algorithm::Argon2id, Version::V0x13, params))
}

fn hash_now(password: &str) -> password_hash::Result<String> {
    let salt = rand::random::<[u8; 16]>();
    let hash = hasher()?.hash_password_with_salt(password.as_bytes(), &salt)?;
    Ok(hash.to_string())
}

async fn in_slot<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    let Ok(Ok(slot)) = timeout(QUEUE_DEADLINE, SLOTS.acquire()).await else {
        return Err(ApiError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "this manager is busy checking other passwords: try again in a moment",
        ));
    };
    // The thread holds the slot, because it keeps running if the client disconnects.
    let done = spawn_blocking(move || {
        let _slot = slot;
        work()
    });
    done.await.map_err(failed)
}

fn failed(error: impl std::fmt::Display) -> ApiError {
    let why = format!("cannot hash the password: {error}");
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn hash_is_salted_argon2id_and_matches_only_its_password() {
        let password = || "correct horse".to_owned();
        let stored = hash(password()).await.unwrap();
        let prefix = b"$argon2id$v=19$m=19456,t=2,p=1$";
        assert!(stored.expose().starts_with(prefix));
        assert_ne!(stored, hash(password()).await.unwrap());
        assert_eq!(verify(password(), Some(stored.clone())).await, Ok(true));
        assert_eq!(verify(password() + " ", Some(stored)).await, Ok(false));
        assert_eq!(verify(password(), None).await, Ok(false));
    }
}
