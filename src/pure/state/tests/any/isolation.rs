//! Generates histories that are dense in namespaces, selector services, policies and readiness, and
//! checks the invariants of those.

use swarmr_spec::namespace::QuotaResource;

use super::super::isolation::{
    app, cluster, cpus, operator_in, readiness, selector, with_http_port, with_variable,
    with_volume, write_namespace, write_policy, write_selector,
};
use super::super::kubernetes::{change, write};
use super::super::*;
use super::operations::{some_op, some_secret_op};
use super::routing::some_routes;
use super::{RandomInput, pick, small_id};
use crate::command::{Change, ServiceChange};
use crate::objects::task::TaskState;
use crate::store::check::check;
use crate::{DocumentKey, TaskMetadata};

const NAMESPACES: [&str; 3] = ["a", "b", "default"];
const SERVICES: [&str; 4] = ["a_s1", "a_s2", "b_s3", "s4"];
const QUOTAS: [&str; 6] = [
    "",
    "tasks=2",
    "cpu=3",
    "limit-cpu=2,ports=1",
    "services=1",
    "volumes=1,secrets=1",
];
const SELECTORS: [&str; 5] = [
    "app=x",
    "app!=x",
    "app",
    "app in (x,y)",
    "app=x,swarmr.io/service=s1",
];
const PORTS: [&[&str]; 4] = [&[], &["80:http"], &["80,published=0"], &["80,published=81"]];
const RULES: [&[&str]; 5] = [
    &[],
    &["tasks=app=x"],
    &["namespace=b;port=http", "nodes"],
    &["port=http;port=53/udp"],
    &[
        "cidr=10.9.0.0/29;port=http",
        "namespace=default;tasks=app=y",
    ],
];

/// Returns the state in which a history starts. Most have the namespaces before their objects.
pub(super) fn start(seed: usize) -> State {
    let mut log = cluster();
    for name in ["a", "b"].into_iter().take(seed % 8) {
        log.apply(write_namespace(&log.state, name, ""));
    }
    log.state
}

fn some_spec(id: u8, seeds @ [a, b, c, d, e, _]: [u8; 6]) -> ServiceSpec {
    let mut spec = app(pick(&SERVICES, id), pick(&["x", "y"], a));
    spec.task_template.resources = cpus(i64::from(b % 3));
    if c % 16 == 0 {
        spec.task_template.networks.clear();
    }
    match d % 8 {
        0..=2 => with_http_port(spec, pick(&[8080, 9090], e)),
        3 => with_variable(spec, pick(&["c1", "c2"], e)),
        4 => with_volume(spec, pick(&["a_v1", "a_v2", "v3"], e)),
        5 => publishing(spec, pick(&[0, 81], e), PublishMode::Ingress),
        _ => some_routes(spec, seeds),
    }
}

pub(super) fn some_isolation_op(state: &State, (kind, seeds): RandomInput) -> Op {
    let [a, b, c, d, e, f] = seeds;
    let of = small_id(a, 4);
    let name = pick(&["a_o1", "a_o2", "b_o3", "o4"], a);
    let known = state
        .tasks()
        .nth(usize::from(b) % state.task_count().max(1));
    let known = known.map_or(task(1), |it| it.id);
    match kind % 24 {
        0 if b % 4 == 0 => Op::RemoveNamespace {
            name: pick(&NAMESPACES, a).to_owned(),
        },
        0 | 1 => write_namespace(state, pick(&NAMESPACES, a), pick(&QUOTAS, c)),
        2 if b % 2 == 0 => Op::RemoveSelectorService {
            name: name.to_owned(),
        },
        2 => Op::RemoveNetworkPolicy {
            name: name.to_owned(),
        },
        3 | 4 => {
            let mut spec = selector(name, pick(&SELECTORS, b), pick(&PORTS, c));
            spec.headless = d % 4 == 0;
            spec.publish_not_ready = e % 4 == 0;
            spec.network = pick(&["back", "back", "back", "ingress"], f).to_owned();
            let routes = [
                "a.test=80",
                "a.test=80,exact",
                "b.test=80,weight=1",
                "*=80,basic-auth=c1",
            ];
            if (f / 4).is_multiple_of(2) {
                spec.routes = vec![pick(&routes, e / 4).parse().unwrap()];
            }
            write_selector(state, spec)
        }
        5 | 6 => write_policy(
            state,
            (name, pick(&SELECTORS, b)),
            pick(&RULES, c),
            pick(&RULES, d),
        ),
        7..=10 => {
            let id = service(of);
            let spec = some_spec(a, [b, c, d, e, f, a]);
            match state.service(id) {
                None => Op::CreateService {
                    id,
                    spec: Box::new(spec),
                    login: None,
                },
                Some(_) if f % 8 == 0 => Op::RemoveService { id },
                Some(found) => Op::UpdateService {
                    id,
                    version: found.meta.version,
                    change: Box::new(match f % 8 {
                        1 => ServiceChange::RollBack,
                        _ => ServiceChange::Spec(spec),
                    }),
                    login: None,
                },
            }
        }
        11..=15 => Op::Plan(vec![Change::CreateTask(NewTask {
            node: Some(node(small_id(c, 2))),
            ..new_task(state, small_id(b, 6), of, 1)
        })]),
        16 => Op::Plan(vec![match c % 3 {
            0 => Change::Preempt {
                task: known,
                by: service(of),
            },
            1 => Change::Assign {
                task: known,
                node: node(small_id(d, 2)),
            },
            _ => Change::DeleteTask { task: known },
        }]),
        17..=19 => {
            let states = [
                TaskState::Starting,
                TaskState::Running,
                TaskState::Running,
                TaskState::Failed,
            ];
            readiness(state, (known, pick(&states, c)), d.into(), e % 4 > 0)
        }
        20 => some_secret_op(state, seeds),
        21 => some_kubernetes_op(state, known, seeds),
        _ => some_op(state, (f, seeds)),
    }
}

