//! `--strategy`, `--affinity`, `--anti-affinity` and `--replace-after`.

use clap::Args;
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{AffinityRule, ReplaceAfter, Strategy};
use swarmr_spec::parse::{self, ParseError};

use crate::commands::service::heading;
use crate::commands::values::{self, Clearable, or_none};

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::PLACEMENT)]
pub(super) struct PlacementFlags {
    /// Which node a new task prefers: spread the emptiest, binpack the fullest that still fits
    /// [default: spread]
    #[arg(long, value_parser = values::strategy())]
    strategy: Option<Strategy>,
    /// Run tasks on the same nodes as the services that have this label, such as app=cache; with
    /// topology=node.labels.zone, the same zone is enough; "preferred" makes the rule optional;
    /// "none" removes all rules
    #[arg(
        long,
        value_name = "LABEL=VALUE[,topology=KEY][,preferred]",
        value_parser = or_none(parse::affinity)
    )]
    affinity: Vec<Clearable<AffinityRule>>,
    /// Keep tasks off the nodes of the services that have this label, which may include this
    /// service; same syntax as --affinity
    #[arg(
        long,
        value_name = "LABEL=VALUE[,topology=KEY][,preferred]",
        value_parser = or_none(parse::affinity)
    )]
    anti_affinity: Vec<Clearable<AffinityRule>>,
    /// How long a node may be unreachable before this service's tasks on it are replaced [default:
    /// 15s with one replica or a local volume, otherwise as soon as the node is down]
    #[arg(long, value_name = "DURATION|never|default", value_parser = replace_after)]
    replace_after: Option<Replacement>,
}

/// The value of `--replace-after`. `None` restores the default.
#[derive(Debug, Clone, Copy)]
struct Replacement(Option<ReplaceAfter>);

fn replace_after(text: &str) -> Result<Replacement, ParseError> {
    let setting = (text != "default").then(|| text.parse());
    setting.transpose().map(Replacement)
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
            spec.swarmr.get_or_insert_default().affinities = Clearable::all(&self.affinity);
        }
        if !self.anti_affinity.is_empty() {
            spec.swarmr.get_or_insert_default().anti_affinities =
                Clearable::all(&self.anti_affinity);
        }
    }
}
