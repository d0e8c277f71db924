//! The table that says whether each field is acted on, stored with a warning, or refused.
//!
//! A field that the table does not list is refused, so a newer schema accepts nothing by accident.

mod manual;
mod rule;
mod table;
#[cfg(test)]
mod tests;

use crate::json::namespace_of;
use serde_json::Value;
use swarmr_kube_model::json::Path;
use swarmr_kube_model::json::{entries, is_zero, items, lookup};
use swarmr_kube_model::schema::{Schema, Shape};
use swarmr_kube_model::{FieldError, Kind};

use rule::{FieldContext, Type, Verdict};

pub use manual::manual;

/// The most warnings of one object. Each is a response header, and is stored.
const MAX_WARNINGS: usize = 20;
/// The most refusals that are collected for one object.
const MAX_ERRORS: usize = 100;
/// Structs that the server interprets as a whole: field ownership, and a custom resource's schema.
const OPAQUE: [&str; 2] = ["ManagedFieldsEntry", "JSONSchemaProps"];

/// Returns the warnings about an object, or its refused fields.
pub(crate) fn check(
    kind: Kind,
    object: &Value,
    current: Option<&Value>,
) -> Result<Vec<String>, Vec<FieldError>> {
    let mut check = Check {
        namespace: namespace_of(object),
        warnings: Vec::new(),
        errors: Vec::new(),
    };
    // The fields of a custom resource mean whatever its operator makes of them.
    if kind != Kind::Custom {
        let current = current.unwrap_or(&Value::Null);
        check.visit(kind.resource().schema(), object, current, &Path::Root);
    }
    if !check.errors.is_empty() {
        return Err(check.errors);
    }
    let warnings = check.warnings.into_iter();
    Ok(warnings.map(Warning::into_text).collect())
}

fn short_name(schema: Schema<'_>) -> &str {
    schema.type_name().rsplit('.').next().unwrap_or_default()
}

struct Check<'a> {
    namespace: &'a str,
    warnings: Vec<Warning>,
    errors: Vec<FieldError>,
}

/// All fields that got a warning for one reason.
struct Warning {
    first_path: String,
    more: usize,
    why: &'static str,
}

impl Warning {
    fn into_text(self) -> String {
        match self.more {
            0 => format!("{}: {}", self.first_path, self.why),
            more => format!("{} (and {more} more): {}", self.first_path, self.why),
        }
    }
}

impl Check<'_> {
    fn visit(&mut self, schema: Schema<'_>, value: &Value, previous: &Value, path: &Path<'_>) {
        match schema.shape() {
            Shape::Struct { .. } if !OPAQUE.contains(&short_name(schema)) => {
                self.visit_struct(schema, value, previous, path);
            }
            Shape::AtomicList | Shape::KeyedList(_) => {
                let Some(schema) = schema.items() else {
                    return;
                };
                for (index, item) in items(value).iter().enumerate() {
                    self.visit(schema, item, &previous[index], &Path::Index(path, index));
                }
            }
            _ => {}
        }
    }

    fn visit_struct(
        &mut self,
        schema: Schema<'_>,
        value: &Value,
        previous: &Value,
        path: &Path<'_>,
    ) {
        let known = table::find(short_name(schema));
        if let Some(known) = known {
            self.apply_rules(known, value, previous, path);
        }
        for (name, field) in entries(value) {
            let path = Path::Field(path, name);
            match known.filter(|it| it.lists(name)).zip(schema.field(name)) {
                Some((known, schema)) if known.descends_into(name) => {
                    self.visit(schema, field, &previous[name], &path);
                }
                None if !is_zero(field) => {
                    let why = "swarmr does not support this field; remove it";
                    self.refuse(path.to_string(), why);
                }
                _ => {}
            }
        }
    }

    fn apply_rules(&mut self, known: &Type, parent: &Value, previous: &Value, path: &Path<'_>) {
        for rule in known.rules.iter().filter(|it| it.verdict != Verdict::Noted) {
            for name in rule.names() {
                let site = FieldContext {
                    value: lookup(parent, name),
                    parent,
                    previous: lookup(previous, name),
                    namespace: self.namespace,
                };
                for key in rule.when.matches(&site) {
                    let field = Path::Field(path, name);
                    let path = key.map_or(field, |key| Path::Key(&field, key));
                    match rule.verdict {
                        Verdict::Refused => self.refuse(path.to_string(), rule.why),
                        _ => self.warn(&path, rule.why),
                    }
                }
            }
        }
    }

    fn refuse(&mut self, path: String, why: &str) {
        if self.errors.len() < MAX_ERRORS {
            self.errors.push(FieldError::forbidden(path, why));
        }
    }

    fn warn(&mut self, path: &Path<'_>, why: &'static str) {
        if let Some(known) = self.warnings.iter_mut().find(|it| it.why == why) {
            known.more += 1;
        } else if self.warnings.len() < MAX_WARNINGS {
            self.warnings.push(Warning {
                first_path: path.to_string(),
                more: 0,
                why,
            });
        }
    }
}
