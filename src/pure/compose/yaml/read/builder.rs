//! Builds values from parser events. Resolves anchors, aliases and `<<`, and enforces size limits.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use granit_parser::{Event, ScalarStyle, ScanError, Span, Tag};

use super::{MAX_BYTES, ReadError};
use crate::finding::Findings;
use crate::node::{Entry, Merging, Node, Place, Value};

/// Maximum number of values in a file, after expanding aliases.
const MAX_VALUES: usize = 200_000;
/// Maximum total size of a file's strings, after expanding aliases.
const MAX_TEXT_BYTES: usize = 4 * MAX_BYTES;
/// Maximum nesting depth, after expanding aliases. Later passes recurse for each level.
const MAX_DEPTH: usize = 100;

/// A list or map that is still being parsed.
struct OpenCollection {
    node: Node,
    anchor: usize,
    /// For a map: the key whose value comes next.
    key: Option<(String, Place)>,
    /// For a map: the line of each key so far.
    lines: BTreeMap<String, usize>,
    /// For a map: the values of `<<`.
    merged: Vec<Node>,
    /// The number of nesting levels below this value.
    height: usize,
}

struct Anchored {
    node: Node,
    height: usize,
    size: Size,
}

/// The size of a value, including its descendants.
#[derive(Clone, Copy, Default)]
struct Size {
    values: usize,
    text_bytes: usize,
}

pub(super) struct Builder<'a> {
    findings: &'a Findings,
    file: Arc<str>,
    open: Vec<OpenCollection>,
    anchors: BTreeMap<usize, Anchored>,
    size: Size,
    pub(super) documents: Vec<Node>,
}

impl<'a> Builder<'a> {
    pub(super) fn new(file: Arc<str>, findings: &'a Findings) -> Self {
        Self {
            findings,
            file,
            open: Vec::new(),
            anchors: BTreeMap::new(),
            size: Size::default(),
            documents: Vec::new(),
        }
    }

    fn place(&self, span: &Span) -> Place {
        Place {
            file: self.file.clone(),
            line: span.start.line().max(1),
        }
    }

