//! `--depends-on`, `--init-container` and `--strict-single`.

use clap::Args;
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::dependency::Dependency;
use swarmr_spec::extension::init::InitContainer;
use swarmr_spec::parse::ParseError;

use crate::commands::service::heading;

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::STARTUP)]
pub(super) struct StartFlags {
    /// Start tasks only after SERVICE meets CONDITION: started (the default), healthy or completed;
    /// add ",update" to make updates wait too; may be repeated; "none" removes all
    #[arg(long, value_name = "SERVICE[:CONDITION][,update]", value_parser = dependency)]
    depends_on: Vec<Given<Dependency>>,
    /// Run a container to completion before each task starts, such as migrate=app:1,./migrate; may
    /// be repeated to run several in order; "none" removes all
    #[arg(long, value_name = "NAME=IMAGE[,ARGUMENT...]", value_parser = init_container)]
    init_container: Vec<Given<InitContainer>>,
    /// Never run a task and its replacement at the same time, even if the network splits: a node
    /// that cannot reach the leader stops the task after 10s, and the replacement starts 15s after
    /// the node is lost
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    strict_single: Option<bool>,
}

/// A flag's value, or `none`, which clears the setting.
#[derive(Debug, Clone)]
enum Given<T> {
    None,
    Some(T),
}

impl<T: Clone> Given<T> {
    fn all(given: &[Self]) -> Vec<T> {
        let some = given.iter().filter_map(|given| match given {
            Self::None => None,
            Self::Some(value) => Some(value.clone()),
        });
        some.collect()
    }
}

fn dependency(text: &str) -> Result<Given<Dependency>, ParseError> {
    if text == "none" {
        return Ok(Given::None);
    }
    text.parse().map(Given::Some)
}

fn init_container(text: &str) -> Result<Given<InitContainer>, ParseError> {
    if text == "none" {
        return Ok(Given::None);
    }
    text.parse().map(Given::Some)
}

impl StartFlags {
    /// Applies the given flags to `spec`.
    pub(super) fn apply(&self, spec: &mut ServiceSpec) {
        if !self.depends_on.is_empty() {
            spec.swarmr.get_or_insert_default().depends_on = Given::all(&self.depends_on);
        }
        if !self.init_container.is_empty() {
            let inits = Given::all(&self.init_container);
            spec.swarmr.get_or_insert_default().init_containers = inits;
        }
        if let Some(strict) = self.strict_single {
            spec.swarmr.get_or_insert_default().strict_single = strict;
        }
    }
}
