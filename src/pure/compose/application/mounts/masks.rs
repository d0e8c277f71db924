//! Drops the anonymous volumes that only mask a part of a source mount, as `/app/node_modules` does beside
//! `.:/app`. Kept with its slot, such a volume would have the first image's files for ever.

use std::path::Path;

use super::LocalMount;
use crate::application::{items_mut, text};
use crate::finding::Findings;
use crate::node::Node;

impl LocalMount {
    pub(super) fn drop_masks(&self, tree: &mut Node, findings: &Findings) {
        let service = self.service_mut(tree);
        let Some(mounts) = service.and_then(|service| items_mut(service, "volumes")) else {
            return;
        };
        mounts.retain(|mount| {
            let is_anonymous = text(mount, "type") == Some("volume")
                && text(mount, "source").is_none_or(str::is_empty);
            let is_mask = |target: &&str| is_anonymous && Path::new(target).starts_with(&self.target);
            let Some(target) = text(mount, "target").filter(is_mask) else {
                return true;
            };
            let message = format!(
                "{target} is dropped with the source mount that it masks; use a named volume if it has data"
            );
            findings.warn_of_kind(&mount.place, &self.at(), "mask", Some(target), message);
            false
        });
    }
}
