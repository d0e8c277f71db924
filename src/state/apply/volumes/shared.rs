//! The recovery of a volume that several tasks share without a binding.

use crate::State;
use crate::objects::volume::{BindCause, BindProgress};

impl State {
    /// Binds a volume of which one copy was backed up, so that its tasks wait for that data instead of
    /// starting on empty volumes. Returns whether it could.
    pub(in crate::apply) fn bind_only_copy(&mut self, name: &str) -> bool {
        let record = self
            .protection(name)
            .filter(|it| it.copies.len() == 1 && it.host_path.is_none());
        let Some(&node) = record.and_then(|it| it.copies.keys().next()) else {
            return false;
        };
        let users = self.volume_users(name);
        let can_follow = users
            .iter()
            .all(|(service, used)| !service.spec.is_global() && used.is_local());
        if can_follow {
            self.bind(
                self.index(),
                self.clock(),
                name,
                node,
                BindCause::Task,
                BindProgress::Listed,
            );
        }
        can_follow
    }
}
