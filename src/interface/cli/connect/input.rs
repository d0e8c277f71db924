//! Reads text that users have saved or piped, such as tokens, keys and environment files.

use std::io::{self, Read};
use std::path::Path;

use swarmr_spec::text_file;

use super::context::Context;
use crate::output::failure::Failure;

const SIZE_LIMIT_MIB: u64 = 16;

/// Reads everything. Larger input is an error, and is never truncated.
pub(crate) fn bytes(source: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let limit = SIZE_LIMIT_MIB << 20;
    if source.take(limit + 1).read_to_end(&mut bytes)? as u64 > limit {
        return Err(io::Error::other(format!(
            "input is larger than {SIZE_LIMIT_MIB} MiB"
        )));
    }
    Ok(bytes)
}

pub(crate) fn file_text(path: impl AsRef<Path>) -> io::Result<String> {
    text(std::fs::File::open(path)?)
}

pub(crate) fn stdin_text() -> io::Result<String> {
    text(io::stdin().lock())
}

/// Reads a file for `service create --env-file`. A name without a value takes its value from
/// `environment`, and is skipped if it has none there.
pub(crate) fn env_file(
    context: &Context,
    path: &Path,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<Vec<String>, Failure> {
    let file = path.display();
    let text = file_text(path)
        .map_err(|error| Failure::error(format!("environment file {file}: {error}")))?;
    let mut entries = Vec::new();
    for line in text_file::env_lines(&text) {
        let number = line.number;
        let name = line.name;
        if let Some(error) = line.error() {
            return Err(Failure::usage(format!(
                "environment file {file}:{number}: {error}"
            )));
        }
        if let Some(warning) = line.warning() {
            context.say(&format!("warning: {file}:{number}: {name}: {warning}"));
        }
        let value = line.value.map(str::to_owned).or_else(|| environment(name));
        entries.extend(value.map(|value| format!("{name}={value}")));
    }
    Ok(entries)
}

/// Reads a password from standard input, and strips trailing line breaks and blank lines.
pub(crate) fn stdin_password(context: &Context) -> io::Result<String> {
    let text = stdin_text()?;
    let (visible, rest) = text.split_at(text.trim_end().len());
    let spaces = rest.split(['\r', '\n']).next().unwrap_or_default();
    if !spaces.is_empty() {
        context.say("warning: the password ends with white space, which is kept");
    }
    Ok(format!("{visible}{spaces}"))
}

fn text(source: impl Read) -> io::Result<String> {
    text_file::decode(&bytes(source)?)
        .map_err(|error| io::Error::other(format!("line {}: {error}", error.line)))
}
