//! Checks stored and transmitted formats against what each release wrote and understands;
//! `tests/golden` explains how. Formats that are private to a crate or module are checked in its
//! own tests.

mod conditions;
mod drills;
mod entry_point;
mod isolation;
mod jobs;
mod kubernetes;
mod later;
mod messages;
mod networking;
mod oidc;
mod one_off;
mod operations;
mod orphans;
mod pod_settings;
mod protection;
mod releases;
mod retries;
mod routing;
mod samples;
mod stack_snapshots;
mod states;
mod volume_operations;
mod volumes;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs;
use std::path::Path;

use golden::Group;
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarmr_state::encoding::codec;

/// Checks a value that is encoded with the state's codec.
fn check_sample<T: Serialize + DeserializeOwned>(group: &mut Group, name: &str, value: &T) {
    let reencode = |bytes: &[u8]| -> anyhow::Result<Vec<u8>> {
        let value: T = codec::decode(bytes)?;
        Ok(codec::encode(&value)?)
    };
    group.check_sample(name, codec::encode(value).unwrap(), reencode);
}

/// Checks the values of an enum, and that every variant has a sample.
fn check_all_variants<T: Serialize + DeserializeOwned + Debug>(
    group: &mut Group,
    (code, name): (&str, &str),
    values: &[T],
) {
    check_all_variants_as(group, name, (code, name), values);
}

/// Like [`check_all_variants`], for an enum whose samples were released under the name `prefix`.
fn check_all_variants_as<T: Serialize + DeserializeOwned + Debug>(
    group: &mut Group,
    prefix: &str,
    (code, name): (&str, &str),
    values: &[T],
) {
    for (number, value) in values.iter().enumerate() {
        let sample = format!("{prefix}-{number:02}-{}", variant(value));
        check_sample(group, &sample, value);
    }
    assert_all_variants_sampled((code, name), values);
}

fn assert_all_variants_sampled<T: Debug>((code, name): (&str, &str), values: &[T]) {
    let sampled: BTreeSet<String> = values.iter().map(variant).collect();
    assert_eq!(
        sampled,
        variants(code, name),
        "each needs a sample, at the end"
    );
}

fn variant(value: &impl Debug) -> String {
    first_word(&format!("{value:?}"))
}

/// Returns an enum's variants by parsing its source.
fn variants(code: &str, name: &str) -> BTreeSet<String> {
    let code = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("src/pure")
        .join(code);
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
