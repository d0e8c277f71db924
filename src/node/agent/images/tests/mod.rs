//! Image transfer tests, with nodes on the loopback interface and engines that only store images.

mod backups;
mod engine;
mod sources;
mod stores;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::Ordering;
use std::time::SystemTime;

use bytes::Bytes;
use futures::future::join_all;
use swarmr_net::identity::{Ca, NodeIdentity, NodeKey, Role as Certified};
use swarmr_net::quic::{Access, Credentials, Endpoint, PoolOptions, Router, serve_calls};
use swarmr_protocol::IMAGE;
use swarmr_protocol::image::{Found, ImageRequest, ImageResponse, LayerOffer};
use swarmr_runtime::fake::FakeRuntime;
use swarmr_spec::{ClusterId, NodeId, Role};
use swarmr_state::assignment::{AssignedRouting, ManagerAddr, Stamp};
use swarmr_state::encoding::codec;
use swarmr_state::objects::certificate::AssignedTrust;
use swarmr_state::objects::level::ClusterVersion;
use swarmr_state::objects::members::{ClusterMember, ClusterMembers};

use self::engine::{Engine, TestImage};
use super::hashing_writer::digest_of;
use super::*;

const NAME: &str = "missing:1";

struct Node {
    engine: Arc<Engine>,
    images: Arc<Images>,
    endpoint: Endpoint,
    folder: tempfile::TempDir,
}

impl Node {
    async fn obtain(&self) -> Result<Option<String>, RuntimeError> {
        self.obtain_image(NAME).await.map(|obtained| obtained.name)
    }

    /// The registry has every image whose name does not contain `missing`.
    async fn obtain_image(&self, reference: &str) -> Result<ObtainedImage, RuntimeError> {
        self.obtain_with_policy(reference, None).await
    }

    async fn obtain_with_policy(
        &self,
        reference: &str,
        policy: Option<swarmr_spec::extension::PullPolicy>,
    ) -> Result<ObtainedImage, RuntimeError> {
        let desired = DesiredImage {
            service: ServiceId::from_bits(1),
            reference: reference.to_owned(),
            login: None,
            policy,
        };
        let progress = watch::Sender::new(String::new());
        let runtime = FakeRuntime::default();
        self.images.obtain(&runtime, &desired, &progress).await
    }

    /// Returns the number of nodes that have downloaded a layer from this one.
    fn served(&self, layer: Digest) -> u32 {
        let layer = self.images.cache.get(layer);
        layer.map_or(0, |layer| layer.offer(NodeId::from_bits(0)).served)
    }
}

/// Creates the nodes of one cluster. The first is its manager.
fn nodes(count: u128) -> Vec<Node> {
    let cluster = ClusterId::from_bits(7);
    let ca = Ca::create(&cluster.to_string(), SystemTime::now()).unwrap();
    let endpoints: Vec<(NodeId, Endpoint)> = (1..=count)
        .map(|number| {
            let id = NodeId::from_bits(number);
            let key = NodeKey::generate().unwrap();
            let csr = key.csr().unwrap();
            let name = id.to_string();
            let day = Duration::from_secs(86_400);
            let now = SystemTime::now();
            let role = Certified::Worker;
            let chain = ca
                .issue(&csr, &name, role, &cluster.to_string(), day, now)
                .unwrap();
            let identity = NodeIdentity::from_pem(&chain, key, ca.root_pem()).unwrap();
            let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
            (
                id,
                Endpoint::bind(loopback, Credentials::new(identity).unwrap()).unwrap(),
            )
        })
        .collect();
    let members: Vec<ClusterMember> = endpoints
        .iter()
        .map(|(node, endpoint)| ClusterMember {
            node: *node,
            addr: endpoint.local_addr().ok(),
        })
        .collect();
    let nodes = endpoints.into_iter();
    nodes
        .map(|(id, endpoint)| node(cluster, id, endpoint, &members))
        .collect()
}

fn node(cluster: ClusterId, id: NodeId, endpoint: Endpoint, members: &[ClusterMember]) -> Node {
    let pool = Pool::new(&endpoint, PoolOptions::default());
    for member in members {
        pool.set_address(&member.node.to_string(), member.addr.unwrap());
    }
    let assignment = Assignment {
        default_log_driver: None,
        named_files: Vec::new(),
        selectors: Vec::new(),
        policies: Vec::new(),
        has_policies: false,
        has_namespaces: false,
        manager_ports: Default::default(),
        node_addresses6: Vec::new(),
        stamp: Stamp::default(),
        cluster,
        node: id,
        role: Role::Worker,
        managers: vec![ManagerAddr {
            node: members[0].node,
            addr: String::new(),
        }],
        specs: Vec::new(),
        files: Vec::new(),
        logins: Vec::new(),
        tasks: Vec::new(),
        networks: Vec::new(),
        published: Vec::new(),
        data_path_port: 4789,
        data_path_addr: Ipv4Addr::LOCALHOST,
        hostname: String::new(),
        tunnel: None,
        members: ClusterMembers(members.to_vec()),
        trust: AssignedTrust::default(),
        level: ClusterVersion::default(),
        host_access: false,
        volume_transfers: Vec::new(),
        volumes: Vec::new(),
        volume_retention: None,
        protection: Default::default(),
        node_addresses: Vec::new(),
        local_networks: Vec::new(),
        attachments: None,
        routing: AssignedRouting::default(),
        kubernetes_api: Vec::new(),
        former_networks: Vec::new(),
    };
    let engine = Arc::new(Engine::default());
    let sharing = ImageSharing {
        engine: engine.clone(),
        pool,
    };
    let folder = tempfile::tempdir().unwrap();
    let assignments = watch::Sender::new(Some(Arc::new(assignment)));
    let images = Images::new(
        format!("h{id}"),
        folder.path(),
        Timestamp(0),
        sharing,
        assignments.subscribe(),
    );
    let images = Arc::new(images);
    let serving = images.clone();
    let router = Router::new().route(IMAGE, Access::Node, move |connection| {
        serving.clone().serve(connection)
    });
    endpoint.serve(router).unwrap();
    Node {
        engine,
        images,
        endpoint,
        folder,
    }
}

