//! The fields of the service form for swarmr's own settings: probes, priority and disruption budget.

use std::fmt::Display;
use std::str::FromStr;

use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{ContainerOptions, DisruptionBudget, Extension};
use swarmr_spec::parse::ParseError;

pub(super) fn options(spec: &ServiceSpec) -> Option<&ContainerOptions> {
    spec.swarmr.as_ref()?.container.as_deref()
}

pub(super) fn text(value: Option<&impl Display>) -> String {
    value.map_or_else(String::new, ToString::to_string)
}

/// Parses a setting that an empty field clears.
pub(super) fn optional<T: FromStr<Err = ParseError>>(text: &str) -> Result<Option<T>, ParseError> {
    (!text.is_empty()).then(|| text.parse()).transpose()
}

pub(super) fn set_priority(spec: &mut ServiceSpec, text: &str) -> Result<(), ParseError> {
    let priority = match text {
        "" => 0,
        text => text
            .parse()
            .map_err(|_| ParseError::new("priority", text, "a whole number"))?,
    };
    edit(spec, |it| it.priority = priority);
    Ok(())
}

pub(super) fn edit_options(spec: &mut ServiceSpec, change: impl FnOnce(&mut ContainerOptions)) {
    edit(spec, |extension| {
        let mut options = extension.container.take().unwrap_or_default();
        change(&mut options);
        extension.container = Some(options).filter(|it| **it != ContainerOptions::default());
    });
}

pub(super) fn edit_budget(spec: &mut ServiceSpec, change: impl FnOnce(&mut DisruptionBudget)) {
    edit(spec, |extension| {
        let mut budget = extension.disruption_budget.take().unwrap_or_default();
        change(&mut budget);
        extension.disruption_budget = Some(budget).filter(|it| *it != DisruptionBudget::default());
    });
}

/// A spec without the extension gets none unless it is needed. One that has it keeps it even if it
/// is empty, because the API restores an omitted one.
fn edit(spec: &mut ServiceSpec, change: impl FnOnce(&mut Extension)) {
    let mut extension = spec.extension();
    change(&mut extension);
    if spec.swarmr.is_some() || extension != Extension::default() {
        spec.swarmr = Some(extension);
    }
}
