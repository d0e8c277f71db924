//! Benchmarks of the planner's speed and the state's memory use. `scripts/bench core` runs them.
//!
//! Everything runs in one process with a simulated clock: commands are applied, the leader plans
//! until it has no more changes, and agents report instantly. Planning and applying are timed
//! together, because both lie between a request and an assignment.

mod cluster;
mod memory;
mod rows;

use std::time::Instant;

use cluster::{Cluster, Size};
use rows::Rows;

#[global_allocator]
static MEMORY: memory::CountingAllocator = memory::CountingAllocator;

/// `--scale N` divides the sizes by N, for a quick test of the benchmark itself.
fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let after = |arg: &str| {
        let place = args.iter().position(|it| it == arg)?;
        args.get(place + 1)
    };
    let only = after("--only");
    let is_selected = |name: &str| only.is_none_or(|only| only == name);
    let scale = after("--scale")
        .and_then(|scale| scale.parse().ok())
        .unwrap_or(1);
    let mut rows = Rows::new(args.iter().any(|arg| arg == "--json"));
    let just_placing = only.is_some_and(|only| only == "place_1m");
    if is_selected("place") || just_placing {
        place(scale, just_placing, &mut rows);
    }
    if is_selected("placement") {
        placement("placement_p99_1k", 1_000, 1, &mut rows);
        placement("placement_p99_100k", 100_000, scale, &mut rows);
    }
    if is_selected("roll") {
        rolling_update(scale, &mut rows);
    }
}

/// Places a million tasks on ten thousand nodes. Unless `just_placing` is set, it then measures
/// small changes to that cluster and to one of twice the size.
fn place(scale: u64, just_placing: bool, rows: &mut Rows) {
    let before = memory::live_bytes();
    let size = Size {
        nodes: 10_000 / scale,
        services: 1_000,
        replicas: 1_000 / scale,
    };
    let mut cluster = Cluster::of(size);
    let created = memory::live_bytes();
    let calls = memory::allocations();
    let start = Instant::now();
    let (placed, applying) = cluster.settle_timed();
    rows.seconds("place_1m", start.elapsed());
    // No planner can be faster than storing its result.
    rows.seconds("floor_place_1m", applying);
    assert_eq!(placed, size.tasks(), "tasks were not placed");
    cluster.check_balance();
    let tasks = size.tasks() as f64;
    let calls = (memory::allocations() - calls) as f64;
    rows.number("allocations_per_task", calls / tasks, "count");
    let used_bytes = (memory::live_bytes() - created) as f64;
    rows.number("bytes_per_task_assigned", used_bytes / tasks, "bytes");
    if just_placing {
        // This mode is for profiling, so skip freeing the memory.
        return std::mem::forget(cluster);
    }
    cluster.run_all();
    let used_bytes = (memory::live_bytes() - created) as f64;
    rows.number("bytes_per_task", used_bytes / tasks, "bytes");
    rows.number("bytes_of_nodes", (created - before) as f64, "bytes");
    small_changes("", &mut cluster, rows);
    drop(cluster);
    let mut double = Cluster::of(Size {
        nodes: size.nodes * 2,
        services: size.services * 2,
        ..size
    });
    double.settle();
    double.run_all();
    small_changes("_double", &mut double, rows);
}

fn small_changes(suffix: &str, cluster: &mut Cluster, rows: &mut Rows) {
    let times = (0..200).map(|n| cluster.fail_one_task(n)).collect();
    rows.median(&format!("pass_after_exit{suffix}"), times);
    let times = (0..20).map(|n| cluster.relabel(n)).collect();
    rows.median(&format!("label_changed{suffix}"), times);
    rows.seconds(&format!("node_lost{suffix}"), cluster.lose_node(7));
}

/// Places single tasks in sequence on a cluster that is 90% full.
fn placement(name: &str, nodes: u64, scale: u64, rows: &mut Rows) {
    let mut cluster = Cluster::nearly_full(nodes / scale);
    let times = (0..2_000).map(|n| cluster.place_one(n)).collect();
    rows.p99(name, times);
}

/// Updates the image of a service with ten thousand tasks, a hundred at a time.
fn rolling_update(scale: u64, rows: &mut Rows) {
    let size = Size {
        nodes: 10_000 / scale,
        services: 1,
        replicas: 10_000 / scale,
    };
    let mut cluster = Cluster::of(size);
    cluster.settle();
    cluster.run_all();
    let start = Instant::now();
    cluster.rolling_update();
    rows.seconds("roll_10k", start.elapsed());
}
