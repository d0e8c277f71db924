//! Random histories: events that can happen to a cluster, in any order.

use proptest::prelude::*;
use swarmr_spec::device::Device;
use swarmr_spec::generic::GenericResource;
use swarmr_spec::{Availability, Mode, Nanos, NodeId, ServiceId, extension};
use swarmr_state::command::{ServiceAction, ServiceChange};
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::TaskState;
use swarmr_state::{Op, Service};

use crate::agents::Image;
use crate::nodes::Machine;
use crate::shapes::{Shape, shape};
use crate::specs::spec;
use crate::world::World;

/// One event. Indexes select among the nodes, services or tasks that exist at the time.
#[expect(clippy::large_enum_variant, reason = "a few of each history")]
#[derive(Debug, Clone)]
pub(crate) enum Event {
    AddNode,
    NodeDown(usize),
    NodeUp(usize),
    RemoveNode(usize),
    Availability(usize, Availability),
    Drain(usize, u8),
    LabelNode(usize, bool),
    Create(Shape),
    Update(usize, u8),
    Scale(usize, u64),
    Constrain(usize, bool),
    Strategy(usize, bool),
    /// Restores a node's full inventory if `true`, and otherwise reduces it to one of each
    /// resource.
    Inventory(usize, bool),
    RollBack(usize),
    RollBackTo(usize, u64),
    ApplyAction(usize, Verb),
    Rebalance(usize),
    RemoveService(usize),
    Fail(usize),
    Complete(usize),
    SetImageBehaviour(u8, Image),
    LimitHistory(i64),
    /// Runs a job now.
    Run(usize),
    /// Suspends or resumes a job's schedule.
    Suspend(usize, bool),
    LeaderCrash,
    /// The leader crashes after this many of its changes are committed.
    CrashHalfway(u8),
    Advance(u8),
    /// This many seconds pass without a leader and without reports.
    Jump(u8),
}

/// A service action that leaves the spec unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verb {
    Promote,
    Finish,
    Pause,
    Resume,
    Restart,
    Stop,
    Start,
}

pub(crate) fn event() -> impl Strategy<Value = Event> {
    let which = 0..6usize;
    let behaviour = prop::sample::select(vec![
        Image::Works,
        Image::Missing,
        Image::Fails,
        Image::Hangs,
        Image::Crashes(2),
        Image::Exits(3),
    ]);
    let availability = prop::sample::select(vec![
        Availability::Active,
        Availability::Active,
        Availability::Pause,
        Availability::Drain,
    ]);
    let verb = prop::sample::select(vec![
        Verb::Promote,
        Verb::Promote,
        Verb::Finish,
        Verb::Pause,
        Verb::Resume,
        Verb::Restart,
        Verb::Stop,
        Verb::Start,
        Verb::Start,
    ]);
    prop_oneof![
        1 => Just(Event::AddNode),
        2 => which.clone().prop_map(Event::NodeDown),
        3 => which.clone().prop_map(Event::NodeUp),
        1 => which.clone().prop_map(Event::RemoveNode),
        2 => (which.clone(), availability).prop_map(|(node, to)| Event::Availability(node, to)),
        2 => (which.clone(), 0..20u8).prop_map(|(node, limit)| Event::Drain(node, limit)),
        1 => (which.clone(), any::<bool>()).prop_map(|(node, zone)| Event::LabelNode(node, zone)),
        2 => shape().prop_map(Event::Create),
        5 => (which.clone(), 1..5u8).prop_map(|(service, image)| Event::Update(service, image)),
        3 => (which.clone(), 0..7u64).prop_map(|(service, count)| Event::Scale(service, count)),
        1 => (which.clone(), any::<bool>()).prop_map(|(service, on)| Event::Constrain(service, on)),
        1 => (which.clone(), any::<bool>()).prop_map(|(service, on)| Event::Strategy(service, on)),
        1 => (which.clone(), any::<bool>()).prop_map(|(node, all)| Event::Inventory(node, all)),
        1 => which.clone().prop_map(Event::RollBack),
        1 => (which.clone(), 1..5u64).prop_map(|(service, to)| Event::RollBackTo(service, to)),
        4 => (which.clone(), verb).prop_map(|(service, verb)| Event::ApplyAction(service, verb)),
        1 => which.clone().prop_map(Event::Rebalance),
        1 => which.clone().prop_map(Event::RemoveService),
        3 => which.clone().prop_map(Event::Fail),
        1 => which.clone().prop_map(Event::Complete),
        3 => (1..5u8, behaviour).prop_map(|(image, behaviour)| Event::SetImageBehaviour(image, behaviour)),
        1 => (-1..4i64).prop_map(Event::LimitHistory),
        1 => which.clone().prop_map(Event::Run),
        1 => (which.clone(), any::<bool>()).prop_map(|(service, on)| Event::Suspend(service, on)),
        1 => (1..200u8).prop_map(Event::Jump),
        2 => Just(Event::LeaderCrash),
        1 => (0..8u8).prop_map(Event::CrashHalfway),
        12 => (1..12u8).prop_map(Event::Advance),
    ]
}

