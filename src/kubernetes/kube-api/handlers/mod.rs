//! The handlers of authorized requests.

mod delete;
mod ephemeral_containers;
pub(crate) mod kubelet;
mod metrics;
pub(crate) mod public;
mod read;
mod reviews;
mod scale;
mod signing_requests;
pub(crate) mod streams;
mod token;
pub(crate) mod watch;
mod write;

use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;
use swarmr_control::request::RequestContext;
use swarmr_kube_model::k8s;
use swarmr_kube_model::webhook::Operation;
use swarmr_kube_model::{Kind, Resource, Status, decode};
use swarmr_kube_view::Redaction;
use swarmr_spec::budget::Budget;
use swarmr_spec::{ClientId, Timestamp};
use swarmr_state::State;

use crate::api::Api;
use crate::auth::Identity;
use crate::error;
use crate::request::{Format, ListOptions, Params, ResourcePath};
use crate::store::Transaction;
use crate::token_secrets::TokenReader;
use crate::webhooks::{Admission, Warnings, conversion};

/// An authorized request for a resource.
pub(crate) struct Call<'a> {
    pub(crate) api: &'a Arc<Api>,
    /// With the request's caller.
    pub(crate) context: RequestContext,
    pub(crate) identity: Identity,
    /// The client from whose certificate the request's credentials derive.
    pub(crate) client: Option<ClientId>,
    /// The state in which the request was authorized. Reads are answered from it.
    pub(crate) state: Arc<State>,
    pub(crate) resource: &'a Resource,
    pub(crate) verb: &'static str,
    pub(crate) path: &'a ResourcePath,
    pub(crate) format: Format,
    pub(crate) content_type: &'a str,
    pub(crate) user_agent: &'a str,
    pub(crate) body: Bytes,
    pub(crate) warnings: &'a Warnings,
}

/// A response that is not a stream.
pub(crate) struct BufferedResponse {
    pub(crate) code: u16,
    pub(crate) json: Vec<u8>,
    pub(crate) warnings: Vec<String>,
}

impl BufferedResponse {
    pub(crate) fn new(code: u16, body: &Value) -> Self {
        Self {
            code,
            json: crate::object::to_json(body),
            warnings: Vec::new(),
        }
    }

    fn with_warnings(self, warnings: Vec<String>) -> Self {
        Self { warnings, ..self }
    }
}

/// Handles a request other than a watch or a stream. `list` is set for requests to collections.
pub(crate) async fn handle(
    call: &Call<'_>,
    params: &mut Params,
    list: Option<ListOptions>,
) -> Result<BufferedResponse, Status> {
    let is_metrics = matches!(call.resource.kind, Kind::PodMetrics | Kind::NodeMetrics);
    match (call.verb, call.path.subresource.as_str(), list) {
        (_, _, list) if is_metrics => metrics::read(call, list).await,
        ("list", "", Some(options)) => read::list(call, &options).await,
        ("deletecollection", "", Some(options)) => delete::collection(call, params, &options).await,
        ("get", "" | "status" | "approval" | "ephemeralcontainers", _) => read::get(call).await,
        ("create", "", _) if reviews::is_review(call.resource.kind) => {
            reviews::create(call, params)
        }
        ("create", "", _) => write::create(call, params).await,
        ("update", "" | "status" | "approval", _) => write::update(call, params).await,
        ("patch", "" | "status" | "approval", _) => write::patch(call, params).await,
        ("delete", "", _) => delete::one(call, params).await,
        ("update" | "patch", "ephemeralcontainers", _) => {
            ephemeral_containers::write(call, params).await
        }
        ("get", "scale", _) => scale::get(call).await,
        ("update" | "patch", "scale", _) => scale::write(call, params).await,
        ("create", "eviction", _) => delete::evict(call, params).await,
        ("create", "token", _) => token::create(call, params).await,
        _ => Err(error::method_not_allowed()),
    }
}

