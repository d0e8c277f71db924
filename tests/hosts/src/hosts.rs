//! A set of test hosts on one network, and its cleanup.

use std::fs::{self, File};
use std::io::Read;
use std::ops::Index;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use nix::unistd::Uid;

use crate::bridge::{Bridge, Client};
use crate::host::Host;
use crate::leftovers::{self, Claim};
use crate::output::Output;
use crate::topology::Topology;
use crate::wait::eventually;

/// Lines of each log that are shown.
const LOG_LINES: usize = 40;

/// The configuration of a set of hosts.
#[derive(Debug, Clone)]
pub struct Setup {
    /// Number of hosts, from 1 to 100.
    pub hosts: u8,
    /// The `swarmr` to run on them.
    pub swarmr: Option<PathBuf>,
    /// Whether engines keep containers running while they are down. Docker's
    /// own swarm mode refuses it.
    pub live_restore: bool,
    /// Whether each host runs its own copies of the engine's and swarmr's programs, so that shared
    /// pages are not divided among hosts in memory measurements.
    pub copy_programs: bool,
    /// `None` leaves the choice to `SWARMR_TEST_TOPOLOGY`.
    pub topology: Option<Topology>,
    /// Whether other sets of hosts with this setting may exist at the same time.
    pub side_by_side: bool,
}

impl Setup {
    /// Returns a setup for hosts that run swarmr.
    #[must_use]
    pub fn swarmr(hosts: u8, swarmr: impl Into<PathBuf>) -> Self {
        Self {
            swarmr: Some(swarmr.into()),
            ..Self::engines(hosts)
        }
    }

    /// Returns a setup for hosts with engines only.
    #[must_use]
    pub fn engines(hosts: u8) -> Self {
        Self {
            hosts,
            swarmr: None,
            live_restore: true,
            copy_programs: false,
            topology: None,
            side_by_side: false,
        }
    }
}

/// Test hosts, indexed from 0, and a client on the same network. Dropping them kills all their
/// processes and removes their files.
#[derive(Debug)]
pub struct Hosts {
    // Fields are in drop order: the hosts, then the network, then the directory.
    hosts: Vec<Host>,
    client: Client,
    bridge: Arc<Bridge>,
    claim: Claim,
    _lock: File,
}

impl Hosts {
    /// Creates the hosts, powered on, with no engine running yet.
    ///
    /// Waits while another set of hosts from the same target directory exists, because a second
    /// set would disturb measurements. Nextest and `SWARMR_TEST_SIDE_BY_SIDE` allow several sets.
    pub fn new(setup: &Setup) -> Result<Self> {
        ensure!(
            Uid::effective().is_root(),
            "test hosts need root: run as root or with sudo"
        );
        ensure!(
            (1..=100).contains(&setup.hosts),
            "1 to 100 hosts, not {}",
            setup.hosts
        );
        if let Some(swarmr) = &setup.swarmr {
            ensure!(
                swarmr.is_file(),
                "{} does not exist: build swarmr first",
                swarmr.display()
            );
        }
        let topology = setup.topology.map_or_else(Topology::from_environment, Ok)?;
        let host_lock = leftovers::host_lock(setup.side_by_side)?;
        leftovers::sweep()?;
        let mut random = [0; 1];
        File::open("/dev/urandom")?.read_exact(&mut random)?;
        let claim = Claim::new()?;
        let bridge = Arc::new(Bridge::new(topology, random[0])?);
        let hosts = (0..setup.hosts)
            .map(|number| Host::new(number, claim.name(), claim.folder(), &bridge, setup))
            .collect::<Result<_>>()?;
        let client = bridge.client()?;
        Ok(Self {
            hosts,
            client,
            bridge,
            claim,
            _lock: host_lock,
        })
    }

    /// Creates the hosts with a running engine and the test images on each.
    pub fn with_engines(setup: &Setup) -> Result<Self> {
        let images = crate::images::image_archive()?;
        let hosts = Self::new(setup)?;
        hosts.each(|host| {
            host.start_engine()?;
            host.load_images(&images)
        })?;
        Ok(hosts)
    }

    /// Runs `work` for all hosts at the same time.
    pub fn each<T: Send>(&self, work: impl Fn(&Host) -> Result<T> + Sync) -> Result<Vec<T>> {
        thread::scope(|scope| {
            let running: Vec<_> = self
                .hosts
                .iter()
                .map(|host| {
                    let work = &work;
                    (host, scope.spawn(move || work(host)))
                })
                .collect();
            running
                .into_iter()
                .map(|(host, thread)| {
                    let done = thread.join().unwrap_or_else(|_| Err(anyhow!("panicked")));
                    done.with_context(|| format!("on {}", host.name()))
                })
                .collect()
        })
    }

    pub fn iter(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter()
    }

    /// Returns the client outside the cluster.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Runs a shell script in the router's network namespace, stopping at the first failing
    /// command.
    pub fn on_router(&self, script: &str) -> Result<Output> {
        self.bridge.sh(script)
    }

    /// Returns the host with this address.
    #[must_use]
    pub fn by_address(&self, address: &str) -> Option<&Host> {
        self.hosts
            .iter()
            .find(|host| host.address().to_string() == address)
    }

    /// Returns the last lines of all hosts' logs.
    #[must_use]
    pub fn logs(&self) -> String {
        self.hosts.iter().map(|host| host.logs(LOG_LINES)).collect()
    }

    /// Prints the error in `result`, then the last lines of all hosts' logs. The error comes first,
    /// because CI systems cut long output. A test that panics prints the logs anyway.
    pub fn explain<T>(&self, result: Result<T>) -> Result<T> {
        result.inspect_err(|error| eprintln!("{error:#}\n{}", self.logs()))
    }

    /// Returns the unique name of this set, which is the prefix of its cgroups.
    #[must_use]
    pub fn name(&self) -> &str {
        self.claim.name()
    }
}

impl Index<usize> for Hosts {
    type Output = Host;

    fn index(&self, number: usize) -> &Host {
        &self.hosts[number]
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        if thread::panicking() || std::env::var_os("SWARMR_SHOW_LOGS").is_some() {
            eprintln!("{}", self.logs());
        }
        for host in &self.hosts {
            host.kill_all();
        }
        // A file system may need a moment until the last mount of it is gone.
        let folder = self.claim.folder();
        let removed = eventually("remove the hosts' files", Duration::from_secs(20), || {
            leftovers::remove_cgroups(self.claim.name());
            match fs::remove_dir_all(folder) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
                _ => Ok(()),
            }
        });
        if let Err(error) = removed {
            eprintln!("test hosts: {error:#}");
        }
    }
}
