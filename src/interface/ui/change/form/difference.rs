//! The difference between a service's current spec and the one that a form would apply.

use std::collections::BTreeSet;

use swarmr_spec::ServiceSpec;

use super::{Draft, Field};

/// The lines of one setting that change.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Difference {
    pub(super) setting: &'static str,
    pub(super) removed: Vec<String>,
    pub(super) added: Vec<String>,
}

pub(super) fn between(draft: &Draft<'_>, spec: &ServiceSpec) -> Vec<Difference> {
    let image = |spec: &ServiceSpec| spec.task_template.container_spec.image.clone();
    let mut found = Vec::new();
    for &field in draft.fields() {
        let (before, after) = match field {
            Field::Image => (image(&draft.base), image(spec)),
            _ if Field::EDITABLE.contains(&field) => {
                (draft.stored_text(field), field.read(spec, draft.state))
            }
            _ => (String::new(), draft.text(field)),
        };
        found.extend(compare(field.label(), &before, &after));
    }
    // Resolving an image also sets these.
    let before = platforms(&draft.base);
    let after = platforms(spec);
    found.extend(compare("Platforms", &before, &after));
    found
}

fn platforms(spec: &ServiceSpec) -> String {
    let platforms = spec.task_template.placement().platforms.into_iter();
    let platforms: BTreeSet<String> = platforms
        .map(|it| format!("{}/{}", it.os, it.architecture))
        .collect();
    Vec::from_iter(platforms).join(", ")
}

fn compare(setting: &'static str, before: &str, after: &str) -> Option<Difference> {
    let before = lines(before);
    let after = lines(after);
    if before == after {
        return None;
    }
    let mut removed = without(&before, &after);
    let mut added = without(&after, &before);
    // Only the order has changed.
    if removed.is_empty() && added.is_empty() {
        removed = before;
        added = after;
    }
    Some(Difference {
        setting,
        removed,
        added,
    })
}

fn lines(text: &str) -> Vec<String> {
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    lines.map(str::to_owned).collect()
}

fn without(lines: &[String], others: &[String]) -> Vec<String> {
    let others: BTreeSet<&String> = others.iter().collect();
    let only = lines.iter().filter(|line| !others.contains(line));
    only.cloned().collect()
}
