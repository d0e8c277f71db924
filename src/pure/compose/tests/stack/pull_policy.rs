//! `pull_policy`, which belongs to an image.

use swarmr_compose::StackPullPolicy::{Always, Build, Every, Missing, Never};
use swarmr_spec::Nanos;

use super::compatibility::{SERVICE, load};
use super::routes::convert;

#[test]
fn every_policy_is_read() {
    let hours = |count: i64| Every(Nanos::from_secs(count * 3600));
    for (text, policy) in [
        ("always", Always),
        ("never", Never),
        ("missing", Missing),
        ("if_not_present", Missing),
        ("build", Build),
        ("daily", hours(24)),
        ("weekly", hours(168)),
        ("every_1d12h", hours(36)),
        ("refresh", Missing),
        ("refresh\n    pull_refresh_after: 1w", hours(168)),
        // The most eager one applies.
        (
            "never\n  b: {image: 'docker.io/a:latest', pull_policy: daily}",
            hours(24),
        ),
    ] {
        let file = format!("{SERVICE}pull_policy: {text}");
        assert_eq!(convert(&[&file]).pull_policy("a"), Some(policy), "{text}");
    }
    let (_, findings) = load(
        &[("c.yml", format!("{SERVICE}pull_policy: every_day"))],
        &[],
    );
    assert!(
        findings.contains("pull_policy: expected always"),
        "{findings}"
    );
}
