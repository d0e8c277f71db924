//! The engine's volumes, and the containers that mount them.

use std::collections::{BTreeMap, HashMap};
use std::time::{SystemTime, UNIX_EPOCH};

use bollard::models::{ContainerSummaryStateEnum, Volume, VolumeCreateRequest};
use bollard::query_parameters::{
    EventsOptionsBuilder, ListContainersOptionsBuilder, ListVolumesOptionsBuilder,
    RemoveVolumeOptions,
};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use swarmr_protocol::volume::VolumeUser;
use swarmr_runtime::{EngineVolume, RuntimeError, VolumeUsers, WritableMount};

use crate::error::{Call, runtime_error};
use crate::{Client, observe};

/// All volumes, or those whose name contains `name`.
pub(crate) async fn list(
    client: &Client,
    name: Option<&str>,
) -> Result<Vec<EngineVolume>, RuntimeError> {
    let filters: HashMap<_, _> = name.map(|name| ("name", vec![name])).into_iter().collect();
    let options = ListVolumesOptionsBuilder::default().filters(&filters);
    let listed = client.bollard.list_volumes(Some(options.build())).await;
    let listed = listed.map_err(|error| runtime_error(Call::Other, error))?;
    Ok(listed.volumes.into_iter().flatten().map(volume).collect())
}

/// Looks up a volume by its exact name. Uses the list endpoint, because bollard cannot parse the
/// status that a volume plugin adds to the inspect response.
pub(crate) async fn inspect(
    client: &Client,
    name: &str,
) -> Result<Option<EngineVolume>, RuntimeError> {
    let similar = list(client, Some(name)).await?;
    Ok(similar.into_iter().find(|volume| volume.name == name))
}

pub(crate) async fn create(
    client: &Client,
    desired: &EngineVolume,
) -> Result<EngineVolume, RuntimeError> {
    let request = VolumeCreateRequest {
        name: Some(desired.name.clone()),
        driver: Some(desired.driver.clone()),
        driver_opts: Some(desired.options.clone().into_iter().collect()),
        labels: Some(desired.labels.clone().into_iter().collect()),
        cluster_volume_spec: None,
    };
    let created = client.bollard.create_volume(request).await;
    created
        .map(volume)
        .map_err(|error| runtime_error(Call::Other, error))
}

pub(crate) async fn remove(client: &Client, name: &str) -> Result<(), RuntimeError> {
    // The name becomes part of a URL, so it must be one that the engine has listed.
    if inspect(client, name).await?.is_none() {
        return Ok(());
    }
    let removed = client
        .bollard
        .remove_volume(name, None::<RemoveVolumeOptions>);
    removed
        .await
        .map_err(|error| runtime_error(Call::Other, error))
}

pub(crate) async fn users(
    client: &Client,
    name: Option<&str>,
) -> Result<VolumeUsers, RuntimeError> {
    let filters: HashMap<_, _> = name.map(|it| ("volume", vec![it])).into_iter().collect();
    let options = ListContainersOptionsBuilder::default()
        .all(true)
        .filters(&filters);
    let listed = client.bollard.list_containers(Some(options.build())).await;
    let mut users = VolumeUsers::new();
    for mut summary in listed.map_err(|error| runtime_error(Call::Other, error))? {
        let mounts = summary.mounts.take().into_iter().flatten();
        let mut names: Vec<String> = mounts.filter_map(|mount| mount.name).collect();
        names.sort_unstable();
        names.dedup();
        let is_stopping = summary.state == Some(ContainerSummaryStateEnum::STOPPING);
        let container = observe::listed(summary);
        for name in names {
            users.entry(name).or_default().push(VolumeUser {
                id: container.id.clone(),
                name: container.name.clone(),
                task: container.task,
                running: container.running || is_stopping,
            });
        }
    }
    Ok(users)
}

pub(crate) async fn writable_mounts(client: &Client) -> Result<Vec<WritableMount>, RuntimeError> {
    let options = ListContainersOptionsBuilder::default().build();
    let listed = client.bollard.list_containers(Some(options)).await;
    let mut all = Vec::new();
    for mut summary in listed.map_err(|error| runtime_error(Call::Other, error))? {
        let mounts = summary.mounts.take().into_iter().flatten();
        let labels = BTreeMap::from_iter(summary.labels.clone().unwrap_or_default());
        let container = observe::listed(summary);
        let user = VolumeUser {
            id: container.id,
            name: container.name,
            task: container.task,
            running: true,
        };
        all.extend(
            mounts
                .filter(|mount| mount.rw == Some(true))
                .map(|mount| WritableMount {
                    user: user.clone(),
                    labels: labels.clone(),
                    volume: mount.name,
                    source: mount.source.unwrap_or_default().into(),
                    target: mount.destination.unwrap_or_default(),
                }),
        );
    }
    Ok(all)
}

pub(crate) fn watch(client: &Client) -> BoxStream<'static, ()> {
    // The request is sent when the stream is first polled; `since` covers the time until then.
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let filters = HashMap::from([
        ("type", vec!["volume"]),
        ("event", vec!["create", "destroy", "prune", "mount"]),
    ]);
    let options = EventsOptionsBuilder::default()
        .since(&since.unwrap_or_default().as_secs().to_string())
        .filters(&filters);
    let events = client.bollard.events(Some(options.build()));
    events
        .take_while(|event| std::future::ready(event.is_ok()))
        .map(drop)
        .boxed()
}

fn volume(found: Volume) -> EngineVolume {
    EngineVolume {
        name: found.name,
        driver: found.driver,
        mountpoint: found.mountpoint.into(),
        labels: found.labels.into_iter().collect(),
        options: found.options.into_iter().collect(),
    }
}
