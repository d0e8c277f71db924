//! The output of `inspect`: the objects as the daemon sent them, or a template applied to each.

use super::SafeText;
use super::data::Data;
use super::template::{Template, TemplateError};

/// Renders all objects as one JSON array, or applies `format` to each and prints one per line.
pub(crate) fn objects(
    objects: &[Data],
    go_type: &str,
    format: Option<&str>,
) -> Result<SafeText, TemplateError> {
    let format = match format {
        None | Some("") => {
            let all = Data::List(objects.to_vec());
            return Ok(SafeText::exact(all.to_pretty_json() + "\n"));
        }
        Some("json") => "{{json .}}",
        Some(format) => format,
    };
    let template = Template::parse(format)?;
    let mut text = String::new();
    for object in objects {
        text.push_str(&template.render_object(object, go_type)?);
        text.push('\n');
    }
    Ok(SafeText::exact(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_an_array_or_lines() {
        let all: Vec<Data> = serde_json::from_str(r#"[{"ID":"b"},{"ID":"a"}]"#).unwrap();
        assert_eq!(
            objects(&all, "Node", None).unwrap(),
            "[\n    {\n        \"ID\": \"b\"\n    },\n    {\n        \"ID\": \"a\"\n    }\n]\n"
        );
        assert_eq!(objects(&all, "Node", Some("{{.ID}}")).unwrap(), "b\na\n");
        assert_eq!(
            objects(&all, "Node", Some("json")).unwrap(),
            "{\"ID\":\"b\"}\n{\"ID\":\"a\"}\n"
        );
        assert_eq!(objects(&[], "Node", None).unwrap(), "[]\n");
    }
}
