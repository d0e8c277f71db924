//! Transfers between nodes on the loopback, with fake engines.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::SystemTime;

use swarmr_net::identity::{Ca, NodeIdentity, NodeKey, Role};
use swarmr_net::quic::{Access, Credentials, Endpoint, PoolOptions, Router};
use swarmr_protocol::{REPLICA, VOLUME};
use swarmr_runtime::LABEL_TASK;
use swarmr_runtime::container::{DesiredContainer, Networking};
use swarmr_runtime::fake::FakeRuntime;
use swarmr_spec::{ClusterId, ClusterSpec, ContainerSpec, TaskId, Timestamp, parse};
use swarmr_state::objects::volume::{
    AssignedVolume, BindCause, BindProgress, Binding, CopyRecord, NamespaceIdentity, Pass,
    TransferStatus,
};
use tokio::time::timeout;

use super::*;
use crate::task::pod::record::{Instance, MemberRecord, PodRecord};
use crate::task::record::TaskRecord;

pub(super) struct Node {
    pub(super) volumes: Arc<Volumes>,
    pub(super) engine: FakeRuntime,
    pub(super) endpoint: Endpoint,
    directory: tempfile::TempDir,
}

pub(super) fn nodes<const COUNT: usize>() -> [Node; COUNT] {
    let cluster = ClusterId::from_bits(7).to_string();
    let now = SystemTime::now();
    let ca = Ca::create(&cluster, now).unwrap();
    std::array::from_fn(|number| {
        let id = NodeId::from_bits(number as u128 + 1);
        let key = NodeKey::generate().unwrap();
        let csr = key.csr().unwrap();
        let day = Duration::from_secs(86_400);
        let chain = ca.issue(&csr, &id.to_string(), Role::Worker, &cluster, day, now);
        let identity = NodeIdentity::from_pem(&chain.unwrap(), key, ca.root_pem()).unwrap();
        let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let endpoint = Endpoint::bind(loopback, Credentials::new(identity).unwrap()).unwrap();
        let engine = FakeRuntime::default();
        let directory = tempfile::tempdir().unwrap();
        let volumes = Arc::new(Volumes::new(
            id,
            RetainedLogs::for_tests(Arc::new(engine.clone()), directory.path()),
            TaskStatusTable::new(id, BTreeMap::new()),
            Arc::new(swarmr_io::clock::SystemClock),
            Some(Pool::new(&endpoint, PoolOptions::default())),
            directory.path().to_owned(),
            CancellationToken::new(),
        ));
        tokio::spawn(volumes.clone().receive_transfers());
        let serving = volumes.clone();
        let serve = move |connection| serving.clone().serve_transfers(connection);
        let serving = volumes.clone();
        let serve_replicas = move |connection| serving.clone().serve_replicas(connection);
        let router = Router::new().route(VOLUME, Access::Node, serve).route(
            REPLICA,
            Access::Node,
            serve_replicas,
        );
        endpoint.serve(router).unwrap();
        Node {
            volumes,
            engine,
            endpoint,
            directory,
        }
    })
}

impl Node {
    pub(super) async fn create(&self, volume: &EngineVolume) -> PathBuf {
        self.engine.create_volume(volume).await.unwrap().mountpoint
    }

    async fn data(&self) -> Option<EngineVolume> {
        self.engine.inspect_volume("data").await.unwrap()
    }

    async fn read(&self) -> String {
        fs::read_to_string(self.data().await.unwrap().mountpoint.join("file")).unwrap()
    }

    /// Starts a standalone container that mounts the volume.
    async fn run_container(&self) -> String {
        let desired = container("intruder");
        let id = self.engine.create(&desired).await.unwrap();
        self.engine.start(&id).await.unwrap();
        id
    }

    /// Waits, as a new session would, for a status of the pass whose text contains `expected`.
    pub(super) async fn reports(&self, pass: Pass, expected: &str) -> TransferStatus {
        let mut reports = self.volumes.reports();
        let mut seen = Vec::new();
        let waiting = async {
            loop {
                let report = reports.next().await;
                if report.pass == pass && format!("{:?}", report.status).contains(expected) {
                    return report.status;
                }
                seen.push(report);
            }
        };
        let found = timeout(Duration::from_secs(60), waiting).await;
        found.unwrap_or_else(|_| panic!("no {expected} among {seen:?}"))
    }
}

