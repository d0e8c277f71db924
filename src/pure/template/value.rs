//! Template values. They model Go's types as far as a template can observe the differences.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use crate::{Fault, FaultKind, printf};

/// A value in a template. Cloning is cheap, because strings and collections are reference-counted.
#[derive(Clone)]
pub enum Value {
    /// The result of looking up a key that a map does not have.
    Missing,
    /// A nil pointer.
    Nil,
    Bool(bool),
    Int(i128),
    Float(f64),
    Text(Rc<str>),
    List(Rc<[Self]>),
    Map(Rc<Map>),
    /// A Go struct. Unlike a map, it is true even when empty, and selecting an unknown field fails.
    Struct(Rc<[Field]>),
    /// A value with extra behaviour of its Go type: custom text or JSON, methods, or being a pointer.
    Typed(Rc<Typed>),
    /// A Go method. Selecting it like a field (`.Name`) calls it.
    Method(Rc<Method>),
}

pub(crate) type Method = dyn Fn(&[Value]) -> Result<Value, Fault>;

pub struct Map {
    pub entries: BTreeMap<String, Value>,
    /// The zero value of the element type, which `index` returns for a missing key.
    pub(crate) zero: Value,
    missing: MissingKey,
}

/// The result of `.key` on a map that lacks the key, like Go's `missingkey` option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MissingKey {
    NoValue,
    Zero,
    Error,
}

#[derive(Clone)]
pub struct Field {
    pub name: String,
    pub value: Value,
    /// The field's key in JSON output, or `None` if it is omitted there.
    pub json_key: Option<String>,
}

impl Field {
    pub fn new(name: &str, value: impl Into<Value>) -> Self {
        Self {
            name: name.to_owned(),
            value: value.into(),
            json_key: Some(name.to_owned()),
        }
    }

    /// Creates a field that templates can select, but that JSON output omits.
    pub fn hidden(name: &str, value: Value) -> Self {
        Self {
            json_key: None,
            ..Self::new(name, value)
        }
    }
}

pub struct Typed {
    plain: Value,
    /// The text form: the result of the type's `String` method, or the content of a `[]byte`.
    pub text: Option<String>,
    json: Option<Value>,
    /// Whether this is a non-nil pointer, which is true in a condition even if its target is zero.
    is_pointer: bool,
    methods: Vec<Field>,
}

impl Value {
    pub fn map(entries: BTreeMap<String, Self>, zero: Self, missing: MissingKey) -> Self {
        Self::Map(Rc::new(Map {
            entries,
            zero,
            missing,
        }))
    }

    pub fn method(method: impl Fn(&[Self]) -> Result<Self, Fault> + 'static) -> Self {
        Self::Method(Rc::new(method))
    }

    /// Creates a Go `[]byte`: a list of numbers that `%s` prints as text.
    pub fn bytes(bytes: &[u8]) -> Self {
        let list = Self::List(bytes.iter().map(|byte| Self::Int((*byte).into())).collect());
        let text = Some(String::from_utf8_lossy(bytes).into_owned());
        list.typed(|typed| Typed { text, ..typed })
    }

    /// Adds a `String` method that returns `text`, and other `methods`, as Go's `time.Duration` has.
    pub fn printed_as(self, text: String, mut methods: Vec<Field>) -> Self {
        methods.push(Field::new("String", text.as_str()));
        self.typed(|typed| Typed {
            text: Some(text),
            methods,
            ..typed
        })
    }

    /// Overrides the value's JSON form, for example with `null` for a nil slice.
    pub fn encoded_as(self, json: Self) -> Self {
        self.typed(|typed| Typed {
            json: Some(json),
            ..typed
        })
    }

    pub fn behind_pointer(self) -> Self {
        self.typed(|typed| Typed {
            is_pointer: true,
            ..typed
        })
    }

    fn typed(self, change: impl FnOnce(Typed) -> Typed) -> Self {
        let typed = match self {
            Self::Typed(typed) => Typed {
                plain: typed.plain.clone(),
                text: typed.text.clone(),
                json: typed.json.clone(),
                is_pointer: typed.is_pointer,
                methods: typed.methods.clone(),
            },
            plain => Typed {
                plain,
                text: None,
                json: None,
                is_pointer: false,
                methods: Vec::new(),
            },
        };
        Self::Typed(Rc::new(change(typed)))
    }

    pub fn plain(&self) -> &Self {
        match self {
            Self::Typed(typed) => &typed.plain,
            plain => plain,
        }
    }

    /// Returns the value as a string, or an argument error if it has another type.
    pub fn as_text(&self) -> Result<&str, Fault> {
        match self.plain() {
            Self::Text(text) => Ok(text),
            other => Err(other.is_not("string")),
        }
    }

