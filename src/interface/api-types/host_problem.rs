//! Describes the host problems that a node reports, each with its remedy.

use crate::alert_kind::{
    CLOCK_OFF, DISK_FILLING, DISK_PRESSURE, ENGINE_DOWN, KEY_EXPOSED, Kind, LOOP_FAILING,
    MANAGER_DIVERGED, MEMORY_PRESSURE, NETWORK_CONFLICT, NETWORK_FAULT, PROXY_FAILING,
};
use swarmr_spec::Nanos;
use swarmr_state::Node;
use swarmr_state::objects::condition::Condition;

/// One problem of a host, and its remedy.
#[derive(Debug)]
pub struct HostProblem {
    pub kind: &'static Kind,
    pub what: String,
    pub next: &'static str,
}

/// Returns one sentence for each of a node's problems. Returns none for a node that is down,
/// because its report is out of date.
pub(crate) fn problem_messages(node: &Node) -> Vec<String> {
    if node.is_down() {
        return Vec::new();
    }
    let clock = node.description.condition.clock_ahead;
    let all = clock.map(clock_skew).into_iter().chain(others(node));
    let all = impairments(node)
        .into_iter()
        .chain(all)
        .chain(failing_activities(&node.description.condition))
        .chain(network_remarks(node));
    all.map(|HostProblem { what, next, .. }| format!("{what}: {next}"))
        .collect()
}

/// Returns the problems that keep new tasks off a node.
pub fn impairments(node: &Node) -> Vec<HostProblem> {
    let condition = &node.description.condition;
    // A host that shuts down stops its engine on purpose.
    let outage = condition
        .engine_outage
        .as_ref()
        .filter(|_| !node.goes_down());
    let engine = outage.map(|outage| HostProblem {
        kind: ENGINE_DOWN,
        what: match outage.reason.as_str() {
            "" => "its container engine is not responding".to_owned(),
            reason => format!("its container engine is not responding ({reason})"),
        },
        next: "check the engine on the node, and restart it if needed: systemctl status docker",
    });
    let disks: Vec<_> = condition
        .low_disks
        .iter()
        .map(ToString::to_string)
        .collect();
    let disks = (!disks.is_empty()).then(|| HostProblem {
        kind: DISK_PRESSURE,
        what: format!("it is low on disk space, with {}", disks.join(" and ")),
        next: "free up space on the node or enlarge its disk; docker system df on the node shows what takes it",
    });
    let memory = condition.memory_pressure.then(|| HostProblem {
        kind: MEMORY_PRESSURE,
        what: "it is low on memory".to_owned(),
        next: "give its services memory reservations and limits, or move some to other nodes",
    });
    [engine, disks, memory].into_iter().flatten().collect()
}

pub fn others(node: &Node) -> Vec<HostProblem> {
    let condition = &node.description.condition;
    let shortage = condition.shortage.as_ref();
    let shortage = shortage.map(|it| HostProblem {
        kind: DISK_FILLING,
        what: format!("its disk is nearly full, {it}"),
        next: "free up disk space on the node",
    });
    let keys = condition.exposed_keys.iter();
    let keys = keys.map(|file| HostProblem {
        kind: KEY_EXPOSED,
        what: format!(
            "{file} contains an encryption key and is stored next to the data that it protects"
        ),
        next: "move it to another location",
    });
    let diverged = condition.diverged_log.iter().map(|path| HostProblem {
        kind: MANAGER_DIVERGED,
        what: format!(
            "its state differed from the other managers', so it took theirs, and keeps its old log in {path}"
        ),
        next: "repeat the changes that the cluster lacks, then delete that directory",
    });
    shortage.into_iter().chain(keys).chain(diverged).collect()
}

/// Merges a node's failing activities, because an alert is identified by its kind and its node.
pub fn failing_activities(condition: &Condition) -> Option<HostProblem> {
    let loops = condition.failing_loops.iter();
    let loops: Vec<_> = loops.map(|(it, error)| format!("{it} ({error})")).collect();
    (!loops.is_empty()).then(|| HostProblem {
        kind: LOOP_FAILING,
        what: format!("it keeps failing at {}", loops.join(", and at ")),
        next: "see the node's log for details: journalctl -u swarmr",
    })
}

/// Returns a node's network problems, merged into at most one of each kind, because an alert is
/// identified by its kind and its node.
pub fn network_remarks(node: &Node) -> Vec<HostProblem> {
    let blocked: Vec<_> = node
        .blocked_networks
        .values()
        .map(ToString::to_string)
        .collect();
    let conflict = HostProblem {
        kind: NETWORK_CONFLICT,
        what: blocked.join("; "),
        next: "the node accepts no new tasks on that network. Recreate the network with another --subnet, \
               or upgrade or readdress the node",
    };
    let fault = HostProblem {
        kind: NETWORK_FAULT,
        what: node.description.condition.network_faults.join("; "),
        next: "run \"swarmr network doctor\" for details",
    };
    let faults = &node.description.condition.proxy_faults;
    let proxy = (!faults.is_empty()).then(|| HostProblem {
        kind: PROXY_FAILING,
        what: format!("its proxy cannot serve routes: {}", faults.join("; ")),
        next: "if another program uses the port, stop it or change the cluster's --http-port, --https-port or \
               --ready-port; otherwise see the node's log: journalctl -u swarmr",
    });
    let all = [conflict, fault].into_iter();
    all.filter(|problem| !problem.what.is_empty())
        .chain(proxy)
        .collect()
}

pub fn clock_skew(ahead: Nanos) -> HostProblem {
    const TENTH: i64 = 100_000_000;
    // Truncate to tenths of a second for readability.
    let length = Nanos(ahead.0.saturating_abs() / TENTH * TENTH);
    let direction = if ahead < Nanos::ZERO {
        "behind"
    } else {
        "ahead of"
    };
    HostProblem {
        kind: CLOCK_OFF,
        what: format!("its clock is {length} {direction} the leader's"),
        next: "synchronize it, for example with chrony or systemd-timesyncd",
    }
}
