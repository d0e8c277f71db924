//! `swarmr image …`: manages images on all nodes. An image on any node can run on every node.

use std::path::Path;
use std::time::Duration;

use clap::{Args, Subcommand};
use hyper::Method;
use serde::Deserialize;
use swarmr_api_types::format::{age, natural};
use swarmr_api_types::image::{Image, NodeError};
use swarmr_client::api;
use swarmr_spec::Timestamp;
use tokio_util::io::ReaderStream;

use crate::connect::context::Context;
use crate::output::data::Data;
use crate::output::failure::{Exit, Failure};
use crate::output::format::{self, Columns, ListOptions};
use crate::output::{Printable as _, SafeText, safe_format, short_id, size};

/// Size of the read buffer for image archives.
const CHUNK_BYTES: usize = 1 << 18;

/// Engines take seconds to delete a large image, and a node may have hundreds.
const PRUNE_DEADLINE: Duration = Duration::from_secs(30 * 60);

const COLUMNS: Columns = Columns {
    default: "{{.Name}}\t{{.ID}}\t{{.Created}}\t{{.Size}}\t{{.Nodes}}",
    quiet: "{{.ID}}",
    headings: &[
        ("Name", "IMAGE"),
        ("ID", "ID"),
        ("Created", "CREATED"),
        ("Size", "SIZE"),
        ("Nodes", "NODES"),
    ],
};

#[derive(Debug, Subcommand)]
pub(crate) enum ImageCommand {
    /// Load images from a "docker save" archive into this node's engine; other nodes fetch them on
    /// demand
    Load(LoadArgs),
    /// List images and the nodes that have them
    #[command(alias = "list")]
    Ls(ListArgs),
    /// Remove unused images that the cluster has pulled or built, and the build caches, from all nodes
    Prune(PruneArgs),
    /// Remove one or more images from all nodes
    #[command(alias = "remove")]
    Rm(RemoveArgs),
}

#[derive(Debug, Args)]
pub(crate) struct LoadArgs {
    /// Archive to read; "-" reads standard input
    #[arg(value_name = "FILE|-")]
    file: String,
}

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Only print IDs
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, Args)]
pub(crate) struct PruneArgs {
    /// List the images without removing them
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Image names with tags, or IDs
    #[arg(value_name = "IMAGE", required = true)]
    images: Vec<String>,
}

pub(crate) async fn run(context: &Context, command: ImageCommand) -> Result<(), Failure> {
    match command {
        ImageCommand::Load(args) => load(context, &args).await,
        ImageCommand::Ls(args) => list(context, &args).await,
        ImageCommand::Prune(args) => prune(context, &args).await,
        ImageCommand::Rm(args) => remove(context, args).await,
    }
}

/// One line of the engine's response.
#[derive(Debug, Deserialize)]
struct Progress {
    #[serde(default)]
    stream: String,
    /// Deprecated since API 1.48.
    error: Option<String>,
    #[serde(rename = "errorDetail")]
    error_detail: Option<ErrorDetail>,
}

#[derive(Debug, Deserialize)]
struct ErrorDetail {
    message: String,
}

async fn load(context: &Context, args: &LoadArgs) -> Result<(), Failure> {
    let target = api::images::load().query(&[("quiet", "1")]).target();
    let client = &context.client;
    let mut reply = if args.file == "-" {
        let tar = ReaderStream::with_capacity(tokio::io::stdin(), CHUNK_BYTES);
        client.send_tar(Method::POST, &target, tar).await?
    } else {
        let opened = tokio::fs::File::open(Path::new(&args.file)).await;
        let file = opened.map_err(|error| Failure::usage(format!("{}: {error}", args.file)))?;
        let tar = ReaderStream::with_capacity(file, CHUNK_BYTES);
        client.send_tar(Method::POST, &target, tar).await?
    };
    let mut text = Vec::new();
    while let Some(more) = reply.next().await? {
        text.extend_from_slice(&more);
    }
    let summary = parse_load_output(&text)?;
    context.print(&summary)
}

/// Extracts the engine's messages about the loaded images, or the error that it reported.
fn parse_load_output(reply: &[u8]) -> Result<SafeText, Failure> {
    let mut text = SafeText::default();
    for progress in serde_json::Deserializer::from_slice(reply).into_iter::<Progress>() {
        let progress = progress.map_err(|error| {
            Failure::error(format!("cannot decode the engine's response: {error}"))
        })?;
        let detail = progress.error_detail.map(|detail| detail.message);
        if let Some(error) = detail.or(progress.error) {
            return Err(
                Failure::error(error).next("The file must be an archive from \"docker save\".")
            );
        }
        text.push(&progress.stream.to_output());
    }
    Ok(text)
}

async fn list(context: &Context, args: &ListArgs) -> Result<(), Failure> {
    let list = context.call(api::images::list()).await?;
    let options = ListOptions {
        format: args.format.as_deref(),
        quiet: args.quiet,
    };
    let rows = rows(list.images, context.now());
    context.print(&format::list(COLUMNS, &rows, options)?)?;
    for NodeError { hostname, error } in &list.errors {
        context.say(&format!(
            "warning: cannot list the images on node {hostname}: {error}"
        ));
    }
    Ok(())
}

