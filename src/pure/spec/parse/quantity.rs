//! Numbers with units: durations, sizes, CPUs, ratios.

use super::ParseError;
use crate::time::Nanos;

/// Parses a non-negative duration as a sum of numbers with units: `1h30m`, `1.5s`, `200ms` or `0`.
pub fn duration(text: &str) -> Result<Nanos, ParseError> {
    sum_of_units(text, false)
}

/// Like [`duration`], but also with days and weeks, as in Compose. That function cannot have them, because
/// all managers must read the durations in labels alike.
pub fn compose_duration(text: &str) -> Result<Nanos, ParseError> {
    sum_of_units(text, true)
}

fn sum_of_units(text: &str, has_days: bool) -> Result<Nanos, ParseError> {
    let allowed = if has_days {
        "numbers with a unit of ns, us, ms, s, m, h, d or w, such as 10s or 1h30m"
    } else {
        "numbers with a unit of ns, us, ms, s, m or h, such as 10s or 1h30m"
    };
    let invalid = || ParseError::new("duration", text, allowed);
    if text == "0" {
        return Ok(Nanos::ZERO);
    }
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    if rest.is_empty() {
        return Err(invalid());
    }
    let mut total: i128 = 0;
    while !rest.is_empty() {
        let digits = rest
            .find(|next: char| !next.is_ascii_digit() && next != '.')
            .ok_or_else(invalid)?;
        let (number, tail) = rest.split_at(digits);
        let unit_length = tail
            .find(|next: char| next.is_ascii_digit() || next == '.')
            .unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(unit_length);
        let unit: i128 = match unit {
            "ns" => 1,
            "us" | "µs" | "μs" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            "d" if has_days => 24 * 3_600_000_000_000,
            "w" if has_days => 7 * 24 * 3_600_000_000_000,
            _ => return Err(invalid()),
        };
        total = scale_decimal(number, unit)
            .and_then(|part| total.checked_add(part))
            .ok_or_else(invalid)?;
        rest = tail;
    }
    // The result must fit in 64 bits of nanoseconds.
    let too_long = || ParseError::new("duration", text, "at most 2562047h");
    i64::try_from(total).map(Nanos).map_err(|_| too_long())
}

/// Parses a size such as `512m`, `1.5g` or `1024` into bytes. The optional units b, k, m, g, t and
/// p are powers of 1024, and `kb` and `kib` both mean `k`.
pub fn bytes(text: &str) -> Result<i64, ParseError> {
    let invalid = || {
        ParseError::new(
            "size",
            text,
            "a number with an optional unit of b, k, m, g, t or p, such as 512m",
        )
    };
    let split = text
        .find(|next: char| !next.is_ascii_digit() && next != '.')
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(split);
    let unit = unit.strip_prefix(' ').unwrap_or(unit).to_ascii_lowercase();
    let letter = match unit.as_str() {
        "" | "b" => "",
        other => other
            .strip_suffix("ib")
            .or_else(|| other.strip_suffix('b'))
            .unwrap_or(other),
    };
    let power = match letter {
        "" => 0,
        "k" => 1,
        "m" => 2,
        "g" => 3,
        "t" => 4,
        "p" => 5,
        _ => return Err(invalid()),
    };
    let size = scale_decimal(number, 1024_i128.pow(power)).ok_or_else(invalid)?;
    i64::try_from(size).map_err(|_| ParseError::new("size", text, "at most 8191p"))
}

/// Parses a non-negative integer.
pub fn count(text: &str) -> Result<u64, ParseError> {
    text.parse()
        .map_err(|_| ParseError::new("number", text, "a whole number of 0 or more, such as 3"))
}

/// Parses a number of CPUs, such as `0.5` or `2`, into units of 10^-9.
pub fn cpus(text: &str) -> Result<i64, ParseError> {
    let fraction = text.split_once('.').map_or(0, |(_, digits)| digits.len());
    scale_decimal(text, 1_000_000_000)
        .filter(|_| fraction <= 9)
        .and_then(|nano_cpus| i64::try_from(nano_cpus).ok())
        .ok_or_else(|| {
            ParseError::new(
                "number of CPUs",
                text,
                "a number with at most nine decimal places, such as 0.5",
            )
        })
}

/// Parses a ratio from 0 to 1.
pub fn ratio(text: &str) -> Result<f32, ParseError> {
    text.parse::<f32>()
        .ok()
        .filter(|ratio| (0.0..=1.0).contains(ratio))
        .ok_or_else(|| ParseError::new("ratio", text, "a number from 0 to 1, such as 0.2"))
}

/// Parses an error rate, written as a percentage or a ratio, into a ratio from 0 to 1.
pub fn error_rate(text: &str) -> Result<f64, ParseError> {
    // Dividing by 100 would round twice, so that 0.7% would differ from 0.007.
    let rate: Result<f64, _> = match text.strip_suffix('%') {
        Some(percent) => format!("{percent}e-2").parse(),
        None => text.parse(),
    };
    let allowed = "a percentage from 0% to 100%, such as 5%, or a ratio from 0 to 1";
    rate.ok()
        .filter(|rate| (0.0..=1.0).contains(rate))
        .ok_or_else(|| ParseError::new("error rate", text, allowed))
}

