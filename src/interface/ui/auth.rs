//! Authentication for the web UI: by client certificate, or by a session cookie from a sign-in
//! link or a password.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use sha2::{Digest as _, Sha256};
use swarmr_api_types::format::short_id;
use swarmr_control::request::caller::Invitation;
use swarmr_http_server::{InProcessClient, UiRequest, is_of_another_page};
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{Nanos, Timestamp};
use tokio::sync::Semaphore;

use crate::sign_in::{Attempts, oidc};

/// Validity period of an unused sign-in link.
pub(crate) const LINK_LIFETIME: Nanos = Nanos::from_secs(600);
/// Maximum number of links, and of sessions, per issuer. Beyond that, the issuer's entry that
/// expires first is evicted.
const MAX_PER_ISSUER: usize = 1000;

/// The hash of a secret. Secrets themselves are not stored.
type SecretHash = [u8; 32];

/// The unused sign-in links and the sessions that links have started. The sessions of named users
/// are in the replicated state.
#[derive(Debug)]
pub(crate) struct Authenticator {
    links: Mutex<GrantTable>,
    sessions: Mutex<GrantTable>,
    /// The key from which the CSRF tokens of links and certificates are derived.
    secret: u128,
    pub(crate) attempts: Attempts,
    /// Limits the sign-ins that wait for the OpenID Connect provider.
    pub(crate) waiting: Semaphore,
}

/// Grants, keyed by the hash of the link code or session secret.
type GrantTable = BTreeMap<SecretHash, Grant>;

#[derive(Debug, Clone)]
struct Grant {
    until: Timestamp,
    invitation: Arc<Invitation>,
}

/// An authenticated user of the web UI.
#[derive(Debug, Clone)]
pub(crate) struct UiUser {
    pub(crate) api_client: InProcessClient,
    /// The CSRF token in all of this user's forms.
    pub(crate) token: String,
    /// Whether the user has a session, and so can sign out.
    pub(crate) has_session: bool,
}

impl UiUser {
    /// Returns the user's role for the object of this name.
    pub(crate) fn role_for(&self, name: &str) -> ClientRole {
        let role = self
            .api_client
            .role_in(self.api_client.state().namespace_of(name));
        role.unwrap_or(ClientRole::Viewer)
    }
}

impl Authenticator {
    pub(crate) fn new() -> Self {
        Self {
            links: Mutex::default(),
            sessions: Mutex::default(),
            secret: rand::random(),
            attempts: Attempts::default(),
            waiting: Semaphore::new(oidc::WAITING_MAX),
        }
    }

    pub(crate) fn invite(&self, invitation: Invitation, now: Timestamp) -> String {
        let until = now + LINK_LIFETIME;
        insert_grant(&self.links, Arc::new(invitation), until, now)
    }

    pub(crate) fn has_guests(&self, now: Timestamp) -> bool {
        [&self.links, &self.sessions].iter().any(|table| {
            let table = lock(table);
            table.values().any(|grant| grant.until > now)
        })
    }

    /// Returns what a link grants, without consuming it.
    pub(crate) fn peek(&self, code: &str, now: Timestamp) -> Option<Arc<Invitation>> {
        find(&self.links, code, now)
    }

    /// Consumes a link and returns the secret of the new session.
    pub(crate) fn redeem_link(
        &self,
        code: &str,
        now: Timestamp,
    ) -> Option<(String, Arc<Invitation>)> {
        let grant = lock(&self.links).remove(&hash_secret(code))?;
        let invitation = (grant.until > now).then_some(grant.invitation)?;
        let until = now + invitation.lifetime;
        let session = insert_grant(&self.sessions, invitation.clone(), until, now);
        Some((session, invitation))
    }

    /// Ends the session that a link has started in the request's browser.
    pub(crate) fn end_link_session(&self, ui_request: &UiRequest) {
        if let Some(session) = ui_request.cookie(&cookie_name(ui_request)) {
            lock(&self.sessions).remove(&hash_secret(session));
        }
    }

    /// Returns the request's user, if the session or certificate is still valid. A session takes
    /// precedence over a certificate, because the user deliberately signed in.
    pub(crate) fn ui_user(&self, ui_request: &UiRequest) -> Option<UiUser> {
        // A stream must not continue with another role or identity than it began with.
        if ui_request.is_revoked() {
            return None;
        }
        self.link_user(ui_request)
            .or_else(|| named_user(ui_request))
            .or_else(|| self.certificate_user(ui_request))
    }

    fn link_user(&self, ui_request: &UiRequest) -> Option<UiUser> {
        let session = ui_request.cookie(&cookie_name(ui_request))?;
        let invitation = find(&self.sessions, session, ui_request.now())?;
        Some(UiUser {
            api_client: ui_request.as_guest(invitation)?,
            token: self.token(session),
            has_session: true,
        })
    }

    fn certificate_user(&self, ui_request: &UiRequest) -> Option<UiUser> {
        let api_client = ui_request.as_client()?;
        Some(UiUser {
            token: self.token(&api_client.name()),
            api_client,
            has_session: false,
        })
    }

    fn token(&self, identity: &str) -> String {
        hex::encode(hash_secret(&format!("{:032x} {identity}", self.secret)))
    }

