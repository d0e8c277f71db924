//! The state of the fake engine and the operations on it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use swarmr_io::clock::{Clock as _, SystemClock};
use swarmr_spec::Nanos;
use swarmr_spec::network::Subnet;
use swarmr_spec::{ClusterId, ContainerSpec, NetworkId, TaskId, Timestamp};

use super::exited;
use crate::container::{DesiredContainer, Networking};
use crate::counters::Counters;
use crate::{
    ContainerSetup, ContainerView, DesiredEngineNetwork, ExitRecord, Health, Phase, RuntimeError,
    SANDBOX_IMAGE,
};

/// The memory usage reported for every running container.
const MEMORY_BYTES: u64 = 16 << 20;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct FakeState {
    /// Containers by ID. IDs are sequential, so this is creation order.
    pub(super) containers: BTreeMap<String, FakeContainer>,
    pub(super) networks: BTreeMap<String, FakeNetwork>,
    pub(super) foreign_subnets: Vec<Subnet>,
    pub(super) pulled: BTreeSet<String>,
    pub(super) created: u64,
    started: i64,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct FakeContainer {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) image: String,
    pub(super) labels: BTreeMap<String, String>,
    pub(super) phase: Phase,
    pub(super) pid: i64,
    pub(super) addresses: BTreeMap<String, Ipv4Addr>,
    has_healthcheck: bool,
    /// Whether it is expected to exit by itself.
    #[serde(default)]
    completes: bool,
    /// The volumes that it mounts.
    #[serde(default)]
    pub(super) volumes: BTreeSet<String>,
    #[serde(default)]
    pub(super) setup: ContainerSetup,
    #[serde(default)]
    pub(super) paused: bool,
    #[serde(default)]
    pub(super) exit: ExitRecord,
    #[serde(default)]
    pub(super) started_at: Timestamp,
    /// The container whose network namespace it joins.
    #[serde(default)]
    joins: Option<String>,
    /// Overrides what its image name says about probes.
    #[serde(default)]
    pub(super) responds: Option<bool>,
    /// Not stored, because its environment may contain secrets.
    #[serde(skip)]
    pub(super) spec: Option<Arc<ContainerSpec>>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct FakeNetwork {
    pub(super) cluster: ClusterId,
    pub(super) network: NetworkId,
    subnet: Subnet,
    gateway: Ipv4Addr,
}

pub(super) fn number_after(image: &str, word: &str) -> Option<u32> {
    let (_, rest) = image.split_once(word)?;
    let digits = rest.split(|it: char| !it.is_ascii_digit()).next();
    digits?.parse().ok()
}

/// Returns the paths that an image declares with `VOLUME`.
pub(super) fn image_volumes(image: &str) -> Vec<String> {
    let names = image.split("volume-at-").skip(1);
    let names = names.filter_map(|rest| rest.split(['-', ':', '@']).next());
    names
        .map(|it| format!("/{}", it.replace('.', "/")))
        .collect()
}

impl FakeContainer {
    pub(super) const fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running(_))
    }

    pub(super) fn view(&self) -> ContainerView {
        ContainerView {
            id: self.id.clone(),
            name: self.name.clone(),
            labels: self.labels.clone(),
            phase: self.phase.clone(),
            pid: if self.is_running() { self.pid } else { 0 },
            addresses: self.addresses.clone(),
            setup: Box::new(ContainerSetup {
                started_at: self.started_at,
                ..self.setup.clone()
            }),
        }
    }

    /// Returns the number that follows `word` in the image name.
    pub(super) fn number_after(&self, word: &str) -> Option<u32> {
        number_after(&self.image, word)
    }

    pub(super) fn listens(&self, now: Timestamp) -> bool {
        let delay = Nanos::from_secs(self.number_after("listens-after-").unwrap_or(0).into());
        !self.image.contains("closed") && (delay == Nanos::ZERO || self.started_at + delay <= now)
    }

    /// Returns the PID of the real process whose resource usage this container reports, if its
    /// image name contains `process-PID`.
    pub(super) fn process(&self) -> Option<u32> {
        self.number_after("process-")
    }

    /// Returns the simulated resource counters of a container that has run for `time`.
    pub(super) fn counters(&self, time: Duration) -> Counters {
        let percent = self.number_after("busy-").unwrap_or(0);
        let cpu = time.saturating_mul(percent) / 100;
        Counters {
            cpu_ns: u64::try_from(cpu.as_nanos()).ok(),
            throttled_periods: None,
            memory_bytes: Some(MEMORY_BYTES),
            charged_bytes: Some(MEMORY_BYTES),
            rss_bytes: Some(MEMORY_BYTES),
            shmem_bytes: Some(0),
            cache_bytes: Some(0),
            oom_kills: Some(0),
            processes: Some(1),
            received_bytes: Some(0),
            sent_bytes: Some(0),
            read_bytes: Some(0),
            written_bytes: Some(0),
            accepted: Some(0),
            connections: Some(0),
        }
    }

    /// Returns the phase that the container enters when it is started.
    fn first_phase(&self) -> Phase {
        let keeps_running = self.image.contains("forever") || self.image.contains("fleeting");
        if self.image.contains("broken")
            || super::names_this_host(&self.image, "crashes-on-") == Some(true)
        {
            exited(1)
        } else if self.image.contains("once") || (self.completes && !keeps_running) {
            exited(0)
        } else if !self.has_healthcheck {
            Phase::Running(Health::Unchecked)
        } else if self.image.contains("unhealthy") {
            Phase::Running(Health::Unhealthy)
        } else if self.image.contains("starting") {
            Phase::Running(Health::Starting)
        } else {
            Phase::Running(Health::Healthy)
        }
    }
}