/// Multiplies the decimal `number` by `unit` exactly and rounds down. Returns `None` if `number` is
/// invalid or the result overflows.
fn scale_decimal(number: &str, unit: i128) -> Option<i128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let all_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    if (whole.is_empty() && fraction.is_empty()) || !all_digits(whole) || !all_digits(fraction) {
        return None;
    }
    // Eighteen decimal places exceed the resolution of every unit here.
    let fraction = &fraction[..fraction.len().min(18)];
    let mut value = if whole.is_empty() {
        0
    } else {
        whole.parse::<i128>().ok()?.checked_mul(unit)?
    };
    if !fraction.is_empty() {
        let places = u32::try_from(fraction.len()).ok()?;
        value = value
            .checked_add(fraction.parse::<i128>().ok()?.checked_mul(unit)? / 10_i128.pow(places))?;
    }
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_go_reads_them() {
        let table = [
            ("0", 0),
            ("0s", 0),
            ("10s", 10_000_000_000),
            ("1h30m", 5_400_000_000_000),
            ("1.5s", 1_500_000_000),
            (".5m", 30_000_000_000),
            ("200ms", 200_000_000),
            ("3us", 3_000),
            ("3µs", 3_000),
            ("7ns", 7),
            ("2160h", 7_776_000_000_000_000),
        ];
        for (text, expected) in table {
            assert_eq!(duration(text), Ok(Nanos(expected)), "{text}");
        }
        for (text, reason) in [
            ("", "numbers with a unit"),
            ("5", "numbers with a unit"),
            ("s", "numbers with a unit"),
            ("5d", "numbers with a unit"),
            ("-5s", "numbers with a unit"),
            ("5s5", "numbers with a unit"),
            ("1..5s", "numbers with a unit"),
            ("five", "numbers with a unit"),
            ("9999999999h", "at most 2562047h"),
        ] {
            let error = duration(text).unwrap_err().allowed;
            assert!(error.contains(reason), "{text}: {error}");
        }
        assert_eq!(
            duration("5d").unwrap_err().to_string(),
            "invalid duration \"5d\": expected numbers with a unit of ns, us, ms, s, m or h, \
             such as 10s or 1h30m"
        );
    }

    #[test]
    fn compose_also_has_days_and_weeks() {
        for (text, same) in [
            ("1d", "24h"),
            ("1.5d", "36h"),
            ("1w2d3h", "219h"),
            ("90s", "90s"),
        ] {
            assert_eq!(compose_duration(text), duration(same), "{text}");
        }
        assert!(compose_duration("1y").is_err());
    }

    #[test]
    fn sizes_count_in_powers_of_1024() {
        let table = [
            ("1024", 1024),
            ("0", 0),
            ("4m", 4 << 20),
            ("4M", 4 << 20),
            ("4mb", 4 << 20),
            ("4MiB", 4 << 20),
            ("4 MB", 4 << 20),
            ("1.5g", 3 << 29),
            ("32b", 32),
            ("1t", 1 << 40),
            ("1p", 1 << 50),
        ];
        for (text, expected) in table {
            assert_eq!(bytes(text), Ok(expected), "{text}");
        }
        for (text, reason) in [
            ("", "an optional unit"),
            ("m", "an optional unit"),
            ("-1", "an optional unit"),
            ("1x", "an optional unit"),
            ("1mm", "an optional unit"),
            ("1 000", "an optional unit"),
            ("99999999p", "at most 8191p"),
        ] {
            let error = bytes(text).unwrap_err().allowed;
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn cpus_are_exact_to_nine_places() {
        assert_eq!(cpus("0.5"), Ok(500_000_000));
        assert_eq!(cpus("2"), Ok(2_000_000_000));
        assert_eq!(cpus(".001"), Ok(1_000_000));
        assert_eq!(cpus("0.000000001"), Ok(1));
        for text in ["", "-1", "1e3", "0.0000000001", "two"] {
            assert_eq!(cpus(text).unwrap_err().what, "number of CPUs", "{text}");
        }
    }

    #[test]
    fn ratios_are_between_0_and_1() {
        assert_eq!(ratio("0.25"), Ok(0.25));
        for text in ["-0.1", "1.1", "NaN", "", "x"] {
            assert_eq!(ratio(text).unwrap_err().what, "ratio", "{text}");
        }
    }

    #[test]
    fn error_rates_are_percentages_or_ratios() {
        let rates = ["0.7%", "0.007", "100%", "0"].map(|text| error_rate(text).ok());
        assert_eq!(rates, [Some(0.007), Some(0.007), Some(1.0), Some(0.0)]);
        for text in ["5", "101%", "-1%", "%", "NaN"] {
            assert_eq!(error_rate(text).unwrap_err().what, "error rate");
        }
    }
}
