//! The lookup of names in a network's [`Zone`]. Pure.

use super::{Entry, Names, canonical, entries};
use crate::dns::Zone;

/// The label of the namespace whose name is empty in the table.
const DEFAULT_NAMESPACE: &str = "default";

#[derive(Debug)]
pub(super) struct IndexedZone {
    domain: Box<str>,
    /// Keyed by the name without the domain.
    names: Names,
}

impl IndexedZone {
    pub(super) fn new(zone: &Zone) -> Self {
        let mut names = entries(&zone.records.names, &zone.records.served);
        for (name, target) in &zone.aliases {
            names.entry(canonical(name)).or_default().alias = Some(canonical(target));
        }
        Self {
            domain: canonical(&zone.domain),
            names,
        }
    }

    /// Returns `None` for a name outside the zone, and otherwise its records if it has any.
    pub(super) fn find(&self, name: &str) -> Option<Option<&Entry>> {
        let rest = name.strip_suffix(&*self.domain)?;
        let relative = rest.strip_suffix('.').or(rest.is_empty().then_some(""))?;
        Some(self.names.get(relative))
    }

    /// Completes a short name as a pod's search list would.
    pub(super) fn search(&self, name: &str, namespace: &str) -> Option<&Entry> {
        let namespace = match namespace {
            "" => DEFAULT_NAMESPACE,
            namespace => namespace,
        };
        let own = self.names.get(format!("{name}.{namespace}.svc").as_str());
        own.or_else(|| self.names.get(format!("{name}.svc").as_str()))
    }
}
