//! The store of generations, promotions, and rounds between nodes on the loopback.

use std::fs;
use std::path::Path;

use swarmr_protocol::replica::ReplicatedVolume;
use swarmr_runtime::{EngineVolume, Runtime as _};
use swarmr_spec::{ClusterSpec, Nanos, NodeId};
use swarmr_state::objects::protection::{AssignedReplica, ProtectionReport, SnapshotGroup};
use swarmr_state::objects::volume::{
    BindCause, BindProgress, Binding, CopyRecord, NamespaceIdentity, Pass,
};

use super::pull::reportable_snapshot;
use super::store::{Manifest, checksums_path, obsolete};
use super::*;
use crate::volumes::tests::{Node, assign, check_mounts, nodes};

const GROUP: [&str; 2] = ["data", "logs"];
const IDENTITY: u64 = 7;
const EPOCH: u64 = 10;
/// The log index of the failover.
const FAILOVER: u64 = 20;

fn manifest(snapshot_at: i64) -> Manifest {
    let volume = ReplicatedVolume {
        identity: Some(IDENTITY),
        labels: [("tier".to_owned(), "db".to_owned())].into(),
        ..ReplicatedVolume::default()
    };
    Manifest {
        snapshot_at: Timestamp(snapshot_at),
        epoch: EPOCH,
        oldest_valid_epoch: EPOCH,
        volumes: GROUP.map(|name| (name.to_owned(), volume.clone())).into(),
        sizes: BTreeMap::new(),
        promoted_for: None,
    }
}

/// Adds a generation in which each volume has a file with the snapshot's time.
fn add(store: &Store, manifest: &Manifest, recorded: Option<i64>) {
    let spares = GROUP.map(|name| store.open_spare(name, recorded.map(Timestamp)).unwrap());
    for spare in &spares {
        fs::write(spare.path.join("file"), manifest.snapshot_at.0.to_string()).unwrap();
    }
    store.commit(manifest, &spares).unwrap();
}

fn read(tree: &Path) -> String {
    fs::read_to_string(tree.join("file")).unwrap()
}

/// Returns the content of each generation of the first volume, newest first.
fn stored(store: &Store) -> Vec<String> {
    let generations = store.generations().unwrap();
    let trees = generations.iter().filter_map(|it| it.trees.get("data"));
    trees.map(|tree| read(tree)).collect()
}

fn replication(source: NodeId, target: NodeId) -> AssignedReplication {
    AssignedReplication {
        group: SnapshotGroup {
            volumes: GROUP.map(str::to_owned).into(),
            max_pause: Nanos::from_secs(30),
            commands: BTreeMap::new(),
            ..SnapshotGroup::default()
        },
        epoch: EPOCH,
        oldest_valid_epoch: EPOCH,
        source,
        source_addr: String::new(),
        target,
        every: Nanos::from_secs(3_600),
        sync_request: 0,
        recorded_snapshot: None,
        images: Vec::new(),
        host_paths: [].into(),
    }
}

#[test]
fn a_generation_is_kept_until_the_state_has_recorded_a_newer_one() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::locate(&root.path().join("volumes"));
    add(&store, &manifest(1), None);
    for snapshot_at in 2..=4 {
        add(&store, &manifest(snapshot_at), Some(1));
    }
    assert_eq!(stored(&store), ["4", "3", "1"]);
    let spare = store.open_spare("data", Some(Timestamp(4))).unwrap();
    assert_eq!(stored(&store), ["4"]);
    assert_eq!(read(&spare.path), "3");
    assert_eq!(read(&spare.base.unwrap()), "4");
    assert_eq!(store.garbage().unwrap().len(), 1);
}

