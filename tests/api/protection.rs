//! Backup destinations, the policies of volumes, and failovers. No test here runs restic.

use hyper::Request;
use serde_json::{Value, json};
use swarmr_control::daemon::Control as _;
use swarmr_protocol::status::Consensus;
use swarmr_spec::protection::DestinationSpec;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Nanos, NodeId, Timestamp};
use swarmr_state::Op;
use swarmr_state::objects::level::Release;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::protection::{
    BackupOutcome, PlannedProtection, ProtectionChange, ProtectionReport,
};
use swarmr_state::objects::volume::{NodeVolume, VolumeAction};

use super::harness::{Server, TestResponse, encoded};

const SOURCE: NodeId = NodeId::from_bits(77);
const HOLDER: NodeId = NodeId::from_bits(78);
const VOLUME: &str = "/swarmr/v1/volumes/data";
const DESTINATIONS: &str = "/swarmr/v1/backup-destinations";
const PASSWORD: &str = "hunter2";
/// A directory that cannot exist, so that nothing is written if restic does run.
const LOCATION: &str = "/dev/null/backups";

/// A manager with the destination `offsite`, the volume `data` on `eco2`, and the worker `eco3`.
pub(crate) struct Protected {
    pub(crate) server: Server,
}

impl Protected {
    pub(crate) fn start() -> Self {
        let server = Server::manager();
        let control = &server.control;
        // A leader would back the state up.
        control.set_consensus(Consensus::default());
        control.raise_level();
        for (node, hostname) in [(SOURCE, "eco2"), (HOLDER, "eco3")] {
            control.add_worker(node, hostname);
            control.describe(node, |it| it.release = Some(Release::of_this_program()));
        }
        let volume = NodeVolume {
            name: "data".to_owned(),
            driver: "local".to_owned(),
            ..NodeVolume::default()
        };
        control.describe(SOURCE, |it| it.volumes = Some(vec![volume]));
        control.apply(Op::ChangeVolume {
            name: "data".to_owned(),
            action: VolumeAction::Bind { node: SOURCE },
        });
        let cluster = Self { server };
        cluster.apply(ProtectionChange::CreateDestination {
            name: "offsite".to_owned(),
            spec: DestinationSpec::new(LOCATION.parse().unwrap(), SecretPayload::new(PASSWORD)),
        });
        cluster
    }

    fn apply(&self, change: ProtectionChange) {
        let op = Op::ChangeProtection(Box::new(change));
        self.server.control.apply(op);
    }

    pub(crate) async fn update(&self, settings: Value) -> TestResponse {
        let path = format!("{VOLUME}/update");
        self.server.post(&path, &settings).await
    }

    async fn post(&self, action: &str) -> TestResponse {
        let path = format!("{VOLUME}/{action}");
        self.server.http_request("POST", &path, "").await
    }

    async fn volume(&self) -> Value {
        self.server.get(VOLUME).await.expect(200).json()
    }

    fn ago(&self, seconds: i64) -> Timestamp {
        Timestamp(self.server.control.now().0 - Nanos::from_secs(seconds).0)
    }

    /// Reports a round of replication to `eco3`, and returns the time of its snapshot.
    pub(crate) fn replicate(&self, age_seconds: i64, error: Option<&str>) -> Timestamp {
        let state = self.server.control.state();
        let protection = state.protection("data").unwrap();
        let snapshot_at = self.ago(age_seconds);
        let place = PlannedProtection::SetReplicas {
            volume: "data".to_owned(),
            epoch: protection.epoch,
            nodes: [HOLDER].into(),
            retiring: [].into(),
        };
        if protection.replicas.is_empty() {
            self.apply(ProtectionChange::Plan(vec![place]));
        }
        self.apply(ProtectionChange::Report {
            node: HOLDER,
            report: ProtectionReport::Replica {
                volumes: vec!["data".to_owned()],
                epoch: protection.epoch,
                sync_request: protection.sync_request,
                snapshot_at: Some(snapshot_at),
                error: error.map(str::to_owned),
                bytes_sent: 3 << 20,
                pause: Nanos(40_000_000),
                is_holder_at_fault: false,
                missing_images: None,
            },
        });
        snapshot_at
    }

