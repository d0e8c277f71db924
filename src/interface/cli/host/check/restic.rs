//! The check for the restic program, which scheduled backups need.

use super::evaluate::{Finding, Level};
use super::gather::output;

const OLDEST_VERSION: [u32; 2] = [0, 14];
const EXPECTED: &str = "restic 0.14 or newer, for scheduled backups";
const DOWNLOAD: &str =
    "install a release from https://github.com/restic/restic/releases as /usr/local/bin/restic";

pub(super) fn check() -> Finding {
    evaluate(output("restic", &["version"]).as_deref())
}

/// Returns the warning about another host, given the output of `restic version` there.
pub(crate) fn warning(output: Option<&str>) -> Option<String> {
    let Finding { level, got, .. } = evaluate(output);
    (level != Level::Good).then(|| format!("restic: {got}, expected {EXPECTED}; {DOWNLOAD}"))
}

/// Evaluates the output of `restic version`, which is `None` if the program is missing.
fn evaluate(output: Option<&str>) -> Finding {
    let Some(output) = output else {
        return Finding::warning(
            "restic",
            "not installed",
            EXPECTED,
            &format!("apt-get install restic, or {DOWNLOAD}"),
        );
    };
    let version = output.split(' ').nth(1).unwrap_or("unknown version");
    let numbers = Vec::from_iter(version.split('.').map_while(|it| it.parse::<u32>().ok()));
    if numbers.as_slice() >= OLDEST_VERSION.as_slice() {
        Finding::good("restic", version)
    } else {
        Finding::warning("restic", version, EXPECTED, DOWNLOAD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_or_old_restic_is_a_warning() {
        let cases = [
            (
                Some("restic 0.14.0 compiled with go1.19.8"),
                Level::Good,
                "0.14.0",
            ),
            (
                Some("restic 1.0.0 compiled with go1.30"),
                Level::Good,
                "1.0.0",
            ),
            (
                Some("restic 0.9.6 compiled with go1.12"),
                Level::Warning,
                "0.9.6",
            ),
            (Some(""), Level::Warning, "unknown version"),
            (None, Level::Warning, "not installed"),
        ];
        for (output, level, got) in cases {
            let finding = evaluate(output);
            assert_eq!(finding.level, level, "{output:?}");
            assert_eq!(finding.got, got);
        }
    }
}
