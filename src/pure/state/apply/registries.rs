//! Cluster-wide registry credentials. A new login replaces the previous one.

use std::sync::Arc;

use swarmr_spec::Timestamp;

use super::{Applied, not_found};
use crate::State;
use crate::command::Reply;
use crate::objects::meta::Meta;
use crate::objects::registry::{Credential, Registry};
use crate::objects::rejected::Kind;

impl State {
    pub(super) fn set_registry(
        &mut self,
        index: u64,
        at: Timestamp,
        name: String,
        credential: Credential,
    ) -> Applied {
        let known = self.registries.get(&name);
        let mut meta = known.map_or_else(|| Meta::new(index, at), |known| known.meta);
        meta.write(index, at);
        let registry = Registry {
            name: name.clone(),
            meta,
            credential,
        };
        self.registries.insert(name, Arc::new(registry));
        // Tasks that wait for these credentials may be on any node.
        self.touched.mark_all_assignments(index);
        Ok(Reply::Written { version: index })
    }

    pub(super) fn remove_registry(&mut self, index: u64, name: &str) -> Applied {
        if self.registries.remove(name).is_none() {
            return Err(not_found(Kind::Registry, &name));
        }
        self.touched.mark_all_assignments(index);
        Ok(Reply::Done)
    }
}
