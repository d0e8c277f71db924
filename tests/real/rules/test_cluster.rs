//! A cluster of three engines, with helpers to run commands and query the engines.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::Value;
use testhosts::{Fixture, Host, Hosts, Output, Setup, eventually, eventually_by_command};

use crate::real::{WAIT_LIMIT, form, form_with_one_manager, init, join_as};

/// Timeout for a command. One that takes longer is waiting for something that will not happen.
const COMMAND_LIMIT_SECONDS: u32 = 90;

/// A container as its engine reports it.
#[derive(Debug, Clone)]
pub(super) struct Container {
    /// Index of its host in the cluster, from 0.
    pub(super) host: usize,
    pub(super) id: String,
    pub(super) name: String,
    pub(super) image: String,
    /// Docker's state: `created`, `running`, `exited`, …
    pub(super) state: String,
    /// Its name within a task of several containers, or empty.
    pub(super) member: String,
}

impl Container {
    pub(super) fn runs(&self) -> bool {
        self.state == "running"
    }

    /// Returns whether this is an init container.
    pub(super) fn is_init(&self) -> bool {
        self.name.contains(".init-")
    }

    fn is_of(&self, service: &str) -> bool {
        let rest = self.name.strip_prefix(service);
        rest.is_some_and(|rest| rest.starts_with('.'))
    }
}

/// Returns whether a host's own daemon reports that it is the leader.
fn is_leader(host: &Host) -> bool {
    let text = host.swarmr(&["node", "inspect", "self", "-f", "{{.ManagerStatus.Leader}}"]);
    text.is_ok_and(|output| output.stdout.trim() == "true")
}

/// How many of the three hosts are managers.
#[derive(Debug, Clone, Copy)]
pub(super) enum Managers {
    /// Only h1, which needs much less CPU time.
    One,
    /// For rules that stop managers or examine their state.
    Three,
}

pub(super) struct TestCluster {
    pub(super) hosts: Hosts,
    /// Services that outlive the rule that created them.
    kept: RefCell<BTreeSet<String>>,
}

impl TestCluster {
    pub(super) fn new(managers: Managers) -> Result<Self> {
        Self::with_daemons(managers, |_| Ok(Vec::new()))
    }

    /// Creates a cluster of the manager h1 and the worker h2. h3 can join later.
    pub(super) fn of_two() -> Result<Self> {
        let cluster = Self::on_hosts(|_| Ok(Vec::new()))?;
        init(&cluster.hosts[0])?;
        cluster.join(1)?;
        Ok(cluster)
    }

    pub(super) fn join(&self, host: usize) -> Result<()> {
        join_as(&self.hosts[0], &self.hosts[host], "worker")
    }

    /// Creates a cluster. `flags` returns the flags for a host's daemon, and may prepare the host.
    pub(super) fn with_daemons(
        managers: Managers,
        flags: impl Fn(&Host) -> Result<Vec<&'static str>> + Sync,
    ) -> Result<Self> {
        let cluster = Self::on_hosts(flags)?;
        match managers {
            Managers::One => form_with_one_manager(&cluster.hosts)?,
            Managers::Three => form(&cluster.hosts)?,
        }
        Ok(cluster)
    }

    fn on_hosts(flags: impl Fn(&Host) -> Result<Vec<&'static str>> + Sync) -> Result<Self> {
        let hosts = Hosts::with_engines(&Setup::swarmr(3, env!("CARGO_BIN_EXE_swarmr")))?;
        hosts.each(|host| host.start_daemon(&flags(host)?))?;
        Ok(Self {
            hosts,
            kept: RefCell::default(),
        })
    }

    pub(super) fn leader(&self) -> Result<&Host> {
        self.until("there is a leader", || {
            let leader = self.hosts.iter().find(|host| is_leader(host));
            leader.context("no host is the leader")
        })
    }

    /// Waits for a leader other than `last` and returns it.
    pub(super) fn wait_for_new_leader(&self, last: &Host) -> Result<&Host> {
        self.until("another manager is the leader", || {
            let mut others = self.hosts.iter().filter(|host| host.name() != last.name());
            others
                .find(|host| is_leader(host))
                .context("no host is the leader")
        })
    }

    /// Runs a `swarmr` command line in a shell on the first host. The command must succeed.
    pub(super) fn swarmr(&self, line: &str) -> Result<String> {
        self.try_swarmr(line)?.ok()
    }

    /// Like `swarmr`, but for commands that may fail.
    pub(super) fn try_swarmr(&self, line: &str) -> Result<Output> {
        let output = self.hosts[0].sh(&format!("timeout {COMMAND_LIMIT_SECONDS} swarmr {line}"))?;
        Ok(Output {
            command: format!("swarmr {line}"),
            ..output
        })
    }

    /// Creates a service without waiting for it. `rest` holds flags, the image and the command.
    pub(super) fn create(&self, name: &str, rest: &str) -> Result<()> {
        let common = "--detach --quiet --stop-grace-period 1s --name";
        self.swarmr(&format!("service create {common} {name} {rest}"))
            .map(drop)
    }

