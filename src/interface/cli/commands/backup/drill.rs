//! `swarmr backup test`: requests a drill, and waits for its result.

use clap::Args;
use swarmr_api_types::drill::DrillResult;
use swarmr_api_types::format::age::go_duration;
use swarmr_compose::stack_name;

use crate::commands::project::ProjectArgs;
use crate::commands::short_names;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::progress::{Line, Step, Wait, WaitFlags};

#[derive(Debug, Args)]
#[command(
    after_help = "Exits with 0 only if a drill began after the request and passed. x-swarmr.backup_test in the \
    Compose file sets a service's check command, and a schedule."
)]
pub(crate) struct TestArgs {
    /// Stack name [default: that of the project in this directory]
    #[arg(value_parser = stack_name)]
    stack: Option<String>,
    #[command(flatten)]
    project: ProjectArgs,
    #[command(flatten)]
    wait: WaitFlags,
}

pub(super) async fn run(context: &Context, args: &TestArgs) -> Result<(), Failure> {
    let stack = match &args.stack {
        Some(stack) => context.scope.qualify_stack_checked(stack)?,
        None if args.project.find()?.is_none() => {
            return Err(Failure::usage("this directory has no Compose file")
                .next("Name a stack, or change to the project's directory."));
        }
        None => short_names::stack(context, &args.project).await?,
    };
    let request = context.client.request_drill(&stack).await?;
    if args.wait.detach {
        return context.print(&format!("requested a drill of stack {stack}\n"));
    }
    let hint = "\"swarmr status\" reports it if it fails.".to_owned();
    let wait = Wait::new("the drill", hint, &args.wait.progress());
    let result = wait
        .until(async || poll(context, &stack, request.id).await)
        .await?;
    let result = result
        .ok_or_else(|| Failure::error(format!("stack {stack} was removed during its drill")))?;
    for warning in &result.warnings {
        context.say(&format!("warning: {warning}"));
    }
    if let Some(error) = &result.error {
        return Err(Failure::error(format!(
            "the backups of stack {stack} failed their drill: {error}"
        )));
    }
    for backup in &result.backups {
        context.print(&format!(
            "restored volume {} as of {}\n",
            backup.volume, backup.time
        ))?;
    }
    let time = go_duration(result.recovery_time.unwrap_or_default());
    context.print(&format!(
        "stack {stack} passed its drill; the recovery took {time}\n"
    ))
}

/// Ends without a result if the stack was removed.
async fn poll(
    context: &Context,
    stack: &str,
    request: u64,
) -> Result<Step<Option<DrillResult>>, Failure> {
    let drill = match context.client.drill(stack).await.map_err(Failure::from) {
        Err(failure) if failure.exit == Exit::NotFound => return Ok(Step::Done(None)),
        drill => drill?,
    };
    Ok(match drill.result_of(request) {
        None if drill.is_due() => {
            Step::Waiting(vec![Line::plain(stack, drill.progress().to_owned())])
        }
        result => Step::Done(result.cloned()),
    })
}
