//! The commit that this program was built from. `main` sets it, because a constant here would
//! rebuild every crate after each commit.

use std::sync::OnceLock;

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// Records the commit. Only the first call has an effect.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// Returns the abbreviated commit, which is empty if it is unknown.
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or_default()
}
