//! Secrets and configs of a stack, as the API takes and lists them.

use serde::Deserialize;
use serde_json::{Value, json};
use swarmr_compose::StackFile;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Secret,
    Config,
}

impl Kind {
    /// Returns the segment used in API paths.
    pub const fn path(self) -> &'static str {
        match self {
            Self::Secret => "secrets",
            Self::Config => "configs",
        }
    }
}

/// A secret or config as the API lists it.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListedFile {
    #[serde(rename = "ID")]
    pub id: String,
    pub spec: ListedFileSpec,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListedFileSpec {
    pub name: String,
}

pub(super) fn body(file: &StackFile) -> Value {
    let mut body = json!({"Name": file.name, "Labels": file.labels});
    if let Some(data) = &file.data {
        body["Data"] = json!(data);
    }
    if let Some(driver) = &file.driver {
        body["Driver"] = json!({"Name": driver, "Options": file.driver_opts});
    }
    if let Some(driver) = &file.template_driver {
        body["Templating"] = json!({"Name": driver});
    }
    body
}
