//! Validation of a custom resource against the OpenAPI schema of its definition.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};

use regex_lite::Regex;
use serde_json::Value;

use super::cursor::Cursor;
use super::{metadata, names};
use crate::custom::{EMBEDDED, INT_OR_STRING, LIST_KEYS, LIST_TYPE, pattern, property};
use crate::json::{Object, entries, items, text};
use crate::prune::decode_base64;
use crate::{FieldError, Resource, time};

/// The steps that checking one value against one schema takes, without its lists.
const STEPS_PER_CHECK: usize = 16;

pub(super) fn resource(root: Cursor<'_, '_>, resource: &Resource) {
    let Some(custom) = &resource.custom else {
        return;
    };
    Validator::default().check(&custom.openapi, root);
    if let Some(scale) = &custom.scale {
        for path in [&scale.spec_replicas, &scale.status_replicas] {
            let value = root.get(path.trim_start_matches('.')).value;
            if !value.is_null() && !matches!(value.as_i64(), Some(0..=0x7fff_ffff)) {
                root.named(path, value)
                    .invalid("should be a non-negative integer");
            }
        }
    }
}

#[derive(Default)]
pub(super) struct Validator<'s> {
    /// The patterns compiled so far, because the items of a list share theirs.
    patterns: BTreeMap<&'s str, Option<Regex>>,
}

fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

fn wrong_type(at: Cursor<'_, '_>, expected: &str, found: &str) {
    at.report(|path| {
        let detail = format!("{path} in body must be of type {expected}: {found:?}");
        FieldError {
            reason: "FieldValueTypeInvalid",
            ..FieldError::invalid(path, &found.into(), detail)
        }
    });
}

fn report_violation(at: Cursor<'_, '_>, rule: &str) {
    at.report(|path| {
        let detail = format!("{path} in body should {rule}");
        FieldError::invalid(path, at.value, detail)
    });
}

fn bound(schema: &Value, name: &str) -> Option<usize> {
    schema[name].as_u64().and_then(|it| it.try_into().ok())
}

impl<'s> Validator<'s> {
    pub(super) fn check(&mut self, schema: &'s Value, at: Cursor<'_, '_>) {
        let lists = ["enum", "required"].map(|name| items(&schema[name]).len());
        let size = at.text().len() / 16 + at.value.as_object().map_or(0, Object::len);
        if at
            .budget
            .charge_steps(STEPS_PER_CHECK + size + lists.iter().sum::<usize>())
            .is_err()
        {
            return;
        }
        let found = type_of(at.value);
        let expected = match schema[INT_OR_STRING] {
            Value::Bool(true) => "integer,string",
            _ => text(&schema["type"]),
        };
        if found == "null" && schema["nullable"] == true {
            return;
        }
        let fits = expected.is_empty()
            || expected.split(',').any(|it| it == found)
            || (expected, found) == ("number", "integer");
        if !fits {
            return wrong_type(at, expected, found);
        }
        let choices = items(&schema["enum"]);
        if !choices.is_empty() && !choices.contains(at.value) {
            at.report(|path| {
                let shown = |it: &Value| it.as_str().map_or_else(|| it.to_string(), str::to_owned);
                let choices = Vec::from_iter(choices.iter().map(shown));
                let choices = Vec::from_iter(choices.iter().map(String::as_str));
                FieldError::unsupported(path, at.value, &choices)
            });
        }
        match at.value {
            Value::String(_) => self.string(schema, at),
            Value::Number(_) => number(schema, at),
            Value::Array(_) => self.list(schema, at),
            Value::Object(_) => self.object(schema, at),
            Value::Null | Value::Bool(_) => {}
        }
        self.combinations(schema, at);
    }

    fn string(&mut self, schema: &'s Value, at: Cursor<'_, '_>) {
        let length = at.text().chars().count();
        if let Some(most) = bound(schema, "maxLength").filter(|it| length > *it) {
            return at.too_long(most);
        }
        if let Some(least) = bound(schema, "minLength").filter(|it| length < *it) {
            return report_violation(at, &format!("be at least {least} chars long"));
        }
        if let Some(source) = schema["pattern"].as_str() {
            // A match takes up to one step for each character of the pattern and of the text.
            if at
                .budget
                .charge_steps(source.len().saturating_mul(length + 1) / 8)
                .is_err()
            {
                return;
            }
            let compiled = self.patterns.entry(source).or_insert_with(|| {
                (pattern::compile(source).ok()).filter(|_| !pattern::is_unsupported(source))
            });
            if compiled.as_ref().is_some_and(|it| !it.is_match(at.text())) {
                report_violation(at, &format!("match '{source}'"));
            }
        }
        let format = text(&schema["format"]);
        if !has_format(at.text(), format) {
            wrong_type(at, format, at.text());
        }
    }

