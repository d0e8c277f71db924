//! Init containers, which run before a task's main container.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ContainerSpec;
use crate::nullable::{is_default, nullable};
use crate::parse::ParseError;
use crate::service::Labels;

/// One entry of `InitContainers`. It runs to completion on the task's node, with the task's
/// networks and mounts, before the next init container or the main container starts. If it fails,
/// the task fails.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct InitContainer {
    pub name: String,
    pub image: String,
    /// Replaces the image's entry point.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub command: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub args: Vec<String>,
    /// Variables that are added to the main container's environment.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub env: Vec<String>,
    /// Defaults to the main container's user.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub user: String,
}

impl InitContainer {
    /// Returns the spec to run: the main container's spec with this entry's overrides.
    pub fn container(&self, task: &ContainerSpec) -> ContainerSpec {
        let mut env = task.env.clone();
        env.extend(self.env.iter().cloned());
        ContainerSpec {
            image: self.image.clone(),
            labels: Labels::new(),
            command: self.command.clone(),
            args: self.args.clone(),
            dir: String::new(),
            user: if self.user.is_empty() {
                task.user.clone()
            } else {
                self.user.clone()
            },
            env,
            healthcheck: None,
            ..task.clone()
        }
    }
}

impl fmt::Display for InitContainer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.name, self.image)?;
        for word in &self.args {
            write!(f, ",{word}")?;
        }
        Ok(())
    }
}

impl FromStr for InitContainer {
    type Err = ParseError;

    /// Parses a name, an image and the command's arguments, as in `migrate=app:2,rake,db:migrate`.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let invalid = || {
            ParseError::new(
                "init container",
                text,
                "NAME=IMAGE[,ARGUMENT…], such as migrate=app:2,rake,db:migrate",
            )
        };
        let (name, rest) = text.split_once('=').ok_or_else(invalid)?;
        let mut words = rest.split(',').map(str::to_owned);
        let image = words.next().filter(|image| !image.is_empty());
        let image = image.ok_or_else(invalid)?;
        if name.is_empty() {
            return Err(invalid());
        }
        Ok(Self {
            name: name.to_owned(),
            image,
            args: words.collect(),
            ..Self::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn init_container_syntax_is_parsed() {
        let init: InitContainer = "migrate=app:2,rake,db:migrate".parse().unwrap();
        assert_eq!(init.name, "migrate");
        assert_eq!(init.image, "app:2");
        assert_eq!(init.args, ["rake", "db:migrate"]);
        assert_eq!(init.to_string(), "migrate=app:2,rake,db:migrate");
        for invalid in ["", "migrate", "=app:2", "migrate=", "migrate=,x"] {
            assert_eq!(
                invalid.parse::<InitContainer>().unwrap_err().what,
                "init container",
                "{invalid}"
            );
        }
    }

    #[test]
    fn init_container_inherits_task_settings_but_not_the_command() {
        let task = ContainerSpec {
            image: "app:2".to_owned(),
            args: vec!["serve".to_owned()],
            env: vec!["A=1".to_owned()],
            user: "app".to_owned(),
            healthcheck: Some(crate::container::Healthcheck::default()),
            ..ContainerSpec::default()
        };
        let mut init: InitContainer = "one=tools:1,check".parse().unwrap();
        init.env.push("B=2".to_owned());
        let built = init.container(&task);
        assert_eq!(
            (built.image.as_str(), built.user.as_str()),
            ("tools:1", "app")
        );
        assert_eq!(built.args, ["check"]);
        assert_eq!(built.env, ["A=1", "B=2"]);
        assert_eq!(built.healthcheck, None);
    }
}
