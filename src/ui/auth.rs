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

use crate::sign_in::Attempts;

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
    links: Mutex<Table>,
    sessions: Mutex<Table>,
    /// The key from which the CSRF tokens of links and certificates are derived.
    secret: u128,
    pub(crate) attempts: Attempts,
}

/// Grants, keyed by the hash of the link code or session secret.
type Table = BTreeMap<SecretHash, Grant>;

#[derive(Debug, Clone)]
struct Grant {
    until: Timestamp,
    invitation: Arc<Invitation>,
}

/// An authenticated user of the web UI.
#[derive(Debug, Clone)]
pub(crate) struct UiUser {
    pub(crate) insider: InProcessClient,
    /// The CSRF token in all of this user's forms.
    pub(crate) token: String,
    /// Whether the user has a session, and so can sign out.
    pub(crate) has_session: bool,
}

impl UiUser {
    /// Returns the user's role for the object of this name.
    pub(crate) fn role_for(&self, name: &str) -> ClientRole {
        let role = self
            .insider
            .role_in(self.insider.state().namespace_of(name));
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
        }
    }

    pub(crate) fn invite(&self, invitation: Invitation, now: Timestamp) -> String {
        let until = now + LINK_LIFETIME;
        keep(&self.links, Arc::new(invitation), until, now)
    }

    pub(crate) fn has_guests(&self, now: Timestamp) -> bool {
        [&self.links, &self.sessions].iter().any(|table| {
            let table = lock(table);
            table.values().any(|pass| pass.until > now)
        })
    }

    /// Returns what a link grants, without consuming it.
    pub(crate) fn peek(&self, code: &str, now: Timestamp) -> Option<Arc<Invitation>> {
        find(&self.links, code, now)
    }

    /// Consumes a link and returns the secret of the new session.
    pub(crate) fn enter(&self, code: &str, now: Timestamp) -> Option<(String, Arc<Invitation>)> {
        let pass = lock(&self.links).remove(&mark(code))?;
        let invitation = (pass.until > now).then_some(pass.invitation)?;
        let until = now + invitation.lifetime;
        let session = keep(&self.sessions, invitation.clone(), until, now);
        Some((session, invitation))
    }

    /// Ends the session that a link has started in the request's browser.
    pub(crate) fn leave(&self, visit: &UiRequest) {
        if let Some(session) = visit.cookie(&cookie_name(visit)) {
            lock(&self.sessions).remove(&mark(session));
        }
    }

    /// Returns the request's user, if the session or certificate is still valid. A session takes
    /// precedence over a certificate, because the user deliberately signed in.
    pub(crate) fn visitor(&self, visit: &UiRequest) -> Option<UiUser> {
        // A stream must not continue with another role or identity than it began with.
        if visit.is_revoked() {
            return None;
        }
        self.link_user(visit)
            .or_else(|| named_user(visit))
            .or_else(|| self.certificate_user(visit))
    }

    fn link_user(&self, visit: &UiRequest) -> Option<UiUser> {
        let session = visit.cookie(&cookie_name(visit))?;
        let invitation = find(&self.sessions, session, visit.now())?;
        Some(UiUser {
            insider: visit.as_guest(invitation)?,
            token: self.token(session),
            has_session: true,
        })
    }

    fn certificate_user(&self, visit: &UiRequest) -> Option<UiUser> {
        let insider = visit.as_client()?;
        Some(UiUser {
            token: self.token(&insider.name()),
            insider,
            has_session: false,
        })
    }

    fn token(&self, who: &str) -> String {
        hex(&mark(&format!("{:032x} {who}", self.secret)))
    }

    /// Returns whether a form has this user's CSRF token and is not a cross-site request.
    pub(crate) fn is_own_form(visit: &UiRequest, visitor: &UiUser) -> bool {
        // Compare hashes, so that the comparison's timing reveals nothing about the token.
        let token = visit.form.get("token").unwrap_or_default();
        mark(token) == mark(&visitor.token) && !is_of_another_page(&visit.method, &visit.headers)
    }
}

/// Returns the name of the cookie for a link's session. It includes this manager's ID, because
/// several managers may be reached at the same address.
pub(crate) fn cookie_name(visit: &UiRequest) -> String {
    format!("swarmr-{}", short_id(&visit.here()))
}

