//! The templates of `--format`, over the rows of lists and over the API's objects.

use std::borrow::Cow;

use swarmr_template::{Environment, FaultKind, Field, Limits, MissingKey, Syntax, Value};

use super::data::Data;
use super::{go_types, terminal};

const LIMITS: Limits = Limits {
    steps: 50_000_000,
    output_bytes: 64 << 20,
    work_bytes: 256 << 20,
};
/// The name of the row field that holds labels as a map, which templates call as `{{.Label
/// "name"}}`. If a list stores text in this field instead, it is an ordinary column.
pub(crate) const LABEL: &str = "Label";

/// A `--format` template. Its output needs no further escaping.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Template {
    parsed: swarmr_template::Template,
    /// Whether control characters in the data are escaped. They are on a terminal, unless the
    /// template prints JSON. Scripts that read a pipe or a file get the exact values.
    escapes_data: bool,
}

/// Why a template cannot be parsed or rendered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("template parsing error: {0}")]
pub(crate) struct TemplateError(#[from] swarmr_template::Error);

impl Template {
    /// Parses a template whose output goes to standard output.
    pub(crate) fn parse(text: &str) -> Result<Self, TemplateError> {
        Self::parse_for(text, terminal::stdout_is_terminal())
    }

    fn parse_for(text: &str, is_terminal: bool) -> Result<Self, TemplateError> {
        let syntax = Syntax {
            has_text_escapes: true,
            ..Syntax::default()
        };
        let mut words = text.split(|it: char| it.is_whitespace() || "{}()|".contains(it));
        Ok(Self {
            parsed: swarmr_template::Template::parse(text, syntax)?,
            escapes_data: is_terminal && !words.any(|word| word == "json"),
        })
    }

    fn prepare<'a>(&self, data: &'a Data) -> Cow<'a, Data> {
        if self.escapes_data {
            Cow::Owned(data.escaped())
        } else {
            Cow::Borrowed(data)
        }
    }

    /// Refuses fields that a list does not have, even if it has no rows.
    pub(crate) fn check_fields(&self, known: &[&str]) -> Result<(), TemplateError> {
        Ok(self.parsed.check_fields(known)?)
    }

    pub(crate) fn render_row(&self, row: &Data) -> Result<String, TemplateError> {
        let row = &*self.prepare(row);
        let Data::Map(entries) = row else {
            return self.render(&go_types::untyped(row, MissingKey::NoValue));
        };
        let fields = entries.iter().map(|(name, data)| match name.as_str() {
            LABEL if !matches!(data, Data::Text(_)) => {
                let labels = data.clone();
                label_method(move |name| {
                    labels
                        .get(name)
                        .map_or("".into(), |it| go_types::untyped(it, MissingKey::NoValue))
                })
            }
            _ => Field::new(name, go_types::untyped(data, MissingKey::NoValue)),
        });
        self.render(&Value::Struct(fields.collect()))
    }

    /// Renders a table's heading line. Template functions such as `upper` and `truncate` leave
    /// headings unchanged.
    pub(crate) fn render_headings(
        &self,
        headings: &[(&str, &str)],
    ) -> Result<String, TemplateError> {
        let fields = headings.iter().map(|(name, heading)| match *name {
            LABEL if heading.is_empty() => label_method(|name| {
                name.rsplit('.')
                    .next()
                    .unwrap_or(name)
                    .replace(['-', '_'], " ")
                    .into()
            }),
            _ => Field::new(name, *heading),
        });
        let unchanged = [
            "index", "join", "json", "lower", "slice", "split", "title", "truncate", "upper",
        ];
        let call = |function: &str, arguments: &[Value]| {
            arguments
                .first()
                .filter(|_| unchanged.contains(&function))
                .cloned()
                .map(Ok)
        };
        let environment = Environment {
            limits: LIMITS,
            call: &call,
        };
        Ok(self
            .parsed
            .render(&Value::Struct(fields.collect()), environment)?)
    }

    /// Renders an object as Docker's client does: as a value of its Go type, and if that fails, as plain JSON.
    pub(crate) fn render_object(
        &self,
        object: &Data,
        go_type: &str,
    ) -> Result<String, TemplateError> {
        let object = &*self.prepare(object);
        self.render(&go_types::typed(object, go_type))
            .or_else(|error| {
                self.render(&go_types::untyped(object, MissingKey::Error))
                    .map_err(|_| error)
            })
    }

    fn render(&self, data: &Value) -> Result<String, TemplateError> {
        Ok(self.parsed.render(
            data,
            Environment {
                limits: LIMITS,
                call: &|_, _| None,
            },
        )?)
    }
}

fn label_method(find: impl Fn(&str) -> Value + 'static) -> Field {
    let method = Value::method(move |arguments| match arguments {
        [name] => Ok(find(name.as_text()?)),
        _ => Err(FaultKind::Arguments.with("Label expects one argument, the name of a label")),
    });
    Field::hidden(LABEL, method)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_escaped_only_on_a_terminal_and_never_in_json() {
        let data = Data::Map(vec![("Name".to_owned(), "a\n\x1b".into())]);
        for (text, is_terminal, expected) in [
            ("\x1b[1m{{.Name}}\n", true, "\x1b[1ma\\n\\u{1b}\n"),
            ("{{.Name}}", false, "a\n\x1b"),
            ("{{.Name|json}}", true, r#""a\n\u001b""#),
        ] {
            let template = Template::parse_for(text, is_terminal).unwrap();
            assert_eq!(template.render_row(&data).unwrap(), expected);
            assert_eq!(
                template.render_object(&data, go_types::ANY).unwrap(),
                expected
            );
        }
    }
}
