//! Docker's placeholders in a service's hostname, environment and mounts: `{{.Task.Slot}}`,
//! `{{.Node.Hostname}}`, `{{index .Service.Labels "tier"}}`; and in secrets and configs that are
//! templates, which also have `{{env "HOME"}}`, `{{secret "db"}}` and `{{config "/site"}}`.
//!
//! The fields Docker documents, not Go's whole template language: what is none of them is an
//! error that names it, so that a task never starts with a placeholder unreplaced.

use std::borrow::Cow;

use super::service::Labels;

/// What placeholders stand for.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TemplateFields {
    pub service_id: String,
    pub service_name: String,
    pub service_labels: Labels,
    pub node_id: String,
    pub node_hostname: String,
    pub node_os: String,
    pub node_architecture: String,
    pub task_id: String,
    pub task_name: String,
    pub task_slot: String,
}

/// What only files may ask for, by the name that stands in quotes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ask<'a> {
    /// A variable of the container's environment.
    Env(&'a str),
    /// What is in a secret of the same container, by its target.
    Secret(&'a str),
    Config(&'a str),
}

/// A placeholder that stands for nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    #[error("in {text:?}: a placeholder is not closed by \"}}}}\"")]
    Unclosed { text: String },
    #[error(
        "in {text:?}: unknown placeholder {placeholder:?}: want .Service.ID, .Service.Name, \
         .Service.Labels.NAME, .Node.ID, .Node.Hostname, .Node.Platform.OS, \
         .Node.Platform.Architecture, .Task.ID, .Task.Name or .Task.Slot"
    )]
    Unknown { text: String, placeholder: String },
    #[error("the placeholders of a container come to more than a process can be given")]
    TooLong,
}

/// What is wrong with a template in a file. What the file says may be secret, so only the place is told:
/// its line, from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FileTemplateError {
    #[error(
        "the template's line {line} has a placeholder that stands for nothing: want .Service.ID, \
         .Service.Name, .Service.Labels.NAME, .Node.ID, .Node.Hostname, .Node.Platform.OS, \
         .Node.Platform.Architecture, .Task.ID, .Task.Name, .Task.Slot, env \"NAME\", or \
         secret \"TARGET\" or config \"TARGET\" for a file of the same service"
    )]
    Unknown { line: usize },
    #[error(
        "up to the template's line {line} placeholders have added more than {MOST_ADDED_BYTES} bytes"
    )]
    TooLong { line: usize },
}

/// What placeholders may add to a text: the largest config. A few that stand for much could else take all of a
/// node's memory.
const MOST_ADDED_BYTES: usize = 1_000 << 10;

/// `text` with every placeholder replaced. A label that the service lacks is empty, as in Docker.
pub fn expand(text: &str, fields: &TemplateFields) -> Result<String, TemplateError> {
    let value = |placeholder: &str| value_of(placeholder, fields).map(Cow::Borrowed);
    replace(text, value).map_err(|fault| match fault.kind {
        FaultKind::Unclosed => TemplateError::Unclosed {
            text: text.to_owned(),
        },
        FaultKind::Unknown(placeholder) => TemplateError::Unknown {
            text: text.to_owned(),
            placeholder: placeholder.to_owned(),
        },
        FaultKind::TooLong => TemplateError::TooLong,
    })
}

/// The same for what is in a file.
pub fn expand_file(
    text: &str,
    fields: &TemplateFields,
    answer: impl Fn(Ask<'_>) -> Option<String>,
) -> Result<String, FileTemplateError> {
    let value = |placeholder: &str| match ask(placeholder) {
        Some(ask) => answer(ask).map(Cow::Owned),
        None => value_of(placeholder, fields).map(Cow::Borrowed),
    };
    replace(text, value).map_err(|fault| {
        let line = text[..fault.at].matches('\n').count() + 1;
        match fault.kind {
            FaultKind::Unclosed | FaultKind::Unknown(_) => FileTemplateError::Unknown { line },
            FaultKind::TooLong => FileTemplateError::TooLong { line },
        }
    })
}

/// The first placeholder in `text` that [`expand`] fails on, with its braces.
pub(crate) fn invalid_placeholder(text: &str) -> Option<String> {
    match expand(text, &TemplateFields::default()) {
        Err(TemplateError::Unknown { placeholder, .. }) => Some(format!("{{{{{placeholder}}}}}")),
        Err(TemplateError::Unclosed { .. }) => Some("{{".to_owned()),
        Ok(_) | Err(TemplateError::TooLong) => None,
    }
}

/// Whether a file has only placeholders that there are.
pub fn check_file(text: &str) -> Result<(), FileTemplateError> {
    expand_file(text, &TemplateFields::default(), |_| Some(String::new())).map(drop)
}

struct Fault<'t> {
    /// Bytes before it.
    at: usize,
    kind: FaultKind<'t>,
}

enum FaultKind<'t> {
    Unclosed,
    Unknown(&'t str),
    TooLong,
}

fn replace<'t, 'v>(
    text: &'t str,
    value_of: impl Fn(&'t str) -> Option<Cow<'v, str>>,
) -> Result<String, Fault<'t>> {
    let mut expanded = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("{{") {
        let at = text.len() - after.len();
        let Some((inside, after)) = after.split_once("}}") else {
            let kind = FaultKind::Unclosed;
            return Err(Fault { at, kind });
        };
        // `{{-` and `-}}` swallow the white space around them.
        let trims_left = inside.starts_with("- ");
        let trims_right = inside.ends_with(" -");
        expanded.push_str(if trims_left {
            before.trim_end()
        } else {
            before
        });
        let placeholder = inside
            .trim_start_matches("- ")
            .trim_end_matches(" -")
            .trim();
        let kind = FaultKind::Unknown(placeholder);
        let value = value_of(placeholder).ok_or(Fault { at, kind })?;
        if expanded.len() + value.len() > text.len() + MOST_ADDED_BYTES {
            let kind = FaultKind::TooLong;
            return Err(Fault { at, kind });
        }
        expanded.push_str(&value);
        rest = if trims_right {
            after.trim_start()
        } else {
            after
        };
    }
    expanded.push_str(rest);
    Ok(expanded)
}

