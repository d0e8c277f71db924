//! Built-in functions: those of Go's `text/template`, and those that Docker adds.

use std::cmp::Ordering;

use percent_encoding::percent_encode_byte;

use crate::{Fault, FaultKind, Value, printf};

pub(crate) const NAMES: &[&str] = &[
    "and", "eq", "ge", "gt", "html", "index", "join", "js", "json", "le", "len", "lower", "lt",
    "ne", "not", "or", "pad", "print", "printf", "println", "slice", "split", "title", "truncate",
    "upper", "urlquery",
];

/// Calls the built-in function `name`. Functions whose result can be far larger than their
/// arguments fail if it would exceed `max_bytes`.
pub(crate) fn call(name: &str, arguments: &[Value], max_bytes: usize) -> Result<Value, Fault> {
    Ok(match (name, arguments) {
        // The evaluator short-circuits on the earlier arguments, so the last one is the result.
        ("and" | "or", [.., last]) => last.clone(),
        ("not", [value]) => (!value.is_true()).into(),
        ("eq", [first, others @ ..]) if !others.is_empty() => {
            let mut results = others.iter().map(|other| is_equal(first, other));
            results
                .find(|it| *it != Ok(false))
                .unwrap_or(Ok(false))?
                .into()
        }
        ("ne", [left, right]) => (!is_equal(left, right)?).into(),
        ("lt", [left, right]) => compare(left, right)?.is_lt().into(),
        ("le", [left, right]) => compare(left, right)?.is_le().into(),
        ("gt", [left, right]) => compare(left, right)?.is_gt().into(),
        ("ge", [left, right]) => compare(left, right)?.is_ge().into(),
        ("len", [value]) => length(value)?.into(),
        ("index", [value, keys @ ..]) => keys.iter().try_fold(value.clone(), index)?,
        ("slice", [value, bounds @ ..]) if bounds.len() <= 3 => slice(value, bounds)?,
        ("print", values) => print(values).into(),
        ("println", values) => (texts(values).join(" ") + "\n").into(),
        ("printf", [format, values @ ..]) => {
            printf::format(format.as_text()?, values, max_bytes)?.into()
        }
        ("html", values) => escape(values, escape_html),
        ("js", values) => escape(values, escape_js),
        ("urlquery", values) => escape(values, escape_query),
        ("json", [value]) => value.to_json().into(),
        ("upper", [text]) => text.to_string().to_uppercase().into(),
        ("lower", [text]) => text.to_string().to_lowercase().into(),
        ("title", [text]) => title(&text.to_string()).into(),
        // Both forms are supported: Swarm's `join SEP A B` and the Docker CLI's `join LIST SEP`.
        ("join", [Value::Text(separator), parts @ ..]) => {
            join(&texts(parts), separator, max_bytes)?
        }
        ("join", [list, separator]) => join(&elements(list)?, separator.as_text()?, max_bytes)?,
        ("split", [text, separator]) => split(&text.to_string(), separator.as_text()?),
        ("truncate", [text, count]) => text
            .to_string()
            .chars()
            .take(position(count, usize::MAX)?)
            .collect::<String>()
            .into(),
        ("pad", [text, before, after]) => {
            let spaces =
                |count| printf::width(position(count, usize::MAX)?).map(|it| " ".repeat(it));
            match text.to_string() {
                text if text.is_empty() => text.into(),
                text => format!("{}{text}{}", spaces(before)?, spaces(after)?).into(),
            }
        }
        _ => {
            let count = arguments.len();
            return Err(FaultKind::Arguments
                .with(format!("wrong number of arguments for {name}: got {count}")));
        }
    })
}

fn is_equal(left: &Value, right: &Value) -> Result<bool, Fault> {
    let is_nil = |value: &Value| matches!(value, Value::Missing | Value::Nil);
    match (left.plain(), right.plain()) {
        (Value::Bool(left), Value::Bool(right)) => Ok(left == right),
        (left, right) if is_nil(left) || is_nil(right) => Ok(is_nil(left) && is_nil(right)),
        _ => compare(left, right).map(Ordering::is_eq),
    }
}

fn compare(left: &Value, right: &Value) -> Result<Ordering, Fault> {
    let order = match (left.plain(), right.plain()) {
        (Value::Int(left), Value::Int(right)) => Some(left.cmp(right)),
        (Value::Text(left), Value::Text(right)) => Some(left.cmp(right)),
        (Value::Float(left), Value::Float(right)) => left.partial_cmp(right),
        // Integers and floats are comparable, because JSON data does not distinguish 1.0 from 1.
        (Value::Int(left), Value::Float(right)) => (*left as f64).partial_cmp(right),
        (Value::Float(left), Value::Int(right)) => left.partial_cmp(&(*right as f64)),
        _ => None,
    };
    order.ok_or_else(|| {
        let left = left.type_name();
        let right = right.type_name();
        FaultKind::Arguments.with(format!(
            "incompatible types for comparison: {left} and {right}"
        ))
    })
}

fn length(value: &Value) -> Result<usize, Fault> {
    match value.plain() {
        Value::Text(text) => Ok(text.len()),
        Value::List(items) => Ok(items.len()),
        Value::Map(map) => Ok(map.entries.len()),
        Value::Missing => Ok(0),
        other => Err(other.is_not("string, slice or map")),
    }
}

