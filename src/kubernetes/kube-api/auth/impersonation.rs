//! Impersonation (`kubectl --as`), with which an admin tries out the rights of another user.

use hyper::HeaderMap;
use swarmr_access::rbac::{Rbac, Subject};
use swarmr_kube_model::Status;
use swarmr_state::State;

use super::Identity;
use crate::error::forbidden;

#[derive(Clone)]
pub(super) struct Impersonation {
    user: String,
    groups: Vec<String>,
}

impl Impersonation {
    pub(super) fn of(headers: &HeaderMap) -> Result<Option<Self>, Status> {
        let mut user = None;
        let mut groups = Vec::new();
        for (name, value) in headers {
            let value = || String::from_utf8_lossy(value.as_bytes()).into_owned();
            match name.as_str().strip_prefix("impersonate-") {
                None => {}
                Some("user") => user = Some(value()),
                Some("group") => groups.push(value()),
                Some(_) => {
                    return Err(Status::bad_request(format!(
                        "the header {name} is not supported: only a user's name can be impersonated"
                    )));
                }
            }
        }
        match user {
            None if groups.is_empty() => Ok(None),
            None => Err(Status::bad_request(
                "the request impersonates groups without impersonating a user",
            )),
            Some(user) => Ok(Some(Self { user, groups })),
        }
    }

    pub(super) fn assume(
        &self,
        sender: &Identity,
        rbac: &Rbac,
        state: &State,
    ) -> Result<Identity, Status> {
        let admin = &sender.name;
        let user = &self.user;
        if !sender.is_admin(rbac) {
            return Err(forbidden(format!(
                "users {user:?} is forbidden: User {admin:?} cannot impersonate resource \"users\" \
                 in API group \"\" at the cluster scope: only admins may"
            )));
        }
        let client = state.clients().find(|it| it.name == *user);
        let client = client.and_then(|it| Identity::of_client(it.clone()).subject);
        let identity = Identity {
            name: user.clone(),
            subject: client.or_else(|| Subject::account(user)),
            client: None,
            impersonator: Some(admin.clone()),
            has_trusted_credentials: true,
        };
        let user_groups = identity.groups();
        match self.groups.iter().find(|it| !user_groups.contains(it)) {
            None => Ok(identity),
            Some(group) => Err(Status::bad_request(format!(
                "cannot impersonate the group {group:?}: a user's groups follow from its name, and \
                 those of {user:?} are {}",
                user_groups.join(", ")
            ))),
        }
    }
}