/// Returns a container that mounts the volume.
pub(super) fn container(name: &str) -> DesiredContainer {
    DesiredContainer {
        name: name.to_owned(),
        labels: BTreeMap::new(),
        spec: ContainerSpec {
            mounts: vec![parse::mount("src=data,dst=/data").unwrap()],
            ..ContainerSpec::default()
        },
        limits: Default::default(),
        reservations: Default::default(),
        swap: Default::default(),
        host_config: Default::default(),
        log_driver: None,
        networking: Networking::None,
        name_servers: Vec::new(),
        host_ports: Vec::new(),
        devices: Vec::new(),
        device_requests: Vec::new(),
        domain_name: String::new(),
        stdin_once: false,
        completes: false,
        image_tag: None,
        local_networks: Vec::new(),
    }
}

fn transfer(source: &Node, target: &Node, pass: Option<Pass>) -> [AssignedTransfer; 1] {
    [AssignedTransfer {
        volume: "data".to_owned(),
        id: 7,
        source: source.volumes.node,
        source_addr: source.endpoint.local_addr().unwrap().to_string(),
        target: target.volumes.node,
        pass,
        images: Vec::new(),
    }]
}

pub(super) fn assign(source: &Node, target: &Node, pass: Option<Pass>) {
    for node in [target, source] {
        node.volumes.assign(&transfer(source, target, pass));
    }
}

#[tokio::test]
async fn the_final_pass_waits_for_the_sources_containers_and_brings_the_last_changes() {
    let [source, target] = nodes();
    let mut volume = EngineVolume::local("data");
    volume.labels.insert("a".to_owned(), "b".to_owned());
    let file = source.create(&volume).await.join("file");
    fs::write(&file, "first").unwrap();
    assign(&source, &target, Some(Pass::Live));
    target.reports(Pass::Live, "Done").await;
    assert_eq!(target.data().await.unwrap().labels, volume.labels);
    assert_eq!(target.read().await, "first");
    let error = target.volumes.remove("data").await.unwrap_err();
    assert!(error.to_string().contains("is being moved"));

    let container = source.run_container().await;
    assign(&source, &target, None);
    fs::write(&file, "later").unwrap();
    assign(&source, &target, Some(Pass::Final));
    let in_use = "on the source node: the running container intruder";
    target.reports(Pass::Final, in_use).await;
    source
        .engine
        .stop(&container, Duration::ZERO)
        .await
        .unwrap();
    for _session in 0..2 {
        target.reports(Pass::Final, "Done").await;
    }
    assert_eq!(
        [source.read().await, target.read().await],
        ["later", "later"]
    );
}

#[tokio::test]
async fn a_standalone_container_fails_a_move_before_its_tasks_stop() {
    let [source, target] = nodes();
    source.create(&EngineVolume::local("data")).await;
    source.run_container().await;
    assign(&source, &target, Some(Pass::Live));
    let status = target.reports(Pass::Live, "docker stop intruder").await;
    assert!(matches!(status, TransferStatus::Failed(_)), "{status:?}");
}

#[tokio::test]
async fn a_source_serves_only_the_target_and_the_pass_that_its_assignment_names() {
    let [source, target, other] = nodes();
    source.create(&EngineVolume::local("data")).await;
    source
        .volumes
        .assign(&transfer(&source, &target, Some(Pass::Live)));
    for (node, pass) in [(&other, Pass::Live), (&target, Pass::Final)] {
        node.volumes.assign(&transfer(&source, node, Some(pass)));
        node.reports(pass, "has not assigned this transfer").await;
        assert_eq!(node.data().await, None);
    }
}

#[tokio::test]
async fn a_target_does_not_write_under_a_running_container() {
    let [source, target] = nodes();
    for (node, text) in [(&source, "new"), (&target, "old")] {
        let root = node.create(&EngineVolume::local("data")).await;
        fs::write(root.join("file"), text).unwrap();
    }
    let container = target.run_container().await;
    assign(&source, &target, Some(Pass::Live));
    let in_use = "on the target node: the running container intruder";
    target.reports(Pass::Live, in_use).await;
    assert_eq!(target.read().await, "old");
    target
        .engine
        .stop(&container, Duration::ZERO)
        .await
        .unwrap();
    target.reports(Pass::Live, "Done").await;
    assert_eq!(target.read().await, "new");
}

