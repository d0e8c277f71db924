//! Basic authentication (RFC 7617) against htpasswd lines with bcrypt hashes.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::HeaderValue;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

use crate::limits::{MAX_BCRYPT_COST, MAX_PASSWORD_CHECKS, MAX_WAITING_PASSWORD_CHECKS};
use crate::refusal::Refusal;

/// Checks that a secret can be used for basic authentication. The error quotes nothing from it.
pub fn check_passwords(text: &str) -> Result<(), String> {
    if Passwords::parse(text)?.users.is_empty() {
        return Err("it has no users; create a line with `htpasswd -nB USER`".to_owned());
    }
    Ok(())
}

/// The default admits nobody.
#[derive(Default)]
pub(crate) struct Passwords {
    pub(crate) text: String,
    users: BTreeMap<Vec<u8>, User>,
}

struct User {
    hash: String,
    /// A digest of the password that was last accepted, because clients send it with every request.
    accepted: Mutex<Option<[u8; 32]>>,
}

impl Passwords {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut users = BTreeMap::new();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let entry = line.split_once(':').filter(|(name, _)| !name.is_empty());
            let entry = entry.and_then(|(name, hash)| Some((name, hash, bcrypt_cost(hash)?)));
            let Some((name, hash, cost)) = entry else {
                return Err(format!(
                    "line {number} is not USER:HASH with a bcrypt hash; create it with `htpasswd -nB USER`"
                ));
            };
            if cost > MAX_BCRYPT_COST {
                return Err(format!(
                    "line {number} has a bcrypt cost above {MAX_BCRYPT_COST}, which is too slow to verify; \
                     create it with `htpasswd -nB -C 10 USER`"
                ));
            }
            let user = User {
                hash: hash.to_owned(),
                accepted: Mutex::default(),
            };
            if users.insert(name.as_bytes().to_vec(), user).is_some() {
                return Err(format!(
                    "line {number} repeats the user of an earlier line; remove one of them"
                ));
            }
        }
        Ok(Self {
            text: text.to_owned(),
            users,
        })
    }
}

fn bcrypt_cost(hash: &str) -> Option<u32> {
    let versions = ["$2a$", "$2b$", "$2y$"];
    let rest = versions.iter().find_map(|start| hash.strip_prefix(start))?;
    let (cost, encoded) = rest.split_once('$')?;
    let is_encoded = |byte: u8| byte.is_ascii_alphanumeric() || b"./".contains(&byte);
    let is_valid = cost.len() == 2 && encoded.len() == 53 && encoded.bytes().all(is_encoded);
    cost.parse().ok().filter(|&cost| is_valid && cost >= 4)
}

/// The user name and the password in an `Authorization` header.
pub(crate) fn credentials(header: &HeaderValue) -> Option<(Vec<u8>, Vec<u8>)> {
    let (scheme, encoded) = header.to_str().ok()?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let mut name = STANDARD.decode(encoded.trim()).ok()?;
    let password = name.split_off(name.iter().position(|&byte| byte == b':')? + 1);
    name.pop();
    Some((name, password))
}

/// Runs bcrypt on a few blocking threads, so that wrong passwords cannot slow down other requests.
pub(crate) struct Verifier {
    running: Arc<Semaphore>,
    waiting: Semaphore,
}

impl Default for Verifier {
    fn default() -> Self {
        Self {
            running: Arc::new(Semaphore::new(MAX_PASSWORD_CHECKS)),
            waiting: Semaphore::new(MAX_WAITING_PASSWORD_CHECKS),
        }
    }
}

impl Verifier {
    pub(crate) async fn verify(
        &self,
        passwords: &Passwords,
        header: Option<&HeaderValue>,
    ) -> Result<(), Refusal> {
        let (name, password) = header.and_then(credentials).ok_or(Refusal::UNAUTHORIZED)?;
        let user = passwords.users.get(&name);
        // An unknown user takes as long as a known one, so that timing does not reveal the names.
        let any_user = user.or_else(|| passwords.users.values().next());
        let hash = &any_user.ok_or(Refusal::UNAUTHORIZED)?.hash;
        // Salted with the hash, which clients do not know, so comparing digests reveals nothing.
        let salted = Sha256::new().chain_update(hash).chain_update(&password);
        let digest: [u8; 32] = salted.finalize().into();
        let is_accepted = || user.is_some_and(|user| *user.accepted.lock() == Some(digest));
        if is_accepted() {
            return Ok(());
        }

        let busy = Refusal::TOO_MANY_PASSWORDS;
        let _waiting = self.waiting.try_acquire().map_err(|_| busy)?;
        let running = Arc::clone(&self.running).acquire_owned().await;
        let running = running.map_err(|_| busy)?;
        // A page's requests arrive together, and only the first needs bcrypt.
        if is_accepted() {
            return Ok(());
        }
        let hash = hash.clone();
        // The thread holds the permit, because it goes on if the client disconnects.
        let check = move || (bcrypt::verify(password, &hash).unwrap_or(false), running);
        match (user, tokio::task::spawn_blocking(check).await) {
            (Some(user), Ok((true, _running))) => {
                *user.accepted.lock() = Some(digest);
                Ok(())
            }
            _ => Err(Refusal::UNAUTHORIZED),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unusable_lines_are_named_without_quoting_them() {
        let hash = bcrypt::hash("x", 4).unwrap();
        assert_eq!(check_passwords(&format!("# c\n\nann:{hash}\r\n")), Ok(()));
        for (text, reason) in [
            (String::new(), "no users"),
            ("\nann:hunter2".to_owned(), "line 2 is not USER:HASH"),
            (format!(":{hash}"), "line 1 is not USER:HASH"),
            (format!("ann:{}", hash.replace("$04$", "$15$")), "above 14"),
            (format!("ann:{hash}\nann:{hash}"), "line 2 repeats"),
        ] {
            let error = check_passwords(&text).unwrap_err();
            assert!(error.contains(reason), "{error}");
            assert!(!error.contains("ann") && !error.contains("hunter2"));
        }
    }

    #[tokio::test]
    async fn an_accepted_password_does_not_queue_behind_others() {
        let text = format!("ann:{}", bcrypt::hash("a:b", 4).unwrap());
        let passwords = Passwords::parse(&text).unwrap();
        let verifier = Verifier::default();
        let verify = async |credentials: &str| {
            let header = format!("basic {}", STANDARD.encode(credentials));
            let header = header.parse().unwrap();
            verifier.verify(&passwords, Some(&header)).await
        };
        assert_eq!(verify("bob:a:b").await, Err(Refusal::UNAUTHORIZED));
        assert_eq!(verify("ann:a:b").await, Ok(()));
        verifier.waiting.forget_permits(MAX_WAITING_PASSWORD_CHECKS);
        assert_eq!(verify("ann:a:b").await, Ok(()));
        assert_eq!(verify("ann:a").await, Err(Refusal::TOO_MANY_PASSWORDS));
    }
}
