//! `swarmr webhook …`: manages webhooks, which deliver events to external endpoints.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand};
use swarmr_api_types::format::age;
use swarmr_api_types::webhook::{Webhook, WebhookCreate, WebhookFormat, WebhookTested};
use swarmr_client::api;
use swarmr_spec::Timestamp;

use super::values;
use crate::connect::context::{Context, ListArgs};
use crate::connect::input;
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns};

const ALERTS: &str = "alert";

const COLUMNS: Columns = Columns {
    default: "{{.Name}}\t{{.Server}}\t{{.Events}}\t{{.Signed}}\t{{.State}}",
    quiet: "{{.Name}}",
    headings: &[
        ("Name", "NAME"),
        ("Server", "SERVER"),
        ("Events", "EVENTS"),
        ("Signed", "SIGNED"),
        ("Format", "FORMAT"),
        ("AuthorizationSecret", "AUTHORIZATION"),
        ("State", "STATE"),
        ("CreatedAt", "CREATED"),
    ],
};

#[derive(Debug, Subcommand)]
pub(crate) enum WebhookCommand {
    /// Create a webhook that receives one HTTP request or e-mail for each new event
    Create(CreateArgs),
    /// List webhooks and their delivery status
    #[command(alias = "list")]
    Ls(ListArgs),
    /// Remove one or more webhooks
    #[command(alias = "remove")]
    Rm(RemoveArgs),
    /// Send a test event to a webhook and show the result
    Test(TestArgs),
}

#[derive(Debug, Args)]
#[command(
    after_help = "Each request contains one event, by default in the format of \"swarmr events --format json\". A failed delivery \
    is retried for a day with the same webhook-id, so an event may arrive twice. Signatures follow \
    standardwebhooks.com, which has libraries for most languages."
)]
pub(crate) struct CreateArgs {
    /// Webhook name
    name: String,
    /// URL of the receiver: http://… or https://…; for e-mail,
    /// smtp://USER@HOST?from=ADDRESS&to=ADDRESS or smtps://…
    url: String,
    /// Event types to send: alert, backup, build, config, job, namespace, network, network-policy, node,
    /// operation, release, secret, selector-service, service, task, volume [default: alert,
    /// job, operation, release]
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    events: Vec<String>,
    /// Send alerts in addition to the types in --events
    #[arg(long)]
    alerts: bool,
    /// Key to sign requests with (whsec_…); "new" generates and prints one, "-" reads it from
    /// standard input
    #[arg(long, value_name = "KEY|new|-")]
    secret: Option<String>,
    /// Format of the request: the event as JSON, or a message for a chat or push service
    #[arg(long, value_parser = values::webhook_format(), default_value = "json")]
    format: WebhookFormat,
    /// Secret whose content is sent as the Authorization header, such as "Bearer TOKEN", or is the
    /// password of the mail server's user
    #[arg(long, value_name = "SECRET")]
    authorization_secret: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Webhook names
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct TestArgs {
    /// Webhook name
    name: String,
}

pub(crate) async fn run(context: &Context, command: WebhookCommand) -> Result<(), Failure> {
    match command {
        WebhookCommand::Create(args) => create(context, args).await,
        WebhookCommand::Ls(args) => list(context, args).await,
        WebhookCommand::Rm(args) => remove(context, args).await,
        WebhookCommand::Test(args) => test(context, &args.name).await,
    }
}

async fn create(context: &Context, args: CreateArgs) -> Result<(), Failure> {
    let is_new = args.secret.as_deref() == Some("new");
    let secret = match args.secret.as_deref() {
        Some("new") => format!("whsec_{}", STANDARD.encode(rand::random::<[u8; 32]>())),
        Some("-") => {
            let text = input::stdin_text()
                .map_err(|error| Failure::error(format!("cannot read the key: {error}")))?;
            text.trim().to_owned()
        }
        secret => secret.unwrap_or_default().to_owned(),
    };
    let mut events = args.events;
    if args.alerts && !events.is_empty() && !events.iter().any(|it| it == ALERTS) {
        events.push(ALERTS.to_owned());
    }
    let webhook = WebhookCreate {
        name: args.name,
        url: args.url,
        events,
        secret,
        format: args.format,
        authorization_secret: args.authorization_secret,
    };
    let request = api::webhooks::create().json(&webhook);
    context.client.execute(request).await?;
    if is_new {
        context.say("Give the receiver this key. It is not shown again:");
        return context.print(&format!("{}\n", webhook.secret));
    }
    context.print(&format!("{}\n", webhook.name))
}

async fn list(context: &Context, args: ListArgs) -> Result<(), Failure> {
    let request = api::webhooks::list().filters(&args.filters);
    let webhooks = context.call(request).await?;
    let now = context.now();
    let rows: Vec<Data> = webhooks.iter().map(|it| row(it, now)).collect();
    context.print(&format::list(COLUMNS, &rows, args.list_options())?)
}

fn row(webhook: &Webhook, now: Timestamp) -> Data {
    let state = match webhook.trouble.as_str() {
        "" => "ok".to_owned(),
        last_error => format!("failing: {last_error}"),
    };
    let created = format!("{} ago", age::in_words(now - webhook.created_at));
    let signed = if webhook.signed { "yes" } else { "no" };
    let authorization = webhook.authorization_secret.clone().unwrap_or_default();
    format::row([
        ("Name", webhook.name.clone().into()),
        ("Server", webhook.server.clone().into()),
        ("Events", webhook.events.join(",").into()),
        ("Signed", signed.to_owned().into()),
        ("Format", webhook.format.to_string().into()),
        ("AuthorizationSecret", authorization.into()),
        ("State", state.into()),
        ("CreatedAt", created.into()),
    ])
}

async fn remove(context: &Context, args: RemoveArgs) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for name in &args.names {
        match context.client.execute(api::webhooks::remove(name)).await {
            Ok(()) => context.print(&format!("{name}\n"))?,
            Err(error) => failures.push(error.into()),
        }
    }
    Failure::join(failures)
}

async fn test(context: &Context, name: &str) -> Result<(), Failure> {
    let sent = context.client.call_bytes(api::webhooks::test(name)).await?;
    let tested: WebhookTested = serde_json::from_slice(&sent)
        .map_err(|error| Failure::error(format!("cannot decode the response: {error}")))?;
    match tested.trouble.as_str() {
        "" => context.print(&format!("test event delivered to {name}\n")),
        last_error => Err(Failure::error(format!(
            "cannot deliver the test event to {name}: {last_error}"
        ))),
    }
}
