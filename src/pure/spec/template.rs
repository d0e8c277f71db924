//! Templates in a service's host name, environment and mounts, such as `{{.Task.Slot}}`, and in secrets
//! and configs, which also have `{{env "HOME"}}`, `{{secret "db"}}` and `{{config "/site"}}`.

use swarmr_template::{
    Environment, Error, FaultKind, Field, Limits, MissingKey, Syntax, Template, Value,
};

use crate::ServiceSpec;
use crate::service::Labels;
use crate::volume_name::only_inserts_fields;

/// The values that placeholders expand to.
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

/// A lookup by name that is available only in the templates of secrets and configs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lookup<'a> {
    /// A variable of the container's environment.
    Env(&'a str),
    /// The content of a secret that is mounted in the same container, identified by its target.
    Secret(&'a str),
    Config(&'a str),
}

/// An error from expanding a template in a service spec.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    #[error("in {text:?}: a placeholder is not closed by \"}}}}\"")]
    Unclosed { text: String },
    #[error(
        "in {text:?}: unknown placeholder {placeholder:?}: expected .Service.ID, .Service.Name, \
         .Service.Labels.NAME, .Node.ID, .Node.Hostname, .Node.Platform.OS, \
         .Node.Platform.Architecture, .Task.ID, .Task.Name or .Task.Slot"
    )]
    Unknown { text: String, placeholder: String },
    #[error("invalid placeholder {placeholder:?}: {reason}")]
    Invalid { placeholder: String, reason: String },
    #[error("the container's templates exceed the output or step limit")]
    TooLong,
}

/// An error in the template of a secret or config. The content may be secret, so only the line
/// number (from 1) is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FileTemplateError {
    #[error(
        "template line {line} has an unknown placeholder: expected .Service.ID, .Service.Name, \
         .Service.Labels.NAME, .Node.ID, .Node.Hostname, .Node.Platform.OS, .Node.Platform.Architecture, \
         .Task.ID, .Task.Name, .Task.Slot, env \"NAME\", or secret \"TARGET\" or config \"TARGET\" for a file \
         of the same service"
    )]
    Unknown { line: usize },
    #[error(
        "template line {line} exceeds the step limit or the limit of {MAX_ADDED_BYTES} added bytes"
    )]
    TooLong { line: usize },
    #[error("template line {line} {reason}")]
    Invalid { line: usize, reason: &'static str },
}

/// Maximum number of bytes that placeholders may add, equal to the maximum config size. Without it,
/// a few placeholders with large values could exhaust a node's memory.
const MAX_ADDED_BYTES: usize = 1_000 << 10;

/// Maximum number of evaluation steps for the template of a secret or config. These are rendered
/// only once per container, on its node.
const FILE_STEPS: usize = 2_000_000;
/// Maximum number of evaluation steps per byte for templates in a service spec. Managers render
/// host names and volume names for every task, so the limit is proportional to the template's
/// length.
const STEPS_PER_BYTE: usize = 100;

/// The placeholder for the slot minus 1. It is valid only in the volume names of Kubernetes workloads.
pub const ORDINAL: &str = "{{.Task.Ordinal}}";

/// Expands every placeholder in `text`. A missing service label expands to the empty string.
pub fn expand(text: &str, fields: &TemplateFields) -> Result<String, TemplateError> {
    if text.contains(ORDINAL) {
        let slot = &fields.task_slot;
        let ordinal = slot
            .parse::<u64>()
            .map_or_else(|_| slot.clone(), |it| it.saturating_sub(1).to_string());
        return expand_plain(&text.replace(ORDINAL, &ordinal), fields);
    }
    expand_plain(text, fields)
}

fn expand_plain(text: &str, fields: &TemplateFields) -> Result<String, TemplateError> {
    render(text, fields, None).map_err(|error| {
        let placeholder = text[error.action].trim().to_owned();
        let text = text.to_owned();
        match error.fault.kind {
            FaultKind::Unclosed => TemplateError::Unclosed { text },
            FaultKind::Unknown => TemplateError::Unknown { text, placeholder },
            FaultKind::Limit => TemplateError::TooLong,
            _ => TemplateError::Invalid {
                placeholder,
                reason: error.fault.message,
            },
        }
    })
}