    pub(super) fn take(&mut self, event: Event<'_>, span: &Span) -> Result<(), ReadError> {
        let place = self.place(span);
        match event {
            Event::Scalar {
                value,
                style,
                anchor_id,
                tag,
                ..
            } => {
                let suffix = tag.as_deref().map(Tag::suffix);
                let quoted = !matches!(style, ScalarStyle::Plain { .. })
                    || matches!(suffix, Some("str" | "binary"));
                let value = if !quoted && matches!(&*value, "" | "~" | "null" | "Null" | "NULL") {
                    Value::Null
                } else if suffix == Some("binary") {
                    let text = binary(&value, &place)?;
                    Value::Text { text, quoted }
                } else {
                    let text = value.into_owned();
                    Value::Text { text, quoted }
                };
                let mut node = Node::new(&place, value);
                node.merging = self.merging(tag.as_deref(), &place);
                self.count(&place, Size::of(&node))?;
                self.put(node, anchor_id, 0)?;
            }
            Event::SequenceStart { anchor_id, tag, .. } => {
                self.begin(
                    Node::new(&place, Value::List(Vec::new())),
                    anchor_id,
                    tag.as_deref(),
                )?;
            }
            Event::MappingStart { anchor_id, tag, .. } => {
                self.begin(
                    Node::new(&place, Value::Map(Vec::new())),
                    anchor_id,
                    tag.as_deref(),
                )?;
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.end()?,
            Event::Alias { anchor_id, .. } => self.expand_alias(&place, anchor_id)?,
            _ => {}
        }
        Ok(())
    }

    fn merging(&self, tag: Option<&Tag>, place: &Place) -> Merging {
        match tag.map(Tag::suffix) {
            Some("reset") => return Merging::Reset,
            Some("override") => return Merging::Override,
            None
            | Some(
                "str" | "int" | "float" | "bool" | "null" | "map" | "seq" | "binary" | "merge",
            ) => {}
            Some(other) => {
                let message = format!("the tag !{other} is ignored: expected !reset or !override");
                self.findings.warn(place, "", message);
            }
        }
        Merging::Usual
    }

    fn count(&mut self, place: &Place, size: Size) -> Result<(), ReadError> {
        self.size.grow(size);
        let (limit, what) = if self.size.values > MAX_VALUES {
            (MAX_VALUES, "values")
        } else if self.size.text_bytes > MAX_TEXT_BYTES {
            (MAX_TEXT_BYTES, "bytes of text")
        } else {
            return Ok(());
        };
        Err(ReadError {
            place: place.clone(),
            message: format!("the file has more than {limit} {what} after expanding aliases"),
        })
    }

    fn begin(&mut self, mut node: Node, anchor: usize, tag: Option<&Tag>) -> Result<(), ReadError> {
        self.count(&node.place.clone(), Size::of(&node))?;
        self.check_depth(&node.place, 0)?;
        node.merging = self.merging(tag, &node.place);
        self.open.push(OpenCollection {
            node,
            anchor,
            key: None,
            lines: BTreeMap::new(),
            merged: Vec::new(),
            height: 0,
        });
        Ok(())
    }

    /// Checks that a value of this height fits within the nesting limit.
    fn check_depth(&self, place: &Place, height: usize) -> Result<(), ReadError> {
        if self.open.len() + height < MAX_DEPTH {
            return Ok(());
        }
        Err(ReadError {
            place: place.clone(),
            message: format!("values are nested more than {MAX_DEPTH} levels deep"),
        })
    }

    fn end(&mut self) -> Result<(), ReadError> {
        let Some(mut open) = self.open.pop() else {
            return Ok(());
        };
        if let Value::Map(entries) = &mut open.node.value {
            for merged in open.merged {
                merge_keys(entries, &mut open.lines, merged)?;
            }
        }
        self.put(open.node, open.anchor, open.height + 1)
    }

    fn expand_alias(&mut self, place: &Place, anchor: usize) -> Result<(), ReadError> {
        let Some(anchored) = self.anchors.get(&anchor) else {
            return Err(ReadError {
                place: place.clone(),
                message: "the alias refers to an anchor that contains it".to_owned(),
            });
        };
        let height = anchored.height;
        let size = anchored.size;
        self.count(place, size)?;
        self.check_depth(place, height)?;
        let node = self.anchors.get(&anchor).map(|it| it.node.clone());
        node.map_or(Ok(()), |node| self.put(node, 0, height))
    }

    /// Adds a complete value to its parent.
    fn put(&mut self, node: Node, anchor: usize, height: usize) -> Result<(), ReadError> {
        if anchor != 0 {
            // A copy is kept for aliases, so a value counts once per enclosing anchor.
            let size = Size::of(&node);
            self.count(&node.place, size)?;
            let anchored = Anchored {
                node: node.clone(),
                height,
                size,
            };
            self.anchors.insert(anchor, anchored);
        }
        let Some(parent) = self.open.last_mut() else {
            self.documents.push(node);
            return Ok(());
        };
        parent.height = parent.height.max(height);
        match &mut parent.node.value {
            Value::List(items) => items.push(node),
            Value::Map(entries) => match parent.key.take() {
                None => parent.key = Some(key(node)?),
                Some((key, _)) if key == "<<" => parent.merged.push(node),
                Some((key, place)) => {
                    let mut node = node;
                    if !matches!(node.value, Value::Text { .. }) {
                        // A list or map has the location of its key, not of its first value.
                        node.place = place.clone();
                    }
                    if let Some(first) = parent.lines.insert(key.clone(), place.line) {
                        return Err(ReadError {
                            place,
                            message: format!(
                                "duplicate key {key:?}: first defined on line {first}"
                            ),
                        });
                    }
                    entries.push(Entry { key, place, node });
                }
            },
            Value::Null | Value::Text { .. } => {}
        }
        Ok(())
    }

    pub(super) fn scan_error(&self, error: &ScanError, text: &str) -> ReadError {
        let line = error.marker().line().max(1);
        let written = text.lines().nth(line - 1).unwrap_or_default();
        let mut message = error.info();
        if written.trim_start_matches(' ').starts_with('\t') {
            message.push_str("; the line is indented with a tab, but YAML requires spaces");
        }
        ReadError {
            place: Place {
                file: self.file.clone(),
                line,
            },
            message,
        }
    }
}

impl Size {
    fn of(node: &Node) -> Self {
        let mut total = Self {
            values: 1,
            text_bytes: node.as_text().map_or(0, str::len),
        };
        match &node.value {
            Value::Null | Value::Text { .. } => {}
            Value::List(items) => {
                for item in items {
                    total.grow(Self::of(item));
                }
            }
            Value::Map(entries) => {
                for entry in entries {
                    total.grow(Self::of(&entry.node));
                    total.text_bytes += entry.key.len();
                }
            }
        }
        total
    }

    const fn grow(&mut self, other: Self) {
        self.values += other.values;
        self.text_bytes += other.text_bytes;
    }
}

fn binary(encoded: &str, place: &Place) -> Result<String, ReadError> {
    let bytes = STANDARD.decode(encoded.split_whitespace().collect::<String>());
    let text = bytes.ok().and_then(|bytes| String::from_utf8(bytes).ok());
    text.ok_or_else(|| ReadError {
        place: place.clone(),
        message: "!!binary must be base64-encoded UTF-8 text; put other data in a file".to_owned(),
    })
}

fn key(node: Node) -> Result<(String, Place), ReadError> {
    match node.value {
        Value::Text { text, .. } => Ok((text, node.place)),
        _ => Err(ReadError {
            message: format!("a key must be a string, got {}", node.kind()),
            place: node.place,
        }),
    }
}

/// Applies `<<`: adds the keys of one or more maps, unless they are already present.
fn merge_keys(
    entries: &mut Vec<Entry>,
    lines: &mut BTreeMap<String, usize>,
    merged: Node,
) -> Result<(), ReadError> {
    match merged.value {
        Value::Map(others) => {
            for other in others {
                if lines.insert(other.key.clone(), other.place.line).is_none() {
                    entries.push(other);
                }
            }
            Ok(())
        }
        Value::List(maps) => {
            for map in maps {
                if matches!(map.value, Value::List(_)) {
                    return merge_keys(entries, lines, Node::new(&map.place, Value::Null));
                }
                merge_keys(entries, lines, map)?;
            }
            Ok(())
        }
        _ => Err(ReadError {
            message: "\"<<\" takes a map, or a list of maps, such as <<: *defaults".to_owned(),
            place: merged.place,
        }),
    }
}
