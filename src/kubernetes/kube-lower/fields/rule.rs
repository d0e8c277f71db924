//! The entries of the field table.

use serde_json::Value;
use swarmr_kube_model::json::{entries, is_zero};
use swarmr_kube_model::k8s::{FromJson as _, List};

/// The treatment of all fields of one struct in Kubernetes' schemas.
#[derive(Debug)]
pub(crate) struct Type {
    /// The struct's name, without its package.
    pub(crate) name: &'static str,
    /// The fields that work as in Kubernetes, separated by spaces.
    pub(crate) acted_on: &'static str,
    pub(crate) rules: &'static [Rule],
}

/// The treatment of some fields for some values. Their other values are acted on.
#[derive(Debug)]
pub(crate) struct Rule {
    /// Separated by spaces. A name with dots refers to a field further down, and only in this context.
    pub(crate) fields: &'static str,
    pub(crate) verdict: Verdict,
    pub(crate) when: When,
    /// The reason, and for a refusal what to do instead.
    pub(crate) why: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Acted on, with a difference that only the manual mentions.
    Noted,
    Warned,
    Refused,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum When {
    /// Any value but the zero value.
    Set,
    /// Any value.
    Present,
    /// Any value but the one that the server itself shows.
    Changed,
    /// One of these values, also as an item of a list.
    Is(&'static [&'static str]),
    /// A non-empty value other than these, also as an item of a list.
    IsNot(&'static [&'static str]),
    /// The described entries of a map.
    Entry(&'static str, fn(&str, &FieldContext<'_>) -> bool),
    /// The described values.
    Test(&'static str, fn(&FieldContext<'_>) -> bool),
}

/// A field of an object that is being checked.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FieldContext<'a> {
    pub(crate) value: &'a Value,
    /// The struct whose rule is evaluated.
    pub(crate) parent: &'a Value,
    /// The value before the write.
    pub(crate) previous: &'a Value,
    pub(crate) namespace: &'a str,
}

impl<'a> FieldContext<'a> {
    /// Returns the items of the value, which is a list.
    pub(crate) fn items<T>(&self) -> List<'a, T> {
        List::from_json(self.value)
    }
}

/// Fields of every object that are not settings. The server computes or ignores `status`.
const UNCHECKED: [&str; 3] = ["apiVersion", "kind", "status"];

pub(crate) const fn fields(
    name: &'static str,
    acted_on: &'static str,
    rules: &'static [Rule],
) -> Type {
    Type {
        name,
        acted_on,
        rules,
    }
}

pub(crate) const fn note(fields: &'static str, why: &'static str) -> Rule {
    Rule {
        verdict: Verdict::Noted,
        ..warn(fields, When::Present, why)
    }
}

pub(crate) const fn warn(fields: &'static str, when: When, why: &'static str) -> Rule {
    Rule {
        fields,
        verdict: Verdict::Warned,
        when,
        why,
    }
}

pub(crate) const fn refuse(fields: &'static str, when: When, why: &'static str) -> Rule {
    Rule {
        verdict: Verdict::Refused,
        ..warn(fields, when, why)
    }
}

impl Type {
    fn rules_of(&self, field: &str) -> impl Iterator<Item = &Rule> {
        let rules = self.rules.iter();
        rules.filter(move |it| it.names().any(|name| name == field))
    }

    pub(crate) fn acts_on(&self, field: &str) -> bool {
        self.acted_on.split_whitespace().any(|it| it == field)
    }

    fn is_unchecked(&self, field: &str) -> bool {
        UNCHECKED.contains(&field) && self.acts_on("metadata")
    }

    pub(crate) fn lists(&self, field: &str) -> bool {
        self.acts_on(field) || self.is_unchecked(field) || self.rules_of(field).next().is_some()
    }

    /// Returns whether the fields within `field` have entries of their own.
    pub(crate) fn descends_into(&self, field: &str) -> bool {
        let covers_all = |rule: &Rule| {
            rule.verdict != Verdict::Noted
                && matches!(rule.when, When::Set | When::Present | When::Changed)
        };
        !self.is_unchecked(field) && !self.rules_of(field).any(covers_all)
    }
}

impl Rule {
    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.fields.split_whitespace()
    }
}

impl When {
    /// Returns one item for each match, which is the key if an entry of a map matched.
    pub(crate) fn matches<'a>(self, site: &FieldContext<'a>) -> Vec<Option<&'a str>> {
        let value = site.value;
        let is_match = match self {
            _ if value.is_null() => false,
            Self::Set => !is_zero(value),
            Self::Present => true,
            Self::Changed => !is_zero(value) && value != site.previous,
            Self::Is(listed) => scalar_texts(value).any(|it| listed.contains(&it.as_str())),
            Self::IsNot(listed) => scalar_texts(value).any(|it| !listed.contains(&it.as_str())),
            Self::Test(_, test) => test(site),
            Self::Entry(_, test) => {
                let found = entries(value)
                    .filter(|(key, value)| test(key, &FieldContext { value, ..*site }));
                return found.map(|(key, _)| Some(key.as_str())).collect();
            }
        };
        Vec::from_iter(is_match.then_some(None))
    }
}

/// Returns the text of a scalar, or of each item of a list, unless it is empty.
fn scalar_texts(value: &Value) -> impl Iterator<Item = String> {
    let scalars = value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice);
    let texts = scalars
        .iter()
        .map(|it| it.as_str().map_or_else(|| it.to_string(), str::to_owned));
    texts.filter(|it| !it.is_empty())
}
