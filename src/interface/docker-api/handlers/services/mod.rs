//! Handlers for services.

pub(crate) mod actions;
pub(crate) mod auth_port;
mod docker_stack;
pub(crate) mod docker_wait;
pub(crate) mod mounts;
mod names;
mod namespace;
pub(crate) mod one_off;
mod planning;
mod workload;

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use futures::FutureExt as _;
use hyper::header::HeaderMap;
use hyper::{Method, StatusCode};
use swarmr_api_types as wire;
use swarmr_api_types::route::filters;
use swarmr_api_types::uri::encode;
use swarmr_api_types::{Created, RunStarted, ServiceUpdated};
use swarmr_control::references::reference_warnings;
use swarmr_control::{admission, compute, volumes};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::filters::Filters;
use swarmr_http_server::request::BufferedRequest;
use swarmr_http_server::{chunked, reply};
use swarmr_spec::network::is_nodes_own;
use swarmr_spec::policy::UpdateConfig;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Mode, RequestId, ServiceId, ServiceSpec, image};
use swarmr_state::command::ServiceChange;
use swarmr_state::objects::job::Cause;
use swarmr_state::{FindError, Op, RegistryAuth, Rejected, Service, State};

pub(crate) use self::planning::{explain, explanation, plan};
use super::images::{REGISTRY_AUTH, resolve_forced_update};
use crate::admit::AdmittedService;
use crate::context::Api;
use crate::http::lenient;
use crate::{HandlerResult, admit};

/// Deadline for the local engine to look up a network's name.
const ENGINE_DEADLINE: Duration = Duration::from_secs(5);

pub(crate) async fn list(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let filters = Filters::parse(req.query.get("filters"), filters::SERVICES)?;
    let with_status = req.query.strict_flag("status")?;
    let state = api.read().await?;
    let services = state.services().cloned().collect();
    let render = move |service: Arc<Service>| {
        fits(&service, &filters).then(|| wire::Service {
            service_status: with_status.then(|| wire::service::status(&service, &state)),
            ..wire::service::render(&service, &state)
        })
    };
    chunked::list(services, render).await
}

pub(crate) async fn create(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let AdmittedService { spec, mut warnings } = new_service(api, req).await?;
    let id = ServiceId::from_bits(api.control.fresh_id());
    let login = login(&req.headers, &spec.task_template.container_spec.image);
    let state = api.local_state();
    warnings.extend(reference_warnings(&state, &spec));
    warnings.extend(volumes::warnings(&state, id, &spec));
    warnings.extend(image_warnings(api, &spec));
    warnings.extend(auth_port::check_request(api, &req.headers, &spec).await?);
    let missing = mounts::missing(api, &spec);
    let created = api.propose(Op::CreateService {
        id,
        spec: Box::new(spec),
        login,
    });
    // Only a caller who is allowed to mount a path may learn whether it exists.
    warnings.extend(tokio::try_join!(created, missing.map(Ok))?.1);
    let created = Created {
        id: id.to_string(),
        warnings,
    };
    reply::json(StatusCode::CREATED, &created)
}

async fn new_service(api: &Api, req: &BufferedRequest) -> Result<AdmittedService, ApiError> {
    let mut body = lenient::parse(&req.body)?;
    let state = api.control.local_state();
    admit::with_name(&mut body, || {
        namespace::generated_name(&api.caller, &state, api.control.fresh_id())
    })?;
    let AdmittedService { mut spec, warnings } = admit::service(body, None)?;
    if state.has_namespaces() {
        // A change of the namespace that another manager has just acknowledged must apply.
        admission::namespaces::apply_defaults(&mut spec, &*api.read().await?)?;
    }
    admission::autoscale::scale_new(&mut spec)?;
    docker_stack::adjust_new(&req.headers, &mut spec);
    resolve_networks(api, &mut spec).await?;
    admission::ports::check_reserved(&spec, &api.control.local_state())?;
    Ok(AdmittedService { spec, warnings })
}

pub(crate) async fn inspect(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let insert_defaults = req.query.strict_flag("insertDefaults")?;
    let state = api.read().await?;
    let found = state.find_service(name)?;
    let mut service = wire::service::render(found, &state);
    if let (Some(status), Some(job)) = (&mut service.job_status, &found.job) {
        status.runs = wire::job::runs(job);
    }
    if insert_defaults {
        let mut spec = ServiceSpec::clone(&service.spec);
        if state.serves_routes(&spec) && !spec.mode.is_job() {
            spec.insert_routed_update_defaults();
            spec.rollback_config.get_or_insert(UpdateConfig {
                parallelism: 1,
                order: Some(state.rollback_policy(&found.spec).order),
                ..UpdateConfig::default()
            });
        }
        service.spec = wire::service::insert_defaults(&spec).into();
    }
    let assess = || compute::in_place(|| api.control.assess(&state, found));
    if req.query.strict_flag("settled")? {
        let assessment = assess();
        service.swarmr.convergence = assessment.map(|it| it.convergence);
        service.swarmr.settled = assessment.and_then(|it| it.settled);
    }
    if !insert_defaults && docker_wait::is_docker_cli(&req.headers) {
        docker_wait::fail_if_rolled_back(&mut service, found);
        docker_wait::end(&mut service, assess().and_then(|it| it.settled));
    }
    reply::ok(&service)
}

