//! An nftables table as plain data, and the `nft` scripts that install it. Pure.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::family::Family;

/// The name of swarmr's table in each address family.
pub(super) const TABLE: &str = "swarmr";

/// The whole table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Ruleset {
    pub(super) family: Family,
    pub(super) collections: BTreeMap<String, Collection>,
    pub(super) chains: BTreeMap<String, Chain>,
}

/// The way to turn one table into another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Change {
    None,
    Script(String),
    /// The table must be replaced as a whole.
    Rebuild,
}

impl Change {
    /// Returns the script, which may be empty, unless the table must be replaced.
    pub(super) fn into_script(self) -> Option<String> {
        match self {
            Self::None => Some(String::new()),
            Self::Script(script) => Some(script),
            Self::Rebuild => None,
        }
    }
}

/// A set, or a map where elements have values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Collection {
    /// The declaration, such as `type ipv4_addr`, or `type mark : ipv4_addr` for a map.
    pub(super) kind: String,
    /// The elements, each with its value if this is a map.
    pub(super) elements: BTreeMap<String, Option<String>>,
}

/// A chain of rules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Chain {
    /// For a base chain, the declaration that follows `type`.
    pub(super) hook: Option<String>,
    pub(super) rules: Vec<String>,
}

impl Collection {
    /// An empty set or map of `kind`.
    pub(super) fn new(kind: &str) -> Self {
        Self {
            kind: kind.to_owned(),
            elements: BTreeMap::new(),
        }
    }

    /// Adds an element without a value.
    pub(super) fn insert(&mut self, element: impl ToString) {
        self.elements.insert(element.to_string(), None);
    }

    /// Adds an element with its value.
    pub(super) fn map(&mut self, element: impl ToString, value: impl ToString) {
        let value = Some(value.to_string());
        self.elements.insert(element.to_string(), value);
    }

    fn keyword(&self) -> &'static str {
        if self.kind.contains(" : ") {
            "map"
        } else {
            "set"
        }
    }
}

impl Chain {
    /// Creates a regular chain, which other chains jump to.
    pub(super) fn plain(rules: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            hook: None,
            rules: rules.into_iter().map(Into::into).collect(),
        }
    }

    /// Creates a base chain at `hook`.
    pub(super) fn hooked(hook: &str, rules: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            hook: Some(hook.to_owned()),
            rules: rules.into_iter().map(Into::into).collect(),
        }
    }
}

impl Ruleset {
    pub(super) fn add_chains<const N: usize>(&mut self, chains: [(&str, Chain); N]) {
        let named = chains.map(|(name, chain)| (name.to_owned(), chain));
        self.chains.extend(named);
    }

    /// Returns a script that replaces any existing swarmr table in one transaction.
    pub(super) fn replacement(&self) -> String {
        self.replacement_of(&table(self.family))
    }

    /// Like [`replacement`](Self::replacement), for the table with this family and name.
    pub(super) fn replacement_of(&self, table: &str) -> String {
        // Declare chains before the elements that refer to them, and sets before the rules that use
        // them.
        let mut script = removal_of(table) + &self.declarations(table);
        for (name, chain) in &self.chains {
            add_rules(&mut script, table, name, &chain.rules);
        }
        for (name, collection) in &self.collections {
            change_elements(&mut script, table, "add", name, &collection.elements);
        }
        script
    }

    /// Returns a script that creates the table, and its sets and chains if they are missing. It
    /// wakes a dormant table, and fails if a chain exists with another hook.
    pub(super) fn declarations(&self, table: &str) -> String {
        let mut script = format!("add table {table}\n");
        self.declare_new(table, &Self::default(), &mut script);
        script
    }

    /// Returns the change that turns `old` into this table. A modified chain is flushed and
    /// refilled in one transaction, so packets never see part of its rules.
    pub(super) fn change_from(&self, old: &Self) -> Change {
        self.change_in(&table(self.family), old)
    }

