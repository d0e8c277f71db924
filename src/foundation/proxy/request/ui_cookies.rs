//! The session cookies of swarmr's web UI. Browsers send a host's cookies to all of its ports, so a
//! route on the name under which someone has signed in would receive them.

use http::header::COOKIE;
use http::{HeaderMap, HeaderValue};

/// The cookies' `Path`.
const PATH: &str = "/page";
const NAME_PREFIX: &[u8] = b"swarmr-";

/// Removes them from a request for `path`, as the client has sent that.
pub(super) fn remove(path: &str, headers: &mut HeaderMap) {
    if !path.starts_with(PATH) {
        return;
    }
    let lines = headers.get_all(COOKIE).into_iter();
    let (sessions, others): (Vec<&[u8]>, Vec<&[u8]>) = lines
        .flat_map(|line| line.as_bytes().split(|&byte| byte == b';'))
        .map(<[u8]>::trim_ascii)
        .partition(|cookie| cookie.starts_with(NAME_PREFIX));
    if sessions.is_empty() {
        return;
    }
    let remaining = others.join(&b"; "[..]);
    headers.remove(COOKIE);
    if !remaining.is_empty()
        && let Ok(value) = HeaderValue::try_from(remaining)
    {
        headers.insert(COOKIE, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_sessions_are_removed() {
        for (sent, forwarded) in [
            (
                "a=1; swarmr-user-0a=s; swarmr_1f=t",
                Some("a=1; swarmr_1f=t"),
            ),
            ("swarmr-0a=s", None),
            ("a=1;b=2", Some("a=1;b=2")),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(COOKIE, HeaderValue::from_static(sent));
            remove("/page/services", &mut headers);
            let cookie = headers.get(COOKIE).map(|it| it.to_str().unwrap());
            assert_eq!(cookie, forwarded);
        }
    }
}
