//! Dispatches a request to its handler: parses the API version, authorizes the caller and routes it.

use std::future::poll_fn;
use std::pin::pin;

use hyper::Request;
use swarmr_api_types::route::{Route, methods_of, route};
use swarmr_control::request::caller::Caller;
use swarmr_control::{compute, status};
use swarmr_http_server::connections::Slot;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::split_version;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_http_server::upload::Upload;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{ConfigSpec, SecretSpec};

use super::{Server, idempotency, streams, ui};
use crate::handlers::services::{self, actions};
use crate::handlers::{
    audit, backup, builds, clients, containers, destinations, doctor, drills, events, files,
    images, imports, info, loads, maintenance, metrics, networks, nodes, objects, oidc, operations,
    registries, releases, routes, swarm, tasks, tokens, upgrades, users, volumes, webhooks,
};
use crate::http::stale;
use crate::{HandlerResult, openapi};

/// Size of a request body above which decoding it would delay other requests.
const LARGE_BODY_BYTES: usize = 64 << 10;

/// The handlers' futures are boxed. This one is moved several times for every request, and would
/// otherwise be as large as the largest of them.
pub(crate) async fn dispatch(api: &Server, request: Request<Upload>) -> HandlerResult {
    let (version, path) = split_version(request.uri().path())?;
    let path = path.to_owned();
    let body_check = api
        .caller
        .authorize_route(request.method().as_str(), &path)?;
    let route = route(request.method(), &path);
    if let Some(slot) = request.extensions().get::<Slot>()
        && streams::is_stream(&request, &route, &path)
    {
        slot.begin_stream()?;
    }
    if let Caller::Task { name } = &api.caller
        && !request.method().is_safe()
    {
        // Log a task's writes here, because the replicated audit log records only changes to the
        // cluster, not changes to containers and images.
        tracing::info!(target: "swarmr::audit", task = %name, "write request");
    }
    if route == Route::Engine {
        return Box::pin(containers::forward_to_engine(
            api, request, version, &path, body_check,
        ))
        .await;
    }
    if let Route::ContainerConnect(container) = route {
        return Box::pin(containers::connect(
            api, request, version, &container, body_check,
        ))
        .await;
    }
    // Archives and backups are streamed, not read whole.
    match &route {
        Route::VolumeBackup(name) => {
            return Box::pin(volumes::archive::backup(api, request, name)).await;
        }
        Route::VolumeRestore(name) => {
            return Box::pin(volumes::archive::restore(api, request, name)).await;
        }
        Route::Build => return Box::pin(builds::create(api, request)).await,
        Route::UpgradeArtifact(digest) => {
            return Box::pin(upgrades::store_artifact(api, request, digest)).await;
        }
        Route::BackupCheck => return Box::pin(backup::check(request)).await,
        Route::Restore => return Box::pin(backup::restore(api, request)).await,
        _ => {}
    }
    let max_bytes = match route {
        Route::StackPlan(_) | Route::StackApply(_) | Route::StackRestore(_)
            if api.caller.role() >= ClientRole::Operator =>
        {
            swarmr_api_types::release_plan::MAX_REQUEST_BYTES
        }
        _ => swarmr_http_server::request::MAX_BYTES,
    };
    let req = BufferedRequest::read_up_to(max_bytes, version, &path, request).await?;
    let mut response = pin!(respond(api, &req, route));
    if req.body.len() <= LARGE_BODY_BYTES {
        return response.await;
    }
    poll_fn(|context| compute::in_place(|| response.as_mut().poll(context))).await
}

async fn respond(api: &Server, req: &BufferedRequest, route: Route) -> HandlerResult {
    if let Some(write) = &api.write {
        let handler = Box::pin(handle(api, req, route.clone()));
        return idempotency::once(write, api, req, &route, handler).await;
    }
    if !stale::is_requested(req, &route)? {
        return Box::pin(handle(api, req, route)).await;
    }
    let lag = api.control.lag();
    let mut stale = api.clone();
    stale.api.request.is_stale = true;
    let mut response = Box::pin(handle(&stale, req, route)).await?;
    stale::mark(&mut response, lag);
    Ok(response)
}

