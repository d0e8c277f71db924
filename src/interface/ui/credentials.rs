//! Hides values that look like credentials until they are clicked. This guards against onlookers and
//! screenshots, not against the user, who can read the same specs through the API.

use maud::{Markup, html};
use swarmr_compose::application::is_credential_name;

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

/// Renders one line for each text, which is hidden from its first credential on.
pub(crate) fn lines(texts: impl IntoIterator<Item = impl AsRef<str>>) -> Markup {
    html! {
        @for text in texts {
            @let text: &str = text.as_ref();
            div.line {
                @if let Some(start) = find(text) {
                    (text[..start])
                    details.credential { summary aria-label={ "Show " (text[..start]) } { "Show" } (text[start..]) }
                } @else { (text) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