fn value_of<'a>(placeholder: &str, fields: &'a TemplateFields) -> Option<&'a str> {
    Some(match placeholder {
        ".Service.ID" => &fields.service_id,
        ".Service.Name" => &fields.service_name,
        ".Node.ID" => &fields.node_id,
        ".Node.Hostname" => &fields.node_hostname,
        ".Node.Platform.OS" => &fields.node_os,
        ".Node.Platform.Architecture" => &fields.node_architecture,
        ".Task.ID" => &fields.task_id,
        ".Task.Name" => &fields.task_name,
        ".Task.Slot" => &fields.task_slot,
        other => {
            let label = label_name(other)?;
            fields.service_labels.get(label).map_or("", String::as_str)
        }
    })
}

/// The label in `.Service.Labels.NAME` or `index .Service.Labels "NAME"`.
fn label_name(placeholder: &str) -> Option<&str> {
    if let Some(name) = placeholder.strip_prefix(".Service.Labels.") {
        return (!name.contains(char::is_whitespace)).then_some(name);
    }
    let argument = placeholder
        .strip_prefix("index ")?
        .trim_start()
        .strip_prefix(".Service.Labels ")?;
    quoted(argument)
}

fn ask(placeholder: &str) -> Option<Ask<'_>> {
    let (function, argument) = placeholder.split_once(char::is_whitespace)?;
    let name = quoted(argument)?;
    match function {
        "env" => Some(Ask::Env(name)),
        "secret" => Some(Ask::Secret(name)),
        "config" => Some(Ask::Config(name)),
        _ => None,
    }
}

fn quoted(argument: &str) -> Option<&str> {
    let argument = argument.trim();
    ['"', '`'].into_iter().find_map(|quote| {
        argument
            .strip_prefix(quote)?
            .strip_suffix(quote)
            .filter(|name| !name.contains(quote))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields() -> TemplateFields {
        TemplateFields {
            service_name: "web".to_owned(),
            service_labels: Labels::from([("tier".to_owned(), "front".to_owned())]),
            node_hostname: "h1".to_owned(),
            task_slot: "3".to_owned(),
            ..TemplateFields::default()
        }
    }

    #[test]
    fn placeholders_are_replaced() {
        for (text, want) in [
            ("plain", "plain"),
            ("{{.Service.Name}}-{{.Task.Slot}}", "web-3"),
            ("{{ .Node.Hostname }}!", "h1!"),
            ("a {{- .Task.Slot -}} b", "a3b"),
            ("a{{- .Task.Slot -}}b", "a3b"),
            ("{{.Service.Labels.tier}}", "front"),
            ("{{index .Service.Labels \"tier\"}}", "front"),
            ("{{index .Service.Labels `tier` }}", "front"),
            ("{{.Service.Labels.none}}", ""),
            ("}} {", "}} {"),
        ] {
            let got = expand(text, &fields());
            assert_eq!(got.as_deref(), Ok(want), "{text}");
        }
    }

    #[test]
    fn files_may_ask_for_more_and_their_errors_do_not_quote_them() {
        let answer = |ask: Ask<'_>| match ask {
            Ask::Env("HOME") => Some("/root".to_owned()),
            Ask::Secret("db") => Some("{{hunter2}}".to_owned()),
            Ask::Config("/site") => Some("site".to_owned()),
            _ => None,
        };
        let text = "{{.Task.Slot}} {{ env \"HOME\" }}\n{{secret `db`}}{{config \"/site\"}}";
        assert_eq!(
            expand_file(text, &fields(), answer).as_deref(),
            Ok("3 /root\n{{hunter2}}site")
        );
        for (text, line) in [
            ("a\n{{secret \"none\"}}", 2),
            ("{{range .Tasks}}", 1),
            ("a\nb\n{{.Task.Slot", 3),
            ("{{secret}}", 1),
        ] {
            let error = expand_file(text, &fields(), answer).unwrap_err();
            assert_eq!(error, FileTemplateError::Unknown { line }, "{text}");
        }
        assert!(check_file("{{secret \"none\"}}").is_ok());
        assert!(check_file("{{if .Task.Slot}}").is_err());
    }

    #[test]
    fn a_few_placeholders_cannot_stand_for_more_than_a_node_has() {
        let much = "x".repeat(MOST_ADDED_BYTES / 2);
        let fields = TemplateFields {
            service_name: much.clone(),
            ..TemplateFields::default()
        };
        let text = "{{.Service.Name}}\n";
        assert_eq!(expand(text, &fields), Ok(format!("{much}\n")));
        assert_eq!(
            expand(&text.repeat(3), &fields),
            Err(TemplateError::TooLong)
        );
        let error = expand_file(&text.repeat(3), &fields, |_| None).unwrap_err();
        assert_eq!(error, FileTemplateError::TooLong { line: 3 });
    }

    #[test]
    fn what_stands_for_nothing_is_named() {
        let unknown = expand("x{{.Task.Nope}}", &fields()).unwrap_err();
        assert!(unknown.to_string().contains(".Task.Nope"), "{unknown}");
        for text in ["{{.Task.Slot", "{{index .Service.Labels tier}}", "{{}}"] {
            assert!(expand(text, &fields()).is_err(), "{text}");
        }
    }
}