    fn list(&mut self, schema: &'s Value, at: Cursor<'_, '_>) {
        if let Some(item) = schema.get("items") {
            at.items().for_each(|it| self.check(item, it));
        }
        if let Some(least) = bound(schema, "minItems").filter(|it| at.count() < *it) {
            report_violation(
                at.with(&at.count().into()),
                &format!("have at least {least} items"),
            );
        }
        at.at_most_items(bound(schema, "maxItems").unwrap_or(usize::MAX));
        let mut seen = BTreeSet::new();
        for item in at.items() {
            let identity = match text(&schema[LIST_TYPE]) {
                "set" => item.value.clone(),
                "map" => (items(&schema[LIST_KEYS]).iter().map(text))
                    .filter_map(|key| Some((key, item.value.get(key)?.clone())))
                    .collect(),
                _ => return,
            };
            if !seen.insert(identity.to_string()) {
                item.with(&identity).duplicate();
            }
        }
    }

    fn object(&mut self, schema: &'s Value, at: Cursor<'_, '_>) {
        let count = entries(at.value).count();
        if let Some(least) = bound(schema, "minProperties").filter(|it| count < *it) {
            report_violation(
                at.with(&count.into()),
                &format!("have at least {least} properties"),
            );
        }
        if let Some(most) = bound(schema, "maxProperties").filter(|it| count > *it) {
            at.report(|path| FieldError::too_many(path, count, most));
        }
        for (name, value) in entries(at.value) {
            if let Some(property) = property(schema, name) {
                self.check(property, at.named(name, value));
            }
        }
        for name in items(&schema["required"]).iter().map(text) {
            if at.value.get(name).is_none() {
                at.named(name, &Value::Null).required("");
            }
        }
        if schema[EMBEDDED] == true {
            for name in ["apiVersion", "kind"] {
                at.get(name).require();
            }
            at.get("metadata.name").check(names::path_segment);
            metadata::labels(at.get("metadata.labels"));
            metadata::annotations(at.get("metadata.annotations"));
        }
    }

    fn combinations(&mut self, schema: &'s Value, at: Cursor<'_, '_>) {
        for part in items(&schema["allOf"]) {
            self.check(part, at);
        }
        for (name, rule) in [
            ("anyOf", "must validate at least one schema (anyOf)"),
            ("oneOf", "must validate one and only one schema (oneOf)"),
            ("not", "must not validate the schema (not)"),
        ] {
            let parts = match &schema[name] {
                Value::Null => continue,
                Value::Array(parts) => parts.as_slice(),
                single => std::slice::from_ref(single),
            };
            let matches = parts.iter().filter(|it| self.accepts(it, at)).count();
            if !matches!((name, matches), ("anyOf", 1..) | ("oneOf", 1) | ("not", 0)) {
                at.invalid_as("", &format!("\"{}\" {rule}", at.path));
            }
        }
    }

    fn accepts(&mut self, schema: &'s Value, at: Cursor<'_, '_>) -> bool {
        let errors = RefCell::default();
        let trial = Cursor {
            errors: &errors,
            ..at
        };
        self.check(schema, trial);
        errors.into_inner().is_empty()
    }
}

fn number(schema: &Value, at: Cursor<'_, '_>) {
    let value = at.value.as_f64().unwrap_or_default();
    for (name, exclusive, relation, sign) in [
        ("minimum", "exclusiveMinimum", "greater than", -1.0),
        ("maximum", "exclusiveMaximum", "less than", 1.0),
    ] {
        let Some(excess) = schema[name].as_f64().map(|limit| (value - limit) * sign) else {
            continue;
        };
        if schema[exclusive] == true && excess >= 0.0 {
            report_violation(at, &format!("be {relation} {}", schema[name]));
        } else if excess > 0.0 {
            report_violation(at, &format!("be {relation} or equal to {}", schema[name]));
        }
    }
    if let Some(factor) = schema["multipleOf"].as_f64() {
        let times = value / factor;
        if (times - times.round()).abs() > 1e-9 {
            report_violation(at, &format!("be a multiple of {}", schema["multipleOf"]));
        }
    }
    if schema["format"] == "int32" && at.integer().is_some_and(|it| i32::try_from(it).is_err()) {
        report_violation(at, "fit in 32 bits (format int32)");
    }
}

/// Returns true for formats that are not checked, as Kubernetes does for unknown ones.
fn has_format(text: &str, format: &str) -> bool {
    let is_hex = |text: &str| text.bytes().all(|it| it.is_ascii_hexdigit());
    match format {
        "date-time" | "datetime" => time::parse(text).is_some(),
        "date" => time::parse(&format!("{text}T00:00:00Z")).is_some(),
        "byte" => decode_base64(text).is_ok(),
        "ipv4" => text.parse::<Ipv4Addr>().is_ok(),
        "ipv6" => text.parse::<Ipv6Addr>().is_ok(),
        "cidr" => names::cidr(text).is_empty(),
        "hostname" => names::subdomain(&text.to_ascii_lowercase()).is_empty(),
        "email" => text
            .split_once('@')
            .is_some_and(|(user, host)| !user.is_empty() && !host.is_empty()),
        "uri" => {
            text.starts_with('/') || text.split_once(':').is_some_and(|(it, _)| !it.is_empty())
        }
        "uuid" | "uuid3" | "uuid4" | "uuid5" => {
            let digits = text.replace('-', "");
            digits.len() == 32 && is_hex(&digits)
        }
        "mac" => {
            let bytes = Vec::from_iter(text.split([':', '-']));
            matches!(bytes.len(), 6 | 8 | 20) && bytes.iter().all(|it| it.len() == 2 && is_hex(it))
        }
        _ => true,
    }
}
