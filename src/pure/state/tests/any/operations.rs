//! Generates arbitrary operations.

use swarmr_spec::config::{ConfigSpec, Payload};
use swarmr_spec::extension::Autoscale;
use swarmr_spec::network::IpamConfig;
use swarmr_spec::service::{Replicated, ResourceRequirements, Resources};
use swarmr_spec::{ConfigId, Mode, NetworkSpec, NodeSpec, TokenId};

use super::super::files::{secret, secret_spec, with_secret};
use super::super::monitoring::{alert, create_webhook, delivered};
use super::super::*;
use super::changes::{STATES, some_change, some_id, some_service_action};
use super::routing::{some_certificate_op, some_routes, some_user_op};
use super::{RandomInput, origin, pick, small_id, version};
use crate::command::origin::Refusal;
use crate::command::{
    NodeObservation, RaiseLevel, Recovery, ServiceChange, ServiceScaling, TaskReport,
};
use crate::objects::node::NodeState;
use crate::objects::rotation::{NextRoot, RootChange};
use crate::objects::token::JoinToken;

fn some_spec(seeds: [u8; 6]) -> ServiceSpec {
    let [name, variant, net, port, mode, _] = seeds;
    let mut spec = image(
        named(&format!("s{}", small_id(name, 4))),
        pick(&["a", "b"], variant),
    );
    spec.mode = Mode::Replicated(Replicated {
        replicas: Some(u64::from(variant % 4)),
    });
    if net % 3 == 0 {
        spec = on_network(spec, small_id(net, 5));
    }
    if port % 3 == 0 {
        let publish = pick(&[PublishMode::Ingress, PublishMode::Host], mode);
        spec = publishing(spec, pick(&[0, 80, 81], port), publish);
    }
    spec.task_template.resources = (mode % 3 == 0).then(|| ResourceRequirements {
        reservations: Some(Resources {
            nano_cpus: i64::from(mode),
            ..Resources::default()
        }),
        ..Default::default()
    });
    if variant % 3 == 0 {
        spec.swarmr.get_or_insert_default().autoscale = Some(Autoscale::default());
    }
    some_routes(spec, seeds)
}

