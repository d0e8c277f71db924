//! What native clients may do to a workload's service, and the revisions of a workload.

use super::*;
use crate::command::ServiceAction;

#[test]
fn native_clients_only_scale_and_restart_a_deployment() {
    let mut log = kubernetes_cluster();
    let mut spec = workload(WorkloadKind::Deployment, "a");
    refused(
        log.apply(put(&log.state, spec.clone())),
        "kubectl apply -f FILE",
    );
    log.put_workload(spec.clone());
    let id = service(1);
    let seen = log.state.index();
    let mut disowned = spec.clone();
    disowned.swarmr = None;
    let steer = |steer| Op::SteerService { id, steer };
    for (op, command) in [
        (put(&log.state, image(spec.clone(), "other")), "edit"),
        (put(&log.state, disowned), "edit"),
        (Op::RemoveService { id }, "delete"),
        (
            Op::Conditional {
                seen,
                op: Box::new(Op::RemoveService { id }),
            },
            "delete",
        ),
        (steer(ServiceAction::Stop), "edit"),
        (
            steer(ServiceAction::RollBackTo { revision: 1 }),
            "rollout undo",
        ),
    ] {
        refused(
            log.apply(op),
            &format!("kubectl -n team {command} deployments/web"),
        );
    }
    spec.mode = spec.mode.scaled(5).unwrap();
    accepted(log.apply(put(&log.state, spec)));
    accepted(log.apply(steer(ServiceAction::Restart { seen })));
    accepted(log.apply(Op::Rebalance { service: id }));
    let op = Box::new(write(Vec::new(), vec![Op::RemoveService { id }]));
    accepted(log.apply(Op::Conditional {
        seen: log.state.index(),
        op,
    }));
}

#[test]
fn a_bare_pod_cannot_be_scaled_and_a_swarm_service_cannot_become_a_workload() {
    let mut log = kubernetes_cluster();
    let mut pod = workload(WorkloadKind::Pod, "a");
    let mut swarm = log.clone();
    log.put_workload(pod.clone());
    pod.mode = pod.mode.scaled(2).unwrap();
    refused(log.apply(put(&log.state, pod.clone())), "pods team/web");
    swarm.create(1, app("team_web", "web"));
    refused(swarm.apply(put(&swarm.state, pod)), "kubectl apply");
}

#[test]
fn each_template_has_one_revision() {
    let mut log = kubernetes_cluster();
    for (revision, template) in [(1, "a"), (2, "b"), (3, "c"), (4, "a"), (5, "a")] {
        let mut spec = workload(WorkloadKind::Deployment, template);
        settings(&mut spec).revision = revision;
        log.put_workload(spec);
    }
    let stored = log.state.service(service(1)).unwrap();
    let kept = stored.revisions.iter().filter_map(|it| it.spec.workload());
    assert!(
        kept.map(|it| (it.revision, &*it.template))
            .eq([(2, "b"), (3, "c"), (5, "a")])
    );
    assert!(
        stored.spec_version < log.state.index(),
        "a new number replaces no task"
    );
}
