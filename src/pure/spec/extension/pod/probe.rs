//! Startup, readiness and liveness probes.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::action::{ActionText, write_command};
use super::{GrpcAction, HttpAction, PortRef};
use crate::Nanos;
use crate::nullable::{is_default, nullable};
use crate::parse::{self, OptionList, ParseError};

const SYNTAX: &str = "one of http=PORT[/PATH], https=PORT[/PATH], tcp=PORT, grpc=PORT[,service=NAME], \
    cmd=SHELL or exec=PROGRAM, with the options period, timeout, delay, failures, successes and \
    header, such as http=8080/ready,period=5s; put options before cmd and exec";

/// A check that the agent repeats. Exactly one of `Http`, `Tcp`, `Grpc` and `Command` is set.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Probe {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http: Option<HttpAction>,
    /// A port that must accept a connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tcp: Option<PortRef>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grpc: Option<GrpcAction>,
    /// A program and its arguments, which must exit with 0 in the container.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub command: Vec<String>,
    /// Time from the container's start to the first attempt. Defaults to 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub initial_delay: Option<Nanos>,
    /// Time between attempts. Defaults to 10 s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub period: Option<Nanos>,
    /// Time limit of one attempt. Defaults to 1 s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Nanos>,
    /// Consecutive failures after which the probe has failed. Defaults to 3.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure_threshold: Option<u32>,
    /// Consecutive successes after which the probe has passed. Defaults to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub success_threshold: Option<u32>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl Probe {
    pub fn initial_delay(&self) -> Nanos {
        self.initial_delay.unwrap_or(Nanos::ZERO)
    }

    pub fn period(&self) -> Nanos {
        self.period.unwrap_or(Nanos::from_secs(10))
    }

    pub fn timeout(&self) -> Nanos {
        self.timeout.unwrap_or(Nanos::from_secs(1))
    }

    pub fn failure_threshold(&self) -> u32 {
        self.failure_threshold.unwrap_or(3)
    }

    pub fn success_threshold(&self) -> u32 {
        self.success_threshold.unwrap_or(1)
    }

    pub(crate) fn action_count(&self) -> usize {
        usize::from(self.http.is_some())
            + usize::from(self.tcp.is_some())
            + usize::from(self.grpc.is_some())
            + usize::from(!self.command.is_empty())
    }
}

fn threshold(text: &str) -> Result<u32, ParseError> {
    let count = text.parse().ok().filter(|count| *count > 0);
    count.ok_or_else(|| ParseError::new("threshold", text, "a whole number of 1 or more"))
}

impl FromStr for Probe {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let invalid = |allowed| ParseError::new("probe", text, allowed);
        let parts = ActionText::parse("probe", SYNTAX, text)?;
        let mut probe = Self {
            command: parts.command,
            ..Self::default()
        };
        let mut service = None;
        for (name, value) in &parts.options {
            match name.as_str() {
                "http" | "https" if probe.http.is_none() => {
                    probe.http = Some(HttpAction::parse(name, value)?);
                }
                "tcp" => probe.tcp = Some(value.parse()?),
                "grpc" => probe.grpc.get_or_insert_default().port = value.parse()?,
                "service" => service = Some(value),
                "delay" => probe.initial_delay = Some(parse::duration(value)?),
                "period" => probe.period = Some(parse::duration(value)?),
                "timeout" => probe.timeout = Some(parse::duration(value)?),
                "failures" => probe.failure_threshold = Some(threshold(value)?),
                "successes" => probe.success_threshold = Some(threshold(value)?),
                _ => return Err(invalid(SYNTAX)),
            }
        }
        if probe.action_count() != 1 {
            return Err(invalid(SYNTAX));
        }
        if let Some(service) = service {
            let grpc = probe.grpc.as_mut();
            let grpc = grpc.ok_or_else(|| invalid("service only with grpc"))?;
            grpc.service.clone_from(service);
        }
        match &mut probe.http {
            Some(http) => http.headers = parts.headers,
            None if parts.headers.is_empty() => {}
            None => return Err(invalid("header only with http or https")),
        }
        Ok(probe)
    }
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut list = OptionList::default();
        if let Some(http) = &self.http {
            http.write(&mut list);
        }
        list.value("tcp", self.tcp.as_ref());
        if let Some(grpc) = &self.grpc {
            list.value("grpc", Some(&grpc.port));
            list.text("service", &grpc.service);
        }
        list.value("period", self.period);
        list.value("timeout", self.timeout);
        list.value("delay", self.initial_delay);
        list.value("failures", self.failure_threshold);
        list.value("successes", self.success_threshold);
        write_command(&self.command, &mut list);
        list.fmt(f)
    }
}
