//! What the searches of indirect dependencies have ruled out during one pass.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use swarmr_spec::{Nanos, ServiceId, Timestamp};

/// What a search of indirect dependencies looks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Search {
    Update,
    UnfinishedMigration,
    FailedMigration { since: Timestamp, margin: Nanos },
}

/// The services below which each search has found nothing in one state. The reconcilers of a pass share
/// it, or each service of a chain would walk all of those below it.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClearedServices(pub(crate) Rc<RefCell<BTreeMap<Search, BTreeSet<ServiceId>>>>);
