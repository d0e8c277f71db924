//! The environment of a Kubernetes container, and the expansion of `$(NAME)` from it.

use std::collections::BTreeMap;

use swarmr_runtime::container::DesiredContainer;
use swarmr_spec::container::{LABEL_SECRET_ARGS, LABEL_SECRET_ENV};
use swarmr_spec::extension::{ValueRef, Variable, VariableValue};
use swarmr_spec::file::FileKind;

use crate::task::files::FileError;
use crate::task::values::{Values, variable_text};

/// The kernel's limit on the total size of a process's arguments and environment.
pub(crate) const EXPANDED_BYTES_MAX: usize = 6 << 20;

#[derive(Debug, Default)]
pub(crate) struct Environment {
    variables: BTreeMap<String, Text>,
    /// The size of everything that was set or expanded. Each reference can double a value.
    bytes: usize,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Text {
    pub(crate) value: String,
    /// Whether any part of it comes from a Secret.
    is_secret: bool,
}

impl Text {
    pub(crate) fn plain(value: &str) -> Self {
        Self {
            value: value.to_owned(),
            is_secret: false,
        }
    }

    /// Returns why mounting this subpath of `volume` has failed. Viewers can read that, and `error`
    /// may quote any part of the path.
    pub(crate) fn mount_error(&self, volume: &str, error: String) -> String {
        if self.is_secret {
            format!(
                "cannot mount a subpath of volume {volume}; the reason is hidden, because the path \
                 includes a Secret"
            )
        } else {
            error
        }
    }
}

impl Environment {
    /// Evaluates a container's variables in order. They override those of Services, as does the
    /// address of the API, so that no Service can attract the pod's token.
    pub(crate) fn of(
        values: &Values<'_>,
        service_links: Vec<(String, String)>,
        variables: &[Variable],
    ) -> Result<Self, FileError> {
        let mut environment = Self::default();
        for (name, value) in service_links {
            environment.set(name, value, false)?;
        }
        let pod = values.config.pod.as_ref();
        if let Some((host, port)) = pod.and_then(|it| it.assigned.api.as_ref()) {
            for (name, value) in api_variables(host, *port) {
                environment.set(format!("KUBERNETES_{name}"), value, false)?;
            }
        }
        for Variable { name, value } in variables {
            let is_secret = |from: &ValueRef| from.kind == FileKind::Secret;
            match value {
                VariableValue::Literal(text) => {
                    let text = environment.expand(text)?;
                    environment.variables.insert(name.clone(), text);
                }
                VariableValue::Key(from) => {
                    if let Some(value) = values.document_value(from)? {
                        let text = variable_text(value, from, name)?;
                        environment.set(name.clone(), text, is_secret(from))?;
                    }
                }
                VariableValue::AllKeys(from) => {
                    for (key, value) in values.document_values(from)? {
                        let name = format!("{name}{key}");
                        match variable_text(value, from, &name) {
                            Ok(text) => environment.set(name, text, is_secret(from))?,
                            Err(error) if is_secret(from) => return Err(error),
                            // A ConfigMap's binary data is only for volumes.
                            Err(_) => {}
                        }
                    }
                }
                VariableValue::Field(field) => {
                    let text = String::from_utf8_lossy(&values.field(field)?).into_owned();
                    environment.set(name.clone(), text, field.is_token())?;
                }
            }
        }
        Ok(environment)
    }

    /// Returns the variables that the commands of probes can refer to: the literal ones, as written.
    pub(crate) fn of_literals(variables: &[Variable]) -> Self {
        let literals = variables.iter().filter_map(|it| match &it.value {
            VariableValue::Literal(value) => {
                let value = value.clone();
                let is_secret = false;
                Some((it.name.clone(), Text { value, is_secret }))
            }
            _ => None,
        });
        Self {
            variables: literals.collect(),
            bytes: 0,
        }
    }

    fn set(&mut self, name: String, value: String, is_secret: bool) -> Result<(), FileError> {
        self.count(name.len() + value.len())?;
        self.variables.insert(name, Text { value, is_secret });
        Ok(())
    }

    const fn count(&mut self, bytes: usize) -> Result<(), FileError> {
        self.bytes += bytes;
        if self.bytes > EXPANDED_BYTES_MAX {
            Err(FileError::TooLong)
        } else {
            Ok(())
        }
    }

    /// Replaces each `$(NAME)` that names a variable, and `$$` with `$`.
    pub(crate) fn expand(&mut self, text: &str) -> Result<Text, FileError> {
        let mut expanded = Text::default();
        for segment in segments(text) {
            let found = match segment {
                Segment::Reference(reference) => self.variables.get(name_in(reference)),
                Segment::Plain(_) => None,
            };
            let (Segment::Plain(written) | Segment::Reference(written)) = segment;
            let value = found.map_or(written, |it| it.value.as_str());
            expanded.value.push_str(value);
            expanded.is_secret |= found.is_some_and(|it| it.is_secret);
            let bytes = value.len();
            self.count(bytes)?;
        }
        Ok(expanded)
    }

    /// Expands a `subPathExpr`. An empty value would mount another directory than the intended one.
    pub(crate) fn expand_path(&mut self, path: &str) -> Result<Text, FileError> {
        for segment in segments(path) {
            if let Segment::Reference(reference) = segment
                && let name = name_in(reference)
                && (self.variables.get(name)).is_none_or(|it| it.value.is_empty())
            {
                let why = format!("missing value for {name} in the subpath {path}");
                return Err(FileError::Unresolved(why));
            }
        }
        self.expand(path)
    }

