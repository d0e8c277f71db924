//! `--depends-on`, `--init-container` and `--strict-single`.

use clap::Args;
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::dependency::Dependency;
use swarmr_spec::extension::init::InitContainer;

use crate::commands::service::heading;
use crate::commands::values::Clearable;

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::STARTUP)]
pub(super) struct StartFlags {
    /// Start tasks only after SERVICE meets CONDITION: started (the default), healthy or completed;
    /// add ",update" to make updates wait too; may be repeated; "none" removes all
    #[arg(long, value_name = "SERVICE[:CONDITION][,update]")]
    pub(super) depends_on: Vec<Clearable<Dependency>>,
    /// Run a container to completion before each task starts, such as migrate=app:1,./migrate; may
    /// be repeated to run several in order; "none" removes all
    #[arg(long, value_name = "NAME=IMAGE[,ARGUMENT...]")]
    init_container: Vec<Clearable<InitContainer>>,
    /// Never run a task and its replacement at the same time, even if the network splits: a node
    /// that cannot reach the leader stops the task after 10s, and the replacement starts 15s after
    /// the node is lost
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    strict_single: Option<bool>,
}

impl StartFlags {
    /// Applies the given flags to `spec`.
    pub(super) fn apply(&self, spec: &mut ServiceSpec) {
        if !self.depends_on.is_empty() {
            spec.swarmr.get_or_insert_default().depends_on = Clearable::all(&self.depends_on);
        }
        if !self.init_container.is_empty() {
            let inits = Clearable::all(&self.init_container);
            spec.swarmr.get_or_insert_default().init_containers = inits;
        }
        if let Some(strict) = self.strict_single {
            spec.swarmr.get_or_insert_default().strict_single = strict;
        }
    }
}
