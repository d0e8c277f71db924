//! Restores and failovers of a volume, and the cancellation of operations. The cluster carries them out.

use hyper::{Response, StatusCode};
use maud::Html;
use swarmr_api_types::format::age;
use swarmr_api_types::operation::{OperationCreate, VolumeFailover};
use swarmr_api_types::protection::BackupRestore;
use swarmr_api_types::volume;
use swarmr_client::api;
use swarmr_control::volumes::siblings::mixed_times;
use swarmr_http_server::{Body, InProcessClient, Query, Refusal, UiRequest};
use swarmr_state::State;

use super::confirm::confirmation_page;
use super::{After, PendingChange, apply};
use crate::auth::UiUser;
use crate::missing;
use crate::outcome::Subject;
use crate::parts::path;
use crate::stored_backups::short_id;

/// Builds the request for an operation, which `page` then follows.
pub(super) fn request(
    title: String,
    effect: String,
    create: &OperationCreate,
    page: String,
) -> PendingChange {
    PendingChange {
        body: serde_json::to_vec(create).unwrap_or_default(),
        after: After::Operation {
            page: page.clone(),
            loses_data: !matches!(create, OperationCreate::Move { .. }),
        },
        ..PendingChange::post(title, effect, api::operations::create().target(), page)
    }
}

pub(super) fn cancel(state: &State, id: &str) -> Option<PendingChange> {
    let operation = state.operation(id.parse().ok()?)?;
    let work = &operation.spec.work;
    let page = path(&["volumes", work.volumes().first()?]);
    Some(PendingChange::post(
        format!("Cancel {} {id}", work.noun()),
        "Volumes whose content was being replaced get it back, and the services that were stopped start again. \
         Once they are starting, the data stays as it is. A failover is never undone."
            .to_owned(),
        api::operations::cancel(id).target(),
        Subject::Operation(operation.id).on(&page),
    ))
}

/// Previews or, for a `POST`, begins the restore of the backup that the parameters name.
pub(crate) async fn restore(
    ui_user: &UiUser,
    ui_request: &UiRequest,
    name: &str,
    params: &Query,
) -> Response<Body> {
    let param = |name: &str| params.get(name).unwrap_or_default().to_owned();
    let backup = BackupRestore {
        id: param("id"),
        destination: param("from"),
        node: param("node"),
        stop: true,
        force: true,
        only: params.loose_flag("only"),
        ..BackupRestore::default()
    };
    if backup.id.is_empty() {
        return missing(ui_user, "There is no such backup.");
    }
    let create = OperationCreate::Restore {
        volumes: vec![name.to_owned()],
        backup: backup.clone(),
        timeout: None,
    };
    let title = format!("Restore backup {} of volume {name}", short_id(&backup.id));
    let mut plan = request(title, String::new(), &create, path(&["volumes", name]));
    plan.params = ["id", "from", "node"].map(|it| (it, param(it))).to_vec();
    if ui_request.method == hyper::Method::POST {
        return apply(ui_user, ui_request, plan).await;
    }
    let mut effect = describe_restore(&ui_user.api_client, name, &backup).await;
    // The API refuses such a restore unless the user has been told.
    if let Some(problem) = mixed_times(&ui_user.api_client.state(), name, |it| it == name) {
        plan.title = format!("Restore only volume {name}");
        plan.params.push(("only", "1".to_owned()));
        effect = effect
            .map(|it| format!("{it} Warning: {problem}. The stack's page restores all of them."));
    }
    preview(ui_user, plan, effect)
}

async fn describe_restore(
    api: &InProcessClient,
    name: &str,
    backup: &BackupRestore,
) -> Result<String, Refusal> {
    let stored = api
        .client()
        .volume_backups(name, Some(&backup.destination))
        .await?;
    let stored = stored.iter().find(|it| it.id.starts_with(&backup.id));
    let time = stored.map(|it| it.time).ok_or_else(|| Refusal {
        status: StatusCode::NOT_FOUND,
        message: format!("volume {name} has no backup with the ID {}", backup.id),
    })?;
    let mut effect = format!(
        "The backup of {} ({}) replaces all content of the volume",
        time.whole_seconds(),
        age::ago(time, api.now()).to_lowercase()
    );
    if !backup.node.is_empty() {
        effect += &format!(" on node {}", backup.node);
    }
    effect += ", including what was written since. The replaced content is kept for a time.";
    let services = volume::render(name, &api.state()).services.join(", ");
    if !services.is_empty() {
        effect += &format!(
            " After the download, {services} and the services that depend on them stop. They start again, \
             and the stack's migrations run on the restored data."
        );
    }
    Ok(effect)
}

/// Previews or, for a `POST`, begins a failover. It loses no more than its preview has stated.
pub(crate) async fn fail_over(
    ui_user: &UiUser,
    ui_request: &UiRequest,
    name: &str,
) -> Response<Body> {
    let form = &ui_request.form;
    let previewed = VolumeFailover {
        name: name.to_owned(),
        node: form.get("node").map(str::to_owned),
        not_before: form.get("not-before").and_then(|it| it.parse().ok()),
    };
    let is_confirmed = previewed.not_before.is_some();
    let create = OperationCreate::Failover {
        volumes: vec![previewed],
        force: false,
    };
    let title = format!("Fail volume {name} over");
    let mut plan = request(title, String::new(), &create, path(&["volumes", name]));
    if ui_request.method == hyper::Method::POST && is_confirmed {
        return apply(ui_user, ui_request, plan).await;
    }
    let planned = ui_user
        .api_client
        .client()
        .plan_failover(name, None, false)
        .await;
    let effect = planned.map_err(Refusal::from).map(|failover| {
        plan.params = vec![
            ("node", failover.to_id.to_string()),
            ("not-before", failover.snapshot_at.to_string()),
        ];
        let mut effect = format!(
            "The replica on {} takes the place of the data on {}, for {}. The writes after {} ({}) are lost.",
            failover.to,
            failover.from,
            failover.volumes.join(", "),
            failover.snapshot_at.whole_seconds(),
            age::ago(failover.snapshot_at, ui_user.api_client.now()).to_lowercase()
        );
        if let Some(time) = failover.newer_backup {
            effect += &format!(" The backup of {} is newer, so restoring it loses less.", time.whole_seconds());
        }
        effect
    });
    preview(ui_user, plan, effect)
}

fn preview(
    ui_user: &UiUser,
    mut plan: PendingChange,
    effect: Result<String, Refusal>,
) -> Response<Body> {
    match effect {
        Ok(effect) => {
            plan.effect = effect;
            confirmation_page(ui_user, &plan, StatusCode::OK, Ok(Html::default()))
        }
        Err(refusal) => confirmation_page(ui_user, &plan, refusal.status, Err(refusal)),
    }
}
