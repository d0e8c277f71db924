//! Tests the automatic choice of managers.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use testhosts::{LocalNode, eventually};

use super::helpers::{
    WAIT_LIMIT, cluster, create_config, create_config_with_retry, id, leader, nodes, run, settled,
    text,
};
use super::refusal::command;

/// Returns the reachable managers, as `seen_by` sees them.
fn managers(seen_by: &LocalNode) -> Result<BTreeSet<String>> {
    let mut seen = nodes(seen_by)?;
    seen.retain(|node| text(node, "/ManagerStatus/Reachability") == "reachable");
    Ok(seen.iter().map(|node| text(node, "/ID")).collect())
}

#[test]
fn permanently_lost_manager_is_replaced() {
    let local = cluster(1, 4).unwrap();
    let first = &local[0];
    run(first, "update --managers 3 --replace-manager-after 2s");
    eventually("three managers are chosen", WAIT_LIMIT, || {
        let managers = managers(first)?;
        ensure!(managers.len() == 3, "managers: {managers:?}");
        Ok(())
    })
    .unwrap();
    let lost = leader(&local).unwrap();
    let lost_id = id(&local[lost]).unwrap();
    let phrases = [
        "managers automatically",
        "swarmr.manager=never",
        "update --managers 0",
    ];
    let manual_demote = format!("node demote {lost_id}");
    command(&manual_demote, 4, &phrases).verify(first).unwrap();

    local[lost].kill().unwrap();
    let survivors = (0..4).filter(|index| *index != lost);
    let survivors: Vec<&LocalNode> = survivors.map(|index| &local[index]).collect();
    let expected: Result<BTreeSet<String>> = survivors.iter().map(|node| id(node)).collect();
    let expected = expected.unwrap();
    eventually("the remaining node replaces it", WAIT_LIMIT, || {
        for node in &survivors {
            let managers = managers(node)?;
            ensure!(managers == expected, "{} sees {managers:?}", node.name());
        }
        Ok(())
    })
    .unwrap();
    create_config_with_retry(survivors[2], "without-it").unwrap();
    // The cluster tolerates one failure again, and the lost manager returns as a worker.
    local[lost].start().unwrap();
    settled(&survivors, 4).unwrap();
    let status = run(survivors[0], "status");
    assert!(status.contains("Managers: 3, as desired"), "{status}");
    create_config(&survivors[1].api(), "after", "x").unwrap();
}