pub(crate) async fn update(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let version = req.query.version("service")?;
    // `registryAuthFrom` is validated but has no effect. A service stores the latest credentials
    // for each registry of its images, which covers both the current and the previous spec.
    let auth_from = req.query.get("registryAuthFrom").unwrap_or_default();
    if !matches!(auth_from, "" | "spec" | "previous-spec") {
        return Err(ApiError::bad_request(format!(
            "invalid registryAuthFrom: got {auth_from:?}, expected spec or previous-spec"
        )));
    }
    let state = api.read().await?;
    let service = state.find_service(name)?.clone();
    if is_workload_update(req, &service) {
        let op = workload::update(&state, &service, version, &req.body)?;
        let notice = match &op {
            Op::UpdateService { change, .. } => admission::autoscale::replica_notice(
                &service,
                spec_after(&service, change),
                version,
            ),
            _ => None,
        };
        api.propose(op).await?;
        return reply::ok(&ServiceUpdated {
            warnings: notice.map(|it| vec![it]),
        });
    }
    let (mut change, request_warnings) = change(api, req, &service).await?;
    let mut warnings = resolve_forced_update(api, req, &service.spec, &mut change).await?;
    if let ServiceChange::Spec(spec) = &mut change {
        docker_stack::adjust_update(&req.headers, &service.spec, spec);
        state.force_update_for_route_port(&service, spec);
    }
    let image = &spec_after(&service, &change)
        .task_template
        .container_spec
        .image;
    let login = login(&req.headers, image);
    let next = spec_after(&service, &change);
    let state = api.local_state();
    warnings.extend(volumes::warnings(&state, service.id, next));
    warnings.extend(image_warnings(api, next));
    if matches!(change, ServiceChange::Spec(_)) {
        warnings.extend(request_warnings);
        warnings.extend(auth_port::check_request(api, &req.headers, next).await?);
        warnings.extend(reference_warnings(&state, next));
        warnings.extend(admission::autoscale::replica_notice(
            &service, next, version,
        ));
    }
    let missing = mounts::missing(api, next);
    let updated = api.propose(Op::UpdateService {
        id: service.id,
        version,
        change: Box::new(change),
        login,
    });
    warnings.extend(tokio::try_join!(updated, missing.map(Ok))?.1);
    let warnings = Some(warnings).filter(|warnings| !warnings.is_empty());
    reply::ok(&ServiceUpdated { warnings })
}

fn is_workload_update(req: &BufferedRequest, service: &Service) -> bool {
    service.spec.is_workload() && matches!(req.query.get("rollback"), None | Some("" | "none"))
}

/// Returns the warnings from resolving the tags of a spec's images.
fn image_warnings(api: &Api, spec: &ServiceSpec) -> Vec<String> {
    let images = spec.containers().map(|it| &it.spec.image);
    images.flat_map(|it| api.image_warnings.take(it)).collect()
}

/// Decodes the requested change, a new spec or a rollback, and returns it with the warnings about the body.
async fn change(
    api: &Api,
    req: &BufferedRequest,
    service: &Service,
) -> Result<(ServiceChange, Vec<String>), ApiError> {
    match req.query.get("rollback").unwrap_or_default() {
        "" | "none" => {}
        "previous" => return Ok((ServiceChange::RollBack, Vec::new())),
        other => {
            return Err(ApiError::bad_request(format!(
                "invalid rollback option: got {other:?}, expected previous"
            )));
        }
    }
    let AdmittedService { mut spec, warnings } =
        admit::service(lenient::parse(&req.body)?, Some(&service.spec))?;
    resolve_networks(api, &mut spec).await?;
    admission::ports::check_reserved(&spec, &api.control.local_state())?;
    // A client that knows only Docker's fields drops swarmr's extensions, so keep the stored ones.
    let client_knows_extension = spec.swarmr.is_some();
    if !client_knows_extension && let Some(mut extension) = service.spec.swarmr.clone() {
        extension.keep_ports_of(spec.ports());
        spec.swarmr = Some(extension);
    }
    admission::autoscale::scale_changed(&mut spec, service, client_knows_extension)?;
    admission::namespaces::apply_defaults(&mut spec, &api.local_state())?;
    Ok((ServiceChange::Spec(spec), warnings))
}

pub(crate) async fn remove(api: &Api, name: &str) -> HandlerResult {
    let id = api.read().await?.find_service(name)?.id;
    api.propose(Op::RemoveService { id }).await?;
    reply::empty(StatusCode::OK)
}

/// Runs a job now, in addition to its schedule (a swarmr extension).
pub(crate) async fn run_now(api: &Api, name: &str) -> HandlerResult {
    let id = api.read().await?.find_service(name)?.id;
    // A retried request must not start a second run.
    let request = match &api.write {
        Some(write) => write.id().bits(),
        None => api.control.fresh_id(),
    };
    let request = RequestId::from_bits(request);
    api.propose(Op::RunJob { id, request }).await?;
    run_started(&api.control.local_state(), &id.to_string(), request)
}

