//! What is written to disks and said to other nodes, held against what each release wrote and understands:
//! `tests/golden` tells how. What a crate or module keeps to itself is held in its own tests.

mod later;
mod messages;
mod networking;
mod operations;
mod retries;
mod samples;
mod states;
mod volumes;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs;
use std::path::Path;

use golden::Group;
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarmr::state::codec;

/// Holds a value whose bytes the state's codec makes.
fn hold<T: Serialize + DeserializeOwned>(group: &mut Group, name: &str, value: &T) {
    let again = |bytes: &[u8]| -> anyhow::Result<Vec<u8>> {
        let value: T = codec::decode(bytes)?;
        Ok(codec::encode(&value)?)
    };
    group.hold(name, codec::encode(value).unwrap(), again);
}

/// The same of an enum, of which no variant may be missing.
fn hold_all<T: Serialize + DeserializeOwned + Debug>(
    group: &mut Group,
    (code, name): (&str, &str),
    values: &[T],
) {
    for (number, value) in values.iter().enumerate() {
        let sample = format!("{name}-{number:02}-{}", variant(value));
        hold(group, &sample, value);
    }
    none_is_missing((code, name), values);
}

fn none_is_missing<T: Debug>((code, name): (&str, &str), values: &[T]) {
    let there: BTreeSet<String> = values.iter().map(variant).collect();
    assert_eq!(
        there,
        variants(code, name),
        "each needs a sample, at the end"
    );
}

fn variant(value: &impl Debug) -> String {
    first_word(&format!("{value:?}"))
}

/// The variants of an enum, as its code lists them.
fn variants(code: &str, name: &str) -> BTreeSet<String> {
    let code = Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(code);
    let code = fs::read_to_string(code).unwrap();
    let begin = format!("pub enum {name} {{");
    let body = code.lines().skip_while(|line| *line != begin).skip(1);
    body.take_while(|line| *line != "}")
        .filter_map(|line| line.strip_prefix("    "))
        .filter(|line| line.starts_with(|first: char| first.is_ascii_uppercase()))
        .map(first_word)
        .collect()
}

fn first_word(text: &str) -> String {
    let word = text.split(|it: char| !it.is_ascii_alphanumeric()).next();
    word.unwrap_or_default().to_owned()
}
