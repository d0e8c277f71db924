//! The way of a request to its handler: the version in the path, who may ask, and the route.

use hyper::Request;

use super::Api;
use crate::api::asked::Asked;
use crate::api::caller::Caller;
use crate::api::error::ApiError;
use crate::api::query::split_version;
use crate::api::route::{Route, methods_of, route};
use crate::api::upload::Upload;
use crate::api::{
    Answer, audit, backup, clients, containers, doctor, events, files, front, images, info, loads,
    logs, metrics, networks, nodes, openapi, registries, reply, services, stale, status, steer,
    swarm, tasks, tokens, volumes, webhooks,
};
use crate::spec::{ConfigSpec, SecretSpec};

pub(in crate::api) async fn dispatch(api: &Api, request: Request<Upload>) -> Answer {
    let (version, path) = split_version(request.uri().path())?;
    let path = path.to_owned();
    let look = api.caller.admit(request.method(), &path)?;
    let route = route(request.method(), &path);
    if let Caller::Task { name } = &api.caller
        && !request.method().is_safe()
    {
        // The replicated audit log has only changes to the cluster, not those of containers and images.
        tracing::info!(target: "swarmr::audit", task = %name, "asked for a change");
    }
    if route == Route::Engine {
        return containers::hand_on(api, request, version, &path, look).await;
    }
    if let Route::ContainerConnect(container) = route {
        return containers::connect(api, request, version, &container, look).await;
    }
    // Archives are streamed, not read whole.
    match &route {
        Route::VolumeBackup(name) => return volumes::archive::backup(api, request, name).await,
        Route::VolumeRestore(name) => return volumes::archive::restore(api, request, name).await,
        _ => {}
    }
    let asked = Asked::read(version, &path, request).await?;
    respond(api, &asked, route).await
}

async fn respond(api: &Api, asked: &Asked, route: Route) -> Answer {
    if let Some(intent) = &api.intent {
        return intent.answer(api, asked, route).await;
    }
    if !stale::is_wanted(asked, &route)? {
        return handle(api, asked, route).await;
    }
    let lag = api.control.lag();
    let stale = Api {
        is_stale: true,
        ..api.clone()
    };
    let mut response = handle(&stale, asked, route).await?;
    stale::mark(&mut response, lag);
    Ok(response)
}

