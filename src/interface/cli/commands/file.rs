//! `swarmr config …` and `swarmr secret …`, which share one implementation.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;

use base64::Engine as _;
use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};
use swarmr_api_types::Meta;
use swarmr_api_types::Service;
use swarmr_api_types::format::{age, natural};
use swarmr_api_types::release_plan::Rotation;
use swarmr_client::api;
use swarmr_spec::config::{Payload, Templating};
use swarmr_spec::file::{FileId, FileKind, FileReference};
use swarmr_spec::service::Labels;
use swarmr_spec::{Timestamp, parse};

use crate::commands::project::ProjectArgs;
use crate::commands::short_names;
use crate::commands::stack::rotation;
use crate::connect::context::{Context, ListArgs};
use crate::output::data::Data;
use crate::output::failure::{Exit, Failure};
use crate::output::format::{self, Columns};
use crate::output::template::LABEL;
use crate::output::{SafeText, safe_writeln, terminal};
use crate::progress::{self, Operation, ProgressFlags};

/// Selects whether a command operates on configs or on secrets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Config,
    Secret,
}

impl Kind {
    const fn path(self) -> &'static str {
        match self {
            Self::Config => "configs",
            Self::Secret => "secrets",
        }
    }

    const fn word(self) -> &'static str {
        match self {
            Self::Config => "config",
            Self::Secret => "secret",
        }
    }

    const fn columns(self) -> Columns {
        Columns {
            default: match self {
                Self::Config => "{{.ID}}\t{{.Name}}\t{{.CreatedAt}}\t{{.UpdatedAt}}",
                Self::Secret => "{{.ID}}\t{{.Name}}\t{{.Driver}}\t{{.CreatedAt}}\t{{.UpdatedAt}}",
            },
            quiet: "{{.ID}}",
            headings: &[
                ("ID", "ID"),
                ("Name", "NAME"),
                ("Driver", "DRIVER"),
                ("CreatedAt", "CREATED"),
                ("UpdatedAt", "UPDATED"),
                (LABEL, ""),
                ("Labels", "LABELS"),
            ],
        }
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum FileCommand {
    /// Create a config or secret from a file or standard input
    Create(CreateArgs),
    /// List configs or secrets
    #[command(alias = "list")]
    Ls(ListArgs),
    /// Show detailed information on one or more configs or secrets
    Inspect(InspectArgs),
    /// Change the content or labels of a config or secret; new content also updates the services
    /// that use it
    Update(UpdateArgs),
    /// Remove one or more configs or secrets that no service uses
    #[command(alias = "remove")]
    Rm(RemoveArgs),
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Name of the config or secret
    name: String,
    /// File to read; "-" reads standard input
    #[arg(value_name = "FILE|-")]
    file: String,
    /// Set a label
    #[arg(short, long, value_name = "KEY[=VALUE]", value_parser = parse::key_value)]
    label: Vec<(String, String)>,
    /// Treat the content as a template that is expanded for each task; the only driver is golang
    #[arg(long, value_name = "DRIVER")]
    template_driver: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct InspectArgs {
    /// IDs or names of configs or secrets
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
    /// Output format: json, or a Go template
    #[arg(short, long, value_name = "FORMAT", conflicts_with = "pretty")]
    format: Option<String>,
    /// Print in a human-readable format
    #[arg(long)]
    pretty: bool,
}

#[derive(Debug, Args)]
pub(crate) struct UpdateArgs {
    /// ID or name of the config or secret, or its name in this directory's Compose file
    name: String,
    #[command(flatten)]
    project: ProjectArgs,
    /// File with the new content; "-" reads standard input
    #[arg(value_name = "FILE|-")]
    file: Option<String>,
    /// Add or update a label
    #[arg(long, value_name = "KEY[=VALUE]", value_parser = parse::key_value)]
    label_add: Vec<(String, String)>,
    /// Remove a label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// IDs or names of configs or secrets
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
}

/// A config or secret as the API returns it. A secret has no data.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct File {
    #[serde(rename = "ID")]
    id: String,
    #[serde(flatten)]
    meta: Meta,
    spec: FileSpec,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct FileSpec {
    name: String,
    labels: Labels,
    templating: Option<Templating>,
    data: Option<Payload>,
}

/// The request body for a config or secret. It may hold secret data, so it is never printed.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct FileRequest {
    name: String,
    labels: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    templating: Option<Templating>,
}

pub(crate) async fn run(
    context: &Context,
    kind: Kind,
    mut command: FileCommand,
) -> Result<(), Failure> {
    match &mut command {
        FileCommand::Create(args) => args.name = context.scope.qualify_checked(&args.name)?,
        FileCommand::Ls(args) => args.filters = context.scoped_filters(&args.filters).await?,
        FileCommand::Update(_) => {}
        FileCommand::Inspect(InspectArgs { names, .. }) | FileCommand::Rm(RemoveArgs { names }) => {
            context.resolve_all(kind.path(), names).await?;
        }
    }
    match command {
        FileCommand::Create(args) => create(context, kind, args).await,
        FileCommand::Ls(args) => list(context, kind, args).await,
        FileCommand::Inspect(args) => inspect(context, kind, args).await,
        FileCommand::Update(args) => update(context, kind, args).await,
        FileCommand::Rm(args) => remove(context, kind, args).await,
    }
}

async fn create(context: &Context, kind: Kind, args: CreateArgs) -> Result<(), Failure> {
    let request = FileRequest {
        name: args.name,
        labels: args.label.into_iter().collect(),
        data: Some(read(context, kind, &args.file)?),
        templating: args.template_driver.map(|name| Templating { name }),
    };
    let request = api::collections::create(kind.path()).json(&request);
    let created = context.client.call(request).await?;
    for warning in &created.warnings {
        context.say(&format!("warning: {warning}"));
    }
    context.print(&format!("{}\n", created.id))
}

/// Reads a file, or standard input for `-`, and returns it in Base64.
fn read(context: &Context, kind: Kind, file: &str) -> Result<String, Failure> {
    let read = if file == "-" {
        if terminal::stdin_is_terminal() {
            context.say(&format!(
                "Type the {}, and end it with Ctrl-D on a line of its own.",
                kind.word()
            ));
        }
        let mut bytes = Vec::new();
        std::io::stdin().read_to_end(&mut bytes).map(|_| bytes)
    } else {
        std::fs::read(Path::new(file))
    };
    read.map(|bytes| base64::engine::general_purpose::STANDARD.encode(bytes))
        .map_err(|error| Failure::error(format!("{} file {file}: {error}", kind.word())))
}

async fn update(context: &Context, kind: Kind, mut args: UpdateArgs) -> Result<(), Failure> {
    let literal = context.resolve(kind.path(), &args.name).await.ok();
    args.name = short_names::file(context, &args.project, kind.path(), &args.name).await?;
    let is_project_name = literal.as_ref() != Some(&args.name);
    if args.file.is_none() && args.label_add.is_empty() && args.label_rm.is_empty() {
        return Err(Failure::usage(format!(
            "nothing to change: specify a file that replaces {}, --label-add or --label-rm",
            args.name
        )));
    }
    let inspect = api::collections::inspect(kind.path(), &args.name).decode_as();
    let existing: File = context.call(inspect).await?;
    let mut labels = existing.spec.labels;
    labels.retain(|name, _| !args.label_rm.contains(name));
    labels.extend(args.label_add);
    let data = args
        .file
        .map(|file| read(context, kind, &file))
        .transpose()?;
    let is_renewal = data.is_some();
    let request = FileRequest {
        name: existing.spec.name,
        labels,
        data,
        templating: existing.spec.templating,
    };
    let version = existing.meta.version.index.to_string();
    let query = [("version", version.as_str())];
    if !is_renewal {
        let update = api::collections::update(kind.path(), &existing.id)
            .query(&query)
            .json(&request);
        context.client.execute(update).await?;
        return context.print(&format!("{}\n", args.name));
    }
    if is_project_name {
        let stack = short_names::unchecked_stack(context, &args.project)?;
        let status = context.client.stack_status(&stack).await?;
        if status.newest.is_some() {
            return rotate_in_release(context, kind, &stack, &existing.id, &request).await;
        }
    }
    let mut services = context.call(api::services::list()).await?;
    services.retain(|service| !service.spec.mode.is_job() && !service.spec.is_workload());
    let renew = api::collections::renew(kind.path(), &existing.id)
        .query(&query)
        .json(&request);
    let renewed = context.client.call(renew).await?;
    if !renewed.services.is_empty() {
        let services = renewed.services.join(", ");
        context.say(&format!("Updating the services that use it: {services}"));
    }
    let mut updating = Vec::new();
    for service in services {
        let name = &service.spec.name;
        if renewed.services.contains(name) {
            updating.push(service);
        } else if is_in_variable(&service, kind, &request.name) {
            if is_project_name {
                context.client.execute(api::services::restart(name)).await?;
                updating.push(service);
            } else {
                context.say(&format!("warning: a variable keeps the old value until \"swarmr service restart {name}\""));
            }
        }
    }
    // Scripts that use full names expect the command to return at once.
    let flags = ProgressFlags::new(Some(!is_project_name), !is_project_name, None);
    for service in updating {
        let operation = Operation::update(service.update_status);
        let name = &service.spec.name;
        progress::wait(context, name, operation, &flags).await.map_err(|failure| {
failure.about(name).next(format!(
                    "The new value stays stored, and the next deployment uses it. If it is wrong, update it \
                     again. \"swarmr logs {name}\" shows the service's output."
))
})?;
    }
    context.print(&format!("{}\n", renewed.id))
}

async fn rotate_in_release(
    context: &Context,
    kind: Kind,
    stack: &str,
    id_before_rotation: &str,
    request: &FileRequest,
) -> Result<(), Failure> {
    let body = serde_json::json!(request);
    let content = match kind {
        Kind::Config => Rotation::Config(body),
        Kind::Secret => Rotation::Secret(body),
    };
    let (word, name) = (kind.word(), request.name.as_str());
    let Err(failure) = rotation::run(context, stack, content).await else {
        let request = api::collections::inspect(kind.path(), name).decode_as();
        let current: File = context.call(request).await?;
        return context.print(&format!("{}\n", current.id));
    };
    if matches!(failure.exit, Exit::RolledBack | Exit::JobFailed)
        && context
            .call(api::collections::inspect(kind.path(), name).decode_as::<File>())
            .await
            .is_ok_and(|current| current.id == id_before_rotation)
    {
        return Err(failure.next(format!(
            "The {word} keeps its earlier value. If the new one is right, as when an old \
             migration refuses a newer schema, \"swarmr {word} update {name} FILE\" stores it \
             without this check."
        )));
    }
    Err(failure)
}

fn is_in_variable(service: &Service, kind: Kind, name: &str) -> bool {
    let mut variables = service
        .spec
        .containers()
        .flat_map(|container| &container.options.env_from);
    variables.any(|variable| {
        variable.from.name == name
            && (variable.from.kind == FileKind::Secret) == (kind == Kind::Secret)
    })
}

async fn list(context: &Context, kind: Kind, args: ListArgs) -> Result<(), Failure> {
    let request = api::collections::list(kind.path())
        .filters(&args.filters)
        .decode_as();
    let mut files: Vec<File> = context.call(request).await?;
    context
        .scope
        .retain_and_shorten(&mut files, |it| &mut it.spec.name);
    let rows = rows(files, context.now());
    context.print(&format::list(kind.columns(), &rows, args.list_options())?)
}

fn rows(mut files: Vec<File>, now: Timestamp) -> Vec<Data> {
    files.sort_by(|left, right| natural::compare(&left.spec.name, &right.spec.name));
    files
        .iter()
        .map(|file| {
            let labels = file.spec.labels.iter();
            let labels: Vec<String> = labels
                .map(|(key, value)| format!("{key}={value}"))
                .collect();
            format::row([
                ("ID", file.id.clone().into()),
                ("Name", file.spec.name.clone().into()),
                ("Driver", String::new().into()),
                ("CreatedAt", format_age(file.meta.created_at, now).into()),
                ("UpdatedAt", format_age(file.meta.updated_at, now).into()),
                (LABEL, (&file.spec.labels).into()),
                ("Labels", labels.join(",").into()),
            ])
        })
        .collect()
}

/// Formats an age as task tables do, except that Docker keeps the first letter capitalized here.
fn format_age(then: Timestamp, now: Timestamp) -> String {
    format!("{} ago", age::in_words(now - then))
}

async fn inspect(context: &Context, kind: Kind, args: InspectArgs) -> Result<(), Failure> {
    if args.pretty || args.format.as_deref() == Some("pretty") {
        let (files, failures) = context.get_each(kind.path(), &args.names, &[]).await;
        let texts = files.iter().map(|file| pretty(kind, file));
        context.print(&SafeText::join(texts, "\n"))?;
        return Failure::join(failures);
    }
    let (files, failures) = context
        .get_each::<Data>(kind.path(), &args.names, &[])
        .await;
    context.print_inspected(&files, "File", failures, args.format.as_deref())
}

fn pretty(kind: Kind, file: &File) -> SafeText {
    SafeText::build(|text| write_file(text, kind, file))
}

fn write_file(text: &mut SafeText, kind: Kind, file: &File) {
    // Docker pads the config and secret layouts differently.
    let (gap, at) = match kind {
        Kind::Config => ("\t\t\t", "            \t"),
        Kind::Secret => ("              ", "        "),
    };
    text.push_line(&SafeText::join(["ID:", file.id.as_str()], gap));
    text.push_line(&SafeText::join(["Name:", file.spec.name.as_str()], gap));
    if !file.spec.labels.is_empty() {
        safe_writeln!(text, "Labels:");
        for (key, value) in &file.spec.labels {
            safe_writeln!(text, " - {}={}", key, value);
        }
    }
    if kind == Kind::Secret {
        safe_writeln!(text, "Driver:            ");
    }
    let created = age::go_instant(file.meta.created_at);
    text.push_line(&SafeText::join(["Created at:", created.as_str()], at));
    let updated = age::go_instant(file.meta.updated_at);
    text.push_line(&SafeText::join(["Updated at:", updated.as_str()], at));
    if let Some(data) = &file.spec.data {
        text.push_line("Data:");
        text.push_line(&SafeText::exact(String::from_utf8_lossy(&data.0)));
    }
}

async fn remove(context: &Context, kind: Kind, args: RemoveArgs) -> Result<(), Failure> {
    // The removal does not depend on this list.
    let services = context
        .call(api::services::list())
        .await
        .unwrap_or_default();
    let mut failures = Vec::new();
    for name in &args.names {
        let request = api::collections::remove(kind.path(), name);
        match context.client.execute(request).await {
            Ok(()) => {
                context.print(&format!("{name}\n"))?;
                warn_of_rollbacks(context, kind, name, &services);
            }
            Err(error) => failures.push(error.into()),
        }
    }
    Failure::join(failures)
}

/// Names the services whose previous spec needs a secret or config that has been removed.
fn warn_of_rollbacks(context: &Context, kind: Kind, reference: &str, services: &[Service]) {
    for service in services {
        let mut files = service.previous_spec.iter().flat_map(|spec| spec.files());
        let is_removed = |file: FileReference| {
            let is_of_kind = matches!(file.id, FileId::Secret(_)) == (kind == Kind::Secret);
            is_of_kind && (file.name == reference || file.id.to_string() == reference)
        };
        if files.any(is_removed) {
            context.say(&format!(
                "warning: service {} can no longer be rolled back to its previous spec, which uses {reference}",
                service.spec.name
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::output::format::ListOptions;

    fn config() -> File {
        serde_json::from_value(json!({
            "ID": "5z311640rt0bf3ahg7k6zec2d",
            "Version": {"Index": 11},
            "CreatedAt": "2026-11-23T02:29:50Z",
            "UpdatedAt": "2026-11-23T02:29:52Z",
            "Spec": {"Name": "site", "Labels": {"a": "b"}, "Data": "aGVsbG8="}
        }))
        .unwrap()
    }

    #[test]
    fn configs_are_listed_with_their_ages() {
        let now = "2026-11-23T02:30:52Z".parse().unwrap();
        let rows = rows(vec![config()], now);
        assert_eq!(
            format::list(Kind::Config.columns(), &rows, ListOptions::default()).unwrap(),
            "ID                          NAME      CREATED              UPDATED\n\
             5z311640rt0bf3ahg7k6zec2d   site      About a minute ago   About a minute ago\n"
        );
    }

    #[test]
    fn config_is_pretty_printed_with_its_data() {
        assert_eq!(
            pretty(Kind::Config, &config()),
            "ID:\t\t\t5z311640rt0bf3ahg7k6zec2d\nName:\t\t\tsite\nLabels:\n - a=b\n\
             Created at:            \t2026-11-23 02:29:50 +0000 utc\n\
             Updated at:            \t2026-11-23 02:29:52 +0000 utc\nData:\nhello\n"
        );
    }
}
