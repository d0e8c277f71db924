//! Resolves the names in the project's Compose files to those in the cluster.
//!
//! With a selected environment, a name never means an object of another stack. Without one, the commands
//! that also take full names prefer an object that has exactly the given name.

use swarmr_client::api;
use swarmr_client::deploy::{ListedFile, stack_services};
use swarmr_compose::StackFile;
use swarmr_compose::references::files_of;

use super::project::ProjectArgs;
use super::stack::source::SourceFlags;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};

pub(super) fn has_environment(args: &ProjectArgs) -> bool {
    args.environment.is_some()
}

/// Returns the full name of the project's stack. Fails if it is another project's.
pub(super) async fn stack(context: &Context, args: &ProjectArgs) -> Result<String, Failure> {
    if let Some(mut source) = SourceFlags::default().find("")? {
        args.select_checked(context, &mut source).await?;
    }
    unchecked_stack(context, args)
}

/// Returns `full_name`. Unless the user gave that as `name`, the stack must be this project's.
pub(super) async fn checked(
    context: &Context,
    args: &ProjectArgs,
    name: &str,
    full_name: String,
) -> Result<String, Failure> {
    if full_name != name && full_name != context.scope.qualify(name) {
        Box::pin(stack(context, args)).await?;
    }
    Ok(full_name)
}

/// Names that are derived from the result must pass [`checked`].
pub(super) fn unchecked_stack(context: &Context, args: &ProjectArgs) -> Result<String, Failure> {
    let project = args.find()?.ok_or_else(|| {
        Failure::usage("this directory has no Compose file")
            .next("Name a service, or change to the project's directory.")
    })?;
    context.scope.qualify_stack_checked(&project.stack)
}

/// Like [`unchecked_stack`], for commands that must keep working beside a broken Compose file.
pub(super) fn optional_stack(
    context: &Context,
    args: &ProjectArgs,
) -> Result<Option<String>, Failure> {
    match unchecked_stack(context, args) {
        Err(failure) if has_environment(args) => Err(failure),
        stack => Ok(stack.ok()),
    }
}

pub(super) fn in_stack(stack: &str, name: &str) -> String {
    let prefix = format!("{stack}_");
    format!("{prefix}{}", name.strip_prefix(&prefix).unwrap_or(name))
}

/// Returns the full name of an existing service. The project's services come first.
pub(super) async fn service(
    context: &Context,
    args: &ProjectArgs,
    name: &str,
) -> Result<String, Failure> {
    let project = args.find()?;
    let full_name = match &project {
        Some(project) if project.service_name(name).is_some() => {
            format!("{}_{name}", unchecked_stack(context, args)?)
        }
        Some(_) if has_environment(args) => in_stack(&unchecked_stack(context, args)?, name),
        _ => context.scope.qualify_checked(name)?,
    };
    let full_name = checked(context, args, name, full_name).await?;
    if has_service(context, &full_name).await? {
        return Ok(full_name);
    }
    let next = match project {
        Some(project) if project.services.contains(name) => {
            "\"swarmr deploy\" creates it, and -E selects an environment.".to_owned()
        }
        Some(project) => format!(
            "This project has: {}.",
            Vec::from_iter(project.services).join(", ")
        ),
        None => "Use a name from \"swarmr service ls\", or change to the project's directory."
            .to_owned(),
    };
    Err(Failure::new(Exit::NotFound, format!("no such service: {full_name}")).next(next))
}

/// The API also takes a name such as `db` for the start of an ID.
async fn has_service(context: &Context, name: &str) -> Result<bool, Failure> {
    let filters = [("name".to_owned(), name.to_owned())];
    let services = context
        .call(api::services::list().filters(&filters))
        .await?;
    Ok(services.iter().any(|service| service.spec.name == name))
}

/// Resolves `SERVICE` or `SERVICE.SLOT`, which may have been removed. IDs are returned unchanged.
pub(super) async fn log_source(
    context: &Context,
    args: &ProjectArgs,
    name: &str,
) -> Result<String, Failure> {
    let Some(stack) = optional_stack(context, args)? else {
        return Ok(name.to_owned());
    };
    let services = args
        .find()?
        .map(|project| project.services)
        .unwrap_or_default();
    let service = services
        .get(name)
        .or_else(|| services.get(name.split_once('.')?.0));
    match service {
        Some(service)
            if has_environment(args)
                || !has_service(context, &context.scope.qualify(service)).await? =>
        {
            checked(context, args, name, format!("{stack}_{name}")).await
        }
        _ => Ok(name.to_owned()),
    }
}

/// Resolves a secret or config to the generation that the stack uses, such as `shop_key.2`. `kind` is the
/// segment of the API's path.
pub(super) async fn file(
    context: &Context,
    args: &ProjectArgs,
    kind: &str,
    name: &str,
) -> Result<String, Failure> {
    let Some(stack) = optional_stack(context, args)? else {
        return context.resolve(kind, name).await;
    };
    let services = stack_services(&context.client, &stack).await?;
    let used: Vec<String> = services
        .iter()
        .flat_map(|service| files_of(&service.spec))
        .collect();
    let request = api::collections::list(kind).decode_as();
    let files: Vec<ListedFile> = context.call(request).await?;
    let names: Vec<String> = files.into_iter().map(|file| file.spec.name).collect();
    let base = in_stack(&stack, name);
    let own = names
        .iter()
        .filter(|name| StackFile::generation(name, &base).is_some())
        .max_by_key(|name| (used.contains(name), StackFile::generation(name, &base)));
    let literal = context.scope.qualify(name);
    if has_environment(args) || (own.is_some() && !names.contains(&literal)) {
        checked(context, args, name, base.clone()).await?;
    }
    if let Some(own) = own
        && !used.contains(own)
        && !services.is_empty()
        && !names.contains(&literal)
    {
        let message = format!("no service of stack {stack} uses {own}");
        return Err(Failure::new(Exit::NotFound, message)
            .next("If the Compose file gives it a \"name\", use that."));
    }
    match own {
        Some(own) if has_environment(args) || !names.contains(&literal) => return Ok(own.clone()),
        Some(own) if used.contains(own) && !used.contains(&literal) => {
            let message = format!("{literal} exists, but stack {stack} uses {own}");
            return Err(Failure::new(Exit::Conflict, message).next(format!(
                "Name {own} to change the stack's value, or give the ID of {literal}."
            )));
        }
        None if has_environment(args) && !used.contains(&literal) => return Ok(base),
        _ => {}
    }
    context.resolve(kind, name).await
}
