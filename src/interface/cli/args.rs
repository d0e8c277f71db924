//! The command tree and the global options.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use crate::commands::audit::AuditArgs;
use crate::commands::backup::{BackupCommand, RestoreArgs};
use crate::commands::build::BuildArgs;
use crate::commands::client::ClientCommand;
use crate::commands::client::kubeconfig::KubeconfigArgs;
use crate::commands::cluster::ca::CaArgs;
use crate::commands::cluster::init::InitArgs;
use crate::commands::cluster::join::JoinArgs;
use crate::commands::cluster::lock::UnlockKeyArgs;
use crate::commands::cluster::recover::RecoverArgs;
use crate::commands::cluster::token::TokenArgs;
use crate::commands::cluster::tokens::TokenCommand;
use crate::commands::cluster::update::UpdateArgs;
use crate::commands::cluster::{LeaveArgs, SwarmCommand};
use crate::commands::events::EventsArgs;
use crate::commands::file::FileCommand;
use crate::commands::image::ImageCommand;
use crate::commands::import::ImportArgs;
use crate::commands::load::TopArgs;
use crate::commands::login::LoginArgs;
use crate::commands::namespace::NamespaceCommand;
use crate::commands::network::NetworkCommand;
use crate::commands::node::NodeCommand;
use crate::commands::oidc::OidcCommand;
use crate::commands::op::OpArgs;
use crate::commands::operation::OperationCommand;
use crate::commands::project::ENVIRONMENT_VARIABLE;
use crate::commands::ps::PsArgs;
use crate::commands::registry::RegistryCommand;
use crate::commands::route::RouteCommand;
use crate::commands::selector::SelectorCommand;
use crate::commands::service::ServiceCommand;
use crate::commands::service::logs::ProjectLogsArgs;
use crate::commands::service::one_off::OneOffArgs;
use crate::commands::service::run::RunArgs;
use crate::commands::stack::StackCommand;
use crate::commands::stack::application::ApplicationArgs;
use crate::commands::stack::maintenance::ProjectMaintenanceArgs;
use crate::commands::stack::rollback::ProjectRollbackArgs;
use crate::commands::status::StatusArgs;
use crate::commands::system::{InfoArgs, VersionArgs};
use crate::commands::ui::UiArgs;
use crate::commands::uninstall::UninstallArgs;
use crate::commands::upgrade::UpgradeArgs;
use crate::commands::user::UserCommand;
use crate::commands::volume::VolumeCommand;
use crate::commands::webhook::WebhookCommand;
use crate::connect::options::Global;
use crate::connect::options::{DaemonFlags, DataplaneFlags};
use crate::host::check::CheckArgs;
use crate::output::failure::EXIT_CODES;