pub(super) fn some_op(state: &State, (kind, seeds): RandomInput) -> Op {
    let [a, b, c, d, e, f] = seeds;
    let node = node(small_id(a, 5));
    let of = service(small_id(a, 4));
    let config = ConfigId::from_bits(small_id(a, 3));
    match kind % 31 {
        28 => some_certificate_op(seeds),
        29 => some_user_op(state, seeds),
        30 if b % 4 == 0 => Op::FailRollout {
            id: of,
            spec_version: version(state.service(of).map(|it| it.spec_version), c),
            reason: "too many errors".to_owned(),
        },
        30 => some_secret_op(state, seeds),
        0 => init(),
        1 => Op::UpdateCluster {
            version: version(state.cluster().map(|it| it.meta.version), b),
            spec: Box::default(),
            worker_token: (c % 2 == 0).then(|| "token".to_owned()),
            manager_token: None,
            unlock_key: None,
        },
        2 => Op::AddNode(Box::new(add_node(
            small_id(a, 5),
            pick(&[Role::Worker, Role::Manager], b),
        ))),
        3 => Op::UpdateNode {
            id: node,
            version: version(state.node(node).map(|it| it.meta.version), b),
            spec: NodeSpec {
                role: pick(&[Role::Worker, Role::Manager], c),
                availability: pick(
                    &[
                        Availability::Active,
                        Availability::Pause,
                        Availability::Drain,
                    ],
                    d,
                ),
                ..NodeSpec::default()
            },
            drain_limit: (c % 3 == 0).then_some(swarmr_spec::Nanos::from_secs(3)),
        },
        4 => Op::RemoveNode {
            id: node,
            force: b % 2 == 0,
        },
        6 if f % 8 == 0 => Op::NoteRefusals(vec![Refusal {
            origin: origin(small_id(b, 40), c),
            request: "POST /".to_owned(),
            why: String::new(),
        }]),
        5 if f % 4 == 0 => Op::NodeShutsDown {
            node,
            limit: swarmr_spec::Nanos::from_secs(3),
        },
        5 | 6 => Op::ObserveNodes(vec![NodeObservation {
            node,
            state: Some((
                pick(&[NodeState::Ready, NodeState::Ready, NodeState::Down], b),
                String::new(),
            )),
            description: None,
            addr: None,
        }]),
        7 => Op::SetMember {
            node,
            // Managers never reuse a Raft ID.
            raft_id: (b % 2 == 0).then(|| state.index() + 100),
        },
        8 | 9 => Op::CreateService {
            login: None,
            id: of,
            spec: Box::new(some_files(state, some_spec([b, c, d, e, f, a]), d)),
        },
        10 | 11 => {
            let found = state.service(of);
            let mut spec = some_files(state, some_spec([b, c, d, e, f, a]), e);
            if let Some(found) = found.filter(|_| !f.is_multiple_of(8)) {
                spec.name = found.name().to_owned();
            }
            let change = if d % 4 == 0 {
                ServiceChange::RollBack
            } else {
                ServiceChange::Spec(spec)
            };
            Op::UpdateService {
                login: None,
                id: of,
                version: version(found.map(|it| it.meta.version), e),
                change: Box::new(change),
            }
        }
        12 if b % 3 > 0 => Op::SteerService {
            id: of,
            steer: some_service_action(state, [c, d, e, f, a, b]),
        },
        12 => Op::RemoveService { id: of },
        13 => {
            let mut spec = NetworkSpec {
                name: format!("net{}", small_id(b, 6)),
                ..NetworkSpec::default()
            };
            if c % 3 > 0 {
                spec.ipam.config = vec![IpamConfig {
                    subnet: format!("10.{}.0.0/29", 8 + d % 4),
                    ..IpamConfig::default()
                }];
            }
            Op::CreateNetwork {
                id: network(small_id(a, 5)),
                spec: Box::new(spec),
            }
        }
        14 => Op::RemoveNetwork {
            id: network(small_id(a, 5)),
        },
        15..=17 if f % 2 == 0 => some_secret_op(state, [a, b, c, d, e, f]),
        15 => Op::CreateConfig {
            id: config,
            spec: Box::new(some_config(b, c)),
        },
        16 => Op::UpdateConfig {
            id: config,
            version: version(state.config(config).map(|it| it.meta.version), b),
            spec: Box::new(some_config(c, d)),
        },
        17 => Op::RemoveConfig { id: config },
        18 | 19 => {
            let reported = some_id(b);
            let on = state.task(reported).and_then(|task| task.node);
            Op::Report(vec![TaskReport {
                node: on.filter(|_| !c.is_multiple_of(8)).unwrap_or(node),
                task: reported,
                state: pick(&STATES, d),
                at: Timestamp(0),
                message: String::new(),
                err: String::new(),
                container: None,
            }])
        }
        20 if b % 2 == 0 => Op::ScaleServices(vec![ServiceScaling {
            service: of,
            seen: version(state.service(of).map(|it| it.scaling.written), c),
            peaks: Vec::new(),
            scale: (d % 4 > 0).then(|| (u64::from(e % 5), String::new())),
        }]),
        21 if b % 4 == 0 => some_monitoring_op(state, [c, d, e, f, a, b]),
        24 => some_root_op(state, [a, b, c, d, e, f]),
        25 => some_token_op([a, b, c, d, e, f]),
        26 if b % 4 > 0 => Op::FormerManagerTold { node },
        26 => Op::Recover(Box::new(Recovery {
            node: add_node(small_id(a, 5), Role::Manager),
            raft_id: state.index() + 100,
        })),
        27 => Op::RaiseLevel(Box::new(RaiseLevel {
            level: pick(&["1", "2", "3", "4"], b).parse().expect("a level"),
            seen: version(Some(state.index()), c),
            nodes: vec![(node, add_node(small_id(d, 5), Role::Worker).description)],
        })),
        _ => {
            let changes = [(a, [b, c, d, e, f, a]), (b, [c, d, e, f, a, b])];
            Op::Plan(
                changes
                    .into_iter()
                    .map(|(kind, seeds)| some_change(state, kind, seeds))
                    .collect(),
            )
        }
    }
}

