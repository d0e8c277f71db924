use ContainerRole::{Init, Main, Peer, Sidecar};
use Status::{
    Absent, BackingOff, Blocked, Created, Failed, MustStop, NeedsImage, Ready, RestartDue,
    Starting, Stopping, Succeeded, Unready,
};
use Step::{Abort, Create, Pull, Restart, Start, Stop, Wait};
use proptest::prelude::*;
use swarmr_spec::Timestamp;

use super::*;

const ROLES: [(&str, ContainerRole); 5] = [
    ("proxy", Sidecar),
    ("setup", Init),
    ("log", Sidecar),
    ("main", Main),
    ("peer", Peer),
];
const ALL_READY: [Status; 5] = [Ready, Succeeded, Ready, Ready, Ready];

#[derive(Debug, Clone)]
struct Pod {
    want: Option<DesiredPhase>,
    record: TaskRecord,
    networks: NetworksReady,
    permit: Permit,
    sandbox: SandboxState,
    statuses: [Status; 5],
    listens: bool,
    peer_waits_for: Vec<String>,
}

impl Pod {
    fn new(state: TaskState, statuses: [Status; 5]) -> Self {
        Self {
            want: Some(DesiredPhase::Running),
            record: TaskRecord {
                state,
                ..TaskRecord::new(Timestamp(0))
            },
            networks: NetworksReady::Ready,
            permit: Permit::Granted,
            sandbox: SandboxState::Running,
            statuses,
            listens: true,
            peer_waits_for: Vec::new(),
        }
    }

    fn step(&self) -> Step {
        let members = ROLES.into_iter().zip(self.statuses);
        let members = members.map(|((name, role), status)| MemberState {
            name,
            role,
            wait_for: match role {
                Peer => &self.peer_waits_for,
                _ => &[],
            },
            status,
            has_run: !matches!(status, NeedsImage | Blocked | Absent | Created),
            reason: "why".into(),
        });
        next_step(&StepInput {
            want: self.want,
            delayed: false,
            record: &self.record,
            networks: &self.networks,
            permit: self.permit,
            sandbox: self.sandbox,
            members: &members.collect::<Vec<_>>(),
            listens: self.listens,
            has_containers: self.sandbox != SandboxState::Absent,
            outlives_failures: false,
            holds_only_main: false,
            is_plain: false,
            ephemeral: &[],
            replaces_sandbox: false,
        })
    }

    /// Applies reports, and returns the first other step.
    fn next_action(&mut self) -> Step {
        for _ in 0..10 {
            match self.step() {
                Step::Report(update) => {
                    assert!(update.state >= self.record.state, "{update:?}");
                    self.record.state = update.state;
                    self.record.message = update.message.into_owned();
                    self.record.err = update.err;
                }
                step => return step,
            }
        }
        panic!("the reports do not end: {self:?}");
    }
}

fn new_pod(statuses: [Status; 5]) -> Pod {
    Pod::new(TaskState::Assigned, statuses)
}

fn waits_for(reason: &str) -> Step {
    Wait(Some(reason.to_owned()))
}

#[test]
fn a_peer_starts_only_once_what_it_waits_for_is_ready() {
    let step = |main, waits_for: &[&str]| {
        let mut pod = Pod::new(TaskState::Starting, [Ready, Succeeded, Ready, main, Absent]);
        pod.peer_waits_for = waits_for.iter().map(|name| (*name).to_owned()).collect();
        pod.next_action()
    };
    assert_eq!(step(Starting, &[]), Create(4));
    for main in [Starting, Unready, BackingOff] {
        assert_eq!(step(main, &["main"]), Wait(Some("why".to_owned())));
    }
    assert_eq!(step(Ready, &["main"]), Create(4));
    assert_eq!(step(Succeeded, &["main"]), Create(4));
}