/// Converts `value` to an index. Fails unless it is an integer from 0 to `max`.
fn position(value: &Value, max: usize) -> Result<usize, Fault> {
    let Value::Int(number) = value.plain() else {
        return Err(value.is_not("int"));
    };
    let position = usize::try_from(*number).ok().filter(|it| *it <= max);
    position.ok_or_else(|| out_of_range(value))
}

fn out_of_range(index: &Value) -> Fault {
    FaultKind::OutOfRange.with(format!("index out of range: {index}"))
}

fn index(value: Value, key: &Value) -> Result<Value, Fault> {
    let found = match value.plain() {
        Value::Map(map) => Some(map.entries.get(key.as_text()?).unwrap_or(&map.zero).clone()),
        Value::List(items) => items.get(position(key, usize::MAX)?).cloned(),
        Value::Text(text) => text
            .as_bytes()
            .get(position(key, usize::MAX)?)
            .map(|it| Value::Int((*it).into())),
        // Go cannot index a struct, but the Docker CLI then retries on the object's JSON, where it works.
        Value::Struct(_) => Some(value.field(key.as_text()?).unwrap_or(Value::Missing)),
        Value::Missing => Some(Value::Missing),
        other => return Err(other.is_not("string, slice or map")),
    };
    found.ok_or_else(|| out_of_range(key))
}

fn slice(value: &Value, bounds: &[Value]) -> Result<Value, Fault> {
    let length = length(value)?;
    let end = bounds
        .get(1)
        .map_or(Ok(length), |end| position(end, length))?;
    let start = bounds.first().map_or(Ok(0), |start| position(start, end))?;
    match value.plain() {
        Value::Text(text) => Ok(String::from_utf8_lossy(&text.as_bytes()[start..end])
            .as_ref()
            .into()),
        Value::List(items) => Ok(Value::List(items[start..end].into())),
        other => Err(other.is_not("string or slice")),
    }
}

fn texts(values: &[Value]) -> Vec<String> {
    values.iter().map(printf::default_format).collect()
}

/// Go's `print`: concatenates the values, with a space between two of them if neither is a string.
fn print(values: &[Value]) -> String {
    let mut printed = String::new();
    let mut follows_text = true;
    for value in values {
        let is_text = matches!(value, Value::Text(_));
        if !is_text && !follows_text {
            printed.push(' ');
        }
        printed.push_str(&printf::default_format(value));
        follows_text = is_text;
    }
    printed
}

fn elements(list: &Value) -> Result<Vec<String>, Fault> {
    match list.plain() {
        Value::Missing | Value::Nil => Ok(Vec::new()),
        Value::List(items) => Ok(texts(items)),
        Value::Map(map) => {
            let mut values: Vec<String> =
                map.entries.values().map(printf::default_format).collect();
            values.sort();
            Ok(values)
        }
        other => Err(other.is_not("slice")),
    }
}

fn join(parts: &[String], separator: &str, max_bytes: usize) -> Result<Value, Fault> {
    if parts.len().saturating_mul(separator.len()) <= max_bytes {
        Ok(parts.join(separator).into())
    } else {
        Err(FaultKind::Limit.with("the result of join is too long"))
    }
}

fn split(text: &str, separator: &str) -> Value {
    let parts = text.split(separator);
    // With an empty separator, Rust yields an empty first and last part, but Go does not.
    let parts = parts.filter(|part| !separator.is_empty() || !part.is_empty());
    Value::List(parts.map(Value::from).collect())
}

fn title(text: &str) -> String {
    let mut titled = String::new();
    let mut starts_word = true;
    for next in text.chars() {
        if starts_word {
            titled.extend(next.to_uppercase())
        } else {
            titled.push(next)
        }
        starts_word = !next.is_alphanumeric() && next != '_';
    }
    titled
}

fn escape(values: &[Value], escaped: fn(char) -> Option<String>) -> Value {
    let mut text = String::new();
    for next in print(values).chars() {
        match escaped(next) {
            Some(escaped) => text.push_str(&escaped),
            None => text.push(next),
        }
    }
    text.into()
}

fn escape_html(character: char) -> Option<String> {
    let escaped = match character {
        '"' => "&#34;",
        '\'' => "&#39;",
        '&' => "&amp;",
        '<' => "&lt;",
        '>' => "&gt;",
        '\0' => "\u{fffd}",
        _ => return None,
    };
    Some(escaped.to_owned())
}

fn escape_js(character: char) -> Option<String> {
    match character {
        '\\' | '\'' | '"' => Some(format!("\\{character}")),
        '<' | '>' | '&' | '=' | '\0'..' ' | '\u{80}'..='\u{a0}' | '\u{2028}' | '\u{2029}' => {
            Some(format!("\\u{:04X}", u32::from(character)))
        }
        _ => None,
    }
}

fn escape_query(character: char) -> Option<String> {
    match character {
        ' ' => Some("+".to_owned()),
        'a'..='z' | 'A'..='Z' | '0'..='9' | '-' | '_' | '.' | '~' => None,
        _ => Some(
            character
                .to_string()
                .bytes()
                .map(percent_encode_byte)
                .collect(),
        ),
    }
}
