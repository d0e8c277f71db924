//! The order of the updates that move routes and published ports. Only the old tasks of a service offer what it
//! gives up, so it updates after the service that takes it. The same holds for an authentication service that a
//! route stops asking. An order that would close a cycle is dropped, and the release's plan reports a gap.

use std::collections::BTreeSet;

use swarmr_spec::Timestamp;
use swarmr_spec::routing::HttpRoute;

use crate::assignment::offers::{is_same_address, scope};
use crate::objects::release_progress::cannot_overlap;
use crate::objects::service::RolloutState;
use crate::{Service, State};

impl State {
    /// Returns the service that must converge before this one's tasks are replaced.
    pub fn awaited_successor(&self, service: &Service, now: Timestamp) -> Option<&Service> {
        let mut successors = self.handovers(service, now).into_iter().map(|(_, to)| to);
        successors.find(|to| self.can_wait_for(service, to, now))
    }

    /// Returns each address that a rollout gives up, with a service that it needs and that has not converged.
    pub(super) fn handovers(&self, from: &Service, now: Timestamp) -> Vec<(String, &Service)> {
        let Some(stack) = from
            .spec
            .stack()
            .filter(|it| self.stack_history(it).is_some())
        else {
            return Vec::new();
        };
        let active = self.active_release(stack);
        let is_rolling_back = active.is_some_and(|it| it.is_rolling_back());
        let replaces_tasks = from.rollout.as_ref().is_some_and(|it| {
            it.state == RolloutState::Updating || (it.state.is_active() && is_rolling_back)
        });
        let outdated = self.outdated_specs(from);
        if !replaces_tasks || outdated.is_empty() {
            return Vec::new();
        }
        let asks = |route: &HttpRoute| route.auth_service() == Some(from.name());
        let declared = |route: &HttpRoute| self.declared_for(route, |_, it| it.takes_requests());
        let kept = self.route_index.routes_of(from.id);
        let own = outdated
            .values()
            .flat_map(|spec| self.effective_routes(spec));
        let own = own.filter(|old| {
            let mut kept = kept.iter().filter(|it| it.takes_requests());
            old.takes_requests() && !kept.any(|it| is_same_address(it, old))
        });
        let asking = self
            .stack_services(stack)
            .filter_map(|it| self.spec_before_release(it))
            .flat_map(|spec| self.effective_routes(spec))
            .filter(|old| asks(old) && !declared(old).iter().any(|(_, new)| asks(new)));

        let mut given_up: Vec<(String, Vec<&Service>)> = Vec::new();
        for old in own.chain(asking) {
            let takers = declared(&old).into_iter();
            let names = takers.flat_map(|(owner, new)| [Some(owner.name), new.auth_service()]);
            let needed = names.filter_map(|name| self.find_service_named(name?));
            given_up.push((old.address(), needed.collect()));
        }
        for (_, port, takers) in self.given_up_ports(from) {
            given_up.push((format!("{}/{}", port.published_port, port.protocol), takers));
        }
        // A successor that has rolled itself back no longer has the address, and its release is about to fail.
        let failed = active
            .filter(|_| !is_rolling_back && !given_up.is_empty())
            .and_then(|active| {
                self.stack_services(active.stack).find(|it| {
                    it.spec_written > active.progress.index
                        && it.was_rolled_back()
                        && !self.is_optional(it)
                })
            });
        let mut handovers = Vec::new();
        for (address, mut needed) in given_up {
            needed.retain(|to| {
                scope(to) == scope(from)
                    && !self.awaits_pruning(to)
                    && !self.convergence(to, now).is_converged()
            });
            needed.extend(failed.map(|it| &**it));
            handovers.extend(
                needed
                    .into_iter()
                    .filter(|to| to.id != from.id)
                    .map(|to| (address.clone(), to)),
            );
        }
        handovers
    }

    /// Returns whether `to` can converge while the old tasks of `from` stay.
    pub(super) fn can_wait_for(&self, from: &Service, to: &Service, now: Timestamp) -> bool {
        let makes_way = self
            .outdated_specs(from)
            .values()
            .any(|old| cannot_overlap(old, &to.spec))
            && !cannot_overlap(&from.spec, &to.spec);
        if makes_way || from.spec.replicas() == Some(0) {
            return false;
        }
        let mut seen = BTreeSet::new();
        let mut pending = vec![(to, false)];
        while let Some((next, is_below_job)) = pending.pop() {
            // A job waits for the updates of everything below it. A mere start order holds up no update.
            let awaits_all =
                is_below_job || (self.is_job(next) && !self.convergence(next, now).is_converged());
            let is_updating = next
                .rollout
                .as_ref()
                .is_some_and(|it| it.state == RolloutState::Updating);
            let dependencies = next.spec.depends_on().iter().filter_map(|it| {
                Some((
                    self.find_service_named(&it.service)?,
                    awaits_all || (it.on_update && is_updating),
                ))
            });
            let successors = self
                .handovers(next, now)
                .into_iter()
                .map(|(_, it)| (it, true));
            for (other, awaits_update) in dependencies.chain(successors) {
                if other.id == from.id && awaits_update {
                    return false;
                }
                if other.id != from.id && seen.insert((other.id, awaits_all)) {
                    pending.push((other, awaits_all));
                }
            }
        }
        true
    }
}