#[test]
fn images_and_the_sandbox_are_prepared_but_nothing_starts_for_a_held_task() {
    let mut pod = new_pod([Absent, Absent, Absent, Absent, NeedsImage]);
    pod.want = Some(DesiredPhase::Ready);
    pod.sandbox = SandboxState::Absent;
    assert_eq!(pod.next_action(), Pull(4));
    pod.statuses[4] = Absent;
    assert_eq!(pod.next_action(), Step::CreateSandbox);
    pod.sandbox = SandboxState::Created;
    assert_eq!(pod.next_action(), Wait(None));
    pod.want = Some(DesiredPhase::Running);
    pod.networks = NetworksReady::Behind(Some("policy".to_owned()));
    assert_eq!(pod.next_action(), waits_for("policy"));
    pod.networks = NetworksReady::Ready;
    pod.permit = Permit::Awaited;
    assert_eq!(pod.next_action(), waits_for(AWAITING_LEASE));
    pod.permit = Permit::Granted;
    assert_eq!(pod.next_action(), Step::StartSandbox);
}

#[test]
fn init_containers_and_sidecars_hold_back_those_after_them() {
    use TaskState::{Preparing, Running, Starting as Launched};
    let mut pod = new_pod([Absent; 5]);
    for (position, status, step, state) in [
        (0, Absent, Create(0), Preparing),
        (0, Created, Start(0), Preparing),
        (0, Starting, waits_for("container proxy: why"), Preparing),
        (0, Unready, Create(1), Preparing),
        (0, Ready, Create(1), Preparing),
        (
            1,
            Unready,
            waits_for("init container setup: why"),
            Preparing,
        ),
        (1, Succeeded, Create(2), Preparing),
        (2, BackingOff, waits_for("container log: why"), Preparing),
        (2, Ready, Create(3), Preparing),
        (3, Created, Start(3), Launched),
        (3, Starting, Create(4), Launched),
        (4, Ready, waits_for("why"), Launched),
        (3, Ready, Wait(None), Running),
        (3, Unready, Wait(None), Running),
    ] {
        pod.statuses[position] = status;
        let seen = (pod.next_action(), pod.record.state);
        assert_eq!(seen, (step, state), "{:?}", pod.statuses);
    }
}

#[test]
fn the_message_names_the_init_container() {
    let mut pod = new_pod([Ready, Unready, Absent, Absent, Absent]);
    pod.next_action();
    assert_eq!(pod.record.message, "preparing: init 1 of 1 setup");
}

#[test]
fn a_ready_task_runs_once_its_ports_are_open() {
    let mut pod = new_pod(ALL_READY);
    pod.listens = false;
    assert_eq!(pod.next_action(), Step::Listen);
    assert_eq!(pod.record.state, TaskState::Starting);
}

#[test]
fn an_init_container_is_not_repeated_after_its_container_was_pruned() {
    let mut pod = new_pod([Ready, NeedsImage, Ready, Ready, Ready]);
    assert_eq!(
        (pod.next_action(), pod.record.state),
        (Wait(None), TaskState::Running)
    );
}

#[test]
fn a_restart_waits_for_no_other_container_and_no_network() {
    let statuses = [BackingOff, Succeeded, Blocked, RestartDue, Ready];
    let mut pod = Pod::new(TaskState::Running, statuses);
    pod.networks = NetworksReady::Missing(None);
    for (status, step) in [
        (RestartDue, Restart(3)),
        (Absent, Create(3)),
        (Created, Start(3)),
    ] {
        pod.statuses[3] = status;
        assert_eq!(pod.next_action(), step);
    }
    pod.statuses[4] = MustStop;
    assert_eq!(pod.next_action(), Stop(4, StopKind::Alone));
}

#[test]
fn the_application_stops_first_then_sidecars_in_reverse_then_the_sandbox() {
    let mut pod = Pod::new(TaskState::Running, ALL_READY);
    pod.want = Some(DesiredPhase::Removed);
    let stop = |position| Stop(position, StopKind::InOrder);
    assert_eq!(pod.next_action(), stop(3));
    for (position, status, step) in [
        (3, Stopping, stop(4)),
        (4, Stopping, Wait(None)),
        (3, Failed, Wait(None)),
        (4, Succeeded, stop(2)),
        (2, Stopping, Wait(None)),
        (2, RestartDue, stop(0)),
        (0, BackingOff, Step::StopSandbox),
    ] {
        pod.statuses[position] = status;
        assert_eq!(
            (pod.next_action(), pod.record.state),
            (step, TaskState::Running)
        );
    }
    pod.sandbox = SandboxState::Dead;
    let seen = (pod.next_action(), pod.record.state);
    assert_eq!(seen, (Step::Remove, TaskState::Shutdown));
    pod.want = None;
    pod.sandbox = SandboxState::Absent;
    assert_eq!(pod.next_action(), Step::Forget);
}

