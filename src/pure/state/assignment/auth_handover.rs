//! Keeps the authentication service that a release takes from a route until its replacement can serve.

use swarmr_spec::routing::{ForwardAuth, HttpRoute};

use crate::State;
use crate::objects::service::Service;

impl State {
    /// Keeps asking the previous authentication service or port until the new one has a task. A renamed one
    /// is asked for as long as it serves its own routes, on which users sign in.
    pub(super) fn keep_auth_service(&self, service: &Service, routes: &mut [HttpRoute]) {
        let Some(before) = self.before_release(service) else {
            return;
        };
        let is_starting = |auth: &ForwardAuth| {
            self.service_named(&auth.service).is_some_and(|login| {
                self.tasks_of(login.id).all(|task| {
                    !self.is_backend(task) || login.outgoing_spec(task.spec_version).is_some()
                })
            })
        };
        let awaits_pruning = |auth: &ForwardAuth| {
            self.service_named(&auth.service).is_some_and(|login| {
                self.is_incumbent(login)
                    && self.tasks_of(login.id).any(|task| self.is_backend(task))
            })
        };
        for old in before.spec.routes() {
            if let Some(previous) = &old.forward_auth
                && let Some(route) = routes.iter_mut().find(|it| it.address() == old.address())
                && let Some(auth) = &mut route.forward_auth
                && (&auth.service, auth.port) != (&previous.service, previous.port)
                // The proxy removes only the listed headers from a client's request.
                && (auth.headers == previous.headers || self.serves_as_before(service, before))
                && (is_starting(auth) || awaits_pruning(previous))
            {
                auth.clone_from(previous);
            }
        }
    }
}
