//! The subcommands that namespaces, selector services and network policies have in common.

use clap::Args;
use serde::de::DeserializeOwned;
use swarmr_api_types::Created;
use swarmr_api_types::format::natural;
use swarmr_api_types::route::object::ObjectKind;
use swarmr_client::api;
use swarmr_spec::parse;
use swarmr_spec::service::Labels;

use crate::connect::context::{Context, ListArgs};
use crate::connect::scope::Scope;
use crate::output::data::Data;
use crate::output::failure::{Exit, Failure};
use crate::output::format::{self, Columns};
use crate::output::{SafeText, go_types, safe_writeln};

/// The presentation of an object that the API addresses by its name.
pub(super) trait Object: swarmr_client::Object<Updated = Created> {
    const KIND: ObjectKind;
    const COLUMNS: Columns;

    fn name(&self) -> &str;
    fn labels(&self) -> &Labels;
    fn row(&self, scope: &Scope) -> Data;
    /// Writes what `inspect --pretty` shows after the name and the labels.
    fn describe(&self, text: &mut SafeText);
}

#[derive(Debug, Args)]
pub(crate) struct InspectArgs {
    /// Names of the objects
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
pub(crate) struct RemoveArgs {
    /// Names of the objects
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
}

/// The labels of a new object.
#[derive(Debug, Args)]
pub(super) struct NewLabels {
    /// Set a label
    #[arg(short, long, value_name = "KEY[=VALUE]", value_parser = parse::key_value)]
    label: Vec<(String, String)>,
}

impl NewLabels {
    pub(super) fn labels(&self) -> Labels {
        self.label.iter().cloned().collect()
    }
}

/// The changes to the labels of an existing object.
#[derive(Debug, Args)]
pub(super) struct LabelChanges {
    /// Add or update a label
    #[arg(long, value_name = "KEY[=VALUE]", value_parser = parse::key_value)]
    label_add: Vec<(String, String)>,
    /// Remove a label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
}

impl LabelChanges {
    pub(super) fn apply(&self, labels: &mut Labels) -> Result<(), Failure> {
        for key in &self.label_rm {
            labels.remove(key).ok_or_else(|| not_set("label", key))?;
        }
        labels.extend(self.label_add.iter().cloned());
        Ok(())
    }
}

/// Returns the error for a `--FLAG-rm` whose value matches nothing.
pub(super) fn not_set(flag: &str, value: &str) -> Failure {
    Failure::new(
        Exit::NotFound,
        format!("--{flag}-rm {value}: there is no such entry"),
    )
}

/// Removes the items that a `--FLAG-rm` value matches, of which there must be one.
pub(super) fn remove_matching<T>(
    items: &mut Vec<T>,
    flag: &str,
    value: &str,
    matches: impl Fn(&T) -> bool,
) -> Result<(), Failure> {
    let before = items.len();
    items.retain(|item| !matches(item));
    if items.len() < before {
        Ok(())
    } else {
        Err(not_set(flag, value))
    }
}

/// Removes the names in `remove`, then appends those in `add` that are missing.
pub(super) fn merge_names(
    names: &mut Vec<String>,
    flag: &str,
    remove: &[String],
    add: &[String],
) -> Result<(), Failure> {
    for name in remove {
        remove_matching(names, flag, name, |it| it == name)?;
    }
    for name in add {
        if !names.contains(name) {
            names.push(name.clone());
        }
    }
    Ok(())
}

/// Formats the LABELS column.
pub(super) fn label_list(labels: &Labels) -> Data {
    let pairs = labels.iter().map(|(key, value)| format!("{key}={value}"));
    pairs.collect::<Vec<_>>().join(",").into()
}

fn report(context: &Context, written: &Created) -> Result<(), Failure> {
    for warning in &written.warnings {
        context.say(&format!("warning: {warning}"));
    }
    context.print(&format!("{}\n", written.id))
}

pub(super) async fn create<T: Object>(context: &Context, spec: &T::Spec) -> Result<(), Failure> {
    let request = api::objects::create(T::KIND.path()).json(spec);
    report(context, &context.client.call(request).await?)
}

/// Reads an object, applies `change` to its spec and writes it back, retrying on version conflicts.
pub(super) async fn update<T: Object>(
    context: &Context,
    name: &str,
    change: impl Fn(&mut T::Spec) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let name = context.scope.qualify_checked(name)?;
    let subject = format!("{} {name}", T::KIND.noun());
    let change = |spec: &mut T::Spec| change(spec).map_err(|failure| failure.about(&subject));
    let (_, written) = context.client.modify::<T, _>(&name, &[], change).await?;
    report(context, &written)
}

pub(super) async fn list<T: Object>(context: &Context, args: &ListArgs) -> Result<(), Failure> {
    let request = api::objects::list(T::KIND.path())
        .filters(&args.filters)
        .decode_as();
    let mut objects: Vec<T> = context.call(request).await?;
    objects.retain(|object| context.scope.contains(object.name()));
    objects.sort_by(|left, right| natural::compare(left.name(), right.name()));
    let rows: Vec<Data> = objects.iter().map(|it| it.row(&context.scope)).collect();
    context.print(&format::list(T::COLUMNS, &rows, args.list_options())?)
}

pub(super) async fn inspect<T: Object>(
    context: &Context,
    args: &InspectArgs,
) -> Result<(), Failure> {
    if args.pretty || args.format.as_deref() == Some("pretty") {
        let (objects, failures) = get_each::<T, T>(context, &args.names).await?;
        context.print(&SafeText::join(objects.iter().map(pretty), "\n"))?;
        return Failure::join(failures);
    }
    let (objects, failures) = get_each::<T, Data>(context, &args.names).await?;
    context.print_inspected(&objects, go_types::ANY, failures, args.format.as_deref())
}

async fn get_each<T: Object, Decoded: DeserializeOwned>(
    context: &Context,
    names: &[String],
) -> Result<(Vec<Decoded>, Vec<Failure>), Failure> {
    let mut found = Vec::new();
    let mut failures = Vec::new();
    for name in names {
        let name = context.scope.qualify_checked(name)?;
        let request = api::objects::inspect(T::KIND.path(), &name).decode_as();
        match context.call(request).await {
            Ok(object) => found.push(object),
            Err(failure) => failures.push(failure),
        }
    }
    Ok((found, failures))
}

fn pretty<T: Object>(object: &T) -> SafeText {
    SafeText::build(|text| {
        safe_writeln!(text, "Name:\t\t{}", object.name());
        if !object.labels().is_empty() {
            safe_writeln!(text, "Labels:");
            for (key, value) in object.labels() {
                safe_writeln!(text, " {}={}", key, value);
            }
        }
        object.describe(text);
    })
}

pub(super) async fn remove<T: Object>(context: &Context, args: &RemoveArgs) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for name in &args.names {
        let name = context.scope.qualify_checked(name)?;
        let request = api::objects::remove(T::KIND.path(), &name);
        match context.client.execute(request).await {
            Ok(()) => context.print(&format!("{name}\n"))?,
            Err(error) => failures.push(error.into()),
        }
    }
    Failure::join(failures)
}
