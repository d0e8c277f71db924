//! Entry points for fuzzing.

use serde_json::Value;
use swarmr_control::request::RequestContext;
use swarmr_kube_model::k8s;
use swarmr_kube_model::managed::{self, Manager};
use swarmr_kube_model::patch::{self, PatchType};
use swarmr_kube_model::{Kind, Registry, Resource, Status, decode, prune};
use swarmr_spec::budget::Budget;
use swarmr_spec::namespace::DEFAULT;
use swarmr_spec::{Role, Timestamp};
use swarmr_state::testing::{add_node, begun_by};
use swarmr_state::{Command, Op, Reply, State};

use crate::maintenance::bootstrap::next_write;
pub use crate::pods::fuzzing::spdy;
use crate::store::{Current, Draft, Update, operation};

const NOW: Timestamp = Timestamp(1);

/// A cluster's state that takes writes through the stages of the server, without a network or Raft.
#[derive(Debug, Clone)]
pub struct Cluster {
    state: State,
}

/// A write of an object in the namespace `default`.
#[derive(Debug, Clone, Copy)]
pub struct Write<'a> {
    /// That of a patch for a patch. Any other creates the object.
    pub content_type: &'a str,
    pub body: &'a [u8],
    /// An object with the API version, the kind and the name of the one that is written.
    pub target: &'a Value,
    pub manager: &'a str,
}

impl Cluster {
    /// Creates a cluster with the built-in objects.
    pub fn new() -> Result<Self, Status> {
        let mut cluster = Self {
            state: State::default(),
        };
        let mut init = begun_by(add_node(1, Role::Manager));
        init.address_pools = vec![swarmr_spec::network::DEFAULT_POOL];
        init.subnet_prefix = 20;
        cluster.apply(Op::InitCluster(Box::new(init)))?;
        while let Some(write) = next_write(&cluster.state, NOW)
            .map_err(|error| Status::bad_request(error.to_string()))?
        {
            cluster.apply(operation(write))?;
        }
        Ok(cluster)
    }

    /// Commits a write, and returns the body of its response.
    pub fn write(&mut self, write: Write<'_>) -> Result<String, Status> {
        let definitions = self
            .state
            .documents(Kind::CustomResourceDefinition.key(), None);
        let registry = Registry::new(definitions.map(|it| it.json()));
        let resource = registry.find_kind(
            k8s::Object::new(write.target).api_version(),
            k8s::Object::new(write.target).kind(),
        );
        let resource = resource.ok_or_else(|| Status::bad_request("unknown kind"))?;
        let namespace = if resource.namespaced { DEFAULT } else { "" };
        let name = k8s::metadata(write.target).name();
        let current = Current::get(&self.state, resource, namespace, name);
        let patch_type = PatchType::from_content_type(write.content_type);
        let budget = Budget::default();
        let update = Update {
            state: &self.state,
            resource,
            manager: Manager {
                name: write.manager,
                subresource: "",
                now: NOW,
            },
            budget: &budget,
        };
        let before = current.as_ref().map(Current::requested);
        let sent = decode::body_within(write.content_type, write.body, &budget)?.value;
        let object = match (patch_type, before) {
            (None, _) => admit(resource, sent)?,
            (Some(PatchType::Apply), _) => managed::apply(
                resource,
                before,
                &admit(resource, sent)?,
                &update.manager,
                false,
            )?,
            (Some(kind), Some(before)) => {
                let patch = sent;
                admit(
                    resource,
                    patch::apply_within(resource, kind, before, &patch, &budget)?,
                )?
            }
            (Some(_), None) => return Err(Status::not_found(resource, name)),
        };
        let plan = update.write(Draft {
            is_recorded: patch_type == Some(PatchType::Apply),
            ..Draft::new(object, current.filter(|_| patch_type.is_some()))
        })?;
        if let Some(op) = plan.write.map(operation) {
            let admitted = RequestContext::admit(&op, &self.state);
            admitted.map_err(|error| Status::bad_request(error.to_string()))?;
            self.apply(op)?;
        }
        let view = swarmr_kube_view::get(
            &self.state,
            resource,
            namespace,
            k8s::metadata(&plan.object).name(),
        );
        Ok(view.unwrap_or(plan.object).to_string())
    }

    fn apply(&mut self, op: Op) -> Result<(), Status> {
        match self
            .state
            .apply(self.state.index() + 1, Command::new(NOW, op))
        {
            Reply::Rejected(rejected) => Err(Status::new(409, "Conflict", rejected.to_string())),
            _ => Ok(()),
        }
    }
}

fn admit(resource: &Resource, mut object: Value) -> Result<Value, Status> {
    prune(resource, &mut object)?;
    k8s::Object::edit(&mut object)
        .metadata()
        .namespace()
        .set(resource.namespaced.then_some(DEFAULT));
    Ok(object)
}