#[test]
fn a_task_completes_when_main_and_all_peers_have() {
    let mut pod = Pod::new(TaskState::Running, ALL_READY);
    pod.statuses[3] = Succeeded;
    assert_eq!(pod.next_action(), Wait(None));
    pod.statuses[4] = Succeeded;
    assert_eq!(pod.next_action(), Stop(2, StopKind::InOrder));
    pod.statuses[0] = BackingOff;
    pod.statuses[2] = BackingOff;
    pod.sandbox = SandboxState::Dead;
    assert_eq!(
        (pod.next_action(), pod.record.state),
        (Wait(None), TaskState::Complete)
    );
}

#[test]
fn a_failure_ends_the_task_with_its_first_cause() {
    let mut pod = Pod::new(TaskState::Running, [Ready, Succeeded, Ready, Ready, Failed]);
    assert_eq!(pod.next_action(), Abort("container peer: why".to_owned()));
    pod.record.stop_reason = Some("container peer: why".to_owned());
    assert_eq!(pod.next_action(), Stop(3, StopKind::InOrder));
    pod.statuses = [Failed; 5];
    pod.sandbox = SandboxState::Dead;
    pod.next_action();
    let seen = (pod.record.state, pod.record.err.as_str());
    assert_eq!(seen, (TaskState::Failed, "container peer: why"));
}

#[test]
fn without_a_lease_or_a_sandbox_everything_stops_at_once() {
    for (permit, sandbox, cause) in [
        (Permit::Lost, SandboxState::Running, LEASE_EXPIRED),
        (Permit::Granted, SandboxState::Dead, SANDBOX_DIED),
    ] {
        let mut pod = Pod::new(TaskState::Running, ALL_READY);
        pod.permit = permit;
        pod.sandbox = sandbox;
        assert_eq!(pod.next_action(), Abort(cause.to_owned()));
        pod.record.stop_reason = Some(cause.to_owned());
        for position in [0, 2, 3, 4] {
            assert_eq!(pod.next_action(), Stop(position, StopKind::Immediate));
            pod.statuses[position] = Stopping;
        }
    }
}

fn any_pod() -> impl Strategy<Value = Pod> {
    use DesiredPhase as Want;
    use proptest::sample::select;
    let statuses = select(vec![
        NeedsImage, Blocked, Absent, Created, Starting, Unready, Ready, MustStop, Stopping,
        BackingOff, RestartDue, Succeeded, Failed,
    ]);
    let wants = vec![
        Want::Ready,
        Want::Running,
        Want::Draining,
        Want::Stopped,
        Want::Removed,
    ];
    let sandboxes = vec![
        SandboxState::Created,
        SandboxState::Running,
        SandboxState::Dead,
    ];
    let parts = (
        proptest::array::uniform5(statuses),
        proptest::option::of(select(wants)),
        select(vec![Permit::Granted, Permit::Awaited, Permit::Lost]),
        select(sandboxes),
    );
    parts.prop_map(|(statuses, want, permit, sandbox)| Pod {
        want,
        permit,
        sandbox,
        ..new_pod(statuses)
    })
}

proptest! {
    #[test]
    fn nothing_starts_unless_allowed_and_nothing_runs_after_the_end(mut pod in any_pod()) {
        let step = pod.next_action();
        if matches!(step, Start(_) | Step::StartSandbox) {
            prop_assert_eq!(pod.permit, Permit::Granted);
            prop_assert!(matches!(pod.want, Some(DesiredPhase::Running | DesiredPhase::Draining)));
        }
        if matches!(step, Start(_) | Create(_)) {
            prop_assert_eq!(pod.sandbox, SandboxState::Running);
        }
        if pod.record.has_ended() || step == Step::Remove {
            prop_assert!(!pod.statuses.iter().any(|status| status.runs()));
            prop_assert_ne!(pod.sandbox, SandboxState::Running);
        }
    }
}
