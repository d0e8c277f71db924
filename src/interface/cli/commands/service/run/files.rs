//! The configs behind `swarmr run --file`.
//!
//! New content gets a new config, so that it takes effect in the same update as the other options,
//! and a rollback restores the old content.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::PermissionsExt as _;

use serde_json::Value;
use swarmr_api_types::Config;
use swarmr_client::api;
use swarmr_client::deploy::{DeployMode, files_of};
use swarmr_spec::config::{Payload, RUN_LABEL};
use swarmr_spec::file::FileKind;
use swarmr_spec::parse::FileReference;
use swarmr_spec::{ConfigSpec, Nanos};

use super::values::FileOption;
use crate::commands::service::references;
use crate::connect::context::Context;
use crate::connect::input;
use crate::output::failure::{Exit, Failure};

/// The label with the file's path in the container.
const TARGET: &str = "io.swarmr.run.target";
/// A younger config may belong to a concurrent `run` that has not written its service yet.
const MIN_ORPHAN_AGE: Nanos = Nanos::from_secs(60);

pub(super) struct LocalFile {
    option: FileOption,
    data: Payload,
    mode: u32,
}

impl LocalFile {
    pub(super) fn read(option: &FileOption) -> Result<Self, Failure> {
        let source = option.source.display();
        let failed = |error| Failure::error(format!("--file {source}: {error}"));
        let file = File::open(&option.source).map_err(failed)?;
        let metadata = file.metadata().map_err(failed)?;
        if metadata.is_dir() {
            return Err(Failure::usage(format!("--file {source} is a directory"))
                .next("Give one --file for each file, or mount the directory with -v."));
        }
        let is_executable = metadata.permissions().mode() & 0o100 != 0;
        Ok(Self {
            option: option.clone(),
            data: Payload(input::bytes(file).map_err(failed)?.into()),
            mode: if is_executable { 0o555 } else { 0o444 },
        })
    }
}

/// Creates the configs that the service does not have yet. Returns the references for its spec.
pub(super) async fn store(
    context: &Context,
    service: &str,
    files: &[LocalFile],
    mode: DeployMode,
) -> Result<Vec<Value>, Failure> {
    if files.is_empty() {
        return Ok(Vec::new());
    }
    let owned = list(context, format!("{RUN_LABEL}={service}")).await?;
    let mut stored = Vec::new();
    for file in files {
        let target = &file.option.target;
        let is_same = |config: &&Config| {
            config.spec.labels.get(TARGET) == Some(target) && config.spec.data == file.data
        };
        let (id, name) = match owned.iter().find(is_same) {
            Some(config) => (config.id.to_string(), config.spec.name.clone()),
            None => create(context, service, file, mode).await?,
        };
        let reference = FileReference {
            source: name,
            target: target.clone(),
            uid: "0".to_owned(),
            gid: "0".to_owned(),
            mode: file.mode,
        };
        stored.push(references::file_reference(
            FileKind::Config,
            &id,
            &reference,
        ));
    }
    // The order of the options must not count as a change.
    stored.sort_by_key(references::mount_target);
    Ok(stored)
}

/// Returns the new config's ID and name.
async fn create(
    context: &Context,
    service: &str,
    file: &LocalFile,
    mode: DeployMode,
) -> Result<(String, String), Failure> {
    let labels = [(RUN_LABEL, service), (TARGET, file.option.target.as_str())];
    let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let spec = ConfigSpec {
        // A config's name has at most 64 characters.
        name: format!("{service:.55}-{:08x}", rand::random::<u32>()),
        labels: labels.into_iter().collect(),
        data: file.data.clone(),
        templating: None,
    };
    if mode == DeployMode::DryRun {
        return Ok((String::new(), spec.name));
    }
    let request = api::configs::create().json(&spec);
    let created = context.client.call(request).await;
    let about = format!("--file {}", file.option.source.display());
    let created = created.map_err(|error| Failure::from(error).about(&about))?;
    Ok((created.id, spec.name))
}

async fn list(context: &Context, label: String) -> Result<Vec<Config>, Failure> {
    let request = api::configs::list().filters(&[("label".to_owned(), label)]);
    context.call(request).await
}

/// Removes the configs from `--file` that no service uses or can roll back to: those of `services`,
/// and any that other removals left behind. A failure is only a warning.
pub(in crate::commands::service) async fn remove_unused_configs(
    context: &Context,
    services: &[&str],
) {
    match remove_unused(context, services).await {
        Err(failure) if failure.exit != Exit::NotFound => {
            let warning = failure.about("warning: cannot remove unused configs");
            context.say(&warning.message);
        }
        _ => {}
    }
}

async fn remove_unused(context: &Context, owners: &[&str]) -> Result<(), Failure> {
    let mut configs = list(context, RUN_LABEL.to_owned()).await?;
    let now = context.now();
    configs.retain(|config| {
        config.spec.labels.get(RUN_LABEL).is_some_and(|owner| {
            owners.contains(&owner.as_str()) || now - config.meta.created_at >= MIN_ORPHAN_AGE
        })
    });
    if configs.is_empty() {
        return Ok(());
    }
    let services = context.call(api::services::list()).await?;
    let used: BTreeSet<String> = services
        .iter()
        .flat_map(|service| std::iter::once(&service.spec).chain(&service.previous_spec))
        .flat_map(|spec| files_of(spec))
        .collect();
    configs.retain(|config| !used.contains(config.spec.name.as_str()));
    for config in configs {
        let request = api::configs::remove(&config.id.to_string());
        match context.client.execute(request).await.map_err(Failure::from) {
            // Another command has removed it, or has started to use it.
            Err(failure) if matches!(failure.exit, Exit::NotFound | Exit::Conflict) => {}
            result => result?,
        }
    }
    Ok(())
}
