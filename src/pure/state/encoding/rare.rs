//! Compact storage for values that almost always equal their default.

use std::fmt;
use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A type with a shared static instance of its default value.
pub trait SharedDefault: Default + PartialEq + 'static {
    const USUAL: &'static Self;
}

/// A value that occupies one word while it equals the default, and is boxed otherwise. It
/// dereferences to `T`.
#[derive(Clone)]
pub struct DefaultBox<T>(Option<Box<T>>);

impl<T: SharedDefault> DefaultBox<T> {
    pub fn into_inner(self) -> T {
        self.0.map_or_else(T::default, |value| *value)
    }
}

impl<T: SharedDefault> From<T> for DefaultBox<T> {
    fn from(value: T) -> Self {
        Self((value != *T::USUAL).then(|| Box::new(value)))
    }
}

impl<T> Default for DefaultBox<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: SharedDefault> Deref for DefaultBox<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::USUAL)
    }
}

impl<T: SharedDefault> DerefMut for DefaultBox<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}

impl<'a, T> IntoIterator for &'a DefaultBox<Vec<T>>
where
    Vec<T>: SharedDefault,
{
    type Item = &'a T;
    type IntoIter = std::slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T: SharedDefault> PartialEq for DefaultBox<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: SharedDefault + Eq> Eq for DefaultBox<T> {}

impl<T: SharedDefault + fmt::Debug> fmt::Debug for DefaultBox<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

impl<T: SharedDefault + Serialize> Serialize for DefaultBox<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(serializer)
    }
}

impl<'de, T: SharedDefault + Deserialize<'de>> Deserialize<'de> for DefaultBox<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::Timestamp;

    use super::*;
    use crate::objects::task::Gate;

    #[test]
    fn default_box_serializes_transparently() {
        let default_gate = DefaultBox::<Gate>::default();
        assert_eq!(*default_gate, Gate::default());
        let mut other = DefaultBox::from(Gate {
            not_before: Some(Timestamp(1)),
            ..Gate::default()
        });
        assert_ne!(default_gate, other);
        let json = serde_json::to_string(&other).unwrap();
        assert_eq!(json, serde_json::to_string(&*other).unwrap());
        assert_eq!(
            serde_json::from_str::<DefaultBox<Gate>>(&json).unwrap(),
            other
        );
        other.not_before = None;
        assert_eq!(default_gate, other, "it is the value that counts");
        assert_eq!(other.into_inner(), Gate::default());
    }
}
