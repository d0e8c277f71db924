//! The pods behind a port of a Service.

use rand::seq::SliceRandom as _;
use swarmr_kube_model::{Kind, Status, k8s};
use swarmr_state::State;

use crate::error;

pub(crate) struct Backend {
    pub(crate) pod: String,
    pub(crate) port: u16,
}

/// Returns the ready pods in random order, of which there is at least one. `port` is the number or
/// the name of the Service's port.
pub(crate) fn ready(
    state: &State,
    namespace: &str,
    service: &str,
    port: &str,
) -> Result<Vec<Backend>, Status> {
    let get = |kind: Kind| {
        let view = swarmr_kube_view::get(state, kind.resource(), namespace, service);
        view.ok_or_else(|| Status::not_found(kind.resource(), service))
    };
    let view = get(Kind::Service)?;
    let endpoints = get(Kind::Endpoints)?;
    let number = port.parse::<i64>().ok();
    let mut ports = k8s::Service::new(&view).spec().ports();
    let service_port = ports.find(|it| match number {
        Some(number) => it.port() == Some(number),
        None => it.name() == port,
    });
    let service_port = service_port.ok_or_else(|| {
        error::service_unavailable(format!(
            "no service port {port:?} found for service {service:?}"
        ))
    })?;
    let mut backends = Vec::new();
    for subset in k8s::Endpoints::new(&endpoints).subsets() {
        let target = subset.ports().find(|it| it.name() == service_port.name());
        if let Some(port) = target.and_then(|it| k8s::checked(it.port())) {
            let pods = subset.addresses().filter_map(|it| it.target_ref().if_set());
            backends.extend(pods.map(|it| Backend {
                pod: it.name().to_owned(),
                port,
            }));
        }
    }
    if backends.is_empty() {
        return Err(error::service_unavailable(format!(
            "no endpoints available for service {service:?}"
        )));
    }
    backends.shuffle(&mut rand::rng());
    Ok(backends)
}
