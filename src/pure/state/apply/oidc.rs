//! Changes the OpenID Connect provider, and starts, extends and ends its sessions.
//!
//! Every session has exactly the roles that the settings give its groups. A session of the CLI has
//! a client, which expires when the session's confirmation does, so whatever checks certificates
//! enforces the confirmation too.

use std::sync::Arc;

use swarmr_spec::Timestamp;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::oidc::OidcSpec;
use swarmr_spec::secret::SecretPayload;

use super::Applied;
use crate::State;
use crate::command::{OidcChange, Reply};
use crate::objects::client::Client;
use crate::objects::meta::Meta;
use crate::objects::oidc::{Confirmation, OidcProvider, OidcSession};
use crate::objects::rejected::Rejected;

impl State {
    pub(super) fn change_oidc(&mut self, index: u64, at: Timestamp, change: OidcChange) -> Applied {
        match change {
            OidcChange::Set {
                spec,
                client_secret,
            } => self.set_oidc_provider(spec, client_secret)?,
            OidcChange::Remove => {
                self.oidc_provider = None;
                self.end_oidc_sessions(|_| true);
            }
            OidcChange::SignIn { issuer, session } => {
                self.start_oidc_session(Meta::new(index, at), &issuer, *session)?;
            }
            OidcChange::Refresh {
                id,
                refresh_token,
                confirmation,
            } => self.refresh_oidc_session(&id, refresh_token, confirmation),
            OidcChange::End { id, .. } => self.end_oidc_sessions(|it| it.id == id),
        }
        Ok(Reply::Done)
    }

    fn set_oidc_provider(
        &mut self,
        spec: OidcSpec,
        client_secret: Option<SecretPayload>,
    ) -> Result<(), Rejected> {
        for given in &spec.groups {
            let namespaces = given.namespace.iter().map(|it| (it.clone(), given.role));
            self.checked_role(given.role, &NamespaceRoles(namespaces.collect()))?;
        }
        let same = self.oidc_provider.take();
        let same =
            same.filter(|it| it.spec.issuer == spec.issuer && it.spec.client_id == spec.client_id);
        self.end_oidc_sessions(|it| {
            same.is_none() || !it.is_justified(&spec, &it.confirmation.groups)
        });
        if spec.required {
            self.sessions.clear();
        }
        self.oidc_provider = Some(Arc::new(OidcProvider {
            spec,
            client_secret: client_secret.or_else(|| same?.client_secret.clone()),
        }));
        Ok(())
    }

    fn start_oidc_session(
        &mut self,
        meta: Meta,
        issuer: &str,
        session: OidcSession,
    ) -> Result<(), Rejected> {
        let refuse = |problem: &str| Rejected::Invalid {
            field: "sign-in".to_owned(),
            problem: problem.to_owned(),
        };
        let is_same_issuer = self
            .oidc_provider()
            .is_some_and(|it| it.spec.issuer == issuer);
        if !is_same_issuer || !self.justifies(&session) {
            return Err(refuse("the provider's settings have just changed"));
        }
        let own = self
            .oidc_sessions()
            .filter(|it| it.subject == session.subject);
        let mut own = Vec::from_iter(own.cloned());
        own.sort_by_key(|it| it.expires_at);
        match own.iter().rev().nth(OidcSession::PER_PERSON_MAX - 1) {
            Some(oldest) => self.end_oidc_sessions(|it| it.id == oldest.id),
            None if self.oidc_sessions.len() >= OidcSession::MAX => {
                return Err(refuse("too many people are signed in"));
            }
            None => {}
        }
        if let Some(id) = session.client {
            let client = Client {
                id,
                meta,
                name: session.audit_name(),
                role: session.role,
                expires_at: session.ends_at(),
                namespaces: session.namespaces.clone(),
            };
            self.clients.insert(id, Arc::new(client));
        }
        self.oidc_sessions
            .insert(session.id.clone(), Arc::new(session));
        Ok(())
    }

    fn refresh_oidc_session(
        &mut self,
        id: &str,
        refresh_token: SecretPayload,
        confirmation: Option<Confirmation>,
    ) {
        let Some(session) = self.oidc_session(id) else {
            return;
        };
        let mut session = OidcSession::clone(session);
        session.refresh_token = refresh_token;
        if let Some(confirmation) = confirmation {
            session.confirmation = confirmation;
        }
        if !self.justifies(&session) {
            self.end_oidc_sessions(|it| it.id == id);
            return;
        }
        if let Some(client) = session.client.and_then(|it| self.clients.get_mut(&it)) {
            Arc::make_mut(client).expires_at = session.ends_at();
        }
        self.oidc_sessions.insert(id.to_owned(), Arc::new(session));
    }

    fn justifies(&self, session: &OidcSession) -> bool {
        let provider = self.oidc_provider();
        provider.is_some_and(|it| session.is_justified(&it.spec, &session.confirmation.groups))
    }

    pub(super) fn end_oidc_sessions(&mut self, ends: impl Fn(&OidcSession) -> bool) {
        let sessions = self.oidc_sessions.clone();
        for session in sessions.values().filter(|it| ends(it)) {
            self.oidc_sessions.remove(&session.id);
            if let Some(client) = session.client {
                self.clients.remove(&client);
            }
        }
    }
}
