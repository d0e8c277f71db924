//! `swarmr ca`: shows or rotates the cluster's root CA.

mod emergency;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use serde_json::Value;
use swarmr_api_types::node::Certificate;
use swarmr_api_types::{Node, Swarm};
use swarmr_client::api;
use swarmr_spec::{Nanos, parse};
use tokio::signal::unix::{SignalKind, signal};

use super::get_swarm;
use crate::connect::context::Context;
use crate::connect::input;
use crate::output::SafeText;
use crate::output::failure::{Exit, Failure};
use crate::progress::{Line, ProgressRenderer};

const POLL_PERIOD: Duration = Duration::from_millis(300);
/// Consecutive failed polls that are tolerated. A leader election takes far less time.
const MAX_FAILED_POLLS: u32 = 60;
/// Maximum number of nodes that the progress display lists by name.
const MAX_LISTED_NODES: usize = 10;

#[derive(Debug, Args)]
#[command(
    after_help = "Without --rotate, prints the root certificate. During a rotation, nodes with old and new \
    certificates trust each other; nothing restarts and no connection is closed. A node that is down blocks \
    completion until it returns or is removed. The join tokens change on completion.\n\nWith --emergency, nothing \
    blocks the rotation: the old root CA is distrusted within 10 s. Unreachable nodes must then rejoin with one \
    command each, and remote clients need new certificates. Without --yes, the command only lists them."
)]
pub(crate) struct CaArgs {
    /// Rotate the root CA and the certificates of all nodes
    #[arg(long)]
    rotate: bool,
    /// With --rotate, do not wait for unreachable nodes; use it if the root key may have been
    /// stolen
    #[arg(long, requires = "rotate")]
    emergency: bool,
    /// Confirm an emergency rotation; without it, only the consequences are shown
    #[arg(long, requires = "emergency")]
    yes: bool,
    /// Abort the rotation in progress and keep the old root CA
    #[arg(long, conflicts_with = "rotate")]
    abort: bool,
    /// With --rotate and --ca-key, use this root certificate instead of generating one
    #[arg(
        long,
        value_name = "PEM-FILE",
        requires = "rotate",
        requires = "ca_key"
    )]
    ca_cert: Option<PathBuf>,
    /// File with the private key of --ca-cert
    #[arg(
        long,
        value_name = "PEM-FILE",
        requires = "rotate",
        requires = "ca_cert"
    )]
    ca_key: Option<PathBuf>,
    /// With --rotate, also set the validity period of node certificates, such as 720h; at least 1h
    #[arg(long, value_name = "DURATION", value_parser = parse::duration, requires = "rotate")]
    cert_expiry: Option<Nanos>,
    /// Not supported: the cluster always uses its built-in CA
    #[arg(long, value_name = "SPEC", requires = "rotate")]
    external_ca: Vec<String>,
    /// Exit without waiting for all nodes to receive new certificates
    #[arg(short, long)]
    detach: bool,
    /// Suppress progress output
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
            emergency::confirm(context, args.yes).await?;
        }
        begin(context, &swarm, &args).await?;
        if args.detach {
            return Ok(());
        }
        let former = swarm.tls_info.trust_root.trim();
        let requested = args.ca_cert.as_deref().map(read).transpose()?;
        let root = wait(context, args.quiet, args.emergency).await?;
        if root.trim() == former && requested.is_none_or(|it| it.trim() != former) {
            return Err(Failure::error(
                "the rotation was aborted, and the cluster keeps its root CA",
            )
            .next("\"swarmr audit\" shows who aborted it."));
        }
        if args.emergency {
            return emergency::print_rejoin_instructions(context).await;
        }
    }
    let swarm = get_swarm(context).await?;
    context.print(&SafeText::lines_of(
        swarm.tls_info.trust_root.trim_end().lines(),
    ))
}