/// Responds with the run that a request started.
pub(crate) fn run_started(state: &State, service: &str, request: RequestId) -> HandlerResult {
    let service = state.find_service(service).ok();
    let run = service
        .and_then(|service| service.job.as_ref())
        .and_then(|job| {
            let req = Cause::Requested(request);
            job.runs().rev().find(|run| run.cause == req)
        })
        .map(|run| run.number);
    reply::json(StatusCode::CREATED, &RunStarted { run })
}

/// Starts a one-time rebalancing of a service's tasks. Does not wait for it to finish.
pub(crate) async fn rebalance(api: &Api, name: &str) -> HandlerResult {
    let state = api.read().await?;
    let service = state.find_service(name)?;
    if !matches!(service.spec.mode, Mode::Replicated(_)) {
        return Err(ApiError::bad_request(format!(
            "service {} is not replicated: only replicated services can be rebalanced",
            service.name()
        )));
    }
    let mut uses = state
        .slot_volumes(service.id, &service.spec)
        .into_iter()
        .flatten();
    if let Some(used) = uses.find(|used| used.bound_node().is_some()) {
        let problem = format!(
            "it binds the tasks of service {} to its node, so they cannot be rebalanced. Run \
             `swarmr volume move {} NODE` instead",
            service.name(),
            used.name
        );
        return Err(Rejected::Volume {
            name: used.name,
            problem,
        }
        .into());
    }
    let service = service.id;
    api.propose(Op::Rebalance { service }).await?;
    reply::empty(StatusCode::OK)
}

async fn resolve_networks(api: &Api, spec: &mut ServiceSpec) -> Result<(), ApiError> {
    if spec.task_template.networks.is_empty() {
        return Ok(());
    }
    let state = api.read().await?;
    for network in &mut spec.task_template.networks {
        if matches!(
            state.find_any_network(&network.target),
            Err(FindError::NotFound { .. })
        ) && let Some(name) = predefined_network_name(api, &network.target).await
        {
            network.target = name;
        }
    }
    Ok(admission::service::resolve_networks(spec, &state)?)
}

/// Returns the name of a predefined node-local network from its ID in the local engine, which is
/// what Docker's client sends.
async fn predefined_network_name(api: &Api, id: &str) -> Option<String> {
    let path = format!("/networks/{}", encode(id));
    let req = api
        .engine
        .ask(Method::GET, &path, HeaderMap::new(), ENGINE_DEADLINE);
    let (status, network) = req.await.ok()?;
    let name = network.get("Name")?.as_str()?;
    (status.is_success() && is_nodes_own(name)).then(|| name.to_owned())
}

/// Decodes the credentials that a client sent for the image's registry. `{}` means none, and an
/// invalid header is ignored.
pub(crate) fn login(headers: &HeaderMap, image: &str) -> Option<RegistryAuth> {
    decode_login(headers.get(&REGISTRY_AUTH)?.to_str().ok()?, image)
}

pub(crate) fn decode_login(text: &str, image: &str) -> Option<RegistryAuth> {
    let text = text.trim_end_matches('=');
    let decoded = base64::engine::general_purpose::URL_SAFE_NO_PAD
        .decode(text)
        .or_else(|_| base64::engine::general_purpose::STANDARD_NO_PAD.decode(text));
    let auth = decoded.ok().filter(|auth| {
        serde_json::from_slice(auth)
            .is_ok_and(|value: serde_json::Value| value.is_object() && !lenient::is_trivial(&value))
    });
    if auth.is_none() && !matches!(text, "" | "e30") {
        tracing::warn!("ignoring an invalid X-Registry-Auth header");
    }
    Some(RegistryAuth {
        registry: image::registry(image).to_owned(),
        auth: SecretPayload::new(auth?),
    })
}

/// Returns a service's spec after a change.
fn spec_after<'a>(service: &'a Service, change: &'a ServiceChange) -> &'a ServiceSpec {
    match change {
        ServiceChange::Spec(spec) => spec,
        ServiceChange::RollBack => service
            .previous
            .as_ref()
            .map_or(&service.spec, |previous| &previous.spec),
    }
}

fn fits(service: &Service, filters: &Filters) -> bool {
    filters.matches_prefix("id", &service.id.to_string())
        && filters.matches_prefix("name", service.name())
        && filters.matches_swarm_labels("label", &service.spec.labels)
        && filters.fits("mode", |mode| mode_name(&service.spec.mode) == mode)
        && filters.fits("runtime", |runtime| runtime == "container")
}

const fn mode_name(mode: &Mode) -> &'static str {
    match mode {
        Mode::Replicated(_) => "replicated",
        Mode::Global(_) => "global",
        Mode::ReplicatedJob(_) => "replicated-job",
        Mode::GlobalJob(_) => "global-job",
    }
}
