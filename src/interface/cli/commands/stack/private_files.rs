//! Finds the private files of a project in all of its environments, not only in the one that is deployed.

use std::collections::BTreeSet;
use std::path::Path;

use swarmr_compose::application::LocalPath;
use swarmr_compose::{PrivateFiles, Request, private_files};

use super::source::{IgnoreWarnings, Source};
use crate::commands::build::private::is_public;
use crate::commands::project::ENVIRONMENT_VARIABLE;
use crate::output::failure::Failure;

/// Loads each Compose file of the directory by itself, because merging drops what a later file replaces,
/// and with each env file, because a path may come from a variable.
pub(super) fn find(source: &mut Source) -> Result<PrivateFiles, Failure> {
    let request = source.request.clone();
    let first = request.files.first().and_then(|it| it.rsplit('/').next());
    let stems = ["compose", "docker-compose", stem(first.unwrap_or_default())];
    let mut compose_files = BTreeSet::from_iter(request.files.iter().cloned());
    let mut env_files =
        BTreeSet::from([request.env_files.clone(), source.default_env_files.clone()]);
    for name in file_names(Path::new(&request.folder.path)) {
        let path = request.folder.absolute(&name);
        if name.starts_with(".env.") && !is_public(&name) {
            let defaults = source.default_env_files.iter().cloned();
            env_files.insert(defaults.chain([path]).collect());
        } else if stems.contains(&stem(&name))
            && (name.ends_with(".yaml") || name.ends_with(".yml"))
        {
            compose_files.insert(path);
        }
    }
    let mut environment = source.shell.clone();
    environment
        .0
        .insert(ENVIRONMENT_VARIABLE.to_owned(), "*".to_owned());
    let mut all = source.load_with(&IgnoreWarnings, private_files)?;
    for file in &compose_files {
        for env_files in &env_files {
            let other = Request {
                files: vec![file.clone()],
                env_files: env_files.clone(),
                environment: environment.clone(),
                ..request.clone()
            };
            let found =
                source.load_with(&IgnoreWarnings, |_, files| private_files(&other, files))?;
            all.compose_files.extend(found.compose_files);
            all.secrets.extend(found.secrets);
            all.mounted.extend(found.mounted);
        }
    }
    let project = &request.folder.path;
    for path in all
        .mounted
        .iter()
        .filter(|it| Path::new(it).starts_with(project))
    {
        let local = source.local_paths.inspect(path, project);
        all.secrets.extend(credentials_in(path, &local));
    }
    Ok(all)
}

/// Returns the private keys and env files at the source of a mount.
fn credentials_in(source: &str, local: &LocalPath) -> Vec<String> {
    let mut found = Vec::new();
    for file in local.files() {
        let path = format!("{source}{}", file.suffix);
        if file.has_private_key() || Path::new(&path).extension().is_some_and(|it| it == "env") {
            found.push(path);
        }
    }
    found
}

fn stem(name: &str) -> &str {
    name.split('.').next().unwrap_or_default()
}

/// Lists only regular files, because reading a pipe would block.
fn file_names(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let files = entries.filter(|entry| entry.path().is_file());
    files
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect()
}
