//! `swarmr ca`: the root of the cluster's certificates, shown or replaced.

mod emergency;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};

use super::get_swarm;
use crate::api::client::target;
use crate::api::wire::node::Certificate;
use crate::api::wire::{Node, Swarm};
use crate::cli::context::Context;
use crate::cli::failure::{Exit, Failure};
use crate::cli::input;
use crate::cli::output::word;
use crate::cli::progress::{Line, Painter};
use crate::spec::{Nanos, parse};

const POLL_PERIOD: Duration = Duration::from_millis(300);
/// For how many reads in a row the daemon may not answer: a new leader is found in far less.
const PATIENCE: u32 = 60;
/// Nodes that are named one by one.
const MOST_NAMED: usize = 10;

#[derive(Debug, Args)]
#[command(
    after_help = "Without --rotate it shows the root certificate. While it is replaced, nodes with old and new \
    certificates understand each other; nothing is restarted and no connection ends. A node that is down \
    holds the end up until it is back or removed. Join tokens change at the end.\n\nWith --emergency nothing holds \
    it up: the former root is worth nothing within 10 s. Nodes that do not answer then come back with one command \
    each, clients from elsewhere need new certificates, and without --yes it is only said which."
)]
pub(crate) struct CaArgs {
    /// Replace the root, and with it the certificates of all nodes
    #[arg(long)]
    rotate: bool,
    /// Do not wait for nodes that do not answer: the root's key may be stolen
    #[arg(long, requires = "rotate")]
    emergency: bool,
    /// Do what --emergency only describes without it
    #[arg(long, requires = "emergency")]
    yes: bool,
    /// Stay with the former root while it is being replaced
    #[arg(long, conflicts_with = "rotate")]
    abort: bool,
    /// The new root, instead of one that swarmr makes
    #[arg(
        long,
        value_name = "PEM-FILE",
        requires = "rotate",
        requires = "ca_key"
    )]
    ca_cert: Option<PathBuf>,
    /// The new root's private key
    #[arg(
        long,
        value_name = "PEM-FILE",
        requires = "rotate",
        requires = "ca_cert"
    )]
    ca_key: Option<PathBuf>,
    /// How long certificates of nodes are valid
    #[arg(long, value_name = "DURATION", value_parser = parse::duration, requires = "rotate")]
    cert_expiry: Option<Nanos>,
    /// A certificate authority outside the cluster (not built yet)
    #[arg(long, value_name = "SPEC", requires = "rotate")]
    external_ca: Vec<String>,
    /// Do not wait until all nodes have their new certificates
    #[arg(short, long)]
    detach: bool,
    /// Do not show progress
    #[arg(short, long)]
    quiet: bool,
}

pub(crate) async fn run(context: &Context, args: CaArgs) -> Result<(), Failure> {
    let swarm = get_swarm(context).await?;
    if args.abort {
        return abort(context, &swarm).await;
    }
    if args.rotate {
        if args.emergency {
            emergency::consider(context, args.yes).await?;
        }
        begin(context, &swarm, &args).await?;
        if args.detach {
            return Ok(());
        }
        wait(context, args.quiet, args.emergency).await?;
        if args.emergency {
            return emergency::tell_how_to_return(context).await;
        }
    }
    let swarm = get_swarm(context).await?;
    context.print(&format!("{}\n", swarm.tls_info.trust_root.trim_end()))
}

async fn begin(context: &Context, swarm: &Swarm, args: &CaArgs) -> Result<(), Failure> {
    if !args.external_ca.is_empty() {
        return Err(
            Failure::error("external certificate authorities are not built yet")
                .next("Leave --external-ca out: the cluster has an authority of its own."),
        );
    }
    let mut spec = swarm.spec.clone();
    if let Some(expiry) = args.cert_expiry {
        if expiry < Nanos::from_secs(3600) {
            return Err(Failure::usage(
                "--cert-expiry is too short: want at least 1h",
            ));
        }
        spec.ca_config.node_cert_expiry = Some(expiry);
    }
    match (&args.ca_cert, &args.ca_key) {
        (Some(certificate), Some(key)) => {
            for (name, path) in [("SigningCACert", certificate), ("SigningCAKey", key)] {
                let text = Value::String(read(path)?);
                spec.ca_config.other.insert(name.to_owned(), text);
            }
        }
        _ => spec.ca_config.force_rotate += 1,
    }
    let version = swarm.meta.version.index.to_string();
    let mut query = vec![("version", version.as_str())];
    if args.emergency {
        query.push(("emergencyRootRotation", "true"));
    }
    let target = target(&["swarm", "update"], &query);
    context.client.post_bytes(&target, &spec).await?;
    Ok(())
}

