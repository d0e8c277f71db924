//! Tests of retained logs.

use swarmr_io::clock::SystemClock;
use swarmr_runtime::fake::FakeRuntime;
use swarmr_spec::{NodeId, ServiceId, TaskId};

use super::*;
use crate::node::disk::Amount;

const MIB: u64 = 1 << 20;

impl RetainedLogs {
    pub(crate) fn for_tests(runtime: Arc<dyn Runtime>, directory: &Path) -> Arc<Self> {
        Arc::new(Self::new(
            runtime,
            TaskStatusTable::new(NodeId::from_bits(1), Default::default()),
            Arc::new(SystemClock),
            directory.join("logs"),
        ))
    }
}

fn header(service: &str, revision: u64, at: i64, bytes: u64) -> Header {
    Header {
        owner: LogOwner {
            container_id: format!("{service}-{revision}-{at}"),
            container_name: String::new(),
            task: TaskId::from_bits(1),
            task_name: format!("{service}.1"),
            service: ServiceId::from_bits(1),
            service_name: service.to_owned(),
            revision,
            stack: String::new(),
            namespace: String::new(),
        },
        part: LogPart {
            number: 0,
            first_at: Timestamp(at),
            last_at: Timestamp(at),
            bytes,
        },
    }
}

fn index_of(headers: impl IntoIterator<Item = Header>) -> Index {
    let mut index = Index::default();
    for Header { owner, part } in headers {
        index.insert(owner, part);
    }
    index
}

fn containers(index: &Index) -> Vec<String> {
    let logs = index.list(&LogFilter::All).into_iter();
    logs.map(|log| log.owner.container_id).collect()
}

#[test]
fn a_noisy_service_displaces_only_its_own_oldest_logs() {
    let noisy = (2..9).map(|at| header("noisy", 1, at, MIB));
    let mut index = index_of(noisy.chain([header("quiet", 1, 1, MIB)]));
    assert_eq!(index.shrink(3 * MIB).len(), 5);
    assert_eq!(containers(&index), ["noisy-1-7", "noisy-1-8", "quiet-1-1"]);
}

#[test]
fn a_crash_loop_does_not_displace_the_revision_before_it() {
    let crashes = (2..500).map(|at| header("web", 2, at, 10));
    let mut index = index_of(crashes.chain([header("web", 1, 1, 10)]));
    index.shrink(12 << 10);
    assert_eq!(containers(&index), ["web-1-1", "web-2-498", "web-2-499"]);
}

#[test]
fn log_budget_shrinks_on_a_low_disk() {
    let of = |total_mib: u64, free_mib: u64, used_mib: u64| {
        budget(
            Amount::of_bytes(total_mib * MIB, free_mib * MIB),
            used_mib * MIB,
        ) / MIB
    };
    assert_eq!(of(100_000, 50_000, 0), 1024);
    assert_eq!(of(1_000, 900, 0), 50);
    assert_eq!(of(1_000, 90, 50), 20);
    assert_eq!(of(1_000, 0, 50), 0);
}

#[tokio::test]
async fn parts_survive_a_restart_unless_they_are_torn_or_expired() {
    let directory = tempfile::tempdir().unwrap();
    let open = || RetainedLogs::for_tests(Arc::new(FakeRuntime::default()), directory.path());
    let now = SystemClock.now().0;
    let store = open().store.clone();
    for (service, at) in [
        ("whole", now),
        ("torn", now),
        ("old", now - RETENTION.0 - 1),
    ] {
        store.add(header(service, 1, at, 5), b"hello").unwrap();
    }
    let torn = store.directory.join(format!("torn-1-{now}.0"));
    let content = fs::read(&torn).unwrap();
    fs::write(&torn, &content[..content.len() - 1]).unwrap();

    let logs = open();
    let listed = logs.list(LogFilter::All).await.unwrap();
    let [whole] = &listed[..] else {
        panic!("{listed:?}")
    };
    let frames = logs.read_part(whole.owner.container_id.clone(), 0).await;
    assert_eq!(frames.unwrap(), "hello");
    assert_eq!(fs::read_dir(&store.directory).unwrap().count(), 1);
    let outside = logs.read_part("../logs/x".to_owned(), 0).await;
    assert_eq!(outside.unwrap_err().kind(), io::ErrorKind::NotFound);
}
