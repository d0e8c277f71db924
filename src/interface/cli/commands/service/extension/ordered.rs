//! `--ordered` and its options.

use clap::Args;
use swarmr_spec::ServiceSpec;

use crate::commands::service::heading;
use crate::commands::values::Clearable;
use crate::output::failure::Failure;

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::ORDERED)]
pub(super) struct OrderedFlags {
    /// Give each slot a stable host name, start slots upwards, and update and remove them downwards,
    /// one at a time
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    ordered: Option<bool>,
    /// Start and remove the slots of an --ordered service all at once; updates stay in order
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    ordered_parallel_start: Option<bool>,
    /// Keep the slots up to this number on their old spec during updates [default: 0]
    #[arg(long, value_name = "SLOT")]
    ordered_partition: Option<Clearable<u64>>,
}

impl OrderedFlags {
    pub(super) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        if let Some(is_ordered) = self.ordered {
            let ordered = &mut spec.swarmr.get_or_insert_default().ordered;
            *ordered = is_ordered.then(|| ordered.take().unwrap_or_default());
        }
        if self.ordered_parallel_start.is_none() && self.ordered_partition.is_none() {
            return Ok(());
        }
        let ordered = spec.swarmr.as_mut().and_then(|it| it.ordered.as_mut());
        let ordered = ordered.ok_or_else(|| {
            Failure::usage(
                "--ordered-parallel-start and --ordered-partition need an ordered service",
            )
            .next("Add --ordered.")
        })?;
        ordered.parallel_start = self
            .ordered_parallel_start
            .unwrap_or(ordered.parallel_start);
        if let Some(Clearable(partition)) = self.ordered_partition {
            ordered.partition = partition.unwrap_or(0);
        }
        Ok(())
    }
}