#[test]
fn a_generation_is_found_by_its_volumes_when_its_number_is_reused() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::locate(&root.path().join("volumes"));
    let found = |name: &str| store.generations_of(&[name.to_owned()]).unwrap();
    add(&store, &manifest(1), None);
    assert!(found("other").is_empty());
    let spare = store.open_spare("other", None).unwrap();
    store.discard_generation(&found("logs")[0]).unwrap();
    let other = Manifest {
        volumes: [("other".to_owned(), ReplicatedVolume::default())].into(),
        ..manifest(2)
    };
    store.commit(&other, [&spare]).unwrap();
    assert_eq!(found("other")[0].manifest, other);
    assert!(found("logs").is_empty());
}

#[test]
fn an_interrupted_commit_adds_no_generation() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::locate(&root.path().join("volumes"));
    add(&store, &manifest(1), None);
    let spares = GROUP.map(|name| store.open_spare(name, None).unwrap());
    store.discard_spare("logs").unwrap();
    store.open_spare("logs", None).unwrap();
    let error = store.commit(&manifest(2), &spares).unwrap_err();
    assert!(error.to_string().contains("was replaced"), "{error}");
    assert_eq!(stored(&store), ["1"]);
    add(&store, &manifest(3), Some(1));
    assert_eq!(stored(&store), ["3", "1"]);
}

#[test]
fn a_volume_name_cannot_lead_out_of_the_store() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::locate(&root.path().join("volumes"));
    for name in ["", "..", "../data", "/data", "data/"] {
        let error = store.open_spare(name, None).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidInput, "{name}");
    }
}

#[test]
fn a_manifest_of_format_level_4_is_read() {
    let stored = r#"{"snapshot_at": "1970-01-01T00:00:01Z", "epoch": 10, "oldest_valid_epoch": 10, "volumes": {
        "data": {"identity": 7, "namespace": null, "labels": {"tier": "db"}, "options": {}},
        "logs": {"identity": 7, "namespace": null, "labels": {"tier": "db"}, "options": {}}}}"#;
    let read: Manifest = serde_json::from_str(stored).unwrap();
    assert_eq!(read, manifest(1_000_000_000));
}

#[test]
fn a_generation_of_other_data_is_never_recycled() {
    let mut recreated = manifest(2);
    recreated.volumes.get_mut("data").unwrap().identity = Some(8);
    let content_restored = Manifest {
        epoch: EPOCH + 1,
        oldest_valid_epoch: EPOCH + 1,
        ..manifest(2)
    };
    let state_restored = Manifest {
        epoch: EPOCH - 1,
        oldest_valid_epoch: 0,
        ..manifest(2)
    };
    for newer in [recreated, content_restored, state_restored] {
        let root = tempfile::tempdir().unwrap();
        let store = Store::locate(&root.path().join("volumes"));
        add(&store, &manifest(1), None);
        add(&store, &newer, None);
        store.open_spare("data", Some(Timestamp(2))).unwrap();
        assert_eq!(stored(&store), ["2", "1"], "{newer:?}");
        let generations = store.generations().unwrap();
        assert!(!obsolete(&generations, "data", Some(Timestamp(2)))[0].is_continued);
    }
}

#[test]
fn only_a_complete_generation_of_a_valid_epoch_is_reported() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::locate(&root.path().join("volumes"));
    add(&store, &manifest(5), None);
    let generations = store.generations().unwrap();
    let mut assigned = replication(NodeId::from_bits(1), NodeId::from_bits(2));
    for (oldest_valid_epoch, epoch, recorded, expected) in [
        (EPOCH, EPOCH, None, Some(5)),
        (EPOCH, EPOCH + 1, None, Some(5)),
        (EPOCH + 1, EPOCH + 1, None, None),
        (0, EPOCH - 1, None, None),
        (0, EPOCH - 1, Some(3), Some(3)),
        (0, EPOCH - 1, Some(6), None),
    ] {
        assigned.oldest_valid_epoch = oldest_valid_epoch;
        assigned.epoch = epoch;
        assigned.recorded_snapshot = recorded.map(Timestamp);
        let reported = reportable_snapshot(&generations, &assigned);
        assert_eq!(reported, expected.map(Timestamp), "{assigned:?}");
    }
    assigned.epoch = EPOCH;
    assigned.group.volumes.push("new".to_owned());
    assert_eq!(reportable_snapshot(&generations, &assigned), None);
}

