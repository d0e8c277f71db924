//! `SWARMR_BLESS=1 cargo test --test it levels::` regenerates the manual's table of format levels.

use std::path::Path;

use swarmr_state::ClusterVersion;
use swarmr_state::objects::feature::LEVELS;
use test_support::golden_file;

const HEAD: &str = "| Level | Feature | Nodes that need the release, besides managers | Until then |\n\
                    |---|---|---|---|\n";

fn line(cells: [&str; 4]) -> String {
    format!("| {} |\n", cells.join(" | ")).replace("  ", " ")
}

#[test]
fn the_manual_lists_the_features_of_the_last_step() {
    let numbers = LEVELS.iter().rev().map(|entry| entry.level.number());
    assert!(numbers.eq(1..=ClusterVersion::NEWEST.number()));

    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/upgrades.md");
    let manual = std::fs::read_to_string(&path).unwrap();
    let (introduction, _) = manual.split_once(HEAD).unwrap();
    let mut expected = format!("{introduction}{HEAD}");
    for entry in LEVELS
        .iter()
        .filter(|entry| entry.level > ClusterVersion::OLDEST_LIVE)
    {
        let level = entry.level.to_string();
        let release = format!("**{}**", entry.release);
        expected.push_str(&line([&format!("**{level}**"), &release, "", ""]));
        for row in entry.rows {
            expected.push_str(&line([&level, row.summary, row.nodes, row.until_then]));
        }
    }
    golden_file::assert_matches(path, &expected);
}
