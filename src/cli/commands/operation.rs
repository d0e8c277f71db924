//! `swarmr op`: looks up the result of an operation whose outcome was unknown.

use std::time::Duration;

use clap::Args;
use swarmr_api_types::audit::{Operation, Outcome};
use swarmr_client::target;

use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};

/// Poll interval while the operation is pending.
const ASK_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
#[command(
    after_help = "Ends with 0 if the change was made, with 1 if it was refused, with 3 if it was never taken, and with \
        7 if it is too old to be known."
)]
pub(crate) struct OperationArgs {
    /// Operation ID that the failed command printed, or your own Idempotency-Key
    #[arg(value_name = "ID")]
    id: String,
    /// Output format
    #[arg(long, value_name = "FORMAT", value_parser = ["json"])]
    format: Option<String>,
}

pub(crate) async fn run(context: &Context, args: &OperationArgs) -> Result<(), Failure> {
    let path = ["swarmr", "v1", "operations", &args.id];
    let mut found: Operation = context.get(&path, &[]).await?;
    if found.outcome == Outcome::Pending {
        context.say("It is not taken so far, and may be on its way: waiting.");
    }
    while found.outcome == Outcome::Pending {
        tokio::time::sleep(ASK_EVERY).await;
        found = context.get(&path, &[]).await?;
    }
    if args.format.is_some() {
        let json = context.client.get_bytes(&target(&path, &[])).await?;
        context.print(&format!("{}\n", String::from_utf8_lossy(&json)))?;
    }
    let exit = match found.outcome {
        Outcome::Done if args.format.is_some() => return Ok(()),
        Outcome::Done => return context.print(&format!("{}\n", found.message)),
        Outcome::Refused => Exit::Error,
        Outcome::NeverTaken => Exit::NotFound,
        Outcome::Pending | Outcome::Unknown => Exit::OutcomeUnknown,
    };
    Err(Failure::new(exit, found.message))
}