    /// Like [`change_from`](Self::change_from), for the table with this family and name.
    pub(super) fn change_in(&self, table: &str, old: &Self) -> Change {
        if self == old {
            return Change::None;
        }
        if self.needs_rebuild(old) {
            return Change::Rebuild;
        }
        let mut script = String::new();
        self.declare_new(table, old, &mut script);
        for (name, chain) in &self.chains {
            let before = old.chains.get(name);
            if before == Some(chain) {
                continue;
            }
            if before.is_some() {
                let _ = writeln!(script, "flush chain {table} {name}");
            }
            add_rules(&mut script, table, name, &chain.rules);
        }
        let empty = Collection::default();
        for (name, collection) in &self.collections {
            let before = old.collections.get(name).unwrap_or(&empty);
            let gone = without(&before.elements, &collection.elements);
            let added = without(&collection.elements, &before.elements);
            change_elements(&mut script, table, "delete", name, &gone);
            change_elements(&mut script, table, "add", name, &added);
        }
        self.remove_old(table, old, &mut script);
        Change::Script(script)
    }

    /// Returns whether the tables differ in a way that cannot be changed in place.
    fn needs_rebuild(&self, old: &Self) -> bool {
        let chains = self.chains.iter().any(|(name, chain)| {
            let before = old.chains.get(name);
            before.is_some_and(|before| before.hook != chain.hook)
        });
        let collections = self.collections.iter().any(|(name, collection)| {
            let before = old.collections.get(name);
            before.is_some_and(|before| before.kind != collection.kind)
        });
        chains || collections
    }

    fn declare_new(&self, table: &str, old: &Self, script: &mut String) {
        for (name, collection) in &self.collections {
            if !old.collections.contains_key(name) {
                declare_collection(script, table, name, collection);
            }
        }
        for (name, chain) in &self.chains {
            if !old.chains.contains_key(name) {
                declare_chain(script, table, name, chain);
            }
        }
    }

    fn remove_old(&self, table: &str, old: &Self, script: &mut String) {
        let chains = old.chains.keys();
        let chains: Vec<_> = chains
            .filter(|name| !self.chains.contains_key(*name))
            .collect();
        // Flush them all first, because they may refer to each other.
        for name in &chains {
            let _ = writeln!(script, "flush chain {table} {name}");
        }
        for name in &chains {
            let _ = writeln!(script, "delete chain {table} {name}");
        }
        for (name, collection) in &old.collections {
            if !self.collections.contains_key(name) {
                let keyword = collection.keyword();
                let _ = writeln!(script, "delete {keyword} {table} {name}");
            }
        }
    }
}

/// Returns a script that removes swarmr's table, whether or not it exists.
pub(super) fn removal(family: Family) -> String {
    removal_of(&table(family))
}

/// Returns a script that removes the table with this family and name, whether or not it exists.
pub(super) fn removal_of(table: &str) -> String {
    format!("add table {table}\ndelete table {table}\n")
}

/// Returns the family and name that identify swarmr's table in `nft` commands.
pub(super) fn table(family: Family) -> String {
    format!("{} {TABLE}", family.nft_keyword())
}

pub(super) fn without(
    elements: &BTreeMap<String, Option<String>>,
    others: &BTreeMap<String, Option<String>>,
) -> BTreeMap<String, Option<String>> {
    let differing = elements
        .iter()
        .filter(|(element, value)| others.get(*element) != Some(value));
    differing
        .map(|(element, value)| (element.clone(), value.clone()))
        .collect()
}

fn declare_collection(script: &mut String, table: &str, name: &str, collection: &Collection) {
    let keyword = collection.keyword();
    let kind = &collection.kind;
    let _ = writeln!(script, "add {keyword} {table} {name} {{ {kind}; }}");
}

fn declare_chain(script: &mut String, table: &str, name: &str, chain: &Chain) {
    let hook = match &chain.hook {
        Some(hook) => format!(" {{ type {hook}; policy accept; }}"),
        None => String::new(),
    };
    let _ = writeln!(script, "add chain {table} {name}{hook}");
}

