//! Suspended schedules, and runs that are missed without a leader. A schedule fires at most once a
//! minute, so both are tested in the same two minutes on a separate cluster.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Case, assert_cases, eventually};

use super::Rule;
use super::test_cluster::{Managers, TestCluster};

const RULES: [Rule; 3] = [
    ("a suspended schedule starts no runs", suspended),
    (
        "a resumed schedule does not catch up on missed runs",
        resumed,
    ),
    (
        "runs missed without a leader follow their start deadline",
        missed,
    ),
];
/// Timeout for a schedule that is due every minute.
const DUE_WITHIN: Duration = Duration::from_secs(120);
/// Sorts just after year 1, which engines report as the start time of a container that has not
/// started.
const YEAR_1: &str = "0002";
/// The last second of a minute that still leaves time to act before the next minute.
const IN_TIME: u32 = 45;
/// The missed window of the service `strict`, which starts no run later than this.
const WINDOW_SECONDS: u32 = 5;

#[test]
fn extended_schedules_pause_and_catch_up_as_configured() {
    let cases = RULES.map(|rule| Case::from(rule).prerequisite());
    assert_cases(|| TestCluster::new(Managers::Three), cases);
}

/// Returns a time on the hosts' clock in the engines' format. `of` is passed to `date -d`.
fn clock(cluster: &TestCluster, of: &str) -> Result<String> {
    cluster.hosts[0]
        .sh(&format!("date -u -d '{of}' +%Y-%m-%dT%H:%M:%S.%N"))?
        .ok()
}

/// Waits until there is enough time before the next minute, and returns that minute.
fn next_minute(cluster: &TestCluster) -> Result<String> {
    eventually("the beginning of a minute", DUE_WITHIN, || {
        let now = clock(cluster, "now")?;
        let second: u32 = now[17..19].parse()?;
        ensure!(second <= IN_TIME, "it is {now}");
        let next = clock(cluster, "1 minute")?;
        Ok(format!("{}:00.000000000", &next[..16]))
    })
}

/// Returns the sorted start times of a service's containers that started after `after`.
fn start_times(cluster: &TestCluster, service: &str, after: &str) -> Result<Vec<String>> {
    let mut start_times = Vec::new();
    for container in cluster.containers(service)? {
        let (began, _) = cluster.lifetime(&container)?;
        if began.as_str() > after {
            start_times.push(began);
        }
    }
    start_times.sort();
    Ok(start_times)
}

/// Waits until a container of a service has started after `after`, and returns the first start
/// time.
fn wait_for_start(cluster: &TestCluster, service: &str, after: &str) -> Result<String> {
    let what = format!("a container of {service} begins after {after}");
    eventually(&what, DUE_WITHIN, || {
        let start_times = start_times(cluster, service, after)?;
        start_times.into_iter().next().context("none has")
    })
}

/// Returns the state, cause and due time of each run from `service runs`, newest first.
fn runs(cluster: &TestCluster, service: &str) -> Result<Vec<String>> {
    let format = "{{.State}} {{.Cause}} {{.Due}}";
    let listed = cluster.swarmr(&format!("service runs --format '{format}' {service}"))?;
    Ok(listed.lines().map(str::to_owned).collect())
}

/// Formats a time as `service runs` shows it.
fn due(moment: &str) -> String {
    format!("{} {} +00:00", &moment[..10], &moment[11..16])
}

fn suspended(cluster: &TestCluster) -> Result<String> {
    let minute = next_minute(cluster)?;
    let strict = format!("--missed-window {WINDOW_SECONDS}s");
    for (name, flags) in [("off", ""), ("late", ""), ("strict", &strict)] {
        cluster.keep(name);
        cluster.create(
            name,
            &format!("--mode cron-job --schedule '* * * * *' {flags} tools:latest sh -c 'exit 0'"),
        )?;
    }
    cluster.swarmr("service update --detach --quiet --suspend off")?;
    let explanation = cluster.swarmr("service explain off")?;
    ensure!(
        explanation.contains("the schedule is suspended"),
        "{explanation}"
    );
    for service in ["late", "strict"] {
        let began = wait_for_start(cluster, service, YEAR_1)?;
        ensure!(began > minute, "{service} began at {began}");
    }
    let none = cluster.containers("off")?;
    ensure!(none.is_empty(), "{none:?} exist");
    Ok(format!(
        "{:?}; at {} two others begin, and no container of it",
        explanation.trim(),
        due(&minute)
    ))
}

fn resumed(cluster: &TestCluster) -> Result<String> {
    let minute = next_minute(cluster)?;
    cluster.swarmr("service update --detach --quiet --resume off")?;
    let explanation = cluster.swarmr("service explain off")?;
    ensure!(explanation.contains("next run"), "{explanation}");
    cluster.consistently(Duration::from_secs(2), || {
        let start_times = start_times(cluster, "off", YEAR_1)?;
        let early = start_times.iter().any(|began| *began < minute);
        ensure!(!early, "before {minute}, at {start_times:?}");
        Ok(())
    })?;
    Ok(format!(
        "no container of it begins; {:?}",
        explanation.trim()
    ))
}

fn missed(cluster: &TestCluster) -> Result<String> {
    let minute = next_minute(cluster)?;
    cluster.hosts.each(|host| host.kill_daemon())?;
    let past = format!("{minute} {WINDOW_SECONDS} seconds");
    let window_end = clock(cluster, &past.replace('T', " "))?;
    eventually("the minute and the window are over", DUE_WITHIN, || {
        let now = clock(cluster, "now")?;
        ensure!(now > window_end, "it is {now}");
        Ok(())
    })?;
    for service in ["off", "late", "strict"] {
        let start_times = start_times(cluster, service, &minute)?;
        ensure!(
            start_times.is_empty(),
            "{service} began with no leader: {start_times:?}"
        );
    }
    let restarted_at = clock(cluster, "now")?;
    cluster.hosts.each(|host| host.start_daemon(&[]))?;
    for service in ["late", "off"] {
        let began = wait_for_start(cluster, service, &minute)?;
        ensure!(
            began > restarted_at,
            "{service} began at {began}, before {restarted_at}"
        );
    }
    let late = wait_for_start(cluster, "late", &minute)?;
    let strict = cluster.until("strict reports its missed runs", || {
        let runs = runs(cluster, "strict")?;
        let missed = runs.iter().find(|run| run.starts_with("missed schedule"));
        missed.cloned().with_context(|| format!("{runs:?}"))
    })?;
    ensure!(strict.contains(&due(&minute)), "not {minute}: {strict}");
    let catch_up_runs = runs(cluster, "late")?;
    let first = catch_up_runs.iter().find(|run| run.contains(&due(&minute)));
    let first = first.with_context(|| format!("{catch_up_runs:?}"))?;
    // Later minutes have their own runs.
    let next = clock(cluster, &format!("{} 1 minute", minute.replace('T', " ")))?;
    let start_times = start_times(cluster, "strict", &minute)?;
    let between = start_times.iter().any(|began| *began < next);
    ensure!(!between, "strict began at {start_times:?}");
    Ok(format!(
        "no leader at {}; back at {}, 10m late are allowed: {first:?} began at {}, and what was \
         resumed too; {WINDOW_SECONDS}s late are: {strict:?}, no container",
        &minute[11..19],
        &restarted_at[11..19],
        &late[11..19],
    ))
}
