//! Conformance tests of the container lifecycle and its events.

use std::time::Duration;

use futures::StreamExt as _;
use swarmr_runtime::{EventKind, LABEL_CLUSTER, Phase, PullPolicy, RuntimeError};
use swarmr_spec::ClusterId;

use super::subject::EngineUnderTest;
use crate::engine;
use crate::fixture::WAIT;

conformance!(
    an_engine_describes_itself,
    a_container_is_created_started_stopped_and_removed,
    repeated_operations_are_idempotent,
    simultaneous_removals_both_end_without_the_container,
    duplicate_container_name_is_rejected,
    exit_code_is_reported,
    container_ignoring_its_stop_signal_is_killed,
    missing_objects_are_reported_as_absent,
    only_containers_of_the_cluster_are_listed,
    events_report_starts_exits_and_removals,
);

async fn an_engine_describes_itself(subject: &EngineUnderTest) {
    let description = subject.runtime.describe().await.unwrap();
    assert_eq!(description.os, "linux");
    assert!(description.nano_cpus >= 1_000_000_000);
    assert!(description.memory_bytes > 1 << 20);
    assert!(!description.architecture.is_empty());
    assert!(!description.engine_version.is_empty());
    let bridge = ("Network".to_owned(), "bridge".to_owned());
    assert!(description.plugins.contains(&bridge));
}

async fn a_container_is_created_started_stopped_and_removed(subject: &EngineUnderTest) {
    let (_, desired) = subject.want(subject.serve);
    let id = subject.runtime.create(&desired).await.unwrap();
    assert_eq!(subject.phase(&id).await, Phase::Created);
    subject.runtime.start(&id).await.unwrap();
    let running = subject
        .runtime
        .inspect(&desired.name)
        .await
        .unwrap()
        .unwrap();
    assert!(matches!(running.phase, Phase::Running(_)), "{running:?}");
    assert_eq!((&running.id, &running.name), (&id, &desired.name));
    assert!(running.pid > 0);
    for (name, value) in &desired.labels {
        assert_eq!(running.labels.get(name), Some(value));
    }
    subject
        .runtime
        .stop(&id, Duration::from_secs(20))
        .await
        .unwrap();
    let stopped = subject.runtime.inspect(&id).await.unwrap().unwrap();
    assert!(matches!(stopped.phase, Phase::Exited { .. }), "{stopped:?}");
    assert_eq!(stopped.pid, 0);
    subject.runtime.remove(&id).await.unwrap();
    assert_eq!(subject.runtime.inspect(&id).await.unwrap(), None);
}

async fn repeated_operations_are_idempotent(subject: &EngineUnderTest) {
    let (_, _, id) = subject.started(subject.serve).await;
    subject.runtime.start(&id).await.unwrap();
    subject.remove(&id).await;
    let (_, _, id) = subject.started(subject.broken).await;
    WAIT.eventually("it ends", async || {
        matches!(subject.phase(&id).await, Phase::Exited { .. }).then_some(())
    })
    .await;
    subject.remove(&id).await;
}

async fn simultaneous_removals_both_end_without_the_container(subject: &EngineUnderTest) {
    let (_, desired) = subject.want(subject.serve);
    let id = subject.runtime.create(&desired).await.unwrap();
    let remove = async || {
        let removed = subject.runtime.remove(&id).await;
        assert!(
            matches!(removed, Ok(()) | Err(RuntimeError::NoSuchContainer(_))),
            "{removed:?}"
        );
        assert!(subject.runtime.inspect(&id).await.unwrap().is_none());
    };
    tokio::join!(remove(), remove());
}

async fn duplicate_container_name_is_rejected(subject: &EngineUnderTest) {
    let (_, desired) = subject.want(subject.serve);
    let id = subject.runtime.create(&desired).await.unwrap();
    let again = subject.runtime.create(&desired).await.unwrap_err();
    assert!(matches!(again, RuntimeError::NameInUse(_)), "{again:?}");
    subject.runtime.remove(&id).await.unwrap();
}

async fn exit_code_is_reported(subject: &EngineUnderTest) {
    let (_, _, id) = subject.started(subject.broken).await;
    let code = WAIT
        .eventually("it ends", async || match subject.phase(&id).await {
            Phase::Exited { code, .. } => Some(code),
            _ => None,
        })
        .await;
    assert_eq!(code, 1);
    subject.runtime.remove(&id).await.unwrap();
}

async fn container_ignoring_its_stop_signal_is_killed(subject: &EngineUnderTest) {
    let (_, _, id) = subject.started(subject.ignores_sigterm).await;
    subject
        .runtime
        .stop(&id, Duration::from_millis(10))
        .await
        .unwrap();
    let phase = subject.phase(&id).await;
    assert!(
        matches!(phase, Phase::Exited { code: 137, .. }),
        "{phase:?}"
    );
    subject.runtime.remove(&id).await.unwrap();
}

