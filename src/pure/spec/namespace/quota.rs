//! Quotas, which limit what a namespace may use.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::parse::{self, OptionList, ParseError};

/// The limits of a namespace. An absent field means no limit.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Quota {
    /// Sum of the tasks' CPU reservations, in units of 10^-9.
    #[serde(rename = "NanoCPUs", skip_serializing_if = "Option::is_none")]
    pub nano_cpus: Option<i64>,
    /// Sum of the tasks' memory reservations.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<i64>,
    /// Sum of the tasks' CPU limits, in units of 10^-9.
    #[serde(rename = "LimitNanoCPUs", skip_serializing_if = "Option::is_none")]
    pub limit_nano_cpus: Option<i64>,
    /// Sum of the tasks' memory limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_memory_bytes: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tasks: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub services: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secrets: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub configs: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub networks: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volumes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub published_ports: Option<u64>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// What a quota can limit.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum QuotaResource {
    Cpu,
    Memory,
    LimitCpu,
    LimitMemory,
    Tasks,
    Services,
    Secrets,
    Configs,
    Networks,
    Volumes,
    #[serde(rename = "ports")]
    PublishedPorts,
}

impl QuotaResource {
    pub const ALL: [Self; 11] = [
        Self::Cpu,
        Self::Memory,
        Self::LimitCpu,
        Self::LimitMemory,
        Self::Tasks,
        Self::Services,
        Self::Secrets,
        Self::Configs,
        Self::Networks,
        Self::Volumes,
        Self::PublishedPorts,
    ];

    /// Returns its name in the syntax of [`Quota::set`].
    pub const fn name(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Memory => "memory",
            Self::LimitCpu => "limit-cpu",
            Self::LimitMemory => "limit-memory",
            Self::Tasks => "tasks",
            Self::Services => "services",
            Self::Secrets => "secrets",
            Self::Configs => "configs",
            Self::Networks => "networks",
            Self::Volumes => "volumes",
            Self::PublishedPorts => "ports",
        }
    }

    /// Formats an amount exactly, in the syntax of [`Quota::set`]: `1.5`, `512m` or `10`.
    pub fn format(self, amount: i64) -> String {
        let sign = if amount < 0 { "-" } else { "" };
        let size = amount.unsigned_abs();
        match self {
            Self::Cpu | Self::LimitCpu => format!("{sign}{}", parse::exact_cpus(size)),
            Self::Memory | Self::LimitMemory => format!("{sign}{}", parse::exact_size(size)),
            _ => amount.to_string(),
        }
    }
}

impl Quota {
    pub fn limit(&self, resource: QuotaResource) -> Option<i64> {
        let count = match resource {
            QuotaResource::Cpu => return self.nano_cpus,
            QuotaResource::Memory => return self.memory_bytes,
            QuotaResource::LimitCpu => return self.limit_nano_cpus,
            QuotaResource::LimitMemory => return self.limit_memory_bytes,
            QuotaResource::Tasks => self.tasks,
            QuotaResource::Services => self.services,
            QuotaResource::Secrets => self.secrets,
            QuotaResource::Configs => self.configs,
            QuotaResource::Networks => self.networks,
            QuotaResource::Volumes => self.volumes,
            QuotaResource::PublishedPorts => self.published_ports,
        };
        count.map(|count| i64::try_from(count).unwrap_or(i64::MAX))
    }

    /// Sets the limits in a list such as `cpu=2,memory=4g,tasks=10`. The value `none` removes a limit.
    /// After an error, nothing has changed.
    pub fn set(&mut self, text: &str) -> Result<(), ParseError> {
        let mut quota = self.clone();
        for field in text.split(',').filter(|_| !text.is_empty()) {
            let (name, value) = parse::option(field);
            let resource = QuotaResource::ALL.into_iter().find(|it| it.name() == name);
            let (Some(resource), Some(value)) = (resource, value) else {
                let names = QuotaResource::ALL.map(QuotaResource::name).join(", ");
                let allowed = format!("RESOURCE=AMOUNT or RESOURCE=none, for one of {names}");
                return Err(ParseError::new("quota", field, allowed));
            };
            let value = Some(value.trim()).filter(|value| *value != "none");
            let cpus = || value.map(parse::cpus).transpose();
            let bytes = || value.map(parse::bytes).transpose();
            let count = || value.map(parse::count).transpose();
            match resource {
                QuotaResource::Cpu => quota.nano_cpus = cpus()?,
                QuotaResource::Memory => quota.memory_bytes = bytes()?,
                QuotaResource::LimitCpu => quota.limit_nano_cpus = cpus()?,
                QuotaResource::LimitMemory => quota.limit_memory_bytes = bytes()?,
                QuotaResource::Tasks => quota.tasks = count()?,
                QuotaResource::Services => quota.services = count()?,
                QuotaResource::Secrets => quota.secrets = count()?,
                QuotaResource::Configs => quota.configs = count()?,
                QuotaResource::Networks => quota.networks = count()?,
                QuotaResource::Volumes => quota.volumes = count()?,
                QuotaResource::PublishedPorts => quota.published_ports = count()?,
            }
        }
        *self = quota;
        Ok(())
    }
}

impl fmt::Display for QuotaResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut list = OptionList::default();
        for resource in QuotaResource::ALL {
            let limit = self.limit(resource).map(|limit| resource.format(limit));
            list.value(resource.name(), limit);
        }
        list.fmt(f)
    }
}

impl FromStr for Quota {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let mut quota = Self::default();
        quota.set(text).map(|()| quota)
    }
}
