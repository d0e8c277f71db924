//! The templates of `--format`, over the rows of lists and over the API's objects.

use swarmr_template::{Environment, FaultKind, Field, Limits, MissingKey, Syntax, Value};

use super::data::Data;
use super::go_types;

const LIMITS: Limits = Limits {
    steps: 50_000_000,
    output_bytes: 64 << 20,
    work_bytes: 256 << 20,
};
/// The name of the row field that holds labels as a map, which templates call as `{{.Label
/// "name"}}`. If a list stores text in this field instead, it is an ordinary column.
pub(crate) const LABEL: &str = "Label";

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Template(swarmr_template::Template);

/// Why a template cannot be parsed or rendered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("template parsing error: {0}")]
pub(crate) struct TemplateError(#[from] swarmr_template::Error);

impl Template {
    pub(crate) fn parse(text: &str) -> Result<Self, TemplateError> {
        let syntax = Syntax {
            has_text_escapes: true,
            ..Syntax::default()
        };
        Ok(Self(swarmr_template::Template::parse(text, syntax)?))
    }

    /// Refuses fields that a list does not have, even if it has no rows.
    pub(crate) fn check_fields(&self, known: &[&str]) -> Result<(), TemplateError> {
        Ok(self.0.check_fields(known)?)
    }

    pub(crate) fn render_row(&self, row: &Data) -> Result<String, TemplateError> {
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
            .0
            .render(&Value::Struct(fields.collect()), environment)?)
    }

    /// Renders an object as Docker's client does: as a value of its Go type, and if that fails, as plain JSON.
    pub(crate) fn render_object(
        &self,
        object: &Data,
        go_type: &str,
    ) -> Result<String, TemplateError> {
        self.render(&go_types::typed(object, go_type))
            .or_else(|error| {
                self.render(&go_types::untyped(object, MissingKey::Error))
                    .map_err(|_| error)
            })
    }

    fn render(&self, data: &Value) -> Result<String, TemplateError> {
        Ok(self.0.render(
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
