//! The time of each step of a task's replacement, from the timestamps of managers and engines. Test
//! hosts share one clock.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use serde_json::Value;
use testhosts::{Host, eventually};

use crate::testbed::WAIT_LIMIT;

const DAY_S: f64 = 86_400.0;

/// The steps that led to a replacement container, each measured from the power cut.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Steps {
    /// The node was declared down, and the replacement was scheduled.
    pub(crate) placed: Duration,
    /// The new node's engine received the request to create the container.
    pub(crate) created: Duration,
    /// The container's process started.
    pub(crate) started: Duration,
}

impl Steps {
    /// Finds the steps of the container of `service` on `hosts` that was created after `power_off_at`.
    pub(crate) fn find(hosts: &[&Host], service: &str, power_off_at: SystemTime) -> Result<Self> {
        let mut containers = Vec::new();
        for host in hosts {
            let engine = host.engine()?;
            for id in engine.service_containers(service)? {
                let container = engine.get(&format!("/containers/{id}/json"))?;
                containers.push((since(power_off_at, &container["Created"])?, container));
            }
        }
        let newest = containers.into_iter().min_by_key(|(created, _)| *created);
        let (created, container) = newest.context("no container runs")?;
        let task = &container["Config"]["Labels"]["com.docker.swarm.task.id"];
        let task = task.as_str().context("a container of no task")?;
        let path = format!("/tasks/{task}");
        // Not every host is a manager.
        let task = eventually("a manager lists the task", WAIT_LIMIT, || {
            let mut responses = hosts.iter().map(|host| host.swarmr_api()?.get(&path));
            responses.find_map(Result::ok).context("none does")
        })?;
        Ok(Self {
            placed: since(power_off_at, &task["CreatedAt"])?,
            created,
            started: since(power_off_at, &container["State"]["StartedAt"])?,
        })
    }
}

/// Returns the time from `power_off_at` to an API timestamp. An earlier timestamp yields nearly a day.
fn since(power_off_at: SystemTime, moment: &Value) -> Result<Duration> {
    let power_off_at = power_off_at
        .duration_since(SystemTime::UNIX_EPOCH)?
        .as_secs_f64()
        % DAY_S;
    let moment = moment.as_str().context("no moment")?;
    let (_, time) = moment.split_once('T').context("no time of day")?;
    let mut seconds = 0.0;
    for part in time.trim_end_matches('Z').split(':') {
        seconds = seconds * 60.0 + part.parse::<f64>().with_context(|| moment.to_owned())?;
    }
    Ok(Duration::from_secs_f64(
        (seconds - power_off_at).rem_euclid(DAY_S),
    ))
}