    /// Requests a backup and reports its outcome. Returns the ID of the request.
    pub(crate) async fn back_up(&self, age_seconds: i64, error: Option<&str>) -> u64 {
        let requested = self.post("backups").await.expect(200).json();
        let run = requested["ID"].as_u64().unwrap();
        let outcome = match error {
            Some(error) => BackupOutcome::Failed {
                error: error.to_owned(),
            },
            None => BackupOutcome::Succeeded {
                snapshot_at: self.ago(age_seconds),
                verified: false,
                warning: None,
            },
        };
        let volume = "data".to_owned();
        self.apply(ProtectionChange::Report {
            node: SOURCE,
            report: ProtectionReport::Backup {
                volume,
                run,
                outcome,
            },
        });
        run
    }
}

#[tokio::test]
async fn an_update_changes_only_the_settings_that_it_names() {
    let cluster = Protected::start();
    assert_eq!(cluster.volume().await.get("Replication"), None);
    let replicate = json!({"Replicate": "every=30s,copies=2"});
    cluster.update(replicate).await.expect(200);
    let backup = json!({"backup": "to=offsite"});
    cluster.update(backup).await.expect(200);
    let volume = cluster.volume().await;
    assert_eq!(volume["Replication"]["Policy"], "every=30s,copies=2");
    assert_eq!(volume["Backups"]["Destination"], "offsite");
    let listed = cluster.server.get("/swarmr/v1/volumes").await.json();
    assert_eq!(listed["Volumes"], json!([volume]));

    for (settings, reason) in [
        (json!({}), "changes nothing"),
        (json!({"Replicas": "off"}), "Replicas"),
        (json!({"Replicate": "every=1s"}), "expected 10s"),
        (json!({"Backup": "to=nowhere"}), "nowhere"),
    ] {
        let refused = cluster.update(settings).await;
        assert!(refused.status.is_client_error(), "{refused:?}");
        assert!(refused.message().contains(reason), "{refused:?}");
    }
    let reset = json!({"Replicate": "default"});
    cluster.update(reset).await.expect(200);
    let after = cluster.volume().await;
    assert_eq!(after.get("Replication"), None);
    assert_eq!(after["Backups"], volume["Backups"]);
}

#[tokio::test]
async fn requests_return_the_ids_that_their_outcomes_name() {
    let cluster = Protected::start();
    cluster.post("sync").await.expect(409);
    cluster.post("backups").await.expect(409);
    let settings = json!({"Replicate": "every=1m", "Backup": "to=offsite"});
    cluster.update(settings).await.expect(200);

    let succeeded = cluster.back_up(60, None).await;
    let failed = cluster.back_up(0, Some("the bucket is gone")).await;
    let state = cluster.volume().await["Backups"]["State"].take();
    assert_eq!(state["CompletedRun"], succeeded);
    assert_eq!(state["FailedRun"], failed);
    assert_eq!(state["Error"], "the bucket is gone");

    cluster.replicate(60, None);
    let sync = || {
        let request = Request::post(format!("{VOLUME}/sync")).header("idempotency-key", "sync-1");
        cluster.server.http_request_with(request, "")
    };
    let requested = sync().await.expect(200).json();
    assert_eq!(sync().await.expect(200).json(), requested);
    let snapshot_at = cluster.replicate(0, None);
    let replica = cluster.volume().await["Replication"]["Replicas"][0].take();
    assert_eq!(replica["Node"], "eco3");
    assert_eq!(replica["CompletedSync"], requested["ID"]);
    assert_eq!(replica["SnapshotAt"], snapshot_at.to_string());
}

