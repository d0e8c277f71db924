//! Serializes values as YAML that parses back to the same values.

use crate::node::{Node, Value};

/// Serializes `node` in block style, indented by two spaces per level.
pub(crate) fn write(node: &Node) -> String {
    let mut text = String::new();
    match &node.value {
        Value::Map(entries) if entries.is_empty() => text.push_str("{}\n"),
        _ => block(node, 0, &mut text),
    }
    text
}

fn block(node: &Node, level: usize, text: &mut String) {
    match &node.value {
        Value::Map(entries) => {
            for entry in entries {
                indent(level, text);
                text.push_str(&scalar(&entry.key, true));
                text.push(':');
                after_key(&entry.node, level + 1, text);
            }
        }
        Value::List(items) => {
            for item in items {
                indent(level, text);
                text.push('-');
                after_dash(item, level + 1, text);
            }
        }
        Value::Null | Value::Text { .. } => {
            text.push_str(&inline(node));
            text.push('\n');
        }
    }
}

fn after_key(node: &Node, level: usize, text: &mut String) {
    if is_block(node) {
        text.push('\n');
        block(node, level, text);
    } else {
        text.push(' ');
        text.push_str(&inline(node));
        text.push('\n');
    }
}

/// Writes a list item after its dash. A nested map or list starts on the same line as the dash.
fn after_dash(node: &Node, level: usize, text: &mut String) {
    let mut below = String::new();
    block(node, level, &mut below);
    if is_block(node) {
        text.push(' ');
        text.push_str(below.trim_start_matches(' '));
    } else {
        text.push(' ');
        text.push_str(&inline(node));
        text.push('\n');
    }
}

const fn is_block(node: &Node) -> bool {
    match &node.value {
        Value::Map(entries) => !entries.is_empty(),
        Value::List(items) => !items.is_empty(),
        Value::Null | Value::Text { .. } => false,
    }
}

fn indent(level: usize, text: &mut String) {
    text.extend(std::iter::repeat_n("  ", level));
}

fn inline(node: &Node) -> String {
    match &node.value {
        Value::Null => "null".to_owned(),
        Value::Text { text, quoted } => scalar(text, *quoted),
        Value::List(_) => "[]".to_owned(),
        Value::Map(_) => "{}".to_owned(),
    }
}

/// Leaves a scalar unquoted only if every YAML parser reads it as the same string.
fn scalar(text: &str, is_text: bool) -> String {
    let is_plain_char =
        |char: char| char.is_ascii_alphanumeric() || "_./-+=@%, $(){}^*~".contains(char);
    let first = text.chars().next();
    let has_safe_start =
        first.is_some_and(|first| first.is_ascii_alphanumeric() || "_/.$".contains(first));
    let has_special_syntax = text.contains(": ")
        || text.contains(" #")
        || text.ends_with([':', ' '])
        || (is_text && looks_like_another_type(text));
    let is_plain = has_safe_start
        && text.chars().all(|char| is_plain_char(char) || char == ':')
        && !has_special_syntax;
    if is_plain {
        return text.to_owned();
    }
    // A JSON string is a valid YAML string, except that YAML rejects or folds a few more
    // characters, which must be escaped. So are bidirectional controls, which reorder text on a
    // terminal.
    let mut quoted = String::new();
    for char in serde_json::Value::from(text).to_string().chars() {
        match char {
            '\x7f'..='\u{9f}'
            | '\u{61c}'
            | '\u{200e}'
            | '\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}'
            | '\u{feff}'
            | '\u{fffe}'
            | '\u{ffff}' => {
                quoted.push_str(&format!("\\u{:04x}", u32::from(char)));
            }
            _ => quoted.push(char),
        }
    }
    quoted
}

fn looks_like_another_type(text: &str) -> bool {
    let words = ["true", "false", "yes", "no", "on", "off", "y", "n", "null"];
    let numeric = text.trim_start_matches(['-', '+', '.']);
    words.contains(&text.to_ascii_lowercase().as_str())
        || numeric.starts_with(|first: char| first.is_ascii_digit())
            && text
                .chars()
                .all(|char| char.is_ascii_hexdigit() || "xo._+-:eET ".contains(char))
        || matches!(text.to_ascii_lowercase().as_str(), ".inf" | ".nan")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::yaml::read;

    #[test]
    fn output_is_conventional_yaml() {
        let text = "services:\n  web:\n    image: nginx:1.27\n    ports:\n      - target: 80\n        \
                    mode: host\n    command:\n      - sh\n      - -c\n    labels:\n      a: \"1\"\n      \
                    b: \"yes\"\n    init: true\n    dns: []\n    x: null\n";
        let node = read("f", text.as_bytes()).unwrap();
        let expected = text.replace("- -c", "- \"-c\"");
        assert_eq!(write(&node), expected);
    }

    #[test]
    fn characters_that_control_a_terminal_are_escaped() {
        assert_eq!(
            scalar("\u{1b}\n\u{9b}\u{202e}\u{2066}", true),
            r#""\u001b\n\u009b\u202e\u2066""#
        );
    }

    proptest! {
        #[test]
        fn any_string_round_trips(text in "\\PC*|[ -~\\n\\t]{0,12}", key in "[ -~]{1,8}") {
            let place = read("f", b"a").unwrap().place;
            let value = Node::text(&place, text.clone());
            let list = Node::new(&place, Value::List(vec![value.clone(), value]));
            let map = Node::new(&place, Value::Map(vec![crate::node::Entry::new(key.clone(), list)]));
            let again = read("f", write(&map).as_bytes());
            prop_assume!(key != "<<");
            let again = again.unwrap();
            let Value::List(items) = &again.get(&key).unwrap().value else { panic!("{again:?}") };
            prop_assert_eq!(items[0].as_text(), Some(text.as_str()));
        }
    }
}
