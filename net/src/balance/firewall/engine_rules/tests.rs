//! Tests against `iptables-save` output of engines 20.10.24 and 28.5.2, each with
//! four networks and three containers that publish ports.

use super::*;

const OLD: &str = include_str!("../samples/engine-20.10-ipv4.rules");
const OLD6: &str = include_str!("../samples/engine-20.10-ipv6.rules");
const NEW: &str = include_str!("../samples/engine-28-ipv4.rules");
const NEW6: &str = include_str!("../samples/engine-28-ipv6.rules");

fn update(copy: &mut Snapshot, saved: &str) -> Vec<Restore> {
    copy.update(saved, |_| Some(1))
}

fn copy_of(saved: &str) -> Snapshot {
    let mut copy = Snapshot::default();
    assert_eq!(update(&mut copy, saved), []);
    copy
}

/// `saved` without the rules for which `is_gone` holds, given table and line.
fn without(saved: &str, is_gone: impl Fn(&str, &str) -> bool) -> String {
    let mut table = "";
    let kept = saved.lines().filter(|line| {
        table = line.strip_prefix('*').unwrap_or(table);
        !line.starts_with("-A ") || !is_gone(table, line)
    });
    kept.flat_map(|line| [line, "\n"]).collect()
}

fn tables(lost: &[Restore]) -> Vec<&str> {
    lost.iter().map(|it| it.table.as_str()).collect()
}

fn scripts(lost: &[Restore]) -> String {
    lost.iter().map(|it| it.script.as_str()).collect()
}

/// The rules that scripts add, as `iptables-save` prints them.
fn added(scripts: &str) -> Vec<String> {
    let mut rules: Vec<String> = scripts
        .lines()
        .filter_map(|line| match line.strip_prefix("-I FORWARD ") {
            Some(rest) => Some(format!("-A FORWARD {}", rest.split_once(' ')?.1)),
            None => line.starts_with("-A ").then(|| line.to_owned()),
        })
        .collect();
    rules.sort();
    rules
}

#[test]
fn all_rules_are_restored_after_a_ruleset_flush() {
    for saved in [OLD, OLD6, NEW, NEW6] {
        let restored = scripts(&update(&mut copy_of(saved), ""));
        // Hairpin rules name no bridge, so they cannot be distinguished from an operator's.
        let is_hairpin = |line: &str| line.contains("--dport") && line.ends_with("MASQUERADE");
        let expected = without(saved, |_, line| {
            is_hairpin(line) || line.starts_with("-A DOCKER-USER")
        });
        assert_eq!(added(&restored), added(&expected));
        for chain in saved.lines().filter(|line| line.starts_with(":DOCKER")) {
            assert!(restored.contains(chain), "{chain}");
        }
        assert!(!restored.contains(":FORWARD"), "the policy is not ours");
    }
}

#[test]
fn only_the_flushed_table_is_restored_and_its_chains_are_not_declared_again() {
    for saved in [OLD, NEW] {
        for flushed in ["filter", "nat"] {
            let live = without(saved, |table, _| table == flushed);
            let lost = update(&mut copy_of(saved), &live);
            assert_eq!(tables(&lost), [flushed]);
            assert!(!lost[0].script.contains("\n:"), "{}", lost[0].script);
        }
    }
}

#[test]
fn our_rules_and_the_operators_are_not_copied() {
    let others = "-A INPUT -i docker0 -j ACCEPT\n\
                  -A FORWARD -i swr-1 -m comment --comment swarmr -j ACCEPT\n\
                  -A FORWARD -i eth0 -o docker0 -j ACCEPT\n\
                  -A FORWARD -j ufw-before-forward\n\
                  -A DOCKER-USER -i eth0 -j DROP\n";
    let first = "-A FORWARD -j DOCKER-USER\n";
    let mixed = NEW.replace(first, &format!("{others}{first}"));
    assert_ne!(mixed, NEW);
    assert_eq!(copy_of(&mixed), copy_of(NEW));
}

#[test]
fn a_partial_flush_is_not_repaired_and_does_not_spoil_the_copy() {
    for saved in [OLD, NEW] {
        for chain in ["-A FORWARD ", "-A POSTROUTING ", "-A DOCKER-ISOLATION"] {
            let mut copy = copy_of(saved);
            let live = without(saved, |_, line| line.starts_with(chain));
            assert_eq!(update(&mut copy, &live), []);
            assert_eq!(copy, copy_of(saved), "{chain}");
        }
    }
}

#[test]
fn a_rule_that_the_engine_adds_after_a_flush_does_not_hide_it() {
    let kept = |line: &str| line == "-A FORWARD -j DOCKER-USER" || line.contains("172.17.0.2/32");
    let live = without(NEW, |table, line| table == "filter" && !kept(line));
    let script = scripts(&update(&mut copy_of(NEW), &live));
    let forward = "-D FORWARD -j DOCKER-USER\n\
                   -I FORWARD 1 -j DOCKER-USER\n\
                   -I FORWARD 2 -j DOCKER-FORWARD\n";
    assert!(script.contains(forward), "{script}");
    assert!(!script.contains("172.17.0.2/32"), "{script}");
}

#[test]
fn rules_of_stopped_containers_are_forgotten() {
    for saved in [OLD, NEW] {
        let mut copy = copy_of(saved);
        let idle = without(saved, |table, line| {
            table == "raw" || line.contains("--dport")
        });
        assert_eq!(update(&mut copy, &idle), []);
        let lost = update(&mut copy, "");
        assert_eq!(tables(&lost), ["filter", "nat"]);
        assert!(!scripts(&lost).contains("--dport"));
    }
}

#[test]
fn rules_of_a_bridge_that_is_gone_or_replaced_are_not_restored() {
    for index in [None, Some(2)] {
        let index_of = |name: &str| if name == "swr-1" { index } else { Some(1) };
        let restored = scripts(&copy_of(OLD).update("", index_of));
        assert!(restored.contains("swr-2") && !restored.contains("swr-1"));
    }
}

#[test]
fn an_upgraded_engine_replaces_the_copy() {
    let mut copy = copy_of(OLD);
    assert_eq!(update(&mut copy, NEW), []);
    assert_eq!(copy.tables, copy_of(NEW).tables);
}

#[test]
fn the_backend_is_read_from_the_header() {
    assert!(!is_legacy(NEW) && !is_legacy(""));
    assert!(is_legacy(&NEW.replace(" (nf_tables)", "")));
}
