//! The tree of commands.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use super::audit::AuditArgs;
use super::backup::{BackupCommand, RestoreArgs};
use super::check::CheckArgs;
use super::client::ClientCommand;
use super::cluster::ca::CaArgs;
use super::cluster::init::InitArgs;
use super::cluster::join::JoinArgs;
use super::cluster::lock::UnlockKeyArgs;
use super::cluster::recover::RecoverArgs;
use super::cluster::token::TokenArgs;
use super::cluster::tokens::TokenCommand;
use super::cluster::update::UpdateArgs;
use super::cluster::{LeaveArgs, SwarmCommand};
use super::endpoint::Host;
use super::events::EventsArgs;
use super::failure::EXIT_CODES;
use super::file::FileCommand;
use super::image::ImageCommand;
use super::import::ImportArgs;
use super::load::TopArgs;
use super::network::NetworkCommand;
use super::node::NodeCommand;
use super::operation::OperationArgs;
use super::options::{self, DaemonFlags, DataplaneFlags};
use super::page::PageArgs;
use super::registry::RegistryCommand;
use super::service::ServiceCommand;
use super::stack::StackCommand;
use super::status::StatusArgs;
use super::system::{InfoArgs, VersionArgs};
use super::uninstall::UninstallArgs;
use super::volume::VolumeCommand;
use super::webhook::WebhookCommand;

/// A decentralized container orchestrator that speaks Docker's own API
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
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Options of every command.
#[derive(Debug, Clone, Args)]
pub(crate) struct Global {
    /// Where the daemon listens
    #[arg(
        long,
        global = true,
        env = "SWARMR_SOCKET",
        value_name = "PATH",
        default_value = options::DEFAULT_SOCKET,
        value_parser = options::socket_path
    )]
    socket: PathBuf,
    /// The same as Docker's client writes it, or a manager elsewhere, with the certificate in
    /// DOCKER_CERT_PATH
    #[arg(short = 'H', long, value_name = "unix://PATH|tcp://HOST:PORT")]
    pub(crate) host: Option<Host>,
    /// A context of Docker's client
    #[arg(long, value_name = "NAME", conflicts_with = "host")]
    pub(crate) context: Option<String>,
    /// Show what the manager knows by itself, at once and also without a quorum
    #[arg(long)]
    pub(crate) stale: bool,
    /// What Docker's client wants to hear; here TLS is always verified
    #[arg(long, hide = true)]
    tlsverify: bool,
    /// How much to tell: error, warn, info, debug, trace, or levels per module
    #[arg(
        long,
        global = true,
        env = "SWARMR_LOG_LEVEL",
        value_name = "LEVEL",
        default_value = "info"
    )]
    pub(crate) log_level: String,
    /// How the daemon writes its log
    #[arg(
        long,
        global = true,
        env = "SWARMR_LOG_FORMAT",
        value_name = "FORMAT",
        default_value = "text",
        value_parser = ["text", "json"]
    )]
    pub(crate) log_format: String,
}

impl Global {
    pub(crate) fn socket(&self) -> PathBuf {
        match &self.host {
            Some(Host::Socket(path)) => path.clone(),
            _ => self.socket.clone(),
        }
    }

