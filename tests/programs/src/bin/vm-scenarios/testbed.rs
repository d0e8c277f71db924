//! The environment of the steps: the machines and their watchers.

use std::cell::Cell;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use testhosts::http::Api;
use testhosts::{Fixture, Ledger, Machine, Machines, Probe, Window, eventually_on_vm};

use crate::slots::SlotWatcher;

/// The watched service, from the stack in `tests/machines/shop.yml`.
pub(crate) const SERVICE: &str = "shop_web";
pub(crate) const REPLICAS: usize = 3;
const PUBLISHED: u16 = 8080;
pub(crate) const MACHINES: usize = 3;
/// Requests per second, low enough for emulated machines.
const RATE: u32 = 10;
/// Response timeout, which allows for a busy emulated machine.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(40);

pub(crate) struct Testbed {
    // Declared first, so that the watchers are dropped before the machines.
    watch: Option<Watch>,
    /// The build that the machines are upgraded to.
    pub(crate) package: PathBuf,
    pub(crate) machines: Machines,
}

/// The watchers that run throughout all steps.
struct Watch {
    probe: Probe,
    ledger: Ledger,
    slots: SlotWatcher,
    /// Requests that were answered in this step.
    answered: Cell<usize>,
}

impl Testbed {
    /// Creates a cluster that runs the build `former`.
    pub(crate) fn new(previous: &Path, package: PathBuf) -> Result<Self> {
        let begin = Instant::now();
        let machines = Machines::up(MACHINES, previous)?;
        println!("  a cluster after {} s", begin.elapsed().as_secs());
        Ok(Self {
            watch: None,
            package,
            machines,
        })
    }

    /// Starts watching the service.
    pub(crate) fn watch(&mut self) -> Result<()> {
        for machine in self.machines.iter() {
            self.wait_serving(machine)?;
        }
        let client = self.machines.client();
        self.watch = Some(Watch {
            probe: Probe::start_within(client, self.ports(None), RATE, RESPONSE_TIMEOUT)?,
            ledger: Ledger::start(self.managers(), "written"),
            slots: SlotWatcher::watch(self.machines.iter().map(Machine::engine).collect(), SERVICE),
            answered: Cell::new(0),
        });
        println!("  from now on {RATE} requests a second, writes, and checks of all containers");
        Ok(())
    }

    /// Runs swarmr on a machine and returns its output.
    pub(crate) fn swarmr(&self, machine: &Machine, args: &str) -> Result<String> {
        let begin = Instant::now();
        let output = machine.run(&format!("swarmr {args}"))?;
        let seconds = begin.elapsed().as_secs();
        println!("{}$ swarmr {args}   [{seconds} s]", machine.name());
        output.ok()
    }

    /// Installs the new build of swarmr on a machine, replacing any other.
    pub(crate) fn install(&self, machine: &Machine) -> Result<()> {
        let name = self.package.file_name().context("a package")?;
        println!("  {} gets {}", machine.name(), name.display());
        machine.put(&self.package)?;
        let install = format!("dpkg --install '/root/{}'", name.display());
        machine.run(&install)?.ok().map(drop)
    }

    /// Returns the leader's machine.
    pub(crate) fn leader(&self) -> Result<&Machine> {
        let address = eventually_on_vm("a leader is elected", || {
            let mut leaders = self.managers().into_iter().map(|manager| manager.leader());
            let found = leaders.find_map(Result::ok);
            found.context("no manager reports a leader")
        })?;
        let leader = self.machines.iter().find(|it| it.address() == address);
        leader.with_context(|| format!("{address} does not belong to a test machine"))
    }

    /// Returns a machine other than `excluded`.
    pub(crate) fn other(&self, excluded: &Machine) -> Result<&Machine> {
        let other = self.machines.iter().find(|it| it.name() != excluded.name());
        other.context("another machine")
    }

    /// Waits until every manager reports all nodes ready and all managers reachable.
    pub(crate) fn wait_stable(&self) -> Result<()> {
        for manager in self.managers() {
            eventually_on_vm("all members are available", || {
                manager.ensure_stable(MACHINES, MACHINES)
            })?;
        }
        Ok(())
    }

    /// Waits until each machine runs a task of the service.
    pub(crate) fn spread(&self) -> Result<()> {
        eventually_on_vm("each machine has a task", || {
            let each = self.containers();
            if each.iter().sum::<usize>() == REPLICAS && each.contains(&0) {
                let by = self.leader()?;
                self.swarmr(by, &format!("service rebalance {SERVICE}"))?;
            }
            ensure!(each.iter().all(|count| *count == 1), "{each:?}");
            Ok(())
        })
    }

