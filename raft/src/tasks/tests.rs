//! Tests of a group of tasks.

use std::future::{pending, poll_fn};
use std::thread;

use tokio::runtime::Builder;

use super::*;

fn start() -> TaskGroup {
    TaskGroup::start(&Handle::current(), Handle::current())
}

fn spawn_in<T: Send + 'static>(
    group: &TaskGroup,
    work: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    let _entered = group.enter();
    spawn(work)
}

fn thread_name() -> String {
    thread::current().name().unwrap().to_owned()
}

#[test]
fn tasks_run_on_the_given_runtime_and_blocking_work_on_the_helpers() {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(1);
    let network = builder.thread_name("network").build().unwrap();
    let helper = builder.thread_name("helper").build().unwrap();
    let group = TaskGroup::start(network.handle(), helper.handle().clone());
    let names = spawn_in(&group, async {
        let child = spawn(async { thread_name() }).await.unwrap();
        let blocking = crate::threads::blocking(thread_name).await.unwrap();
        [thread_name(), child, blocking]
    });
    let names = helper.block_on(names).unwrap();
    assert_eq!(names, ["network", "network", "helper"]);
}

#[tokio::test]
async fn a_panic_ends_only_its_own_task() {
    let group = start();
    let (send, receive) = oneshot::channel();
    let other = spawn_in(&group, receive);
    let failing = spawn_in::<()>(&group, async { panic!("a bug") });
    assert_eq!(failing.await, Err(JoinError::Panicked));
    send.send(7).unwrap();
    assert_eq!(other.await, Ok(Ok(7)));
}

#[tokio::test]
async fn stopping_drops_running_queued_and_later_tasks() {
    let group = start();
    let shared = group.shared.clone();
    let running = spawn_in(&group, pending::<()>());
    spawn_in(&group, async {}).await.unwrap();
    let queued = spawn_in(&group, pending::<()>());
    group.stop().await;
    let later = {
        let _entered = Entered::new(&shared);
        spawn(async {})
    };
    for task in [running, queued, later] {
        assert_eq!(task.now_or_never(), Some(Err(JoinError::Stopped)));
    }
}

#[tokio::test]
async fn a_task_that_is_always_ready_starves_no_other() {
    let group = start();
    let busy = poll_fn(|context| {
        context.waker().wake_by_ref();
        Poll::<()>::Pending
    });
    drop(spawn_in(&group, busy));
    assert_eq!(spawn_in(&group, async { 1 }).await, Ok(1));
    assert_eq!(tokio::spawn(async { 2 }).await.unwrap(), 2);
}