    pub(crate) fn is_default_socket(&self) -> bool {
        self.socket().as_os_str() == options::DEFAULT_SOCKET
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run the daemon in the foreground
    Daemon(DaemonFlags),
    /// Hold names, published ports and tunnels while daemons come and go
    #[command(hide = true)]
    Dataplane(DataplaneFlags),
    /// Make a cluster of this node
    Init(Box<InitArgs>),
    /// Join a cluster as a worker or a manager, by which token it is
    Join(JoinArgs),
    /// Leave the cluster
    Leave(LeaveArgs),
    /// Show or replace the token that lets nodes join
    JoinToken(TokenArgs),
    /// Go on with this manager alone when the others are lost for good
    Recover(RecoverArgs),
    /// Write the cluster's state into a file, or look at such a file
    Backup {
        #[command(subcommand)]
        command: BackupCommand,
    },
    /// Make a cluster that goes on from a backup
    Restore(Box<RestoreArgs>),
    /// Manage join tokens that expire or let in so many nodes
    Token {
        #[command(subcommand)]
        command: TokenCommand,
    },
    /// Show or replace the root of the cluster's certificates
    Ca(CaArgs),
    /// Change settings of the cluster
    Update(UpdateArgs),
    /// Give a manager that waits for its key that key, from the terminal or standard input
    Unlock,
    /// Show or replace the key that locked managers want when they start
    UnlockKey(UnlockKeyArgs),
    /// Show on one screen who leads, who is missing, what converges and what is wrong
    Status(StatusArgs),
    /// Show what tasks, services or nodes use, the busiest first
    Top(TopArgs),
    /// Print a link to the cluster in a browser
    Page(PageArgs),
    /// Name everything that this machine lacks
    Check(CheckArgs),
    /// Remove everything that swarmr made on this machine
    Uninstall(UninstallArgs),
    /// Show what happens in the cluster as it happens
    Events(EventsArgs),
    /// Show who changed what, or whether the record of it is whole
    Audit(AuditArgs),
    /// Show what became of a change whose outcome was unknown
    Op(OperationArgs),
    /// Show what this node is
    Info(InfoArgs),
    /// Show the versions of this program and of the daemon
    Version(VersionArgs),
    /// Manage the cluster in Docker's words
    Swarm {
        #[command(subcommand)]
        command: SwarmCommand,
    },
    /// Manage nodes
    Node {
        #[command(subcommand)]
        command: NodeCommand,
    },
    /// Manage services
    Service {
        #[command(subcommand)]
        command: ServiceCommand,
    },
    /// Manage stacks: services and all they need, from Compose files
    Stack {
        #[command(subcommand)]
        command: StackCommand,
    },
    /// Manage networks
    Network {
        #[command(subcommand)]
        command: NetworkCommand,
    },
    /// Manage who may use the cluster from elsewhere
    Client {
        #[command(subcommand)]
        command: ClientCommand,
    },
    /// Manage the named volumes of all nodes
    Volume {
        #[command(subcommand)]
        command: VolumeCommand,
    },
    /// Manage images: one that any node has runs on every node
    Image {
        #[command(subcommand)]
        command: ImageCommand,
    },
    /// Manage what nodes log in with where images come from
    Registry {
        #[command(subcommand)]
        command: RegistryCommand,
    },
    /// Manage who is told of what happens, at addresses outside of the cluster
    Webhook {
        #[command(subcommand)]
        command: WebhookCommand,
    },
    /// Manage configs: files for containers
    Config {
        #[command(subcommand)]
        command: FileCommand,
    },
    /// Manage secrets: files that only containers see
    Secret {
        #[command(subcommand)]
        command: FileCommand,
    },
    /// Bring over what runs in Docker's Swarm, also service by service beside it
    Import(Box<ImportArgs>),
    /// Print the description of the API, in the form of OpenAPI 3.1
    Openapi,
    /// Print a script that completes commands in a shell
    Completion { shell: clap_complete::Shell },
}

impl Command {
    /// Whether it looks at, changes or joins the machine that it runs on.
    pub(crate) const fn is_about_this_machine(&self) -> bool {
        matches!(
            self,
            Self::Init(_) | Self::Join(_) | Self::Restore(_) | Self::Check(_) | Self::Uninstall(_)
        ) || matches!(
            self,
            Self::Swarm {
                command: SwarmCommand::Init(_) | SwarmCommand::Join(_)
            }
        )
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_tree_of_commands_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn exit_codes_are_in_the_help() {
        let help = Cli::command().render_long_help().to_string();
        assert!(help.contains("130  interrupted"), "{help}");
    }

    #[test]
    fn the_socket_is_named_in_either_way() {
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
        assert!(Cli::try_parse_from(["swarmr", "-H", "tcp://x", "status"]).is_err());
    }
}
