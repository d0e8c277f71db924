//! Writes the proxy's limits into the manual.

use test_support::manual::{Page, bytes, count, duration};

use crate::limits;

#[test]
fn proxy_limits_are_current() {
    Page::open("routes.md")
        .figures("fonts of at least", &[bytes(limits::MIN_COMPRESSED_BYTES)])
        .figures(
            "| A request's line",
            &[bytes(limits::MAX_HEADER_BYTES), count(limits::MAX_HEADERS)],
        )
        .figures("TLS handshake |", &[duration(limits::HANDSHAKE_TIMEOUT)])
        .figures("| Sending a request", &[duration(limits::HEADER_TIMEOUT)])
        .figures("| A client that reads", &[duration(limits::SEND_TIMEOUT)])
        .figures(
            "| An event stream",
            &[duration(limits::STREAM_DRAIN_TIMEOUT)],
        )
        .figures("| An idle client", &[duration(limits::IDLE_TIMEOUT)])
        .figures("| Connections to each", &[count(limits::MAX_CONNECTIONS)])
        .figures("on an HTTP/2 connection", &[count(limits::MAX_STREAMS)])
        .figures(
            "| Connecting to a task",
            &[
                duration(limits::CONNECT_TIMEOUT),
                count(limits::MAX_BACKENDS_TRIED),
            ],
        )
        .figures(
            "| Requests held",
            &[
                count(limits::MAX_HELD_REQUESTS),
                duration(limits::HOLD_TIMEOUT),
            ],
        )
        .figures(
            "password check",
            &[count(limits::MAX_WAITING_PASSWORD_CHECKS)],
        )
        .figures("| The response of an", &[duration(limits::AUTH_TIMEOUT)])
        .figures("handshake with a", &[duration(limits::HANDSHAKE_TIMEOUT)])
        .figures("compresses at once", &[count(limits::MAX_COMPRESSIONS)])
        .figures("a node remembers", &[count(limits::RATE_LIMITED_CLIENTS)])
        .figures("| A PROXY header", &[bytes(limits::MAX_PROXY_HEADER_BYTES)])
        .figures("| bcrypt cost", &[count(limits::MAX_BCRYPT_COST)])
        .assert_current();
}