    pub(crate) fn is_not(&self, wanted: &str) -> Fault {
        let got = self.type_name();
        FaultKind::Arguments.with(format!(
            "wrong type for value: expected {wanted}, got {got}"
        ))
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Self::Missing | Self::Nil => "<nil>",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Float(_) => "float64",
            Self::Text(_) => "string",
            Self::List(_) => "slice",
            Self::Map(_) => "map",
            Self::Struct(_) => "struct",
            Self::Typed(typed) => typed.plain.type_name(),
            Self::Method(_) => "func",
        }
    }

    pub(crate) fn is_true(&self) -> bool {
        match self {
            Self::Missing | Self::Nil => false,
            Self::Bool(truth) => *truth,
            Self::Int(number) => *number != 0,
            Self::Float(number) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::List(items) => !items.is_empty(),
            Self::Map(map) => !map.entries.is_empty(),
            Self::Struct(_) | Self::Method(_) => true,
            Self::Typed(typed) => typed.is_pointer || typed.plain.is_true(),
        }
    }

    pub fn field(&self, name: &str) -> Result<Self, Fault> {
        let find = |fields: &[Field]| {
            let found = fields.iter().find(|field| field.name == name);
            let known = fields.iter().map(|field| field.name.as_str());
            found
                .map(|field| field.value.clone())
                .ok_or_else(|| Fault::no_field(name, known))
        };
        match self {
            Self::Missing => Ok(Self::Missing),
            Self::Struct(fields) => find(fields),
            Self::Typed(typed) if !typed.methods.is_empty() => find(&typed.methods),
            Self::Typed(typed) => typed.plain.field(name),
            Self::Map(map) => match (map.entries.get(name), map.missing) {
                (Some(found), _) => Ok(found.clone()),
                (None, MissingKey::NoValue) => Ok(Self::Missing),
                (None, MissingKey::Zero) => Ok(map.zero.clone()),
                (None, MissingKey::Error) => {
                    Err(FaultKind::Unknown.with(format!("map has no entry for key {name:?}")))
                }
            },
            Self::Nil => Err(FaultKind::Unknown.with(format!(
                "nil pointer evaluating .{name}: the object before it is not set; test it with \"if\" or \"with\""
            ))),
            other => Err(FaultKind::Unknown.with(format!(
                "unknown field .{name} in a value of type {}",
                other.type_name()
            ))),
        }
    }

    /// Estimates the size of the printed value in bytes, for enforcing limits.
    pub fn size(&self) -> usize {
        1 + match self {
            Self::Text(text) => text.len(),
            Self::List(items) => items.iter().map(Self::size).sum(),
            Self::Map(map) => map
                .entries
                .iter()
                .map(|(key, it)| key.len() + it.size())
                .sum(),
            Self::Struct(fields) => fields.iter().map(|it| it.value.size()).sum(),
            Self::Typed(typed) => typed.plain.size(),
            _ => 0,
        }
    }

    pub fn to_json(&self) -> String {
        fn object<'a>(entries: impl Iterator<Item = (&'a String, &'a Value)>) -> String {
            let pair = |(key, value): (&String, &Value)| {
                format!(
                    "{}:{}",
                    Value::from(key.as_str()).to_json(),
                    value.to_json()
                )
            };
            format!("{{{}}}", entries.map(pair).collect::<Vec<_>>().join(","))
        }
        match self {
            Self::Missing | Self::Nil | Self::Method(_) => "null".to_owned(),
            Self::Bool(truth) => truth.to_string(),
            Self::Int(number) => number.to_string(),
            Self::Float(number) => number.to_string(),
            Self::Text(text) => serde_json::Value::from(&**text).to_string(),
            Self::List(items) => format!(
                "[{}]",
                items
                    .iter()
                    .map(Self::to_json)
                    .collect::<Vec<_>>()
                    .join(",")
            ),
            Self::Map(map) => object(map.entries.iter()),
            Self::Struct(fields) => object(
                fields
                    .iter()
                    .filter_map(|it| Some((it.json_key.as_ref()?, &it.value))),
            ),
            Self::Typed(typed) => typed.json.as_ref().unwrap_or(&typed.plain).to_json(),
        }
    }
}

/// Formats the value as `{{.}}` prints it.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => f.write_str("<no value>"),
            other => f.write_str(&printf::default_format(other)),
        }
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text.into())
    }
}

impl From<bool> for Value {
    fn from(truth: bool) -> Self {
        Self::Bool(truth)
    }
}

impl From<usize> for Value {
    fn from(number: usize) -> Self {
        Self::Int(number as i128)
    }
}

impl<const N: usize> From<[Field; N]> for Value {
    fn from(fields: [Field; N]) -> Self {
        Self::Struct(fields.into())
    }
}
