//! `--strategy`, `--affinity`, `--anti-affinity` and `--replace-after`.

use clap::Args;
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{AffinityRule, ReplaceAfter, Strategy};
use swarmr_spec::parse::{self, ParseError};

use crate::commands::service::heading;
use crate::commands::values;

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::PLACEMENT)]
pub(super) struct PlacementFlags {
    /// Placement strategy: spread prefers the emptiest eligible node, binpack the fullest
    #[arg(long, value_parser = values::strategy())]
    strategy: Option<Strategy>,
    /// Place tasks on the same node as services with this label, or on nodes that share the topology KEY's value; "preferred" makes the rule optional, "none" removes all rules
    #[arg(
        long,
        value_name = "LABEL=VALUE[,topology=KEY][,preferred]",
        value_parser = rule
    )]
    affinity: Vec<Given>,
    /// Place tasks away from the services with this label, which may include this one; "none"
    /// removes all rules
    #[arg(
        long,
        value_name = "LABEL=VALUE[,topology=KEY][,preferred]",
        value_parser = rule
    )]
    anti_affinity: Vec<Given>,
    /// How long a node may be unreachable before its tasks are replaced [default: 15s for one replica or
    /// local volumes, otherwise 0s]
    #[arg(long, value_name = "DURATION|never|default", value_parser = replace_after)]
    replace_after: Option<Replacement>,
}

/// `None` restores the default.
#[derive(Debug, Clone, Copy)]
struct Replacement(Option<ReplaceAfter>);

fn replace_after(text: &str) -> Result<Replacement, ParseError> {
    let setting = (text != "default").then(|| text.parse());
    setting.transpose().map(Replacement)
}

#[derive(Debug, Clone)]
enum Given {
    None,
    Rule(AffinityRule),
}

fn rule(text: &str) -> Result<Given, ParseError> {
    if text == "none" {
        return Ok(Given::None);
    }
    parse::affinity(text).map(Given::Rule)
}

fn rules(given: &[Given]) -> Vec<AffinityRule> {
    let rules = given.iter().filter_map(|given| match given {
        Given::None => None,
        Given::Rule(rule) => Some(rule.clone()),
    });
    rules.collect()
}

impl PlacementFlags {
    /// Applies the given flags to `spec`.
    pub(super) fn apply(&self, spec: &mut ServiceSpec) {
        if let Some(strategy) = self.strategy {
            spec.swarmr.get_or_insert_default().strategy = strategy;
        }
        if let Some(Replacement(setting)) = self.replace_after {
            spec.swarmr.get_or_insert_default().replace_after = setting;
        }
        if !self.affinity.is_empty() {
            spec.swarmr.get_or_insert_default().affinities = rules(&self.affinity);
        }
        if !self.anti_affinity.is_empty() {
            spec.swarmr.get_or_insert_default().anti_affinities = rules(&self.anti_affinity);
        }
    }
}
