//! Measures a spec in its JSON form, to which the limits on size and depth refer.

use serde::Serialize;

/// The dimensions of a JSON document without whitespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct JsonSize {
    pub bytes: usize,
    /// The deepest nesting of objects and arrays. `{}` has depth 1.
    pub depth: usize,
    /// The number of entries in the longest object or array. An empty one counts as one entry.
    pub entries: usize,
}

impl JsonSize {
    /// Measures `value`. A value without a JSON form has size zero.
    pub fn of<T: Serialize>(value: &T) -> Self {
        Self::scan(&serde_json::to_vec(value).unwrap_or_default())
    }

    fn scan(json: &[u8]) -> Self {
        let mut size = Self {
            bytes: json.len(),
            ..Self::default()
        };
        // The number of entries so far in each enclosing object or array.
        let mut open: Vec<usize> = Vec::new();
        let mut bytes = json.iter();
        while let Some(byte) = bytes.next() {
            match byte {
                b'"' => skip_string(&mut bytes),
                b'{' | b'[' => {
                    open.push(1);
                    size.depth = size.depth.max(open.len());
                }
                b'}' | b']' => size.entries = size.entries.max(open.pop().unwrap_or(0)),
                b',' => {
                    if let Some(entries) = open.last_mut() {
                        *entries += 1;
                    }
                }
                _ => {}
            }
        }
        size
    }
}

/// Advances past the closing quote of a string.
fn skip_string(bytes: &mut std::slice::Iter<'_, u8>) {
    loop {
        match bytes.next() {
            None | Some(b'"') => return,
            Some(b'\\') => {
                bytes.next();
            }
            Some(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn punctuation_in_strings_is_not_structure() {
        let value = json!({"a": [1, 2, {"b": "[[[,,,\"{{{\\"}], "c": "]]],,,,"});
        let expected = JsonSize {
            bytes: value.to_string().len(),
            depth: 3,
            entries: 3,
        };
        assert_eq!(JsonSize::of(&value), expected);
    }
}