fn add_rules(script: &mut String, table: &str, chain: &str, rules: &[String]) {
    for rule in rules {
        let _ = writeln!(script, "add rule {table} {chain} {rule}");
    }
}

fn change_elements(
    script: &mut String,
    table: &str,
    verb: &str,
    name: &str,
    elements: &BTreeMap<String, Option<String>>,
) {
    if elements.is_empty() {
        return;
    }
    let listed: Vec<String> = elements
        .iter()
        .map(|(element, value)| match value {
            Some(value) if verb == "add" => format!("{element} : {value}"),
            _ => element.clone(),
        })
        .collect();
    let listed = listed.join(", ");
    let _ = writeln!(script, "{verb} element {table} {name} {{ {listed} }}");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn small() -> Ruleset {
        let mut ruleset = Ruleset::default();
        let mut vips = Collection::new("type ipv4_addr : verdict");
        vips.map("10.0.1.100", "goto vip_a");
        ruleset.collections.insert("vips".to_owned(), vips);
        let go = "ip daddr vmap @vips".to_owned();
        let base = Chain::hooked("nat hook prerouting priority -101", [go]);
        ruleset.chains.insert("prerouting".to_owned(), base);
        let pick = Chain::plain(["dnat to 10.0.1.11".to_owned()]);
        ruleset.chains.insert("vip_a".to_owned(), pick);
        ruleset
    }

    #[test]
    fn a_replacement_removes_and_builds_in_one_script() {
        assert_eq!(
            small().replacement(),
            "add table ip swarmr\n\
             delete table ip swarmr\n\
             add table ip swarmr\n\
             add map ip swarmr vips { type ipv4_addr : verdict; }\n\
             add chain ip swarmr prerouting { type nat hook prerouting priority -101; policy accept; }\n\
             add chain ip swarmr vip_a\n\
             add rule ip swarmr prerouting ip daddr vmap @vips\n\
             add rule ip swarmr vip_a dnat to 10.0.1.11\n\
             add element ip swarmr vips { 10.0.1.100 : goto vip_a }\n"
        );
    }

    #[test]
    fn equal_rulesets_need_no_change() {
        assert_eq!(small().change_from(&small()), Change::None);
    }

    #[test]
    fn a_changed_chain_is_replaced_alone() {
        let mut new = small();
        new.chains.get_mut("vip_a").unwrap().rules = vec!["dnat to 10.0.1.12".to_owned()];
        assert_eq!(
            new.change_from(&small()),
            Change::Script(
                "flush chain ip swarmr vip_a\nadd rule ip swarmr vip_a dnat to 10.0.1.12\n"
                    .to_owned()
            )
        );
    }

    #[test]
    fn chain_is_deleted_after_its_referring_element() {
        let mut new = small();
        new.chains.remove("vip_a");
        new.collections.get_mut("vips").unwrap().elements.clear();
        assert_eq!(
            new.change_from(&small()),
            Change::Script(
                "delete element ip swarmr vips { 10.0.1.100 }\n\
             flush chain ip swarmr vip_a\n\
             delete chain ip swarmr vip_a\n"
                    .to_owned()
            )
        );
    }

    #[test]
    fn chain_is_created_before_its_referring_element() {
        let mut old = small();
        old.chains.remove("vip_a");
        old.collections.get_mut("vips").unwrap().elements.clear();
        assert_eq!(
            small().change_from(&old),
            Change::Script(
                "add chain ip swarmr vip_a\n\
             add rule ip swarmr vip_a dnat to 10.0.1.11\n\
             add element ip swarmr vips { 10.0.1.100 : goto vip_a }\n"
                    .to_owned()
            )
        );
    }

    #[test]
    fn another_hook_needs_a_replacement() {
        let mut new = small();
        let base = new.chains.get_mut("prerouting").unwrap();
        base.hook = Some("nat hook prerouting priority -102".to_owned());
        assert_eq!(new.change_from(&small()), Change::Rebuild);
    }
}