/// A decentralized container orchestrator that serves the Docker Engine API
#[derive(Debug, Parser)]
#[command(
    name = "swarmr",
    version,
    after_help = EXIT_CODES,
    max_term_width = 100,
    infer_subcommands = false,
    subcommand_required = true,
    arg_required_else_help = true
)]
pub(crate) struct Cli {
    #[command(flatten, next_help_heading = "Global options")]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run the daemon in the foreground; "init" and "join" start it for you
    Daemon(DaemonFlags),
    /// Run the process that keeps DNS, published ports and tunnels up across daemon restarts
    #[command(hide = true)]
    Dataplane(DataplaneFlags),
    /// Carry the connections of a client that has logged in over SSH
    #[command(hide = true)]
    SshRelay,
    /// Initialize a cluster on this node, or on hosts over SSH
    Init(Box<InitArgs>),
    /// Join a cluster as a worker or a manager, depending on the token
    Join(JoinArgs),
    /// Leave the cluster
    Leave(LeaveArgs),
    /// Show or rotate a join token
    JoinToken(TokenArgs),
    /// Make this node the only manager after the others are permanently lost
    Recover(RecoverArgs),
    /// Back up the cluster state and volumes, and manage backup destinations
    Backup {
        #[command(subcommand)]
        command: BackupCommand,
    },
    /// Restore a cluster from a backup
    Restore(Box<RestoreArgs>),
    /// Manage join tokens with an expiry or a limited number of uses
    Token {
        #[command(subcommand)]
        command: TokenCommand,
    },
    /// Show or rotate the root CA
    Ca(CaArgs),
    /// Update the cluster's settings
    Update(Box<UpdateArgs>),
    /// Upgrade swarmr on all nodes, one at a time, while containers keep running
    Upgrade(UpgradeArgs),
    /// Unlock a locked manager; reads the unlock key from the terminal or standard input
    Unlock,
    /// Show or rotate the unlock key
    UnlockKey(UnlockKeyArgs),
    /// Show the health of managers, workers and services, and any problems
    Status(StatusArgs),
    /// Show the resource usage of tasks, services or nodes, busiest first
    Top(TopArgs),
    /// Print a link that signs a browser in to the web UI
    Ui(UiArgs),
    /// Check that this host has what swarmr needs: engine, kernel, ports and disk
    Check(CheckArgs),
    /// Remove everything that swarmr created on this host
    Uninstall(UninstallArgs),
    /// Stream cluster events in real time
    Events(EventsArgs),
    /// Show the audit log, or verify its integrity
    Audit(AuditArgs),
    /// Find out whether a change was applied, after a command exited with code 7
    Op(OpArgs),
    /// List, follow and cancel the restores, moves and failovers of volumes
    Operation {
        #[command(subcommand)]
        command: OperationCommand,
    },
    /// Show information about this node
    Info(InfoArgs),
    /// Show the client and daemon versions
    Version(VersionArgs),
    /// Manage the cluster, as with "docker swarm"
    #[command(hide = true)]
    Swarm {
        #[command(subcommand)]
        command: SwarmCommand,
    },
    /// Manage nodes
    Node {
        #[command(subcommand)]
        command: NodeCommand,
    },
    /// Build and deploy the Compose project in this directory, and print its URL
    Deploy(Box<ApplicationArgs>),
    /// Run an image as a service, or update it, and print its URL
    Run(Box<RunArgs>),
    /// Build an image from a Dockerfile on one of the nodes
    Build(Box<BuildArgs>),
    /// List the tasks that run in the cluster, with their ports and URLs
    Ps(PsArgs),
    /// Fetch the logs of this project, or of a service, task or container
    Logs(ProjectLogsArgs),
    /// Run a command or a console in a new task of a service
    Exec(OneOffArgs),
    /// Return this project to its previous release
    Rollback(ProjectRollbackArgs),
    /// Turn the maintenance page of this project's routes on or off
    Maintenance(ProjectMaintenanceArgs),
    /// Show HTTP routes and their certificates
    Route {
        #[command(subcommand)]
        command: RouteCommand,
    },
    /// Manage the users who sign in to the web UI
    User {
        #[command(subcommand)]
        command: UserCommand,
    },
    /// Manage single sign-on through an OpenID Connect provider
    Oidc {
        #[command(subcommand)]
        command: OidcCommand,
    },
    /// Sign in to a cluster through its OpenID Connect provider
    Login(LoginArgs),
    /// Manage services
    Service {
        #[command(subcommand)]
        command: ServiceCommand,
    },
    /// Manage stacks deployed from Compose files
    Stack {
        #[command(subcommand)]
        command: StackCommand,
    },
    /// Manage selector services, which give one name and address to the tasks with given labels
    Selector {
        #[command(subcommand)]
        command: SelectorCommand,
    },
    /// Manage namespaces and their quotas
    Namespace {
        #[command(subcommand)]
        command: NamespaceCommand,
    },
    /// Manage networks and network policies
    Network {
        #[command(subcommand)]
        command: NetworkCommand,
    },
    /// Manage remote clients and their certificates
    Client {
        #[command(subcommand)]
        command: ClientCommand,
    },
    /// Turn on the Kubernetes API, and give kubectl, Helm and k9s access to it
    Kubeconfig(KubeconfigArgs),
    /// Manage named volumes on all nodes
    #[command(
        after_help = "In a project's directory, these commands take the names in its Compose file, and -E NAME \
        selects an environment."
    )]
    Volume {
        /// Environment of the project in this directory, such as staging; its stack is PROJECT-NAME
        #[arg(short = 'E', long, env = ENVIRONMENT_VARIABLE, value_name = "NAME", global = true)]
        environment: Option<String>,
        #[command(subcommand)]
        command: VolumeCommand,
    },
    /// Manage images on all nodes
    Image {
        #[command(subcommand)]
        command: ImageCommand,
    },
    /// Manage the registry credentials that nodes use to pull images
    Registry {
        #[command(subcommand)]
        command: RegistryCommand,
    },
    /// Manage webhooks that send events to external endpoints
    Webhook {
        #[command(subcommand)]
        command: WebhookCommand,
    },
    /// Manage configs
    Config {
        #[command(subcommand)]
        command: FileCommand,
    },
    /// Manage secrets
    Secret {
        #[command(subcommand)]
        command: FileCommand,
    },
    /// Move in the Docker Compose project of this directory with its data, or services of Docker Swarm
    Import(Box<ImportArgs>),
    /// Print the OpenAPI 3.1 description of the API
    Openapi,
    /// Print a shell completion script
    Completion {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Write man pages to a directory
    #[command(hide = true)]
    Man {
        /// Directory for the pages; created if it does not exist
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
}

impl Command {
    /// Returns whether the command names or lists objects that belong to namespaces.
    pub(crate) const fn takes_namespace(&self) -> bool {
        match self {
            Self::Deploy(_)
            | Self::Run(_)
            | Self::Build(_)
            | Self::Ps(_)
            | Self::Logs(_)
            | Self::Exec(_)
            | Self::Rollback(_)
            | Self::Maintenance(_)
            | Self::Events(_)
            | Self::Service { .. }
            | Self::Selector { .. }
            | Self::Volume { .. }
            | Self::Operation { .. }
            | Self::Config { .. }
            | Self::Secret { .. } => true,
            Self::Top(args) => !args.nodes,
            Self::Backup { command } => {
                matches!(
                    command,
                    BackupCommand::Coverage(_)
                        | BackupCommand::Run(_)
                        | BackupCommand::Ls(_)
                        | BackupCommand::Test(_)
                )
            }
            Self::Node { command } => matches!(command, NodeCommand::Ps(_) | NodeCommand::Stats(_)),
            Self::Route { command } => !matches!(command, RouteCommand::Ca),
            Self::Stack { command } => !matches!(command, StackCommand::Config(_)),
            Self::Network { command } => !matches!(command, NetworkCommand::Doctor(_)),
            _ => false,
        }
    }

    /// Returns whether the command acts on the local host, rather than only on the cluster.
    pub(crate) fn acts_on_local_host(&self) -> bool {
        match self {
            Self::Init(args)
            | Self::Swarm {
                command: SwarmCommand::Init(args),
            } => args.is_local(),
            Self::Join(_)
            | Self::Restore(_)
            | Self::Check(_)
            | Self::Uninstall(_)
            | Self::Swarm {
                command: SwarmCommand::Join(_),
            } => true,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_command_tree_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn exit_codes_are_in_the_help() {
        let help = Cli::command().render_long_help().to_string();
        assert!(help.contains("130  interrupted"), "{help}");
    }

    fn namespace(line: &str) -> Result<Option<String>, String> {
        let words: Vec<_> = line.split(' ').map(std::ffi::OsString::from).collect();
        let cli = crate::parse_from(&words).map_err(|error| error.to_string())?;
        Ok(cli.global.namespace)
    }

    #[test]
    fn the_namespace_goes_anywhere_and_logs_keeps_its_short_flag() {
        for line in [
            "swarmr -n team service ls",
            "swarmr service ls -n team",
            "swarmr service create -n team alpine echo -n other",
            "swarmr service exec -n team web echo -n other",
            "swarmr -n team logs -n 5 web",
            "swarmr service -n team logs -n 5 web",
            "swarmr service logs --namespace team -n 5 web",
            "swarmr logs web --namespace=team",
        ] {
            assert_eq!(namespace(line), Ok(Some("team".to_owned())), "{line}");
        }
    }

    #[test]
    fn the_namespace_is_refused_where_it_has_no_meaning() {
        for line in [
            "swarmr -n team node ls",
            "swarmr -n team daemon",
            "swarmr status -n team",
            "swarmr top --nodes -n team",
            "swarmr namespace ls -n team",
            "swarmr client create -n team --role operator ci",
        ] {
            let error = namespace(line).unwrap_err();
            assert!(error.contains("cannot be used with this command"), "{line}");
        }
        let error = namespace("swarmr service rm --namespace= web").unwrap_err();
        assert!(error.contains("--namespace is empty"), "{error}");
    }

    #[test]
    fn the_socket_is_set_by_socket_or_host() {
        let socket = |words: &[&str]| Cli::try_parse_from(words).unwrap().global.socket();
        assert_eq!(
            socket(&["swarmr", "--socket", "/a", "status"]),
            PathBuf::from("/a")
        );
        assert_eq!(
            socket(&["swarmr", "status", "--socket", "unix:///b"]),
            PathBuf::from("/b")
        );
        assert_eq!(
            socket(&["swarmr", "-H", "unix:///c", "status"]),
            PathBuf::from("/c")
        );
        let error = Cli::try_parse_from(["swarmr", "-H", "tcp://x", "status"]).unwrap_err();
        assert_eq!(error.kind(), clap::error::ErrorKind::ValueValidation);
    }
}
