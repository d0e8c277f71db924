//! A reader of YAML's first document, with the scalar types of YAML 1.1 that Kubernetes uses.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use granit_parser::{Event, Parser, ScalarStyle, Span, Tag};
use serde_json::Value;

use super::{DecodeBudget, Decoded, MAX_DEPTH, MAX_DUPLICATES, too_deep};
use super::{DecodeError, malformed};
use crate::json::{Object, Path, number};

/// The memory that the copies for anchors and aliases may take, in bytes.
const MAX_COPIED: usize = 4 << 20;

pub(super) fn decode(bytes: &[u8]) -> Result<Decoded, DecodeError> {
    let text = std::str::from_utf8(bytes)?;
    let options = granit_parser::options! { emit_comments: false };
    let events = Parser::new_from_str_with_options(text.trim_start_matches('\u{feff}'), options);
    let mut reader = Reader {
        events: events.map(|event| {
            event.map_err(|it| malformed(it.info().to_string()).at_line(it.marker().line()))
        }),
        anchors: BTreeMap::new(),
        copied: 0,
        parts: DecodeBudget::default(),
        duplicates: Vec::new(),
    };
    let value = reader
        .value(&Path::Root, 0)?
        .ok_or_else(|| malformed("it has no document"))?;
    let duplicates = reader.duplicates;
    Ok(Decoded { value, duplicates })
}

struct Reader<I> {
    events: I,
    anchors: BTreeMap<usize, Value>,
    copied: usize,
    parts: DecodeBudget,
    duplicates: Vec<String>,
}

impl<'a, I: Iterator<Item = Result<(Event<'a>, Span), DecodeError>>> Reader<I> {
    /// Returns the next value, or None at the end of the enclosing list, map or stream.
    fn value(&mut self, path: &Path<'_>, depth: usize) -> Result<Option<Value>, DecodeError> {
        let (value, anchor) = loop {
            let Some((event, span)) = self.events.next().transpose()? else {
                return Ok(None);
            };
            let located = |error: DecodeError| error.at_line(span.start.line());
            break match event {
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => return Ok(None),
                _ if depth > MAX_DEPTH => return Err(located(malformed(too_deep()))),
                Event::Scalar {
                    value,
                    style,
                    anchor_id,
                    tag,
                    ..
                } => {
                    let is_plain = matches!(style, ScalarStyle::Plain { .. });
                    let tag = tag.as_deref().map(Tag::suffix);
                    (scalar(&value, is_plain, tag).map_err(located)?, anchor_id)
                }
                Event::SequenceStart { anchor_id, .. } => (self.list(path, depth)?, anchor_id),
                Event::MappingStart { anchor_id, .. } => (self.map(path, depth)?, anchor_id),
                Event::Alias { anchor_id, .. } => {
                    let cyclic = || located(malformed("the alias is inside its own anchor"));
                    let anchored = self.anchors.get(&anchor_id).ok_or_else(cyclic)?;
                    charge(&mut self.copied, anchored, depth).map_err(located)?;
                    (anchored.clone(), 0)
                }
                _ => continue,
            };
        };
        if anchor != 0 {
            charge(&mut self.copied, &value, depth)?;
            self.anchors.insert(anchor, value.clone());
        }
        Ok(Some(value))
    }

    fn list(&mut self, path: &Path<'_>, depth: usize) -> Result<Value, DecodeError> {
        let mut items = Vec::new();
        while let Some(item) = self.value(&Path::Index(path, items.len()), depth + 1)? {
            self.parts.add_item()?;
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    fn map(&mut self, path: &Path<'_>, depth: usize) -> Result<Value, DecodeError> {
        let mut object = Object::new();
        let mut merged = Vec::new();
        while let Some(key) = self.value(path, depth + 1)? {
            let key = match key {
                Value::String(text) => text,
                Value::Bool(_) | Value::Number(_) => key.to_string(),
                _ => return Err(malformed(format!("a key in \"{path}\" is not a string"))),
            };
            self.parts.add_entry(&key, object.len() + merged.len())?;
            let path = Path::Field(path, &key);
            let value = self.value(&path, depth + 1)?.unwrap_or_default();
            match (key.as_str(), value) {
                ("<<", Value::Array(maps)) => merged.extend(maps),
                ("<<", map) => merged.push(map),
                (_, value) => {
                    if object.contains_key(&key) && self.duplicates.len() < MAX_DUPLICATES {
                        self.duplicates.push(path.to_string());
                    }
                    object.insert(key, value);
                }
            }
        }
        for map in merged {
            let Value::Object(entries) = map else {
                return Err(malformed(format!(
                    "<< in \"{path}\" needs a map or a list of maps"
                )));
            };
            for (key, value) in entries {
                object.entry(key).or_insert(value);
            }
        }
        Ok(Value::Object(object))
    }
}

/// Counts the memory of a copy, and checks that it fits `depth` levels down.
fn charge(copied: &mut usize, value: &Value, depth: usize) -> Result<(), DecodeError> {
    *copied += size_of::<Value>() + value.as_str().map_or(0, str::len);
    if depth > MAX_DEPTH {
        return Err(malformed(too_deep()));
    }
    if *copied > MAX_COPIED {
        return Err(malformed(format!(
            "aliases expand to more than {MAX_COPIED} bytes"
        )));
    }
    match value {
        Value::Array(items) => (items.iter()).try_for_each(|it| charge(copied, it, depth + 1)),
        Value::Object(entries) => {
            // A B-tree node has room for 11 entries, however few are used.
            *copied += 11 * size_of::<(String, Value)>();
            entries.iter().try_for_each(|(key, value)| {
                *copied += size_of::<String>() + key.len();
                charge(copied, value, depth + 1)
            })
        }
        _ => Ok(()),
    }
}

fn scalar(text: &str, is_plain: bool, tag: Option<&str>) -> Result<Value, DecodeError> {
    match tag {
        Some("binary") => {
            let bytes = STANDARD.decode(text.split_whitespace().collect::<String>());
            let bytes = bytes.map_err(|_| malformed("!!binary is not valid base64"))?;
            return Ok(String::from_utf8_lossy(&bytes).into());
        }
        Some("int" | "float" | "bool" | "null") => {}
        None if is_plain => {}
        _ => return Ok(text.into()),
    }
    Ok(match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" | "true" | "True" | "TRUE" => {
            true.into()
        }
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" | "false" | "False" | "FALSE" => {
            false.into()
        }
        _ => numeric(text).unwrap_or_else(|| text.into()),
    })
}

fn numeric(text: &str) -> Option<Value> {
    if !text.starts_with(|it: char| it.is_ascii_digit() || "+-.".contains(it)) {
        return None;
    }
    let text = text.replace('_', "");
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(&text);
    let (radix, digits) = match unsigned.split_at_checked(2) {
        Some(("0x" | "0X", digits)) => (16, digits),
        Some(("0o" | "0O", digits)) => (8, digits),
        Some(("0b" | "0B", digits)) => (2, digits),
        _ if unsigned.starts_with('0') => (8, unsigned),
        _ => (10, unsigned),
    };
    match i64::from_str_radix(digits, radix) {
        Ok(_) if digits.starts_with(['+', '-']) => None,
        Ok(integer) if text.starts_with('-') => Some((-integer).into()),
        Ok(integer) => Some(integer.into()),
        Err(_) => (text.parse().ok().filter(|it: &f64| it.is_finite())).map(number),
    }
}
