//! Turns hosts into nodes: inspects and checks all of them, installs what they lack, and then lets
//! them enter the cluster one at a time.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use swarmr_api_types::node::Reachability;
use swarmr_api_types::{Node, SwarmInfo, SwarmInit};
use swarmr_client::api;
use swarmr_spec::Role;
use swarmr_spec::shell::quote;
use tokio::time::Instant;

use super::Request;
use crate::commands::cluster::{get_swarm, token};
use crate::commands::node;
use crate::connect::context::Context;
use crate::connect::options::Global;
use crate::host::artifact::Artifact;
use crate::host::check::restic;
use crate::host::launch;
use crate::host::remote::facts::Facts;
use crate::host::remote::plan::{self, Entry, Goal, HostPlan};
use crate::host::remote::{Shell, change, preflight};
use crate::output::failure::{Exit, Failure};
use crate::output::{SafeText, safe_writeln, word};

/// The uploads to all hosts share this computer's link.
const CONCURRENT_HOSTS: usize = 8;
const READY_DEADLINE: Duration = Duration::from_secs(180);
const POLL_PERIOD: Duration = Duration::from_millis(100);
const PROMOTION: &str = "promote to a manager";

/// The user's options, as quoted arguments for the commands on the hosts.
#[derive(Debug)]
pub(super) struct NodeOptions {
    check: String,
    init: String,
    join: String,
}

/// Hosts that have not been changed.
pub(super) struct Hosts<'a> {
    context: &'a Context,
    request: &'a Request<'a>,
    shells: Vec<Shell>,
    pub(super) facts: Vec<Facts>,
}

/// Hosts that have everything installed.
pub(super) struct Prepared<'a> {
    hosts: Hosts<'a>,
    plans: Vec<HostPlan>,
    options: &'a NodeOptions,
}

impl NodeOptions {
    pub(super) fn new(
        global: &Global,
        request: &Request<'_>,
        creation: Option<&SwarmInit>,
    ) -> Self {
        let addresses = request.addresses;
        let [mut check, mut join] =
            [&request.machine.for_check(), request.machine].map(|machine| {
                let daemon = launch::options_for_another_host(global, machine);
                let mut words = Vec::from_iter(daemon.iter().map(|word| quote(word)));
                words.push(format!("--listen-addr {}", quote(&addresses.listen_addr)));
                words
            });
        join.push(format!("--availability {}", addresses.availability));
        if !addresses.data_path_addr.is_empty() {
            let address = quote(&addresses.data_path_addr);
            join.push(format!("--data-path-addr {address}"));
        }
        let mut init = join.clone();
        if let Some(creation) = creation {
            for pool in &creation.default_addr_pool {
                let option = format!("--default-addr-pool {}", quote(pool));
                check.push(option.clone());
                init.push(option);
            }
            if creation.subnet_size != 0 {
                let length = creation.subnet_size;
                init.push(format!("--default-addr-pool-mask-length {length}"));
            }
            if creation.data_path_port != 0 {
                init.push(format!("--data-path-port {}", creation.data_path_port));
            }
            if creation.auto_lock_managers {
                init.push("--autolock".to_owned());
            }
        }
        Self {
            check: check.join(" "),
            init: init.join(" "),
            join: join.join(" "),
        }
    }
}

impl<'a> Hosts<'a> {
    pub(super) async fn inspect(
        context: &'a Context,
        request: &'a Request<'a>,
    ) -> Result<Self, Failure> {
        // One at a time, because each login may prompt the user.
        let mut shells = Vec::new();
        for address in request.hosts {
            let shell = Shell::open(context, address).await;
            shells.push(shell.map_err(with_nothing_changed)?);
        }
        let gathering = shells.iter().map(|it| Facts::gather(it, request.machine));
        let facts = all(gathering).await.map_err(with_nothing_changed)?;
        Ok(Self {
            context,
            request,
            shells,
            facts,
        })
    }

    pub(super) fn first_as_manager(&self) -> Option<&SwarmInfo> {
        let member = self.facts.first()?.as_member();
        member.filter(|it| it.control_available)
    }