/// Expands the placeholders in a secret or config. `resolve` resolves `env`, `secret` and `config`.
pub fn expand_file(
    text: &str,
    fields: &TemplateFields,
    resolve: impl Fn(Lookup<'_>) -> Option<String>,
) -> Result<String, FileTemplateError> {
    render(text, fields, Some(&resolve)).map_err(|error| file_error(text, &error))
}

/// Returns an upper estimate of the [budget](crate::budget) steps that expanding `text` takes.
pub(crate) fn expansion_steps(text: &str) -> usize {
    /// A few functions can build megabytes of text.
    const FUNCTION_STEPS: usize = 10_000;
    if !text.contains("{{") {
        0
    } else if only_inserts_fields(text) {
        text.len()
    } else {
        STEPS_PER_BYTE * text.len() + FUNCTION_STEPS
    }
}

impl ServiceSpec {
    /// Returns an estimate of the [budget](crate::budget) steps that managers take for each task, to
    /// derive its host name and the names of its volumes.
    pub fn steps_per_task(&self) -> usize {
        const STEPS_PER_NAME: usize = 20;
        // Each template gets its own copies of the labels.
        let labels = self
            .labels
            .iter()
            .map(|(key, value)| 4 + (key.len() + value.len()) / 64);
        let label_steps: usize = labels.sum();
        let steps = |text: &str| match expansion_steps(text) {
            0 => STEPS_PER_NAME,
            steps => STEPS_PER_NAME + steps + label_steps,
        };
        let volumes: usize = self.named_volumes().map(|mount| steps(&mount.source)).sum();
        volumes + steps(&self.hostname_template())
    }
}

/// Finds the first placeholder in `text` that would fail to expand for every task. Returns the
/// placeholder, including its braces, and the reason.
pub(crate) fn invalid_placeholder(text: &str) -> Option<(String, String)> {
    let error = static_error(text, None)?;
    let placeholder = match error.fault.kind {
        FaultKind::Unclosed => "{{".to_owned(),
        _ => format!("{{{{{}}}}}", text[error.action].trim()),
    };
    Some((placeholder, error.fault.message))
}

/// Checks the template of a secret or config, and returns an error only if rendering would fail for
/// every task.
pub fn check_file(text: &str) -> Result<(), FileTemplateError> {
    match static_error(text, Some(&|_| Some(String::new()))) {
        Some(error) => Err(file_error(text, &error)),
        None => Ok(()),
    }
}

type Resolver<'a> = &'a dyn Fn(Lookup<'_>) -> Option<String>;

/// Returns an error that every task would get, by rendering `text` with empty fields. Out-of-range
/// errors are ignored, because the index may be valid for a real task's fields.
fn static_error(text: &str, resolve: Option<Resolver<'_>>) -> Option<Error> {
    let error = render(text, &TemplateFields::default(), resolve).err();
    error.filter(|error| error.fault.kind != FaultKind::OutOfRange)
}

fn file_error(text: &str, error: &Error) -> FileTemplateError {
    let line = text[..error.action.start].matches('\n').count() + 1;
    let reason = match error.fault.kind {
        FaultKind::Unclosed | FaultKind::Unknown => return FileTemplateError::Unknown { line },
        FaultKind::Limit => return FileTemplateError::TooLong { line },
        FaultKind::Syntax => "is not valid in Go's template language, or calls an unknown function",
        FaultKind::Arguments => "has the wrong number or type of arguments",
        FaultKind::OutOfRange => "has an index that is out of range",
    };
    FileTemplateError::Invalid { line, reason }
}

/// Renders the template `text`. `resolve` implements `env`, `secret` and `config`, and is set only
/// for the templates of secrets and configs.
fn render(
    text: &str,
    fields: &TemplateFields,
    resolve: Option<Resolver<'_>>,
) -> Result<String, Error> {
    if !text.contains("{{") {
        return Ok(text.to_owned());
    }
    let (functions, steps) = match resolve {
        Some(_) => (&["config", "env", "secret"][..], FILE_STEPS),
        None => (
            &[][..],
            STEPS_PER_BYTE * (text.len() + fields.service_labels.len()),
        ),
    };
    let syntax = Syntax {
        functions,
        has_text_escapes: false,
        // Stored services rely on `.Service.Labels.com.example.tier`, which Go would split at the dots.
        free_keys_after: Some(".Service.Labels."),
    };
    let output_bytes = text.len() + MAX_ADDED_BYTES;
    let limits = Limits {
        steps,
        output_bytes,
        work_bytes: 8 * output_bytes,
    };
    let call = |function: &str, arguments: &[Value]| {
        let resolve = resolve.filter(|_| functions.contains(&function))?;
        let [name] = arguments else {
            return Some(Err(
                FaultKind::Arguments.with("expected one name as the argument")
            ));
        };
        Some(name.as_text().and_then(|name| {
            let found = resolve(match function {
                "config" => Lookup::Config(name),
                "secret" => Lookup::Secret(name),
                _ => Lookup::Env(name),
            });
            found
                .map(Value::from)
                .ok_or_else(|| FaultKind::Unknown.with("the service has no such file"))
        }))
    };
    Template::parse(text, syntax)?.render(
        &data(fields),
        Environment {
            limits,
            call: &call,
        },
    )
}

fn data(fields: &TemplateFields) -> Value {
    let text = |name, value: &str| Field::new(name, value);
    let labels = fields.service_labels.iter();
    let labels = labels.map(|(name, value)| (name.clone(), value.as_str().into()));
    let service = [
        text("ID", &fields.service_id),
        text("Name", &fields.service_name),
        Field::new(
            "Labels",
            Value::map(labels.collect(), "".into(), MissingKey::Zero),
        ),
    ];
    let platform = [
        text("Architecture", &fields.node_architecture),
        text("OS", &fields.node_os),
    ];
    let node = [
        text("ID", &fields.node_id),
        text("Hostname", &fields.node_hostname),
        Field::new("Platform", platform),
    ];
    let task = [
        text("ID", &fields.task_id),
        text("Name", &fields.task_name),
        text("Slot", &fields.task_slot),
    ];
    [
        Field::new("Service", service),
        Field::new("Node", node),
        Field::new("Task", task),
    ]
    .into()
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
        for (text, expected) in [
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
            (
                "{{.Service.Labels.com.example.a-b}}|{{.Service.Labels.tier | upper}}",
                "|FRONT",
            ),
            (
                r#"{{if eq .Task.Slot "3"}}last{{else}}other{{end}}"#,
                "last",
            ),
            (r#"{{join "-" .Service.Name .Task.Slot}}"#, "web-3"),
            (
                r#"{{printf "%02s" .Task.Slot}}{{slice .Node.Hostname 1}}"#,
                "031",
            ),
            (
                "{{range $k, $v := .Service.Labels}}{{$k}}={{$v}}{{end}}",
                "tier=front",
            ),
            (r#"{{"{{"}}.Name}}"#, "{{.Name}}"),
        ] {
            let got = expand(text, &fields());
            assert_eq!(got.as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn file_templates_have_more_lookups_and_errors_do_not_quote_them() {
        let resolve = |lookup: Lookup<'_>| match lookup {
            Lookup::Env("HOME") => Some("/root".to_owned()),
            Lookup::Secret("db") => Some("{{hunter2}}".to_owned()),
            Lookup::Config("/site") => Some("site".to_owned()),
            _ => None,
        };
        let text = "{{.Task.Slot}} {{ env \"HOME\" }}\n{{secret `db`}}{{config \"/site\"}}";
        assert_eq!(
            expand_file(text, &fields(), resolve).as_deref(),
            Ok("3 /root\n{{hunter2}}site")
        );
        for (text, line) in [
            ("a\n{{secret \"none\"}}", 2),
            ("{{range .Tasks}}{{end}}", 1),
            ("a\nb\n{{.Task.Slot", 3),
        ] {
            let error = expand_file(text, &fields(), resolve).unwrap_err();
            assert_eq!(error, FileTemplateError::Unknown { line }, "{text}");
        }
        for text in [
            "\n{{secret}}",
            "\n{{hunter2}}",
            "\n{{slice (secret `db`) 99}}",
        ] {
            let error = expand_file(text, &fields(), resolve).unwrap_err();
            assert!(
                matches!(error, FileTemplateError::Invalid { line: 2, .. }),
                "{text}"
            );
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
        assert!(check_file("{{secret \"none\"}}{{slice .Task.ID 0 8}}").is_ok());
        let error = check_file("{{if .Task.Slot}}").unwrap_err().to_string();
        assert!(error.contains("line 1 is not valid"), "{error}");
    }

    #[test]
    fn placeholder_expansion_is_bounded() {
        let long_text = "x".repeat(MAX_ADDED_BYTES / 2);
        let fields = TemplateFields {
            service_name: long_text.clone(),
            ..TemplateFields::default()
        };
        let text = "{{.Service.Name}}\n";
        assert_eq!(expand(text, &fields), Ok(format!("{long_text}\n")));
        assert_eq!(
            expand(&text.repeat(3), &fields),
            Err(TemplateError::TooLong)
        );
        let error = expand_file(&text.repeat(3), &fields, |_| None).unwrap_err();
        assert_eq!(error, FileTemplateError::TooLong { line: 3 });
    }

    #[test]
    fn unresolved_placeholders_are_named() {
        let unknown = expand("x{{.Task.Nope}}", &fields()).unwrap_err();
        assert!(unknown.to_string().contains(".Task.Nope"), "{unknown}");
        for (text, reason) in [
            ("{{.Task.Slot", "is not closed"),
            (
                "{{index .Service.Labels tier}}",
                "function \"tier\" is not defined",
            ),
            ("{{}}", "a value is missing"),
        ] {
            let error = expand(text, &fields()).unwrap_err().to_string();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
