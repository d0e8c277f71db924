//! The backups of a volume at its destination. Listing them runs restic for seconds, so a page gets them with
//! its first live update, and again only after another backup.

use std::sync::Arc;
use std::time::Duration;

use maud::{Html, html};
use swarmr_api_types::destination::StoredBackup;
use swarmr_api_types::format::load::bytes;
use swarmr_api_types::volume::Volume;
use swarmr_client::{api, target};
use swarmr_http_server::{InProcessClient, Query};
use swarmr_spec::remote::ClientRole;

use crate::context::{QueryResult, ViewContext, error_message};
use crate::parts::{Part, ago, head};
use crate::view::View;

/// The parameter that puts the list into the page itself, for browsers without scripts.
pub(crate) const PARAMETER: &str = "backups";
/// The parameters of [`View::Backups`].
pub(crate) const VOLUME: &str = "volume";
pub(crate) const DESTINATION: &str = "from";
/// The page's other updates wait meanwhile.
const DEADLINE: Duration = Duration::from_secs(30);
const ROWS: usize = 200;

pub(crate) type Listing = QueryResult<Vec<StoredBackup>>;

#[derive(Debug, Default)]
pub(crate) struct BackupCache {
    pub(crate) is_deferred: bool,
    completed_run: Option<u64>,
    listing: Option<Listing>,
}

impl BackupCache {
    pub(crate) async fn fetch(
        &mut self,
        api_client: &InProcessClient,
        view: &View,
        query: &Query,
    ) -> Option<Listing> {
        let name = match view {
            View::Volume(name) => name.as_str(),
            View::Backups => query.get(VOLUME).filter(|name| !name.is_empty())?,
            _ => return None,
        };
        let state = api_client.state();
        let role = api_client
            .namespaces()
            .map_or(Some(api_client.role()), |it| {
                it.role_in(state.namespace_of(name))
            });
        if self.is_deferred || role < Some(required_role()) || state.destinations().next().is_none()
        {
            return None;
        }
        let completed_run = state.protection(name).map(|it| it.backup.completed_run);
        if self.listing.is_none() || self.completed_run != completed_run {
            let client = api_client.client().with_deadline(DEADLINE);
            let destination = query.get(DESTINATION).map(|it| ("destination", it));
            let request = api::volumes::backups(name).query(destination.as_slice());
            let listed = client.call(request).await;
            self.listing = Some(Arc::new(listed.map_err(error_message)));
            self.completed_run = completed_run;
        }
        self.listing.clone()
    }
}

pub(crate) fn required_role() -> ClientRole {
    api::volumes::backups("any").required_role()
}

pub(crate) fn render(ctx: &ViewContext, volume: &Volume) -> Part {
    let body = match ctx.data.backups.as_deref() {
        None => {
            html! { p { a href={ "?" (ctx.query.with(PARAMETER, "1")) } { "List the backups" } } }
        }
        Some(Err(error)) => html! { p { "They cannot be listed: " (error) } },
        Some(Ok(backups)) if backups.is_empty() => html! { p { "None yet." } },
        Some(Ok(backups)) => html! {
            table {
                (head(&["ID", "Time", "Lineage", "Node", "Size", "Actions"]))
                tbody { @for backup in backups.iter().rev().take(ROWS) { (row(ctx, volume, backup)) } }
            }
            @if backups.len() > ROWS { p.next { code { "swarmr backup ls " (volume.name) } " lists all " (backups.len()) "." } }
        },
    };
    let is_shown =
        ctx.role_for(&volume.name) >= required_role() && ctx.state.destinations().next().is_some();
    Part::section("stored", "Stored backups", is_shown.then_some(body))
}

fn row(ctx: &ViewContext, volume: &Volume, backup: &StoredBackup) -> Html {
    let mut query = vec![("id", backup.id.as_str()), ("from", &backup.destination)];
    // Each copy of an unbound volume has its own backups.
    if volume.node_id.is_none() && volume.copies.iter().any(|it| it.node == backup.node) {
        query.push(("node", &backup.node));
    }
    html! {
        tr {
            th scope="row" { code { (short_id(&backup.id)) } }
            td { (backup.time.whole_seconds()) ", " (ago(backup.time, ctx.now)) }
            td { (backup.lineage) }
            td { (backup.node) }
            td { (bytes(backup.size)) }
            td { a.button href=(target(&["page", "volumes", &volume.name, "restore"], &query)) { "Restore" } }
        }
    }
}

pub(crate) fn short_id(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}
