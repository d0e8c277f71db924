//! Tests with real nodes in one process, over loopback.

use std::net::SocketAddr;
use std::time::SystemTime;

use super::*;
use crate::gossip::Phase;
use crate::identity::{Ca, NodeIdentity, NodeKey, Role};
use crate::quic::{Access, Credentials, Endpoint, Limits, PoolOptions, Router};

const ALPN: &str = "test-gossip/1";
/// A generous timeout for loaded hosts. Passing tests never wait for it.
const WAIT_LIMIT: std::time::Duration = std::time::Duration::from_secs(60);

struct Node {
    id: NodeId,
    endpoint: Endpoint,
    view: watch::Receiver<Arc<View>>,
    local_facts: watch::Sender<Arc<LocalFacts>>,
    members: watch::Sender<Arc<Members>>,
    tracker: TaskTracker,
    stop: CancellationToken,
    _membership: Arc<Membership>,
}

struct Cluster {
    ca: Ca,
}

fn name(id: u128) -> String {
    format!("n{id}")
}

impl Cluster {
    fn new() -> Self {
        let ca = Ca::create("c1", SystemTime::now()).unwrap();
        Self { ca }
    }

    fn start(&self, id: u128, start: u64, address: SocketAddr) -> Node {
        let key = NodeKey::generate().unwrap();
        let day = std::time::Duration::from_secs(24 * 3_600);
        let csr = key.csr().unwrap();
        let chain = self
            .ca
            .issue(&csr, &name(id), Role::Worker, "c1", day, SystemTime::now())
            .unwrap();
        let identity = NodeIdentity::from_pem(&chain, key, self.ca.root_pem()).unwrap();
        let credentials = Credentials::new(identity).unwrap();
        let endpoint = Endpoint::bind_with(address, credentials, Limits::default()).unwrap();
        let pool = Pool::new(&endpoint, PoolOptions::default());
        let settings = Settings {
            me: NodeId(id),
            start,
            seed: id as u64,
            alpn: ALPN,
            timing: Timing::default(),
        };
        let members = watch::Sender::new(Arc::default());
        let local_facts = watch::Sender::new(Arc::default());
        let tracker = TaskTracker::new();
        let stop = CancellationToken::new();
        let members_receiver = members.subscribe();
        let facts_receiver = local_facts.subscribe();
        let membership = Membership::start(
            settings,
            pool,
            members_receiver,
            facts_receiver,
            &tracker,
            &stop,
        );
        let membership = Arc::new(membership);
        let serving = Arc::downgrade(&membership);
        let handler = move |connection| {
            let serving = serving.upgrade().map(|it| it.serve(connection));
            async move {
                if let Some(serving) = serving {
                    serving.await;
                }
            }
        };
        let router = Router::new().route(ALPN, Access::Node, handler);
        endpoint.serve(router).unwrap();
        Node {
            id: NodeId(id),
            endpoint,
            view: membership.view(),
            local_facts,
            members,
            tracker,
            stop,
            _membership: membership,
        }
    }

    fn start_nodes(&self, count: u128) -> Vec<Node> {
        let any_port = "127.0.0.1:0".parse().unwrap();
        let nodes: Vec<Node> = (1..=count).map(|id| self.start(id, 1, any_port)).collect();
        let members = list(&nodes);
        for node in &nodes {
            node.members.send_replace(Arc::clone(&members));
        }
        nodes
    }
}

fn list(nodes: &[Node]) -> Arc<Members> {
    let member = |node: &Node| Member {
        id: node.id,
        name: name(node.id.0),
        address: Some(node.endpoint.local_addr().unwrap()),
    };
    Arc::new(Members::new(nodes.iter().map(member)))
}

impl Node {
    async fn shutdown(self) -> SocketAddr {
        let address = self.endpoint.local_addr().unwrap();
        self.stop.cancel();
        self.tracker.close();
        tokio::time::timeout(WAIT_LIMIT, self.tracker.wait())
            .await
            .expect("all tasks end");
        self.endpoint.close(WAIT_LIMIT).await;
        address
    }

    async fn wait_for_view(&self, what: &str, mut holds: impl FnMut(&View) -> bool) {
        let mut view = self.view.clone();
        let result = tokio::time::timeout(WAIT_LIMIT, view.wait_for(|view| holds(view))).await;
        assert!(
            result.is_ok(),
            "{:?} did not reach the expected state: {what}",
            self.id
        );
    }
}

#[tokio::test]
async fn task_reports_reach_all_nodes_and_are_withdrawn() {
    let cluster = Cluster::new();
    let nodes = cluster.start_nodes(12);
    let task = TaskId(77);
    let key = (nodes[3].id, task);
    nodes[3]
        .local_facts
        .send_replace(Arc::new(LocalFacts::from([(task, Phase::Draining)])));
    for node in nodes.iter().filter(|node| node.id != key.0) {
        let draining = |view: &View| view.tasks.get(&key) == Some(&Phase::Draining);
        node.wait_for_view("the task drains", draining).await;
    }
    nodes[3].local_facts.send_replace(Arc::default());
    for node in nodes.iter().filter(|node| node.id != key.0) {
        let gone = |view: &View| view.tasks.is_empty();
        node.wait_for_view("the gossip facts are withdrawn", gone)
            .await;
    }
    // Check before the first node stops, because the others would soon suspect it.
    for node in &nodes {
        node.wait_for_view("all members are present", |view| view.absent.is_empty())
            .await;
    }
    for node in nodes {
        node.shutdown().await;
    }
}

#[tokio::test]
async fn stopped_node_is_suspected_declared_dead_and_rejoins() {
    let cluster = Cluster::new();
    let mut nodes = cluster.start_nodes(6);
    let members = list(&nodes);
    let lost = nodes.remove(2);
    let id = lost.id;
    for node in &nodes {
        node.wait_for_view("all members are present", |view| view.absent.is_empty())
            .await;
    }
    let address = lost.shutdown().await;
    let absence = |view: &View| view.absent.get(&id).copied();
    for node in &nodes {
        let mut seen = Vec::new();
        node.wait_for_view("it has ended", |view| {
            seen.extend(absence(view));
            // This host's kernel refuses connections to the node's port, which counts as an answer.
            absence(view) == Some(Absence::Unresponsive)
        })
        .await;
        assert!(!seen.contains(&Absence::Silent), "{seen:?}");
    }
    let restarted = cluster.start(id.0, 2, address);
    restarted.members.send_replace(members);
    for node in &nodes {
        node.wait_for_view("it is back", |view| view.absent.is_empty())
            .await;
    }
    restarted
        .wait_for_view("all members are present", |view| view.absent.is_empty())
        .await;
}
