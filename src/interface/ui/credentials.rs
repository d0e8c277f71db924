//! Hides values that look like credentials until they are clicked. This guards against onlookers and
//! screenshots, not against the user, who can read the same specs through the API.

use maud::{Html, html};
use swarmr_compose::application::is_credential_name;

const PEM_START: &str = "-----BEGIN ";
const PEM_END: &str = "-----END ";

/// Returns where the first credential starts: in a URL with a user, or after `NAME=` or `NAME:`.
pub(crate) fn find(text: &str) -> Option<usize> {
    let ends_name = |char: char| !char.is_ascii_alphanumeric() && !"_-.\"'".contains(char);
    text.match_indices(['=', ':']).find_map(|(at, separator)| {
        let value = text[at + 1..].trim_start();
        if let Some(url) = value.strip_prefix("//")
            && url.split('/').next()?.contains('@')
        {
            return Some(text.len() - url.len());
        }
        let name = text[..at].rsplit(ends_name).next()?;
        let is_collection = separator == ":" && value.starts_with(['{', '[']);
        // A default inside the braces is found at its own colon.
        let is_reference =
            value.trim_start_matches(['"', '\'']).starts_with("${") || text[at..].starts_with(":?");
        let is_literal = !value.is_empty() && !is_collection && !is_reference;
        (is_literal && is_credential_name(name)).then_some(text.len() - value.len())
    })
}

/// Like [`find`], for a command, in which a value may also be the word after its option.
fn find_in_command(command: &str) -> Option<usize> {
    let after_option = command.match_indices(' ').find_map(|(at, _)| {
        let option = command[..at].rsplit(' ').next()?.strip_prefix("--")?;
        (!option.contains('=') && is_credential_name(option)).then_some(at + 1)
    });
    find(command).into_iter().chain(after_option).min()
}

fn line(text: &str, start: Option<usize>) -> Html {
    html! {
        div.line {
            @if let Some(start) = start {
                (text[..start])
                details.credential { summary aria-label={ "Show " (text[..start]) } { "Show" } (text[start..]) }
            } @else { (text) }
        }
    }
}

/// Renders one line for each text, which is hidden from its first credential on.
pub(crate) fn lines(texts: impl IntoIterator<Item = impl AsRef<str>>) -> Html {
    html! { @for text in texts { (line(text.as_ref(), find(text.as_ref()))) } }
}

/// Renders a command or a probe.
pub(crate) fn command(text: &str) -> Html {
    let start = find_in_command(text);
    html! { @if start.is_some() { (line(text, start)) } @else { (text) } }
}

/// Renders a YAML file.
pub(crate) fn yaml(content: &str) -> Html {
    html! { @for (text, start) in yaml_entries(content) { (line(&text, start)) } }
}

/// Returns the lines of a YAML file, with the start of what is hidden. A hidden value takes along the
/// lines that continue it, which are those that are indented further.
fn yaml_entries(content: &str) -> Vec<(String, Option<usize>)> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let mut entries = Vec::new();
    let mut lines = content.lines().peekable();
    while let Some(first) = lines.next() {
        let mut text = first.to_owned();
        let key = first.find(PEM_START);
        let start = find_in_command(first).into_iter().chain(key).min();
        // The lines of a key block stand below one another, up to its last one.
        let mut is_in_block = key.is_some() && !first.contains(PEM_END);
        while let Some(next) = lines.next_if(|next| {
            start.is_some()
                && (is_in_block || next.trim().is_empty() || indent(next) > indent(first))
        }) {
            is_in_block &= !next.contains(PEM_END);
            text.push('\n');
            text.push_str(next);
        }
        entries.push((text, start));
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_hidden_from_the_value_of_an_option_on() {
        for (text, hidden) in [
            ("ping --password=a -h db", Some("a -h db")),
            ("ping --password a", Some("a")),
            ("ping --host db", None),
        ] {
            assert_eq!(find_in_command(text).map(|start| &text[start..]), hidden);
        }
    }

    #[test]
    fn a_value_of_several_lines_is_hidden_whole() {
        let file = "env:\n  API_KEY: |\n    one\n\n    two\n  CERT: |\n    -----BEGIN X-----\n    three\n    \
                    -----END X-----\n  MODE: live\n";
        let entries = yaml_entries(file);
        let shown = entries.iter();
        let shown: Vec<&str> = shown
            .map(|(text, start)| &text[..start.unwrap_or(text.len())])
            .collect();
        assert_eq!(
            shown,
            ["env:", "  API_KEY: ", "  CERT: |", "    ", "  MODE: live"]
        );
    }

    #[test]
    fn credentials_are_found_by_name_and_in_urls() {
        for (text, hidden) in [
            ("PGPASSWORD=a=b", Some("a=b")),
            ("SECRET_KEY_BASE={é", Some("{é")),
            ("apiKey2=a", Some("a")),
            ("URL=postgres://app:a@db/app", Some("app:a@db/app")),
            ("OPTIONS=-Xmx1g -Ddb.password=a", Some("a")),
            ("  environment: {TOKEN: a}", Some("a}")),
            ("  TOKEN: ${TOKEN:-a}", Some("-a}")),
            ("  TOKEN: '${TOKEN:?}'", None),
            ("  key: {file: key.txt}", None),
            ("PASSWORD_FILE=/run/secrets/db", None),
            ("PASSWORD=", None),
            ("KEYCLOAK_URL=https://id.test/@me", None),
        ] {
            assert_eq!(find(text).map(|start| &text[start..]), hidden, "{text}");
        }
    }
}