#[tokio::test]
async fn missing_and_unsupported_volumes_fail_the_move() {
    let mut bind = EngineVolume::local("data");
    let mut plugin = EngineVolume::local("data");
    bind.options.insert("o".to_owned(), "bind".to_owned());
    plugin.driver = "rexray".to_owned();
    for (volume, expected) in [
        (None, "does not exist"),
        (Some(bind), "has mount options"),
        (Some(plugin), "uses the driver rexray"),
    ] {
        let [source, target] = nodes();
        if let Some(volume) = volume {
            source.create(&volume).await;
        }
        assign(&source, &target, Some(Pass::Live));
        let status = target.reports(Pass::Live, expected).await;
        assert!(matches!(status, TransferStatus::Failed(_)), "{status:?}");
        assert_eq!(target.data().await, None);
    }
    let hidden = EngineVolume {
        mountpoint: "/nonexistent/data/_data".into(),
        ..EngineVolume::local("data")
    };
    assert!(
        data_directory(&hidden)
            .unwrap_err()
            .to_string()
            .contains("cannot reach")
    );
}

#[tokio::test]
async fn containers_that_a_killed_daemon_left_paused_are_unpaused() {
    let [node] = nodes();
    let container = node.run_container().await;
    let running = node.volumes.running_users("data").await.unwrap();
    let mut pause = node.volumes.pauser.begin().unwrap();
    pause.pause(&running).await.unwrap();
    drop(pause);
    assert_eq!(node.engine.set_paused(&container, true).await, Ok(false));
    let file = node.directory.path().join("paused");
    Pauser::new(Arc::new(node.engine.clone()), file.clone())
        .recover()
        .await;
    assert_eq!(node.engine.set_paused(&container, false).await, Ok(false));
    assert!(!file.exists());
}

#[tokio::test]
async fn volumes_that_bind_a_host_path_are_reported_even_if_anonymous() {
    let engine = FakeRuntime::default();
    let anonymous = "a".repeat(64);
    let mut bound = EngineVolume::local(&anonymous);
    let options = [("type", "none"), ("o", "bind"), ("device", "/etc")];
    bound.options = options
        .map(|(key, value)| (key.into(), value.into()))
        .into();
    for volume in [
        bound,
        EngineVolume::local(&"b".repeat(64)),
        EngineVolume::local("data"),
    ] {
        engine.create_volume(&volume).await.unwrap();
    }
    let reported = described_volumes(&engine).await.unwrap();
    let reported = Vec::from_iter(
        reported
            .iter()
            .map(|it| (&*it.name, it.host_path.as_deref())),
    );
    assert_eq!(reported, [(&*anonymous, Some("/etc")), ("data", None)]);
}

#[tokio::test]
async fn all_containers_of_a_task_use_the_volumes_that_its_sandbox_holds() {
    let [node] = nodes();
    let task = TaskId::from_bits(1);
    let mut sandbox = container("sandbox");
    let mut main = container("main");
    sandbox
        .labels
        .insert(LABEL_TASK.to_owned(), task.to_string());
    main.spec.mounts.clear();
    let mut instances = Vec::new();
    for desired in [sandbox, main] {
        let id = node.engine.create(&desired).await.unwrap();
        node.engine.start(&id).await.unwrap();
        instances.push(Instance::created(id));
    }
    let main = MemberRecord {
        current: instances.pop(),
        ..MemberRecord::default()
    };
    let mut record = TaskRecord::new(Timestamp(0));
    record.pod = Some(Box::new(PodRecord {
        sandbox: instances.pop(),
        members: vec![main],
        ..PodRecord::default()
    }));
    node.volumes.statuses.put(task, &record);
    let users = node.volumes.running_users("data").await.unwrap();
    let users = users.iter().map(|user| (&*user.name, user.task));
    assert!(users.eq([("sandbox", Some(task)), ("main", Some(task))]));
}