fn read(path: &Path) -> Result<String, Failure> {
    input::file_text(path).map_err(|error| Failure::usage(format!("{}: {error}", path.display())))
}

async fn abort(context: &Context, swarm: &Swarm) -> Result<(), Failure> {
    let version = swarm.meta.version.index.to_string();
    let query = [("version", version.as_str()), ("abortRootRotation", "true")];
    let target = target(&["swarm", "update"], &query);
    context.client.post_bytes(&target, &swarm.spec).await?;
    context
        .print("The cluster stays with its root certificate; nodes return to it by themselves.\n")
}

/// Follows the rotation to its end.
async fn wait(context: &Context, quiet: bool, is_emergency: bool) -> Result<(), Failure> {
    let mut painter = Painter::new(quiet);
    // From here on an interrupt is told of, not died of.
    let mut interrupt = signal(SignalKind::interrupt())
        .map_err(|error| Failure::error(format!("cannot listen for signals: {error}")))?;
    let mut silent = 0;
    loop {
        match look(context).await {
            Ok((swarm, nodes)) => {
                silent = 0;
                painter.paint(&lines(&swarm, &nodes, is_emergency));
                // Whoever is off forgets the former root when it is back.
                let settled = nodes
                    .iter()
                    .all(|node| is_settled(&swarm, node) || is_down(node));
                if !swarm.root_rotation_in_progress && settled {
                    return Ok(());
                }
            }
            // A leader may just be elected: this only reads, so it may be done again.
            Err(failure)
                if matches!(failure.exit, Exit::Unreachable | Exit::TimedOut)
                    && silent < PATIENCE =>
            {
                silent += 1;
            }
            Err(failure) => return Err(failure),
        }
        tokio::select! {
            () = tokio::time::sleep(POLL_PERIOD) => {}
            _ = interrupt.recv() => {
                return Err(Failure::new(
                    Exit::Interrupted,
                    "interrupted: the root is being replaced in the background",
                )
                .next("\"swarmr status\" shows how far it is; \"swarmr ca --abort\" goes back."));
            }
        }
    }
}

async fn look(context: &Context) -> Result<(Swarm, Vec<Node>), Failure> {
    let nodes = context.get(&["nodes"], &[]).await?;
    Ok((get_swarm(context).await?, nodes))
}

fn is_down(node: &Node) -> bool {
    word(&node.status.state) == "down"
}

/// What a node says of its own.
fn certificate(node: &Node) -> Option<&Certificate> {
    node.swarmr.as_ref()?.certificate.as_ref()
}

/// Whether a node has a certificate under the root that the cluster wants.
fn has_moved(swarm: &Swarm, node: &Node) -> bool {
    let (has, wanted) = (&node.description.tls_info, &swarm.tls_info);
    let is_known = !swarm.root_rotation_in_progress || certificate(node).is_some();
    is_known
        && has.cert_issuer_public_key == wanted.cert_issuer_public_key
        && has.cert_issuer_subject == wanted.cert_issuer_subject
}

/// Whether it trusts that root alone, too.
fn is_settled(swarm: &Swarm, node: &Node) -> bool {
    node.description.tls_info == swarm.tls_info
}

fn lines(swarm: &Swarm, nodes: &[Node], is_emergency: bool) -> Vec<Line> {
    let count = |fits: fn(&Swarm, &Node) -> bool| {
        let fitting = nodes.iter().filter(|node| fits(swarm, node)).count();
        format!("{fitting} of {} nodes", nodes.len())
    };
    let trust = match swarm.root_rotation_in_progress {
        true => format!("0 of {} nodes", nodes.len()),
        false => count(is_settled),
    };
    let waiting = nodes.iter().filter(|node| !has_moved(swarm, node));
    let named = waiting.take(MOST_NAMED).map(|node| {
        let text = match certificate(node) {
            _ if is_down(node) && is_emergency => "is down: it has to come back by a join token",
            _ if is_down(node) => "is down: start it, or remove it with swarmr node rm",
            None => {
                "does not say which certificate it has: if its swarmr is an older one, upgrade it"
            }
            Some(certificate) if !certificate.trouble.is_empty() => certificate.trouble.as_str(),
            Some(_) => "waits for its certificate",
        };
        Line::plain(node.name(), text.to_owned())
    });
    [
        Line::plain("new certificates", count(has_moved)),
        Line::plain("former root forgotten", trust),
    ]
    .into_iter()
    .chain(named)
    .collect()
}
