//! The subset of Kubernetes' JSONPath that printer columns use: fields, indexes, slices, wildcards,
//! recursive descent and filters.

use std::cmp::Ordering;

use serde_json::Value;
use swarmr_kube_model::json::{entries, items};

/// The most values that one step may select, because repeated descents multiply them.
const MATCHES_MAX: usize = 10_000;

#[derive(Debug)]
pub(crate) struct JsonPath(Vec<Step>);

#[derive(Debug)]
enum Step {
    Field(String),
    /// A negative index counts from the end.
    Index(i64),
    Slice(Option<i64>, Option<i64>),
    Children,
    /// The value itself and everything in it.
    Descendants,
    /// The items in which the path exists and, if there is a comparison, satisfies it.
    Filter(JsonPath, Option<(&'static str, Value)>),
}

impl JsonPath {
    /// Returns `None` if the text is malformed or outside the subset.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut rest = text.trim();
        rest = rest.strip_prefix(['$', '@']).unwrap_or(rest);
        let mut steps = Vec::new();
        while !rest.is_empty() {
            if let Some(filter) = rest.strip_prefix("[?(") {
                // This takes the first end, so filters do not nest and recursion is bounded.
                let (filter, after) = filter.split_once(")]")?;
                steps.push(parse_filter(filter)?);
                rest = after;
            } else if let Some(subscript) = rest.strip_prefix('[') {
                let (subscript, after) = subscript.split_once(']')?;
                steps.push(parse_subscript(subscript.trim())?);
                rest = after;
            } else if rest.starts_with("..") {
                steps.push(Step::Descendants);
                rest = &rest[1..];
            } else {
                let (name, after) = split_field(rest.strip_prefix('.')?);
                match name.as_str() {
                    "" => {}
                    "*" => steps.push(Step::Children),
                    _ => steps.push(Step::Field(name)),
                }
                rest = after;
            }
        }
        Some(Self(steps))
    }

    /// Returns the first value that the path selects.
    pub(crate) fn first<'a>(&self, root: &'a Value) -> Option<&'a Value> {
        let mut selected = vec![root];
        for step in &self.0 {
            let mut next = Vec::new();
            for value in selected {
                if next.len() < MATCHES_MAX {
                    step.select(value, &mut next);
                }
            }
            selected = next;
        }
        selected.first().copied()
    }
}

impl Step {
    fn select<'a>(&self, value: &'a Value, out: &mut Vec<&'a Value>) {
        let list = items(value);
        let children = || list.iter().chain(entries(value).map(|it| it.1));
        let position = |index: i64| {
            let distance = usize::try_from(index.unsigned_abs()).ok()?;
            if index < 0 {
                list.len().checked_sub(distance)
            } else {
                Some(distance)
            }
        };
        match self {
            Self::Field(name) => out.extend(value.get(name)),
            Self::Index(index) => out.extend(position(*index).and_then(|at| list.get(at))),
            Self::Slice(start, end) => {
                let end = end.map_or(Some(list.len()), position).unwrap_or(0);
                let start = start.and_then(position).unwrap_or(0);
                out.extend(list.iter().take(end).skip(start));
            }
            Self::Children => out.extend(children()),
            Self::Descendants => {
                out.push(value);
                children().for_each(|child| self.select(child, out));
            }
            Self::Filter(path, comparison) => out.extend(list.iter().filter(|item| {
                path.first(item).is_some_and(|found| match comparison {
                    Some((operator, literal)) => satisfies(found, operator, literal),
                    None => true,
                })
            })),
        }
    }
}

/// Splits off a field's name, in which a backslash escapes the next character.
fn split_field(text: &str) -> (String, &str) {
    let mut name = String::new();
    let mut chars = text.char_indices();
    while let Some((at, char)) = chars.next() {
        match char {
            '.' | '[' => return (name, &text[at..]),
            '\\' => name.extend(chars.next().map(|it| it.1)),
            _ => name.push(char),
        }
    }
    (name, "")
}

