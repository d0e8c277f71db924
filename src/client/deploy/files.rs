//! Secrets and configs of a stack. Their content cannot be changed, so another content is another
//! object: `s_key`, then `s_key.2`, …; services are given the newest.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};
use swarmr_api_types::{Created, Version};
use swarmr_compose::StackFile;
use swarmr_spec::config::Payload;
use swarmr_spec::nullable::nullable;
use swarmr_spec::service::Labels;

use super::DeployError;
use super::change::{Doing, Journal, Verb};
use crate::{Client, ClientError, filters, target};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Secret,
    Config,
}

impl Kind {
    /// In the API's paths.
    pub const fn path(self) -> &'static str {
        match self {
            Self::Secret => "secrets",
            Self::Config => "configs",
        }
    }

    /// As the API's keys begin.
    const fn word(self) -> &'static str {
        match self {
            Self::Secret => "Secret",
            Self::Config => "Config",
        }
    }

    const fn noun(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::Config => "config",
        }
    }
}

/// A secret or a config as lists show it; a secret's data is never shown.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Held {
    #[serde(rename = "ID")]
    pub id: String,
    version: Version,
    pub spec: HeldSpec,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HeldSpec {
    pub name: String,
    #[serde(default, deserialize_with = "nullable")]
    labels: Labels,
    #[serde(default, deserialize_with = "nullable")]
    data: Payload,
}

/// Which object a service is given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Placed {
    pub(super) name: String,
    id: String,
}

/// Makes what is missing or has other content, by the names that the file gives.
pub(super) async fn place(
    client: &Client,
    kind: Kind,
    files: &[StackFile],
    journal: &mut Journal<'_>,
) -> Result<BTreeMap<String, Placed>, DeployError> {
    let mut placed = BTreeMap::new();
    for file in files {
        let named = filters(&[("name".to_owned(), file.name.clone())]).unwrap_or_default();
        let held: Vec<Held> = client
            .get(&target(&[kind.path()], &[("filters", &named)]))
            .await?;
        let newest = held
            .into_iter()
            .filter_map(|held| Some((generation(&held.spec.name, &file.name)?, held)))
            .max_by_key(|(generation, _)| *generation);
        let object = match newest {
            Some((_, held)) if file.external => Placed {
                name: held.spec.name,
                id: held.id,
            },
            None if file.external => {
                return Err(DeployError::Missing {
                    noun: kind.noun(),
                    name: file.name.clone(),
                });
            }
            None => create(client, kind, file, &file.name, journal).await?,
            Some((generation, held)) => {
                renew(client, kind, file, generation, held, journal).await?
            }
        };
        placed.insert(file.name.clone(), object);
    }
    Ok(placed)
}

/// `s_key` is the first generation of `s_key`, `s_key.7` the seventh.
fn generation(name: &str, base: &str) -> Option<u64> {
    let rest = name.strip_prefix(base)?;
    if rest.is_empty() {
        return Some(1);
    }
    rest.strip_prefix('.')?
        .parse()
        .ok()
        .filter(|generation| *generation > 1)
}

fn body(file: &StackFile, name: &str) -> Value {
    let mut body = json!({"Name": name, "Labels": file.labels});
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

async fn create(
    client: &Client,
    kind: Kind,
    file: &StackFile,
    name: &str,
    journal: &mut Journal<'_>,
) -> Result<Placed, DeployError> {
    let mut id = String::new();
    if journal.begin(Verb::Create, &format!("{} {name}", kind.noun()), "")? {
        let target = target(&[kind.path(), "create"], &[]);
        let created: Created = client.post(&target, &body(file, name)).await?;
        id = created.id;
    }
    Ok(Placed {
        name: name.to_owned(),
        id,
    })
}

/// Keeps an object whose content is the same, and makes the next one otherwise.
async fn renew(
    client: &Client,
    kind: Kind,
    file: &StackFile,
    generation: u64,
    held: Held,
    journal: &mut Journal<'_>,
) -> Result<Placed, DeployError> {
    let next = format!("{}.{}", file.name, generation + 1);
    let (id, name) = (held.id, held.spec.name);
    let is_same = match kind {
        Kind::Config => file.data.as_ref() == Some(&held.spec.data),
        // Nobody is shown a secret. The daemon takes new labels for one, and refuses other content.
        Kind::Secret if journal.doing == Doing::Tell => {
            journal.say(&format!(
                "secret {name}: whether its content changed is only seen by deploying"
            ));
            true
        }
        Kind::Secret => {
            let version = held.version.index.to_string();
            let target = target(&["secrets", &id, "update"], &[("version", &version)]);
            match client.post_bytes(&target, &body(file, &name)).await {
                Ok(_) => return Ok(Placed { name, id }),
                Err(ClientError::Refused { message, .. })
                    if message.contains("only updates to Labels") =>
                {
                    false
                }
                Err(error) => return Err(error.into()),
            }
        }
    };
    if !is_same {
        return create(client, kind, file, &next, journal).await;
    }
    if file.labels != held.spec.labels
        && journal.begin(Verb::Update, &format!("{} {name}", kind.noun()), "labels")?
    {
        let version = held.version.index.to_string();
        let target = target(&[kind.path(), &id, "update"], &[("version", &version)]);
        client.post_bytes(&target, &body(file, &name)).await?;
    }
    Ok(Placed { name, id })
}

/// Puts the objects' names and ids where a service refers to them by the names in the file.
pub(super) fn refer(references: &mut [Value], kind: Kind, placed: &BTreeMap<String, Placed>) {
    let (name, id) = (format!("{}Name", kind.word()), format!("{}ID", kind.word()));
    for reference in references {
        if let Some(object) = reference[&name].as_str().and_then(|name| placed.get(name)) {
            reference[&id] = json!(object.id);
            reference[&name] = json!(object.name);
        }
    }
}

/// The names of the secrets or configs that a service refers to.
pub fn referred(references: &[Value], kind: Kind) -> impl Iterator<Item = &str> {
    let name = match kind {
        Kind::Secret => "SecretName",
        Kind::Config => "ConfigName",
    };
    references
        .iter()
        .filter_map(move |reference| reference[name].as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generations_are_numbered_from_the_second_on() {
        for (name, expected) in [
            ("s_key", Some(1)),
            ("s_key.2", Some(2)),
            ("s_key.10", Some(10)),
            ("s_key.1", None),
            ("s_key.x", None),
            ("s_keys", None),
            ("other", None),
        ] {
            assert_eq!(generation(name, "s_key"), expected, "{name}");
        }
    }

    #[test]
    fn references_follow_the_newest_object() {
        let mut references = [json!({"ConfigID": "", "ConfigName": "s_a", "File": {"Name": "/a"}})];
        let placed = Placed {
            name: "s_a.2".to_owned(),
            id: "x".to_owned(),
        };
        refer(
            &mut references,
            Kind::Config,
            &[("s_a".to_owned(), placed)].into(),
        );
        assert_eq!(
            references[0],
            json!({"ConfigID": "x", "ConfigName": "s_a.2", "File": {"Name": "/a"}})
        );
    }
}