fn binding(node: &Node) -> Binding {
    Binding {
        node: node.volumes.node,
        hostname: String::new(),
        cause: BindCause::Task,
        since: EPOCH,
        created_at: None,
        progress: BindProgress::Used,
        recovery: None,
        identity: None,
        promoted_snapshot: None,
        is_confirmed: false,
    }
}

fn failover(node: &Node, snapshot_at: i64) -> Binding {
    Binding {
        cause: BindCause::Failover,
        since: FAILOVER,
        identity: Some(IDENTITY),
        promoted_snapshot: Some(Timestamp(snapshot_at)),
        ..binding(node)
    }
}

impl Node {
    /// Returns the node's store. The fake engine creates its directory with its first volume.
    async fn store(&self) -> Store {
        self.create(&EngineVolume::local("unrelated")).await;
        Store::locate(&self.engine.volumes_directory().await.unwrap())
    }

    fn bind_group(&self, binding: &Binding) {
        self.bind_each([binding, binding]);
    }

    /// Assigns a binding to each volume of `GROUP`.
    fn bind_each(&self, bindings: [&Binding; 2]) {
        let volumes = GROUP.into_iter().zip(bindings);
        let volumes = volumes.map(|(name, binding)| AssignedVolume {
            name: name.to_owned(),
            binding: Some(binding.clone()),
            is_outdated: binding.node != self.volumes.node,
            stopping_move: None,
            completed_move: None,
            owner: None,
            namespace: NamespaceIdentity {
                name: "default".to_owned(),
                created_at: None,
            },
        });
        let retention = Some(ClusterSpec::VOLUME_RETENTION);
        let volumes: Vec<_> = volumes.collect();
        self.volumes.assign_copies(retention, &volumes);
    }

    /// Assigns `binding` and no replica, and runs the promotions and the retention once.
    async fn maintain(&self, binding: &Binding) {
        self.maintain_each([binding, binding]).await;
    }

    async fn maintain_each(&self, bindings: [&Binding; 2]) {
        self.bind_each(bindings);
        self.volumes.assign_replicas(&AssignedProtection::default());
        let desired = self.volumes.replicas.desired().unwrap();
        self.volumes.promote_all(&desired).await;
        self.volumes.retire_replicas(&desired).await.unwrap();
    }

    async fn volume(&self, name: &str) -> Option<EngineVolume> {
        self.engine.inspect_volume(name).await.unwrap()
    }

    async fn assert_promoted(&self, content: &str) {
        assert_eq!(check_mounts(self).await, Ok(()));
        for name in GROUP {
            let volume = self.volume(name).await.unwrap();
            assert_eq!(read(&volume.mountpoint), content, "{name}");
            let record = self.volumes.update_record(&volume).await.unwrap().unwrap();
            assert_eq!(record.state, CopyRecord::Current { bound_at: FAILOVER });
            assert_eq!(record.identity, IDENTITY);
        }
    }

    /// Returns the content of each deleted copy of the first volume, oldest first.
    async fn trash(&self) -> Vec<String> {
        let volumes = self.engine.volumes_directory().await.unwrap();
        let trash = volumes.with_file_name(crate::volumes::trash::DIRECTORY);
        let deleted = self.volumes.deleted_volumes().await.unwrap().retained;
        let deleted = deleted.iter().filter(|it| it.name == "data");
        deleted
            .map(|it| read(&trash.join(&it.id).join("_data")))
            .collect()
    }

