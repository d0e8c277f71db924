//! A position in an object, with the checks that many fields share.

use std::cell::RefCell;
use std::collections::BTreeSet;

use serde_json::Value;
use swarmr_spec::budget::Budget;

use super::names::{self, Rule};
use crate::FieldError;
use crate::json::{Path, entries, items, lookup, text};
use crate::quantity::Quantity;
use crate::status::MAX_CAUSES;

/// A value, which is null if it is absent, with its path and the list that collects errors.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'v, 'p> {
    pub value: &'v Value,
    pub path: Path<'p>,
    pub errors: &'p RefCell<Vec<FieldError>>,
    pub budget: &'p Budget,
}

impl<'v> Cursor<'v, '_> {
    /// Moves to a field, or along a dotted path.
    pub(super) fn get<'p>(&'p self, path: &'p str) -> Cursor<'v, 'p> {
        self.named(path, lookup(self.value, path))
    }

    /// Moves to a value that errors report under another name than its own.
    pub(super) fn named<'w, 'p>(&'p self, name: &'p str, value: &'w Value) -> Cursor<'w, 'p> {
        let path = Path::Field(&self.path, name);
        let errors = self.errors;
        Cursor {
            value,
            path,
            errors,
            budget: self.budget,
        }
    }

    /// Returns the same position with another value.
    pub(super) fn with<'w>(&self, value: &'w Value) -> Cursor<'w, '_> {
        let path = self.path;
        let errors = self.errors;
        Cursor {
            value,
            path,
            errors,
            budget: self.budget,
        }
    }

    pub(super) fn optional<'p>(&'p self, path: &'p str) -> Option<Cursor<'v, 'p>> {
        Some(self.get(path)).filter(Cursor::is_set)
    }

    pub(super) fn items(&self) -> impl Iterator<Item = Cursor<'v, '_>> {
        items(self.value)
            .iter()
            .enumerate()
            .map(|(index, value)| Cursor {
                value,
                path: Path::Index(&self.path, index),
                errors: self.errors,
                budget: self.budget,
            })
    }

    /// Returns the entries of a map, with paths of the form `map[key]`.
    pub(super) fn entries<'p>(&'p self) -> impl Iterator<Item = (&'v str, Cursor<'v, 'p>)>
    where
        'v: 'p,
    {
        entries(self.value).map(|(key, value)| {
            let path = Path::Key(&self.path, key);
            let errors = self.errors;
            let at = Cursor {
                value,
                path,
                errors,
                budget: self.budget,
            };
            (key.as_str(), at)
        })
    }

    pub(super) fn is_set(&self) -> bool {
        !self.value.is_null()
    }

    pub(super) fn has(&self, path: &str) -> bool {
        !lookup(self.value, path).is_null()
    }

    pub(super) fn text(&self) -> &'v str {
        text(self.value)
    }

    pub(super) fn integer(&self) -> Option<i64> {
        self.value.as_i64()
    }

    pub(super) fn quantity(&self) -> Option<Quantity> {
        Quantity::from_json(self.value)
    }

    pub(super) fn count(&self) -> usize {
        items(self.value).len()
    }

    pub(super) fn report(&self, error: impl FnOnce(String) -> FieldError) {
        let mut errors = self.errors.borrow_mut();
        if errors.len() < MAX_CAUSES {
            errors.push(error(self.path.to_string()));
        }
    }

    pub(super) fn required(&self, detail: &str) {
        self.report(|path| FieldError::required(path, detail));
    }

    pub(super) fn forbidden(&self, detail: &str) {
        self.report(|path| FieldError::forbidden(path, detail));
    }

    pub(super) fn invalid(&self, detail: &str) {
        self.report(|path| FieldError::invalid(path, self.value, detail));
    }

    /// Reports an invalid value, and shows another one in its place.
    pub(super) fn invalid_as(&self, shown: impl Into<Value>, detail: &str) {
        self.report(|path| FieldError::invalid(path, &shown.into(), detail));
    }

    pub(super) fn duplicate(&self) {
        self.report(|path| FieldError::duplicate(path, self.value));
    }

    pub(super) fn too_long(&self, limit: usize) {
        self.report(|path| FieldError::too_long(path, limit));
    }

    pub(super) fn at_most_items(&self, limit: usize) {
        if self.count() > limit {
            self.report(|path| FieldError::too_many(path, self.count(), limit));
        }
    }

    /// Reports a missing or empty value, and returns whether there is one.
    pub(super) fn require(&self) -> bool {
        self.require_with("")
    }

    pub(super) fn require_with(&self, detail: &str) -> bool {
        let is_present = self.is_set() && self.value != "";
        if !is_present {
            self.required(detail);
        }
        is_present
    }

    pub(super) fn forbid(&self, detail: &str) {
        if self.is_set() {
            self.forbidden(detail);
        }
    }

    /// Checks a string, which is empty if it is absent.
    pub(super) fn check(&self, rule: Rule) {
        self.check_text(self.text(), rule);
    }

    pub(super) fn check_text(&self, text: &str, rule: Rule) {
        for problem in rule(text) {
            self.invalid_as(text, &problem);
        }
    }

    pub(super) fn check_if_set(&self, rule: Rule) {
        if !self.text().is_empty() {
            self.check(rule);
        }
    }

    pub(super) fn check_required(&self, rule: Rule) {
        if self.require() {
            self.check(rule);
        }
    }

    /// Checks that the value, if there is one, is among the choices.
    pub(super) fn one_of(&self, choices: &[&str]) {
        if self.is_set() && !choices.contains(&self.text()) {
            self.report(|path| FieldError::unsupported(path, self.value, choices));
        }
    }

    pub(super) fn unique(&self, seen: &mut BTreeSet<&'v str>) {
        if !self.text().is_empty() && !seen.insert(self.text()) {
            self.duplicate();
        }
    }

    pub(super) fn non_negative(&self) {
        let is_negative = match self.value {
            Value::String(text) => text.starts_with('-'),
            _ => self.integer().is_some_and(|it| it < 0),
        };
        if is_negative {
            self.invalid("must be greater than or equal to 0");
        }
    }

    pub(super) fn all_non_negative(&self, names: &[&str]) {
        names.iter().for_each(|name| self.get(name).non_negative());
    }

    pub(super) fn at_least(&self, least: i64, detail: &str) {
        if self.integer().is_some_and(|it| it < least) {
            self.invalid(detail);
        }
    }

    pub(super) fn between(&self, least: i64, most: i64) {
        if self.integer().is_some_and(|it| it < least || it > most) {
            self.invalid(&format!("must be between {least} and {most}, inclusive"));
        }
    }

    /// Checks a port's number or name.
    pub(super) fn port(&self) {
        match self.value {
            Value::String(_) => self.check(names::port_name),
            _ => self.between(1, 65_535),
        }
    }

    /// Checks a count or a percentage, and returns its number.
    pub(super) fn count_or_percent(&self, is_capped: bool) -> Option<i64> {
        let Value::String(text) = self.value else {
            self.non_negative();
            return self.integer();
        };
        self.check(names::percent);
        let percent = text.strip_suffix('%')?.parse().ok()?;
        if is_capped && percent > 100 {
            self.invalid("must not be greater than 100%");
        }
        Some(percent)
    }

    /// Checks that fields have the values that they have in `old`.
    pub(super) fn immutable(&self, old: &Value, paths: &[&str]) {
        for path in paths {
            let field = self.get(path);
            if field.value != lookup(old, path) {
                field.invalid("field is immutable");
            }
        }
    }

    /// Reports each of these fields after the first that is set, and returns the first.
    pub(super) fn first_of<'n>(&self, names: &[&'n str], what: &str) -> Option<&'n str> {
        let mut present = names.iter().filter(|name| self.has(name));
        let first = present.next().copied();
        for name in present {
            let detail = format!("may not specify more than 1 {what}");
            self.get(name).forbidden(&detail);
        }
        first
    }
}
