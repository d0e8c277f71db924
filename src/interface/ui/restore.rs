//! Restores a backup of a volume. Unlike other changes it takes long, and its result ends a stream.

use hyper::{Response, StatusCode};
use maud::html;
use swarmr_api_types::protection::BackupRestore;
use swarmr_api_types::volume;
use swarmr_http_server::{Body, Query, Refusal};

use crate::auth::UiUser;
use crate::layout::Layout;
use crate::parts::{links, path, volume_link};
use crate::stored_backups::short_id;

/// Returns the restore that the parameters describe. It must name its backup.
pub(crate) fn parse(params: &Query) -> Option<BackupRestore> {
    Some(BackupRestore {
        id: params.get("id").filter(|it| !it.is_empty())?.to_owned(),
        destination: params.get("from").unwrap_or_default().to_owned(),
        node: params.get("node").unwrap_or_default().to_owned(),
        stop: true,
        force: true,
        ..BackupRestore::default()
    })
}

pub(crate) fn confirm(
    ui_user: &UiUser,
    name: &str,
    request: &BackupRestore,
    refusal: Option<Refusal>,
) -> Response<Body> {
    let title = format!("Restore backup {} of volume {name}", short_id(&request.id));
    let services = volume::render(name, &ui_user.api_client.state()).services;
    let body = html! {
        p {
            "The backup replaces all content of the volume"
            @if !request.node.is_empty() { " on node " (request.node) }
            ", including what was written since. It goes on if you leave this page."
        }
        @if !services.is_empty() {
            p { "After the download, these services stop and start again: " (links(services.iter().map(String::as_str), "services")) }
        }
        @if let Some(refusal) = &refusal { p.refusal role="alert" { (refusal.message) } }
        form method="post" {
            input type="hidden" name="token" value=(ui_user.token);
            input type="hidden" name="id" value=(request.id);
            input type="hidden" name="from" value=(request.destination);
            input type="hidden" name="node" value=(request.node);
            button.main.removes { (title) }
        }
        p { a href=(path(&["volumes", name])) { "Cancel" } }
    };
    Layout::of(ui_user, &title).answer(refusal.map_or(StatusCode::OK, |it| it.status), body)
}

pub(crate) async fn apply(ui_user: &UiUser, name: &str, request: &BackupRestore) -> Response<Body> {
    let client = ui_user.api_client.client();
    match client.restore_volume_backup(name, request, drop).await {
        Ok(restored) => {
            let body = html! {
                p { "Volume " (volume_link(name)) " on node " (restored.hostname) " has the content of backup " (short_id(&request.id)) "." }
                @for warning in &restored.warnings { p role="alert" { "Warning: " (warning) } }
            };
            Layout::of(ui_user, "Backup restored").answer(StatusCode::OK, body)
        }
        Err(error) => confirm(ui_user, name, request, Some(error.into())),
    }
}
