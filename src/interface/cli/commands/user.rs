//! `swarmr user …`: manages the users of the web UI.

use clap::{ArgGroup, Args, Subcommand};
use swarmr_api_types::format::{age, natural};
use swarmr_api_types::user::{UserCreate, UserInfo, UserUpdate};
use swarmr_client::api;
use swarmr_spec::Timestamp;
use swarmr_spec::remote::ClientRole;

use super::client::RoleArg;
use super::grants::{GrantFlags, role_text};
use crate::connect::context::Context;
use crate::connect::input;
use crate::output::data::Data;
use crate::output::failure::{Exit, Failure};
use crate::output::format::{self, Columns, ListOptions};
use crate::output::terminal;

const COLUMNS: Columns = Columns {
    default: "{{.Name}}\t{{.Role}}\t{{.CreatedAt}}\t{{.UpdatedAt}}",
    quiet: "{{.Name}}",
    headings: &[
        ("Name", "NAME"),
        ("Role", "ROLE"),
        ("CreatedAt", "CREATED"),
        ("UpdatedAt", "UPDATED"),
    ],
};

#[derive(Debug, Subcommand)]
pub(crate) enum UserCommand {
    /// Create a user; asks for the password on a terminal
    Create(CreateArgs),
    /// List users
    #[command(alias = "list")]
    Ls(ListArgs),
    /// Change a user's roles or password; a new password signs the user out everywhere
    Update(UpdateArgs),
    /// Remove one or more users, and sign them out
    #[command(alias = "remove")]
    Rm(RemoveArgs),
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Name to sign in with
    name: String,
    /// Role: viewer (read only), operator (run services, no host access) or admin (full access)
    #[arg(long, required_unless_present = "grant")]
    role: Option<RoleArg>,
    #[command(flatten)]
    grants: GrantFlags,
    /// Read the password from standard input
    #[arg(long)]
    password_stdin: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Only print names
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("change").required(true).multiple(true).arg("grant"),
    after_help = "--grant replaces all of the user's roles. For a user with roles in namespaces, --role alone sets \
    the role in each of them."
)]
pub(crate) struct UpdateArgs {
    /// User name
    name: String,
    /// New role: viewer (read only), operator (run services, no host access) or admin (full access)
    #[arg(long, group = "change")]
    role: Option<RoleArg>,
    #[command(flatten)]
    grants: GrantFlags,
    /// Make --role hold in the whole cluster, in place of the user's roles in namespaces
    #[arg(long, requires = "role", conflicts_with = "grant")]
    cluster_wide: bool,
    /// Ask for a new password on the terminal
    #[arg(long, group = "change", conflicts_with = "password_stdin")]
    password_prompt: bool,
    /// Read a new password from standard input
    #[arg(long, group = "change")]
    password_stdin: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// User names
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
}

pub(crate) async fn run(context: &Context, command: UserCommand) -> Result<(), Failure> {
    match command {
        UserCommand::Create(args) => create(context, args).await,
        UserCommand::Ls(args) => list(context, &args).await,
        UserCommand::Update(args) => update(context, args).await,
        UserCommand::Rm(args) => remove(context, &args).await,
    }
}

async fn create(context: &Context, args: CreateArgs) -> Result<(), Failure> {
    let (role, namespaces) = args.grants.required_roles(args.role)?;
    let user = UserCreate {
        name: args.name,
        role,
        namespaces,
        password: password(context, args.password_stdin).await?,
    };
    let request = api::users::create().json(&user);
    context.client.execute(request).await?;
    context.print(&format!("{}\n", user.name))
}

async fn update(context: &Context, args: UpdateArgs) -> Result<(), Failure> {
    let (role, mut namespaces) = args.grants.roles(args.role)?;
    if let Some(role) = role.filter(|_| namespaces.is_cluster_wide() && !args.cluster_wide) {
        let users = context.call(api::users::list()).await?;
        let user = users.into_iter().find(|user| user.name == args.name);
        namespaces = user.map(|user| user.namespaces).unwrap_or_default();
        if role == ClientRole::Admin && !namespaces.is_cluster_wide() {
            let message = format!(
                "user {} is limited to namespaces, which have no admins",
                args.name
            );
            return Err(Failure::usage(message).next("Add --cluster-wide."));
        }
        namespaces.0.values_mut().for_each(|own| *own = role);
    }
    let change = UserUpdate {
        role,
        namespaces: Some(namespaces).filter(|it| args.cluster_wide || !it.is_cluster_wide()),
        password: if args.password_prompt || args.password_stdin {
            Some(password(context, args.password_stdin).await?)
        } else {
            None
        },
    };
    let request = api::users::update(args.name.as_str()).json(&change);
    context.client.execute(request).await?;
    context.print(&format!("{}\n", args.name))
}

async fn password(context: &Context, from_stdin: bool) -> Result<String, Failure> {
    let unreadable = |error| Failure::error(format!("cannot read the password: {error}"));
    let prompt = async |question: &str| {
        let line = terminal::prompt_hidden(question)
            .await
            .map_err(unreadable)?;
        let line = line.ok_or_else(|| Failure::new(Exit::Interrupted, "interrupted"))?;
        Ok::<_, Failure>(line.trim_end_matches(['\r', '\n']).to_owned())
    };
    let password = if from_stdin {
        input::stdin_password(context).map_err(unreadable)?
    } else if terminal::stdin_is_terminal() {
        let password = prompt("Password: ").await?;
        if prompt("Repeat the password: ").await? != password {
            return Err(Failure::error("the passwords differ; nothing was changed"));
        }
        password
    } else {
        return Err(Failure::usage(
            "cannot ask for the password: standard input is not a terminal",
        )
        .next("Use --password-stdin."));
    };
    if password.is_empty() {
        Err(Failure::usage("the password is empty"))
    } else {
        Ok(password)
    }
}

async fn list(context: &Context, args: &ListArgs) -> Result<(), Failure> {
    let mut users = context.call(api::users::list()).await?;
    users.sort_by(|left, right| natural::compare(&left.name, &right.name));
    let now = context.now();
    let rows: Vec<Data> = users.iter().map(|user| row(user, now)).collect();
    let options = ListOptions {
        format: args.format.as_deref(),
        quiet: args.quiet,
    };
    context.print(&format::list(COLUMNS, &rows, options)?)
}

fn row(user: &UserInfo, now: Timestamp) -> Data {
    let format_age = |at: Timestamp| format!("{} ago", age::in_words(now - at));
    format::row([
        ("Name", user.name.clone().into()),
        ("Role", role_text(user.role, &user.namespaces).into()),
        ("CreatedAt", format_age(user.created_at).into()),
        ("UpdatedAt", format_age(user.updated_at).into()),
    ])
}

async fn remove(context: &Context, args: &RemoveArgs) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for name in &args.names {
        match context.client.execute(api::users::remove(name)).await {
            Ok(()) => context.print(&format!("{name}\n"))?,
            Err(error) => failures.push(error.into()),
        }
    }
    Failure::join(failures)
}