    /// Creates a copy of the first volume with this record.
    async fn create_copy(&self, state: CopyRecord, content: &str) {
        let root = self.create(&EngineVolume::local("data")).await;
        fs::write(root.join("file"), content).unwrap();
        let volume = self.volume("data").await.unwrap();
        let written = self.volumes.write_record(&volume, state, Some(IDENTITY));
        written.await.unwrap();
    }
}

#[tokio::test]
async fn a_promotion_takes_the_newest_generation_with_its_labels() {
    let [node] = nodes();
    let store = node.store().await;
    add(&store, &manifest(1), None);
    add(&store, &manifest(2), Some(1));
    let mut binding = failover(&node, 1);
    node.maintain(&binding).await;
    node.assert_promoted("2").await;
    assert_eq!(node.volume("logs").await.unwrap().labels["tier"], "db");

    let root = node.volume("data").await.unwrap().mountpoint;
    fs::write(root.join("file"), "written since").unwrap();
    node.maintain(&binding).await;
    assert_eq!(read(&root), "written since");
    binding.promoted_snapshot = None;
    node.maintain(&binding).await;
    assert_eq!(read(&root), "written since");
    assert!(store.generations().unwrap().is_empty());
    assert_eq!(node.trash().await, [""; 0]);
}

/// Adds a generation of one volume, which has a file with its name.
fn add_alone(store: &Store, name: &str, snapshot_at: i64) {
    let mut manifest = manifest(snapshot_at);
    manifest.volumes.retain(|volume, _| volume == name);
    let spare = store.open_spare(name, None).unwrap();
    fs::write(spare.path.join("file"), name).unwrap();
    store.commit(&manifest, [&spare]).unwrap();
}

#[tokio::test]
async fn one_failover_promotes_each_group_from_its_own_generation() {
    for times in [[1, 2], [2, 1], [1, 1]] {
        let [node] = nodes();
        let store = node.store().await;
        for (name, snapshot_at) in GROUP.into_iter().zip(times) {
            add_alone(&store, name, snapshot_at);
        }
        let bindings = times.map(|snapshot_at| failover(&node, snapshot_at));
        node.maintain_each(bindings.each_ref()).await;
        assert_eq!(check_mounts(&node).await, Ok(()), "{times:?}");
        for name in GROUP {
            let volume = node.volume(name).await.unwrap();
            assert_eq!(read(&volume.mountpoint), name, "{times:?}");
        }
    }
}

#[tokio::test]
async fn a_volume_that_has_left_a_group_is_not_promoted_from_the_groups_older_generation() {
    let [node] = nodes();
    let store = node.store().await;
    add(&store, &manifest(1), None);
    add_alone(&store, "logs", 2);
    let bindings = [1, 2].map(|snapshot_at| failover(&node, snapshot_at));
    node.maintain_each(bindings.each_ref()).await;
    for (name, content) in [("data", "1"), ("logs", "logs")] {
        assert_eq!(read(&node.volume(name).await.unwrap().mountpoint), content);
    }
}

#[tokio::test]
async fn a_promotion_sets_aside_a_copy_with_lost_writes() {
    for (record, kept) in [
        (CopyRecord::Released, &["old"][..]),
        (CopyRecord::Current { bound_at: 3 }, &["old"]),
        (CopyRecord::Moved, &[]),
        (CopyRecord::Partial, &[]),
    ] {
        let [node] = nodes();
        add(&node.store().await, &manifest(1), None);
        node.bind_group(&failover(&node, 1));
        node.create_copy(record, "old").await;
        node.maintain(&failover(&node, 1)).await;
        node.assert_promoted("1").await;
        assert_eq!(node.trash().await, kept, "{record:?}");
    }
}

