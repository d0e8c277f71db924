//! Verifies each rule of the planner once on three real engines. The checks use the engines'
//! containers and HTTP responses, never swarmr's own view.
//!
//! Each subject has one cluster. Its rules run in sequence, and each is cleaned up completely. All
//! failures are reported, not only the first. `scripts/test` runs a subject's `RULES`, which cover
//! each feature once, and `--full` adds its `EXTENDED_RULES`.

mod canary;
mod etcd;
mod jobs;
mod journal;
mod moves;
mod ordering;
mod pods;
mod probes;
mod resources;
mod rollouts;
mod schedules;
mod scheduling;
mod sharing;
mod starting;
mod task_files;
mod test_cluster;
mod web;

use std::collections::BTreeSet;
use std::panic::resume_unwind;
use std::time::Instant;

use anyhow::Result;
use test_cluster::TestCluster;

/// A rule's name and the function that verifies it. The function returns what it observed.
type Rule = (&'static str, fn(&TestCluster) -> Result<String>);

/// Runs rules in sequence. With `--nocapture`, it prints each rule's observations. Failures are
/// printed last, below the hosts' logs, because people read the end of a long output.
fn run_rules(cluster: TestCluster, rules: &[Rule]) {
    let mut failed = Vec::new();
    let names: BTreeSet<_> = rules.iter().map(|(name, _)| name).collect();
    assert_eq!(names.len(), rules.len(), "two rules have the same name");
    for (name, rule) in rules {
        let began = Instant::now();
        let seen = rule(&cluster);
        let diagnostics = seen.as_ref().err().map(|_| cluster.diagnostics());
        // Clean up after a failure too, for the next rule.
        let cleared = cluster.clear();
        let took = began.elapsed().as_secs_f64();
        if let Ok(seen) = &seen {
            println!("{took:5.1} s  {name}: {seen}");
        }
        for error in seen.err().into_iter().chain(cleared.err()) {
            println!("{took:5.1} s  {name}: FAILED: {error:#}");
            failed.push(format!("{name}: {error:#}"));
        }
        if let Some(diagnostics) = diagnostics {
            println!("{diagnostics}");
        }
    }
    if failed.is_empty() {
        return;
    }
    println!("{}", cluster.hosts.logs());
    // Drop the hosts before panicking, so that they print no logs after the summary.
    drop(cluster);
    let summary = format!(
        "{} of {} rules are not shown:\n{}",
        failed.len(),
        rules.len(),
        failed.join("\n\n")
    );
    println!("\n{summary}");
    // Fail like a panic, but print nothing more. A backtrace would only show this loop.
    resume_unwind(Box::new(summary));
}
