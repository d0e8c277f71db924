//! Volumes: their directories, the containers that mount them, and their events.

use std::time::Duration;

use futures::StreamExt as _;
use swarmr_runtime::EngineVolume;
use swarmr_spec::parse;

use super::subject::EngineUnderTest;

conformance!(
    a_volume_is_created_once_and_removed,
    a_mount_creates_its_volume_and_holds_it,
);

fn fresh_name() -> String {
    format!("data-{:x}", rand::random::<u64>())
}

async fn a_volume_is_created_once_and_removed(subject: &EngineUnderTest) {
    let runtime = &subject.runtime;
    let name = fresh_name();
    let mut desired = EngineVolume::local(&name);
    desired.labels.insert("mine".to_owned(), "yes".to_owned());
    let created = runtime.create_volume(&desired).await.unwrap();
    assert_eq!(
        (&created.labels, created.is_plain()),
        (&desired.labels, true)
    );
    assert!(created.mountpoint.ends_with(format!("{name}/_data")));
    let again = runtime.create_volume(&EngineVolume::local(&name)).await;
    assert_eq!(again.unwrap().mountpoint, created.mountpoint);
    assert!(runtime.list_volumes().await.unwrap().contains(&created));
    assert_eq!(runtime.inspect_volume(&name).await, Ok(Some(created)));
    assert_eq!(runtime.inspect_volume(&name[..8]).await, Ok(None));
    for _ in 0..2 {
        runtime.remove_volume(&name).await.unwrap();
        assert_eq!(runtime.inspect_volume(&name).await, Ok(None));
    }
}

async fn a_mount_creates_its_volume_and_holds_it(subject: &EngineUnderTest) {
    let runtime = &subject.runtime;
    let name = fresh_name();
    let mut events = runtime.watch_volumes().await.unwrap();
    let (task, mut want) = subject.want(subject.serve);
    let mount = parse::mount(&format!("src={name},dst=/data,volume-label=a=b"));
    want.spec.mounts.push(mount.unwrap());
    let id = runtime.create(&want).await.unwrap();
    let event = tokio::time::timeout(Duration::from_secs(30), events.next()).await;
    assert_eq!(event, Ok(Some(())));
    let volume = runtime.inspect_volume(&name).await.unwrap().unwrap();
    assert_eq!(volume.labels["a"], "b");
    for (filter, running) in [(None, false), (Some(name.as_str()), true)] {
        let users = runtime.volume_users(filter).await.unwrap().remove(&name);
        let users: Vec<_> = users
            .unwrap()
            .iter()
            .map(|it| (it.task, it.running))
            .collect();
        assert_eq!(users, [(Some(task), running)]);
        runtime.remove_volume(&name).await.unwrap_err();
        runtime.start(&id).await.unwrap();
    }
    for (paused, changes) in [(true, true), (true, false), (false, true), (false, false)] {
        assert_eq!(runtime.set_paused(&id, paused).await, Ok(changes));
        assert!(runtime.volume_users(None).await.unwrap()[&name][0].running);
    }
    subject.remove(&id).await;
    assert!(runtime.inspect_volume(&name).await.unwrap().is_some());
    runtime.remove_volume(&name).await.unwrap();
}