    /// Sets the container's variables, expands its command, and labels what must stay hidden.
    pub(crate) fn apply(&mut self, desired: &mut DesiredContainer) -> Result<(), FileError> {
        let spec = &mut desired.spec;
        for word in spec.command.iter_mut().chain(&mut spec.args) {
            let expanded = self.expand(word)?;
            if expanded.is_secret {
                desired
                    .labels
                    .insert(LABEL_SECRET_ARGS.to_owned(), String::new());
            }
            *word = expanded.value;
        }
        let all = self.variables.iter();
        spec.env
            .extend(all.clone().map(|(name, it)| format!("{name}={}", it.value)));
        let secret = all.filter_map(|(name, it)| it.is_secret.then_some(name.as_str()));
        let secret = Vec::from_iter(secret).join(",");
        if !secret.is_empty() {
            desired.labels.insert(LABEL_SECRET_ENV.to_owned(), secret);
        }
        Ok(())
    }
}

/// Returns the variables that describe the `kubernetes` Service, without their common prefix.
fn api_variables(host: &str, port: u16) -> [(&'static str, String); 8] {
    let url = format!("tcp://{host}:{port}");
    [
        ("SERVICE_HOST", host.to_owned()),
        ("SERVICE_PORT", port.to_string()),
        ("SERVICE_PORT_HTTPS", port.to_string()),
        ("PORT", url.clone()),
        ("PORT_443_TCP", url),
        ("PORT_443_TCP_PROTO", "tcp".to_owned()),
        ("PORT_443_TCP_PORT", port.to_string()),
        ("PORT_443_TCP_ADDR", host.to_owned()),
    ]
}

#[derive(Debug, Clone, Copy)]
enum Segment<'a> {
    Plain(&'a str),
    /// `$(NAME)`
    Reference(&'a str),
}

fn name_in(reference: &str) -> &str {
    &reference[2..reference.len() - 1]
}

fn segments(mut rest: &str) -> impl Iterator<Item = Segment<'_>> {
    // Remembering this keeps a text with many unclosed references linear.
    let mut may_close = true;
    std::iter::from_fn(move || {
        let (segment, length) = match rest.as_bytes() {
            [] => return None,
            [b'$', b'$', ..] => (Segment::Plain("$"), 2),
            [b'$', b'(', ..] if may_close => match rest.find(')') {
                Some(end) => (Segment::Reference(&rest[..=end]), end + 1),
                None => {
                    may_close = false;
                    (Segment::Plain("$("), 2)
                }
            },
            [b'$', ..] => (Segment::Plain("$"), 1),
            _ => {
                let end = rest.find('$').unwrap_or(rest.len());
                (Segment::Plain(&rest[..end]), end)
            }
        };
        rest = &rest[length..];
        Some(segment)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment() -> Environment {
        let mut environment = Environment::default();
        for (name, value) in [("A", "1"), ("REF", "$(A)"), ("EMPTY", ""), ("KEY", "s")] {
            let set = environment.set(name.to_owned(), value.to_owned(), name == "KEY");
            set.unwrap();
        }
        environment
    }

    #[test]
    fn references_are_expanded_once_and_unknown_ones_are_kept() {
        for (text, expected) in [
            ("$(A)-$(A)", "1-1"),
            ("$(REF)", "$(A)"),
            ("a$(EMPTY)b", "ab"),
            ("$(B) $()", "$(B) $()"),
            ("$$(A)", "$(A)"),
            ("$$$(A)", "$1"),
            ("$$$$", "$$"),
            ("$A ${A} é$é $", "$A ${A} é$é $"),
            ("$(A $(A", "$(A $(A"),
            ("$(x$(A))", "$(x$(A))"),
            ("$(A)$($$", "1$($"),
        ] {
            assert_eq!(environment().expand(text).unwrap().value, expected);
        }
    }

    #[test]
    fn a_text_is_secret_only_if_it_includes_a_secret() {
        for (text, is_secret) in [("u:$(KEY)@h", true), ("$(A)", false), ("$$(KEY)", false)] {
            assert_eq!(environment().expand(text).unwrap().is_secret, is_secret);
        }
    }

    #[test]
    fn a_subpath_needs_a_value_for_every_reference() {
        assert_eq!(
            environment().expand_path("a/$(A)/$$(B)").unwrap().value,
            "a/1/$(B)"
        );
        for path in ["$(B)", "a/$(EMPTY)"] {
            assert!(environment().expand_path(path).is_err(), "{path}");
        }
    }

    #[test]
    fn an_error_does_not_quote_a_subpath_that_includes_a_secret() {
        for (path, is_quoted) in [("../$(A)", true), ("../$(KEY)", false)] {
            let path = environment().expand_path(path).unwrap();
            let error = path.mount_error("data", format!("invalid path {}", path.value));
            assert_eq!(error.contains(&path.value), is_quoted, "{error}");
        }
    }

    #[test]
    fn repeated_doubling_is_stopped() {
        let mut environment = environment();
        let doubled = (0..40).try_for_each(|_| {
            let text = environment.expand("$(A)$(A)")?;
            environment.variables.insert("A".to_owned(), text);
            Ok(())
        });
        assert_eq!(doubled, Err(FileError::TooLong));
    }
}
