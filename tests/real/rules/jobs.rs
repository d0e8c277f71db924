//! Jobs, verified by counting their exited containers.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::eventually_by_command;

use super::Rule;
use super::test_cluster::{Container, TestCluster};

pub(super) const RULES: &[Rule] = &[(
    "a job reaches its completions within its concurrency limit",
    replicated,
)];
pub(super) const EXTENDED_RULES: &[Rule] = &[
    ("a job that fails", failing),
    ("a job on each node, also on those that come later", global),
    ("another run of a job", another_run),
    (
        "a scheduled job by hand: forbid, allow, replace",
        manual_run,
    ),
];
/// Takes a minute, so other rules run between `BEGIN` and `END`.
pub(super) const BEGIN: Rule = ("a schedule of each minute", begin_schedule);
pub(super) const END: Rule = ("the schedule has run it", scheduled);
/// Timeout for a schedule that is due every minute.
const DUE_WITHIN: Duration = Duration::from_secs(120);

/// Counts a service's containers by host. All must have exited with this code.
fn count_exited(cluster: &TestCluster, service: &str, code: i64) -> Result<[usize; 3]> {
    let mut counts = [0; 3];
    for container in cluster.containers(service)? {
        ensure!(
            container.state == "exited",
            "{} is {}",
            container.name,
            container.state
        );
        let state = &cluster.inspect(&container)?["State"];
        ensure!(
            state["ExitCode"] == code,
            "{} ended with {}",
            container.name,
            state["ExitCode"]
        );
        counts[container.host] += 1;
    }
    Ok(counts)
}

/// Returns the number, state, cause and completed tasks of each run from `service runs`, newest
/// first.
fn runs(cluster: &TestCluster, service: &str) -> Result<Vec<String>> {
    let format = "{{.Run}} {{.State}} {{.Cause}} {{.Tasks}}";
    let listed = cluster.swarmr(&format!("service runs --format '{format}' {service}"))?;
    Ok(listed
        .lines()
        .map(|line| line.trim_end().to_owned())
        .collect())
}

fn replicated(cluster: &TestCluster) -> Result<String> {
    cluster.create(
        "import",
        "--mode replicated-job --replicas 6 --max-concurrent 2 tools:latest \
         sh -c 'until [ -e /tmp/go ]; do sleep 0.1; done'",
    )?;
    for _ in 0..3 {
        let both = cluster.until("two run at a time", || {
            let running = cluster.running("import")?;
            ensure!(running.len() == 2, "{} do", running.len());
            Ok(running)
        })?;
        for container in &both {
            cluster.let_finish(container)?;
        }
        cluster.until("both end", || {
            let running = cluster.ids("import")?;
            let left = both.iter().filter(|it| running.contains(&it.id)).count();
            ensure!(left == 0, "{left} run");
            Ok(())
        })?;
    }
    let runs = cluster.until("the run is completed", || {
        let runs = runs(cluster, "import")?;
        ensure!(runs == ["0 completed created 6"], "{runs:?}");
        Ok(runs)
    })?;
    let counts = count_exited(cluster, "import", 0)?;
    let sum: usize = counts.iter().sum();
    ensure!(sum == 6, "{counts:?} containers have exited");
    let containers = cluster.containers("import")?;
    let most = max_concurrency(cluster, &containers)?;
    ensure!(most == 2, "{most} ran at a time");
    Ok(format!(
        "{counts:?} have exited with 0, {most} at a time by the engines' clock; runs: {runs:?}"
    ))
}

/// Returns the maximum number of containers that ran concurrently, by their engines' timestamps.
fn max_concurrency(cluster: &TestCluster, containers: &[Container]) -> Result<usize> {
    // At equal times, an exit sorts before a start.
    let mut moments: BTreeMap<(String, bool), i64> = BTreeMap::new();
    for container in containers {
        let (from, to) = cluster.lifetime(container)?;
        *moments.entry((from, true)).or_default() += 1;
        *moments.entry((to, false)).or_default() -= 1;
    }
    let mut now = 0;
    let counts = moments.values().map(|change| {
        now += change;
        now
    });
    let most = counts.max().context("none ran")?;
    Ok(usize::try_from(most)?)
}

fn failing(cluster: &TestCluster) -> Result<String> {
    let failed = cluster.try_swarmr(
        "service create --quiet --name wrong --mode replicated-job --restart-max-attempts 1 \
         --restart-delay 100ms tools:latest sh -c 'exit 7'",
    )?;
    ensure!(failed.code == Some(10), "{failed}");
    let counts = count_exited(cluster, "wrong", 7)?;
    let sum: usize = counts.iter().sum();
    ensure!(sum == 2, "{counts:?} containers have exited");
    let runs = runs(cluster, "wrong")?;
    ensure!(
        runs.len() == 1 && runs[0].starts_with("0 failed"),
        "{runs:?}"
    );
    Ok(format!(
        "exit 10, {sum} containers have exited with 7: one attempt and one more; runs: {runs:?}"
    ))
}

