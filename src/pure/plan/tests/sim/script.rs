//! Runs simulation scripts. Lines that start with `> ` are commands, and each is followed by its
//! output.
//!
//! ```text
//! cluster N                          N nodes n1 … nN; the first is a manager
//! node add NAME [cpus=N] [memory=N] [arch=A] [has=ssd:3,card:a] [device=gpu:0] [plugin=Log:x] [LABEL=VALUE …]
//!                                    (resources by count or name, devices at /dev/KIND-ID)
//! node up|down|active|pause|drain|rm|break NAME       (every container fails on a broken node)
//! node promote|demote NAME           to a manager, to a worker
//! node drain NAME now|LENGTH         tasks that remain after that time are stopped
//! node shutdown|boot NAME            its host shuts down gracefully, or returns
//! node label NAME LABEL=VALUE · node cpus NAME N · node has NAME ssd:1 · node device NAME gpu:0
//! node taint|untaint NAME TAINT
//! namespace NAME [weight=N] [quota=LIST] · shares
//! network create NAME [SUBNET]
//! service create|update NAME WORD=VALUE …      (specs.rs defines the keys)
//! service scale NAME=N · service rollback NAME [REVISION] · service rebalance|rm NAME
//! service promote|finish|pause|resume|restart|stop|start NAME   (finish promotes to the end)
//! revisions NAME
//! service plan NAME WORD=VALUE …     a dry run of an update or a creation
//! explain NAME                       why its tasks wait
//! service run NAME                   runs a job now
//! clock TIME · jump LENGTH           time passes without a leader and without reports
//! wall clock +LENGTH|-LENGTH         from now on, the leader's clock is wrong by that much
//! image works|missing|fails|hangs|stalls|stays NAME · image crashes|exits NAME after=3s
//! fail NAME.SLOT · complete NAME.SLOT · unready NAME.SLOT · ready NAME.SLOT
//! late NAME.SLOT                     an abandoned task turns out to have completed
//! pod delete|evict|force NAME.SLOT · claim NAME      requests of Kubernetes clients (workloads.rs)
//! history limit N                    number of finished tasks to keep
//! load NAME cpu=80% cpu=4.8 requests=300 callers=0 QUEUE=30 …   the load on its tasks (loads.rs); ? is unknown
//! call NAME                          a client connects to it
//! scaling NAME                       the recommended replica count and the scaling history
//! advance LENGTH                     time passes without output
//! watch NAME LENGTH                  one line whenever the service's slots change
//! volume create|delete|bind|move NAME NODE · volume release|cancel NAME · volumes
//! transfers fail|work
//! protect destination NAME · protect cluster POLICY · protect failover NAME [force] · protection
//! protect volume NAME [replicate=TEXT] [backup=TEXT]
//! protect fault NODE holder|source|image     what goes wrong with the replicas on that node
//! operation backup|failover VOLUME · operation move VOLUME NODE · operation restore VOLUME [rerun=NAME] [first=NAME]
//! operation prepared|cancel · operation replaced VOLUME · operation finish [ERROR] · operation watch LENGTH
//! node unreachable NAME              its daemon stops, and its containers keep running
//! leader crash                       another manager takes over
//! managers N                         enables the autopilot with N managers
//! managers watch LENGTH              one line for each role change, then the final status
//! show · history NAME · runs NAME · nodes · count
//! ```

use std::collections::BTreeMap;
use std::fmt::Write as _;

use swarmr_spec::network::{Ipam, IpamConfig};
use swarmr_spec::{Availability, Nanos, NetworkId, NetworkSpec, NodeId, Role};
use swarmr_state::command::{ServiceAction, ServiceChange};
use swarmr_state::objects::job::Removal;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::TaskState;
use swarmr_state::objects::volume::VolumeAction;
use swarmr_state::{Op, Reply, Service};

use crate::loads;
use crate::nodes::Machine;
use crate::show::clock;
use crate::specs::{Settings, spec};
use crate::words::{device, duration, image, list, number, resource};
use crate::world::World;

pub(crate) struct Script {
    pub(crate) world: World,
    /// The settings of each service, so that an update lists only what changes.
    words: BTreeMap<String, Settings>,
}

/// Runs a script and returns it with the recorded output replaced by the actual output.
pub(crate) fn run(text: &str) -> String {
    let mut script = Script::new();
    let mut output = String::new();
    for line in text.lines() {
        if line.starts_with('#') {
            let _ = writeln!(output, "{line}");
        } else if let Some(command) = line.strip_prefix("> ") {
            let _ = writeln!(output, "{line}");
            output.push_str(&script.command(command));
        }
    }
    output
}

