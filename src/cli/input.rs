//! Reads text that users have saved or piped, such as tokens, keys and environment files.

use std::io::{self, Read};
use std::path::Path;

use crate::spec::text_file;

const SIZE_LIMIT_MIB: u64 = 16;

/// Reads everything. Larger input is an error, and is never truncated.
pub(super) fn bytes(source: impl Read) -> io::Result<Vec<u8>> {
    let (mut bytes, limit) = (Vec::new(), SIZE_LIMIT_MIB << 20);
    if source.take(limit + 1).read_to_end(&mut bytes)? as u64 > limit {
        return Err(io::Error::other(format!(
            "it has more than {SIZE_LIMIT_MIB} MiB"
        )));
    }
    Ok(bytes)
}

pub(super) fn file_text(path: impl AsRef<Path>) -> io::Result<String> {
    text(std::fs::File::open(path)?)
}

pub(super) fn stdin_text() -> io::Result<String> {
    text(io::stdin().lock())
}

fn text(source: impl Read) -> io::Result<String> {
    text_file::decode(&bytes(source)?)
        .map_err(|error| io::Error::other(format!("line {}: {error}", error.line)))
}
