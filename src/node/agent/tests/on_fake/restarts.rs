//! The restart delay, and containers that the engine's shutdown stopped.

use swarmr_io::clock::{Clock as _, SystemClock};
use swarmr_spec::service::GlobalMode;
use swarmr_spec::{Mode, TaskId};
use swarmr_state::assignment::DesiredPhase;
use swarmr_state::objects::task::{PreparationDelay, TaskState};

use super::Node;
use crate::fixture::{report_of, wait_for_state};

#[tokio::test]
async fn nothing_is_prepared_during_the_restart_delay() {
    let (mut node, delayed) = Node::with_task("missing:1");
    node.fixture.want(delayed, DesiredPhase::Ready);
    node.fixture.tasks[0].delay = Some(PreparationDelay::UntilImageArrives);
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, delayed, TaskState::Accepted).await;
    let service = node.fixture.service("web:1", &[]);
    let later = node.fixture.task(service, &[]);
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, later, TaskState::Running).await;
    assert_eq!(
        report_of(&agent, delayed).unwrap().state,
        TaskState::Accepted
    );
    node.fixture.tasks[0].delay = None;
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, delayed, TaskState::Rejected).await;
    agent.close().await;
}

fn service_and_job() -> (Node, TaskId, TaskId) {
    let (mut node, service) = Node::with_task("web:1");
    let job = node.fixture.service("batch:1", &[]);
    node.fixture.set_mode(job, Mode::GlobalJob(GlobalMode {}));
    let job = node.fixture.task(job, &[]);
    (node, service, job)
}

#[tokio::test]
async fn containers_that_the_engines_shutdown_stops_have_failed() {
    let (mut node, service, job) = service_and_job();
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    for task in [service, job] {
        wait_for_state(&agent, task, TaskState::Running).await;
    }
    node.engine.shut_down();
    agent.engine().wait_for(|engine| !engine.up).await.unwrap();
    node.engine.come_back();
    for task in [service, job] {
        let failed = wait_for_state(&agent, task, TaskState::Failed).await;
        assert!(failed.err.contains("container engine"), "{}", failed.err);
    }
    agent.close().await;
}

#[tokio::test]
async fn without_an_agent_a_job_fails_only_if_the_host_was_known_to_shut_down() {
    for (host_shuts_down, end) in [(false, TaskState::Complete), (true, TaskState::Failed)] {
        let (mut node, service, job) = service_and_job();
        let agent = node.start();
        agent.assign(node.fixture.assignment());
        for task in [service, job] {
            wait_for_state(&agent, task, TaskState::Running).await;
        }
        if host_shuts_down {
            agent.note_host_shutdown(SystemClock.now());
        }
        agent.close().await;
        if !host_shuts_down {
            node.engine.exit(job, 0);
        }
        node.engine.shut_down();
        node.engine.come_back();
        let agent = node.start();
        wait_for_state(&agent, service, TaskState::Failed).await;
        wait_for_state(&agent, job, end).await;
        agent.close().await;
    }
}
