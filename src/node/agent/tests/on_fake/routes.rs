//! Tests of the agent with a fake proxy.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use swarmr_agent::{Agent, ProxyDriver, Vault};
use swarmr_proxy::process::Status;
use swarmr_proxy::{Config, Stats};
use swarmr_spec::TaskId;
use swarmr_spec::routing::Routing;
use swarmr_spec::secret::SecretPayload;
use swarmr_state::assignment::{
    AssignedCertificate, AssignedRoute, Assignment, DesiredPhase, RouteBackend,
};
use swarmr_state::objects::task::TaskState;
use tokio::sync::watch;

use super::Node;
use crate::fixture::{WAIT, report_of, wait_for_state};

const KEY: &str = "the route's private key";

/// A proxy that makes progress only when the test says so.
#[derive(Debug, Default)]
struct FakeProxy {
    config: Mutex<(u64, Option<Arc<Config>>)>,
    status: watch::Sender<Status>,
}

#[async_trait]
impl ProxyDriver for FakeProxy {
    fn configure(&self, config: Option<Arc<Config>>) -> u64 {
        let mut known = self.config.lock().unwrap();
        if known.1 != config {
            *known = (known.0 + 1, config);
        }
        known.0
    }

    fn status(&self) -> watch::Receiver<Status> {
        self.status.subscribe()
    }

    async fn stats(&self) -> Option<BTreeMap<String, Stats>> {
        None
    }
}

impl FakeProxy {
    /// Waits for a configuration with this many backends, and returns it with its version.
    async fn with_backends(&self, count: usize) -> (u64, Arc<Config>) {
        WAIT.eventually("the proxy is configured", async || {
            let (version, config) = self.config.lock().unwrap().clone();
            let config = config.filter(|it| it.routes[0].targets[0].backends.len() == count);
            Some((version, config?))
        })
        .await
    }
}

/// Inverts all bits, or leaves them as they are like a node that has no keys yet.
#[derive(Debug)]
struct FakeVault(u8);

impl Vault for FakeVault {
    fn seal(&self, _: &str, bytes: &[u8]) -> io::Result<Vec<u8>> {
        Ok(bytes.iter().map(|byte| byte ^ self.0).collect())
    }

    fn open(&self, name: &str, bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        self.seal(name, &bytes)
    }
}

fn start(node: &Node, vault: FakeVault) -> (Agent, Arc<FakeProxy>) {
    let proxy = Arc::new(FakeProxy::default());
    let mut config = node.fixture.config(node.dir.path());
    config.proxy = Some(proxy.clone());
    config.vault = Some(Arc::new(vault));
    let engine = node.engine.clone();
    let driver = node.driver.clone();
    let agent = Agent::start(config, Arc::new(engine), Arc::new(driver));
    (agent.unwrap(), proxy)
}

/// Builds the next assignment, with a route to the tasks that should run.
fn routed(node: &mut Node) -> Assignment {
    let mut assignment = node.fixture.assignment();
    let running = assignment.tasks.iter();
    let running = running.filter(|task| task.want == DesiredPhase::Running);
    let backends = running.map(|task| RouteBackend {
        task: task.id,
        node: assignment.node,
        address: task.attachments[0].address,
        weight: 1,
        targets: Vec::new(),
    });
    let route = AssignedRoute {
        service: assignment.tasks[0].service,
        service_name: "web".to_owned(),
        route: "shop.test=80,basic-auth=users".parse().unwrap(),
        network: assignment.networks[0].id,
        backends: backends.collect(),
        wakes: false,
        alerts: None,
    };
    assignment.trust.as_of = 100 + assignment.stamp.revision;
    let routing = &mut assignment.routing;
    routing.settings = Some(Routing::default());
    routing.routes = vec![route];
    routing.passwords = vec![("users".to_owned(), SecretPayload::new("ann:hash"))];
    routing.certificates = vec![AssignedCertificate {
        host: "shop.test".to_owned(),
        pem: SecretPayload::new(KEY),
    }];
    assignment
}

fn add_task(node: &mut Node) -> TaskId {
    let service = node.fixture.tasks[0].service;
    let network = node.fixture.networks[0].id;
    node.fixture.task(service, &[network])
}