fn rows(mut images: Vec<Image>, now: Timestamp) -> Vec<Data> {
    images.sort_by(|left, right| {
        let names = natural::compare(&left.name, &right.name);
        (left.name.is_empty().cmp(&right.name.is_empty())).then(names)
    });
    let row = |image: Image| {
        let id = image.id.strip_prefix("sha256:").unwrap_or(&image.id);
        let name = if image.name.is_empty() {
            "<none>".to_owned()
        } else {
            image.name
        };
        let mut nodes = image.nodes;
        nodes.sort_by(|left, right| natural::compare(left, right));
        let bytes = i64::try_from(image.bytes).unwrap_or(i64::MAX);
        format::row([
            ("Name", name.into()),
            ("ID", short_id(id).to_owned().into()),
            ("Created", age::ago(image.created_at, now).into()),
            ("Size", size(bytes).into()),
            ("Nodes", nodes.join(", ").into()),
        ])
    };
    images.into_iter().map(row).collect()
}

async fn prune(context: &Context, args: &PruneArgs) -> Result<(), Failure> {
    let query = [("dry-run", if args.dry_run { "true" } else { "false" })];
    let client = context.client.with_deadline(PRUNE_DEADLINE);
    let request = api::images::prune().query(&query).json(&());
    let pruned = client.call(request).await?;
    if !pruned.images.is_empty() {
        context.say(if args.dry_run {
            "Would remove:"
        } else {
            "Removed:"
        });
        let options = ListOptions {
            format: None,
            quiet: false,
        };
        let rows = rows(pruned.images, context.now());
        context.print(&format::list(COLUMNS, &rows, options)?)?;
    } else if pruned.errors.is_empty() {
        context.say("No image can be removed.");
    }
    if pruned.errors.is_empty() {
        context.say(if args.dry_run {
            "Nodes on which swarmr has built would also empty their build caches."
        } else {
            "Nodes on which swarmr has built have emptied their build caches."
        });
        return Ok(());
    }
    let mut text = safe_format!("cannot prune the images of some nodes:");
    for NodeError { hostname, error } in &pruned.errors {
        text.push(&safe_format!("\n  {}: {}", hostname, error));
    }
    Err(Failure::error(text).next("Run the command again when they are ready."))
}

async fn remove(context: &Context, args: RemoveArgs) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for image in &args.images {
        let removed = match context.client.call(api::images::remove(image)).await {
            Ok(removed) => removed,
            Err(error) => {
                failures.push(error.into());
                continue;
            }
        };
        if !removed.nodes.is_empty() {
            context.print(&format!(
                "{image}: removed from {}\n",
                removed.nodes.join(", ")
            ))?;
        }
        failures.extend(removal_failure(image, &removed.errors));
    }
    Failure::join(failures)
}

/// Returns an error that lists the nodes on which the image could not be removed.
fn removal_failure(image: &str, errors: &[NodeError]) -> Option<Failure> {
    if errors.is_empty() {
        return None;
    }
    let mut text = safe_format!("cannot remove {} from some nodes:", image);
    for NodeError { hostname, error } in errors {
        text.push(&safe_format!("\n  {}: {}", hostname, error));
    }
    Some(Failure::new(Exit::Conflict, text).next("Remove the containers that use it first."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_listed_with_their_nodes() {
        let image = |name: &str, nodes: &[&str]| Image {
            id: format!("sha256:{}", "0a".repeat(32)),
            name: name.to_owned(),
            bytes: 100 << 20,
            created_at: "2026-11-23T02:29:50Z".parse().unwrap(),
            nodes: nodes.iter().map(|node| (*node).to_owned()).collect(),
        };
        let now = "2026-11-23T04:30:52Z".parse().unwrap();
        let rows = rows(
            vec![image("", &["h1"]), image("web:1", &["h10", "h2"])],
            now,
        );
        assert_eq!(
            format::list(COLUMNS, &rows, ListOptions::default()).unwrap(),
            "IMAGE     ID             CREATED       SIZE      NODES\n\
             web:1     0a0a0a0a0a0a   2 hours ago   100MiB    h2, h10\n\
             <none>    0a0a0a0a0a0a   2 hours ago   100MiB    h1\n"
        );
    }

    #[test]
    fn engine_output_for_a_file_is_reported() {
        let good = b"{\"stream\":\"Loaded image: web:1\\n\"}\r\n{\"stream\":\"Loaded image: web:2\\n\"}\r\n";
        assert_eq!(
            parse_load_output(good).unwrap(),
            "Loaded image: web:1\nLoaded image: web:2\n"
        );
        let bad = b"{\"errorDetail\":{\"message\":\"no tar\"},\"error\":\"no tar\"}";
        assert_eq!(parse_load_output(bad).unwrap_err().message, "no tar");
        let newer = br#"{"errorDetail":{"message":"no tar"}}"#;
        assert_eq!(parse_load_output(newer).unwrap_err().message, "no tar");
        let error = parse_load_output(b"<html>").unwrap_err().message;
        assert!(error.contains("cannot decode"), "{error}");
    }
}