#[tokio::test]
async fn only_a_new_copy_of_a_missing_image_ends_the_wait_for_it() {
    let nodes = nodes(3);
    let image = TestImage::new(&[layer(1, 100)]);
    nodes[1].engine.add(image.clone(), NAME);
    nodes[0]
        .engine
        .add(TestImage::new(&[layer(2, 100)]), "init:1");
    let references = ["init:1", NAME];
    let polls = Duration::from_millis(1_500);
    // First another node gets it, then this one.
    for loader in [2, 0] {
        let mut arrival = Box::pin(nodes[0].images.arrival(&references));
        nodes[loader].engine.add(TestImage::new(&[]), "unrelated:1");
        assert!(tokio::time::timeout(polls, &mut arrival).await.is_err());
        nodes[loader].engine.add(image.clone(), NAME);
        let arrived = tokio::time::timeout(Duration::from_secs(60), arrival).await;
        assert!(arrived.is_ok(), "loaded on node {loader}");
    }
}

/// Generates a layer whose content differs from chunk to chunk.
fn layer(seed: u8, bytes: usize) -> Bytes {
    let byte = |at: usize| seed ^ u8::try_from((at / 1000) % 251).unwrap();
    (0..bytes).map(byte).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_gets_each_layer_once_and_not_all_from_the_first() {
    let nodes = nodes(5);
    let base = layer(1, 5_300_000);
    let app = layer(2, 70_000);
    let image = TestImage::new(&[base.clone(), app.clone(), app.clone()]);
    nodes[0].engine.add(image.clone(), NAME);
    // This node already has the base layer, under another name.
    nodes[4]
        .engine
        .add(TestImage::new(std::slice::from_ref(&base)), "base:1");
    let obtained = join_all(nodes[1..].iter().map(Node::obtain)).await;
    for (node, obtained) in nodes[1..].iter().zip(obtained) {
        assert_eq!(obtained, Ok(Some(NAME.to_owned())));
        let found = node.engine.find(NAME).await.unwrap().unwrap();
        assert_eq!(found.id, image.id(), "it has its name there too");
        assert_eq!(
            node.engine.find("evil:1").await,
            Ok(None),
            "names are not taken over"
        );
    }
    assert_eq!(nodes[0].engine.saved.load(Ordering::SeqCst), 1);
    let served = |layer: &Bytes| -> Vec<u32> {
        let digest = digest_of(layer);
        nodes.iter().map(|node| node.served(digest)).collect()
    };
    assert_eq!(served(&app).iter().sum::<u32>(), 4, "{:?}", served(&app));
    assert_eq!(served(&base).iter().sum::<u32>(), 3, "{:?}", served(&base));
    assert!(
        served(&base)[0] < 3,
        "all layers came from the first node: {:?}",
        served(&base)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_image_fails_with_advice() {
    let nodes = nodes(2);
    let error = nodes[1].obtain().await.unwrap_err().to_string();
    assert!(
        error.contains("not found; no other node has the image"),
        "{error}"
    );
    assert!(error.contains("swarmr image load"), "{error}");
}

/// Responds as a malicious node that claims to have everything and sends wrong data.
async fn malicious_response(request: ImageRequest, image: &TestImage) -> ImageResponse {
    match request {
        ImageRequest::Find { .. } => ImageResponse::Found(Box::new(Found {
            image: image.id(),
            hostname: "liar".to_owned(),
            details: None,
        })),
        ImageRequest::Describe { .. } => ImageResponse::Described(Box::new(ImageContents {
            config: Bytes::from_static(b"{\"rootfs\":{\"diff_ids\":[]}}"),
            layers: vec![ImageLayer {
                digest: image.digests()[0],
                bytes: 7,
            }],
            manifests: Vec::new(),
        })),
        ImageRequest::Offer { .. } => ImageResponse::Offered(LayerOffer {
            bytes: 0,
            is_whole: true,
            is_busy: false,
            served: 0,
        }),
        ImageRequest::Piece { .. } => {
            ImageResponse::Piece(image.layers[0].iter().map(|byte| !byte).collect())
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_content_from_a_node_is_rejected() {
    let nodes = nodes(3);
    let image = TestImage::new(&[layer(3, 100_000)]);
    nodes[1].engine.add(image.clone(), NAME);
    let malicious_image = image.clone();
    let router = Router::new().route(IMAGE, Access::Node, move |connection| {
        let image = malicious_image.clone();
        async move {
            let answer = move |_, request: Bytes| {
                let image = image.clone();
                async move {
                    let answer = malicious_response(codec::decode(&request).unwrap(), &image).await;
                    Bytes::from(codec::encode(&answer).unwrap())
                }
            };
            serve_calls(connection, 8, 1 << 20, answer).await;
        }
    });
    nodes[0].endpoint.serve(router).unwrap();
    assert_eq!(nodes[2].obtain().await, Ok(Some(NAME.to_owned())));
    let found = nodes[2].engine.find(NAME).await.unwrap().unwrap();
    assert_eq!(found.id, image.id());
    assert_eq!(nodes[1].served(image.digests()[0]), 1);
}
