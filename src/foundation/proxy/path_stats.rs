//! Counts the requests of a route by path, until the daemon collects them.
//!
//! Clients choose paths, so their number and length are bounded, and what may be an ID or a token is
//! never stored. A request costs one allocation, one hash and one short lock.

use std::collections::HashMap;
use std::time::Duration;

use http::StatusCode;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::stats::{LATENCY_BOUNDS_MS, latency_bucket};

/// The number of paths between two collections. As many again are left for slow and failed requests.
const PATHS_MAX: usize = 64;
const NOTABLE_LATENCY: Duration = Duration::from_millis(250);
const SEGMENTS_MAX: usize = 4;
const SEGMENT_BYTES_MAX: usize = 24;
const METHOD_BYTES_MAX: usize = 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PathStats {
    /// The method and the path. Empty for the requests that got 404, or whose paths did not fit.
    pub path: String,
    pub errors: u32,
    /// Responses with the status 504.
    pub timeouts: u32,
    pub max_ms: u32,
    /// Requests by the time for which the service let them wait.
    pub latency: [u32; LATENCY_BOUNDS_MS.len() + 1],
}

/// The values lack their `path`.
#[derive(Default)]
pub(crate) struct PathCounters(Mutex<HashMap<String, PathStats>>);

impl PathCounters {
    /// `status` is `None` if the client gave up.
    pub(crate) fn record(&self, mut key: String, status: Option<StatusCode>, wait: Duration) {
        let is_error = status.is_some_and(|it| it.is_server_error());
        let millis = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        let bucket = latency_bucket(wait);
        let count = |stats: &mut PathStats| {
            let is_timeout = status == Some(StatusCode::GATEWAY_TIMEOUT);
            stats.latency[bucket] = stats.latency[bucket].saturating_add(1);
            stats.errors = stats.errors.saturating_add(is_error.into());
            stats.timeouts = stats.timeouts.saturating_add(is_timeout.into());
            stats.max_ms = stats.max_ms.max(millis);
        };
        // Scanners would fill the table with paths that do not exist.
        if status == Some(StatusCode::NOT_FOUND) {
            key.clear();
        }
        let mut paths = self.0.lock();
        if let Some(stats) = paths.get_mut(&key) {
            return count(stats);
        }
        let is_notable = is_error || wait > NOTABLE_LATENCY;
        if paths.len() >= PATHS_MAX * (1 + usize::from(is_notable)) {
            key = String::new();
        }
        count(paths.entry(key).or_default());
    }

    /// Returns the counts since the last call, and subtracts the number of paths from `budget`. Paths
    /// beyond it are left for the next call.
    pub(crate) fn take(&self, budget: &mut usize) -> Vec<PathStats> {
        let mut paths = self.0.lock();
        let Some(left) = budget.checked_sub(paths.len()) else {
            return Vec::new();
        };
        *budget = left;
        let taken = std::mem::take(&mut *paths);
        drop(paths);
        let named = taken.into_iter();
        named
            .map(|(path, stats)| PathStats { path, ..stats })
            .collect()
    }
}

/// Returns the name under which a request is counted, such as `GET /orders/*`.
pub(crate) fn path_key(method: &str, path: &str) -> String {
    let method = &method[..method.floor_char_boundary(METHOD_BYTES_MAX)];
    let mut key = String::with_capacity(method.len() + path.len().min(64) + 4);
    key.push_str(method);
    key.push(' ');
    let mut rest = path.trim_start_matches(|it| it != '/');
    for _ in 0..SEGMENTS_MAX {
        let Some(tail) = rest.strip_prefix('/') else {
            break;
        };
        // `split` costs several times as much on segments this short.
        let end = tail.bytes().position(|byte| byte == b'/');
        let segment;
        (segment, rest) = tail.split_at(end.unwrap_or(tail.len()));
        key.push('/');
        key.push_str(if is_variable(segment) { "*" } else { segment });
    }
    if !rest.is_empty() {
        key.push_str("/**");
    }
    key
}

/// A segment may be an ID if the weights of its bytes add up to more than 1. This is a table because
/// every request pays for each byte.
static WEIGHTS: [u8; 256] = {
    let mut weights = [2; 256];
    let mut byte = b'!';
    while byte <= b'~' {
        weights[byte as usize] = match byte {
            b'%' | b'@' | b';' | b'=' | b'?' | b'#' => 2,
            b'0'..=b'9' => 1,
            _ => 0,
        };
        byte += 1;
    }
    weights
};

fn is_variable(segment: &str) -> bool {
    let weight = |byte: u8| u32::from(WEIGHTS[usize::from(byte)]);
    segment.len() > SEGMENT_BYTES_MAX
        || matches!(segment.as_bytes(), [b'0'..=b'9'])
        || segment.bytes().map(weight).sum::<u32>() > 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_short_and_hold_no_ids() {
        for (path, expected) in [
            ("/", "/"),
            ("/api/v1/orders/7", "/api/v1/orders/*"),
            ("/orders/ab12/", "/orders/*/"),
            ("/reset/abcdefghijklmnopqrstuvwxyz", "/reset/*"),
            ("/users/a@b.test/cart;session=x", "/users/*/*"),
            ("/caf%C3%A9/é", "/*/*"),
            ("/a/b/c/d", "/a/b/c/d"),
            ("/a/b/c/d/", "/a/b/c/d/**"),
            ("/a/b/c/d/e/f", "/a/b/c/d/**"),
        ] {
            assert_eq!(path_key("GET", path), format!("GET {expected}"));
        }
        let longest = format!("/{}", "a".repeat(SEGMENT_BYTES_MAX)).repeat(100);
        assert_eq!(path_key(&"M".repeat(99), &longest).len(), 114);
    }

    #[test]
    fn a_flood_of_paths_is_bounded_and_leaves_room_for_slow_ones() {
        let counters = PathCounters::default();
        for number in 0..1000 {
            counters.record(format!("GET /{number}"), None, Duration::ZERO);
        }
        let timeout = Some(StatusCode::GATEWAY_TIMEOUT);
        counters.record("GET /slow".to_owned(), timeout, Duration::from_secs(60));
        assert_eq!(counters.take(&mut 10), []);
        let paths = counters.take(&mut 1000);
        assert_eq!(paths.len(), PATHS_MAX + 2);
        assert_eq!(paths.iter().flat_map(|it| it.latency).sum::<u32>(), 1001);
        let slow = paths.iter().find(|it| it.path == "GET /slow").unwrap();
        assert_eq!((slow.errors, slow.timeouts, slow.max_ms), (1, 1, 60_000));
        assert_eq!(counters.take(&mut 1000), []);
    }
}