fn global(cluster: &TestCluster) -> Result<String> {
    cluster.swarmr("node pause h2")?;
    cluster.swarmr(
        "service create --quiet --name scrub --mode global-job tools:latest sh -c 'exit 0'",
    )?;
    let two = count_exited(cluster, "scrub", 0)?;
    ensure!(two == [1, 0, 1], "{two:?} have exited");
    cluster.swarmr("node activate h2")?;
    let three = cluster.until("one has exited on each node", || {
        let counts = count_exited(cluster, "scrub", 0)?;
        ensure!(counts == [1, 1, 1], "{counts:?}");
        Ok(counts)
    })?;
    Ok(format!(
        "h2 paused: {two:?} have exited with 0; activated: {three:?}"
    ))
}

fn another_run(cluster: &TestCluster) -> Result<String> {
    cluster.swarmr(
        "service create --quiet --name again --mode replicated-job --replicas 2 tools:latest \
         sh -c 'exit 0'",
    )?;
    let first: usize = count_exited(cluster, "again", 0)?.iter().sum();
    cluster.swarmr("service run-now --quiet again")?;
    let second: usize = count_exited(cluster, "again", 0)?.iter().sum();
    cluster.swarmr("service update --quiet --force again")?;
    let third: usize = count_exited(cluster, "again", 0)?.iter().sum();
    ensure!(
        (first, second, third) == (2, 4, 6),
        "{first}, {second}, {third} have exited"
    );
    let runs = runs(cluster, "again")?;
    ensure!(
        runs == [
            "2 completed updated 2",
            "1 completed request 2",
            "0 completed created 2"
        ],
        "{runs:?}"
    );
    Ok(format!(
        "{first}, {second}, {third} containers have exited; runs: {runs:?}"
    ))
}

fn manual_run(cluster: &TestCluster) -> Result<String> {
    cluster.create(
        "backup",
        "--mode cron-job --schedule @yearly --concurrency forbid tools:latest",
    )?;
    let none = cluster.containers("backup")?.len();
    cluster.swarmr("service run-now --detach backup")?;
    let one = cluster.counted("backup", "one", |counts| counts.iter().sum::<usize>() == 1)?;
    let before = cluster.ids("backup")?;
    let refused = cluster.try_swarmr("service run-now --detach backup")?;
    ensure!(refused.code == Some(4), "{refused}");
    let allow = |what: &str| {
        cluster.swarmr(&format!(
            "service update --detach --quiet --concurrency {what} backup"
        ))
    };
    allow("allow")?;
    cluster.swarmr("service run-now --detach backup")?;
    let both = cluster.counted("backup", "two", |counts| counts.iter().sum::<usize>() == 2)?;
    let before = &cluster.ids("backup")? | &before;
    ensure!(before.len() == 2, "the first run was stopped");
    allow("replace")?;
    cluster.swarmr("service run-now --detach backup")?;
    let other = cluster.counted("backup", "another one", |counts| {
        counts.iter().sum::<usize>() == 1
            && cluster
                .ids("backup")
                .is_ok_and(|ids| ids.is_disjoint(&before))
    })?;
    let runs = runs(cluster, "backup")?;
    ensure!(none == 0 && runs.len() == 3, "{none} at first; {runs:?}");
    Ok(format!(
        "{none} until it is requested, then {one:?}, a second is refused; with allow {both:?}; with replace only another: {other:?}; runs: {runs:?}"
    ))
}

fn begin_schedule(cluster: &TestCluster) -> Result<String> {
    cluster.keep("tick");
    // Avoid h2, which may be draining when the schedule fires. A task that is moved would exit
    // twice.
    cluster.create(
        "tick",
        "--mode cron-job --schedule '* * * * *' --replicas 2 --constraint node.hostname!=h2 \
         tools:latest sh -c 'exit 0'",
    )?;
    let next = cluster.swarmr("service explain tick")?;
    Ok(next)
}

fn scheduled(cluster: &TestCluster) -> Result<String> {
    let (counts, runs) = eventually_by_command("the schedule runs it", DUE_WITHIN, || {
        let runs = runs(cluster, "tick")?;
        ensure!(
            runs.iter().any(|run| run.ends_with("completed schedule 2")),
            "{runs:?}"
        );
        // The next minute's run may be half finished.
        let counts = count_exited(cluster, "tick", 0)?;
        let sum: usize = counts.iter().sum();
        ensure!(sum >= 2 && sum.is_multiple_of(2), "{counts:?} have exited");
        Ok((counts, runs))
    })?;
    let first = cluster.containers("tick")?;
    let (started, _) = cluster.lifetime(&first[0])?;
    Ok(format!(
        "{counts:?} have exited with 0, the first began at {started}; runs: {runs:?}"
    ))
}
