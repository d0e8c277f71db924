//! Releases of a simulated stack.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::{ServiceId, ServiceSpec};
use swarmr_state::command::{ReleaseCommit, ReleaseStep, ServiceChange};
use swarmr_state::objects::release::ReleaseOrigin;
use swarmr_state::objects::release_progress::Baseline;
use swarmr_state::{Op, Reply};

use crate::world::World;

pub(crate) const STACK: &str = "shop";

impl World {
    /// Begins a release that is rolled back if it fails. `running` are the servers that run now.
    pub(crate) fn begin_release(
        &mut self,
        specs: impl IntoIterator<Item = (ServiceId, ServiceSpec)>,
        running: BTreeSet<ServiceId>,
    ) {
        let effect = |(id, spec)| match self.state.service(id) {
            Some(service) => Op::UpdateService {
                id,
                version: service.meta.version,
                change: Box::new(ServiceChange::Spec(spec)),
                login: None,
            },
            None => Op::CreateService {
                id,
                spec: Box::new(spec),
                login: None,
            },
        };
        let commit = ReleaseCommit {
            stack: STACK.to_owned(),
            author: "ci".to_owned(),
            origin: ReleaseOrigin::Deploy(Arc::default()),
            seen: self.state.index(),
            effects: specs.into_iter().map(effect).collect(),
            removals: Vec::new(),
            skips_migrations: false,
            skipped: [].into(),
            baseline: Baseline {
                running,
                ..Baseline::default()
            },
            always_rolls_back: true,
            timeout: None,
            is_rotation: false,
            snapshot: None,
            inputs: None,
        };
        let reply = self.propose(ReleaseStep::Commit(commit).into());
        assert!(matches!(reply, Reply::Written { .. }), "{reply:?}");
    }
}