async fn handle(api: &Server, req: &BufferedRequest, route: Route) -> HandlerResult {
    match route {
        Route::Ping => info::ping(api, &req.method),
        Route::Version => info::version(api).await,
        Route::Info => info::info(api).await,
        Route::Events => events::stream(api, req).await,
        Route::Distribution(name) => images::distribution(api, req, &name).await,
        Route::SwarmInspect => swarm::inspect(api).await,
        Route::SwarmInit => swarm::init(api, req).await,
        Route::SwarmJoin => swarm::join(api, req).await,
        Route::SwarmLeave => swarm::leave(api, req).await,
        Route::SwarmUpdate => swarm::update(api, req).await,
        Route::SwarmUnlockKey => swarm::unlock_key(api).await,
        Route::SwarmUnlock => swarm::unlock(api, req).await,
        Route::NodeList => nodes::list(api, req).await,
        Route::NodeInspect(name) => nodes::inspect(api, &name).await,
        Route::NodeUpdate(name) => nodes::update(api, req, &name).await,
        Route::NodeRemove(name) => nodes::remove(api, req, &name).await,
        Route::NodeDrainPlan(name) => nodes::plan_drain(api, req, &name).await,
        Route::NodeLead(name) => nodes::transfer_leadership(api, &name).await,
        Route::NodeHandOverImages(name) => images::hand_over(api, &name).await,
        Route::NodeUpgrade(name) => upgrades::step(api, req, &name).await,
        Route::UpgradeHealth => reply::ok(&api.control.health()),
        Route::Backup => backup::create(api, req).await,
        Route::RestoreFromLocation => backup::restore_from_location(api, req).await,
        Route::DestinationList => destinations::list(api).await,
        Route::DestinationCreate => destinations::create(api, req).await,
        Route::DestinationUpdate(name) => destinations::update(api, req, &name).await,
        Route::DestinationRemove(name) => destinations::remove(api, &name).await,
        Route::ClusterBackupList(name) => destinations::list_backups(api, &name).await,
        Route::ClusterBackupRun(name) => destinations::run_backup(api, req, &name).await,
        Route::ServiceList => services::list(api, req).await,
        Route::ServiceCreate => services::create(api, req).await,
        Route::ServiceInspect(name) => services::inspect(api, req, &name).await,
        Route::ServiceUpdate(name) => services::update(api, req, &name).await,
        Route::ServiceRemove(name) => services::remove(api, &name).await,
        Route::ServiceSteer(name, verb) => actions::steer(api, req, &name, verb).await,
        Route::ServiceRevisions(name) => actions::revisions(api, &name).await,
        Route::ServiceRevision(name, revision) => actions::revision(api, &name, &revision).await,
        Route::ServiceRun(name) => services::run_now(api, &name).await,
        Route::ServiceOneOff(name) => Box::pin(services::one_off::create(api, req, &name)).await,
        Route::ServiceRebalance(name) => services::rebalance(api, &name).await,
        Route::ServiceLogs(name) => api.logs().of_service(req, &name).await,
        Route::StackStatus(stack) => releases::status(api, &stack).await,
        Route::StackPlan(stack) => Box::pin(releases::preview(api, req, &stack)).await,
        Route::StackApply(stack) => Box::pin(releases::apply(api, req, &stack)).await,
        Route::StackRestore(stack) => Box::pin(releases::restore::begin(api, req, &stack)).await,
        Route::SnapshotList(stack) => {
            Box::pin(releases::restore::list_snapshots(api, req, &stack)).await
        }
        Route::SnapshotCreate(stack) => {
            Box::pin(releases::restore::take_snapshot(api, &stack)).await
        }
        Route::ImportSurvey(stack) => Box::pin(imports::survey(api, req, &stack)).await,
        Route::ImportStep(stack) => Box::pin(imports::step(api, req, &stack)).await,
        Route::DrillInspect(stack) => drills::inspect(api, &stack).await,
        Route::DrillRequest(stack) => drills::request(api, &stack).await,
        Route::MaintenanceBegin(stack) => maintenance::set(api, &stack, true).await,
        Route::MaintenanceEnd(stack) => maintenance::set(api, &stack, false).await,
        Route::ReleaseList(stack) => releases::list(api, &stack).await,
        Route::ReleaseCreate(stack) => releases::create(api, req, &stack).await,
        Route::ReleaseInspect(stack, number) => releases::inspect(api, &stack, &number).await,
        Route::ReleaseFinish(stack, number) => releases::finish(api, req, &stack, &number).await,
        Route::ReleaseCheck(stack, number) => releases::check(api, &stack, &number).await,
        Route::ContainerList => containers::list(api, req).await,
        Route::TaskList => tasks::list(api, req).await,
        Route::TaskInspect(name) => tasks::inspect(api, &name).await,
        Route::TaskLogs(name) => api.logs().of_task(req, &name).await,
        Route::NetworkList => networks::list(api, req).await,
        Route::NetworkCreate => networks::create(api, req).await,
        Route::NetworkPrune => networks::prune(api, req).await,
        Route::NetworkInspect(name) => networks::inspect(api, req, &name).await,
        Route::NetworkRemove(name) => networks::remove(api, req, &name).await,
        Route::NetworkConnect(name) => networks::connect(api, req, &name).await,
        Route::ConfigList => files::list::<ConfigSpec>(api, req).await,
        Route::ConfigCreate => files::create::<ConfigSpec>(api, req).await,
        Route::ConfigInspect(name) => files::inspect::<ConfigSpec>(api, &name).await,
        Route::ConfigUpdate(name) => files::update::<ConfigSpec>(api, req, &name).await,
        Route::ConfigRenew(name) => files::renew::<ConfigSpec>(api, req, &name).await,
        Route::ConfigRemove(name) => files::remove::<ConfigSpec>(api, &name).await,
        Route::SecretList => files::list::<SecretSpec>(api, req).await,
        Route::SecretCreate => files::create::<SecretSpec>(api, req).await,
        Route::SecretInspect(name) => files::inspect::<SecretSpec>(api, &name).await,
        Route::SecretUpdate(name) => files::update::<SecretSpec>(api, req, &name).await,
        Route::SecretRenew(name) => files::renew::<SecretSpec>(api, req, &name).await,
        Route::SecretRemove(name) => files::remove::<SecretSpec>(api, &name).await,
        Route::ServiceExplain(name) => services::explain(api, &name).await,
        Route::ServicePlan(name) => services::plan(api, req, name.as_deref()).await,
        Route::Load => loads::show(api, req).await,
        Route::NetworkDoctor => doctor::examine(api, req).await,
        Route::ImagePrune => images::prune(api, req).await,
        Route::LogHistory => api.logs().history(req).await,
        Route::ImageList => images::list(api).await,
        Route::ImageRemove(name) => images::remove(api, &name).await,
        Route::VolumeList => volumes::list(api, req).await,
        Route::VolumeInspect(name) => volumes::inspect(api, req, &name).await,
        Route::VolumeRemove(name) => volumes::deletion::remove(api, req, &name).await,
        Route::Coverage => volumes::coverage::list(api, req).await,
        Route::DeletedVolumeList => volumes::deletion::list(api).await,
        Route::VolumeUndelete(name) => volumes::deletion::undelete(api, req, &name).await,
        Route::VolumePurge(name) => volumes::deletion::purge(api, req, &name).await,
        Route::VolumeChange(name, verb) => volumes::change(api, req, &name, verb).await,
        Route::VolumeUpdate(name) => volumes::protection::update(api, req, &name).await,
        Route::VolumeSync(name) => volumes::protection::sync(api, &name).await,
        Route::VolumeFailoverPlan(name) => {
            volumes::protection::plan_failover(api, req, &name).await
        }
        Route::VolumeFailover(name) => volumes::protection::fail_over(api, req, &name).await,
        Route::VolumeBackupList(name) => volumes::backups::list(api, req, &name).await,
        Route::VolumeBackupRun(name) => volumes::backups::run(api, req, &name).await,
        Route::VolumeRestoreBackup(name) => volumes::backups::restore(api, req, &name).await,
        Route::VolumeOperationList => operations::list(api, req).await,
        Route::VolumeOperationCreate => Box::pin(operations::create(api, req)).await,
        Route::VolumeOperationInspect(id) => operations::inspect(api, &id).await,
        Route::VolumeOperationCancel(id) => operations::cancel(api, &id).await,
        Route::Object(kind, action) => objects::handle(api, req, kind, action).await,
        Route::ClientList => clients::list(api, req).await,
        Route::ClientCreate => clients::create(api, req).await,
        Route::ClientRemove(name) => clients::remove(api, &name).await,
        Route::OidcInspect => oidc::inspect(api).await,
        Route::OidcSet => oidc::set(api, req).await,
        Route::OidcRemove => oidc::remove(api).await,
        Route::UserList => users::list(api).await,
        Route::UserCreate => users::create(api, req).await,
        Route::UserUpdate(name) => users::update(api, req, &name).await,
        Route::UserRemove(name) => users::remove(api, &name).await,
        Route::HttpRouteList => routes::list(api, req).await,
        Route::HttpRouteStats => routes::stats::show(api, req).await,
        Route::HttpRouteCa => routes::authority(api).await,
        Route::HttpRouteRenew(host) => routes::renew(api, &host).await,
        Route::TokenList => tokens::list(api, req).await,
        Route::TokenCreate => tokens::create(api, req).await,
        Route::TokenRemove(name) => tokens::remove(api, &name).await,
        Route::RegistryList => registries::list(api, req).await,
        Route::RegistryLogin => registries::login(api, req).await,
        Route::RegistryRemove(name) => registries::remove(api, &name).await,
        Route::Operation(key) => audit::operation(api, &key).await,
        Route::Audit => audit::list(api, req).await,
        Route::AuditCheck => audit::check(api).await,
        Route::OpenApi => reply::ok(&openapi::document()),
        Route::WebhookList => webhooks::list(api, req).await,
        Route::WebhookCreate => webhooks::create(api, req).await,
        Route::WebhookRemove(name) => webhooks::remove(api, &name).await,
        Route::WebhookTest(name) => webhooks::test(api, &name).await,
        Route::Metrics => metrics::answer(api, req).await,
        Route::Status => reply::ok(&status::now(api).await),
        Route::PageOpen => ui::invite(api, req).await,
        Route::Engine
        | Route::BackupCheck
        | Route::Build
        | Route::Restore
        | Route::UpgradeArtifact(_)
        | Route::ContainerConnect(_)
        | Route::VolumeBackup(_)
        | Route::VolumeRestore(_) => Err(ApiError::page_not_found()),
        Route::Unknown => {
            let path = req.target.split('?').next().unwrap_or_default();
            Err(ApiError::no_such_request(&req.method, &methods_of(path)))
        }
    }
}
