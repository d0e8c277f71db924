//! `swarmr stack history`: lists a stack's releases, or prints the Compose files of one.

use clap::Args;
use swarmr_api_types::format::age;
use swarmr_api_types::release::StackRelease;
use swarmr_compose::stack_name;
use swarmr_spec::Timestamp;
use swarmr_spec::release::GitCommit;

use crate::connect::context::Context;
use crate::output::SafeText;
use crate::output::data::Data;
use crate::output::failure::{Exit, Failure};
use crate::output::format::{self, Columns, ListOptions};

/// `swarmr operation ls` has the older ones.
const OPERATIONS_MAX: usize = 10;

const COLUMNS: Columns = Columns {
    default: "{{.Release}}\t{{.Created}}\t{{.Author}}\t{{.Commit}}\t{{.Cause}}\t{{.Status}}\t{{.Message}}",
    quiet: "{{.Release}}",
    headings: &[
        ("Release", "RELEASE"),
        ("Created", "CREATED"),
        ("Author", "AUTHOR"),
        ("Commit", "COMMIT"),
        ("Cause", "CAUSE"),
        ("Status", "STATUS"),
        ("Message", "MESSAGE"),
        ("Images", "IMAGES"),
    ],
};

#[derive(Debug, Args)]
pub(crate) struct HistoryArgs {
    /// Stack name
    #[arg(value_parser = stack_name)]
    pub(super) stack: String,
    /// Print the Compose files of this release, and its details on standard error
    #[arg(conflicts_with_all = ["format", "quiet"])]
    release: Option<u64>,
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Only print release numbers
    #[arg(short, long)]
    quiet: bool,
}

pub(super) async fn run(context: &Context, args: HistoryArgs) -> Result<(), Failure> {
    let client = &context.client;
    let stack = &args.stack;
    if let Some(number) = args.release {
        let release = client.stack_release(stack, number).await?;
        return show(context, release);
    }
    let releases = client.stack_releases(stack).await?;
    if releases.is_empty() {
        context.say(&format!(
            "stack {stack} has no releases: \"swarmr stack deploy\" records one when it changes the stack"
        ));
    }
    let options = ListOptions {
        format: args.format.as_deref(),
        quiet: args.quiet,
    };
    let now = context.now();
    let rows: Vec<Data> = releases.iter().map(|it| row(it, now)).collect();
    context.print(&format::list(COLUMNS, &rows, options)?)?;
    // Scripts read the list of releases, so the operations are a note on standard error.
    if args.format.is_none() && !args.quiet {
        let operations = client.operations(&[("stack", stack.as_str())]).await?;
        for it in operations.iter().flatten().take(OPERATIONS_MAX) {
            let author = if it.author.is_empty() {
                "the cluster"
            } else {
                it.author.as_str()
            };
            let error = if it.error.is_empty() {
                String::new()
            } else {
                format!(": {}", it.error)
            };
            context.say(&format!(
                "operation {}: {} of {} by {author}, {}, {}{error}",
                it.id,
                it.kind.word(),
                it.volume_names(),
                age::ago(it.requested_at, now),
                it.status()
            ));
        }
    }
    Ok(())
}

fn row(release: &StackRelease, now: Timestamp) -> Data {
    let commit = release.git.as_ref().map(GitCommit::short);
    let images: Vec<&str> = release
        .services
        .iter()
        .map(|it| it.image.as_str())
        .collect();
    format::row([
        ("Release", release.release.to_string().into()),
        ("Created", age::ago(release.created_at, now).into()),
        ("Author", release.author.clone().into()),
        ("Commit", commit.unwrap_or_default().into()),
        ("Cause", release.cause().into()),
        ("Status", release.status.word().into()),
        ("Message", release.explanation().into()),
        ("Images", images.join(", ").into()),
    ])
}

/// Prints the files as one YAML stream, so that the output for a single file is that file.
fn show(context: &Context, release: StackRelease) -> Result<(), Failure> {
    context.say(&format!(
        "release {}: {} by {}, {}, {}",
        release.release,
        release.cause(),
        release.author,
        age::ago(release.created_at, context.now()),
        release.status.word()
    ));
    if !release.message.is_empty() {
        context.say(&release.explanation());
    }
    if let Some(git) = &release.git {
        let dirty = if git.dirty { " (dirty)" } else { "" };
        context.say(&format!("commit: {}{dirty}", git.commit));
    }
    let source = release.source.unwrap_or_default();
    for (label, names) in [
        ("profiles", &source.profiles),
        ("variables", &source.variables),
    ] {
        if !names.is_empty() {
            context.say(&format!("{label}: {}", names.join(", ")));
        }
    }
    for service in &release.services {
        context.say(&format!(
            "service {}: revision {}, image {}",
            service.name, service.revision, service.image
        ));
    }
    if source.files.is_empty() {
        let message = format!("release {} has no Compose files", release.release);
        return Err(Failure::new(Exit::NotFound, message));
    }
    let mut text = SafeText::default();
    for file in &source.files {
        if source.files.len() > 1 {
            text.push_line(&format!("--- # {}", file.path));
        }
        // Another user wrote the file, so control characters are escaped.
        for line in file.content.lines() {
            text.push(&SafeText::join(line.split('\t'), "\t"));
            text.push_line("");
        }
    }
    context.print(&text)
}
