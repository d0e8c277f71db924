//! `swarmr token …`: join tokens with an expiry or a limited number of uses.

use clap::{Args, Subcommand};
use swarmr_api_types::format::age;
use swarmr_api_types::token::{Token, TokenCreate};
use swarmr_client::api;
use swarmr_spec::{Nanos, Role, Timestamp};

use super::token::instructions;
use crate::commands::client::lifetime;
use crate::commands::values;
use crate::connect::context::{Context, ListArgs};
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns};

const COLUMNS: Columns = Columns {
    default: "{{.ID}}\t{{.Role}}\t{{.Label}}\t{{.Joined}}\t{{.ExpiresAt}}",
    quiet: "{{.ID}}",
    headings: &[
        ("ID", "ID"),
        ("Role", "ROLE"),
        ("Label", "LABEL"),
        ("Joined", "JOINED"),
        ("CreatedAt", "CREATED"),
        ("ExpiresAt", "EXPIRES"),
        ("Token", "TOKEN"),
    ],
};

#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a join token with an expiry or a limited number of uses
    Create(CreateArgs),
    /// List join tokens
    #[command(alias = "list")]
    Ls(ListArgs),
    /// Revoke one or more join tokens
    #[command(alias = "remove")]
    Rm(RemoveArgs),
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Role of the nodes that join with the token: worker or manager
    #[arg(long, value_parser = values::role())]
    role: Role,
    /// How long the token is valid, such as 1h or 7d; 0 for no expiry
    #[arg(long, value_name = "DURATION", value_parser = expiry, default_value = "24h")]
    expires: Nanos,
    /// Maximum number of nodes that can join with the token [default: unlimited]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    uses: Option<u32>,
    /// Description of the token's purpose
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    label: String,
    /// Only print the token
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Token IDs or labels
    #[arg(value_name = "TOKEN", required = true)]
    tokens: Vec<String>,
}

pub(crate) async fn run(context: &Context, command: TokenCommand) -> Result<(), Failure> {
    match command {
        TokenCommand::Create(args) => create(context, args).await,
        TokenCommand::Ls(args) => list(context, args).await,
        TokenCommand::Rm(args) => remove(context, args).await,
    }
}

async fn create(context: &Context, args: CreateArgs) -> Result<(), Failure> {
    let request = TokenCreate {
        role: args.role,
        label: args.label,
        lifetime: (args.expires > Nanos::ZERO).then_some(args.expires),
        uses: args.uses,
    };
    let request = api::tokens::create().json(&request);
    let created = context.client.call(request).await?;
    if args.quiet {
        return context.print(&format!("{}\n", created.token));
    }
    let info = context.swarm_info().await?;
    let local_node = context.call(api::nodes::inspect(&info.node_id)).await?;
    let addr = local_node
        .manager_status
        .map_or(info.node_addr, |it| it.addr);
    context.print(&instructions(created.role, &created.token, &addr))
}

async fn list(context: &Context, args: ListArgs) -> Result<(), Failure> {
    let request = api::tokens::list().filters(&args.filters);
    let tokens = context.call(request).await?;
    let now = context.now();
    let rows: Vec<Data> = tokens.iter().map(|token| row(token, now)).collect();
    context.print(&format::list(COLUMNS, &rows, args.list_options())?)
}

fn row(token: &Token, now: Timestamp) -> Data {
    let joined = match token.uses {
        Some(uses) => format!("{} of {uses}", token.used),
        None => token.used.to_string(),
    };
    let expires = match token.expires_at {
        None => "Never".to_owned(),
        Some(end) if end <= now => "Expired".to_owned(),
        Some(end) => format!("In {}", age::in_words(end - now).to_lowercase()),
    };
    let created = format!("{} ago", age::in_words(now - token.created_at));
    format::row([
        ("ID", token.id.to_string().into()),
        ("Role", token.role.to_string().into()),
        ("Label", token.label.clone().into()),
        ("Joined", joined.into()),
        ("CreatedAt", created.into()),
        ("ExpiresAt", expires.into()),
        ("Token", token.token.clone().into()),
    ])
}

async fn remove(context: &Context, args: RemoveArgs) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for name in &args.tokens {
        match context.client.execute(api::tokens::remove(name)).await {
            Ok(()) => context.print(&format!("{name}\n"))?,
            Err(error) => failures.push(error.into()),
        }
    }
    Failure::join(failures)
}

fn expiry(text: &str) -> anyhow::Result<Nanos> {
    match text {
        "0" => Ok(Nanos::ZERO),
        text => lifetime(text),
    }
}
