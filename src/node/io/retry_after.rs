//! The `Retry-After` header (RFC 9110, section 10.2.3).

use std::time::SystemTime;

use hyper::header::{DATE, HeaderMap, RETRY_AFTER};
use swarmr_spec::Nanos;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;

/// Returns how long a response asks its client to wait. A date is compared with the response's
/// `Date` header, if there is one, because this host's clock may be wrong.
pub fn delay(headers: &HeaderMap) -> Option<Nanos> {
    let text = |name| headers.get(name)?.to_str().ok();
    let date = |text: &str| OffsetDateTime::parse(text, &Rfc2822).ok();
    let header = text(RETRY_AFTER)?;
    let seconds = match header.parse::<u32>() {
        Ok(seconds) => i64::from(seconds),
        Err(_) => {
            let now = text(DATE).and_then(date);
            let now = now.unwrap_or_else(|| SystemTime::now().into());
            // Rounded up, so that the retry is not early.
            (date(header)? - now).whole_seconds() + 1
        }
    };
    Some(Nanos::from_secs(seconds.max(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_is_seconds_or_a_date_by_the_clock_of_the_server() {
        let seconds = |header: &str| {
            let headers = [
                (DATE, "Mon, 01 Jan 2001 10:00:00 GMT"),
                (RETRY_AFTER, header),
            ];
            let headers = headers.map(|(name, value)| (name, value.parse().unwrap()));
            delay(&HeaderMap::from_iter(headers)).map(|it| it.0 / 1_000_000_000)
        };
        assert_eq!(seconds("120"), Some(120));
        assert_eq!(seconds("Mon, 01 Jan 2001 10:00:45 GMT"), Some(46));
        assert_eq!(seconds("Mon, 01 Jan 2001 09:00:00 GMT"), Some(0));
        assert_eq!(seconds("-1"), None);
        assert_eq!(seconds("99999999999999999999"), None);
        assert_eq!(delay(&HeaderMap::new()), None);
    }
}
