//! `swarmr registry …`: manages the cluster's registry credentials.

use clap::{Args, Subcommand};
use swarmr_api_types::format::age;
use swarmr_api_types::registry::{Registry, RegistryLogin};
use swarmr_client::api;
use swarmr_spec::Timestamp;

use crate::connect::context::{Context, ListArgs};
use crate::connect::input;
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns};

const COLUMNS: Columns = Columns {
    default: "{{.Name}}\t{{.Login}}\t{{.UpdatedAt}}",
    quiet: "{{.Name}}",
    headings: &[
        ("Name", "REGISTRY"),
        ("Login", "LOGIN"),
        ("UpdatedAt", "UPDATED"),
    ],
};

#[derive(Debug, Subcommand)]
pub(crate) enum RegistryCommand {
    /// Store registry credentials in the cluster, for services that have none of their own
    Login(LoginArgs),
    /// List the registries that the cluster has credentials for
    #[command(alias = "list")]
    Ls(ListArgs),
    /// Remove the credentials for one or more registries
    #[command(aliases = ["remove", "logout"])]
    Rm(RemoveArgs),
}

#[derive(Debug, Args)]
pub(crate) struct LoginArgs {
    /// Registry host as it appears in image names, or docker.io
    #[arg(value_name = "HOST[:PORT]")]
    registry: String,
    /// User name for the registry
    #[arg(
        short,
        long,
        requires = "password_stdin",
        required_unless_present = "helper"
    )]
    username: Option<String>,
    /// Read the password from standard input
    #[arg(long, requires = "username")]
    password_stdin: bool,
    /// Get the password from the program docker-credential-NAME on the node before each pull; use
    /// it for passwords that expire
    #[arg(long, value_name = "NAME", conflicts_with = "username")]
    helper: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Registry hosts, as "swarmr registry ls" shows them
    #[arg(value_name = "HOST[:PORT]", required = true)]
    registries: Vec<String>,
}

pub(crate) async fn run(context: &Context, command: RegistryCommand) -> Result<(), Failure> {
    match command {
        RegistryCommand::Login(args) => login(context, args).await,
        RegistryCommand::Ls(args) => list(context, args).await,
        RegistryCommand::Rm(args) => remove(context, args).await,
    }
}

async fn login(context: &Context, args: LoginArgs) -> Result<(), Failure> {
    let mut password = String::new();
    if args.password_stdin {
        password = input::stdin_password(context)
            .map_err(|error| Failure::error(format!("cannot read the password: {error}")))?;
        if password.is_empty() {
            return Err(Failure::usage("no password on standard input"));
        }
    }
    let login = RegistryLogin {
        name: args.registry,
        username: args.username.unwrap_or_default(),
        password,
        helper: args.helper.unwrap_or_default(),
    };
    let request = api::registries::login().json(&login);
    context.client.execute(request).await?;
    context.print(&format!("{}\n", login.name))
}

async fn list(context: &Context, args: ListArgs) -> Result<(), Failure> {
    let request = api::registries::list().filters(&args.filters);
    let registries = context.call(request).await?;
    let now = context.now();
    let rows: Vec<Data> = registries.iter().map(|it| row(it, now)).collect();
    context.print(&format::list(COLUMNS, &rows, args.list_options())?)
}

fn row(registry: &Registry, now: Timestamp) -> Data {
    let login = match registry.helper.as_str() {
        "" => registry.username.clone(),
        helper => format!("by docker-credential-{helper}"),
    };
    let updated = format!("{} ago", age::in_words(now - registry.updated_at));
    format::row([
        ("Name", registry.name.clone().into()),
        ("Login", login.into()),
        ("UpdatedAt", updated.into()),
    ])
}

async fn remove(context: &Context, args: RemoveArgs) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for name in &args.registries {
        match context.client.execute(api::registries::remove(name)).await {
            Ok(()) => context.print(&format!("{name}\n"))?,
            Err(error) => failures.push(error.into()),
        }
    }
    Failure::join(failures)
}
