//! The options of `swarmr run`: those of `service create`, and the ones that `docker run` adds.

use clap::{Arg, Args, value_parser};
use swarmr_spec::container::Mount;

use super::build::BuildFlags;
use super::values::{self, FileOption, Restart};
use crate::commands::service::create::CreateArgs;
use crate::commands::service::flags::Words;
use crate::output::failure::Failure;

const AFTER_HELP: &str = "\
The other options of \"swarmr service create\" work too. Running the command again with the same name updates the service to exactly the new options.

Examples:
  # Serve a local file, and print the URL once it answers
  swarmr run --http 80 --file index.html:/usr/share/nginx/html/index.html nginx

  # Build the current directory on a node and serve it; repeat the command to ship a change
  swarmr run --build . --http 8000

  # Run three replicas at https://shop.example.com
  swarmr run --name shop --http 8080 --domain shop.example.com --replicas 3 -e MODE=production shop:2

  # Run a server with a volume, and a port that only the nodes reach
  swarmr run -v cache:/data -p 127.0.0.1:6379:6379 redis";

/// The options that the help lists. The others are hidden, because there are more than a hundred.
const LISTED: &str = "image name build dockerfile build_arg target build_secret no_cache http domain route file replicas volume mount secret publish network env \
    env_file label workdir user entrypoint limit_cpu limit_memory restart detach quiet wait_timeout dry_run";

#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP, mut_args(adapt))]
pub(crate) struct RunArgs {
    /// Route HTTP requests to this port of the container, and print the URL
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    pub(super) http: Option<u16>,
    /// Full host name for --http; may be repeated [default: NAME.DOMAIN if the cluster has a
    /// --domain, else NAME.localhost]
    #[arg(long, value_name = "HOST", requires = "http", value_parser = values::host)]
    pub(super) domain: Vec<String>,
    /// Copy a local file into every task
    #[arg(long, value_name = "SOURCE:TARGET", value_parser = values::file)]
    pub(super) file: Vec<FileOption>,
    /// Mount a volume or a host path; a relative path keeps the tasks on this node
    #[arg(short, long, value_name = "[SOURCE:]TARGET[:ro]", value_parser = values::volume)]
    pub(super) volume: Vec<Mount>,
    /// When to restart a task that has exited: no, on-failure[:COUNT], always or unless-stopped
    /// [default: always]
    #[arg(
        long,
        value_name = "POLICY",
        value_parser = values::restart,
        conflicts_with_all = ["restart_condition", "restart_max_attempts"]
    )]
    pub(super) restart: Option<Restart>,
    #[command(flatten)]
    pub(super) build: BuildFlags,
    #[command(flatten)]
    pub(super) unsupported: Unsupported,
    #[command(flatten)]
    pub(super) service: CreateArgs,
}

/// Gives an option of `service create` the name and meaning that it has in `docker run`.
fn adapt(arg: Arg) -> Arg {
    let id = arg.get_id().clone();
    let arg = match id.as_str() {
        // Otherwise `-p80:80` would be taken for the image.
        "image" => arg
            .allow_hyphen_values(false)
            .required(false)
            .required_unless_present("build"),
        "name" => arg.help("Service name [default: from the image, or the directory of --build]"),
        "label" => arg.help("Set a label on the service and its containers"),
        "replicas" => arg.help("Number of tasks to run [default: 1]"),
        "detach" => arg.help("Print the URL without waiting until it answers"),
        "dry_run" => arg.help("Show what would be created or changed"),
        "wait_timeout" => arg.help(
            "Maximum time to wait; the service stays afterwards [default: 10m for the tasks, then 2m for the URL]",
        ),
        "entrypoint" => arg
            .value_name("PROGRAM")
            .value_parser(|text: &str| Ok::<_, !>(Words(vec![text.to_owned()]))),
        "limit_cpu" => arg.long("cpus").alias("limit-cpu"),
        "limit_memory" => arg.short('m').long("memory").alias("limit-memory"),
        "limit_pids" => arg.alias("pids-limit"),
        "reserve_memory" => arg.alias("memory-reservation"),
        "host" => arg.alias("add-host"),
        "group" => arg.alias("group-add"),
        "network" => arg.alias("net"),
        _ => arg,
    };
    let is_listed = LISTED.split(' ').any(|listed| listed == id.as_str());
    arg.hide(!is_listed).help_heading(None::<&'static str>)
}

/// Options of `docker run` that are parsed only to say what to use instead.
#[derive(Debug, Args)]
pub(super) struct Unsupported {
    /// Not supported
    #[arg(short, long)]
    interactive: bool,
    /// Not supported
    #[arg(long)]
    rm: bool,
    /// Not supported
    #[arg(short = 'P', long)]
    publish_all: bool,
    /// Not supported
    #[arg(short, long)]
    attach: Vec<String>,
    /// Not supported
    #[arg(long)]
    expose: Vec<String>,
    /// Not supported
    #[arg(long)]
    link: Vec<String>,
    /// Not supported
    #[arg(long)]
    volumes_from: Vec<String>,
    /// Not supported
    #[arg(long)]
    tmpfs: Vec<String>,
    /// Not supported
    #[arg(long)]
    pub(super) pull: Option<String>,
    /// Not supported
    #[arg(long)]
    pub(super) platform: Option<String>,
    /// Not supported
    #[arg(long)]
    stop_timeout: Option<String>,
}

impl Unsupported {
    pub(super) fn reject_if_set(&self) -> Result<(), Failure> {
        let options = [
            (
                self.interactive,
                "--interactive (-i)",
                "A service runs in the background. Start it, then use \"swarmr service exec -it NAME sh\"; or use \"docker run -it\".",
            ),
            (
                self.rm,
                "--rm",
                "A service stays until \"swarmr service rm NAME\". To run a command once, use --mode replicated-job, or \"docker run --rm\".",
            ),
            (
                self.publish_all,
                "--publish-all (-P)",
                "Name each port with -p, or use --http PORT.",
            ),
            (
                !self.attach.is_empty(),
                "--attach (-a)",
                "Follow the output with \"swarmr logs -f NAME\".",
            ),
            (
                !self.expose.is_empty(),
                "--expose",
                "Services on one --network reach all of each other's ports. For other clients, use -p or --http.",
            ),
            (
                !self.link.is_empty(),
                "--link",
                "Put both services on one --network, where they find each other by name.",
            ),
            (
                !self.volumes_from.is_empty(),
                "--volumes-from",
                "Mount the same named volume with -v.",
            ),
            (
                !self.tmpfs.is_empty(),
                "--tmpfs",
                "Use --mount type=tmpfs,dst=PATH.",
            ),
            (
                self.pull.is_some(),
                "--pull",
                "Each run resolves the tag again, and nodes pull the image if they lack it.",
            ),
            (
                self.platform.is_some(),
                "--platform",
                "Choose the nodes with --constraint node.platform.arch==ARCH.",
            ),
            (
                self.stop_timeout.is_some(),
                "--stop-timeout",
                "Use --stop-grace-period DURATION.",
            ),
        ];
        match options.into_iter().find(|(is_given, ..)| *is_given) {
            Some((_, option, advice)) => {
                Err(Failure::usage(format!("{option} cannot be used with a service")).next(advice))
            }
            None => Ok(()),
        }
    }
}