    /// Lets a service outlive the rule that creates it.
    pub(super) fn keep(&self, service: &str) {
        self.kept.borrow_mut().insert(service.to_owned());
    }

    /// Returns all containers of a service, including exited and init containers.
    pub(super) fn containers(&self, service: &str) -> Result<Vec<Container>> {
        let mut found = self.all_containers()?;
        found.retain(|container| container.is_of(service));
        Ok(found)
    }

    /// Returns a service's running containers, without init containers.
    pub(super) fn running(&self, service: &str) -> Result<Vec<Container>> {
        let mut found = self.containers(service)?;
        found.retain(|container| container.runs() && !container.is_init());
        Ok(found)
    }

    /// Waits for a service's only running container, apart from a sandbox, and returns it.
    pub(super) fn wait_for_only_container(&self, service: &str) -> Result<Container> {
        self.until(&format!("one container of {service} runs"), || {
            let mut running = self.running(service)?;
            running.retain(|it| !it.name.ends_with(".sandbox"));
            ensure!(running.len() == 1, "{running:?} do");
            running.into_iter().next().context("none does")
        })
    }

    /// Waits for a running container with this name within a task of the service.
    pub(super) fn member(&self, service: &str, member: &str) -> Result<Container> {
        self.until(&format!("container {member} of {service} runs"), || {
            let mut running = self.running(service)?.into_iter();
            running
                .find(|it| it.member == member)
                .context("it does not")
        })
    }

    /// Waits for the running container of a slot.
    pub(super) fn slot(&self, service: &str, slot: u64) -> Result<Container> {
        self.wait_for_only_container(&format!("{service}.{slot}"))
    }

    /// Waits until a shell script in a container prints `expected`.
    pub(super) fn wait_for_output(
        &self,
        container: &Container,
        script: &str,
        expected: &str,
    ) -> Result<()> {
        eventually_by_command(
            &format!("`{script}` prints {expected:?}"),
            WAIT_LIMIT,
            || {
                let printed = self.exec(container, script)?;
                ensure!(printed.trim() == expected, "it prints {printed:?}");
                Ok(())
            },
        )
    }

    /// Returns the number of a service's running containers on each host.
    pub(super) fn counts(&self, service: &str) -> Result<[usize; 3]> {
        let mut counts = [0; 3];
        for container in self.running(service)? {
            counts[container.host] += 1;
        }
        Ok(counts)
    }

    /// Waits until the per-host counts of a service's running containers satisfy `is_expected`.
    pub(super) fn counted(
        &self,
        service: &str,
        expected: &str,
        is_expected: impl Fn([usize; 3]) -> bool,
    ) -> Result<[usize; 3]> {
        self.until(&format!("containers of {service}: {expected}"), || {
            let counts = self.counts(service)?;
            ensure!(is_expected(counts), "{counts:?} run");
            Ok(counts)
        })
    }

    /// Waits for exactly these per-host counts.
    pub(super) fn wait_for_spread(
        &self,
        service: &str,
        expected: [usize; 3],
    ) -> Result<[usize; 3]> {
        self.counted(service, &format!("{expected:?}"), |counts| {
            counts == expected
        })
    }

    /// Waits until a service has exactly `count` running containers, all with this image.
    pub(super) fn wait_for_image(
        &self,
        service: &str,
        image: &str,
        count: usize,
    ) -> Result<[usize; 3]> {
        self.until(
            &format!("{count} containers of {service} of {image}"),
            || {
                let running = self.running(service)?;
                let right = running.iter().filter(|it| it.image == image).count();
                let all = running.len();
                ensure!(right == count && all == count, "{right} of {all} are");
                self.counts(service)
            },
        )
    }

    /// Returns the IDs of the running containers.
    pub(super) fn ids(&self, service: &str) -> Result<BTreeSet<String>> {
        let running = self.running(service)?;
        Ok(running.into_iter().map(|container| container.id).collect())
    }

    /// Returns the result of `docker inspect` for a container.
    pub(super) fn inspect(&self, container: &Container) -> Result<Value> {
        let path = format!("/containers/{}/json", container.id);
        self.hosts[container.host]
            .engine()?
            .send("GET", &path, "", b"")?
            .json()
    }

    /// Returns a container's start and finish times, formatted to sort as strings.
    pub(super) fn lifetime(&self, container: &Container) -> Result<(String, String)> {
        let state = &self.inspect(container)?["State"];
        let moment = |key: &str| -> Result<String> {
            let text = state[key].as_str().with_context(|| format!("no {key}"))?;
            // Go omits trailing zeros in the fraction.
            let (second, fraction) = text
                .trim_end_matches('Z')
                .split_once('.')
                .unwrap_or((text, ""));
            Ok(format!("{}.{fraction:0<9}", second.trim_end_matches('Z')))
        };
        Ok((moment("StartedAt")?, moment("FinishedAt")?))
    }

    /// Runs a shell script in a container and returns its output.
    pub(super) fn exec(&self, container: &Container, script: &str) -> Result<String> {
        self.hosts[container.host]
            .docker(&["exec", &container.id, "sh", "-c", script])?
            .ok()
    }

