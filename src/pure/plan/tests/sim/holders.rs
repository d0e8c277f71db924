//! Holders of replicas that fail, or that could not start the tasks.

use crate::script;

/// Runs `commands` on a volume on n2 with a replica on n1, and returns their output and the replicas.
fn after(commands: &[&str]) -> String {
    let setup = [
        "cluster 2",
        "volume bind rows n2",
        "service create db image=db:1 strict=yes mount=rows replicate=every=10s,auto-failover=1h",
        "advance 15s",
    ];
    let lines = setup.iter().chain(commands).chain(&["protection"]);
    let lines: Vec<String> = lines.map(|it| format!("> {it}")).collect();
    let output = script::run(&lines.join("\n"));
    let printed: Vec<&str> = output.lines().filter(|it| !it.starts_with('>')).collect();
    printed.join("\n")
}

#[test]
fn a_holder_that_keeps_failing_is_replaced() {
    for fault in ["protect fault n1 holder", "protect fault n1 image"] {
        let early = after(&["node add n3", fault, "advance 20s"]);
        assert!(!early.contains("n3"), "{early}");
        let late = after(&["node add n3", fault, "advance 5m"]);
        assert!(
            late.contains("replica n3") && !late.contains("n1"),
            "{late}"
        );
    }
}

#[test]
fn a_failing_source_replaces_no_holder() {
    let output = after(&["node add n3", "protect fault n1 source", "advance 10m"]);
    assert!(
        output.contains("replica n1 0:") && !output.contains("n3"),
        "{output}"
    );
}

#[test]
fn the_last_snapshot_is_kept_if_every_holder_fails() {
    for wait in ["advance 5m", "advance 330s", "advance 10m"] {
        let output = after(&[
            "node add n3",
            "protect fault n1 holder",
            "protect fault n3 holder",
            wait,
        ]);
        assert!(
            output.contains("replica n1 0:") && output.contains("retiring n3 never"),
            "{output}"
        );
    }
}

#[test]
fn a_failover_to_a_holder_without_the_image_needs_force() {
    let attempt = |failover| {
        after(&[
            "protect fault n1 image",
            "advance 15s",
            "node down n2",
            "advance 2m",
            failover,
        ])
    };
    let refused = attempt("protect failover rows");
    assert!(
        refused.contains("refused: volume rows: node n1 cannot get image db:1"),
        "{refused}"
    );
    assert!(refused.contains("rows on n2"), "{refused}");
    let forced = attempt("protect failover rows force");
    assert!(forced.contains("rows on n1"), "{forced}");
}

#[test]
fn an_automatic_failover_skips_a_holder_without_the_image() {
    for (faulty, other) in [("n1", "n3"), ("n3", "n1")] {
        let output = after(&[
            "node add n3",
            "protect volume rows replicate=every=10s,copies=2,auto-failover=1h",
            &format!("protect fault {faulty} image"),
            "advance 15s",
            "node down n2",
            "advance 2m",
        ]);
        assert!(output.contains(&format!("rows on {other}")), "{output}");
    }
}