/// Gives `node` an assignment in which a user has bound the volume to `bound`.
fn bind(node: &Node, bound: &Node) {
    let volume = AssignedVolume {
        name: "data".to_owned(),
        binding: Some(Binding {
            node: bound.volumes.node,
            hostname: String::new(),
            cause: BindCause::User,
            since: 1,
            progress: BindProgress::Listed,
            recovery: None,
            identity: None,
            promoted_snapshot: None,
            is_confirmed: false,
            created_at: None,
        }),
        is_outdated: node.volumes.node != bound.volumes.node,
        stopping_move: None,
        completed_move: None,
        owner: None,
        namespace: NamespaceIdentity {
            name: "default".to_owned(),
            created_at: None,
        },
    };
    node.volumes
        .assign_copies(Some(ClusterSpec::VOLUME_RETENTION), &[volume]);
}

pub(super) async fn check_mounts(node: &Node) -> Result<(), String> {
    let mounts = container("task").spec.mounts;
    let checked = node.volumes.check_mounts(&mounts).await;
    checked.map_err(|error| error.to_string())
}

#[tokio::test]
async fn a_target_keeps_data_that_no_other_copy_has() {
    let [source, target] = nodes();
    for (node, text) in [(&source, "empty start"), (&target, "years of rows")] {
        let root = node.create(&EngineVolume::local("data")).await;
        fs::write(root.join("file"), text).unwrap();
        bind(node, &source);
    }
    assign(&source, &target, Some(Pass::Live));
    let status = target.reports(Pass::Live, "is not overwritten").await;
    assert!(matches!(status, TransferStatus::Failed(_)), "{status:?}");
    assert_eq!(target.read().await, "years of rows");
}

#[tokio::test]
async fn a_source_does_not_send_a_recreated_volume() {
    let [source, target] = nodes();
    source.create(&EngineVolume::local("data")).await;
    bind(&source, &source);
    let mut known = source.volumes.assigned("data").unwrap();
    known.binding.as_mut().unwrap().identity = Some(7);
    source
        .volumes
        .assign_copies(Some(ClusterSpec::VOLUME_RETENTION), &[known]);
    assign(&source, &target, Some(Pass::Live));
    let status = target.reports(Pass::Live, "has taken its name").await;
    assert!(matches!(status, TransferStatus::Failed(_)), "{status:?}");
    assert_eq!(target.data().await, None);
}

#[tokio::test]
async fn a_source_does_not_send_an_outdated_copy_for_a_restored_manager() {
    let [source, target] = nodes();
    source.create(&EngineVolume::local("data")).await;
    bind(&source, &target);
    let volume = source.data().await.unwrap();
    source.volumes.update_record(&volume).await.unwrap();

    bind(&source, &source);
    let mut restored = source.volumes.assigned("data").unwrap();
    restored.binding.as_mut().unwrap().recovery = Some(7);
    let retention = Some(ClusterSpec::VOLUME_RETENTION);
    source.volumes.assign_copies(retention, &[restored]);
    assign(&source, &target, Some(Pass::Live));
    let status = target.reports(Pass::Live, "may be outdated").await;
    assert!(matches!(status, TransferStatus::Failed(_)), "{status:?}");
}

#[tokio::test]
async fn no_task_starts_on_the_copy_of_an_unfinished_move() {
    let [source, target] = nodes();
    source.create(&EngineVolume::local("data")).await;
    bind(&source, &source);
    bind(&target, &source);
    assign(&source, &target, Some(Pass::Live));
    target.reports(Pass::Live, "Done").await;
    target.volumes.assign(&[]);

    bind(&target, &target);
    let volume = target.data().await.unwrap();
    let record = target.volumes.update_record(&volume).await.unwrap();
    assert_eq!(record.unwrap().state, CopyRecord::Partial);
    let reason = check_mounts(&target).await.unwrap_err();
    assert!(reason.contains("is incomplete"), "{reason}");
}

#[tokio::test]
async fn a_task_waits_while_its_volume_is_missing_or_held() {
    let [node] = nodes();
    bind(&node, &node);
    let reason = check_mounts(&node).await.unwrap_err();
    assert!(reason.contains("has disappeared"), "{reason}");
    node.create(&EngineVolume::local("data")).await;
    let hold = node.volumes.claims.claim("data", Purpose::HoldTasks);
    let reason = check_mounts(&node).await.unwrap_err();
    assert!(reason.contains("backup or restore"), "{reason}");
    drop(hold);
    assert_eq!(check_mounts(&node).await, Ok(()));
}
