//! The host names of slots.

use std::collections::BTreeMap;

use super::{SLOT, short_hash};
use crate::ServiceSpec;

/// The most slots that can keep a host name. Managers expand the template for every task.
pub const MAX_KEPT_HOSTNAMES: usize = 32;
/// Leaves room in a DNS label for the hash and for a node's ID, which is the slot of a global service.
const MAX_PREFIX: usize = 30;
const MAX_HOSTNAME: usize = 64;
const CONDITION: &str = "if eq .Task.Slot";

impl ServiceSpec {
    /// Returns the template of the default host name, such as `shop-db-5c1f0e-{{.Task.Slot}}`. The hash
    /// keeps it from hiding a service or an alias such as `shop-db-1`.
    pub fn slot_hostname(&self) -> String {
        let words = self.name.split(|char: char| !char.is_ascii_alphanumeric());
        let words = Vec::from_iter(words.filter(|word| !word.is_empty()));
        let mut prefix = words.join("-").to_ascii_lowercase();
        prefix.truncate(MAX_PREFIX);
        let hash = short_hash(&[&self.name]);
        format!("{}-{hash}-{SLOT}", prefix.trim_end_matches('-'))
    }

    /// Returns whether the engine would name the tasks after their containers' IDs.
    pub fn takes_slot_hostname(&self) -> bool {
        let host_config = self.main_container().host_config;
        self.hostname_template().is_empty()
            && !self.is_workload()
            && !self.uses_host_network()
            && host_config.is_none_or(|it| it.uts_mode != "host")
    }

    /// Returns whether the host name is the default, in all slots or in those that have kept none.
    pub fn has_slot_hostname(&self) -> bool {
        let hostname = &self.task_template.container_spec.hostname;
        hostname.contains(SLOT) && hostname.contains(&self.slot_hostname())
    }

    /// Returns whether the host name is a result of [`Self::kept_hostnames`].
    pub fn has_kept_hostnames(&self) -> bool {
        let hostname = &self.task_template.container_spec.hostname;
        hostname.contains(CONDITION) && self.has_slot_hostname()
    }

    /// Returns the template that gives some slots a certain host name, and the others the default. Returns
    /// `None` if there are too many, or if one is no host name.
    pub fn kept_hostnames(&self, by_slot: &BTreeMap<String, String>) -> Option<String> {
        let is_name = |text: &String| {
            (1..=MAX_HOSTNAME).contains(&text.len())
                && text
                    .chars()
                    .all(|char| char.is_ascii_alphanumeric() || "-_.".contains(char))
        };
        if by_slot.len() > MAX_KEPT_HOSTNAMES
            || !by_slot.keys().chain(by_slot.values()).all(is_name)
        {
            return None;
        }
        let default = self.slot_hostname();
        if by_slot.is_empty() {
            return Some(default);
        }
        let cases = by_slot
            .iter()
            .map(|(slot, name)| format!("{CONDITION} \"{slot}\"}}}}{name}"));
        let cases = Vec::from_iter(cases).join("{{else ");
        Some(["{{", &cases, "{{else}}", &default, "{{end}}"].concat())
    }
}
