//! The list of secrets and configs, with their version numbers and the services that use them. It
//! never shows a secret's content.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use swarmr_api_types::format::natural;
use swarmr_spec::file::{FileId, FileKind};
use swarmr_spec::{ServiceSpec, Timestamp};
use swarmr_state::State;

use crate::change::file::create_buttons;
use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, Tone, ago, count, empty_state, links, paginate, path, state,
};

/// Rows per page.
const ROWS: usize = 50;

/// Returns the secrets and configs that a spec's containers use, as files or as values.
pub(super) fn files_of(spec: &ServiceSpec) -> BTreeSet<(FileKind, String)> {
    let values = spec.value_refs().filter(|it| !it.kubernetes);
    let values = values.map(|it| (it.kind, it.name.clone()));
    spec.files()
        .map(|it| (it.kind, it.name))
        .chain(values)
        .collect()
}

/// The names of the services that use each file, by the file's kind and name.
#[derive(Debug, Default)]
pub(super) struct Users<'a>(BTreeMap<(&'static str, String), BTreeSet<&'a str>>);

impl<'a> Users<'a> {
    pub(super) fn of(cluster: &'a State) -> Self {
        let mut users = Self::default();
        for service in cluster.services() {
            for (kind, name) in files_of(&service.spec) {
                let users = users.0.entry((kind.word(), name)).or_default();
                users.insert(service.name());
            }
        }
        users
    }

    pub(super) fn users_of(&self, kind: FileKind, name: &str) -> Vec<&'a str> {
        let users = self.0.get(&(kind.word(), name.to_owned()));
        users.into_iter().flatten().copied().collect()
    }
}

/// Returns the version of a file that a spec mounts.
pub(super) fn mounted_version(
    cluster: &State,
    spec: &ServiceSpec,
    kind: FileKind,
    name: &str,
) -> Option<u64> {
    Some(
        match spec
            .files()
            .find(|it| it.kind == kind && it.name == name)?
            .id
        {
            FileId::Secret(id) => cluster.secret(id)?.number,
            FileId::Config(id) => cluster.config(id)?.number,
        },
    )
}

/// Renders the versions that servers have, before the `newest` if they differ, as after a rollback.
pub(super) fn version(
    cluster: &State,
    users: &[&str],
    kind: FileKind,
    name: &str,
    newest: u64,
) -> Html {
    let services = users.iter().filter_map(|it| cluster.service_named(it));
    let servers = services.filter(|it| it.job.is_none());
    let used = BTreeSet::from_iter(
        servers.filter_map(|it| mounted_version(cluster, &it.spec, kind, name)),
    );
    if used.iter().all(|it| *it == newest) {
        return html! { (newest) };
    }
    let numbers = Vec::from_iter(used.iter().map(u64::to_string)).join(" and ");
    html! {
        (state(Tone::Bad, &format!("{numbers} in use")))
        @if !used.contains(&newest) { ", " (newest) " only stored" }
    }
}

/// One row.
struct File<'a> {
    kind: FileKind,
    name: &'a str,
    number: u64,
    updated_at: Timestamp,
}

pub(super) fn render(ctx: &ViewContext) -> RenderedView {
    let secrets = ctx.state.secrets().map(|secret| File {
        kind: FileKind::Secret,
        name: &secret.spec.name,
        number: secret.number,
        updated_at: secret.meta.updated_at,
    });
    let configs = ctx.state.configs().map(|config| File {
        kind: FileKind::Config,
        name: &config.spec.name,
        number: config.number,
        updated_at: config.meta.updated_at,
    });
    let mut files: Vec<File<'_>> = secrets.chain(configs).collect();
    files.sort_by(|one, other| natural::compare(one.name, other.name));
    let (shown, pages) = paginate(&files, ROWS, ctx);
    let users = Users::of(&ctx.state);
    let body = html! {
        @if shown.is_empty() { (empty_state(&["swarmr secret create", "swarmr config create"])) } @else {
            table {
                thead { tr { @for name in ["Name", "Kind", "Version", "Used by", "Updated"] { th scope="col" { (name) } } } }
                tbody { @for file in shown { (row(ctx, &users, file)) } }
            }
        }
        (pages)
    };
    let heading = count(files.len(), "file");
    let parts = vec![Part::section("list", &heading, Some(body))];
    RenderedView {
        tools: create_buttons(ctx.role),
        ..RenderedView::new("Secrets and configs", parts)
    }
}

fn row(ctx: &ViewContext, users: &Users<'_>, file: &File<'_>) -> Html {
    let kind = file.kind.word();
    let users = users.users_of(file.kind, file.name);
    html! {
        tr {
            th scope="row" { a href=(path(&[&format!("{kind}s"), file.name])) { (file.name) } }
            td { (kind) }
            td { (version(&ctx.state, &users, file.kind, file.name, file.number)) }
            td { (links(users.iter().copied(), "services")) }
            td { (ago(file.updated_at, ctx.now)) }
        }
    }
}