#[tokio::test(start_paused = true)]
async fn confirmations_and_stops_wait_for_the_proxy_to_drain_but_starts_do_not() {
    let (mut node, old) = Node::with_task("web:1");
    let (agent, proxy) = start(&node, FakeVault(0xff));
    agent.assign(routed(&mut node));
    wait_for_state(&agent, old, TaskState::Running).await;
    node.fixture.want(old, DesiredPhase::Stopped);
    let new = add_task(&mut node);
    let second = routed(&mut node);
    agent.assign(second.clone());
    wait_for_state(&agent, new, TaskState::Running).await;
    // The clock is paused, so everything that can happen within this time does.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    assert!(*agent.applied().borrow() < second.stamp);
    assert_eq!(report_of(&agent, old).unwrap().state, TaskState::Running);
    let (version, _) = proxy.with_backends(1).await;
    proxy.status.send_modify(|status| status.drained = version);
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert_eq!(*agent.applied().borrow(), second.stamp);
    wait_for_state(&agent, old, TaskState::Shutdown).await;
    agent.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_failing_proxy_is_reported_and_does_not_block_the_confirmation() {
    let (mut node, _) = Node::with_task("web:1");
    let (agent, proxy) = start(&node, FakeVault(0xff));
    let problems = vec!["port 80 is in use".to_owned()];
    proxy
        .status
        .send_modify(|it| it.problems = problems.clone());
    let assignment = routed(&mut node);
    agent.assign(assignment.clone());
    tokio::time::sleep(std::time::Duration::from_secs(9)).await;
    assert_eq!(*agent.applied().borrow(), assignment.stamp);
    let status = agent.load().proxy.unwrap();
    assert_eq!((status.index, &status.problems), (0, &problems));
    let faults = || agent.describe().condition.proxy_faults;
    WAIT.eventually("it is a fault", async || {
        (faults() == problems).then_some(())
    })
    .await;
    let (version, _) = proxy.with_backends(1).await;
    proxy
        .status
        .send_modify(|it| (it.configured, it.problems) = (version, Vec::new()));
    WAIT.eventually("it is cleared", async || faults().is_empty().then_some(()))
        .await;
    assert_eq!(agent.load().proxy.unwrap().index, assignment.trust.as_of);
    agent.assign(node.fixture.assignment());
    let is_gone = || agent.load().proxy.is_none() && proxy.config.lock().unwrap().1.is_none();
    WAIT.eventually("the proxy is stopped", async || is_gone().then_some(()))
        .await;
    agent.close().await;
}

#[tokio::test]
async fn saved_routes_are_served_without_a_manager_and_keys_are_saved_only_encrypted() {
    for (mask, certificates, passwords) in [(0xff, 1, "ann:hash"), (0, 0, "")] {
        let (mut node, _) = Node::with_task("web:1");
        let (agent, _) = start(&node, FakeVault(mask));
        agent.assign(routed(&mut node));
        agent.close().await;
        let saved = std::fs::read(node.dir.path().join("agent/assignment")).unwrap();
        assert!(!String::from_utf8_lossy(&saved).contains(KEY));
        let (agent, proxy) = start(&node, FakeVault(mask));
        let (_, config) = proxy.with_backends(1).await;
        assert_eq!(config.certificates.len(), certificates);
        assert_eq!(config.routes[0].passwords.as_deref(), Some(passwords));
        agent.close().await;
    }
}

#[tokio::test]
async fn a_routed_task_runs_once_it_accepts_connections() {
    let (mut node, task) = Node::with_task("web:1");
    node.engine.listen_without_accepting();
    let mut assignment = node.fixture.assignment();
    let spec = Arc::make_mut(&mut assignment.specs[0].spec);
    spec.swarmr.get_or_insert_default().routes = vec!["shop.test=3000".parse().unwrap()];
    let agent = node.start();
    agent.assign(assignment);
    let reason = "waiting for the application to accept connections";
    WAIT.eventually("the task reports what it is waiting for", async || {
        let report = report_of(&agent, task)?;
        (report.state == TaskState::Starting && report.err == reason).then_some(())
    })
    .await;
    node.engine.listen([3000]);
    wait_for_state(&agent, task, TaskState::Running).await;
    agent.close().await;
}

#[tokio::test]
async fn a_task_runs_once_it_listens_on_the_port_of_its_route() {
    let (mut node, task) = Node::with_task("web:1");
    node.engine.listen([80]);
    let mut assignment = node.fixture.assignment();
    let spec = Arc::make_mut(&mut assignment.specs[0].spec);
    spec.swarmr.get_or_insert_default().routes = vec!["shop.test=3000".parse().unwrap()];
    let agent = node.start();
    agent.assign(assignment);
    let reason = "waiting for the application to listen on its route's port 3000";
    WAIT.eventually("the task reports what it is waiting for", async || {
        let report = report_of(&agent, task)?;
        (report.state == TaskState::Starting && report.err == reason).then_some(())
    })
    .await;
    node.engine.listen([3000]);
    wait_for_state(&agent, task, TaskState::Running).await;
    agent.close().await;
}