    /// Returns whether a form has this user's CSRF token and is not a cross-site request.
    pub(crate) fn passes_csrf_check(ui_request: &UiRequest, ui_user: &UiUser) -> bool {
        // Compare hashes, so that the comparison's timing reveals nothing about the token.
        let token = ui_request.form.get("token").unwrap_or_default();
        hash_secret(token) == hash_secret(&ui_user.token)
            && !is_of_another_page(&ui_request.method, &ui_request.headers)
    }
}

/// Returns the name of the cookie for a link's session. It includes this manager's ID, because
/// several managers may be reached at the same address.
pub(crate) fn cookie_name(ui_request: &UiRequest) -> String {
    format!("swarmr-{}", short_id(&ui_request.here()))
}

fn named_user(ui_request: &UiRequest) -> Option<UiUser> {
    let secret = ui_request.cookie(&ui_request.user_cookie_name())?;
    Some(UiUser {
        api_client: ui_request.as_user(&session_id(secret))?,
        // It depends only on the cookie, so forms stay valid on other managers and after a restart.
        token: hex::encode(hash_secret(&format!("csrf {secret}"))),
        has_session: true,
    })
}

/// Returns the ID under which the state stores a named user's session.
pub(crate) fn session_id(secret: &str) -> String {
    hex::encode(hash_secret(secret))
}

/// Generates a link's code or a session's secret.
pub(crate) fn new_secret() -> String {
    format!("{:032x}", rand::random::<u128>())
}

/// Adds an entry and returns its new secret.
fn insert_grant(
    table: &Mutex<GrantTable>,
    invitation: Arc<Invitation>,
    until: Timestamp,
    now: Timestamp,
) -> String {
    let secret = new_secret();
    let mut table = lock(table);
    table.retain(|_, grant| grant.until > now);
    let own = table.iter();
    let own = own.filter(|(_, grant)| grant.invitation.by == invitation.by);
    if own.clone().count() >= MAX_PER_ISSUER {
        let first = own.min_by_key(|(_, grant)| grant.until);
        if let Some(first) = first.map(|(hash_secret, _)| *hash_secret) {
            table.remove(&first);
        }
    }
    table.insert(hash_secret(&secret), Grant { until, invitation });
    secret
}

fn find(table: &Mutex<GrantTable>, secret: &str, now: Timestamp) -> Option<Arc<Invitation>> {
    let table = lock(table);
    let grant = table
        .get(&hash_secret(secret))
        .filter(|grant| grant.until > now)?;
    Some(grant.invitation.clone())
}

fn lock(table: &Mutex<GrantTable>) -> MutexGuard<'_, GrantTable> {
    table.lock()
}

fn hash_secret(secret: &str) -> SecretHash {
    Sha256::digest(secret.as_bytes()).into()
}

#[cfg(test)]
mod tests {
    use swarmr_spec::remote::ClientRole;

    use super::*;

    const HOUR: Nanos = Nanos::from_secs(3600);

    fn invitation() -> Invitation {
        Invitation {
            namespaces: Default::default(),
            by: "uid:0".to_owned(),
            client: None,
            role: ClientRole::Viewer,
            lifetime: HOUR,
        }
    }

    #[test]
    fn login_link_is_single_use_and_expires() {
        let authenticator = Authenticator::new();
        let begin = Timestamp(0);
        assert!(!authenticator.has_guests(begin));
        let code = authenticator.invite(invitation(), begin);
        assert!(authenticator.has_guests(begin));
        assert_eq!(authenticator.peek("", begin), None);
        assert_eq!(*authenticator.peek(&code, begin).unwrap(), invitation());
        let (session, _) = authenticator.redeem_link(&code, begin).unwrap();
        assert!(
            authenticator.peek(&code, begin).is_none()
                && authenticator.redeem_link(&code, begin).is_none()
        );
        // Link codes and session secrets are not interchangeable.
        assert!(find(&authenticator.sessions, &code, begin).is_none());
        assert!(authenticator.redeem_link(&session, begin).is_none());

        let late = begin + LINK_LIFETIME;
        let code = authenticator.invite(invitation(), begin);
        assert!(
            authenticator.peek(&code, late).is_none()
                && authenticator.redeem_link(&code, late).is_none()
        );
    }

    #[test]
    fn session_expires() {
        let authenticator = Authenticator::new();
        let begin = Timestamp(0);
        let code = authenticator.invite(invitation(), begin);
        let (session, _) = authenticator.redeem_link(&code, begin).unwrap();
        let last = begin + Nanos(HOUR.0 - 1);
        assert!(find(&authenticator.sessions, &session, last).is_some());
        assert!(find(&authenticator.sessions, &session, begin + HOUR).is_none());
        assert!(!authenticator.has_guests(begin + HOUR));
    }

    #[test]
    fn invitations_are_limited_per_issuer() {
        let authenticator = Authenticator::new();
        let other = Invitation {
            by: "alice".to_owned(),
            ..invitation()
        };
        let other = authenticator.invite(other, Timestamp(0));
        let first = authenticator.invite(invitation(), Timestamp(0));
        let second = authenticator.invite(invitation(), Timestamp(1));
        for _ in 1..MAX_PER_ISSUER {
            authenticator.invite(invitation(), Timestamp(2));
        }
        let now = Timestamp(2);
        assert_eq!(lock(&authenticator.links).len(), MAX_PER_ISSUER + 1);
        assert!(
            authenticator.peek(&first, now).is_none() && authenticator.peek(&second, now).is_some()
        );
        assert!(authenticator.peek(&other, now).is_some());
    }
}
