//! The reader of `table.txt`, whose format `scripts/kubernetes-schema.py` describes.

use std::sync::LazyLock;

use super::{Alternative, Field, ListType, Node, Presence, Struct, Type};

pub(super) static TABLE: LazyLock<Table> =
    LazyLock::new(|| Table::parse(include_str!("table.txt")));

pub(super) struct Table {
    /// Sorted by name.
    pub structs: Vec<Struct>,
    /// For each struct, a node that refers to it.
    pub roots: Vec<Node>,
    /// Kind, group and version with the index of the struct, sorted.
    kinds: Vec<([&'static str; 3], usize)>,
}

impl Table {
    fn parse(text: &'static str) -> Self {
        let lines = || text.lines().filter(|line| !line.starts_with('#'));
        let mut table = Self {
            structs: Vec::new(),
            roots: Vec::new(),
            kinds: Vec::new(),
        };
        for header in lines().filter(|line| !line.starts_with(' ')) {
            table.add_struct(header);
        }
        table.kinds.sort_unstable();
        let mut headers = 0;
        for line in lines() {
            if !line.starts_with(' ') {
                headers += 1;
            } else if let Some(field) = table.field(line) {
                table.structs[headers - 1].fields.push(field);
            }
        }
        for definition in &mut table.structs {
            definition.fields.shrink_to_fit();
        }
        table
    }

    fn add_struct(&mut self, header: &'static str) {
        let mut words = header.split(' ');
        let index = self.structs.len();
        let mut definition = Struct {
            name: words.next().unwrap_or_default(),
            ..Struct::default()
        };
        for word in words {
            if let Some(api_version) = word.strip_prefix("kind=") {
                let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
                let key = [definition.short_name(), group, version];
                self.kinds.push((key, index));
            }
            definition.is_atomic |= word == "atomic";
        }
        self.structs.push(definition);
        self.roots.push(Node::new(Type::Named(index)));
    }

    pub(super) fn index(&self, name: &str) -> Option<usize> {
        self.structs.binary_search_by(|it| it.name.cmp(name)).ok()
    }

    pub(super) fn kind_index(&self, group: &str, version: &str, kind: &str) -> Option<usize> {
        let key = [kind, group, version];
        let position = self.kinds.binary_search_by(|(it, _)| it[..].cmp(&key[..]));
        Some(self.kinds[position.ok()?].1)
    }

    fn field(&self, line: &'static str) -> Option<Field> {
        let mut words = line.split_whitespace();
        let name = words.next()?;
        let numbers = words.next()?;
        let (embedded_in, number) = numbers.split_once('.').unwrap_or(("0", numbers));
        let mut field = Field {
            name: name.into(),
            number: number.parse().ok()?,
            embedded_in: embedded_in.parse().ok()?,
            presence: Presence::OmitEmpty,
            is_required: false,
            node: self.node(words.next()?)?,
        };
        let node = &mut field.node;
        for word in words {
            match word.split_once('=').unwrap_or((word, "")) {
                ("optional", _) => field.presence = Presence::Optional,
                ("always", _) => field.presence = Presence::Always,
                ("required", _) => field.is_required = true,
                ("atomic", _) => node.is_atomic = Some(true),
                ("granular", _) => node.is_atomic = Some(false),
                ("set", _) => node.list_type = ListType::Set,
                ("keys", keys) => {
                    node.list_type = ListType::Keyed(keys.split(',').map(str::to_owned).collect());
                }
                ("merge", _) => node.merges = true,
                ("merge-key", key) => node.merge_key = Some(key),
                ("retain-keys", _) => node.retains_keys = true,
                ("enum", choices) => node.choices = Some(choices),
                ("default", json) => node.default = Some(serde_json::from_str(json).ok()?),
                _ => return None,
            }
        }
        Some(field)
    }

    fn node(&self, name: &str) -> Option<Node> {
        Some(Node::new(match name {
            "string" => Type::String,
            "bytes" => Type::Bytes,
            "bool" => Type::Bool,
            "int32" => Type::Int32,
            "int64" => Type::Int64,
            "double" => Type::Double,
            "quantity" => Type::Quantity,
            "int-or-string" => Type::IntOrString,
            "time" => Type::Time,
            "micro-time" => Type::MicroTime,
            "any" => Type::Any,
            "schema-or-schemas" => Type::SchemaOr(Alternative::Schemas),
            "schema-or-bool" => Type::SchemaOr(Alternative::Bool),
            "schema-or-strings" => Type::SchemaOr(Alternative::Strings),
            _ => match name.split_at_checked(2)? {
                ("[]", items) => Type::List(Box::new(self.node(items)?)),
                ("{}", values) => Type::Map(Box::new(self.node(values)?)),
                _ => Type::Named(self.index(name)?),
            },
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_is_read_and_the_names_are_sorted() {
        let lines = include_str!("table.txt").lines();
        let fields = TABLE.structs.iter().map(|it| it.fields.len());
        assert_eq!(
            fields.sum::<usize>(),
            lines.filter(|it| it.starts_with(' ')).count()
        );
        assert!(TABLE.structs.is_sorted_by_key(|it| it.name));
        for definition in &TABLE.structs {
            assert!(definition.fields.is_sorted_by(|a, b| a.name < b.name));
        }
    }
}
