//! The records of a pax extended header: `LENGTH KEY=VALUE\n`.

use crate::entry::Time;

const NANOS: i64 = 1_000_000_000;
const XATTR_PREFIX: &[u8] = b"SCHILY.xattr.";

pub(super) fn append(header: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    let rest = key.len() + value.len() + 3;
    // The length includes its own digits.
    let mut length = rest;
    while length != rest + length.to_string().len() {
        length = rest + length.to_string().len();
    }
    header.extend_from_slice(
        &[length.to_string().as_bytes(), b" ", key, b"=", value, b"\n"].concat(),
    );
}

/// Parses an extended header into its keys and values, in order. Returns `None` if it is malformed.
pub(super) fn parse(mut header: &[u8]) -> Option<Vec<(&[u8], &[u8])>> {
    let mut records = Vec::new();
    while !header.is_empty() {
        let space = header.iter().position(|byte| *byte == b' ')?;
        let (record, rest) = header.split_at_checked(number(&header[..space])?)?;
        let record = record.get(space + 1..)?.strip_suffix(b"\n")?;
        let equals = record.iter().position(|byte| *byte == b'=')?;
        records.push((&record[..equals], &record[equals + 1..]));
        header = rest;
    }
    Some(records)
}

pub(super) fn number<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}

pub(super) fn format_time(time: Time) -> String {
    let nanos = i128::from(time.seconds) * i128::from(NANOS) + i128::from(time.nanos);
    let sign = if nanos < 0 { "-" } else { "" };
    let nanos = nanos.abs();
    let unit = i128::from(NANOS);
    format!("{sign}{}.{:09}", nanos / unit, nanos % unit)
}

pub(super) fn parse_time(text: &[u8]) -> Option<Time> {
    let text = str::from_utf8(text).ok()?;
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let mut time = Time {
        seconds: whole.parse().ok()?,
        nanos: format!("{fraction:0<9.9}").parse().ok()?,
    };
    if whole.starts_with('-') && time.nanos > 0 {
        time.seconds = time.seconds.checked_sub(1)?;
        time.nanos = NANOS - time.nanos;
    }
    Some(time)
}

/// Returns the pax record key for an extended attribute. `=` and `%` in the name are escaped, as
/// GNU tar does.
pub(super) fn xattr_key(name: &[u8]) -> Vec<u8> {
    let mut key = XATTR_PREFIX.to_vec();
    for byte in name {
        match byte {
            b'=' => key.extend_from_slice(b"%3D"),
            b'%' => key.extend_from_slice(b"%25"),
            _ => key.push(*byte),
        }
    }
    key
}

pub(super) fn xattr_name(key: &[u8]) -> Option<Vec<u8>> {
    let mut rest = key.strip_prefix(XATTR_PREFIX)?;
    let mut name = Vec::new();
    loop {
        let (byte, after) = match rest {
            [] => return Some(name),
            [b'%', b'3', b'D', after @ ..] => (b'=', after),
            [b'%', b'2', b'5', after @ ..] => (b'%', after),
            [byte, after @ ..] => (*byte, after),
        };
        name.push(byte);
        rest = after;
    }
}
