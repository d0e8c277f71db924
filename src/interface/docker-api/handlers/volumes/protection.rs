//! A volume's policies for replicas and backups, requests to update its replicas, and failovers.

use std::str::FromStr;

use hyper::StatusCode;
use swarmr_api_types::operation::VolumeFailover;
use swarmr_api_types::protection::{
    DEFAULT_SETTING, Requested, VolumeUpdate, render_applied_failover, render_failover,
};
use swarmr_control::operations::begin_failover;
use swarmr_control::volumes::{failover, operation, refused, requested_node, wait_for_report};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::instant::instant;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_spec::parse::ParseError;
use swarmr_spec::protection::Setting;
use swarmr_state::objects::protection::{ProtectionChange, SettingChange};
use swarmr_state::{Reply, State};

use crate::HandlerResult;
use crate::context::Api;
use crate::http::lenient;

pub(crate) async fn update(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    api.check_policy(|it| it.change_volume(name)).await?;
    let update: VolumeUpdate = lenient::read(&req.body)?;
    if update == VolumeUpdate::default() {
        return Err(ApiError::bad_request(
            "invalid volume update: it changes nothing; set Replicate, Backup or both",
        ));
    }
    let change = ProtectionChange::UpdateVolume {
        name: name.to_owned(),
        replicate: setting_change(update.replicate.as_deref())?,
        backup: setting_change(update.backup.as_deref())?,
    };
    api.propose(operation(change)).await?;
    reply::empty(StatusCode::OK)
}

fn setting_change<T: FromStr<Err = ParseError>>(
    text: Option<&str>,
) -> Result<SettingChange<T>, ApiError> {
    match text {
        None => Ok(SettingChange::Keep),
        Some(DEFAULT_SETTING) => Ok(SettingChange::Remove),
        Some(text) => {
            let parsed = text.parse::<Setting<T>>().map(SettingChange::Set);
            parsed.map_err(|error| ApiError::bad_request(error.to_string()))
        }
    }
}

pub(crate) async fn sync(api: &Api, name: &str) -> HandlerResult {
    let name = name.to_owned();
    request(api, ProtectionChange::RequestSync { name }).await
}

pub(crate) async fn plan_failover(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    api.check_policy(|it| it.change_volume(name)).await?;
    let state = api.read_unrestricted().await?;
    let requested = requested_node(&state, req.query.get("node"))?;
    let force = req.query.strict_flag("force")?;
    let plan = failover::choose_replica(api, &state, name, requested, force).await?;
    let now = api.control.cluster_time(&state);
    reply::ok(&render_failover(&plan, now, &api.restrict(state)))
}

pub(crate) async fn fail_over(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let now = api.control.cluster_time(&api.control.local_state());
    let not_before = req.query.get("not-before").filter(|it| !it.is_empty());
    let volume = VolumeFailover {
        name: name.to_owned(),
        node: req.query.get("node").map(str::to_owned),
        not_before: not_before.map(|text| instant(text, now)).transpose()?,
    };
    begin_failover(api, &[volume], req.query.strict_flag("force")?).await?;
    failover_response(&api.local_state(), name)
}

/// Responds with the failover that was applied, whose replica may be newer than the planned one.
pub(crate) fn failover_response(state: &State, name: &str) -> HandlerResult {
    let applied = render_applied_failover(name, state).ok_or_else(|| {
        let problem = "it failed over, but has since been released or removed";
        refused(name, problem.to_owned())
    })?;
    reply::ok(&applied)
}

/// Proposes a request for a backup or a sync, and responds with its ID.
pub(in crate::handlers) async fn request(api: &Api, change: ProtectionChange) -> HandlerResult {
    if let Some(name) = change.requested_volume() {
        // The settings of a service that was just written take effect a moment later.
        wait_for_report(api, |state| state.knows_declarers(name)).await;
    }
    reply::ok(&propose_request(api, change).await?)
}

pub(super) async fn propose_request(
    api: &Api,
    change: ProtectionChange,
) -> Result<Requested, ApiError> {
    match api.propose(operation(change)).await? {
        Reply::Written { version } => requested(Some(version)),
        _ => requested(None),
    }
}

/// `version` comes from the reply to the write, and is the request's ID.
pub(crate) fn requested_response(version: Option<u64>) -> HandlerResult {
    reply::ok(&requested(version)?)
}

fn requested(version: Option<u64>) -> Result<Requested, ApiError> {
    let id = version.ok_or_else(|| {
        let message = "the request was accepted, but its ID is unknown; repeat it";
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    })?;
    Ok(Requested {
        id,
        ..Requested::default()
    })
}