impl Call<'_> {
    fn now(&self) -> Timestamp {
        self.context.control.cluster_time(&self.state)
    }

    fn not_found(&self) -> Status {
        Status::not_found(self.resource, &self.path.name)
    }

    /// Returns the view of the object that the path names.
    fn view(&self, state: &State) -> Result<Value, Status> {
        let namespace = &self.path.namespace;
        let name = &self.path.name;
        swarmr_kube_view::get(state, self.resource, namespace, name).ok_or_else(|| self.not_found())
    }

    /// Responds with a view.
    async fn respond(&self, code: u16, object: Value) -> Result<BufferedResponse, Status> {
        let mut object = self.converted(object).await?;
        self.redaction().apply(&mut object);
        let body = self.format.object(self.resource, object, self.now());
        Ok(BufferedResponse::new(code, &body))
    }

    fn redaction(&self) -> Redaction {
        let request = self.path.attributes(self.verb);
        let rbac = self.api.rbac(&self.state);
        self.identity.redaction(&rbac, self.resource, &request)
    }

    fn token_reader(&self) -> TokenReader<'_> {
        TokenReader {
            api: self.api,
            state: &self.state,
            identity: &self.identity,
            client: self.client,
            verb: self.verb,
        }
    }

    /// Passes a view through the conversion webhook, if its kind has one.
    async fn converted(&self, mut object: Value) -> Result<Value, Status> {
        conversion::from_storage(self.api, self.resource, vec![&mut object]).await?;
        Ok(object)
    }

    fn admission<'a>(&'a self, state: &'a State, operation: Operation) -> Admission<'a> {
        Admission {
            api: self.api,
            state,
            identity: &self.identity,
            resource: self.resource,
            subresource: &self.path.subresource,
            namespace: &self.path.namespace,
            name: &self.path.name,
            operation,
            options: Value::Null,
            is_dry_run: false,
            warnings: self.warnings,
        }
    }

    fn transaction(&self, is_dry_run: bool) -> Transaction<'_> {
        let operations: &[Operation] = match self.verb {
            "create" => &[Operation::Create],
            "update" | "patch" => &[Operation::Update, Operation::Create],
            _ => &[Operation::Delete],
        };
        let has_webhooks = |it: &Operation| self.admission(&self.state, *it).has_webhooks();
        Transaction {
            api: self.api,
            context: &self.context,
            resource: self.resource,
            namespace: &self.path.namespace,
            name: &self.path.name,
            is_dry_run,
            calls_webhooks: operations.iter().any(has_webhooks),
        }
    }

    /// Checks that the caller may also apply `verb` to the object.
    fn require(&self, verb: &str, state: &State) -> Result<(), Status> {
        let attributes = self.path.attributes(verb);
        self.identity.require(&self.api.rbac(state), &attributes)
    }

    fn decode(&self, budget: &Budget) -> Result<decode::Decoded, Status> {
        decode::body_within(self.content_type, &self.body, budget)
    }

    /// Checks that an object has the type of `resource`, and the namespace and name of the path.
    /// Fills in those that it lacks, except for the name.
    fn locate(&self, resource: &Resource, object: &mut Value) -> Result<(), Status> {
        check_type(resource, object)?;
        let namespace = k8s::metadata(object).namespace();
        let name = k8s::metadata(object).name();
        if self.resource.namespaced && !namespace.is_empty() && namespace != self.path.namespace {
            return Err(Status::bad_request(
                "the namespace of the provided object does not match the namespace sent on the request",
            ));
        }
        if !self.path.name.is_empty() && name != self.path.name {
            return Err(Status::bad_request(format!(
                "the name of the object ({name}) does not match the name on the URL ({})",
                self.path.name
            )));
        }
        k8s::Object::edit(object)
            .metadata()
            .namespace()
            .set(self.path.scope());
        Ok(())
    }
}

/// Checks an object's `apiVersion` and `kind`, and fills in missing ones.
fn check_type(resource: &Resource, object: &mut Value) -> Result<(), Status> {
    let kind = &resource.kind_name;
    let version = resource.api_version();
    if !object.is_object() {
        let why = format!("the request body must be an object of kind {kind}");
        return Err(Status::bad_request(why));
    }
    let sent = [
        k8s::Object::new(object).kind(),
        k8s::Object::new(object).api_version(),
    ];
    if !["", kind].contains(&sent[0]) || !["", &version].contains(&sent[1]) {
        return Err(Status::bad_request(format!(
            "{} in version {:?} cannot be handled as a {kind} in version {version:?}",
            sent[0], sent[1]
        )));
    }
    k8s::Object::edit(object).kind().set(kind.as_str());
    k8s::Object::edit(object).api_version().set(version);
    Ok(())
}