/// Returns a host with two SSDs and two GPUs.
pub(crate) fn host_with_devices(name: &str) -> Machine {
    let gpu = |id: &str| Device {
        kind: "gpu".to_owned(),
        id: id.to_owned(),
        path: format!("/dev/gpu{id}"),
        ..Device::default()
    };
    Machine {
        has: vec![GenericResource::discrete("ssd", 2)],
        devices: vec![gpu("0"), gpu("1")],
        ..Machine::named(name)
    }
}

impl World {
    /// Applies one event, as far as it is applicable, and lets the leader react.
    pub(crate) fn apply_event(&mut self, event: &Event, mut on_change: impl FnMut(&Self)) {
        match event {
            Event::AddNode => {
                let name = format!("n{}", self.state.nodes().count() + 1);
                self.add_node(&host_with_devices(&name));
            }
            Event::NodeDown(n) => self.nth_node(*n, |world, node| {
                world.observe(node, NodeState::Down);
            }),
            Event::NodeUp(n) => self.nth_node(*n, |world, node| {
                world.observe(node, NodeState::Ready);
            }),
            Event::RemoveNode(n) => self.nth_node(*n, |world, node| {
                world.propose(Op::RemoveNode {
                    id: node,
                    force: false,
                });
            }),
            Event::Availability(n, to) => self.nth_node(*n, |world, node| {
                world.set_availability(node, *to);
            }),
            Event::Drain(n, limit) => self.nth_node(*n, |world, node| {
                world.drain(node, Some(Nanos::from_secs(i64::from(*limit))));
            }),
            Event::LabelNode(n, zone) => self.nth_node(*n, |world, node| {
                world.label_node(node, "zone", if *zone { "a" } else { "b" });
            }),
            Event::Create(shape) => {
                let name = format!("s{}", self.id());
                let mut settings = shape.settings();
                let services: Vec<_> = self.state.services().cloned().collect();
                if let Some((n, condition)) = shape.depends
                    && let Some(other) = services.get(n % services.len().max(1))
                {
                    let dependency = format!("{}:{condition}", other.name());
                    settings.insert("depends".to_owned(), dependency);
                }
                self.create_service(spec(&name, &settings));
            }
            Event::Update(n, image) => self.nth_service(*n, |world, service| {
                let mut spec = (*service.spec).clone();
                spec.task_template.container_spec.image = format!("app:{image}");
                world.change_service(service.id, ServiceChange::Spec(spec));
            }),
            Event::Scale(n, count) => self.nth_service(*n, |world, service| {
                let mut spec = (*service.spec).clone();
                match &mut spec.mode {
                    Mode::Replicated(replicated) => replicated.replicas = Some(*count),
                    Mode::ReplicatedJob(job) => job.total_completions = Some(*count),
                    Mode::Global(_) | Mode::GlobalJob(_) => return,
                }
                world.change_service(service.id, ServiceChange::Spec(spec));
            }),
            Event::Constrain(n, on) => self.nth_service(*n, |world, service| {
                let mut spec = (*service.spec).clone();
                let placement = spec.task_template.placement.get_or_insert_default();
                placement.constraints.clear();
                if *on {
                    let constraint = "node.labels.zone!=b".to_owned();
                    placement.constraints.push(constraint);
                }
                world.change_service(service.id, ServiceChange::Spec(spec));
            }),
            Event::Strategy(n, binpack) => self.nth_service(*n, |world, service| {
                let mut spec = (*service.spec).clone();
                spec.swarmr.get_or_insert_default().strategy = if *binpack {
                    extension::Strategy::Binpack
                } else {
                    extension::Strategy::Spread
                };
                world.change_service(service.id, ServiceChange::Spec(spec));
            }),
            Event::Inventory(n, all) => self.nth_node(*n, |world, node| {
                let mut machine = host_with_devices("");
                if !all {
                    machine.has = vec![GenericResource::discrete("ssd", 1)];
                    machine.devices.truncate(1);
                }
                world.describe_node(node, |description| {
                    description.generic_resources = machine.has;
                    description.devices = machine.devices;
                });
            }),
            Event::RollBack(n) => self.nth_service(*n, |world, service| {
                world.change_service(service.id, ServiceChange::RollBack);
            }),
            Event::RollBackTo(n, revision) => self.nth_service(*n, |world, service| {
                let steer = ServiceAction::RollBackTo {
                    revision: *revision,
                };
                world.propose(Op::SteerService {
                    id: service.id,
                    steer,
                });
            }),
            Event::ApplyAction(n, verb) => self.nth_service(*n, |world, service| {
                world.steer(service, *verb);
            }),
            Event::Rebalance(n) => self.nth_service(*n, |world, service| {
                world.propose(Op::Rebalance {
                    service: service.id,
                });
            }),
            Event::RemoveService(n) => self.nth_service(*n, |world, service| {
                world.propose(Op::RemoveService { id: service.id });
            }),
            Event::Fail(n) => self.end_nth(*n, TaskState::Failed),
            Event::Complete(n) => self.end_nth(*n, TaskState::Complete),
            Event::SetImageBehaviour(image, behaviour) => {
                self.agents.set_image(&format!("app:{image}"), *behaviour);
            }
            Event::LimitHistory(limit) => self.limit_history(*limit),
            Event::Run(n) => self.nth_service(*n, |world, service| {
                world.run_job(service.id);
            }),
            Event::Suspend(n, on) => self.nth_service(*n, |world, service| {
                world.suspend(service, *on);
            }),
            Event::Jump(seconds) => {
                self.jump(self.now + Nanos::from_secs(i64::from(*seconds)));
            }
            Event::LeaderCrash => self.crash_leader(),
            Event::CrashHalfway(count) => {
                // Long enough for something to be due.
                self.jump(self.now + Nanos::from_secs(40));
                self.crash_halfway(usize::from(*count));
            }
            Event::Advance(seconds) => {
                return self.advance(Nanos::from_secs(i64::from(*seconds)), on_change);
            }
        }
        self.plan();
        on_change(self);
    }

