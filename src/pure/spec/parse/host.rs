//! Container isolation options, in the syntax of `docker run` and Compose files.

use super::{ParseError, duration};

/// Parses `100000` or `100ms` into microseconds.
pub fn microseconds(text: &str) -> Result<i64, ParseError> {
    match text.parse() {
        Ok(microseconds) => Ok(microseconds),
        Err(_) => Ok(duration(text)?.0 / 1_000),
    }
}

/// Returns the path of the seccomp profile that a security option refers to. The caller must inline
/// that file, because engines expect the profile's content instead of a path.
pub fn seccomp_file(option: &str) -> Option<&str> {
    let rest = option.strip_prefix("seccomp")?;
    let file = rest.strip_prefix(['=', ':'])?;
    // The option may already hold the inlined profile, or name no file.
    let is_text = file.trim_start().starts_with('{');
    (!is_text && !matches!(file, "" | "unconfined" | "builtin")).then_some(file)
}

/// Parses a block device and a value, as in `/dev/sda:1mb`. `read` parses the value.
pub fn of_block_device<T>(
    text: &str,
    read: impl FnOnce(&str) -> Result<T, ParseError>,
) -> Result<(String, T), ParseError> {
    let (path, rest) = text
        .rsplit_once(':')
        .filter(|(path, _)| path.starts_with('/'))
        .ok_or_else(|| {
            ParseError::new("block device", text, "PATH:NUMBER, such as /dev/sda:1mb")
        })?;
    Ok((path.to_owned(), read(rest)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::bytes;

    #[test]
    fn durations_default_to_microseconds() {
        assert_eq!(microseconds("50000"), Ok(50_000));
        assert_eq!(microseconds("50ms"), Ok(50_000));
        assert_eq!(microseconds("soon").unwrap_err().what, "duration");
    }

    #[test]
    fn seccomp_profile_is_a_file_unless_inline_or_unconfined() {
        assert_eq!(seccomp_file("seccomp=a.json"), Some("a.json"));
        assert_eq!(seccomp_file("seccomp:a.json"), Some("a.json"));
        for option in [
            "seccomp=unconfined",
            "seccomp={\"a\": 1}",
            "no-new-privileges",
            "label=x",
        ] {
            assert_eq!(seccomp_file(option), None, "{option}");
        }
    }

    #[test]
    fn block_devices_have_a_path_and_a_number() {
        let read = |text| of_block_device(text, bytes);
        assert_eq!(read("/dev/sda:1kb"), Ok(("/dev/sda".to_owned(), 1024)));
        assert_eq!(read("sda:1").unwrap_err().what, "block device");
        assert_eq!(read("/dev/sda").unwrap_err().what, "block device");
    }
}
