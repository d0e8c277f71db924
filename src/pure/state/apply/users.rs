//! Creates, changes and removes users and their sessions.

use std::sync::Arc;

use swarmr_spec::Timestamp;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;

use super::{Applied, check_version, not_found};
use crate::State;
use crate::command::Reply;
use crate::objects::meta::Meta;
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::user::{Session, User};

impl State {
    pub(super) fn create_user(
        &mut self,
        index: u64,
        at: Timestamp,
        name: String,
        (role, namespaces): (ClientRole, NamespaceRoles),
        password_hash: SecretPayload,
    ) -> Applied {
        if self.users.contains_key(&name) {
            let kind = Kind::User;
            return Err(Rejected::NameTaken { kind, name });
        }
        if self.users.len() >= User::MAX {
            return Err(Rejected::Invalid {
                field: "user".to_owned(),
                problem: format!("there are {} already: remove some first", User::MAX),
            });
        }
        let user = User {
            name: name.clone(),
            meta: Meta::new(index, at),
            role: self.checked_role(role, &namespaces)?,
            password_hash,
            namespaces,
        };
        self.users.insert(name, Arc::new(user));
        Ok(Reply::Written { version: index })
    }

    pub(super) fn update_user(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        (role, namespaces): (Option<ClientRole>, Option<NamespaceRoles>),
        password_hash: Option<SecretPayload>,
    ) -> Applied {
        let user = self.user(name);
        let mut user = User::clone(user.ok_or_else(|| not_found(Kind::User, &name))?);
        user.meta.write(index, at);
        match (namespaces, role) {
            (Some(namespaces), _) => user.namespaces = namespaces,
            (None, Some(role)) => user.namespaces.0.values_mut().for_each(|it| *it = role),
            (None, None) => {}
        }
        user.role = self.checked_role(role.unwrap_or(user.role), &user.namespaces)?;
        if let Some(password_hash) = password_hash {
            user.password_hash = password_hash;
            self.end_sessions(|session| session.user == name);
        }
        self.users.insert(name.to_owned(), Arc::new(user));
        Ok(Reply::Written { version: index })
    }

    pub(super) fn remove_user(&mut self, name: &str) -> Applied {
        if self.users.remove(name).is_none() {
            return Err(not_found(Kind::User, &name));
        }
        self.end_sessions(|session| session.user == name);
        Ok(Reply::Done)
    }

    pub(super) fn create_session(
        &mut self,
        at: Timestamp,
        session: Session,
        user_version: u64,
    ) -> Applied {
        let user = self.user(&session.user);
        let user = user.ok_or_else(|| not_found(Kind::User, &session.user))?;
        // The password may have changed while the old one was being verified.
        let current = user.meta.version;
        check_version(Kind::User, &user.name, current..=current, user_version)?;
        if self.requires_oidc() {
            return Err(Rejected::Invalid {
                field: "sign-in".to_owned(),
                problem: "the cluster requires single sign-on".to_owned(),
            });
        }
        self.end_sessions(|it| it.expires_at <= at || it.id == session.id);
        let others = self.sessions.values().filter(|it| it.user == session.user);
        let mut others: Vec<Arc<Session>> = others.cloned().collect();
        others.sort_by_key(|it| it.expires_at);
        for oldest in others.iter().rev().skip(User::SESSIONS_MAX - 1) {
            self.sessions.remove(&oldest.id);
        }
        self.sessions.insert(session.id.clone(), Arc::new(session));
        Ok(Reply::Done)
    }

    fn end_sessions(&mut self, ends: impl Fn(&Session) -> bool) {
        let sessions = self.sessions.clone();
        for session in sessions.values().filter(|it| ends(it)) {
            self.sessions.remove(&session.id);
        }
    }
}
