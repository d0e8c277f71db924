//! Registers and revokes remote clients.

use std::sync::Arc;

use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{ClientId, Timestamp};

use super::{Applied, not_found};
use crate::State;
use crate::command::Reply;
use crate::objects::client::Client;
use crate::objects::meta::Meta;
use crate::objects::rejected::{Kind, Rejected};

impl State {
    pub(super) fn create_client(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ClientId,
        name: String,
        (role, namespaces): (ClientRole, NamespaceRoles),
        expires_at: Timestamp,
    ) -> Applied {
        // If the client exists, this is a retry of a request whose reply was lost.
        if let Some(existing) = self.clients.get(&id) {
            return Ok(Reply::Written {
                version: existing.meta.version,
            });
        }
        let holds_name = |client: &Arc<Client>| client.name == name && client.expires_at > at;
        if self.clients.values().any(holds_name) {
            return Err(Rejected::NameTaken {
                kind: Kind::Client,
                name,
            });
        }
        let role = self.checked_role(role, &namespaces)?;
        // Expired certificates grant no access. They stay listed until the next client is created.
        let valid = self.clients.iter().filter(|(_, it)| it.expires_at > at);
        self.clients = valid.map(|(id, it)| (*id, it.clone())).collect();
        let client = Client {
            id,
            meta: Meta::new(index, at),
            name,
            role,
            expires_at,
            namespaces,
        };
        self.clients.insert(id, Arc::new(client));
        Ok(Reply::Written { version: index })
    }

    pub(super) fn remove_client(&mut self, id: ClientId) -> Applied {
        if self.clients.remove(&id).is_none() {
            return Err(not_found(Kind::Client, &id));
        }
        self.end_oidc_sessions(|session| session.client == Some(id));
        Ok(Reply::Done)
    }
}