#[tokio::test]
async fn a_failover_states_its_loss_and_never_loses_more() {
    let cluster = Protected::start();
    let replicate = json!({"Replicate": "every=1m"});
    cluster.update(replicate).await.expect(200);
    let snapshot_at = cluster.replicate(90, None);
    let path = format!("{VOLUME}/failover");
    let refused = cluster.server.get(&path).await.expect(409).message();
    assert!(refused.contains("volume move"), "{refused}");

    cluster.server.control.node_state(SOURCE, NodeState::Down);
    let plan = cluster.server.get(&path).await.expect(200).json();
    assert_eq!(plan["Volumes"], json!(["data"]));
    assert_eq!([&plan["From"], &plan["To"]], ["eco2", "eco3"]);
    assert_eq!(plan["SnapshotAt"], snapshot_at.to_string());
    let lost_seconds = plan["Lost"].as_i64().unwrap() / 1_000_000_000;
    assert!((90..150).contains(&lost_seconds), "{plan}");
    cluster.post("failover?not-before=1m").await.expect(409);
    assert_eq!(cluster.volume().await["Node"], "eco2");

    let fail_over = || {
        let request = Request::post(format!("{path}?not-before={snapshot_at}"));
        let request = request.header("idempotency-key", "failover-1");
        cluster.server.http_request_with(request, "")
    };
    let applied = fail_over().await.expect(200).json();
    assert_eq!(applied["SnapshotAt"], plan["SnapshotAt"]);
    assert_eq!(fail_over().await.expect(200).json(), applied);
    let volume = cluster.volume().await;
    assert_eq!(volume["Node"], "eco3");
    assert_eq!(volume["LastFailover"]["From"], "eco2");
    assert_eq!(volume["LastFailover"]["Pending"], true);

    let filters = encoded(r#"{"type":["volume"],"scope":["swarm"]}"#);
    let until = cluster.ago(-1);
    let events = format!("/events?since=1&until={until}&filters={filters}");
    let event = cluster.server.get(&events).await.expect(200).json();
    assert_eq!(event["Action"], "failover");
    let attributes = json!({"name": "data", "node.old": "eco2", "node.new": "eco3",
        "snapshot": snapshot_at.to_string(), "automatic": "false"});
    assert_eq!(event["Actor"]["Attributes"], attributes);
}

#[tokio::test]
async fn a_failover_is_refused_if_the_tasks_could_not_run_there() {
    let cluster = Protected::start();
    let control = &cluster.server.control;
    let mount = json!({"Type": "volume", "Source": "data", "Target": "/data"});
    let service = json!({"Name": "db", "TaskTemplate": {
        "ContainerSpec": {"Image": "db:1", "Mounts": [mount]},
        "Placement": {"Platforms": [{"Architecture": "x86_64", "OS": "linux"}]},
    }});
    let created = cluster.server.post("/services/create", &service).await;
    created.expect(201);
    let replicate = json!({"Replicate": "every=1m"});
    cluster.update(replicate).await.expect(200);
    cluster.replicate(10, None);
    control.node_state(SOURCE, NodeState::Down);
    let path = format!("{VOLUME}/failover");
    let plan = cluster.server.get(&path).await.expect(200).json();
    assert_eq!(plan["Services"], json!(["db"]));

    control.describe(HOLDER, |it| it.architecture = "aarch64".to_owned());
    let refused = cluster.post("failover").await.expect(409).message();
    assert!(
        refused.contains("db") && refused.contains("eco3"),
        "{refused}"
    );
    assert_eq!(cluster.volume().await["Node"], "eco2");
}

#[tokio::test]
async fn destinations_are_listed_without_credentials_and_kept_while_in_use() {
    let cluster = Protected::start();
    let server = &cluster.server;
    let backup = json!({"Backup": "to=offsite"});
    cluster.update(backup).await.expect(200);
    let listed = server.get(DESTINATIONS).await.expect(200).json();
    assert_eq!(listed[0]["Location"], LOCATION);
    assert_eq!(listed[0]["Volumes"], json!(["data"]));
    assert!(!listed.to_string().contains(PASSWORD), "{listed}");

    // The name is refused before the location is tested.
    let credentials = json!({"Password": PASSWORD});
    let again = json!({"Name": "offsite", "Location": LOCATION, "Credentials": credentials});
    let refused = server.post(DESTINATIONS, &again).await.expect(409);
    assert!(refused.message().contains("offsite"), "{refused:?}");
    let restore = json!({"Location": LOCATION, "Credentials": credentials});
    let refused = server.post("/swarmr/v1/restore-backup", &restore).await;
    assert!(refused.expect(409).message().contains("part of a cluster"));

    let path = format!("{DESTINATIONS}/offsite");
    let refused = server.http_request("DELETE", &path, "").await.expect(400);
    assert!(refused.message().contains("data"), "{refused:?}");
    cluster.update(json!({"Backup": "off"})).await.expect(200);
    server.http_request("DELETE", &path, "").await.expect(204);
    assert_eq!(server.get(DESTINATIONS).await.json(), json!([]));
    server.get(&format!("{path}/backups")).await.expect(404);
    server.get(&format!("{VOLUME}/backups")).await.expect(404);
}