fn unquote(text: &str) -> Option<&str> {
    let mut quotes = ['\'', '"'].into_iter();
    quotes.find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote))
}

fn parse_subscript(text: &str) -> Option<Step> {
    if let Some(name) = unquote(text) {
        return Some(Step::Field(name.replace("\\.", ".")));
    }
    let bound = |text: &str| match text.trim() {
        "" => Some(None),
        text => text.parse().ok().map(Some),
    };
    match text.split_once(':') {
        Some((start, end)) => Some(Step::Slice(bound(start)?, bound(end)?)),
        None if text == "*" => Some(Step::Children),
        None => text.parse().ok().map(Step::Index),
    }
}

fn parse_filter(text: &str) -> Option<Step> {
    let Some(at) = text.find(['=', '!', '<', '>']) else {
        return Some(Step::Filter(JsonPath::parse(text)?, None));
    };
    let (path, rest) = text.split_at(at);
    let mut operators = ["==", "!=", "<=", ">=", "<", ">"].into_iter();
    let (operator, literal) = operators.find_map(|it| Some((it, rest.strip_prefix(it)?.trim())))?;
    let literal = match unquote(literal) {
        Some(text) => text.into(),
        None => literal.parse().ok()?,
    };
    Some(Step::Filter(
        JsonPath::parse(path)?,
        Some((operator, literal)),
    ))
}

fn satisfies(value: &Value, operator: &str, literal: &Value) -> bool {
    let order = match (value, literal) {
        (Value::String(value), Value::String(literal)) => Some(value.cmp(literal)),
        (Value::Number(_), Value::Number(_)) => value.as_f64().partial_cmp(&literal.as_f64()),
        _ => (value == literal).then_some(Ordering::Equal),
    };
    match operator {
        "==" => order.is_some_and(Ordering::is_eq),
        "!=" => order.is_none_or(Ordering::is_ne),
        "<" => order.is_some_and(Ordering::is_lt),
        "<=" => order.is_some_and(Ordering::is_le),
        ">" => order.is_some_and(Ordering::is_gt),
        _ => order.is_some_and(Ordering::is_ge),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn object() -> Value {
        json!({
            "labels": {"a.b/c": "dotted"},
            "conditions": [
                {"type": "Synced", "status": "False", "age": 1},
                {"type": "Ready", "status": "True", "age": 5, "reason": "Up"},
            ],
        })
    }

    #[test]
    fn paths_select_their_first_match() {
        for (path, expected) in [
            (r".labels.a\.b/c", Some("dotted")),
            (r".labels['a\.b/c']", Some("dotted")),
            (".labels.*", Some("dotted")),
            (".conditions[-1].type", Some("Ready")),
            (".conditions[-1:].type", Some("Ready")),
            (".conditions[*].type", Some("Synced")),
            (r#".conditions[?(@.type=="Ready")].status"#, Some("True")),
            (".conditions[?(@.type != 'Synced')].status", Some("True")),
            (".conditions[?(@.age>=2)].type", Some("Ready")),
            (".conditions[?(@.reason)].type", Some("Ready")),
            ("..reason", Some("Up")),
            (".conditions[2].type", None),
            (".conditions[-3].type", None),
            (".labels[0]", None),
        ] {
            let object = object();
            let parsed = JsonPath::parse(path).unwrap();
            let found = parsed.first(&object).and_then(Value::as_str);
            assert_eq!(found, expected, "{path}");
        }
    }

    #[test]
    fn malformed_paths_are_refused() {
        for path in ["spec", ".a[", ".a[x]", ".a[?(@.b=1)]", ".a[?(@[?(@.b)])]"] {
            assert!(JsonPath::parse(path).is_none(), "{path}");
        }
    }

    proptest! {
        #[test]
        fn any_path_selects_a_part_of_the_object(path in r#"[.\[\]?()@*:=<'"\\a1é-]{0,24}"#) {
            let object = object();
            if let Some(found) = JsonPath::parse(&path).and_then(|it| it.first(&object)) {
                prop_assert!(object.to_string().contains(&found.to_string()));
            }
        }
    }
}