async fn begin(context: &Context, swarm: &Swarm, args: &CaArgs) -> Result<(), Failure> {
    if !args.external_ca.is_empty() {
        return Err(
            Failure::error("external certificate authorities are not supported")
                .next("Omit --external-ca: the cluster has a built-in CA."),
        );
    }
    let mut spec = swarm.spec.clone();
    if let Some(expiry) = args.cert_expiry {
        if expiry < Nanos::from_secs(3600) {
            return Err(Failure::usage(
                "--cert-expiry is too short: expected at least 1h",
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
    let version = swarm.meta.version.index;
    let flag = args.emergency.then_some("emergencyRootRotation");
    context.client.update_swarm(version, &spec, flag).await?;
    Ok(())
}

fn read(path: &Path) -> Result<String, Failure> {
    input::file_text(path).map_err(|error| Failure::usage(format!("{}: {error}", path.display())))
}

async fn abort(context: &Context, swarm: &Swarm) -> Result<(), Failure> {
    let version = swarm.meta.version.index;
    context
        .client
        .update_swarm(version, &swarm.spec, Some("abortRootRotation"))
        .await?;
    context.print(
        "Rotation aborted. The cluster keeps its root CA; nodes revert to it automatically.\n",
    )
}

/// Shows the progress of the rotation until it ends. Returns the root certificate then.
async fn wait(context: &Context, quiet: bool, is_emergency: bool) -> Result<String, Failure> {
    let mut renderer = ProgressRenderer::new(quiet);
    // From here on, SIGINT produces a message instead of killing the process.
    let mut interrupt = signal(SignalKind::interrupt())
        .map_err(|error| Failure::error(format!("cannot listen for signals: {error}")))?;
    let mut failed_polls = 0;
    loop {
        match poll(context).await {
            Ok((swarm, nodes)) => {
                failed_polls = 0;
                renderer.paint(&lines(&swarm, &nodes, is_emergency));
                if swarm.has_one_root(&nodes) {
                    return Ok(swarm.tls_info.trust_root);
                }
            }
            // A leader election may be in progress. The poll is read-only, so retrying is safe.
            Err(failure)
                if matches!(failure.exit, Exit::Unreachable | Exit::TimedOut)
                    && failed_polls < MAX_FAILED_POLLS =>
            {
                failed_polls += 1;
            }
            Err(failure) => return Err(failure),
        }
        tokio::select! {
            () = tokio::time::sleep(POLL_PERIOD) => {}
            _ = interrupt.recv() => {
                return Err(Failure::new(
                    Exit::Interrupted,
                    "interrupted: the root CA rotation continues in the background",
                )
                .next("\"swarmr status\" shows its progress; \"swarmr ca --abort\" aborts it."));
            }
        }
    }
}

async fn poll(context: &Context) -> Result<(Swarm, Vec<Node>), Failure> {
    let nodes = context.call(api::nodes::list()).await?;
    Ok((get_swarm(context).await?, nodes))
}

/// Returns the certificate status that the node reports.
fn certificate(node: &Node) -> Option<&Certificate> {
    node.swarmr.as_ref()?.certificate.as_ref()
}

/// Returns whether the node's certificate was issued by the desired root.
fn has_new_certificate(swarm: &Swarm, node: &Node) -> bool {
    let actual = &node.description.tls_info;
    let desired = &swarm.tls_info;
    let is_known = !swarm.root_rotation_in_progress || certificate(node).is_some();
    is_known
        && actual.cert_issuer_public_key == desired.cert_issuer_public_key
        && actual.cert_issuer_subject == desired.cert_issuer_subject
}

/// Returns whether the node also trusts only the desired root.
fn trusts_only_new_root(swarm: &Swarm, node: &Node) -> bool {
    node.description.tls_info == swarm.tls_info
}

fn lines(swarm: &Swarm, nodes: &[Node], is_emergency: bool) -> Vec<Line> {
    let count = |predicate: fn(&Swarm, &Node) -> bool| {
        let matching = nodes.iter().filter(|node| predicate(swarm, node)).count();
        format!("{matching} of {} nodes", nodes.len())
    };
    let trust = if swarm.root_rotation_in_progress {
        format!("0 of {} nodes", nodes.len())
    } else {
        count(trusts_only_new_root)
    };
    let waiting = nodes
        .iter()
        .filter(|node| !has_new_certificate(swarm, node));
    let named = waiting.take(MAX_LISTED_NODES).map(|node| {
        let text = match certificate(node) {
            _ if node.is_down() && is_emergency => "is down: it must rejoin with a join token",
            _ if node.is_down() => "is down: start it, or remove it with swarmr node rm",
            None => "does not report its certificate",
            Some(certificate) if !certificate.trouble.is_empty() => certificate.trouble.as_str(),
            Some(_) => "is waiting for its certificate",
        };
        Line::plain(node.name(), text.to_owned())
    });
    [
        Line::plain("new certificates", count(has_new_certificate)),
        Line::plain("old root CA removed", trust),
    ]
    .into_iter()
    .chain(named)
    .collect()
}
