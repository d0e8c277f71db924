//! Lifecycle hooks, which run after a container starts or before it stops.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::HttpAction;
use super::action::{ActionText, write_command};
use crate::Nanos;
use crate::nullable::{is_default, nullable};
use crate::parse::{self, OptionList, ParseError};

const SYNTAX: &str = "one of cmd=SHELL, exec=PROGRAM, http=PORT[/PATH], https=PORT[/PATH] or \
    sleep=DURATION, such as sleep=5s; the options user, dir and env go before cmd and exec";

/// One lifecycle hook. Exactly one of `Command`, `Http` and `Sleep` is set.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Hook {
    /// A program and its arguments, which run in the container.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub command: Vec<String>,
    /// The command's user. Defaults to the container's.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub user: String,
    /// The command's working directory. Defaults to the container's.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub dir: String,
    /// Variables that are added to the command's environment.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub env: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http: Option<HttpAction>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sleep: Option<Nanos>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl Hook {
    pub(crate) fn action_count(&self) -> usize {
        usize::from(self.http.is_some())
            + usize::from(self.sleep.is_some())
            + usize::from(!self.command.is_empty())
    }

    /// Returns whether it has settings of a command, but no command.
    pub(crate) fn has_unused_settings(&self) -> bool {
        self.command.is_empty()
            && !(self.user.is_empty() && self.dir.is_empty() && self.env.is_empty())
    }
}

impl FromStr for Hook {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let invalid = |allowed| ParseError::new("hook", text, allowed);
        let parts = ActionText::parse("hook", SYNTAX, text)?;
        let mut hook = Self {
            command: parts.command,
            ..Self::default()
        };
        for (name, value) in parts.options {
            match name.as_str() {
                "http" | "https" if hook.http.is_none() => {
                    hook.http = Some(HttpAction::parse(&name, &value)?);
                }
                "sleep" => hook.sleep = Some(parse::duration(&value)?),
                "user" => hook.user = value,
                "dir" => hook.dir = value,
                "env" => hook.env.push(value),
                _ => return Err(invalid(SYNTAX)),
            }
        }
        if hook.action_count() != 1 || hook.has_unused_settings() {
            return Err(invalid(SYNTAX));
        }
        match &mut hook.http {
            Some(http) => http.headers = parts.headers,
            None if parts.headers.is_empty() => {}
            None => return Err(invalid("header only with http or https")),
        }
        Ok(hook)
    }
}

impl fmt::Display for Hook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut list = OptionList::default();
        if let Some(http) = &self.http {
            http.write(&mut list);
        }
        list.value("sleep", self.sleep);
        list.text("user", &self.user);
        list.text("dir", &self.dir);
        for variable in &self.env {
            list.value("env", Some(variable));
        }
        write_command(&self.command, &mut list);
        list.fmt(f)
    }
}