    pub(crate) fn steer(&mut self, service: &Service, verb: Verb) {
        let from = service.rollout.as_ref().map_or(0, |rollout| rollout.step);
        let steer = match verb {
            Verb::Promote | Verb::Finish => ServiceAction::Promote {
                from,
                to_the_end: verb == Verb::Finish,
            },
            Verb::Pause => ServiceAction::Pause,
            Verb::Resume => ServiceAction::Resume,
            Verb::Restart => ServiceAction::Restart {
                seen: self.state.index(),
            },
            Verb::Stop => ServiceAction::Stop,
            Verb::Start => ServiceAction::Start,
        };
        self.propose(Op::SteerService {
            id: service.id,
            steer,
        });
    }

    fn nth_node(&mut self, n: usize, act: impl FnOnce(&mut Self, NodeId)) {
        let nodes: Vec<NodeId> = self.state.nodes().map(|node| node.id).collect();
        if let Some(node) = nodes.get(n % nodes.len().max(1)) {
            act(self, *node);
        }
    }

    fn nth_service(&mut self, n: usize, act: impl FnOnce(&mut Self, &Service)) {
        let services: Vec<_> = self.state.services().cloned().collect();
        if let Some(service) = services.get(n % services.len().max(1)) {
            act(self, service);
        }
    }

    fn end_nth(&mut self, n: usize, state: TaskState) {
        let running: Vec<_> = self
            .state
            .tasks()
            .filter(|task| task.status.state == TaskState::Running)
            .map(|task| task.id)
            .collect();
        if let Some(task) = running.get(n % running.len().max(1)) {
            self.agents.end(*task, state);
        }
    }

    pub(crate) fn limit_history(&mut self, limit: i64) {
        let cluster = self.state.cluster().expect("a cluster");
        let version = cluster.meta.version;
        let mut spec = cluster.spec.clone();
        spec.orchestration.task_history_retention_limit = Some(limit);
        self.propose(Op::UpdateCluster {
            version,
            spec: Box::new(spec),
            worker_token: None,
            manager_token: None,
            unlock_key: None,
        });
    }

    fn suspend(&mut self, service: &Service, on: bool) {
        let mut spec = (*service.spec).clone();
        let schedule = spec.swarmr.as_mut().and_then(|it| it.schedule.as_mut());
        if let Some(schedule) = schedule {
            schedule.suspended = on;
            self.change_service(service.id, ServiceChange::Spec(spec));
        }
    }

    /// Restores a healthy cluster: all nodes are up and active, all images work, and schedules are
    /// suspended.
    pub(crate) fn heal(&mut self) {
        for image in 1..5 {
            self.agents.set_image(&format!("app:{image}"), Image::Works);
        }
        let nodes: Vec<NodeId> = self.state.nodes().map(|node| node.id).collect();
        for node in nodes {
            self.observe(node, NodeState::Ready);
            self.set_availability(node, Availability::Active);
        }
        let services: Vec<_> = self.state.services().cloned().collect();
        for service in services {
            self.suspend(&service, true);
        }
        self.plan();
    }

    pub(crate) fn only_service(&self) -> ServiceId {
        self.state.services().next().expect("a service").id
    }
}
