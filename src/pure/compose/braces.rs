//! Braces in the values of environment variables. Docker Compose passes them on, whereas a service
//! expands them, so those that are meant for the application are escaped.

const ESCAPED: &str = r#"{{"{{"}}"#;

/// Returns the template for a value in a Compose file. A second call changes nothing.
pub(crate) fn escape(value: &str) -> String {
    if value.split("{{").skip(1).any(is_placeholder) {
        value.to_owned()
    } else {
        value.replace("{{", ESCAPED)
    }
}

/// Returns whether the text after `{{` reads the data of a task, or prints a string, which is how
/// files for Swarm escape braces. It need not be valid, so a misspelled field is still refused.
fn is_placeholder(rest: &str) -> bool {
    let action = rest.split_once("}}").map_or(rest, |(action, _)| action);
    let mut words = action.split(|it: char| !it.is_alphanumeric() && !matches!(it, '.' | '_'));
    let reads_task = words.any(|word| {
        let object = word.strip_prefix('.').and_then(|it| it.split('.').next());
        word == "." || matches!(object, Some("Service" | "Node" | "Task"))
    });
    let start = action.trim_start_matches('-').trim_start();
    reads_task || start.starts_with(['"', '`']) || start.starts_with("print")
}