    /// Creates the file for which a container waits before it exits. The command is detached, because
    /// that exit would kill it.
    pub(super) fn let_finish(&self, container: &Container) -> Result<()> {
        let words = ["exec", "--detach", &container.id, "sh", "-c", ": >/tmp/go"];
        self.hosts[container.host].docker(&words)?.ok().map(drop)
    }

    /// Waits until `service ps` shows this reason for a task of the service.
    pub(super) fn wait_for_task_reason(&self, service: &str, reason: &str) -> Result<String> {
        let what = format!("a task of {service} reports {reason:?}");
        eventually_by_command(&what, WAIT_LIMIT, || {
            let tasks = self.tasks(service)?;
            let line = tasks.lines().find(|line| line.contains(reason));
            line.map(str::to_owned).ok_or_else(|| anyhow!("{tasks}"))
        })
    }

    /// Returns the output of `service ps`, one line per task.
    pub(super) fn tasks(&self, service: &str) -> Result<String> {
        let format =
            "{{.Name}} {{.Node}} {{.Image}} {{.DesiredState}} {{.CurrentState}} {{.Error}}";
        self.swarmr(&format!(
            "service ps --no-trunc --format '{format}' {service}"
        ))
    }

    /// Returns a field of a service from `service inspect`.
    pub(super) fn field(&self, service: &str, format: &str) -> Result<String> {
        self.swarmr(&format!("service inspect --format '{format}' {service}"))
    }

    /// Waits until the service's update is in this state.
    pub(super) fn wait_for_update_state(&self, service: &str, state: &str) -> Result<String> {
        let what = format!("the update of {service} is {state}");
        eventually_by_command(&what, WAIT_LIMIT, || {
            let now = self.field(service, "{{.UpdateStatus.State}} {{.UpdateStatus.Message}}")?;
            ensure!(now.split(' ').next() == Some(state), "{now}");
            Ok(now)
        })
    }

    pub(super) fn until<T>(&self, what: &str, check: impl FnMut() -> Result<T>) -> Result<T> {
        eventually(what, WAIT_LIMIT, check)
    }

    /// Checks a condition repeatedly for `time`, and fails as soon as it does not hold.
    pub(super) fn consistently(
        &self,
        time: Duration,
        check: impl Fn() -> Result<()>,
    ) -> Result<()> {
        let begin = std::time::Instant::now();
        while begin.elapsed() < time {
            check()?;
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// Returns what swarmr and the engines report about all services, for diagnosis.
    pub(super) fn diagnostics(&self) -> String {
        let tasks = self.try_swarmr("service ps --no-trunc $(swarmr service ls -q)");
        let tasks = tasks.map(|output| output.to_string()).unwrap_or_default();
        let containers = self.all_containers().unwrap_or_default();
        let containers: Vec<String> = containers
            .iter()
            .map(|it| format!("h{} {} {}", it.host + 1, it.name, it.state))
            .collect();
        format!("{tasks}\n  engines: {}\n", containers.join(", "))
    }

    fn all_containers(&self) -> Result<Vec<Container>> {
        let mut all = Vec::new();
        for (host, engine) in self.hosts.iter().enumerate() {
            if !engine.is_on() {
                continue;
            }
            let path = "/containers/json?all=1";
            let listed = engine.engine()?.send("GET", path, "", b"")?.json()?;
            for container in listed.as_array().context("no list of containers")? {
                let text = |key: &str| container[key].as_str().unwrap_or_default().to_owned();
                let name = container["Names"][0].as_str().unwrap_or_default();
                let member = container["Labels"]["io.swarmr.container"].as_str();
                all.push(Container {
                    host,
                    id: text("Id"),
                    name: name.trim_start_matches('/').to_owned(),
                    image: text("Image"),
                    state: text("State"),
                    member: member.unwrap_or_default().to_owned(),
                });
            }
        }
        Ok(all)
    }
}

impl Fixture for TestCluster {
    fn after_failure(&self) {
        println!("{}", self.diagnostics());
    }

    /// Removes the services that rules created, except kept ones, and activates all nodes.
    fn clean_up(&self) -> Result<()> {
        let kept = self.kept.borrow();
        let api = self.hosts[0].swarmr_api()?;
        let services = api.get("/services")?;
        for service in services.as_array().context("no list of services")? {
            let name = service["Spec"]["Name"].as_str().context("no name")?;
            if !kept.contains(name) {
                api.delete(&format!("/services/{name}"))?;
            }
        }
        let nodes = api.get("/nodes")?;
        for node in nodes.as_array().context("no list of nodes")? {
            if node["Spec"]["Availability"] != "active" {
                let id = node["ID"].as_str().context("no ID")?;
                self.swarmr(&format!("node activate {id}"))?;
            }
        }
        self.until("nothing is left of a rule", || {
            let mut left = self.all_containers()?;
            left.retain(|it| !kept.iter().any(|service| it.is_of(service)));
            let names: Vec<&str> = left.iter().map(|it| it.name.as_str()).collect();
            ensure!(names.is_empty(), "{names:?}");
            Ok(())
        })
    }

    fn logs(&self) -> String {
        self.hosts.logs()
    }
}
