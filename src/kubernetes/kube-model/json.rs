//! Accessors for JSON values that tolerate missing fields, and paths that are formatted only on demand.

use std::fmt;

use serde_json::{Map, Value};

pub(crate) type Object = Map<String, Value>;

/// The location of a value in an object.
#[derive(Debug, Clone, Copy)]
pub enum Path<'a> {
    Root,
    Field(&'a Self, &'a str),
    Index(&'a Self, usize),
    Key(&'a Self, &'a str),
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => Ok(()),
            Self::Field(Self::Root, name) => write!(f, "{}", Shortened(name)),
            Self::Field(parent, name) => write!(f, "{parent}.{}", Shortened(name)),
            Self::Index(parent, index) => write!(f, "{parent}[{index}]"),
            Self::Key(parent, key) => write!(f, "{parent}[{}]", Shortened(key)),
        }
    }
}

/// A key in a message. Every error below a key repeats it, and it can be as long as the request.
pub(crate) struct Shortened<'a>(pub(crate) &'a str);

impl fmt::Display for Shortened<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        /// More than the longest valid key of a label or annotation.
        const MAX_BYTES: usize = 320;
        let (shown, rest) = self.0.split_at(self.0.floor_char_boundary(MAX_BYTES));
        write!(f, "{shown}{}", if rest.is_empty() { "" } else { "..." })
    }
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

pub fn strings(value: &Value) -> Vec<String> {
    items(value).iter().map(|it| text(it).to_owned()).collect()
}

/// Returns the value at a dotted path, or null.
pub fn lookup<'a>(value: &'a Value, path: &str) -> &'a Value {
    path.split('.').fold(value, |value, name| &value[name])
}

/// Returns the objects in a list field.
pub(crate) fn objects_mut<'a>(
    parent: &'a mut Object,
    name: &str,
) -> impl Iterator<Item = &'a mut Object> + use<'a> {
    let list = parent.get_mut(name).and_then(Value::as_array_mut);
    list.into_iter().flatten().filter_map(Value::as_object_mut)
}

/// Returns the object at a dotted path, and creates the missing ones on the way.
pub(crate) fn object_at<'a>(parent: &'a mut Object, path: &str) -> Option<&'a mut Object> {
    path.split('.').try_fold(parent, |parent, name| {
        let empty = || Value::Object(Object::new());
        parent.entry(name).or_insert_with(empty).as_object_mut()
    })
}

/// Returns a field of an object, or null.
pub(crate) fn field<'a>(object: &'a Object, name: &str) -> &'a Value {
    object.get(name).unwrap_or(&Value::Null)
}

pub(crate) fn set(object: &mut Object, name: &str, value: impl Into<Value>) {
    object.insert(name.to_owned(), value.into());
}

/// Sets a field unless it is present.
pub(crate) fn set_default(object: &mut Object, name: &str, value: impl Into<Value>) {
    if !object.contains_key(name) {
        set(object, name, value);
    }
}

/// Returns whether Go's `omitempty` would leave the value out.
pub fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(entries) => entries.is_empty(),
    }
}

/// Compares two objects without some of their fields.
pub(crate) fn same_except(a: &Value, b: &Value, ignored: &[&str]) -> bool {
    let counts = |(name, _): &(&String, &Value)| !ignored.contains(&name.as_str());
    entries(a).filter(counts).count() == entries(b).filter(counts).count()
        && entries(a).filter(counts).all(|(name, it)| b[name] == *it)
}

/// Converts a float, as an integer if it is one, the way that Go prints it.
pub(crate) fn number(float: f64) -> Value {
    if float.fract() == 0.0 && float.abs() < 9e15 {
        Value::from(float as i64)
    } else {
        Value::from(float)
    }
}
