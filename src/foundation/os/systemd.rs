//! The syntax of systemd's unit files.

/// Quotes one word of `ExecStart`, so that systemd neither splits it nor expands `%` and `$` in it.
pub fn quote(word: &str) -> String {
    let escaped = word
        .replace('\\', "\\\\")
        .replace('"', "\\\"")
        .replace('\n', "\\n")
        .replace('%', "%%")
        .replace('$', "$$");
    let is_special = |it: char| it.is_whitespace() || "\"'\\;".contains(it);
    if word.is_empty() || word.contains(is_special) {
        format!("\"{escaped}\"")
    } else {
        escaped
    }
}
