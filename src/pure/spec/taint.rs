//! Taints, which keep tasks off a node, and the tolerations that exempt a service from them.
//!
//! A taint is stored as the node label `swarmr.taint.EFFECT.KEY=VALUE`, because Docker's clients keep
//! labels but drop unknown fields when they update a node.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::NodeSpec;
use crate::nullable::{is_default, nullable};
use crate::parse::ParseError;
use crate::validate::is_name_char;

/// The start of the names of node labels that hold taints.
pub const LABEL_PREFIX: &str = "swarmr.taint.";

/// Describes what [`is_key`] and [`is_value`] accept.
pub(crate) const CHARACTERS: &str = "a key of 1 to 317 letters, digits, '_', '.', '-' and '/', and a \
                                     value of up to 63 letters, digits, '_', '.' and '-'";

/// What a taint does to tasks that do not tolerate it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
pub enum TaintEffect {
    /// They are not placed on the node.
    #[default]
    NoSchedule,
    /// They are placed on the node only if no other fits.
    PreferNoSchedule,
    /// They are not placed on the node, and those on it move away.
    NoExecute,
}

impl TaintEffect {
    pub const ALL: [Self; 3] = [Self::NoSchedule, Self::PreferNoSchedule, Self::NoExecute];

    pub const fn name(self) -> &'static str {
        match self {
            Self::NoSchedule => "NoSchedule",
            Self::PreferNoSchedule => "PreferNoSchedule",
            Self::NoExecute => "NoExecute",
        }
    }
}

/// A taint of a node: `KEY[=VALUE]:EFFECT`.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "PascalCase", default)]
pub struct Taint {
    pub key: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub value: String,
    pub effect: TaintEffect,
}

impl Taint {
    /// Returns the name and value of the node label that holds the taint.
    pub fn label(&self) -> (String, String) {
        let name = format!("{LABEL_PREFIX}{}.{}", self.effect, self.key);
        (name, self.value.clone())
    }

    /// Returns the taint that a node label holds, if it is a well-formed one.
    pub fn from_label(name: &str, value: &str) -> Option<Self> {
        let (effect, key) = name.strip_prefix(LABEL_PREFIX)?.split_once('.')?;
        let effect = TaintEffect::ALL
            .into_iter()
            .find(|it| it.name() == effect)?;
        (is_key(key) && is_value(value)).then(|| Self {
            key: key.to_owned(),
            value: value.to_owned(),
            effect,
        })
    }
}

impl NodeSpec {
    pub fn taints(&self) -> impl Iterator<Item = Taint> {
        let from_prefix = (Bound::Included(LABEL_PREFIX), Bound::Unbounded);
        let labels = self.labels.range::<str, _>(from_prefix);
        let labels = labels.take_while(|(name, _)| name.starts_with(LABEL_PREFIX));
        labels.filter_map(|(name, value)| Taint::from_label(name, value))
    }
}

/// One entry of `Swarmr.Tolerations`: `KEY[=VALUE][:EFFECT]`, or `*[:EFFECT]` for every key.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Toleration {
    /// The taint's key. By default, every key.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub key: String,
    /// The taint's value. By default, any value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The taint's effect. By default, every effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub effect: Option<TaintEffect>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl Toleration {
    pub fn tolerates(&self, taint: &Taint) -> bool {
        (self.key.is_empty() || self.key == taint.key)
            && self
                .value
                .as_ref()
                .is_none_or(|value| *value == taint.value)
            && self.effect.is_none_or(|effect| effect == taint.effect)
    }

    pub(crate) fn is_valid(&self) -> bool {
        if self.key.is_empty() {
            self.value.is_none()
        } else {
            is_key(&self.key) && self.value.as_deref().is_none_or(is_value)
        }
    }
}

fn is_key(key: &str) -> bool {
    (1..=317).contains(&key.len()) && key.chars().all(|char| is_name_char(char) || char == '/')
}

fn is_value(value: &str) -> bool {
    value.len() <= 63 && value.chars().all(is_name_char)
}

impl fmt::Display for TaintEffect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for TaintEffect {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let found = Self::ALL
            .into_iter()
            .find(|it| it.name().eq_ignore_ascii_case(text));
        let allowed = "NoSchedule, PreferNoSchedule or NoExecute";
        found.ok_or_else(|| ParseError::new("taint effect", text, allowed))
    }
}

impl fmt::Display for Taint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.value.as_str() {
            "" => write!(f, "{}:{}", self.key, self.effect),
            value => write!(f, "{}={value}:{}", self.key, self.effect),
        }
    }
}

impl FromStr for Taint {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let invalid = |allowed| ParseError::new("taint", text, allowed);
        let syntax = "KEY[=VALUE]:EFFECT, such as gpu=true:NoSchedule";
        let (rest, effect) = text.rsplit_once(':').ok_or_else(|| invalid(syntax))?;
        let (key, value) = rest.split_once('=').unwrap_or((rest, ""));
        if !is_key(key) || !is_value(value) {
            return Err(invalid(CHARACTERS));
        }
        Ok(Self {
            key: key.to_owned(),
            value: value.to_owned(),
            effect: effect.parse()?,
        })
    }
}

impl fmt::Display for Toleration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.key.is_empty() { "*" } else { &self.key })?;
        if let Some(value) = &self.value {
            write!(f, "={value}")?;
        }
        self.effect.map_or(Ok(()), |effect| write!(f, ":{effect}"))
    }
}

impl FromStr for Toleration {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let (rest, effect) = match text.rsplit_once(':') {
            Some((rest, effect)) => (rest, Some(effect.parse()?)),
            None => (text, None),
        };
        let (key, value) = crate::parse::option(rest);
        let toleration = Self {
            key: if key == "*" { "" } else { key }.to_owned(),
            value: value.map(str::to_owned),
            effect,
            ..Self::default()
        };
        if key.is_empty() || !toleration.is_valid() {
            let allowed = format!("* or KEY[=VALUE][:EFFECT], with {CHARACTERS}");
            return Err(ParseError::new("toleration", text, allowed));
        }
        Ok(toleration)
    }
}