fn some_kubernetes_op(state: &State, task: TaskId, [a, _, c, d, e, f]: [u8; 6]) -> Op {
    match c % 4 {
        0 => Op::DeleteTask {
            task,
            respect_budget: d % 2 == 0,
            force: e % 2 == 0,
        },
        1 => {
            let labels = [(
                "app".to_owned(),
                pick(&[None, Some("x"), Some("y")], d).map(str::to_owned),
            )]
            .into();
            Op::SetTaskMetadata {
                task,
                metadata: Box::new(TaskMetadata {
                    labels,
                    ..TaskMetadata::default()
                }),
            }
        }
        _ => {
            let key = DocumentKey::new("secrets", pick(&NAMESPACES, a), pick(&["d1", "d2"], d));
            let body = if e % 3 == 0 {
                serde_json::Value::Null
            } else {
                e.into()
            };
            let effect = (f % 2 == 0).then(|| Op::RemoveService {
                id: service(small_id(f / 2, 4)),
            });
            write(
                vec![change(state, key, &body)],
                effect.into_iter().collect(),
            )
        }
    }
}

/// Asserts the invariants of a step from `before` to `after`.
pub(super) fn assert_isolated(before: &State, after: &State, op: &Op) {
    for namespace in after.namespaces().filter(|_| after.has_namespaces()) {
        let name = namespace.name();
        for resource in QuotaResource::ALL {
            // A task of an older spec creates its volume, although only the current spec is counted.
            let is_exempt = resource == QuotaResource::Volumes && matches!(op, Op::Plan(_));
            if let Some(limit) = namespace.spec.quota.limit(resource).filter(|_| !is_exempt) {
                let allowed = limit.max(before.quota_used(name, resource));
                let used = after.quota_used(name, resource);
                assert!(
                    used <= allowed,
                    "{name} uses {used} {resource} after {op:?}"
                );
            }
        }
        // Views are expensive, so each step checks that of one namespace.
        if name != pick(&NAMESPACES, after.index().to_le_bytes()[0]) {
            continue;
        }
        let view = after.restricted_to(&operator_in(name));
        assert_eq!(check(&view), [], "the view of {name}");
        assert!(
            view.tasks()
                .all(|it| after.namespace_of_service(it.service) == name)
        );
        assert_eq!(view.namespace_usage(name), after.namespace_usage(name));
        for protection in view.protections() {
            for object in protection.group().iter().chain(&protection.declarers) {
                assert_eq!(after.namespace_of(object), name, "{protection:?}");
            }
        }
        for destination in view.destinations() {
            assert!(destination.spec.password.expose().is_empty());
        }
    }
    for service in before.services() {
        let namespace = before.namespace_of(service.name());
        assert_eq!(after.namespace_of(service.name()), namespace, "{op:?}");
    }
    for task in after
        .tasks()
        .filter(|it| it.occupies_node() && it.is_wanted())
    {
        let mut policies = after.policies_of(task.service).into_iter();
        let is_selected = policies.any(|it| after.selects(&it.spec.selector, task));
        assert!(
            !is_selected || !task.attachments.is_empty(),
            "{task:?} is not restricted"
        );
    }
}