fn some_root_op(state: &State, [a, b, c, ..]: [u8; 6]) -> Op {
    let cluster = state.cluster();
    let since = cluster
        .and_then(|it| it.rotation.as_ref())
        .map(|it| it.since);
    if a % 2 == 0 {
        return Op::EndRotation {
            since: version(since, b),
            digest: "digest".to_owned(),
        };
    }
    let next = NextRoot {
        authority: Authority {
            root_pem: format!("root {c}"),
            key_pem: String::new(),
        },
        cross_signed_pem: String::new(),
    };
    Op::ChangeRoot {
        version: version(cluster.map(|it| it.meta.version), b),
        spec: Box::default(),
        change: Box::new(match c % 4 {
            0 => RootChange::Keep,
            1 => RootChange::Supplant {
                next,
                join_tokens: JoinTokens {
                    worker: "SWMTKN-1-other-worker".to_owned(),
                    manager: "SWMTKN-1-other-manager".to_owned(),
                },
            },
            _ => RootChange::Replace(next),
        }),
    }
}

fn some_monitoring_op(state: &State, [a, b, c, ..]: [u8; 6]) -> Op {
    let name = format!("h{}", small_id(a, 3));
    match b % 5 {
        0 => Op::NoteBackup,
        1 => create_webhook(&name),
        2 => Op::RemoveWebhook { name },
        3 => delivered(&name, Timestamp(state.clock().0 - i64::from(c % 8))),
        _ => Op::ChangeAlerts {
            raised: vec![alert("node-down", &name)],
            ended: vec![alert("node-down", &format!("h{}", small_id(c, 3))).key()],
        },
    }
}

fn some_token_op([a, b, c, d, ..]: [u8; 6]) -> Op {
    let id = TokenId::from_bits(small_id(a, 3));
    let role = pick(&[Role::Worker, Role::Manager], b);
    match c % 4 {
        0 => Op::RemoveToken { id },
        1 => Op::CreateToken(Box::new(JoinToken {
            id,
            label: String::new(),
            role,
            text: "SWMTKN-1-digest-secret".to_owned(),
            created_at: Timestamp(0),
            expires_at: (d % 4 == 0).then_some(Timestamp(2_500)),
            uses: (d % 2 == 0).then_some(1),
            used: 0,
        })),
        _ => Op::AddNodeByToken {
            token: id,
            node: Box::new(add_node(small_id(d, 5), role)),
        },
    }
}

/// Sometimes adds an existing secret to the spec.
fn some_files(state: &State, spec: ServiceSpec, seed: u8) -> ServiceSpec {
    let known = state.secrets().nth(usize::from(seed % 4));
    match known {
        Some(known) => with_secret(spec, known.id.bits(), &known.spec.name),
        None => spec,
    }
}

pub(super) fn some_secret_op(state: &State, [a, b, c, d, ..]: [u8; 6]) -> Op {
    let id = secret(small_id(a, 4));
    let known = state.secret(id);
    let version = version(known.map(|it| it.meta.version), b);
    let name = match known.filter(|_| d % 4 > 0) {
        Some(known) => known.spec.name.clone(),
        None => format!("c{}", small_id(c, 3)),
    };
    let spec = secret_spec(&name, pick(&["x", "y"], d));
    match c % 6 {
        0 => Op::RemoveSecret { id },
        1 => Op::UpdateSecret { id, version, spec },
        2 | 3 => Op::RenewSecret {
            former: id,
            version,
            id: secret(small_id(b, 8)),
            spec,
        },
        _ => Op::CreateSecret { id, spec },
    }
}

fn some_config(name: u8, payload: u8) -> ConfigSpec {
    ConfigSpec {
        name: format!("c{}", small_id(name, 3)),
        data: Payload(vec![payload % 2].into()),
        ..ConfigSpec::default()
    }
}