impl FakeState {
    /// Reads the state from a file. A missing file gives an empty engine.
    pub(super) fn read(file: &Path) -> io::Result<Self> {
        match fs::read(file) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(io::Error::other),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error),
        }
    }

    /// Replaces the file atomically, so that it survives a kill of the process. There is no fsync,
    /// because a fake engine need not survive power loss.
    pub(super) fn write(&self, file: &Path) -> io::Result<()> {
        // With a symbolic link, a test keeps the engine off a disk that it fills.
        let file =
            &fs::read_link(file).map_or_else(|_| file.to_owned(), |to| file.with_file_name(to));
        let temporary = file.with_extension("new");
        fs::write(&temporary, serde_json::to_vec(self)?)?;
        fs::rename(&temporary, file)
    }

    /// Finds a container by ID or name.
    pub(super) fn find(&self, container: &str) -> Option<&FakeContainer> {
        self.containers
            .get(container)
            .or_else(|| self.containers.values().find(|it| it.name == container))
    }

    pub(super) fn has_image(&self, image: &str) -> bool {
        let must_be_pulled = ["missing", "private", "only-on-", "pulls-for-"]
            .iter()
            .any(|it| image.contains(it))
            || image == SANDBOX_IMAGE;
        !must_be_pulled || self.pulled.contains(image)
    }

    pub(super) fn create(&mut self, desired: &DesiredContainer) -> Result<String, RuntimeError> {
        let image = &desired.spec.image;
        if !self.has_image(image) {
            return Err(RuntimeError::NoSuchImage(format!("No such image: {image}")));
        }
        if self.find(&desired.name).is_some() {
            return Err(RuntimeError::NameInUse(format!(
                "the container name {:?} is already in use",
                desired.name
            )));
        }
        let addresses = self.addresses(desired)?;
        let joins = joined_container(desired)?;
        self.created += 1;
        // As with a real engine, the short IDs differ too. They are names in DNS.
        let id = format!("{0:012x}{0:052x}", self.created);
        let has_healthcheck = desired
            .spec
            .healthcheck
            .as_ref()
            .is_some_and(|check| check.test.first().is_some_and(|kind| kind != "NONE"));
        let named = desired.spec.mounts.iter().filter(|it| it.is_named_volume());
        let named = named.map(|mount| &mount.source);
        let setup = self.setup(&desired.spec, joins.as_deref());
        let volumes = named.chain(setup.anonymous_volumes.values());
        let volumes = volumes.cloned().collect();
        self.containers.insert(
            id.clone(),
            FakeContainer {
                id: id.clone(),
                name: desired.name.clone(),
                image: image.clone(),
                labels: desired.labels.clone(),
                phase: Phase::Created,
                pid: 0,
                addresses,
                has_healthcheck,
                completes: desired.completes,
                paused: false,
                volumes,
                setup,
                exit: ExitRecord::default(),
                started_at: Timestamp::default(),
                joins,
                responds: None,
                spec: Some(Arc::new(desired.spec.clone())),
            },
        );
        Ok(id)
    }

    /// Returns the host name and the anonymous volumes of the newest container.
    fn setup(&self, spec: &ContainerSpec, joins: Option<&str>) -> ContainerSetup {
        let image_volumes = image_volumes(&spec.image);
        let unmounted = image_volumes
            .iter()
            .filter(|path| spec.mounts.iter().all(|mount| mount.target != **path));
        let anonymous = spec.mounts.iter().filter(|it| it.is_anonymous_volume());
        let paths = anonymous.map(|mount| &mount.target).chain(unmounted);
        let anonymous_volumes = paths
            .enumerate()
            .map(|(index, path)| (path.clone(), format!("a{:059x}{index:04x}", self.created)))
            .collect();
        let hostname = match joins.and_then(|owner| self.find(owner)) {
            Some(owner) => owner.setup.hostname.clone(),
            None if spec.hostname.is_empty() => format!("{:012x}", self.created),
            None => spec.hostname.clone(),
        };
        ContainerSetup {
            hostname,
            image_volumes,
            anonymous_volumes,
            created_at: SystemClock.now(),
            started_at: Timestamp::default(),
        }
    }

    fn addresses(
        &self,
        desired: &DesiredContainer,
    ) -> Result<BTreeMap<String, Ipv4Addr>, RuntimeError> {
        let Networking::Overlays(networks) = &desired.networking else {
            return Ok(BTreeMap::new());
        };
        networks
            .iter()
            .map(|network| {
                let known = self.networks.get(&network.engine_name).ok_or_else(|| {
                    RuntimeError::NoSuchNetwork(format!(
                        "network {} not found",
                        network.engine_name
                    ))
                })?;
                if !known.subnet.contains(network.address) || known.gateway == network.address {
                    return Err(RuntimeError::Refused(format!(
                        "invalid address {}: not a free address in {}",
                        network.address, known.subnet
                    )));
                }
                Ok((network.engine_name.clone(), network.address))
            })
            .collect()
    }

    /// Starts a container. Returns its ID, its task and whether it is now running.
    pub(super) fn start(
        &mut self,
        container: &str,
    ) -> Result<(String, Option<TaskId>, bool), RuntimeError> {
        let Some(found) = self.find(container).cloned() else {
            return Err(super::no_such_container(container));
        };
        if found.is_running() {
            return Ok((found.id.clone(), found.task(), true));
        }
        if found.image.contains("unstartable") {
            return Err(RuntimeError::Refused(
                "OCI runtime create failed: exec: \"nothing\": executable file not found in $PATH"
                    .to_owned(),
            ));
        }
        if let Some(owner) = &found.joins
            && !self.find(owner).is_some_and(FakeContainer::is_running)
        {
            return Err(RuntimeError::Refused(format!(
                "cannot join network of a non running container: {owner}"
            )));
        }
        let conflict = self
            .containers
            .values()
            .filter(|other| other.id != found.id && other.is_running())
            .flat_map(|other| other.addresses.values())
            .find(|address| found.addresses.values().any(|own| own == *address));
        if let Some(address) = conflict {
            return Err(RuntimeError::Refused(format!(
                "Address already in use: {address}"
            )));
        }
        self.started += 1;
        let pid = found.process().map_or(self.started, i64::from);
        let Some(started) = self.containers.get_mut(&found.id) else {
            return Err(super::no_such_container(container));
        };
        started.pid = pid;
        started.started_at = SystemClock.now();
        started.phase = started.first_phase();
        Ok((found.id.clone(), found.task(), started.is_running()))
    }

    pub(super) fn ensure_network(
        &mut self,
        desired: &DesiredEngineNetwork,
    ) -> Result<(), RuntimeError> {
        if let Some(known) = self.networks.get(&desired.name) {
            if known.gateway == desired.gateway && known.subnet == desired.subnet {
                return Ok(());
            }
            self.remove_network(&desired.name)?;
        }
        let others = self.networks.values().map(|network| network.subnet);
        let conflict = others
            .chain(self.foreign_subnets.iter().copied())
            .find(|other| other.overlaps(&desired.subnet));
        if let Some(conflict) = conflict {
            return Err(RuntimeError::NetworkConflict(format!(
                "cannot create network {} on this node: subnet {} overlaps {conflict}",
                desired.name, desired.subnet
            )));
        }
        self.networks.insert(
            desired.name.clone(),
            FakeNetwork {
                cluster: desired.cluster,
                network: desired.network,
                subnet: desired.subnet,
                gateway: desired.gateway,
            },
        );
        Ok(())
    }

    pub(super) fn remove_network(&mut self, name: &str) -> Result<(), RuntimeError> {
        let used = self
            .containers
            .values()
            .any(|it| it.is_running() && it.addresses.contains_key(name));
        if used {
            return Err(RuntimeError::NetworkInUse(format!(
                "network {name} has active endpoints"
            )));
        }
        self.networks.remove(name);
        Ok(())
    }
}

/// Returns the container whose network namespace `desired` joins, and refuses the settings that
/// conflict with that.
fn joined_container(desired: &DesiredContainer) -> Result<Option<String>, RuntimeError> {
    let Networking::Container(owner) = &desired.networking else {
        return Ok(None);
    };
    let has_own_settings = !desired.spec.hostname.is_empty()
        || !desired.domain_name.is_empty()
        || !desired.spec.hosts.is_empty()
        || !desired.name_servers.is_empty()
        || !desired.host_ports.is_empty();
    if has_own_settings {
        Err(RuntimeError::Refused(
            "conflicting options: network settings and the container network mode".to_owned(),
        ))
    } else {
        Ok(Some(owner.clone()))
    }
}
