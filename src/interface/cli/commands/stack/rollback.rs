//! `swarmr stack rollback` and `swarmr rollback`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use swarmr_api_types::release_plan::ReleaseOptions;
use swarmr_api_types::stack_restore::RestoreOptions;
use swarmr_client::api;
use swarmr_client::deploy::{DeployMode, Plan, RollbackError, label_of, stack_services};
use swarmr_compose::application::is_credential_name;
use swarmr_compose::{StackFile, stack_name};
use swarmr_spec::file::{FileKind, SHIPPED_LABEL};
use swarmr_spec::{Nanos, ServiceSpec, parse};

use super::release::ReleaseCommand;
use crate::commands::project::ProjectArgs;
use crate::commands::{service, short_names};
use crate::connect::context::Context;
use crate::output::SafeText;
use crate::output::failure::{Exit, Failure};
use crate::progress::ProgressFlags;

#[derive(Debug, Args)]
pub(crate) struct RollbackArgs {
    /// Stack name
    #[arg(value_parser = stack_name)]
    pub(super) stack: String,
    #[command(flatten)]
    flags: RollbackFlags,
}

#[derive(Debug, Args)]
pub(crate) struct ProjectRollbackArgs {
    /// Only return this service to its previous spec [default: the whole stack]
    #[arg(conflicts_with_all = ["to", "data", "yes", "run_migrations", "stop_migrations", "dry_run"])]
    service: Option<String>,
    #[command(flatten)]
    project: ProjectArgs,
    #[command(flatten)]
    flags: RollbackFlags,
}

#[derive(Debug, Args)]
struct RollbackFlags {
    /// Release to return to, from "stack history" [default: the previous one that succeeded]
    #[arg(long, value_name = "RELEASE")]
    to: Option<u64>,
    /// Also return the volumes to the snapshot from before the last release, or from the end of --to
    #[arg(long, conflicts_with_all = ["run_migrations", "no_snapshot"])]
    data: bool,
    /// With --data, do not ask for confirmation
    #[arg(long, requires = "data")]
    yes: bool,
    /// Run that release's migrations and jobs again; they must tolerate the present data
    #[arg(long)]
    run_migrations: bool,
    /// Stop a running migration instead of letting it finish
    #[arg(long)]
    stop_migrations: bool,
    /// Do not take a snapshot of the stack's volumes first
    #[arg(long)]
    no_snapshot: bool,
    /// Show the changes without applying them
    #[arg(long)]
    dry_run: bool,
    /// Exit immediately instead of waiting until all tasks are running
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    detach: Option<bool>,
    /// Maximum time to wait for the tasks, such as 5m; the rollback continues afterwards
    /// [default: no limit]
    #[arg(long = "wait-timeout")]
    #[arg(value_name = "DURATION", value_parser = parse::duration)]
    timeout: Option<Nanos>,
    /// Only print warnings and errors
    #[arg(short, long)]
    quiet: bool,
}

pub(super) async fn run(context: &Context, args: RollbackArgs) -> Result<(), Failure> {
    roll_back(context, &args.stack, &args.flags, OnMismatch::Warn).await
}

pub(crate) async fn run_in_project(
    context: &Context,
    args: ProjectRollbackArgs,
) -> Result<(), Failure> {
    let flags = &args.flags;
    let Some(name) = &args.service else {
        let stack = short_names::stack(context, &args.project).await?;
        // The earlier data has the earlier passwords.
        let on_mismatch = if flags.to.is_some() || flags.dry_run || flags.data {
            OnMismatch::Warn
        } else {
            OnMismatch::Refuse
        };
        return roll_back(context, &stack, flags, on_mismatch).await;
    };
    let name = short_names::service(context, &args.project, name).await?;
    let progress = ProgressFlags::new(flags.detach, flags.quiet, flags.timeout);
    service::roll_back_to_previous(context, name, progress).await
}

/// What a rollback does if the earlier release may not work with today's secrets.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnMismatch {
    Warn,
    Refuse,
}