    /// Waits until the engines run as many containers of the service as it has replicas.
    pub(crate) fn wait_all_replicas(&self) -> Result<()> {
        eventually_on_vm("all replicas run", || {
            let each = self.containers();
            let all: usize = each.iter().sum();
            ensure!(all == REPLICAS, "{all} of {REPLICAS} containers: {each:?}");
            Ok(())
        })
    }

    /// Waits until a machine answers on the published port.
    pub(crate) fn wait_serving(&self, machine: &Machine) -> Result<()> {
        let port = (machine.address(), PUBLISHED);
        let what = format!("{} answers on port {PUBLISHED}", machine.name());
        eventually_on_vm(&what, || {
            let reply = self.machines.client().get(port, "/", RESPONSE_TIMEOUT)?;
            ensure!(reply.status == 200, "status {}", reply.status);
            Ok(())
        })
    }

    /// Directs the requests to all machines except `machine`, if given. Fails if any earlier
    /// request failed.
    pub(crate) fn target_all_except(&self, machine: Option<&Machine>) -> Result<()> {
        self.watching()?.probe.set_targets(self.ports(machine));
        self.ensure_no_failed_requests()
    }

    /// Returns the results of the requests since the last call.
    pub(crate) fn requests(&self) -> Result<Window> {
        let watch = self.watching()?;
        let window = watch.probe.take()?;
        watch
            .answered
            .update(|sum| sum + window.sent - window.failed);
        println!("  seen: {window}");
        Ok(window)
    }

    /// Like `requests`, but fails if any request failed.
    pub(crate) fn ensure_no_failed_requests(&self) -> Result<()> {
        let window = self.requests()?;
        ensure!(
            window.failed == 0,
            "{} of {} requests failed",
            window.failed,
            window.sent
        );
        Ok(())
    }

    /// Waits until the cluster is healthy, and verifies that nothing was lost or duplicated.
    pub(crate) fn verify(&self) -> Result<String> {
        self.wait_stable()?;
        self.wait_all_replicas()?;
        self.ensure_no_failed_requests()?;
        let watch = self.watching()?;
        let requests = watch.answered.take();
        let writes = watch.ledger.audit(&self.managers())?;
        let duplicates = watch.slots.duplicates();
        ensure!(
            duplicates.is_empty(),
            "in one slot ran {}",
            duplicates.join("; ")
        );
        Ok(format!(
            "none of {requests} requests lost, none of {writes} writes so far, no duplicate tasks"
        ))
    }

    /// Returns the names of the service's containers on each machine.
    pub(crate) fn container_names(&self) -> Result<Vec<Vec<String>>> {
        let engines = self
            .machines
            .iter()
            .map(|it| it.engine().within(RESPONSE_TIMEOUT));
        engines.map(|it| it.service_containers(SERVICE)).collect()
    }

    /// Counts the service's containers on each machine, with 0 for one without power.
    fn containers(&self) -> Vec<usize> {
        let engines = self
            .machines
            .iter()
            .map(|it| it.engine().within(RESPONSE_TIMEOUT));
        let listed = engines.map(|engine| engine.service_containers(SERVICE));
        listed
            .map(|it| it.map_or(0, |containers| containers.len()))
            .collect()
    }

    fn managers(&self) -> Vec<Api> {
        let machines = self.machines.iter();
        machines
            .map(|it| it.swarmr_api().within(RESPONSE_TIMEOUT))
            .collect()
    }

    fn ports(&self, without: Option<&Machine>) -> Vec<SocketAddr> {
        let name = without.map(Machine::name);
        let machines = self.machines.iter();
        machines
            .filter(|machine| Some(machine.name()) != name)
            .map(|machine| SocketAddr::from((machine.address(), PUBLISHED)))
            .collect()
    }

    fn watching(&self) -> Result<&Watch> {
        self.watch.as_ref().context("nothing is watched yet")
    }
}

impl Fixture for Testbed {
    /// Prints the machines' logs after a failed step, and powers on those that are off.
    fn after_failure(&self) {
        for machine in self.machines.iter() {
            let log = machine.run("journalctl --unit swarmr --lines 100 --no-pager");
            match log.and_then(testhosts::Output::ok) {
                Ok(log) => println!("{}:\n{log}", machine.name()),
                Err(_) => drop(machine.power_on()),
            }
        }
        if let Some(watch) = &self.watch {
            watch.probe.set_targets(self.ports(None));
            // Do not count the failed step's errors against the next one.
            drop((watch.probe.take(), watch.slots.duplicates()));
            watch.answered.set(0);
        }
    }
}