impl Script {
    pub(crate) fn new() -> Self {
        Self {
            world: World::new(7),
            words: BTreeMap::new(),
        }
    }

    pub(crate) fn command(&mut self, command: &str) -> String {
        let words: Vec<&str> = command.split_whitespace().collect();
        let reply = match words.as_slice() {
            ["cluster", count] => {
                for n in 2..=number(count) {
                    self.world.add_node(&Machine::named(&format!("n{n}")));
                }
                Reply::Done
            }
            ["node", "add", name, words @ ..] => self.add_node(name, words),
            ["node", "label", name, label] => {
                let (label, value) = label.split_once('=').expect("LABEL=VALUE");
                let node = self.node(name);
                self.world.label_node(node, label, value)
            }
            ["node", verb @ ("taint" | "untaint"), name, taint] => {
                let node = self.node(name);
                self.world.taint_node(node, taint, *verb == "taint")
            }
            ["namespace", name, words @ ..] => self.world.write_namespace(name, words),
            ["pod", verb, name] => self.world.delete_pod(verb, name),
            ["claim", name] => self.world.create_claim(name),
            ["shares"] => return self.with_time_header(World::shares),
            [verb @ ("ready" | "unready"), name] => {
                let task = self.world.task_named(name).expect("the task");
                self.world.agents.set_ready(task, *verb == "ready");
                return String::new();
            }
            ["node", "cpus", name, cpus] => {
                let node = self.node(name);
                self.world.resize_node(node, number(cpus));
                Reply::Done
            }
            ["node", "has", name, resources @ ..] => {
                let node = self.node(name);
                let resources = resources.iter().flat_map(|it| list(it)).map(resource);
                let resources = resources.collect();
                self.world.describe_node(node, |description| {
                    description.generic_resources = resources
                });
                Reply::Done
            }
            ["node", "device", name, devices @ ..] => {
                let node = self.node(name);
                let devices = devices.iter().flat_map(|it| list(it)).map(device).collect();
                self.world
                    .describe_node(node, |description| description.devices = devices);
                Reply::Done
            }
            ["node", "drain", name, limit] => {
                let limit = match *limit {
                    "now" => Nanos::ZERO,
                    limit => duration(limit),
                };
                let node = self.node(name);
                self.world.drain(node, Some(limit))
            }
            ["volume", verb, name, node @ ..] => {
                self.volume_verb(verb, name, node.first().copied())
            }
            ["volumes"] => return self.with_time_header(World::volumes),
            ["protect", words @ ..] => self.world.protection_command(words),
            ["operation", "watch", time] => return self.world.watch_operation(time),
            ["operation", words @ ..] => self.world.operation_command(words),
            ["protection"] => return self.with_time_header(World::protection),
            ["transfers", behaviour] => {
                self.world.disks.transfer_error =
                    (*behaviour == "fail").then(|| "no space left".to_owned());
                return String::new();
            }
            ["node", verb, name] => self.node_verb(verb, name),
            ["network", "create", name, subnet @ ..] => self.create_network(name, subnet),
            ["service", "create", name, words @ ..] => {
                let spec = self.updated_spec(name, words);
                self.world.create_service(spec)
            }
            ["service", "update", name, words @ ..] => {
                let spec = self.updated_spec(name, words);
                self.change(name, ServiceChange::Spec(spec))
            }
            ["service", "plan", name, words @ ..] => return self.dry_run(name, words),
            ["explain", name] => return self.with_time_header(|world| world.explain(name)),
            ["service", "scale", scale] => {
                let (name, count) = scale.split_once('=').expect("NAME=COUNT");
                let spec = self.updated_spec(name, &[&format!("replicas={count}")]);
                self.change(name, ServiceChange::Spec(spec))
            }
            ["service", "rollback", name] => self.change(name, ServiceChange::RollBack),
            ["service", "rollback", name, revision] => {
                let revision = number(revision);
                self.steer(name, |_| ServiceAction::RollBackTo { revision })
            }
            ["service", verb @ ("promote" | "finish"), name] => {
                let to_the_end = *verb == "finish";
                self.steer(name, |service| ServiceAction::Promote {
                    from: service.rollout.as_ref().map_or(0, |rollout| rollout.step),
                    to_the_end,
                })
            }
            ["service", "pause", name] => self.steer(name, |_| ServiceAction::Pause),
            ["service", "resume", name] => self.steer(name, |_| ServiceAction::Resume),
            ["service", "restart", name] => {
                let seen = self.world.state.index();
                self.steer(name, |_| ServiceAction::Restart { seen })
            }
            ["service", "stop", name] => self.steer(name, |_| ServiceAction::Stop),
            ["service", "start", name] => self.steer(name, |_| ServiceAction::Start),
            ["revisions", name] => return self.with_time_header(|world| world.revisions(name)),
            ["service", "rebalance", name] => {
                let service = self.world.state.find_service(name).expect("the service").id;
                self.world.propose(Op::Rebalance { service })
            }
            ["service", "rm", name] => {
                let id = self.world.state.find_service(name).expect("the service").id;
                self.world.propose(Op::RemoveService { id })
            }
            ["service", "run", name] => {
                let id = self.world.state.find_service(name).expect("the service").id;
                self.world.run_job(id)
            }
            ["clock", time] => {
                self.world.jump(time.parse().expect("a time of RFC 3339"));
                Reply::Done
            }
            ["wall", "clock", error] => self.world.set_wall_clock(duration(error)),
            ["jump", time] => {
                self.world.jump(self.world.now + duration(time));
                Reply::Done
            }
            ["image", behaviour, name, words @ ..] => {
                self.world
                    .agents
                    .set_image(name, image(behaviour, words.first().copied()));
                return String::new();
            }
            ["fail", name] => return self.end(name, TaskState::Failed),
            ["fail", name, code] => {
                let task = self.world.task_named(name).expect("the task");
                let code = code.parse().expect("an exit code");
                self.world.agents.set_exit_code(task, code);
                return self.end(name, TaskState::Failed);
            }
            ["job", "delete", name, run] => self.steer(name, |_| ServiceAction::RemoveRun {
                run: number(run),
                removal: Removal::Background,
            }),
            ["complete", name] => return self.end(name, TaskState::Complete),
            ["late", name] => {
                let task = self.world.stopping_task(name).expect("a task given up");
                self.world.agents.complete(task);
                return String::new();
            }
            ["history", "limit", limit] => {
                let limit = limit.parse().expect("a whole number");
                self.world.limit_history(limit);
                Reply::Done
            }
            ["managers", "watch", time] => return self.world.watch_managers(duration(time)),
            ["managers", count] => {
                let count = count.parse().expect("a few");
                self.world.set_desired_managers(count)
            }
            ["load", name, words @ ..] => {
                let load = self.world.loads.entry((*name).to_owned()).or_default();
                words.iter().for_each(|word| loads::put(load, word));
                return String::new();
            }
            ["call", name] => self.world.call(name),
            ["scaling", name] => return self.with_time_header(|world| world.scaling(name)),
            ["advance", time] => {
                self.world.advance(duration(time), |_| {});
                return String::new();
            }
            ["watch", name, time] => return self.watch(name, time),
            ["leader", "crash"] => {
                self.world.crash_leader();
                self.world.plan();
                let changes = self.world.changes().count();
                return format!("{changes} changes by the new leader\n");
            }
            ["show"] => return self.with_time_header(World::show),
            ["nodes"] => return self.world.nodes(),
            ["count"] => return self.world.count(),
            ["runs", name] => return self.with_time_header(|world| world.runs(name)),
            ["history", name] => return self.with_time_header(|world| world.history(name)),
            _ => panic!("no such command: {command}"),
        };
        self.world.plan();
        match reply {
            Reply::Rejected(why) => format!("refused: {why}\n"),
            Reply::Done | Reply::Written { .. } | Reply::Planned { .. } => String::new(),
        }
    }

