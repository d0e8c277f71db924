//! Stale reads: served immediately from this manager's local state, with headers that report its
//! age.

use hyper::Response;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use swarmr_api_types::route::Route;
use swarmr_api_types::{AGE_HEADER, STALE_HEADER};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::request::BufferedRequest;
use swarmr_protocol::status::Lag;

use crate::Body;

/// Response header with the seconds since this manager was last in contact with the other managers.
const AGE: HeaderName = HeaderName::from_static(AGE_HEADER);
/// Response header with the number of changes that this manager knows of but has not applied yet.
const BEHIND: HeaderName = HeaderName::from_static("x-swarmr-behind");

/// Returns whether the request selects a stale read, by `?stale=true` or by a header. Routes
/// without stale reads ignore the header.
pub(crate) fn is_requested(req: &BufferedRequest, route: &Route) -> Result<bool, ApiError> {
    if !route.shows_state() {
        return Ok(false);
    }
    let header = req.headers.get(STALE_HEADER);
    Ok(header.is_some_and(|value| value == "true") || req.query.strict_flag("stale")?)
}

pub(crate) fn mark(response: &mut Response<Body>, lag: Lag) {
    add(response.headers_mut(), lag);
}

fn add(headers: &mut HeaderMap, lag: Lag) {
    let age = match lag.silence {
        Some(silence) => format!("{:.3}", silence.as_secs_f64()),
        None => "unknown".to_owned(),
    };
    if let Ok(age) = HeaderValue::from_str(&age) {
        headers.insert(AGE, age);
    }
    headers.insert(BEHIND, HeaderValue::from(lag.changes));
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn response_reports_its_staleness() {
        let mut headers = HeaderMap::new();
        let silence = Some(Duration::from_millis(12_345));
        add(
            &mut headers,
            Lag {
                silence,
                changes: 3,
            },
        );
        assert_eq!(headers[AGE], "12.345");
        assert_eq!(headers[BEHIND], "3");
        add(&mut headers, Lag::default());
        assert_eq!(headers[AGE], "unknown");
    }
}