    /// Checks all hosts, and then changes them. Returns `None` after a dry run.
    pub(super) async fn prepare(
        self,
        mut goal: Goal,
        options: &'a NodeOptions,
    ) -> Result<Option<Prepared<'a>>, Failure> {
        if goal.artifacts.is_empty() && !self.facts.iter().all(|it| it.has_program("swarmr")) {
            goal.artifacts =
                Artifact::of_this_release(self.context).map_err(with_nothing_changed)?;
        }
        let plans = plan::plan(&goal, self.request.hosts, &self.facts);
        let prepared = Prepared {
            plans: plans.map_err(with_nothing_changed)?,
            hosts: self,
            options,
        };
        let result = prepared.check_and_change().await;
        let shells = stream::iter(&prepared.hosts.shells);
        let closing = shells.for_each_concurrent(CONCURRENT_HOSTS, |shell| shell.close());
        closing.await;
        result?;
        let is_dry_run = prepared.hosts.request.ssh.dry_run;
        if goal.grants_access
            && !is_dry_run
            && let Some(first) = prepared.hosts.shells.first()
            && first.retire_stale_connection().await
        {
            let step = "stop sharing your earlier SSH login, which lacks the group swarmr";
            prepared.report(first, step);
        }
        Ok((!is_dry_run).then_some(prepared))
    }
}

impl Prepared<'_> {
    pub(super) fn first_entry(&self) -> Option<Entry> {
        self.plans.first()?.entry
    }

    /// Makes a host a node unless it is one, and returns its ID once `manager` reports it as ready.
    pub(super) async fn enter(&self, index: usize, manager: &Context) -> Result<String, Failure> {
        let entered = self.run_entry(index, manager).await;
        let id = entered.map_err(with_retry_advice)?;
        let address = self.hosts.shells[index].address.to_string();
        let ready = wait_until_ready(manager, &id).await;
        ready.map_err(|failure| with_retry_advice(failure.about(&address)))?;
        Ok(id)
    }

    pub(super) fn print_nodes(&self, ids: &[String]) -> Result<(), Failure> {
        let is_quiet = self.hosts.request.is_quiet;
        let lines = self.hosts.shells.iter().zip(ids).map(|(shell, id)| {
            if is_quiet {
                id.clone()
            } else {
                format!("{}: node {id} is ready", shell.address)
            }
        });
        self.hosts.context.print(&SafeText::lines_of(lines))
    }

    async fn check_and_change(&self) -> Result<(), Failure> {
        let hosts = || self.hosts.shells.iter().zip(&self.plans);
        let checks = hosts().map(|(shell, plan)| self.check(shell, plan));
        all(checks).await.map_err(with_nothing_changed)?;
        if self.hosts.request.ssh.dry_run {
            return self.hosts.context.print(&self.describe());
        }
        let changes = hosts().map(|(shell, plan)| self.change(shell, plan));
        all(changes).await.map(drop).map_err(with_retry_advice)
    }

    async fn check(&self, shell: &Shell, plan: &HostPlan) -> Result<(), Failure> {
        let mut warnings = plan.warnings.clone();
        if plan.entry.is_some() {
            self.report(shell, "check the host");
            let socket = shell.address.socket();
            let arguments = format!("--socket {socket} {}", self.options.check);
            warnings.extend(preflight::run(shell, plan, &arguments).await?);
        }
        for warning in warnings {
            let line = format!("{}: warning: {warning}", shell.address);
            self.hosts.context.say(&line);
        }
        Ok(())
    }

    async fn change(&self, shell: &Shell, plan: &HostPlan) -> Result<(), Failure> {
        for change in &plan.changes {
            self.report(shell, &change.description);
            match change::run(shell, change, |step| self.report(shell, step)).await {
                Err(failure) if change.is_optional => self.hosts.context.say(&failure.message),
                result => result?,
            }
        }
        if self.hosts.request.machine.engine_socket().is_some() {
            let version = shell.run(&["restic", "version"], "").await.ok();
            if let Some(warning) = restic::warning(version.as_deref()) {
                let line = format!("{}: warning: {warning}", shell.address);
                self.hosts.context.say(&line);
            }
        }
        Ok(())
    }

    async fn run_entry(&self, index: usize, manager: &Context) -> Result<String, Failure> {
        let shell = &self.hosts.shells[index];
        let plan = &self.plans[index];
        let Some(entry) = plan.entry else {
            let member = self.hosts.facts[index].as_member();
            let id = member.map(|it| it.node_id.clone()).unwrap_or_default();
            if plan.is_promoted {
                self.report(shell, PROMOTION);
                node::edit(manager, &id, &[], |spec| {
                    spec.role = Role::Manager;
                    Ok(())
                })
                .await?;
            }
            return Ok(id);
        };
        let description = describe_entry(entry);
        self.report(shell, &description);
        let mut script = self.entry_script(shell, plan, entry);
        let mut input = String::new();
        if let Entry::Join(role) = entry {
            let swarm = get_swarm(manager).await?;
            let join_info = token::join_info(manager, &swarm, role).await?;
            script = format!("{script} {}", quote(&join_info.addr));
            input = join_info.token;
        }
        let id = shell.run_script(&description, &script, &input).await?;
        Ok(id.trim().to_owned())
    }

    /// A join still needs the manager's address as its last word.
    fn entry_script(&self, shell: &Shell, plan: &HostPlan, entry: Entry) -> String {
        let mut script = match entry {
            Entry::Init => format!("swarmr init {}", self.options.init),
            Entry::Join(_) => format!("swarmr join --token - {}", self.options.join),
        };
        if !plan.advertise_addr.is_empty() {
            script = format!("{script} --advertise-addr {}", quote(&plan.advertise_addr));
        }
        format!("{script} --socket {} --quiet", shell.address.socket())
    }

    fn describe(&self) -> SafeText {
        let mut text = SafeText::default();
        for (shell, plan) in self.hosts.shells.iter().zip(&self.plans) {
            safe_writeln!(text, "{}:", shell.address);
            if let Some(artifact) = &plan.artifact {
                safe_writeln!(text, "  copy {}", artifact.path.display());
            }
            for change in &plan.changes {
                safe_writeln!(text, "  {}\n    $ {}", change.description, change.script);
            }
            match plan.entry {
                Some(entry) => {
                    let script = self.entry_script(shell, plan, entry);
                    let manager = if entry == Entry::Init { "" } else { " MANAGER" };
                    let description = describe_entry(entry);
                    safe_writeln!(text, "  {}\n    $ {}{}", description, script, manager);
                }
                None if plan.is_promoted => safe_writeln!(text, "  {}", PROMOTION),
                None if plan.changes.is_empty() => safe_writeln!(text, "  nothing to do"),
                None => {}
            }
        }
        text
    }

    fn report(&self, shell: &Shell, step: &str) {
        if !self.hosts.request.is_quiet {
            let line = format!("{}: {step}", shell.address);
            self.hosts.context.say(&line);
        }
    }
}

