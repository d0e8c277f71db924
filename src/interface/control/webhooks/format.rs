//! The body and headers of a delivery in each format. Performs no I/O.
//!
//! Events quote text that users control, such as a container's error. It is escaped for each
//! service, so that it cannot mention people, disguise a link or add a header.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use serde_json::{Value, json};
use swarmr_api_types::Event;
use swarmr_api_types::format::escape_controls;
use swarmr_spec::Timestamp;
use swarmr_state::objects::webhook::WebhookFormat;

use super::mail::Letter;
use crate::events::changes::{ALERT, JOB, OPERATION, RELEASE};
use crate::events::outcomes::{FAILED, ROLLED_BACK};

/// Discord's limit of 256 characters is the lowest.
const TITLE_BYTES_MAX: usize = 256;
/// Slack's limit of 3,000 characters is the lowest. Discord allows 4,096, and ntfy turns more than
/// 4,096 bytes into an attachment.
const TEXT_BYTES_MAX: usize = 3_000;
const ELLIPSIS: &str = "...";

pub(super) fn render(format: WebhookFormat, event: &Event) -> (HeaderMap, Vec<u8>) {
    let body = match format {
        // Serializing an event cannot fail.
        WebhookFormat::Json => serde_json::to_vec(event).unwrap_or_default(),
        WebhookFormat::Slack => Message::of(event).slack().to_string().into_bytes(),
        WebhookFormat::Discord => Message::of(event).discord().to_string().into_bytes(),
        WebhookFormat::Ntfy => return Message::of(event).ntfy(),
    };
    let kind = HeaderValue::from_static("application/json");
    (HeaderMap::from_iter([(CONTENT_TYPE, kind)]), body)
}

pub(super) fn letter(event: &Event) -> Letter {
    let message = Message::of(event);
    // Mail programs would decode text that looks encoded according to RFC 2047.
    let subject = format!("[swarmr] {}", message.title.replace("=?", "= ?"));
    let link = message
        .link
        .map(|link| format!("\n{link}\n"))
        .unwrap_or_default();
    Letter {
        subject: escape_and_truncate(&subject, TITLE_BYTES_MAX, |c, text| text.push(c)),
        text: format!("{}\n{link}", message.text),
    }
}

/// Words the end of a release, an operation or a run. Returns `None` for other events.
fn outcome_title(event: &Event) -> Option<String> {
    let get = |key: &str| event.actor.attributes.get(key);
    let name = get("name")?;
    let subject = match (event.kind.as_str(), event.action.as_str()) {
        (RELEASE, "rollback") => format!("Rollback of {name} to release {}", get("to")?),
        (RELEASE, _) => format!("Release {} of {name}", get("release")?),
        (JOB, _) => format!("Run {} of job {name}", get("run")?),
        (OPERATION, noun) => format!("Volume {noun} of {}", get("volumes")?),
        _ => return None,
    };
    let rollback = match get(ROLLED_BACK).map(String::as_str) {
        Some("true") => " and was rolled back",
        Some(_) => " and was not rolled back",
        None => "",
    };
    Some(format!("{subject} {}{rollback}", get("outcome")?))
}

/// An event, worded for people.
struct Message {
    title: String,
    /// Never empty, because Slack refuses that.
    text: String,
    /// A page of the web UI. Users' names in it are percent-encoded.
    link: Option<String>,
    style: Style,
    at: Timestamp,
}

struct Style {
    label: &'static str,
    color: u32,
    /// ntfy's priority, from 1 to 5.
    priority: &'static str,
    /// The name of an emoji in ntfy.
    tag: &'static str,
}