pub(in crate::api) async fn handle(api: &Api, asked: &Asked, route: Route) -> Answer {
    match route {
        Route::Ping => info::ping(&asked.method),
        Route::Version => info::version(api).await,
        Route::Info => info::info(api).await,
        Route::Events => events::stream(api, asked).await,
        Route::Distribution(name) => images::distribution(api, asked, &name).await,
        Route::SwarmInspect => swarm::inspect(api).await,
        Route::SwarmInit => swarm::init(api, asked).await,
        Route::SwarmJoin => swarm::join(api, asked).await,
        Route::SwarmLeave => swarm::leave(api, asked).await,
        Route::SwarmUpdate => swarm::update(api, asked).await,
        Route::SwarmUnlockKey => swarm::unlock_key(api).await,
        Route::SwarmUnlock => swarm::unlock(api, asked).await,
        Route::NodeList => nodes::list(api, asked).await,
        Route::NodeInspect(name) => nodes::inspect(api, &name).await,
        Route::NodeUpdate(name) => nodes::update(api, asked, &name).await,
        Route::NodeRemove(name) => nodes::remove(api, asked, &name).await,
        Route::NodeLead(name) => nodes::lead(api, &name).await,
        Route::Backup => backup::create(api, asked).await,
        Route::BackupCheck => backup::check(asked),
        Route::Restore => backup::restore(api, asked).await,
        Route::ServiceList => services::list(api, asked).await,
        Route::ServiceCreate => services::create(api, asked).await,
        Route::ServiceInspect(name) => services::inspect(api, asked, &name).await,
        Route::ServiceUpdate(name) => services::update(api, asked, &name).await,
        Route::ServiceRemove(name) => services::remove(api, &name).await,
        Route::ServiceSteer(name, verb) => steer::steer(api, asked, &name, verb).await,
        Route::ServiceRevisions(name) => steer::revisions(api, &name).await,
        Route::ServiceRevision(name, revision) => steer::revision(api, &name, &revision).await,
        Route::ServiceRun(name) => services::run_now(api, &name).await,
        Route::ServiceRebalance(name) => services::rebalance(api, &name).await,
        Route::ServiceLogs(name) => logs::of_service(api, asked, &name).await,
        Route::ContainerList => containers::list(api, asked).await,
        Route::TaskList => tasks::list(api, asked).await,
        Route::TaskInspect(name) => tasks::inspect(api, &name).await,
        Route::TaskLogs(name) => logs::of_task(api, asked, &name).await,
        Route::NetworkList => networks::list(api, asked).await,
        Route::NetworkCreate => networks::create(api, asked).await,
        Route::NetworkPrune => networks::prune(api, asked).await,
        Route::NetworkInspect(name) => networks::inspect(api, asked, &name).await,
        Route::NetworkRemove(name) => networks::remove(api, asked, &name).await,
        Route::NetworkConnect(name) => networks::connect(api, asked, &name).await,
        Route::ConfigList => files::list::<ConfigSpec>(api, asked).await,
        Route::ConfigCreate => files::create::<ConfigSpec>(api, asked).await,
        Route::ConfigInspect(name) => files::inspect::<ConfigSpec>(api, &name).await,
        Route::ConfigUpdate(name) => files::update::<ConfigSpec>(api, asked, &name).await,
        Route::ConfigRenew(name) => files::renew::<ConfigSpec>(api, asked, &name).await,
        Route::ConfigRemove(name) => files::remove::<ConfigSpec>(api, &name).await,
        Route::SecretList => files::list::<SecretSpec>(api, asked).await,
        Route::SecretCreate => files::create::<SecretSpec>(api, asked).await,
        Route::SecretInspect(name) => files::inspect::<SecretSpec>(api, &name).await,
        Route::SecretUpdate(name) => files::update::<SecretSpec>(api, asked, &name).await,
        Route::SecretRenew(name) => files::renew::<SecretSpec>(api, asked, &name).await,
        Route::SecretRemove(name) => files::remove::<SecretSpec>(api, &name).await,
        Route::ServiceExplain(name) => services::explain(api, &name).await,
        Route::ServicePlan(name) => services::plan(api, asked, name.as_deref()).await,
        Route::Load => loads::show(api, asked).await,
        Route::NetworkDoctor => doctor::examine(api, asked).await,
        Route::ImageList => images::list(api).await,
        Route::ImageRemove(name) => images::remove(api, &name).await,
        Route::VolumeList => volumes::list(api, asked).await,
        Route::VolumeInspect(name) => volumes::inspect(api, asked, &name).await,
        Route::VolumeRemove(name) => volumes::remove(api, asked, &name).await,
        Route::VolumeChange(name, verb) => volumes::change(api, asked, &name, verb).await,
        Route::ClientList => clients::list(api, asked).await,
        Route::ClientCreate => clients::create(api, asked).await,
        Route::ClientRemove(name) => clients::remove(api, &name).await,
        Route::TokenList => tokens::list(api, asked).await,
        Route::TokenCreate => tokens::create(api, asked).await,
        Route::TokenRemove(name) => tokens::remove(api, &name).await,
        Route::RegistryList => registries::list(api, asked).await,
        Route::RegistryLogin => registries::login(api, asked).await,
        Route::RegistryRemove(name) => registries::remove(api, &name).await,
        Route::Operation(key) => audit::operation(api, &key).await,
        Route::Audit => audit::list(api, asked).await,
        Route::AuditCheck => audit::check(api).await,
        Route::OpenApi => openapi::answer(),
        Route::WebhookList => webhooks::list(api, asked).await,
        Route::WebhookCreate => webhooks::create(api, asked).await,
        Route::WebhookRemove(name) => webhooks::remove(api, &name).await,
        Route::WebhookTest(name) => webhooks::test(api, &name).await,
        Route::Metrics => metrics::answer(api, asked).await,
        Route::Status => reply::ok(&status::now(api).await),
        Route::PageOpen => front::invite(api, asked).await,
        Route::Engine
        | Route::ContainerConnect(_)
        | Route::VolumeBackup(_)
        | Route::VolumeRestore(_) => Err(ApiError::page_not_found()),
        Route::Unknown => {
            let path = asked.target.split('?').next().unwrap_or_default();
            Err(ApiError::no_such_request(&asked.method, &methods_of(path)))
        }
    }
}