pub(super) fn with_retry_advice(failure: Failure) -> Failure {
    with_advice(
        failure,
        "Fix that and run this command again. It continues where it stopped.",
    )
}

fn with_nothing_changed(failure: Failure) -> Failure {
    with_advice(failure, "No host was changed.")
}

fn with_advice(failure: Failure, advice: &str) -> Failure {
    let lines = failure.next.iter().cloned();
    let next = SafeText::join(lines.chain([SafeText::exact(advice)]), "\n");
    failure.next(next)
}

fn describe_entry(entry: Entry) -> String {
    match entry {
        Entry::Init => "create the cluster".to_owned(),
        Entry::Join(role) => format!("join as a {role}"),
    }
}

/// Runs the work of all hosts to its end, and returns the failures of all.
async fn all<T>(
    work: impl Iterator<Item = impl Future<Output = Result<T, Failure>>>,
) -> Result<Vec<T>, Failure> {
    let mut results = stream::iter(work).buffered(CONCURRENT_HOSTS);
    let mut values = Vec::new();
    let mut failures = Vec::new();
    while let Some(result) = results.next().await {
        match result {
            Ok(value) => values.push(value),
            Err(failure) => failures.push(failure),
        }
    }
    Failure::join(failures).map(|()| values)
}

/// Waits for a manager to vote too, so that the next one joins a cluster that has its quorum.
async fn wait_until_ready(manager: &Context, id: &str) -> Result<(), Failure> {
    let deadline = Instant::now() + READY_DEADLINE;
    loop {
        let reason = match manager.call(api::nodes::inspect(id)).await {
            Ok(node) => match unready_reason(&node) {
                Some(reason) => reason,
                None => return Ok(()),
            },
            // There may be an election.
            Err(failure) if matches!(failure.exit, Exit::Unreachable | Exit::TimedOut) => {
                failure.message.to_string()
            }
            Err(failure) if failure.exit == Exit::NotFound => {
                let message = format!(
                    "node {id} was removed from the cluster: run \"swarmr leave --force\" on its host"
                );
                return Err(Failure::new(Exit::NotFound, message));
            }
            Err(failure) => return Err(failure),
        };
        if Instant::now() > deadline {
            let seconds = READY_DEADLINE.as_secs();
            let message = format!("node {id} is not ready after {seconds} s: {reason}");
            return Err(Failure::new(Exit::TimedOut, message));
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}

fn unready_reason(node: &Node) -> Option<String> {
    let state = word(&node.status.state);
    if state != "ready" {
        let message = &node.status.message;
        return Some(format!("it is {state} {message}").trim_end().to_owned());
    }
    let status = node.manager_status.as_ref();
    let is_reachable = status.is_some_and(|it| it.reachability == Reachability::Reachable);
    let is_pending = node.spec.role == Role::Manager && !is_reachable;
    is_pending.then(|| "the leader does not reach it as a manager".to_owned())
}
