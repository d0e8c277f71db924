//! Conformance tests of sandboxes, commands and probes.

use std::time::Duration;

use swarmr_runtime::container::Networking;
use swarmr_runtime::probe::{Exec, ExecOutcome, NetworkProbe, ProbeProtocol};
use swarmr_runtime::{Phase, RuntimeError, SANDBOX_IMAGE, SANDBOX_PROGRAM};
use swarmr_state::objects::task::ContainerStatus;

use super::subject::EngineUnderTest;

conformance!(
    a_container_joins_a_running_sandbox,
    a_command_reports_its_exit_or_times_out,
    a_paused_container_runs_no_commands,
    a_stopped_container_fails_its_probe,
);

fn command(words: &[&str], timeout: Duration) -> Exec {
    Exec {
        command: words.iter().map(|word| (*word).to_owned()).collect(),
        timeout,
        ..Exec::default()
    }
}

const LONG: Duration = Duration::from_secs(60);

async fn a_container_joins_a_running_sandbox(subject: &EngineUnderTest) {
    let runtime = &subject.runtime;
    for _ in 0..2 {
        runtime.ensure_sandbox_image().await.unwrap();
    }
    let (_, mut desired) = subject.want((SANDBOX_IMAGE, &[SANDBOX_PROGRAM]));
    desired.spec.stop_signal = "SIGKILL".to_owned();
    let sandbox = runtime.create(&desired).await.unwrap();
    let (_, mut desired) = subject.want(subject.serve);
    desired.networking = Networking::Container(sandbox.clone());
    desired.spec.hostname = "own".to_owned();
    let error = runtime.create(&desired).await.unwrap_err();
    assert!(error.to_string().contains("conflicting"), "{error}");
    desired.spec.hostname.clear();
    let member = runtime.create(&desired).await.unwrap();
    let early = runtime.start(&member).await.unwrap_err();
    assert!(matches!(early, RuntimeError::Refused(_)), "{early:?}");
    for id in [&sandbox, &member] {
        runtime.start(id).await.unwrap();
    }
    for id in [&member, &sandbox] {
        assert!(matches!(subject.phase(id).await, Phase::Running(_)));
        subject.remove(id).await;
    }
}

async fn a_command_reports_its_exit_or_times_out(subject: &EngineUnderTest) {
    let (_, _, id) = subject.started(subject.serve).await;
    let exited = |code, output: &str| ExecOutcome::Exited {
        code,
        output: output.to_owned(),
    };
    let short = Duration::from_millis(200);
    for (exec, outcome) in [
        (command(&["/bin/echo", "hello"], LONG), exited(0, "hello\n")),
        (command(&["/bin/false"], LONG), exited(1, "")),
        (command(&["/bin/sleep", "50"], short), ExecOutcome::TimedOut),
    ] {
        assert_eq!(subject.runtime.exec(&id, &exec).await, Ok(outcome));
    }
    subject.remove(&id).await;
}

async fn a_paused_container_runs_no_commands(subject: &EngineUnderTest) {
    let (_, _, id) = subject.started(subject.serve).await;
    for paused in [true, false] {
        subject.runtime.set_paused(&id, paused).await.unwrap();
        assert_eq!(subject.runtime.is_paused(&id).await, Ok(paused));
        let exec = command(&["/bin/true"], LONG);
        let ran = subject.runtime.exec(&id, &exec).await;
        assert_eq!(matches!(ran, Err(RuntimeError::Refused(_))), paused);
    }
    subject.remove(&id).await;
}

async fn a_stopped_container_fails_its_probe(subject: &EngineUnderTest) {
    let (_, desired) = subject.want(subject.serve);
    let id = subject.runtime.create(&desired).await.unwrap();
    let container = ContainerStatus {
        id: id.as_str().into(),
        ..ContainerStatus::default()
    };
    let probe = NetworkProbe {
        address: None,
        port: 80,
        protocol: ProbeProtocol::Tcp,
        user_agent: None,
    };
    let probed = subject.runtime.probe(&container, &probe, LONG).await;
    assert!(probed.is_err());
    subject.remove(&id).await;
}