#[tokio::test]
async fn a_promotion_continues_with_its_generation_after_a_kill_at_any_step() {
    for steps in 0..=4 {
        let [node] = nodes();
        let store = node.store().await;
        add(&store, &manifest(1), None);
        let generation = store.generations().unwrap().remove(0);
        store.mark_promoted(&generation, FAILOVER).unwrap();
        // A round that was under way at the failover has finished since.
        add(&store, &manifest(2), Some(1));
        node.bind_group(&failover(&node, 1));
        if steps >= 1 {
            node.create(&EngineVolume::local("data")).await;
        }
        if let Some(volume) = node.volume("data").await {
            let write = |state| node.volumes.write_record(&volume, state, Some(IDENTITY));
            if steps >= 2 {
                write(CopyRecord::Partial).await.unwrap();
            }
            if steps >= 3 {
                fs::rename(&generation.trees["data"], &volume.mountpoint).unwrap();
            }
            if steps >= 4 {
                let current = CopyRecord::Current { bound_at: FAILOVER };
                write(current).await.unwrap();
            }
        }
        node.maintain(&failover(&node, 1)).await;
        node.assert_promoted("1").await;
    }
}

#[tokio::test]
async fn no_task_starts_on_a_volume_that_cannot_be_promoted() {
    let [too_old, restored, emptied] = nodes();
    add(&too_old.store().await, &manifest(1), None);
    too_old.maintain(&failover(&too_old, 2)).await;

    add(&restored.store().await, &manifest(2), None);
    let binding = Binding {
        recovery: Some(1),
        ..failover(&restored, 1)
    };
    restored.maintain(&binding).await;

    let store = emptied.store().await;
    add(&store, &manifest(1), None);
    let generation = store.generations().unwrap().remove(0);
    store.mark_promoted(&generation, FAILOVER).unwrap();
    store.discard(&generation.trees["data"]).unwrap();
    emptied.create(&EngineVolume::local("data")).await;
    emptied.maintain(&failover(&emptied, 1)).await;

    let refusal = async |node: &Node, expected: &str| {
        let reason = check_mounts(node).await.unwrap_err();
        assert!(reason.contains(expected), "{reason}");
        assert_eq!(node.volume("logs").await, None);
    };
    tokio::join!(
        refusal(&too_old, "does not have the snapshot"),
        refusal(&restored, "state was restored"),
        refusal(&emptied, "during its promotion"),
    );
    assert_eq!(stored(&too_old.store().await), ["1"]);
}

#[tokio::test]
async fn a_promotion_fails_if_its_volume_is_removed_before_the_state_has_recorded_it() {
    let [node] = nodes();
    add(&node.store().await, &manifest(1), None);
    node.bind_group(&failover(&node, 1));
    node.volumes.assign_replicas(&AssignedProtection::default());
    let mut errors = node.volumes.replicas.promotion_errors.subscribe();
    let description = watch::Sender::new(NodeDescription::default());
    tokio::spawn(node.volumes.clone().run_replicas(description));
    errors.changed().await.unwrap();
    node.assert_promoted("1").await;

    node.engine.remove_volume("data").await.unwrap();
    let failed = errors.wait_for(|it| it.contains_key("data"));
    drop(timeout(RETRY_MAX * 2, failed).await.unwrap());
    let reason = check_mounts(&node).await.unwrap_err();
    assert!(reason.contains(UNUSABLE_REPLICA), "{reason}");
    assert!(reason.contains("during its promotion"), "{reason}");
}

#[tokio::test]
async fn a_replica_that_has_lost_data_is_not_promoted() {
    let [node] = nodes();
    let store = node.store().await;
    let size = swarmr_volume::TreeSize {
        entries: 2,
        bytes: 1,
        metadata: None,
    };
    let counted = Manifest {
        sizes: GROUP.map(|name| (name.to_owned(), size)).into(),
        ..manifest(1)
    };
    add(&store, &counted, None);
    let file = store.generations().unwrap()[0].trees["logs"].join("file");
    fs::remove_file(&file).unwrap();
    node.maintain(&failover(&node, 1)).await;
    let reason = check_mounts(&node).await.unwrap_err();
    assert!(reason.contains("logs has lost 1 of its files"), "{reason}");
    assert_eq!(node.volume("data").await, None);

    fs::write(&file, "").unwrap();
    node.maintain(&failover(&node, 1)).await;
    let reason = check_mounts(&node).await.unwrap_err();
    assert!(
        reason.contains("0 of its files and 1 of its bytes"),
        "{reason}"
    );

    fs::write(&file, "1").unwrap();
    node.maintain(&failover(&node, 1)).await;
    node.assert_promoted("1").await;
}

