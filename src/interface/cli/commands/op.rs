//! `swarmr op`: looks up the result of an operation whose outcome was unknown.

use std::time::Duration;

use clap::Args;
use swarmr_api_types::audit::Outcome;
use swarmr_client::api;

use crate::connect::context::Context;
use crate::output::SafeText;
use crate::output::failure::{Exit, Failure};

/// Poll interval while the operation is pending.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
#[command(
    after_help = "Exits with 0 if the change was applied, 1 if it was rejected, 3 if it was never committed, and \
    7 if it is too old to look up."
)]
pub(crate) struct OpArgs {
    /// Operation ID that the failed command printed, or the Idempotency-Key header of your own API
    /// request
    #[arg(value_name = "ID")]
    id: String,
    /// Output format [default: text]
    #[arg(long, value_name = "FORMAT", value_parser = ["json"])]
    format: Option<String>,
}

pub(crate) async fn run(context: &Context, args: &OpArgs) -> Result<(), Failure> {
    let mut found = context.call(api::system::operation(&args.id)).await?;
    if found.outcome == Outcome::Pending {
        context.say("The operation is not committed yet and may still be in flight; waiting.");
    }
    while found.outcome == Outcome::Pending {
        tokio::time::sleep(POLL_INTERVAL).await;
        found = context.call(api::system::operation(&args.id)).await?;
    }
    if args.format.is_some() {
        let request = api::system::operation(&args.id);
        let json = context.client.call_bytes(request).await?;
        context.print(&SafeText::exact(format!(
            "{}\n",
            String::from_utf8_lossy(&json)
        )))?;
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
