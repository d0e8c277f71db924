//! Plans the import of secrets and configs.

use serde_json::{Value, json};

use super::plan::{EXISTS, ImportAction, ImportOptions, Item, Kind, Note};
use super::swarm::{File, Swarm};

pub(super) fn configs(docker_swarm: &Swarm, destination: &Swarm) -> Vec<Item> {
    let action = |config: &File| match find(&destination.configs, config) {
        Some(existing) if existing.spec.data == config.spec.data => {
            ImportAction::Stays(EXISTS.to_owned())
        }
        Some(_) => {
            ImportAction::Stays("already exists with different content; not changed".to_owned())
        }
        None => ImportAction::Made(body(config)),
    };
    let item = |config: &File| Item {
        kind: Kind::Config,
        name: config.spec.name.clone(),
        fate: action(config),
        notes: Vec::new(),
    };
    sorted(&docker_swarm.configs)
        .into_iter()
        .map(item)
        .collect()
}

pub(super) fn secrets(
    docker_swarm: &Swarm,
    destination: &Swarm,
    import_options: &ImportOptions,
) -> Vec<Item> {
    let item = |secret: &File| {
        let name = secret.spec.name.clone();
        let mut notes = Vec::new();
        let fate = if find(&destination.secrets, secret).is_some() {
            ImportAction::Stays(EXISTS.to_owned())
        } else if import_options.contents.contains(&name) {
            if let Some(driver) = driver(secret) {
                notes.push(Note::Dropped(format!(
                    "secret driver {driver}: swarmr stores the current content itself"
                )));
            }
            ImportAction::Made(body(secret))
        } else if let Some(driver) = driver(secret) {
            ImportAction::LeftOut(format!(
                "its content comes from the driver {driver}, and swarmr does not support secret drivers; use \
                 --secret {name}=FILE to store it in swarmr"
            ))
        } else {
            ImportAction::Lacks([name.clone()].into())
        };
        Item {
            kind: Kind::Secret,
            name,
            fate,
            notes,
        }
    };
    sorted(&docker_swarm.secrets)
        .into_iter()
        .map(item)
        .collect()
}

fn driver(secret: &File) -> Option<&str> {
    let name = &secret.spec.driver.as_ref()?.name;
    (!name.is_empty()).then_some(name)
}

fn sorted(files: &[File]) -> Vec<&File> {
    let mut files: Vec<&File> = files.iter().collect();
    files.sort_by(|left, right| left.spec.name.cmp(&right.spec.name));
    files
}

fn find<'a>(destination: &'a [File], file: &File) -> Option<&'a File> {
    destination.iter().find(|it| it.spec.name == file.spec.name)
}

fn body(file: &File) -> Value {
    let spec = &file.spec;
    let mut body = json!({"Name": spec.name, "Labels": spec.labels});
    if !spec.data.is_empty() {
        body["Data"] = json!(spec.data);
    }
    if let Some(templating) = &spec.templating {
        body["Templating"] = json!(templating);
    }
    body
}
