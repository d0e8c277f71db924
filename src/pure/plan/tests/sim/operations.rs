//! The script commands for volume operations. The script plays the worker, and means the newest operation.

use std::fmt::Write as _;

use swarmr_state::objects::volume::{
    Members, OperationChange, OperationStep, Restore, RestoreSource, VolumeOperation,
    VolumeRestore, Work,
};
use swarmr_state::{Op, Reply, Service};

use crate::show::clock;
use crate::words::duration;
use crate::world::World;

impl World {
    /// Runs a script command that begins with `operation`.
    pub(crate) fn operation_command(&mut self, words: &[&str]) -> Reply {
        let step = match *words {
            ["prepared"] => OperationStep::Prepared,
            ["replaced", volume] => OperationStep::Replaced {
                volume: volume.to_owned(),
                is_replaced: true,
            },
            ["finish", ref error @ ..] => OperationStep::Finish {
                error: (!error.is_empty()).then(|| error.join(" ")),
            },
            ["cancel"] => {
                let id = self.newest_operation().id;
                return self.change_operation(OperationChange::Cancel { id });
            }
            _ => return self.request_operation(words),
        };
        let id = self.newest_operation().id;
        self.change_operation(OperationChange::Advance { id, step })
    }

    fn request_operation(&mut self, words: &[&str]) -> Reply {
        let [verb, name, ref rest @ ..] = *words else {
            panic!("no such command: {words:?}");
        };
        let volume = name.to_owned();
        let node = self.state.volume_node(name).expect("a bound volume");
        let services = |key: &str| {
            let names = rest.iter().filter_map(|it| it.strip_prefix(key));
            let services = names.map(|it| self.state.find_service(it).expect("the service"));
            services.map(|it| it.id).collect()
        };
        let work = match verb {
            "backup" => Work::Archive { volume, node },
            "restore" => Work::Restore(Restore {
                volumes: vec![VolumeRestore {
                    volume,
                    node,
                    source: RestoreSource::Upload,
                }],
                rerun: services("rerun="),
                first: services("first="),
                ..Restore::default()
            }),
            "move" => Work::Move {
                volumes: vec![volume],
                from: node,
                to: self.state.find_node(rest[0]).expect("the node").id,
            },
            "failover" => {
                let plan = self.state.failover_plan(name, None, false);
                Work::Failover {
                    groups: vec![plan.expect("a replica").into()],
                    force: false,
                }
            }
            _ => panic!("no such command: {words:?}"),
        };
        let spec = self.state.operation_spec("admin".to_owned(), work);
        let members = match verb {
            "failover" => self.state.operation_members(&spec, self.time()),
            _ => Members::default(),
        };
        self.change_operation(OperationChange::Request {
            spec,
            release: None,
            members,
        })
    }

    fn change_operation(&mut self, change: OperationChange) -> Reply {
        self.propose(Op::ChangeOperation(Box::new(change)))
    }

    fn newest_operation(&self) -> &VolumeOperation {
        let newest = self.state.operations().max_by_key(|it| it.id);
        newest.expect("an operation")
    }

    /// Returns one line for each change of the phase, of the tasks that run, or of a maintenance page.
    pub(crate) fn watch_operation(&mut self, length: &str) -> String {
        let mut text = String::new();
        let mut last = String::new();
        self.advance(duration(length), |world| {
            let operation = world.newest_operation();
            let mut line = format!("{:9} |", operation.phase.word());
            for service in world.state.services() {
                let _ = write!(line, " {}", world.describe_member(service));
            }
            if let Some(error) = operation.error.as_ref().filter(|_| operation.has_ended()) {
                let _ = write!(line, " | {error}");
            }
            if line != last {
                let _ = writeln!(text, "{}  {line}", clock(world.now));
                last = line;
            }
        });
        text
    }

    fn describe_member(&self, service: &Service) -> String {
        let running = self.state.tasks_of(service.id).filter(|task| {
            task.running_since.is_some() && !task.has_ended() && self.state.is_on_live_node(task)
        });
        let nodes = running.filter_map(|task| Some(self.node_name(task.node?)));
        let nodes = Vec::from_iter(nodes).join(",");
        let page = self.state.is_in_maintenance_for_operation(service);
        let page = if page { " 503" } else { "" };
        format!("{}[{nodes}{page}]", service.name())
    }
}
