//! Single-line formatting of error chains.

use std::error::Error;

/// Formats an error and its sources on one line. Assumes that no error's message repeats its
/// source.
pub fn error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text.push_str(": ");
        text.push_str(&error.to_string());
        cause = error.source();
    }
    text
}
