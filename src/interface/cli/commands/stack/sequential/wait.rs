//! Waits until a stack's release is live.

use std::collections::{BTreeMap, BTreeSet};

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarmr_client::deploy::DeployedService;

use swarmr_spec::extension::dependency::Condition;
use swarmr_spec::policy::RestartCondition;
use swarmr_spec::{Nanos, ServiceSpec};

use crate::commands::stack::log_tail::failed_task_log;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::progress::{self, Operation, ProgressFlags};

pub(super) struct Waiter<'a> {
    context: &'a Context,
    stack: String,
    flags: ProgressFlags,
    quiet: bool,
    /// The jobs, and the services whose completion others wait for.
    run_once: BTreeSet<String>,
    /// The services that wait for each service.
    dependants: BTreeMap<String, Vec<String>>,
}

impl<'a> Waiter<'a> {
    pub(super) fn new(
        context: &'a Context,
        stack: &str,
        services: &[ServiceSpec],
        timeout: Option<Nanos>,
        quiet: bool,
    ) -> Self {
        let mut awaited = BTreeSet::new();
        let mut dependants: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for spec in services {
            for dependency in spec.swarmr.iter().flat_map(|it| &it.depends_on) {
                dependants
                    .entry(dependency.service.clone())
                    .or_default()
                    .push(spec.name.clone());
                if dependency.condition == Condition::Completed {
                    awaited.insert(&dependency.service);
                }
            }
        }
        let run_once = services.iter().filter(|spec| {
            let policy = spec.task_template.restart_policy.as_ref();
            let can_complete = policy.is_some_and(|it| it.condition() != RestartCondition::Any);
            spec.mode.is_job() || (can_complete && awaited.contains(&spec.name))
        });
        Self {
            context,
            stack: stack.to_owned(),
            flags: ProgressFlags::silent(timeout),
            quiet,
            run_once: run_once.map(|spec| spec.name.clone()).collect(),
            dependants,
        }
    }

    /// Like [`Self::wait`], and then has the daemon store the outcome of the release, if there is one.
    pub(super) async fn wait_for_release(
        &self,
        services: Vec<DeployedService>,
        release: Option<u64>,
    ) -> Result<(), Failure> {
        let result = self.wait(services).await;
        let is_interrupted = result
            .as_ref()
            .is_err_and(|it| it.exit == Exit::Interrupted);
        if let Some(number) = release.filter(|_| !is_interrupted) {
            let client = &self.context.client;
            // Without it, the daemon goes on deriving the status from the tasks.
            let _ = client
                .finish_release(&self.stack, number, result.is_ok())
                .await;
        }
        result
    }

    /// Waits for all services concurrently, and reports each one as it converges. Does not wait for those
    /// that are behind a failed migration, because they would never start.
    pub(super) async fn wait(&self, mut services: Vec<DeployedService>) -> Result<(), Failure> {
        services.retain(|service| !service.is_converged);
        let mut pending: BTreeSet<&str> = services.iter().map(|it| it.name.as_str()).collect();
        let mut waits: FuturesUnordered<_> = services
            .iter()
            .map(|service| async move { (service, self.wait_for(service).await) })
            .collect();
        let mut done = 0;
        let mut failures = Vec::new();
        while !pending.is_empty()
            && let Some((service, outcome)) = waits.next().await
        {
            let name = service.name.as_str();
            pending.remove(name);
            match outcome {
                Ok(()) if self.quiet => {}
                Ok(()) => {
                    done += 1;
                    self.context.say(&format!(
                        "service {name} converged ({done} of {})",
                        services.len()
                    ));
                }
                Err(failure) if failure.exit == Exit::Interrupted => {
                    let stack = &self.stack;
                    return Err(failure.next(format!(
                        "Use \"swarmr stack ps {stack}\" to check its progress."
                    )));
                }
                Err(mut failure) => {
                    if self.run_once.contains(name) {
                        self.forget_dependants(name, &mut pending);
                        let log = failed_task_log(self.context, &service.id).await;
                        if let Some(log) = log {
                            failure.message.push(&log);
                        }
                    }
                    failures.push(failure.about(name));
                }
            }
        }
        Failure::join(failures)
    }

    async fn wait_for(&self, service: &DeployedService) -> Result<(), Failure> {
        let mut operation = service
            .before
            .clone()
            .map_or_else(Operation::create, Operation::update);
        if self.run_once.contains(&service.name) {
            operation = operation.awaiting_completion();
        }
        progress::wait(self.context, &service.id, operation, &self.flags).await
    }

    fn forget_dependants(&self, name: &str, pending: &mut BTreeSet<&str>) {
        for dependant in self.dependants.get(name).into_iter().flatten() {
            if pending.remove(dependant.as_str()) {
                self.forget_dependants(dependant, pending);
            }
        }
    }
}
