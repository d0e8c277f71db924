//! Keeps the manual's route options, with their defaults and limits, equal to the code.

use test_support::manual::{Page, bytes, count, duration};

use super::syntax_options::OPTIONS;
use super::{Hsts, HttpRoute, RouteRedirect, check, check_options, settings};

#[test]
fn route_options_are_current() {
    let options = OPTIONS.replace(" or ", ", ");
    Page::open("routes.md")
        .assert_lists("| Route option |", options.split(", "))
        .figures("| `weight=N`", &[count(super::MAX_WEIGHT)])
        .figures("| `timeout=", &[duration(HttpRoute::TIMEOUT.to_std())])
        .figures(
            "| `idle-timeout=",
            &[duration(HttpRoute::IDLE_TIMEOUT.to_std())],
        )
        .figures(
            "| `hsts[",
            &[count(Hsts::MAX_AGE.to_std().as_secs() / 86_400)],
        )
        .figures("The status is", &[count(RouteRedirect::STATUS)])
        .figures(
            "| Headers in each",
            &[
                count(check_options::MAX_HEADERS),
                count(check_options::MAX_HEADER_NAME_LENGTH),
                bytes(check_options::MAX_HEADER_VALUE_LENGTH),
            ],
        )
        .figures("| `rate-limit` and", &[count(check_options::MAX_RATE)])
        .figures(
            "in a period of 1 s to",
            &[duration(check_options::MAX_PERIOD.to_std())],
        )
        .figures("| Servers in", &[count(settings::MAX_RESOLVERS)])
        .figures("| A route's path", &[count(check::MAX_PATH_LENGTH)])
        .figures("of `--acme-root`", &[bytes(settings::MAX_ROOT_BYTES)])
        .figures("| Routes of a service", &[count(super::MAX_ROUTES)])
        .figures("| `allow` entries", &[count(super::MAX_ADDRESS_RANGES)])
        .assert_current();
}
