//! Parses the `nft` listing of swarmr's table and compares it with the desired state. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::element::Element;
use super::{Address, Chain, Collection, Ruleset};

/// A parsed listing.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Listing {
    /// All chains as they were printed.
    pub(super) chains: String,
    /// The name and the printed rules of each chain.
    chain_rules: Vec<(String, Vec<String>)>,
    blocks: usize,
    rules: usize,
    /// The keys and values of each set or map, without comments.
    elements: BTreeMap<String, BTreeSet<String>>,
}

impl Listing {
    pub(super) fn read(text: &str) -> Self {
        let mut listing = Self::default();
        let mut chain = false;
        let mut set = None;
        let mut elements = String::new();
        for line in text.lines() {
            let trimmed = line.trim();
            let named = |kind: &str| trimmed.strip_prefix(kind)?.strip_suffix(" {");
            if let Some(name) = named("set ").or_else(|| named("map ")) {
                listing.blocks += 1;
                set = Some(name.to_owned());
            } else if let Some(name) = named("chain ") {
                listing.chain_rules.push((name.to_owned(), Vec::new()));
                listing.blocks += 1;
                chain = true;
            } else if trimmed == "}" {
                if let Some(name) = set.take() {
                    listing.elements.insert(name, split(&elements));
                    elements.clear();
                }
                chain = false;
            } else if chain && !trimmed.starts_with("type ") {
                listing.rules += 1;
                if let Some((_, rules)) = listing.chain_rules.last_mut() {
                    rules.push(trimmed.to_owned());
                }
            } else if set.is_some() && (!elements.is_empty() || trimmed.starts_with("elements = {"))
            {
                elements.push_str(trimmed);
                elements.push(' ');
            }
            if chain {
                listing.chains.push_str(line);
                listing.chains.push('\n');
            }
        }
        listing
    }

    /// Returns the listed table as the starting point of a change to `desired`. Declarations are
    /// taken from `desired`. A chain that `nft` prints differently from its source is refilled.
    pub(super) fn as_ruleset(&self, desired: &Ruleset) -> Ruleset {
        let chains = self.chain_rules.iter().map(|(name, rules)| {
            let hook = desired.chains.get(name).and_then(|it| it.hook.clone());
            let rules = rules.clone();
            (name.clone(), Chain { hook, rules })
        });
        let collections = self.elements.iter().map(|(name, elements)| {
            let kind = desired.collections.get(name).map_or("", |it| &it.kind);
            let mut collection = Collection::new(kind);
            for element in elements {
                match element.split_once(" : ") {
                    Some((key, value)) => collection.map(key, value),
                    None => collection.insert(element),
                }
            }
            (name.clone(), collection)
        });
        Ruleset {
            family: desired.family,
            collections: collections.collect(),
            chains: chains.collect(),
        }
    }

    /// Describes the repairs needed if the number of chains, sets or rules differs from `frame`, or
    /// the elements differ from `elements`.
    pub(super) fn differences<A: Address>(
        &self,
        frame: &Ruleset,
        elements: &[Element<A>],
    ) -> Vec<String> {
        let rules: usize = frame.chains.values().map(|chain| chain.rules.len()).sum();
        let blocks = frame.chains.len() + frame.collections.len();
        let mut expected: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for element in elements {
            let mut text = element.key();
            if let Some(value) = element.value() {
                text.push_str(" : ");
                text.push_str(&value);
            }
            let set = element.set().to_string();
            expected.entry(set).or_default().insert(text);
        }
        let mut found = Vec::new();
        for (kind, observed, desired) in [
            ("chains, sets and maps", self.blocks, blocks),
            ("rules", self.rules, rules),
        ] {
            if observed != desired {
                found.push(format!(
                    "restore the {kind}: found {observed}, expected {desired}"
                ));
            }
        }
        let none = BTreeSet::new();
        for (name, collection) in &frame.collections {
            let observed = self.elements.get(name).unwrap_or(&none);
            let desired = expected.get(name).unwrap_or(&none);
            let (missing_count, unexpected) = match collection.elements.len() {
                0 => (
                    desired.difference(observed).count(),
                    observed.difference(desired).count(),
                ),
                count => (
                    count.saturating_sub(observed.len()),
                    observed.len().saturating_sub(count),
                ),
            };
            if (missing_count, unexpected) != (0, 0) {
                found.push(format!(
                    "restore {name}: {missing_count} elements are missing, {unexpected} are unexpected"
                ));
            }
        }
        found
    }
}

/// Splits `elements = { 10.0.0.9 comment "web", 10.0.0.8 : 10.0.0.1 }` into its elements.
fn split(elements: &str) -> BTreeSet<String> {
    let inner = elements.trim().trim_start_matches("elements = {");
    let inner = inner.trim_end_matches('}');
    let each = inner.split(',').map(|element| {
        let (key, rest) = element.split_once(" comment \"").unwrap_or((element, ""));
        let value = rest.split_once('"').map_or("", |(_, value)| value);
        format!("{}{value}", key.trim()).trim().to_owned()
    });
    each.filter(|element| !element.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::super::{Chain, Collection};
    use super::*;

    const PRINTED: &str = "table ip swarmr {\n\
        \tset vip_addresses {\n\t\ttype ipv4_addr\n\
        \t\telements = { 10.0.1.100 comment \"web\",\n\t\t\t     10.0.1.101 }\n\t}\n\n\
        \tchain a {\n\t\taccept\n\t\tdrop\n\t}\n}\n";

    fn frame() -> Ruleset {
        let mut frame = Ruleset::default();
        let rules = ["accept".to_owned(), "drop".to_owned()];
        frame.chains.insert("a".to_owned(), Chain::plain(rules));
        let set = Collection::new("type ipv4_addr");
        frame.collections.insert("vip_addresses".to_owned(), set);
        frame
    }

    fn elements(last_octets: &[u8]) -> Vec<Element<Ipv4Addr>> {
        let address = |last: &u8| Element::VipAddress(Ipv4Addr::new(10, 0, 1, *last));
        last_octets.iter().map(address).collect()
    }

    #[test]
    fn missing_rule_or_element_is_a_difference() {
        let listing = Listing::read(PRINTED);
        let differences =
            |last_octets: &[u8]| listing.differences(&frame(), &elements(last_octets));
        assert_eq!(differences(&[100, 101]), [""; 0]);
        let missing = |set: &str, missing_count: u8, unexpected: u8| {
            format!(
                "restore {set}: {missing_count} elements are missing, {unexpected} are unexpected"
            )
        };
        let set = elements(&[100])[0].set().to_string();
        assert_eq!(differences(&[100]), [missing(&set, 0, 1)]);
        assert_eq!(differences(&[100, 102]), [missing(&set, 1, 1)]);
        let shorter = Listing::read(&PRINTED.replace("\t\tdrop\n", ""));
        let found = shorter.differences(&frame(), &elements(&[100, 101]));
        assert!(found[0].starts_with("restore the rules: "), "{found:?}");
        assert_ne!(shorter.chains, listing.chains);
        let empty = Listing::read("table ip swarmr {\n}\n");
        assert!(!empty.differences(&frame(), &elements(&[])).is_empty());
    }

    #[test]
    fn element_value_follows_its_comment() {
        assert_eq!(
            split("elements = { 6 . 80 . 0 comment \"x\" : 10.0.0.1 . 80 } "),
            BTreeSet::from(["6 . 80 . 0 : 10.0.0.1 . 80".to_owned()])
        );
    }
}
