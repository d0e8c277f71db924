//! Asks the node of a Docker Compose project to hand it over, and watches it do so. The node finishes or
//! undoes the import without this client.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use swarmr_api_types::import::ProjectOnNode;
use swarmr_client::deploy::Plan;
use swarmr_client::{Client, ClientError, api};
use swarmr_compose::import::ProjectPlan;
use swarmr_spec::import::{ImportPhase, ImportProgress, ImportStep};
use swarmr_spec::{NodeId, ServiceSpec};
use tokio::time::{Instant, sleep};

use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::output::{SafeText, familiar_image};
use crate::progress::{PollTimer, RETRY_DELAY, RETRY_TIMEOUT};

/// Deadline for fetching an image, or measuring directories.
const WORK_DEADLINE: Duration = Duration::from_secs(3600);
/// How long the command waits for a node to finish or undo an import.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(900);
/// The most other nodes that get the images ahead of the release.
const MAX_SPARE_NODES: usize = 8;
const UNTOUCHED: &str = "The project is still Docker Compose's, and nothing was stopped.";

/// The node that has a project.
pub(super) struct ProjectNode<'a> {
    pub(super) context: &'a Context,
    pub(super) stack: &'a str,
    pub(super) site: &'a ProjectOnNode,
}

impl ProjectNode<'_> {
    async fn send(
        &self,
        client: &Client,
        node: NodeId,
        step: &ImportStep,
    ) -> Result<Option<ImportProgress>, ClientError> {
        let request = api::stacks::import(self.stack).query(&[("node", &node.to_string())]);
        Ok(client.call(request.json(step)).await?.import)
    }

    /// Outlasts an election, or a restart of a daemon. The node forgets an import that it has undone.
    async fn poll(&self, step: &ImportStep) -> Result<ImportProgress, Failure> {
        let started = Instant::now();
        loop {
            let sent = self.send(&self.context.client, self.site.node_id, step);
            match sent.await {
                Ok(progress) => {
                    return Ok(progress.unwrap_or_else(|| ImportProgress {
                        phase: ImportPhase::Restored,
                        ..ImportProgress::default()
                    }));
                }
                Err(_) if started.elapsed() < RETRY_TIMEOUT => sleep(RETRY_DELAY).await,
                Err(error) => return Err(Failure::from(error).next(self.continues())),
            }
        }
    }

    /// Waits until the project belongs to either the stack or Compose.
    pub(super) async fn settle(&self) -> Result<ImportProgress, Failure> {
        tokio::select! {
            progress = self.poll_until_final() => progress,
            _ = tokio::signal::ctrl_c() => {
                Err(Failure::new(Exit::Interrupted, "interrupted").next(self.continues()))
            }
        }
    }

    async fn poll_until_final(&self) -> Result<ImportProgress, Failure> {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        let mut shown = BTreeSet::new();
        let timer = PollTimer::start();
        loop {
            let progress = self.poll(&ImportStep::Settle).await?;
            if progress.phase.is_final() {
                return Ok(progress);
            }
            if progress.phase == ImportPhase::Restoring && shown.insert(progress.problem.clone()) {
                self.context.say(&match progress.problem.as_str() {
                    "" => "returning the project to Docker Compose".to_owned(),
                    problem => format!("waiting: {problem}"),
                });
            }
            if Instant::now() >= deadline {
                let message = format!("timed out: the import of {} has not ended", self.stack);
                return Err(Failure::new(Exit::TimedOut, message).next(self.continues()));
            }
            timer.tick().await;
        }
    }

    fn continues(&self) -> String {
        format!(
            "Node {} finishes the import if its release has begun and succeeds, and otherwise starts \
             Compose's containers again. \"swarmr import\" waits for that.",
            self.site.node
        )
    }
}

/// An import that is planned.
pub(crate) struct Takeover<'a> {
    node: ProjectNode<'a>,
    /// The other nodes that may get tasks.
    spare_nodes: Vec<NodeId>,
    plan: ProjectPlan,
    has_begun: AtomicBool,
}

impl<'a> Takeover<'a> {
    pub(super) fn new(node: ProjectNode<'a>, all: &[ProjectOnNode], plan: ProjectPlan) -> Self {
        let spare = all
            .iter()
            .filter(|it| it.takes_tasks && it.error.is_none() && it.node_id != node.site.node_id);
        let spare_nodes = spare.map(|it| it.node_id).take(MAX_SPARE_NODES).collect();
        Self {
            node,
            spare_nodes,
            plan,
            has_begun: AtomicBool::new(false),
        }
    }

    pub(crate) const fn node_id(&self) -> NodeId {
        self.node.site.node_id
    }

