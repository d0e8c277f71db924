//! The names that the source of a volume mount can expand to, in any task on any node.

use crate::ServiceSpec;
use crate::container::Mount;
use crate::template::{TemplateFields, expand};

/// Stands for the placeholders whose values are not known from the spec. No volume name contains it.
const ANY: &str = "*";

/// A set of volume names. For a template it may be too large, but never too small.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NamePattern {
    Exact(String),
    Between { prefix: String, suffix: String },
}

impl NamePattern {
    /// Returns the names of the volume that `mount` of `spec` mounts.
    pub fn of(mount: &Mount, spec: &ServiceSpec) -> Self {
        let source = &mount.source;
        let Some((literal, _)) = source.split_once("{{") else {
            return Self::Exact(source.clone());
        };
        let fields = TemplateFields {
            service_id: ANY.to_owned(),
            service_name: spec.name.clone(),
            service_labels: spec.labels.clone(),
            node_id: ANY.to_owned(),
            node_hostname: ANY.to_owned(),
            node_os: ANY.to_owned(),
            node_architecture: ANY.to_owned(),
            // Task IDs are random, so a name that contains one matches no other service's volume.
            task_id: format!("#{}", spec.name),
            task_name: format!("#{}", spec.name),
            task_slot: ANY.to_owned(),
        };
        let expanded = only_inserts_fields(source).then(|| expand(source, &fields).ok());
        let Some(name) = expanded.flatten() else {
            return Self::between(literal.trim_end(), "");
        };
        match (name.split_once(ANY), name.rsplit_once(ANY)) {
            (Some((prefix, _)), Some((_, suffix))) => Self::between(prefix, suffix),
            _ => Self::Exact(name),
        }
    }

    fn between(prefix: &str, suffix: &str) -> Self {
        Self::Between {
            prefix: prefix.to_owned(),
            suffix: suffix.to_owned(),
        }
    }

    pub fn matches(&self, name: &str) -> bool {
        match self {
            Self::Exact(exact) => exact == name,
            Self::Between { prefix, suffix } => name.starts_with(prefix) && name.ends_with(suffix),
        }
    }

    /// Returns whether some name matches both patterns.
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Exact(name), pattern) | (pattern, Self::Exact(name)) => pattern.matches(name),
            (
                Self::Between { prefix, suffix },
                Self::Between {
                    prefix: start,
                    suffix: end,
                },
            ) => {
                (prefix.starts_with(start) || start.starts_with(prefix))
                    && (suffix.ends_with(end) || end.ends_with(suffix))
            }
        }
    }
}

/// Returns whether every action of a template is a plain field, such as `{{.Task.Slot}}`. With
/// functions or conditions, the output for one task says nothing about that for another.
pub(crate) fn only_inserts_fields(template: &str) -> bool {
    let is_in_path = |char: char| char.is_ascii_alphanumeric() || matches!(char, '.' | '_' | '-');
    template.split("{{").skip(1).all(|rest| {
        let action = rest
            .split_once("}}")
            .map_or("", |(action, _)| action.trim());
        action.starts_with('.') && action.chars().all(is_in_path)
    })
}

impl ServiceSpec {
    /// Returns whether a task of this spec may mount the volume `name`.
    pub fn may_mount_volume(&self, name: &str) -> bool {
        let mut mounts = self.named_volumes();
        mounts.any(|mount| NamePattern::of(mount, self).matches(name))
    }
}
