//! Downloads a volume as a tar archive, which is streamed from the API to the browser.

use std::time::Duration;

use futures::stream;
use http_body_util::BodyExt as _;
use hyper::header::{CONTENT_DISPOSITION, HeaderValue};
use hyper::{Method, Response, StatusCode};
use maud::html;
use swarmr_api_types::format::word;
use swarmr_api_types::uri::encode;
use swarmr_api_types::volume::{self, CopyStatus, VolumeCopy};
use swarmr_api_types::volume_archive::ARCHIVE_TYPE;
use swarmr_client::{Streamed, api};
use swarmr_http_server::{Body, Query, Refusal};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use crate::auth::UiUser;
use crate::layout::{Layout, forbidden};
use crate::parts::{message, path};
use crate::reply;

/// Deadline for the archive to begin. It exceeds the time that the API waits for tasks to stop.
const START_DEADLINE: Duration = Duration::from_secs(360);

/// What happens to the volume's tasks: the form's value, which is also the API's flag, and its
/// label.
const MODES: [(&str, &str); 3] = [
    ("", "Keep them running, and download a snapshot."),
    ("pause", "Pause them until the download ends."),
    ("stop", "Stop their services until the download ends."),
];

/// Returns whether a copy has data that can be read.
pub(crate) const fn has_data(copy: &VolumeCopy) -> bool {
    !matches!(
        copy.status,
        CopyStatus::Incoming | CopyStatus::Missing | CopyStatus::Stranded
    )
}

pub(crate) fn show(ui_user: &UiUser, name: &str) -> Response<Body> {
    let role = ui_user.role_for(name);
    let required = api::volumes::action(name, "backup").required_role();
    if role < required {
        return forbidden(ui_user, &format!("Back up volume {name}"), role, required);
    }
    render(ui_user, name, &Query::default(), None)
}

/// Responds with the archive, or with the form and the reason why there is none.
pub(crate) async fn download(
    ui_user: &UiUser,
    name: &str,
    form: &Query,
    permit: OwnedSemaphorePermit,
) -> Response<Body> {
    let archive = match start_backup(ui_user, name, form).await {
        Ok(archive) => archive,
        Err(refusal) => return render(ui_user, name, form, Some(refusal)),
    };
    // An error aborts the response, so that the browser does not keep a truncated archive.
    let body = archive.body.map_err(move |error| {
        let _held = &permit;
        error.into()
    });
    let mut response = reply::plain(ARCHIVE_TYPE, body.boxed_unsync());
    let time = ui_user.api_client.now().whole_seconds().to_string();
    let file = format!("{}-{}.tar", encode(name), time.replace([':', '-'], ""));
    if let Ok(value) = HeaderValue::from_str(&format!("attachment; filename=\"{file}\"")) {
        response.headers_mut().insert(CONTENT_DISPOSITION, value);
    }
    response
}

async fn start_backup(ui_user: &UiUser, name: &str, form: &Query) -> Result<Streamed, Refusal> {
    let mut query = vec![("node", form.get("node").unwrap_or_default())];
    match form.get("tasks").unwrap_or_default() {
        "" => {}
        flag @ ("pause" | "stop") => query.push((flag, "true")),
        other => {
            return Err(Refusal {
                status: StatusCode::BAD_REQUEST,
                message: format!("invalid choice {other:?}: expected pause, stop or nothing"),
            });
        }
    }
    let request = api::volumes::archive(name).query(&query).target();
    let client = ui_user.api_client.client();
    let sent = client.send_tar(Method::POST, &request, stream::empty());
    let sent = timeout(START_DEADLINE, sent).await.map_err(|_| Refusal {
        status: StatusCode::GATEWAY_TIMEOUT,
        message: format!(
            "the backup did not begin within {} s; check the volume's node and try again",
            START_DEADLINE.as_secs()
        ),
    })?;
    Ok(sent?)
}

fn render(ui_user: &UiUser, name: &str, form: &Query, refusal: Option<Refusal>) -> Response<Body> {
    let volume = volume::render(name, &ui_user.api_client.state());
    let param = |name: &str| form.get(name).unwrap_or_default();
    let body = html! {
        p { "The backup is a tar archive. To restore it, run " code { "swarmr volume restore" } "." }
        @if let Some(refusal) = &refusal { p.refusal role="alert" { (message(&refusal.message)) } }
        form.fields.card method="post" {
            input type="hidden" name="token" value=(ui_user.token);
            div.field {
                label for="node" { "Copy on node" }
                select #node name="node" {
                    @for copy in volume.copies.iter().filter(|copy| has_data(copy)) {
                        @let id = copy.node_id.to_string();
                        option value=(id) selected[id == param("node")] { (copy.node) " (" (word(&copy.status)) ")" }
                    }
                }
            }
            fieldset {
                legend { "Tasks that use the volume" }
                @for (value, description) in MODES {
                    label { input type="radio" name="tasks" value=(value) checked[value == param("tasks")]; (description) }
                }
            }
            div.buttons { button.main { "Download" } }
        }
        p { a href=(path(&["volumes", name])) { "Back to the volume" } }
    };
    let status = refusal.map_or(StatusCode::OK, |refusal| refusal.status);
    Layout::of(ui_user, &format!("Back up volume {name}")).answer(status, body)
}