    /// Returns once the release can be applied. A second call does nothing.
    pub(crate) async fn begin(&self, release: &Plan) -> Result<(), Failure> {
        if self.has_begun.load(Ordering::Relaxed) {
            return Ok(());
        }
        let context = self.node.context;
        let client = context.client.with_deadline(WORK_DEADLINE);
        self.fetch_images(&client, release).await?;
        self.has_begun.store(true, Ordering::Relaxed);
        let step = ImportStep::Begin(self.plan.order.clone());
        if let Err(error) = self.node.send(&client, self.node_id(), &step).await {
            // What an earlier import has left on the node says nothing about this one.
            self.has_begun.store(false, Ordering::Relaxed);
            return Err(Failure::from(error).next(
                "Fix the cause, and import again. If the node has stopped containers, it starts them again.",
            ));
        }
        let mut shown = None;
        let timer = PollTimer::start();
        loop {
            let progress = self.node.poll(&ImportStep::Progress).await?;
            let is_new = shown.replace(progress.phase) != Some(progress.phase);
            match progress.phase {
                ImportPhase::Stopping if is_new => context.say("stopping Compose's containers"),
                ImportPhase::Copying if is_new => context.say("filling the volumes"),
                ImportPhase::Stopping | ImportPhase::Copying => {}
                ImportPhase::Stopped => return self.bind_volumes().await,
                ImportPhase::Restoring | ImportPhase::Restored | ImportPhase::Imported => {
                    let why = match progress.error.as_str() {
                        "" => "its daemon was restarted",
                        error => error,
                    };
                    let node = &self.node.site.node;
                    return Err(Failure::error(format!(
                        "node {node} has given the import up: {why}"
                    )));
                }
            }
            timer.tick().await;
        }
    }

    async fn fetch_images(&self, client: &Client, release: &Plan) -> Result<(), Failure> {
        let mut fetched = BTreeSet::new();
        for spec in release.services() {
            let with_login = release.login(&spec.name).map(|it| client.with_login(it));
            let client = with_login.as_ref().unwrap_or(client);
            for image in spec.images() {
                let step = ImportStep::Fetch(image.to_owned());
                let mut nodes = vec![self.node_id()];
                if !self.stays(spec) {
                    nodes.extend(&self.spare_nodes);
                }
                nodes.retain(|node| fetched.insert((*node, image)));
                let mut requests = Vec::new();
                for node in &nodes {
                    requests.push(self.node.send(client, *node, &step));
                }
                for (node, result) in nodes.iter().zip(join_all(requests).await) {
                    // Other nodes may be of another platform, and a service with constraints may be
                    // meant for them.
                    if *node == self.node_id()
                        && (spec.task_template.constraints().is_empty() || self.stays(spec))
                        && let Err(error) = result
                    {
                        let about = format!("cannot get image {}", familiar_image(image));
                        return Err(Failure::from(error).about(&about).next(UNTOUCHED));
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns whether a service's data keeps it on the project's node.
    fn stays(&self, spec: &ServiceSpec) -> bool {
        let mut volumes = spec.named_volumes();
        spec.directory_node().is_some()
            || volumes.any(|it| self.plan.bound.contains(&it.source) || it.origin().is_some())
    }

    async fn bind_volumes(&self) -> Result<(), Failure> {
        let node = self.node_id().to_string();
        for volume in &self.plan.bound {
            let request = api::volumes::bind(volume).query(&[("node", &node)]);
            self.node.context.client.execute(request).await?;
        }
        Ok(())
    }

    /// Takes the result of the release, and returns that of the import once the node agrees. `command`
    /// deploys the same files again.
    pub(super) async fn finish(
        &self,
        released: Result<(), Failure>,
        command: &str,
    ) -> Result<(), Failure> {
        if !self.has_begun.load(Ordering::Relaxed) {
            return released;
        }
        let node = &self.node;
        if released
            .as_ref()
            .is_err_and(|it| it.exit == Exit::Interrupted)
        {
            // The node would otherwise wait until this client's lease ends.
            let client = node.context.client.with_deadline(Duration::from_secs(5));
            drop(
                node.send(&client, self.node_id(), &ImportStep::Settle)
                    .await,
            );
            return Err(Failure::new(Exit::Interrupted, "interrupted").next(node.continues()));
        }
        let progress = match (node.settle().await, &released) {
            (Ok(progress), _) => progress,
            (Err(unsettled), Ok(())) => return Err(unsettled),
            (Err(mut unsettled), Err(failure)) => {
                unsettled.message =
                    SafeText::join([failure.message.clone(), unsettled.message], "\n");
                return Err(unsettled);
            }
        };
        if progress.phase == ImportPhase::Imported {
            node.context.say(&format!(
                "imported {}: deploy it with \"{command}\" from now on. Compose's containers on {} stay \
                 stopped; \"docker compose down\" without -v removes them",
                node.stack, node.site.node
            ));
            return released;
        }
        if !progress.problem.is_empty() {
            node.context.say(&format!("warning: {}", progress.problem));
        }
        let failure = released
            .err()
            .unwrap_or_else(|| Failure::new(Exit::Conflict, "the stack was removed"));
        Err(failure.next(
            "The project is Docker Compose's again, and what ran before runs on its data. Fix the cause, \
             and import again.",
        ))
    }
}
