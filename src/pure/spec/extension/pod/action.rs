//! The requests and commands that probes and hooks perform, and their shared syntax.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::PortRef;
use crate::nullable::{is_default, nullable};
use crate::parse::{self, OptionList, ParseError};
use crate::service::Labels;

const SHELL: [&str; 2] = ["/bin/sh", "-c"];

/// An HTTP GET request to the task's address. A status from 200 to 399 is a success.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct HttpAction {
    #[serde(deserialize_with = "nullable")]
    pub port: PortRef,
    /// The path and query. Defaults to `/`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub path: String,
    /// Uses HTTPS, without verifying the certificate.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub tls: bool,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub headers: Labels,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// A call of the gRPC health checking protocol at the task's address.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct GrpcAction {
    #[serde(deserialize_with = "nullable")]
    pub port: PortRef,
    /// The service to check. By default, the server as a whole.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub service: String,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl HttpAction {
    /// Returns the path and query to request.
    pub fn path(&self) -> &str {
        if self.path.is_empty() {
            "/"
        } else {
            &self.path
        }
    }

    /// Parses `PORT[/PATH]`, the value of the option `scheme`.
    pub(super) fn parse(scheme: &str, text: &str) -> Result<Self, ParseError> {
        let (port, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        Ok(Self {
            port: port.parse()?,
            path: path.to_owned(),
            tls: scheme == "https",
            ..Self::default()
        })
    }

    pub(super) fn write(&self, list: &mut OptionList) {
        let scheme = if self.tls { "https" } else { "http" };
        list.push(format_args!("{scheme}={}{}", self.port, self.path));
        for (name, value) in &self.headers {
            list.push(format_args!("header={name}:{value}"));
        }
    }
}

/// The text of a probe or hook, split into its parts.
pub(super) struct ActionText {
    /// The names and values of all options except headers and the command.
    pub(super) options: Vec<(String, String)>,
    pub(super) headers: Labels,
    pub(super) command: Vec<String>,
}

impl ActionText {
    /// Splits `text`, which is the text of a `what` with the given `syntax`.
    pub(super) fn parse(what: &'static str, syntax: &str, text: &str) -> Result<Self, ParseError> {
        let invalid = |allowed: &str| ParseError::new(what, text, allowed);
        let (options, command) = text.split_at(command_start(text).unwrap_or(text.len()));
        let mut parts = Self {
            options: Vec::new(),
            headers: Labels::new(),
            command: match command.split_once('=') {
                Some((_, rest)) if rest.trim().is_empty() => {
                    return Err(invalid("a command after ="));
                }
                Some(("cmd", line)) => [SHELL[0], SHELL[1], line].map(str::to_owned).into(),
                Some((_, line)) => parse::words(line)?,
                None => Vec::new(),
            },
        };
        if options.is_empty() {
            return Ok(parts);
        }
        let mut seen = BTreeSet::new();
        for field in parse::fields(options.strip_suffix(',').unwrap_or(options))? {
            let (name, Some(value)) = parse::option(&field) else {
                return Err(invalid(syntax));
            };
            if name == "header" {
                let header = value.split_once(':');
                let (name, value) = header.ok_or_else(|| invalid("header=NAME:VALUE"))?;
                parts
                    .headers
                    .insert(name.trim().to_owned(), value.trim().to_owned());
            } else if seen.insert(name.to_owned()) || name == "env" {
                parts.options.push((name.to_owned(), value.to_owned()));
            } else {
                return Err(invalid(&format!("the option {name} at most once")));
            }
        }
        Ok(parts)
    }
}

/// Finds the field `cmd=` or `exec=`, which takes the rest of the text.
fn command_start(text: &str) -> Option<usize> {
    let mut is_quoted = false;
    let after_commas = text.char_indices().filter_map(|(index, char)| {
        is_quoted ^= char == '"';
        (char == ',' && !is_quoted).then_some(index + 1)
    });
    let mut starts = [0].into_iter().chain(after_commas);
    starts.find(|start| {
        ["cmd=", "exec="]
            .iter()
            .any(|it| text[*start..].starts_with(it))
    })
}

pub(super) fn write_command(command: &[String], list: &mut OptionList) {
    match command {
        [] => {}
        [shell, flag, line] if [shell, flag] == SHELL && !line.trim().is_empty() => {
            list.push_rest(format!("cmd={line}"));
        }
        words => {
            let words: Vec<_> = words.iter().map(|word| parse::quote_word(word)).collect();
            list.push_rest(format!("exec={}", words.join(" ")));
        }
    }
}
