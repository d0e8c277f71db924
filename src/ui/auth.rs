//! Authentication for the web UI: by client certificate, or by a session cookie from a sign-in
//! link.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use hyper::header::COOKIE;
use sha2::{Digest as _, Sha256};
use swarmr_api_types::format::short_id;
use swarmr_control::request::caller::Invitation;
use swarmr_docker_api::{InProcessClient, UiRequest, is_of_another_page};
use swarmr_spec::{Nanos, Timestamp};

/// Validity period of an unused sign-in link.
pub(crate) const LINK_LIFETIME: Nanos = Nanos::from_secs(600);
/// Maximum number of links, and of sessions, per issuer. Beyond that, the issuer's entry that
/// expires first is evicted.
const MAX_PER_ISSUER: usize = 1000;

/// The hash of a secret. Secrets themselves are not stored.
type SecretHash = [u8; 32];

/// The unused sign-in links and the active sessions.
#[derive(Debug)]
pub(crate) struct Authenticator {
    links: Mutex<Table>,
    sessions: Mutex<Table>,
    /// The key from which CSRF tokens are derived.
    secret: u128,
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

impl Authenticator {
    pub(crate) fn new() -> Self {
        Self {
            links: Mutex::default(),
            sessions: Mutex::default(),
            secret: rand::random(),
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

    /// Ends the request's session.
    pub(crate) fn leave(&self, visit: &UiRequest) {
        if let Some(session) = cookie(visit) {
            lock(&self.sessions).remove(&mark(&session));
        }
    }

    /// Returns the request's user, if the session or certificate is still valid.
    pub(crate) fn visitor(&self, visit: &UiRequest) -> Option<UiUser> {
        let session = cookie(visit);
        let guest = session.as_deref().and_then(|session| {
            let invitation = find(&self.sessions, session, visit.now())?;
            Some((session, visit.as_guest(invitation)?))
        });
        // A session takes precedence over a certificate, because the user deliberately signed in
        // with the role of the sign-in link.
        let (who, insider, has_session) = match guest {
            Some((session, insider)) => (session.to_owned(), insider, true),
            None => {
                let insider = visit.as_client()?;
                (insider.name(), insider, false)
            }
        };
        Some(UiUser {
            token: hex(&mark(&format!("{:032x} {who}", self.secret))),
            insider,
            has_session,
        })
    }

    /// Returns whether a form has this user's CSRF token and is not a cross-site request.
    pub(crate) fn is_own_form(visit: &UiRequest, visitor: &UiUser) -> bool {
        // Compare hashes, so that the comparison's timing reveals nothing about the token.
        let token = visit.form.get("token").unwrap_or_default();
        mark(token) == mark(&visitor.token) && !is_of_another_page(&visit.method, &visit.headers)
    }
}

/// Returns the session cookie's name. The name includes this manager's ID, because several managers
/// may be reached at the same address.
pub(crate) fn cookie_name(visit: &UiRequest) -> String {
    format!("swarmr-{}", short_id(&visit.here()))
}

fn cookie(visit: &UiRequest) -> Option<String> {
    let name = cookie_name(visit);
    let headers = visit.headers.get_all(COOKIE).iter();
    let mut cookies = headers
        .filter_map(|header| header.to_str().ok())
        .flat_map(|header| header.split(';'))
        .filter_map(|cookie| cookie.trim().split_once('='));
    cookies
        .find(|(other, _)| *other == name)
        .map(|(_, value)| value.to_owned())
}

/// Adds an entry and returns its new secret.
fn keep(
    table: &Mutex<Table>,
    invitation: Arc<Invitation>,
    until: Timestamp,
    now: Timestamp,
) -> String {
    let secret = format!("{:032x}", rand::random::<u128>());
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
    table.lock().unwrap_or_else(PoisonError::into_inner)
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
            by: "uid:0".to_owned(),
            client: None,
            role: ClientRole::Viewer,
            lifetime: HOUR,
        }
    }

    #[test]
    fn a_link_is_good_once_and_not_for_long() {
        let (gate, begin) = (Authenticator::new(), Timestamp(0));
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
        let (gate, begin) = (Authenticator::new(), Timestamp(0));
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
