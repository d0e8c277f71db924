//! The comparison of a write with the limits, and the wording of what it exceeds.

use serde::Serialize;
use swarmr_spec::json_size::JsonSize;
use swarmr_spec::validate::Problem;

use super::limits::{SPEC_DEPTH, SPEC_ENTRIES};

/// How much one update may add to a size that was already above its limit. This lets an oversized
/// service be scaled or get a new image.
const OVERSIZE_GROWTH_BYTES: u64 = 4 << 10;

/// The limits that a write exceeds. Each method takes the value before and after the write, and the
/// limit with a description of what it applies to.
#[derive(Default)]
pub(super) struct Excess(pub(super) Vec<Problem>);

impl Excess {
    pub(super) fn document<T: Serialize>(
        &mut self,
        field: &str,
        new: &T,
        stored: Option<&T>,
        bytes_max: u64,
    ) {
        let old = stored.map(JsonSize::of).unwrap_or_default();
        let new = JsonSize::of(new);
        let pair = |of: fn(JsonSize) -> usize| (of(old) as u64, of(new) as u64);
        self.bytes(
            field,
            pair(|it| it.bytes),
            (bytes_max, "as JSON"),
            "move large values into a config",
        );
        self.count(
            field,
            pair(|it| it.depth),
            (SPEC_DEPTH, "levels of nesting"),
            "remove the deeply nested field",
        );
        self.count(
            field,
            pair(|it| it.entries),
            (SPEC_ENTRIES, "entries in one list or map"),
            "use fewer ports, labels, variables or other entries",
        );
    }

    pub(super) fn count(
        &mut self,
        field: &str,
        (old, new): (u64, u64),
        (limit, unit): (u64, &str),
        fix: &str,
    ) {
        if new > limit.max(old) {
            self.add(
                field,
                new.to_string(),
                format!("the limit is {limit} {unit}"),
                fix,
            );
        }
    }

    pub(super) fn bytes(
        &mut self,
        field: &str,
        (old, new): (u64, u64),
        (limit, of): (u64, &str),
        fix: &str,
    ) {
        let allowed = if old > limit {
            old + OVERSIZE_GROWTH_BYTES
        } else {
            limit
        };
        if new > allowed {
            let limit = match limit >> 20 {
                0 => format!("{} KiB", limit >> 10),
                mib => format!("{mib} MiB"),
            };
            self.add(
                field,
                format!("{new} bytes"),
                format!("the limit is {limit} {of}"),
                fix,
            );
        }
    }

    fn add(&mut self, field: &str, got: String, allowed: String, fix: &str) {
        self.0.push(Problem {
            field: field.to_owned(),
            got,
            allowed,
            fix: fix.to_owned(),
        });
    }
}
