//! Checks whether the source paths of bind mounts exist on this host.

use std::fs;
use std::io::ErrorKind;

use tokio::sync::Semaphore;

/// Limits concurrent checks, because a network file system can hang and block a thread.
static PERMITS: Semaphore = Semaphore::const_new(4);
/// Maximum number of paths per check, which is more than a service mounts.
const PATHS_MAX: usize = 256;

/// Returns the paths that do not exist. Paths that cannot be checked are not reported.
pub(crate) async fn missing(mut paths: Vec<String>) -> Vec<String> {
    let Ok(permit) = PERMITS.try_acquire() else {
        return Vec::new();
    };
    paths.truncate(PATHS_MAX);
    let check = tokio::task::spawn_blocking(move || {
        paths.retain(|path| fs::metadata(path).is_err_and(|it| it.kind() == ErrorKind::NotFound));
        drop(permit);
        paths
    });
    check.await.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_absent_paths_are_missing() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
        fs::write(path("there"), "").unwrap();
        let paths = vec![path("there"), path("gone"), path("there/below")];
        assert_eq!(missing(paths).await, [path("gone")]);
    }
}
