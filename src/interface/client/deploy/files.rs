//! Secrets and configs of a stack. Their content is immutable, so new content creates a new
//! object: `s_key`, then `s_key.2`, and so on. Services use the newest. One that is in a config directory
//! gets a new version under its name instead, which running tasks receive.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};
use swarmr_api_types::Version;
use swarmr_compose::StackFile;
use swarmr_compose::references::{FileRef, followed_files};
use swarmr_spec::ServiceSpec;
use swarmr_spec::config::Payload;
use swarmr_spec::file::FileKind;
use swarmr_spec::nullable::nullable;
use swarmr_spec::service::Labels;

use super::DeployError;
use super::change::{ChangeLog, DeployMode, Verb};
use crate::{Client, ClientError, api, filters};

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

    const fn file_kind(self) -> FileKind {
        match self {
            Self::Secret => FileKind::Secret,
            Self::Config => FileKind::Config,
        }
    }

    const fn noun(self) -> &'static str {
        self.file_kind().word()
    }
}

/// A secret or config as the API lists it. A secret's data is never returned.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListedFile {
    #[serde(rename = "ID")]
    pub id: String,
    version: Version,
    pub spec: ListedFileSpec,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListedFileSpec {
    pub name: String,
    #[serde(default, deserialize_with = "nullable")]
    labels: Labels,
    #[serde(default, deserialize_with = "nullable")]
    data: Payload,
}

/// Creates the objects that are missing or whose content changed. Returns all of them, keyed by their
/// names in the Compose file.
pub(super) async fn ensure(
    client: &Client,
    kind: Kind,
    files: &[StackFile],
    services: &[ServiceSpec],
    change_log: &mut ChangeLog<'_>,
) -> Result<BTreeMap<String, FileRef>, DeployError> {
    let followed = followed_files(services, kind.file_kind());
    let mut file_refs = BTreeMap::new();
    for file in files {
        let named = filters(&[("name".to_owned(), file.name.clone())]).unwrap_or_default();
        let request = api::collections::list(kind.path())
            .query(&[("filters", &named)])
            .decode_as();
        let listed: Vec<ListedFile> = client.call(request).await?;
        let newest = listed
            .into_iter()
            .filter_map(|listed| {
                Some((
                    StackFile::generation(&listed.spec.name, &file.name)?,
                    listed,
                ))
            })
            .max_by_key(|(generation, _)| *generation);
        let object = match newest {
            Some((_, listed)) if file.external => FileRef {
                name: listed.spec.name,
                id: listed.id,
            },
            None if file.external => {
                return Err(DeployError::Missing {
                    noun: kind.noun(),
                    name: file.name.clone(),
                });
            }
            None => create(client, kind, file, &file.name, change_log).await?,
            Some((generation, listed)) => {
                let next = (!followed.contains(&file.name))
                    .then(|| format!("{}.{}", file.name, generation + 1));
                renew(client, kind, file, next, listed, change_log).await?
            }
        };
        file_refs.insert(file.name.clone(), object);
    }
    Ok(file_refs)
}

pub(super) fn body(file: &StackFile, name: &str) -> Value {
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
    change_log: &mut ChangeLog<'_>,
) -> Result<FileRef, DeployError> {
    let mut id = String::new();
    if change_log.begin(Verb::Create, &format!("{} {name}", kind.noun()), "")? {
        let request = api::collections::create(kind.path()).json(&body(file, name));
        let created = client.call(request).await?;
        id = created.id;
    }
    Ok(FileRef {
        name: name.to_owned(),
        id,
    })
}

/// Keeps the object if its content is unchanged, and otherwise creates the generation `next`. Without
/// that, it updates the object in place.
async fn renew(
    client: &Client,
    kind: Kind,
    file: &StackFile,
    next: Option<String>,
    listed: ListedFile,
    change_log: &mut ChangeLog<'_>,
) -> Result<FileRef, DeployError> {
    let mut id = listed.id;
    let name = listed.spec.name;
    let is_same = match kind {
        Kind::Config => file.data.as_ref() == Some(&listed.spec.data),
        // A secret's content cannot be read back, so it is compared by submitting it as an update,
        // which the daemon rejects if the content differs. A dry run cannot do that.
        Kind::Secret if change_log.mode == DeployMode::DryRun => {
            change_log.say(&format!(
                "secret {name}: a dry run cannot detect whether its content changed"
            ));
            true
        }
        Kind::Secret => {
            let version = listed.version.index.to_string();
            let request = api::secrets::update(&id)
                .version(&version)
                .json(&body(file, &name));
            match client.execute(request).await {
                Ok(()) => return Ok(FileRef { name, id }),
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
        if let Some(next) = next {
            return create(client, kind, file, &next, change_log).await;
        }
        if change_log.begin(Verb::Update, &format!("{} {name}", kind.noun()), "content")? {
            let version = listed.version.index.to_string();
            let request = api::collections::renew(kind.path(), &id)
                .version(&version)
                .json(&body(file, &name));
            id = client.call(request).await?.id;
        }
        return Ok(FileRef { name, id });
    }
    if file.labels != listed.spec.labels
        && change_log.begin(Verb::Update, &format!("{} {name}", kind.noun()), "labels")?
    {
        let version = listed.version.index.to_string();
        let request = api::collections::update(kind.path(), &id)
            .version(&version)
            .json(&body(file, &name));
        client.execute(request).await?;
    }
    Ok(FileRef { name, id })
}
