//! `POST /swarmr/v1/builds`: authorizes a build, has a node run it, and records it in the audit log.

mod copy;
mod node;

use std::collections::BTreeMap;
use std::sync::Arc;

use hyper::Request;
use swarmr_access::{Policy, images_of_namespace};
use swarmr_api_types::build::{
    BuildEvent, BuildRequest, BuildSecret, BuiltImage, MAX_REQUEST_BYTES,
};
use swarmr_builder::{BuildContext, BuildJob, EventSender, Image, run};
use swarmr_control::status::name;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::upload::Upload;
use swarmr_spec::namespace::DEFAULT;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{build, image};
use swarmr_state::command::BuildStage;
use swarmr_state::objects::registry::Credential;
use swarmr_state::{Node, State};

use crate::context::Api;
use crate::{HandlerResult, admit};

pub(crate) async fn create(api: &Api, request: Request<Upload>) -> HandlerResult {
    let (line, mut context) = BuildContext::read(request.into_body(), MAX_REQUEST_BYTES).await?;
    let mut request = admit::build::build(&line)?;
    if !request.has_archive() && context.next_chunk().await?.is_some() {
        return Err(ApiError::bad_request(
            "the build has two contexts: send either a Git URL or an archive",
        ));
    }
    let state = api.read_unrestricted().await?;
    authorize(api, &state, &mut request)?;
    let builder = node::choose(api, &state, &request).await?;
    api.record_build(builder.id, &request.name, BuildStage::Started)
        .await?;

    let (events, response) = EventSender::open();
    let build = Build {
        api: api.clone(),
        builder,
        name: request.name.clone(),
        events,
    };
    let mut job = with_cluster_credentials(request, &state);
    if api.caller.namespaces().is_some() {
        let own = images_of_namespace(&state, &job.request.namespace);
        job.own_builds = Some(own.into_iter().filter_map(image::digest).collect());
    }
    api.engine.spawn(build.complete(job, context));
    Ok(response)
}

/// Checks that the caller may build, and sets the namespace and the name that the image gets.
fn authorize(api: &Api, state: &State, request: &mut BuildRequest) -> Result<(), ApiError> {
    let namespace = match request.namespace.as_str() {
        "" => api.caller.only_namespace().unwrap_or(DEFAULT),
        // Like a stack's objects, its builds are in `default` unless a namespace has its name.
        namespace => state.namespace_of(&format!("{namespace}_")),
    };
    request.namespace = namespace.to_owned();
    if api.caller.role() == ClientRole::Admin {
        request.name = image::familiar(&request.name);
        return Ok(());
    }
    request.name = build::internal_name(namespace, &request.name);
    admit::build::check_name(&request.name)?;
    let policy = api.caller.limit(Policy::new(state));
    let check = || policy.build(namespace, &request.name, &request.git_url);
    Ok(api.caller.check(check)?)
}

/// Adds the cluster's credentials for the registries for which the client has sent none. Only the
/// builder learns which registries the Dockerfile uses.
fn with_cluster_credentials(mut request: BuildRequest, state: &State) -> BuildJob {
    let mut credential_helpers = BTreeMap::new();
    for registry in state.registries() {
        let host = registry.name.clone();
        if request.registry_auth.contains_key(&host) {
            continue;
        }
        match &registry.credential {
            Credential::Login { auth, .. } => {
                let auth = BuildSecret::new(auth.expose());
                request.registry_auth.insert(host, auth);
            }
            Credential::Helper(helper) => {
                credential_helpers.insert(host, helper.clone());
            }
        }
    }
    BuildJob {
        request,
        credential_helpers,
        own_builds: None,
    }
}

/// A build that has been accepted.
struct Build {
    api: Api,
    builder: Arc<Node>,
    name: String,
    events: EventSender,
}

impl Build {
    async fn complete(self, job: BuildJob, context: BuildContext) {
        let running = Box::pin(self.run(job, context));
        let result = self.events.while_connected(running).await;
        let (image, stage) = match &result {
            Some(Ok(image)) => (&image.reference, BuildStage::Finished),
            Some(Err(_)) => (&self.name, BuildStage::Failed),
            None => (&self.name, BuildStage::Cancelled),
        };
        if let Err(error) = self.api.record_build(self.builder.id, image, stage).await {
            tracing::warn!(%error, %image, "cannot record the end of a build in the audit log");
        }
        if let Some(result) = result {
            self.events.finish(result).await;
        }
    }

    async fn run(&self, job: BuildJob, context: BuildContext) -> Result<BuiltImage, ApiError> {
        let api = &self.api;
        let hostname = name(&self.builder);
        let started = BuildEvent::Started {
            node: hostname.to_owned(),
            name: self.name.clone(),
        };
        self.events.send(started).await;
        for message in node::warnings(&self.builder, &job.request) {
            self.events.send(BuildEvent::Warning { message }).await;
        }
        let engine = if api.here() == Some(self.builder.id) {
            api.engine.clone()
        } else {
            Arc::new(api.engine.of_node(&self.builder, api.control.clone()))
        };
        let upload_failure = context.failure();
        let namespace = job.request.namespace.clone();
        api.control
            .built_images()
            .prepare_build(&self.builder, &self.name)
            .await;
        match run(engine, job, context, &self.events).await {
            Ok(image) => {
                Ok(copy::to_second_node(api, self.describe(image), &namespace, &self.events).await)
            }
            Err(error) => Err(upload_failure.get().cloned().unwrap_or(error)),
        }
    }

    fn describe(&self, image: Image) -> BuiltImage {
        let id = image.id.to_string();
        let mut platform = image.platform;
        let state = self.api.control.local_state();
        let excluded = state
            .nodes()
            .filter(|it| !it.status.has_left() && !node::runs(it, &platform));
        let excluded_nodes = excluded.map(|it| name(it).to_owned()).collect();
        // Nodes report 32-bit ARM under many names, none of which a placement would match.
        if platform.architecture == "arm" {
            platform.architecture.clear();
        }
        BuiltImage {
            reference: image::pinned(&self.name, &id),
            id,
            platform,
            node: name(&self.builder).to_owned(),
            node_id: self.builder.id.to_string(),
            excluded_nodes,
        }
    }
}