#[tokio::test]
async fn a_replica_that_the_state_does_not_list_goes_to_the_trash() {
    let [source, holder] = nodes();
    let store = holder.store().await;
    add(&store, &manifest(1), None);
    store.open_spare("data", None).unwrap();
    holder.maintain(&binding(&source)).await;
    assert_eq!(holder.trash().await, ["1"]);
    assert!(store.generations().unwrap().is_empty());
    assert!(store.spares().unwrap().is_empty());
}

/// A source with a group of two volumes, and the holder of their replica.
struct Pair {
    source: Node,
    holder: Node,
    replication: AssignedReplication,
    /// The source's first volume.
    data: PathBuf,
}

impl Pair {
    async fn start() -> Self {
        let [source, holder] = nodes();
        holder.store().await;
        for name in GROUP {
            let root = source.create(&EngineVolume::local(name)).await;
            fs::write(root.join("file"), "first").unwrap();
            fs::write(root.join("table"), vec![1; 256 << 10]).unwrap();
        }
        source.bind_group(&binding(&source));
        let retention = Some(ClusterSpec::VOLUME_RETENTION);
        holder.volumes.assign_copies(retention, &[]);
        for node in [&source, &holder] {
            tokio::spawn(
                node.volumes
                    .clone()
                    .run_replicas(watch::Sender::new(NodeDescription::default())),
            );
        }
        Self {
            replication: AssignedReplication {
                source_addr: source.endpoint.local_addr().unwrap().to_string(),
                ..replication(source.volumes.node, holder.volumes.node)
            },
            data: source.volume("data").await.unwrap().mountpoint,
            source,
            holder,
        }
    }

    async fn empty(&self, volume: &str) {
        let root = self.source.volume(volume).await.unwrap().mountpoint;
        for name in ["file", "table"] {
            fs::remove_file(root.join(name)).unwrap();
        }
    }

    fn assign_to(&self, node: &Node) {
        let replicas = GROUP.map(|name| AssignedReplica {
            volume: name.to_owned(),
            recorded_snapshot: self.replication.recorded_snapshot,
        });
        node.volumes.assign_protection(&AssignedProtection {
            replications: vec![self.replication.clone()],
            replicas: replicas.into(),
            ..AssignedProtection::default()
        });
    }

    /// Requests a sync and records its snapshot, as the leader would. Returns the bytes sent, or the
    /// error.
    async fn sync(&mut self) -> Result<u64, String> {
        self.replication.sync_request += 1;
        self.assign_to(&self.source);
        self.assign_to(&self.holder);
        let mut reports = self.holder.volumes.protection_reports();
        loop {
            let attempt = timeout(Duration::from_secs(60), reports.next()).await;
            if let ProtectionReport::Replica {
                snapshot_at,
                error,
                bytes_sent,
                sync_request,
                ..
            } = attempt.unwrap().report
                && sync_request == self.replication.sync_request
            {
                self.replication.recorded_snapshot = snapshot_at;
                return error.map_or(Ok(bytes_sent), Err);
            }
        }
    }
}