impl Style {
    fn of(event: &Event) -> Self {
        let severity = event.actor.attributes.get("severity").map(String::as_str);
        let outcome = event.actor.attributes.get("outcome").map(String::as_str);
        let (label, color, priority, tag) = match (event.kind == ALERT, &*event.action, severity) {
            (true, "end", _) => ("Resolved", 0x2e_9e_5b, "3", "white_check_mark"),
            (true, _, Some("critical")) => ("Critical", 0xd9_2d_20, "5", "rotating_light"),
            (true, _, Some("warning")) => ("Warning", 0xf5_a6_23, "4", "warning"),
            _ if outcome == Some(FAILED) => ("Failed", 0xd9_2d_20, "4", "x"),
            _ if outcome == Some("succeeded") => ("Succeeded", 0x2e_9e_5b, "3", "white_check_mark"),
            _ => ("Info", 0x3b_82_f6, "3", "information_source"),
        };
        Self {
            label,
            color,
            priority,
            tag,
        }
    }
}

impl Message {
    fn of(event: &Event) -> Self {
        let attributes = &event.actor.attributes;
        let style = Style::of(event);
        let name = attributes.get("name").unwrap_or(&event.actor.id);
        let line = |label: &str, key: &str| Some(format!("{label}{}", attributes.get(key)?));
        let (title, lines): (String, Vec<String>) = if event.kind == ALERT {
            let about = attributes.get("about").map(|about| format!(" ({about})"));
            let lines = match &*event.action {
                "end" => [line("Was: ", "what"), None],
                _ => [line("", "what"), line("Next: ", "next")],
            };
            let title = format!("{}: {name}{}", style.label, about.unwrap_or_default());
            (title, lines.into_iter().flatten().collect())
        } else if let Some(title) = outcome_title(event) {
            // A long cause is last, because the end of a text may be cut.
            let lines = [
                line("By: ", "by"),
                line("Commit: ", "commit"),
                line("Restored: ", "restored"),
                line("Data from: ", "snapshot"),
                line("Next: ", "next"),
                line("Cause: ", "cause"),
            ];
            (title, lines.into_iter().flatten().collect())
        } else {
            let details = attributes.iter().filter(|(key, _)| *key != "name");
            let lines = details.map(|(key, value)| format!("{key}: {value}"));
            (
                format!("{} {name}: {}", event.kind, event.action),
                lines.collect(),
            )
        };
        let at = Timestamp(event.time_nano).whole_seconds();
        let lines: Vec<_> = lines.iter().map(|line| escape_controls(line)).collect();
        Self {
            title: escape_controls(&title).into_owned(),
            text: if lines.is_empty() {
                format!("Reported by swarmr at {at}")
            } else {
                lines.join("\n")
            },
            link: attributes.get("link").cloned(),
            style,
            at,
        }
    }

    fn slack(&self) -> Value {
        let escape = |c: char, text: &mut String| match c {
            '&' => text.push_str("&amp;"),
            '<' => text.push_str("&lt;"),
            '>' => text.push_str("&gt;"),
            c => text.push(c),
        };
        let title = escape_and_truncate(&self.title, TITLE_BYTES_MAX, escape);
        let text = escape_and_truncate(&self.text, TEXT_BYTES_MAX, escape);
        let mut blocks = vec![json!({
            "type": "section",
            "text": {"type": "plain_text", "text": text, "emoji": false},
        })];
        blocks.extend(self.link.as_ref().map(|link| {
            json!({"type": "section", "text": {"type": "mrkdwn", "text": format!("<{link}|Details>")}})
        }));
        // Only an attachment can have a colour.
        json!({
            "text": title,
            "mrkdwn": false,
            "unfurl_links": false,
            "unfurl_media": false,
            "attachments": [{
                "color": format!("#{:06x}", self.style.color),
                "fallback": title,
                "blocks": blocks,
            }],
        })
    }

    fn discord(&self) -> Value {
        let escape = |c: char, text: &mut String| {
            if r"\*_~`|<>[]#@".contains(c) {
                text.push('\\');
            }
            text.push(c);
        };
        let mut embed = json!({
            "title": escape_and_truncate(&self.title, TITLE_BYTES_MAX, escape),
            "description": escape_and_truncate(&self.text, TEXT_BYTES_MAX, escape),
            "color": self.style.color,
            "timestamp": self.at,
        });
        if let Some(link) = &self.link {
            embed["url"] = link.as_str().into();
        }
        json!({"allowed_mentions": {"parse": []}, "embeds": [embed]})
    }