async fn missing_objects_are_reported_as_absent(subject: &EngineUnderTest) {
    let runtime = &subject.runtime;
    assert_eq!(runtime.inspect("nobody").await.unwrap(), None);
    let absent = RuntimeError::NoSuchContainer(String::new());
    let kind = std::mem::discriminant(&absent);
    for result in [
        runtime.start("nobody").await,
        runtime.stop("nobody", Duration::ZERO).await,
        runtime.remove("nobody").await,
    ] {
        let error = result.unwrap_err();
        assert_eq!(std::mem::discriminant(&error), kind, "{error:?}");
    }
    let (_, desired) = subject.want(subject.missing);
    let create = runtime.create(&desired).await.unwrap_err();
    assert!(matches!(create, RuntimeError::NoSuchImage(_)), "{create:?}");
    let image = &desired.spec.image;
    // The fake registry lacks the image; the real engine cannot reach its registry.
    let pull = runtime
        .pull(image, PullPolicy::Missing, None)
        .await
        .unwrap_err();
    assert!(
        matches!(
            pull,
            RuntimeError::NoSuchImage(_) | RuntimeError::Refused(_)
        ),
        "{pull:?}"
    );
    let present = subject.want(subject.serve).1.spec.image;
    runtime
        .pull(&present, PullPolicy::Missing, None)
        .await
        .unwrap();
}

async fn only_containers_of_the_cluster_are_listed(subject: &EngineUnderTest) {
    let (task, _, id) = subject.started(subject.serve).await;
    let (_, mut desired) = subject.want(subject.serve);
    let other = ClusterId::from_bits(rand::random());
    desired
        .labels
        .insert(LABEL_CLUSTER.to_owned(), other.to_string());
    let foreign = subject.runtime.create(&desired).await.unwrap();
    let listed = subject.runtime.list(subject.cluster).await.unwrap();
    assert_eq!(listed.len(), 1);
    assert_eq!((&listed[0].id, listed[0].task), (&id, Some(task)));
    assert!(listed[0].running);
    let listed = subject.runtime.list(other).await.unwrap();
    assert_eq!(listed.len(), 1);
    assert!(!listed[0].running);
    subject.remove(&id).await;
    subject.runtime.remove(&foreign).await.unwrap();
}

async fn events_report_starts_exits_and_removals(subject: &EngineUnderTest) {
    let mut events = subject.runtime.watch(subject.cluster).await.unwrap();
    let (task, _, id) = subject.started(subject.serve).await;
    subject.remove(&id).await;
    let mut kinds = Vec::new();
    while kinds.last() != Some(&EventKind::Removed) {
        let event = tokio::time::timeout(Duration::from_secs(60), events.next())
            .await
            .unwrap()
            .unwrap();
        assert_eq!((event.task, &event.container), (Some(task), &id));
        kinds.push(event.kind);
    }
    // A container that is slow to exit gets a second signal.
    kinds.dedup_by(|one, other| one == other && *one == EventKind::Signalled);
    let expected = [
        EventKind::Started,
        EventKind::Signalled,
        EventKind::Exited,
        EventKind::Removed,
    ];
    assert_eq!(kinds, expected);
}

mod real {
    use super::*;

    /// Uses a device file with the device numbers of /dev/null.
    #[tokio::test]
    async fn a_device_reaches_its_container_on_docker() {
        use nix::sys::stat::{Mode, SFlag, makedev, mknod};
        use swarmr_spec::device::DeviceMapping;

        let subject = EngineUnderTest::docker().await;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("fake0");
        let mode = Mode::from_bits_truncate(0o666);
        mknod(&path, SFlag::S_IFCHR, mode, makedev(1, 3)).unwrap();
        let given = DeviceMapping {
            path_on_host: path.to_str().unwrap().to_owned(),
            path_in_container: "/dev/given".to_owned(),
            cgroup_permissions: "rwm".to_owned(),
        };
        let workload = (
            engine::TOOLS,
            &["/bin/sh", "-c", "test -c /dev/given && echo x > /dev/given"][..],
        );
        for (devices, expected) in [(vec![given], 0), (Vec::new(), 1)] {
            let (_, mut desired) = subject.want(workload);
            desired.devices = devices;
            let id = subject.runtime.create(&desired).await.unwrap();
            subject.runtime.start(&id).await.unwrap();
            let code = WAIT
                .eventually("it ends", async || match subject.phase(&id).await {
                    Phase::Exited { code, .. } => Some(code),
                    _ => None,
                })
                .await;
            assert_eq!(code, expected);
            subject.runtime.remove(&id).await.unwrap();
        }
    }

    #[tokio::test]
    async fn no_new_privileges_is_applied_on_docker() {
        let subject = EngineUnderTest::docker().await;
        let workload = (
            engine::TOOLS,
            &[
                "/bin/busybox",
                "grep",
                "-q",
                "NoNewPrivs:.1",
                "/proc/self/status",
            ][..],
        );
        for (no_new_privileges, expected) in [(true, 0), (false, 1)] {
            let (_, mut desired) = subject.want(workload);
            let privileges = serde_json::json!({"NoNewPrivileges": no_new_privileges});
            desired
                .spec
                .other
                .insert("Privileges".to_owned(), privileges);
            let id = subject.runtime.create(&desired).await.unwrap();
            subject.runtime.start(&id).await.unwrap();
            let code = WAIT
                .eventually("it ends", async || match subject.phase(&id).await {
                    Phase::Exited { code, .. } => Some(code),
                    _ => None,
                })
                .await;
            assert_eq!(code, expected);
            subject.runtime.remove(&id).await.unwrap();
        }
    }
}
