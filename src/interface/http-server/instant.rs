//! Timestamps in query parameters.

use swarmr_spec::Timestamp;

use crate::error::ApiError;

/// Parses a `since` or `until` value: Unix time in seconds with an optional fraction, RFC 3339, or
/// a duration before now, such as `10m`.
pub fn instant(text: &str, now: Timestamp) -> Result<Timestamp, ApiError> {
    unix_time(text)
        .or_else(|| text.parse().ok())
        .or_else(|| parse_duration_nanos(text).map(|nanos| Timestamp(now.0.saturating_sub(nanos))))
        .ok_or_else(|| {
            ApiError::bad_request(format!(
                "invalid time: got {text:?}, expected a Unix timestamp, an RFC 3339 time, or a duration such as 10m"
            ))
        })
}

fn unix_time(text: &str) -> Option<Timestamp> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let seconds: i64 = seconds.parse().ok()?;
    if fraction.is_empty() || !fraction.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let nanos: i64 = format!("{fraction:0<9}").get(..9)?.parse().ok()?;
    Some(Timestamp(
        seconds.checked_mul(1_000_000_000)?.checked_add(nanos)?,
    ))
}

/// Parses a duration such as `1h30m` into nanoseconds.
fn parse_duration_nanos(text: &str) -> Option<i64> {
    let mut rest = text;
    let mut total: i64 = 0;
    while !rest.is_empty() {
        let digits = rest.find(|char: char| !char.is_ascii_digit())?;
        let number: i64 = rest.get(..digits)?.parse().ok()?;
        rest = &rest[digits..];
        let (unit, nanos) = [
            ("ms", 1_000_000),
            ("s", 1_000_000_000),
            ("m", 60_000_000_000),
            ("h", 3_600_000_000_000_i64),
        ]
        .into_iter()
        .find(|(unit, _)| rest.starts_with(unit))?;
        rest = &rest[unit.len()..];
        total = total.checked_add(number.checked_mul(nanos)?)?;
    }
    (!text.is_empty()).then_some(total)
}

/// Formats a timestamp for an engine: Unix time in seconds, with nine decimal places.
pub fn seconds(at: Timestamp) -> String {
    let seconds = at.0.div_euclid(1_000_000_000);
    let nanos = at.0.rem_euclid(1_000_000_000);
    format!("{seconds}.{nanos:09}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_every_form_that_clients_send() {
        let now = Timestamp(10_000_000_000_000);
        for (text, nanos) in [
            ("0", 0),
            ("1795400838", 1_795_400_838_000_000_000),
            ("1795400838.5", 1_795_400_838_500_000_000),
            ("1795400838.000000001", 1_795_400_838_000_000_001),
            ("1970-01-01T00:00:01Z", 1_000_000_000),
            ("10s", 9_990_000_000_000),
            ("1h30m", 4_600_000_000_000),
        ] {
            assert_eq!(instant(text, now), Ok(Timestamp(nanos)), "{text}");
        }
        for text in ["", "x", "1.x", "5", "10y"] {
            assert_eq!(instant(text, now).is_ok(), text == "5", "{text}");
        }
    }

    #[test]
    fn instants_are_written_as_engines_read_them() {
        assert_eq!(seconds(Timestamp(1_500_000_001)), "1.500000001");
        assert_eq!(seconds(Timestamp(7)), "0.000000007");
    }
}