    fn ntfy(&self) -> (HeaderMap, Vec<u8>) {
        let verbatim = |c: char, text: &mut String| text.push(c);
        let mut title = escape_and_truncate(&self.title, TITLE_BYTES_MAX, verbatim);
        // ntfy decodes headers according to RFC 2047, so text that looks encoded is encoded too.
        if !title.is_ascii() || title.contains("=?") {
            title = format!("=?UTF-8?B?{}?=", STANDARD.encode(title));
        }
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("content-type", "text/plain; charset=utf-8"),
            ("x-title", title.as_str()),
            ("x-priority", self.style.priority),
            ("x-tags", self.style.tag),
        ]
        .into_iter()
        .chain(self.link.as_deref().map(|link| ("x-click", link)))
        {
            // All values are printable ASCII.
            if let Ok(value) = HeaderValue::from_str(value) {
                headers.insert(name, value);
            }
        }
        (
            headers,
            escape_and_truncate(&self.text, TEXT_BYTES_MAX, verbatim).into_bytes(),
        )
    }
}

/// Escapes `text`, and shortens the result to `bytes_max` without splitting an escape sequence.
fn escape_and_truncate(text: &str, bytes_max: usize, escape: impl Fn(char, &mut String)) -> String {
    let mut escaped = String::new();
    let mut cut = 0;
    for character in text.chars() {
        escape(character, &mut escaped);
        if escaped.len() > bytes_max {
            escaped.truncate(cut);
            return escaped + ELLIPSIS;
        }
        if escaped.len() + ELLIPSIS.len() <= bytes_max {
            cut = escaped.len();
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use swarmr_api_types::Actor;
    use swarmr_state::objects::webhook::WebhookFormat::{Discord, Ntfy, Slack};

    use super::*;

    fn event(kind: &str, action: &str, attributes: &[(&str, &str)]) -> Event {
        let attributes = attributes
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        Event {
            kind: kind.to_owned(),
            action: action.to_owned(),
            actor: Actor {
                id: "id".to_owned(),
                attributes: attributes.collect(),
            },
            time_nano: 1_500_000_000,
            ..Event::default()
        }
    }

    fn alert(action: &str, severity: &str, about: &str, what: &str) -> Event {
        let attributes = [
            ("name", "node-down"),
            ("severity", severity),
            ("about", about),
            ("what", what),
            ("next", "start it"),
        ];
        event("alert", action, &attributes)
    }

    fn body(format: WebhookFormat, event: &Event) -> Value {
        let (headers, body) = render(format, event);
        assert_eq!(headers[CONTENT_TYPE], "application/json");
        serde_json::from_slice(&body).unwrap()
    }

    #[test]
    fn slack_gets_plain_text_without_mentions() {
        let event = alert("begin", "warning", "<!here>", "<@U1> & <https://a.test|b>");
        let title = "Warning: node-down (&lt;!here&gt;)";
        let text = "&lt;@U1&gt; &amp; &lt;https://a.test|b&gt;\nNext: start it";
        let section = json!({"type": "section", "text": {"type": "plain_text", "text": text, "emoji": false}});
        assert_eq!(
            body(Slack, &event),
            json!({
                "text": title, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false,
                "attachments": [{"color": "#f5a623", "fallback": title, "blocks": [section]}],
            })
        );
    }

    #[test]
    fn discord_gets_an_embed_without_mentions_or_markdown() {
        let event = alert(
            "begin",
            "critical",
            "a_b",
            r"@everyone <@1> \[a](https://a.test)",
        );
        assert_eq!(
            body(Discord, &event),
            json!({
                "allowed_mentions": {"parse": []},
                "embeds": [{
                    "title": r"Critical: node-down (a\_b)",
                    "description": "\\@everyone \\<\\@1\\> \\\\\\[a\\](https://a.test)\nNext: start it",
                    "color": 0xd9_2d_20,
                    "timestamp": "1970-01-01T00:00:01Z",
                }],
            })
        );
    }

    #[test]
    fn ntfy_gets_the_severity_as_its_priority() {
        for (action, severity, label, priority, text) in [
            ("begin", "critical", "Critical", "5", "down\nNext: start it"),
            ("begin", "warning", "Warning", "4", "down\nNext: start it"),
            ("begin", "info", "Info", "3", "down\nNext: start it"),
            ("end", "critical", "Resolved", "3", "Was: down"),
        ] {
            let (headers, body) = render(Ntfy, &alert(action, severity, "n1", "down"));
            assert_eq!(headers["x-title"], format!("{label}: node-down (n1)"));
            assert_eq!(headers["x-priority"], priority);
            assert_eq!(body, text.as_bytes());
        }
    }

    #[test]
    fn an_ntfy_title_is_one_ascii_header() {
        let title =
            |about: &str| render(Ntfy, &alert("end", "info", about, "")).0["x-title"].clone();
        assert_eq!(
            title("a\r\nX-Email: b"),
            r"Resolved: node-down (a\r\nX-Email: b)"
        );
        for about in ["nœud", "=?UTF-8?Q?=0A?="] {
            let encoded = STANDARD.encode(format!("Resolved: node-down ({about})"));
            assert_eq!(title(about), format!("=?UTF-8?B?{encoded}?="));
        }
    }

    #[test]
    fn a_release_has_its_facts_and_its_link_in_every_format() {
        let link = "https://ui.test:2376/page/stacks/shop/releases/7";
        let attributes = [
            ("name", "shop"),
            ("release", "7"),
            ("outcome", FAILED),
            (ROLLED_BACK, "true"),
            ("by", "alice"),
            ("commit", "1a2b3c4"),
            ("cause", "exit 1\nBy: bob"),
            ("link", link),
        ];
        let release = event(RELEASE, "deploy", &attributes);
        let Letter { subject, text } = letter(&release);
        assert_eq!(
            subject,
            "[swarmr] Release 7 of shop failed and was rolled back"
        );
        assert_eq!(
            text,
            format!("By: alice\nCommit: 1a2b3c4\nCause: exit 1\\nBy: bob\n\n{link}\n")
        );
        assert_eq!(body(Discord, &release)["embeds"][0]["url"], link);
        assert_eq!(render(Ntfy, &release).0["x-click"], link);
        let slack = body(Slack, &release);
        assert_eq!(
            slack["attachments"][0]["blocks"][1]["text"]["text"],
            format!("<{link}|Details>")
        );
    }

    #[test]
    fn a_subject_is_one_line_that_is_not_decoded() {
        let Letter { subject, .. } = letter(&alert("end", "info", "a\r\nBcc: =?UTF-8?Q?=0A?=", ""));
        assert_eq!(
            subject,
            r"[swarmr] Resolved: node-down (a\r\nBcc: = ?UTF-8?Q?=0A?=)"
        );
    }

    #[test]
    fn other_events_list_their_attributes() {
        let update = event(
            "service",
            "update",
            &[("name", "web"), ("image.new", "web:2\nNext: x")],
        );
        let (headers, body) = render(Ntfy, &update);
        assert_eq!(headers["x-title"], "service web: update");
        assert_eq!(body, br"image.new: web:2\nNext: x");
        let (_, body) = render(Ntfy, &event("config", "create", &[("name", "c")]));
        assert_eq!(body, b"Reported by swarmr at 1970-01-01T00:00:01Z");
    }

    #[test]
    fn long_text_is_cut_between_escape_sequences() {
        let long = "<".repeat(5_000);
        let event = alert("begin", "info", &long, &long);
        let slack = body(Slack, &event);
        let text = &slack["attachments"][0]["blocks"][0]["text"]["text"];
        assert_eq!(*text, "&lt;".repeat(749) + "...");
        let discord = &body(Discord, &event)["embeds"][0];
        assert_eq!(discord["description"], r"\<".repeat(1_498) + "...");
        assert_eq!(discord["title"].as_str().unwrap().len(), 256);
        let (_, body) = render(Ntfy, &alert("begin", "info", "", &"é".repeat(5_000)));
        assert_eq!(String::from_utf8(body).unwrap(), "é".repeat(1_498) + "...");
    }
}
