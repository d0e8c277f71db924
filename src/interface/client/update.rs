//! Updates that are conditional on an object's version, and their retry after a conflict.

use serde::Serialize;
use serde::de::DeserializeOwned;
use swarmr_api_types::namespace::Namespace;
use swarmr_api_types::network_policy::NetworkPolicy;
use swarmr_api_types::route::object::ObjectKind;
use swarmr_api_types::selector::SelectorService;
use swarmr_api_types::{Created, Node, Service, ServiceUpdated};
use swarmr_spec::namespace::NamespaceSpec;
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::{ClusterSpec, NodeSpec, ServiceSpec};

use crate::error::decode;
use crate::{Client, ClientError, Request, api};

/// Maximum attempts at an update that conflicts with concurrent updates. Status changes also
/// advance a node's version, so conflicts are expected.
const ATTEMPTS: usize = 8;

/// An object with a spec and a version.
pub trait Object: DeserializeOwned {
    type Spec: Serialize + Clone + Sync;
    /// The response to an update.
    type Updated: DeserializeOwned;

    fn spec(&self) -> &Self::Spec;
    fn inspect_request(name: &str) -> Request<Self>;
    /// Returns the request that updates this version of the object.
    fn update_request(&self) -> Request<Self::Updated>;

    fn decode_updated(target: &str, body: &[u8]) -> Result<Self::Updated, ClientError> {
        decode(target, body)
    }
}

impl Object for Service {
    type Spec = ServiceSpec;
    type Updated = ServiceUpdated;

    fn spec(&self) -> &ServiceSpec {
        &self.spec
    }

    fn inspect_request(name: &str) -> Request<Self> {
        api::services::inspect(name)
    }

    fn update_request(&self) -> Request<ServiceUpdated> {
        api::services::update(&self.id.to_string()).version(&self.meta.version.index.to_string())
    }
}

impl Object for Node {
    type Spec = NodeSpec;
    type Updated = ();

    fn spec(&self) -> &NodeSpec {
        &self.spec
    }

    fn inspect_request(name: &str) -> Request<Self> {
        api::nodes::inspect(name)
    }

    fn update_request(&self) -> Request<()> {
        api::nodes::update(&self.id.to_string()).version(&self.meta.version.index.to_string())
    }

    /// The response has no content.
    fn decode_updated(_: &str, _: &[u8]) -> Result<(), ClientError> {
        Ok(())
    }
}

/// Implements [`Object`] for the type of an [`ObjectKind`].
macro_rules! named_object {
    ($kind:ident, $spec:ty) => {
        impl Object for $kind {
            type Spec = $spec;
            type Updated = Created;

            fn spec(&self) -> &$spec {
                &self.spec
            }

            fn inspect_request(name: &str) -> Request<Self> {
                api::objects::inspect(ObjectKind::$kind.path(), name).decode_as()
            }

            fn update_request(&self) -> Request<Created> {
                api::objects::update(ObjectKind::$kind.path(), &self.spec.name)
                    .version(&self.meta.version.index.to_string())
            }
        }
    };
}

named_object!(Namespace, NamespaceSpec);
named_object!(NetworkPolicy, NetworkPolicySpec);
named_object!(SelectorService, SelectorServiceSpec);

/// An update in progress, for callers that need more than [`Client::modify`].
#[derive(Debug)]
pub struct Edit<T> {
    /// The object as it was last read.
    pub current: T,
    name: String,
    attempt: usize,
}

impl<T: Object> Edit<T> {
    /// `name` is the name or ID by which the object is read again.
    pub fn new(name: &str, current: T) -> Self {
        Self {
            current,
            name: name.to_owned(),
            attempt: 1,
        }
    }

    /// Writes `spec`. After a version conflict it reads the object again and returns `None`, and
    /// the caller derives a new spec. Too many conflicts are an error.
    pub async fn try_write(
        &mut self,
        client: &Client,
        spec: &T::Spec,
        query: &[(&str, &str)],
    ) -> Result<Option<T::Updated>, ClientError> {
        let request = self.current.update_request().query(query).json(spec);
        let target = request.target();
        match client.call_bytes(request).await {
            Ok(body) => T::decode_updated(&target, &body).map(Some),
            Err(error) if error.is_stale() && self.attempt < ATTEMPTS => {
                self.attempt += 1;
                self.current = client.call(T::inspect_request(&self.name)).await?;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

impl Client {
    /// Reads an object, applies `change` to its spec and writes it back, retrying on version
    /// conflicts. Returns the object as it was before, and the response.
    pub async fn modify<T: Object, E: From<ClientError>>(
        &self,
        name: &str,
        query: &[(&str, &str)],
        change: impl Fn(&mut T::Spec) -> Result<(), E>,
    ) -> Result<(T, T::Updated), E> {
        let mut edit = Edit::new(name, self.call(T::inspect_request(name)).await?);
        loop {
            let mut spec = edit.current.spec().clone();
            change(&mut spec)?;
            if let Some(updated) = edit.try_write(self, &spec, query).await? {
                return Ok((edit.current, updated));
            }
        }
    }

    /// Replaces the cluster's spec. `flag` is a parameter to turn on, such as `rotateWorkerToken`.
    pub async fn update_swarm(
        &self,
        version: u64,
        spec: &ClusterSpec,
        flag: Option<&str>,
    ) -> Result<(), ClientError> {
        let request = swarm_update(&version.to_string(), flag);
        self.execute(request.json(spec)).await
    }
}

/// Returns the request of [`Client::update_swarm`], without its body.
pub fn swarm_update(version: &str, flag: Option<&str>) -> Request<()> {
    let flag = flag.map(|flag| (flag, "true"));
    api::swarm::update().version(version).query(flag.as_slice())
}