/// Returns the secrets of a release, and its variables with credentials, that the stack has since replaced.
async fn older_secrets(
    context: &Context,
    stack: &str,
    release: u64,
) -> Result<Vec<String>, Failure> {
    let target = context.client.stack_release(stack, release).await?;
    let services = stack_services(&context.client, stack).await?;
    let secrets = |spec: &ServiceSpec| {
        Vec::from_iter(
            spec.files()
                .filter(|file| file.kind == FileKind::Secret)
                .map(|file| file.name),
        )
    };
    let base = |name: &str| match name.rsplit_once('.') {
        Some((base, _)) if StackFile::generation(name, base).is_some() => base.to_owned(),
        _ => name.to_owned(),
    };
    let current = Vec::from_iter(services.iter().flat_map(|service| secrets(&service.spec)));
    let mut older = BTreeSet::from_iter(
        target
            .specs
            .iter()
            .flat_map(|specs| &specs.services)
            .flat_map(secrets),
    );
    older.retain(|name| {
        !current.contains(name) && current.iter().any(|other| base(other) == base(name))
    });
    if !older.is_empty() {
        // A shipped file belongs to the code of its release.
        let request = api::secrets::list().filters(&[label_of(stack)]);
        for secret in context.call(request).await? {
            if secret.spec.labels.contains_key(SHIPPED_LABEL) {
                older.retain(|name| base(name) != base(&secret.spec.name));
            }
        }
    }
    for spec in target.specs.iter().flat_map(|specs| &specs.services) {
        if let Some(service) = services.iter().find(|it| it.spec.name == spec.name) {
            let current = credentials(&service.spec);
            for (key @ (_, variable), value) in credentials(spec) {
                if current.get(&key).is_some_and(|other| *other != value) {
                    older.insert(variable.to_owned());
                }
            }
        }
    }
    Ok(Vec::from_iter(older))
}

/// Returns the credentials in a service's variables, by the names of the container and the variable.
fn credentials(spec: &ServiceSpec) -> BTreeMap<(&str, &str), &str> {
    let mut found = BTreeMap::new();
    for container in spec.containers() {
        let variables = container.spec.env.iter();
        for (name, value) in variables.filter_map(|it| it.split_once('=')) {
            if let Some(credential) = credential(name, value) {
                found.insert((container.name, name), credential);
            }
        }
    }
    found
}

/// Returns the password of a URL, or a value whose name suggests a credential.
fn credential<'a>(name: &str, value: &'a str) -> Option<&'a str> {
    if let Some((_, rest)) = value.split_once("://") {
        let (user, _) = rest.split_once('@')?;
        return user.split_once(':').map(|(_, password)| password);
    }
    // Settings such as `TOKEN_LIFETIME` and `AUTH_ENABLED` have such names too.
    let is_setting = value.is_empty()
        || value.parse::<u32>().is_ok()
        || value.to_ascii_lowercase().parse::<bool>().is_ok();
    (is_credential_name(name) && !is_setting).then_some(value)
}

async fn roll_back(
    context: &Context,
    stack: &str,
    args: &RollbackFlags,
    on_mismatch: OnMismatch,
) -> Result<(), Failure> {
    let mode = if args.dry_run {
        DeployMode::DryRun
    } else {
        DeployMode::Apply
    };
    let command = ReleaseCommand {
        context,
        stack,
        mode,
        is_detached: args.detach == Some(true),
        is_quiet: args.quiet,
        timeout: args.timeout,
        always_rolls_back: false,
    };
    let client = &context.client;
    let options = ReleaseOptions {
        rollback_to: args.to,
        run_migrations: args.run_migrations,
        stop_migrations: args.stop_migrations,
        no_snapshot: args.no_snapshot,
        restore: args.data.then(RestoreOptions::default),
        ..ReleaseOptions::default()
    };
    let plan = async || {
        let mut plan = Plan::rollback(client, stack, &options)
            .await
            .map_err(failure)?;
        let Some(to) = plan.preview.rollback_to else {
            return Ok(plan);
        };
        let older = older_secrets(context, stack, to).await?.join(", ");
        if !older.is_empty() {
            let message = format!("release {to} has other values for these secrets: {older}");
            if on_mismatch == OnMismatch::Refuse {
                return Err(Failure::new(Exit::Denied, message).next(format!(
                    "Nothing was changed. If they are still valid, add --to {to}. Otherwise check out \
                     the earlier code, and deploy it with today's secrets."
                )));
            }
            plan.preview.warnings.push(message);
        }
        Ok(plan)
    };
    if args.data {
        return Box::pin(command.restore(plan, args.yes)).await;
    }
    let plan = Box::pin(command.run(plan)).await?;
    let restored = plan.preview.rollback_to.filter(|_| plan.has_changes());
    if let Some(to) = restored.filter(|_| command.waits()) {
        command.note(&format!("stack {stack} was rolled back to release {to}"));
    }
    Ok(())
}

fn failure(error: RollbackError) -> Failure {
    match error {
        RollbackError::Client(error) => error.into(),
        RollbackError::Impossible {
            stack,
            release,
            problems,
        } => {
            let heading = format!(
                "cannot roll back stack {stack} to release {release}, so nothing was changed:"
            );
            let lines = std::iter::once(heading).chain(problems);
            Failure::error(SafeText::join(lines, "\n  "))
        }
    }
}