#[tokio::test]
async fn only_changed_blocks_travel_and_a_failed_round_keeps_the_replica() {
    use std::os::unix::fs::FileExt as _;
    let mut pair = Pair::start().await;
    assert_eq!(pair.sync().await, Ok(2 * ((256 << 10) + 5)));
    let table = fs::File::options()
        .write(true)
        .open(pair.data.join("table"));
    let table = table.unwrap();
    for block in 0..3 {
        table.write_all_at(b"changed", block << 14).unwrap();
        assert_eq!(pair.sync().await, Ok(8 << 10), "block {block}");
    }
    let expected = fs::read(pair.data.join("table")).unwrap();
    let recorded = pair.replication.recorded_snapshot;

    for name in GROUP {
        pair.empty(name).await;
    }
    let error = pair.sync().await.unwrap_err();
    assert!(error.contains("empty"), "{error}");
    assert_eq!(pair.replication.recorded_snapshot, recorded);
    let tree = pair.holder.volumes.replica_tree("data").await.unwrap();
    assert_eq!(fs::read(tree.join("table")).unwrap(), expected);
}

#[tokio::test]
async fn an_emptied_volume_keeps_its_replica_while_the_others_are_updated() {
    let mut pair = Pair::start().await;
    let holder = pair.holder.volumes.clone();
    let replicated = async |name| read(&holder.replica_tree(name).await.unwrap());
    pair.sync().await.unwrap();
    pair.empty("logs").await;
    for content in ["second", "third", "fourth"] {
        let recorded = pair.replication.recorded_snapshot;
        fs::write(pair.data.join("file"), content).unwrap();
        let error = pair.sync().await.unwrap_err();
        assert!(error.contains("logs is empty"), "{error}");
        assert!(pair.replication.recorded_snapshot > recorded);
        assert_eq!(replicated("data").await, content);
        assert_eq!(replicated("logs").await, "first");
    }

    let logs = pair.source.volume("logs").await.unwrap().mountpoint;
    fs::write(logs.join("file"), "refilled").unwrap();
    pair.sync().await.unwrap();
    assert_eq!(replicated("logs").await, "refilled");
}

#[tokio::test]
async fn a_round_records_the_size_that_a_promotion_checks() {
    let mut pair = Pair::start().await;
    fs::create_dir(pair.data.join("directory")).unwrap();
    fs::hard_link(pair.data.join("file"), pair.data.join("directory/link")).unwrap();
    for content in ["first", "it has grown", "cut", "cut"] {
        fs::write(pair.data.join("file"), content).unwrap();
        pair.sync().await.unwrap();
        let generation = pair.holder.store().await.generations().unwrap().remove(0);
        let size = generation.manifest.sizes["data"];
        assert_eq!(size.entries, 5);
        for tree in [&pair.data, &generation.trees["data"]] {
            assert_eq!(swarmr_volume::tree_size(tree).unwrap(), size);
        }
    }
}

/// Changes a byte of a file as a disk would, without changing its size or time.
fn rot(path: &Path) {
    use std::os::unix::fs::FileExt as _;
    let file = fs::File::options().write(true).open(path).unwrap();
    let modified = file.metadata().unwrap().modified().unwrap();
    file.write_all_at(b"?", 1).unwrap();
    file.set_modified(modified).unwrap();
}

impl Pair {
    async fn newest(&self) -> store::Generation {
        self.holder.store().await.generations().unwrap().remove(0)
    }

    /// Describes the damage in a volume of the newest generation.
    async fn damage(&self, volume: &str) -> Option<String> {
        let generation = self.newest().await;
        let volumes = &self.holder.volumes;
        let found = volumes.find_damage(&generation, volume, Duration::MAX);
        found.await.unwrap().map(|damage| damage.to_string())
    }
}