fn named_user(visit: &UiRequest) -> Option<UiUser> {
    let secret = visit.cookie(&visit.user_cookie_name())?;
    Some(UiUser {
        insider: visit.as_user(&session_id(secret))?,
        // It depends only on the cookie, so forms stay valid on other managers and after a restart.
        token: hex(&mark(&format!("csrf {secret}"))),
        has_session: true,
    })
}

/// Returns the ID under which the state stores a named user's session.
pub(crate) fn session_id(secret: &str) -> String {
    hex(&mark(secret))
}

/// Generates a link's code or a session's secret.
pub(crate) fn new_secret() -> String {
    format!("{:032x}", rand::random::<u128>())
}

/// Adds an entry and returns its new secret.
fn keep(
    table: &Mutex<Table>,
    invitation: Arc<Invitation>,
    until: Timestamp,
    now: Timestamp,
) -> String {
    let secret = new_secret();
    let mut table = lock(table);
    table.retain(|_, pass| pass.until > now);
    let own = table.iter();
    let own = own.filter(|(_, pass)| pass.invitation.by == invitation.by);
    if own.clone().count() >= MAX_PER_ISSUER {
        let first = own.min_by_key(|(_, pass)| pass.until);
        if let Some(first) = first.map(|(mark, _)| *mark) {
            table.remove(&first);
        }
    }
    table.insert(mark(&secret), Grant { until, invitation });
    secret
}

fn find(table: &Mutex<Table>, secret: &str, now: Timestamp) -> Option<Arc<Invitation>> {
    let table = lock(table);
    let pass = table.get(&mark(secret)).filter(|pass| pass.until > now)?;
    Some(pass.invitation.clone())
}

fn lock(table: &Mutex<Table>) -> MutexGuard<'_, Table> {
    table.lock()
}

fn mark(secret: &str) -> SecretHash {
    Sha256::digest(secret.as_bytes()).into()
}

fn hex(mark: &SecretHash) -> String {
    mark.iter().map(|byte| format!("{byte:02x}")).collect()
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
    fn a_link_is_good_once_and_not_for_long() {
        let gate = Authenticator::new();
        let begin = Timestamp(0);
        assert!(!gate.has_guests(begin));
        let code = gate.invite(invitation(), begin);
        assert!(gate.has_guests(begin));
        assert_eq!(gate.peek("", begin), None);
        assert_eq!(*gate.peek(&code, begin).unwrap(), invitation());
        let (session, _) = gate.enter(&code, begin).unwrap();
        assert!(gate.peek(&code, begin).is_none() && gate.enter(&code, begin).is_none());
        // Link codes and session secrets are not interchangeable.
        assert!(find(&gate.sessions, &code, begin).is_none());
        assert!(gate.enter(&session, begin).is_none());

        let late = begin + LINK_LIFETIME;
        let code = gate.invite(invitation(), begin);
        assert!(gate.peek(&code, late).is_none() && gate.enter(&code, late).is_none());
    }

    #[test]
    fn a_session_ends_with_its_time() {
        let gate = Authenticator::new();
        let begin = Timestamp(0);
        let code = gate.invite(invitation(), begin);
        let (session, _) = gate.enter(&code, begin).unwrap();
        let last = begin + Nanos(HOUR.0 - 1);
        assert!(find(&gate.sessions, &session, last).is_some());
        assert!(find(&gate.sessions, &session, begin + HOUR).is_none());
        assert!(!gate.has_guests(begin + HOUR));
    }

    #[test]
    fn invitations_are_limited_per_issuer() {
        let gate = Authenticator::new();
        let other = Invitation {
            by: "alice".to_owned(),
            ..invitation()
        };
        let other = gate.invite(other, Timestamp(0));
        let first = gate.invite(invitation(), Timestamp(0));
        let second = gate.invite(invitation(), Timestamp(1));
        for _ in 1..MAX_PER_ISSUER {
            gate.invite(invitation(), Timestamp(2));
        }
        let now = Timestamp(2);
        assert_eq!(lock(&gate.links).len(), MAX_PER_ISSUER + 1);
        assert!(gate.peek(&first, now).is_none() && gate.peek(&second, now).is_some());
        assert!(gate.peek(&other, now).is_some());
    }
}