    fn with_time_header(&self, show: impl FnOnce(&World) -> String) -> String {
        format!("--- {}\n{}", clock(self.world.now), show(&self.world))
    }

    fn node(&self, name: &str) -> NodeId {
        self.world.state.find_node(name).expect("the node").id
    }

    fn add_node(&mut self, name: &str, words: &[&str]) -> Reply {
        let mut machine = Machine::named(name);
        let mut labels = Vec::new();
        for word in words {
            match word.split_once('=').expect("KEY=VALUE") {
                ("cpus", cpus) => machine.cpus = i64::try_from(number(cpus)).expect("few"),
                ("memory", gib) => machine.memory_gib = i64::try_from(number(gib)).expect("few"),
                ("has", resources) => machine.has = list(resources).map(resource).collect(),
                ("device", devices) => machine.devices = list(devices).map(device).collect(),
                ("plugin", plugins) => {
                    let pair = |text: &str| {
                        let (kind, name) = text.split_once(':').expect("KIND:NAME");
                        (kind.to_owned(), name.to_owned())
                    };
                    machine.plugins = list(plugins).map(pair).collect();
                }
                ("arch", architecture) => machine.architecture = architecture.to_owned(),
                label => labels.push(label),
            }
        }
        let node = self.world.add_node(&machine);
        for (label, value) in labels {
            self.world.label_node(node, label, value);
        }
        Reply::Done
    }

