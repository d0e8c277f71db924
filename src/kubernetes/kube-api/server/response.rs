//! The conversion of answers, errors and warnings to HTTP responses.

use hyper::StatusCode;
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue, RETRY_AFTER, WARNING};
use serde_json::Value;
use swarmr_http_server::whole;
use swarmr_kube_model::Status;

use crate::Response;
use crate::handlers::BufferedResponse;

/// Some clients fail on more than 100 headers.
const MAX_WARNINGS: usize = 50;
const MAX_WARNING_CHARACTERS: usize = 1024;

pub(super) fn from_buffered(mut buffered: BufferedResponse, is_pretty: bool) -> Response {
    if is_pretty && let Ok(value) = serde_json::from_slice::<Value>(&buffered.json) {
        buffered.json = format!("{value:#}\n").into_bytes();
    }
    let mut response = Response::new(whole(buffered.json));
    let code = StatusCode::from_u16(buffered.code);
    *response.status_mut() = code.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
    add_warnings(&mut response, buffered.warnings);
    response
}

pub(super) fn from_status(status: &Status) -> Response {
    let mut buffered = BufferedResponse::new(status.code, &status.to_json());
    buffered.json.push(b'\n');
    let mut response = from_buffered(buffered, false);
    if let Some(seconds) = status.details["retryAfterSeconds"].as_u64() {
        response.headers_mut().insert(RETRY_AFTER, seconds.into());
    }
    response
}

pub(super) fn add_warnings(response: &mut Response, mut warnings: Vec<String>) {
    warnings.dedup();
    if warnings.len() > MAX_WARNINGS {
        let more = warnings.split_off(MAX_WARNINGS - 1).len();
        warnings.push(format!("and {more} more warnings"));
    }
    for header in warnings.iter().filter_map(|it| warning_header(it)) {
        response.headers_mut().append(WARNING, header);
    }
}

fn warning_header(text: &str) -> Option<HeaderValue> {
    let mut header = String::from("299 - \"");
    for char in text.chars().take(MAX_WARNING_CHARACTERS) {
        match char {
            '"' | '\\' => header.extend(['\\', char]),
            _ if char.is_control() => header.push(' '),
            _ => header.push(char),
        }
    }
    header.push('"');
    HeaderValue::from_bytes(header.as_bytes()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_stays_one_quoted_string() {
        let header = warning_header("field \"a\\\r\nX: \u{1b}\"").unwrap();
        assert_eq!(header, r#"299 - "field \"a\\  X:  \"""#);
    }

    #[test]
    fn surplus_warnings_are_counted() {
        let mut response = Response::new(whole(""));
        add_warnings(&mut response, (0..60).map(|it| it.to_string()).collect());
        let all = Vec::from_iter(response.headers().get_all(WARNING));
        assert_eq!(all.len(), MAX_WARNINGS);
        assert_eq!(all[49], r#"299 - "and 11 more warnings""#);
    }
}
