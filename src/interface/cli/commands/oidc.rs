//! `swarmr oidc …`: sets the OpenID Connect provider through which people sign in.

use std::str::FromStr as _;

use clap::{Args, Subcommand};
use swarmr_api_types::oidc::{CALLBACK_PATH, OidcSet};
use swarmr_client::api;
use swarmr_spec::oidc::{GroupRole, OidcSpec};

use crate::connect::context::Context;
use crate::connect::input;
use crate::output::SafeText;
use crate::output::data::Data;
use crate::output::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum OidcCommand {
    /// Set the provider and the roles of its groups, in place of all earlier settings
    Set(SetArgs),
    /// Show the settings, and who is signed in
    Inspect,
    /// Remove the provider, and sign its users out
    #[command(alias = "remove")]
    Rm,
}

#[derive(Debug, Args)]
pub(crate) struct SetArgs {
    /// The provider's issuer URL
    issuer: String,
    /// ID of the client that is registered at the provider
    #[arg(long, value_name = "ID")]
    client_id: String,
    /// Read the client's secret from standard input [default: the stored one of the same issuer and
    /// client, or none]
    #[arg(long)]
    client_secret_stdin: bool,
    /// Give a group's members a role, such as ops=admin or devs=shop:operator; nobody else can sign
    /// in; may be repeated
    #[arg(long, required = true, value_name = "GROUP=[NAMESPACE:]ROLE", value_parser = GroupRole::from_str)]
    group: Vec<GroupRole>,
    /// Claim that lists a person's groups
    #[arg(long, value_name = "NAME", default_value = OidcSpec::GROUPS_CLAIM)]
    groups_claim: String,
    /// Refuse passwords, and sign their users out; client certificates and "swarmr ui" keep working
    #[arg(long)]
    required: bool,
}

pub(crate) async fn run(context: &Context, command: OidcCommand) -> Result<(), Failure> {
    match command {
        OidcCommand::Set(args) => set(context, args).await,
        OidcCommand::Inspect => {
            let info: Data = context.call(api::oidc::inspect().decode_as()).await?;
            context.print(&SafeText::exact(info.to_pretty_json() + "\n"))
        }
        OidcCommand::Rm => Ok(context.client.execute(api::oidc::remove()).await?),
    }
}

async fn set(context: &Context, args: SetArgs) -> Result<(), Failure> {
    let secret = args
        .client_secret_stdin
        .then(|| input::stdin_password(context));
    let client_secret = secret
        .transpose()
        .map_err(|error| Failure::error(format!("cannot read the client secret: {error}")))?;
    let set = OidcSet {
        spec: OidcSpec {
            issuer: args.issuer,
            client_id: args.client_id,
            groups_claim: args.groups_claim,
            groups: args.group,
            required: args.required,
        },
        client_secret,
    };
    context.client.execute(api::oidc::set().json(&set)).await?;
    context.say(&format!(
        "At the provider, allow the web UI's address as a redirect URI: https://HOST:PORT{CALLBACK_PATH}"
    ));
    context.print(&format!("{}\n", set.spec.issuer))
}