    fn volume_verb(&mut self, verb: &str, name: &str, node: Option<&str>) -> Reply {
        match (verb, node.map(|node| self.node(node))) {
            ("create", Some(node)) => self.world.disks.create(node, name),
            ("delete", Some(node)) => self.world.disks.delete(node, name),
            ("bind", Some(node)) => {
                return self.world.change_volume(name, VolumeAction::Bind { node });
            }
            ("move", Some(to)) => return self.world.change_volume(name, VolumeAction::Move { to }),
            ("release", None) => return self.world.change_volume(name, VolumeAction::Release),
            ("cancel", None) => return self.world.change_volume(name, VolumeAction::CancelMove),
            _ => panic!("no such verb: {verb}"),
        }
        self.world.report_volumes();
        Reply::Done
    }

    fn node_verb(&mut self, verb: &str, name: &str) -> Reply {
        let node = self.node(name);
        let availability = match verb {
            "active" => Availability::Active,
            "pause" => Availability::Pause,
            "drain" => Availability::Drain,
            "shutdown" => return self.world.shut_down(node),
            "boot" => {
                self.world
                    .describe_node(node, |description| description.start += 1);
                self.world.observe(node, NodeState::Ready);
                return Reply::Done;
            }
            "unreachable" => return self.world.stop_daemon(node),
            "promote" => return self.world.set_role(node, Role::Manager),
            "demote" => return self.world.set_role(node, Role::Worker),
            "break" => {
                self.world.agents.break_node(node);
                return Reply::Done;
            }
            "up" | "down" => {
                let state = if verb == "up" {
                    NodeState::Ready
                } else {
                    NodeState::Down
                };
                self.world.observe(node, state);
                return Reply::Done;
            }
            "rm" => {
                return self.world.propose(Op::RemoveNode {
                    id: node,
                    force: false,
                });
            }
            _ => panic!("no such verb: {verb}"),
        };
        self.world.set_availability(node, availability)
    }

    fn create_network(&mut self, name: &str, subnet: &[&str]) -> Reply {
        let id = NetworkId::from_bits(self.world.id());
        let config = subnet.iter().map(|subnet| IpamConfig {
            subnet: (*subnet).to_owned(),
            ..IpamConfig::default()
        });
        let spec = NetworkSpec {
            name: name.to_owned(),
            ipam: Ipam {
                driver: String::new(),
                config: config.collect(),
            },
            ..NetworkSpec::default()
        };
        self.world.propose(Op::CreateNetwork {
            id,
            spec: Box::new(spec),
        })
    }

    fn updated_spec(&mut self, name: &str, words: &[&str]) -> swarmr_spec::ServiceSpec {
        let known = self.words.entry(name.to_owned()).or_default();
        for word in words {
            let (key, value) = word.split_once('=').expect("KEY=VALUE");
            known.insert(key.to_owned(), value.to_owned());
        }
        let mut known = known.clone();
        if let Some(network) = known.get_mut("network") {
            let found = self.world.state.find_network(network);
            *network = found.expect("the network").id.to_string();
        }
        spec(name, &known)
    }

    /// Performs a dry run. The given settings are not kept.
    fn dry_run(&mut self, name: &str, words: &[&str]) -> String {
        let known = self.words.get(name).cloned();
        let spec = self.updated_spec(name, words);
        match known {
            Some(known) => self.words.insert(name.to_owned(), known),
            None => self.words.remove(name),
        };
        self.world.dry_run(name, spec)
    }

    fn change(&mut self, name: &str, change: ServiceChange) -> Reply {
        let id = self.world.state.find_service(name).expect("the service").id;
        self.world.change_service(id, change)
    }

    fn steer(&mut self, name: &str, steer: impl FnOnce(&Service) -> ServiceAction) -> Reply {
        let service = self.world.state.find_service(name).expect("the service");
        let id = service.id;
        let steer = steer(service);
        self.world.propose(Op::SteerService { id, steer })
    }

    fn end(&mut self, name: &str, state: TaskState) -> String {
        let task = self.world.task_named(name);
        if task.is_some_and(|task| self.world.agents.end(task, state)) {
            String::new()
        } else {
            format!("{name} does not run\n")
        }
    }

    fn watch(&mut self, name: &str, time: &str) -> String {
        let mut output = String::new();
        let mut last = String::new();
        self.world.advance(duration(time), |world| {
            let line = world.slots_line(name);
            if line != last {
                let _ = writeln!(output, "{:<5} {line}", clock(world.now));
                last = line;
            }
        });
        output
    }
}
