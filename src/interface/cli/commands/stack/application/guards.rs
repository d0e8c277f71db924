//! Refuses deployments that are valid, but most likely mistakes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use swarmr_compose::application::{GENERATED_FILE, outline, route_addresses};
use swarmr_compose::lost_variables;
use swarmr_spec::ServiceSpec;
use swarmr_spec::namespace::{DEFAULT, qualify_stack};
use swarmr_spec::release::ReleaseSource;
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::shell::quote;

use super::specs;
use crate::commands::project::PRODUCTION;
use crate::commands::stack::source::{IgnoreWarnings, Source};
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};

/// The result is empty if the stack has no release, or the newest has kept no source.
pub(crate) async fn last_source(context: &Context, stack: &str) -> Result<ReleaseSource, Failure> {
    let client = &context.client;
    let Some(newest) = client.stack_status(stack).await?.newest else {
        return Ok(ReleaseSource::default());
    };
    let release = client.stack_release(stack, newest.release).await?;
    Ok(release.source.unwrap_or_default())
}

/// Refuses to leave out a Compose file of the current release, unless the user has chosen the files.
pub(super) async fn check_compose_files(
    context: &Context,
    stack: &str,
    source: &Source,
    next: &ReleaseSource,
) -> Result<(), Failure> {
    let Some(default) = &source.default_file else {
        return Ok(());
    };
    let client = &context.client;
    let releases = client.stack_releases(stack).await?;
    let Some(current) = releases.iter().find(|it| it.rollback.is_none()) else {
        return Ok(());
    };
    let current = client.stack_release(stack, current.release).await?;
    let project = Path::new(default).parent().unwrap_or(Path::new(""));
    let used = remaining_files(&current.source.unwrap_or_default(), project);
    let included = next.files.iter().map(|file| &file.path);
    let loaded = source.request.files.iter().chain(included);
    let loaded = Vec::from_iter(loaded.filter_map(|file| fs::canonicalize(file).ok()));
    let is_left_out =
        |file: &&PathBuf| fs::canonicalize(file).is_ok_and(|it| !loaded.contains(&it));
    let Some(left_out) = used.iter().find(is_left_out) else {
        return Ok(());
    };
    let message = format!(
        "release {} was made with {}, which is not loaded by default",
        current.release,
        left_out.display()
    );
    let used = Vec::from_iter(used.iter().map(|file| quote(&file.to_string_lossy())));
    Err(Failure::new(Exit::Denied, message).next(format!(
        "Nothing was changed. Repeat the command with \"-c {}\", or with \"-c {}\" to leave it out.",
        used.join(" -c "),
        quote(default)
    )))
}

/// Returns the Compose files that were chosen for a release, and still exist. It may have been made from
/// another working directory, or another checkout.
fn remaining_files(release: &ReleaseSource, project: &Path) -> Vec<PathBuf> {
    let chosen = release
        .files
        .iter()
        .filter(|it| !it.included && it.path != GENERATED_FILE);
    let paths = Vec::from_iter(chosen.map(|it| Path::new(&it.path)));
    let first_directory = paths.first().and_then(|first| first.parent());
    let mut remaining = Vec::new();
    for path in paths {
        let candidates = [
            path.strip_prefix(&release.directory).ok(),
            Some(path),
            first_directory.and_then(|it| path.strip_prefix(it).ok()),
        ];
        let mut candidates = candidates.into_iter().flatten().map(|it| project.join(it));
        remaining.extend(candidates.find(|it| it.is_file()));
    }
    remaining
}

/// Refuses a deployment from a checkout that lacks the `.env` of the last one, as in CI.
pub(super) fn check_variables(
    previous: &ReleaseSource,
    next: &ReleaseSource,
) -> Result<(), Failure> {
    let lost = lost_variables(previous, next).join(", ");
    if lost.is_empty() {
        return Ok(());
    }
    let message = format!("the last release had variables that are not set here: {lost}");
    Err(Failure::new(Exit::Denied, message).next(
        "Nothing was changed. Set them in .env or in the environment; an empty value counts.",
    ))
}

/// Refuses to drop the variables of an `env_file` that is not required, and not in this checkout.
pub(super) fn check_env_files(lost: BTreeMap<String, BTreeSet<String>>) -> Result<(), Failure> {
    let Some((file, names)) = lost.into_iter().next() else {
        return Ok(());
    };
    let names = Vec::from_iter(names).join(", ");
    let message = format!(
        "the env file {file} does not exist here, and services would lose its values of these variables: {names}"
    );
    Err(Failure::new(Exit::Denied, message).next(
        "Nothing was changed. Create that file, or leave it empty to drop them. To take them from the \
         shell, list their names under \"environment\".",
    ))
}

/// Tells another checkout of a project from another project in a directory of the same name.
pub(crate) async fn check_project(
    context: &Context,
    project: &str,
    stack: &str,
    source: &mut Source,
) -> Result<(), Failure> {
    let deployed = specs(context, stack).await?;
    if deployed.is_empty() {
        return Ok(());
    }
    let previous = last_source(context, stack).await?;
    if previous.directory == source.request.folder.path {
        return Ok(());
    }
    let services = source.load_with(&IgnoreWarnings, outline)?.services;
    let names: BTreeSet<String> = services
        .iter()
        .map(|name| format!("{stack}_{name}"))
        .collect();
    let old: BTreeSet<String> = deployed.iter().flat_map(addresses).collect();
    let new = source.load_with(&IgnoreWarnings, |request, files| {
        route_addresses(request, files, &previous.variables)
    })?;
    let lost = if !deployed.iter().any(|spec| names.contains(&spec.name)) {
        "services"
    } else if !old.is_empty() && new.is_some_and(|new| old.is_disjoint(&new)) {
        "routes"
    } else {
        return Ok(());
    };
    let message = format!(
        "stack {stack} was deployed from elsewhere, and these files have none of its {lost}"
    );
    Err(Failure::new(Exit::Denied, message).next(format!(
        "Nothing was changed. If this is another project, set another \"name\" at the top of its \
         Compose file. If it is the same, set \"name: {project}\"."
    )))
}

fn addresses(spec: &ServiceSpec) -> Vec<String> {
    spec.routes().iter().map(HttpRoute::address).collect()
}

/// Refuses to create the stack `new` if production runs under another of its names.
pub(super) async fn check_production(
    context: &Context,
    project: &str,
    new: &str,
) -> Result<(), Failure> {
    let plain = qualify_stack(context.scope.name().unwrap_or(DEFAULT), project);
    let named = PRODUCTION.map(|name| (format!("{plain}-{name}"), format!("with -E {name}")));
    let unnamed = (plain, "without -E or SWARMR_ENVIRONMENT".to_owned());
    for (stack, how) in named.into_iter().chain([unnamed]) {
        if stack != new && !specs(context, &stack).await?.is_empty() {
            let message = format!("{new} would be a second production, beside stack {stack}");
            return Err(Failure::new(Exit::Denied, message).next(format!(
                "Nothing was changed. To update {stack}, deploy {how}."
            )));
        }
    }
    Ok(())
}