#[tokio::test]
async fn damaged_content_is_found_and_the_next_rounds_repair_it() {
    let mut pair = Pair::start().await;
    std::os::unix::fs::symlink("file", pair.data.join("link")).unwrap();
    fs::hard_link(pair.data.join("table"), pair.data.join("twin")).unwrap();
    for content in ["first", "second", "third"] {
        fs::write(pair.data.join("file"), content).unwrap();
        pair.sync().await.unwrap();
        assert_eq!(pair.damage("data").await, None);
    }
    // The change must have another time than the round's last one.
    tokio::time::sleep(Duration::from_millis(20)).await;
    rot(&pair.newest().await.trees["data"].join("table"));
    let damage = pair.damage("data").await.unwrap();
    assert!(damage.contains("the content of ./table"), "{damage}");
    for _ in 0..2 {
        pair.sync().await.unwrap();
        assert_eq!(pair.damage("data").await, None);
    }

    pair.empty("logs").await;
    pair.sync().await.unwrap_err();
    let kept = pair.newest().await.trees["logs"].clone();
    rot(&kept.join("file"));
    assert!(pair.damage("logs").await.is_some());
    // A replica of release 0.3.0 has no checksums.
    fs::remove_file(checksums_path(&kept)).unwrap();
    assert_eq!(pair.damage("logs").await, None);
}

#[tokio::test]
async fn a_restarted_holder_promotes_no_damaged_content() {
    let mut pair = Pair::start().await;
    pair.sync().await.unwrap();
    // Another node gets the holder's disk, and none of its memory.
    let [node] = nodes();
    let store = node.store().await;
    let disk = async |node: &Node| {
        let volumes = node.engine.volumes_directory().await.unwrap();
        volumes.with_file_name(DIRECTORY)
    };
    pair.holder.volumes.stop.cancel();
    fs::rename(disk(&pair.holder).await, disk(&node).await).unwrap();
    let generation = store.generations().unwrap().remove(0);
    rot(&generation.trees["logs"].join("file"));
    let binding = Binding {
        identity: None,
        ..failover(&node, 1)
    };
    while node.volumes.replicas.promotion_errors.borrow().is_empty() {
        assert_eq!(node.volume("data").await, None);
        node.maintain(&binding).await;
    }
    let reason = check_mounts(&node).await.unwrap_err();
    assert!(reason.contains(UNUSABLE_REPLICA), "{reason}");
    assert!(reason.contains("the content of ./file"), "{reason}");
}

#[tokio::test]
async fn a_round_that_misses_its_interval_keeps_its_place_in_the_queue() {
    let mut pair = Pair::start().await;
    pair.replication.every = Nanos::from_millis(100);
    let holder = pair.holder.volumes.clone();
    let rounds = &holder.replicas.holder.rounds;
    rounds.forget_permits(rounds.available_permits());
    assert_eq!(pair.sync().await, Err(ReplicaError::Busy.to_string()));

    rounds.add_permits(1);
    let _later_round = rounds.acquire().await.unwrap();
    assert!(holder.replica_tree("data").await.is_some());
}

#[tokio::test]
async fn a_move_to_the_holder_starts_from_its_replica() {
    let mut pair = Pair::start().await;
    fs::write(pair.data.join("index"), "intact").unwrap();
    pair.sync().await.unwrap();
    // A round keeps the access time of an unchanged file, which shows where that came from.
    let marker = std::time::UNIX_EPOCH + Duration::from_secs(4_000_000_000);
    let tree = pair.holder.volumes.replica_tree("data").await.unwrap();
    let table = fs::File::open(tree.join("table")).unwrap();
    let times = fs::FileTimes::new().set_accessed(marker);
    table.set_times(times).unwrap();
    fs::write(pair.data.join("file"), "later").unwrap();
    rot(&tree.join("index"));

    pair.holder.bind_group(&binding(&pair.source));
    assign(&pair.source, &pair.holder, Some(Pass::Live));
    pair.holder.reports(Pass::Live, "Done").await;
    let root = pair.holder.volume("data").await.unwrap().mountpoint;
    let accessed = fs::metadata(root.join("table")).unwrap().accessed();
    assert_eq!(accessed.unwrap(), marker);
    assert_eq!(read(&root), "later");
    assert_eq!(fs::read(root.join("index")).unwrap(), b"intact");
}
