//! The `--format` option of list commands: `table`, `table TEMPLATE`, `json` or `TEMPLATE`.

use super::data::Data;
use super::template::{Template, TemplateError};
use super::{SafeText, table};

/// The available and default columns of a list.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Columns {
    /// The template for a plain `table`, with tabs between the cells.
    pub(crate) default: &'static str,
    /// The template for `-q`.
    pub(crate) quiet: &'static str,
    /// The heading of each field.
    pub(crate) headings: &'static [(&'static str, &'static str)],
}

/// The output options of a list command.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ListOptions<'a> {
    /// The value of `--format`, or `None` for the default.
    pub(crate) format: Option<&'a str>,
    pub(crate) quiet: bool,
}

/// Renders rows, each a map of fields, in the requested format. Values in tables and with `--quiet`
/// are escaped, so that each row is one line.
pub(crate) fn list(
    columns: Columns,
    rows: &[Data],
    options: ListOptions<'_>,
) -> Result<SafeText, TemplateError> {
    let format = options.format.unwrap_or("table").trim();
    if let Some(template) = format.strip_prefix("table") {
        let template = template.trim();
        let rows: &[Data] = &rows.iter().map(Data::escaped).collect::<Vec<_>>();
        return match (template.is_empty(), options.quiet) {
            (true, true) => lines(columns, columns.quiet, rows),
            (true, false) => aligned(columns, columns.default, rows),
            (false, _) => aligned(columns, template, rows),
        };
    }
    match format {
        "json" => lines(columns, "{{json .}}", rows),
        template => lines(columns, template, rows),
    }
}

fn lines(columns: Columns, template: &str, rows: &[Data]) -> Result<SafeText, TemplateError> {
    let template = Template::parse(template)?;
    let known: Vec<&str> = columns.headings.iter().map(|(field, _)| *field).collect();
    template.check_fields(&known)?;
    let mut text = String::new();
    for row in rows {
        text.push_str(&template.render_row(row)?);
        text.push('\n');
    }
    Ok(SafeText::exact(text))
}

fn aligned(columns: Columns, template: &str, rows: &[Data]) -> Result<SafeText, TemplateError> {
    let template = Template::parse(template)?;
    let mut all = vec![SafeText::exact(template.render_headings(columns.headings)?)];
    for row in rows {
        all.push(SafeText::exact(template.render_row(row)?));
    }
    Ok(table::align(&all))
}

/// Builds a row with its fields sorted by name, as in Docker's `--format json`.
pub(crate) fn row<const N: usize>(fields: [(&str, Data); N]) -> Data {
    let mut fields: Vec<(String, Data)> = fields
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value))
        .collect();
    fields.sort_by(|(left, _), (right, _)| left.cmp(right));
    Data::Map(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: Columns = Columns {
        default: "{{.ID}}\t{{.Name}}",
        quiet: "{{.ID}}",
        headings: &[("ID", "ID"), ("Name", "NAME"), ("Labels", "LABELS")],
    };

    fn render(format: Option<&str>, quiet: bool) -> SafeText {
        let rows = [("1", "web"), ("2", "db")].map(|(id, name)| {
            row([
                ("Name", name.into()),
                ("ID", id.into()),
                ("Labels", "".into()),
            ])
        });
        list(COLUMNS, &rows, ListOptions { format, quiet }).unwrap()
    }

    #[test]
    fn every_format_option_is_supported() {
        assert_eq!(
            render(None, false),
            "ID        NAME\n1         web\n2         db\n"
        );
        assert_eq!(render(Some("table"), true), "1\n2\n");
        assert_eq!(
            render(Some(r"table {{.Name}}\t{{json .ID}}"), false),
            "NAME      ID\nweb       \"1\"\ndb        \"2\"\n"
        );
        assert_eq!(
            render(Some("json"), false),
            "{\"ID\":\"1\",\"Labels\":\"\",\"Name\":\"web\"}\n{\"ID\":\"2\",\"Labels\":\"\",\"Name\":\"db\"}\n"
        );
        assert_eq!(render(Some("{{.Name}}!"), true), "web!\ndb!\n");
    }

    #[test]
    fn an_unknown_field_is_reported_for_an_empty_list() {
        for format in ["{{.Nmae}}", "table {{.Nmae}}"] {
            let options = ListOptions {
                format: Some(format),
                quiet: false,
            };
            let error = list(COLUMNS, &[], options).unwrap_err().to_string();
            assert!(
                error.contains(".Nmae: expected one of .ID .Name"),
                "{error}"
            );
        }
    }

    #[test]
    fn tables_escape_values_and_json_does_not() {
        let rows = [row([("ID", "1\n".into()), ("Name", "a\tb\x1b".into())])];
        let render = |format, quiet| list(COLUMNS, &rows, ListOptions { format, quiet }).unwrap();
        assert_eq!(
            render(None, false),
            "ID        NAME\n1\\n       a\\tb\\u{1b}\n"
        );
        assert_eq!(
            render(Some("table {{.Name}}"), false),
            "NAME\na\\tb\\u{1b}\n"
        );
        assert_eq!(render(None, true), "1\\n\n");
        assert_eq!(
            render(Some("json"), false),
            "{\"ID\":\"1\\n\",\"Name\":\"a\\tb\\u001b\"}\n"
        );
    }
}
