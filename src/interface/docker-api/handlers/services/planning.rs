//! Explanations of waiting tasks, and dry runs. Both need the whole cluster, so their results are
//! stripped of the names of objects that the caller may not see.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarmr_api_types::planning::{DryRun, Explanation};
use swarmr_api_types::route::service_action::Verb;
use swarmr_control::compute;
use swarmr_control::request::RequestContext;
use swarmr_control::volumes;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_spec::ServiceId;
use swarmr_state::command::ServiceChange;
use swarmr_state::{Op, Service, State};

use super::{actions, change, mounts, new_service, reference_warnings, spec_after};
use crate::HandlerResult;
use crate::context::Api;
use crate::handlers::images::resolve_forced_update;

/// Explains why a service's tasks are pending.
pub(crate) async fn explain(api: &Api, name: &str) -> HandlerResult {
    let unrestricted = api.read_unrestricted().await?;
    let service = api
        .restrict(unrestricted.clone())
        .find_service(name)?
        .clone();
    reply::ok(&explanation(api, &unrestricted, &service).await)
}

/// Explains a service that the caller may see, in the state of the `unrestricted` cluster.
pub(crate) async fn explanation(api: &Api, unrestricted: &State, service: &Service) -> Explanation {
    let service = unrestricted.service(service.id).map_or(service, |it| &**it);
    let mut explanation = compute::run(|| api.control.explain(unrestricted, service)).await;
    explanation.scaling = api.control.scaling(unrestricted, service).await;
    let waiting = explanation.waiting.iter_mut().flat_map(|waiting| {
        let failures = waiting.nodes.iter_mut().flat_map(|it| &mut it.obstacles);
        let reasons = failures.map(|it| &mut it.reason);
        reasons
            .chain(&mut waiting.remedies)
            .chain([&mut waiting.reason])
    });
    let others = explanation.rollout.iter_mut();
    conceal(api, waiting.chain(others).chain(&mut explanation.scaling));
    explanation
}

/// Performs a dry run of an update or, without a name, of a creation.
pub(crate) async fn plan(api: &Api, req: &BufferedRequest, name: Option<&str>) -> HandlerResult {
    let unrestricted = api.read_unrestricted().await?;
    let state = api.restrict(Arc::clone(&unrestricted));
    let mut image_warnings = Vec::new();
    let mut spec_warnings = Vec::new();
    let (id, name, missing, op) = match name {
        None => {
            let admitted = new_service(api, req).await?;
            spec_warnings = admitted.warnings;
            let spec = Box::new(admitted.spec);
            let id = ServiceId::from_bits(api.control.fresh_id());
            let name = spec.name.clone();
            let missing = mounts::missing(api, &spec);
            let login = None;
            (id, name, missing, Op::CreateService { id, spec, login })
        }
        Some(name) => {
            let service = state.find_service(name)?.clone();
            let (missing, op) = match req.query.get("steer") {
                Some(verb) => {
                    let op = actions::change(&state, &service, parse_verb(verb)?, &req.query)?;
                    (mounts::missing(api, &service.spec), op)
                }
                None if super::is_workload_update(req, &service) => {
                    let op =
                        super::workload::update(&state, &service, service.meta.version, &req.body)?;
                    (mounts::missing(api, &service.spec), op)
                }
                None => {
                    let (mut change, warnings) = change(api, req, &service).await?;
                    spec_warnings = warnings;
                    image_warnings =
                        resolve_forced_update(api, req, &service.spec, &mut change).await?;
                    if let ServiceChange::Spec(spec) = &mut change {
                        state.force_update_for_route_port(&service, spec);
                    }
                    let missing = mounts::missing(api, spec_after(&service, &change));
                    let op = Op::UpdateService {
                        id: service.id,
                        version: service.meta.version,
                        change: Box::new(change),
                        login: None,
                    };
                    (missing, op)
                }
            };
            (service.id, service.name().to_owned(), missing, op)
        }
    };
    // A comparison with the real values would let a viewer test guesses.
    let unrestricted = if api.is_viewer_of(&unrestricted, &name) {
        api.redacted(&unrestricted)
    } else {
        unrestricted
    };
    api.authorize_unrestricted(&op, &unrestricted)?;
    RequestContext::admit(&op, &unrestricted)?;
    let may_mount = api.authorize(&op).is_ok();
    let new_spec = match &op {
        Op::CreateService { spec, .. } => Some(&**spec),
        Op::UpdateService { change, .. } => match &**change {
            ServiceChange::Spec(spec) => Some(spec),
            ServiceChange::RollBack => None,
        },
        _ => None,
    };
    if let Some(spec) = new_spec {
        spec_warnings.extend(reference_warnings(&state, spec));
        spec_warnings.extend(volumes::warnings(&state, id, spec));
    }
    let dry_run = compute::dry_run(|| api.control.rehearse(&unrestricted, op, (id, &name))).await;
    let mut dry_run = dry_run.map_err(|rejected| api.conceal_rejection(rejected))?;
    conceal_dry_run(api, &mut dry_run);
    if may_mount {
        dry_run.warnings.extend(missing.await);
    }
    dry_run.warnings.extend(spec_warnings);
    dry_run.warnings.extend(image_warnings);
    reply::ok(&dry_run)
}

fn parse_verb(word: &str) -> Result<Verb, ApiError> {
    Verb::parse(word).ok_or_else(|| {
        let words: Vec<&str> = Verb::ALL.iter().map(|(word, _)| *word).collect();
        ApiError::bad_request(format!(
            "invalid steer: got {word:?}, expected {}",
            words.join(", ")
        ))
    })
}

fn conceal_dry_run(api: &Api, dry_run: &mut DryRun) {
    let steps = dry_run.steps.iter_mut().map(|step| &mut step.message);
    let waiting = dry_run.waiting.iter_mut().map(|task| &mut task.reason);
    conceal(api, steps.chain(waiting).chain(&mut dry_run.warnings));
}

fn conceal<'a>(api: &Api, texts: impl Iterator<Item = &'a mut String>) {
    if api.caller.namespaces().is_none() {
        return;
    }
    // Most nodes have the same reason, and concealing one scans the cluster's names.
    let mut concealed: BTreeMap<String, String> = BTreeMap::new();
    for text in texts {
        let entry = concealed.entry(std::mem::take(text));
        text.clone_from(entry.or_insert_with_key(|text| api.conceal(text)));
    }
}
