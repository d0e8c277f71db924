//! Golden samples of every stored or transmitted format, for each release.
//!
//! `formats/next` holds what this tree writes. The other directories belong to releases (`releases`
//! names their commits) and never change. A [`Group`] is one file in each directory, with one
//! sample per line: its name and its bytes in hexadecimal. Two things are checked:
//!
//! - What a release wrote must mean the same when this tree reads it.
//! - What this tree writes for the same sample must be readable by that release without loss.
//!   Anything new needs its own sample, and a level (`src/pure/state/objects/level.rs`) or version that keeps it
//!   from older nodes.
//!
//! `SWARMR_BLESS=1 cargo test release` regenerates `next`.

mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use test_support::golden_file;
use tree::Tree;

const NEXT: &str = "next";

/// The rule that decides whether an older release understands an encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// The bytes must be identical.
    Exact,
    /// A version byte and MessagePack with named fields. Additional fields are allowed if they are
    /// empty or zero.
    Named,
    /// Like `Named`, in JSON.
    Json,
}

/// Samples of one kind.
#[derive(Debug)]
pub struct Group {
    name: &'static str,
    form: Form,
    releases: BTreeMap<String, Samples>,
    written: Samples,
    problems: Vec<String>,
}

type Samples = BTreeMap<String, Vec<u8>>;

impl Group {
    /// Loads each release's samples of the group.
    #[must_use]
    pub fn open(name: &'static str, form: Form) -> Self {
        let folders = fs::read_dir(formats()).into_iter().flatten().flatten();
        let read = |folder: fs::DirEntry| {
            let text = fs::read_to_string(folder.path().join(name)).ok()?;
            let release = folder.file_name().into_string().ok()?;
            Some((release, samples(&text)))
        };
        Self {
            name,
            form,
            releases: folders.filter_map(read).collect(),
            written: Samples::new(),
            problems: Vec::new(),
        }
    }

    /// Checks this tree's encoding of a sample against the releases'. `reencode` decodes and
    /// re-encodes bytes.
    pub fn check_sample<E: std::fmt::Display>(
        &mut self,
        sample: &str,
        written: Vec<u8>,
        reencode: impl Fn(&[u8]) -> Result<Vec<u8>, E>,
    ) {
        for (release, samples) in &self.releases {
            let Some(known) = samples.get(sample) else {
                continue;
            };
            let problem = match reencode(known) {
                Err(error) => Some(format!("cannot be read any more: {error}")),
                Ok(read) if read != written => Some("now decodes to a different value".to_owned()),
                Ok(_) => self.form.loss(known, &written),
            };
            let location = format!("{}/{sample} of {release}", self.name);
            self.problems
                .extend(problem.map(|it| format!("{location}: {it}")));
        }
        let previous = self.written.insert(sample.to_owned(), written);
        assert!(previous.is_none(), "{sample} is duplicated");
    }

    /// Fails the test if anything differs. With `SWARMR_BLESS`, writes `next`.
    ///
    /// # Panics
    ///
    /// Panics with a list of all mismatches.
    pub fn finish(mut self) {
        let next = self.releases.remove(NEXT);
        if golden_file::is_blessing() {
            self.problems
                .retain(|it| !it.contains(&format!(" of {NEXT}: ")));
            let path = formats().join(NEXT).join(self.name);
            let lines = self
                .written
                .iter()
                .map(|(name, bytes)| format!("{name} {}\n", hex(bytes)));
            let folder = path.parent().unwrap_or(&path);
            fs::create_dir_all(folder).expect("a folder for samples");
            fs::write(&path, lines.collect::<String>()).expect("samples can be written");
        } else if next.as_ref() != Some(&self.written) {
            let known = next.unwrap_or_default();
            let differ = self
                .written
                .iter()
                .filter(|(name, bytes)| known.get(*name) != Some(*bytes));
            let gone = known
                .keys()
                .filter(|name| !self.written.contains_key(*name));
            let names: Vec<&String> = differ.map(|(name, _)| name).chain(gone).collect();
            let name = self.name;
            self.problems.push(format!(
                "{name}: {names:?} differ from formats/{NEXT}: if that is intended, regenerate them with SWARMR_BLESS=1"
            ));
        }
        let problems = self.problems.join("\n");
        assert!(problems.is_empty(), "{problems}");
    }
}

impl Form {
    /// Describes what a release that wrote `known` would not understand in `written`.
    fn loss(self, known: &[u8], written: &[u8]) -> Option<String> {
        match self {
            _ if known == written => None,
            Self::Exact => Some("is now encoded differently".to_owned()),
            Self::Named if known.first() != written.first() => {
                Some("has another version".to_owned())
            }
            Self::Named | Self::Json => match (self.tree(known), self.tree(written)) {
                (Some(known), Some(written)) => written
                    .first_difference(&known)
                    .map(|location| format!("a node of that release would lose {location}")),
                _ => Some("has no names in it".to_owned()),
            },
        }
    }

    fn tree(self, bytes: &[u8]) -> Option<Tree> {
        match self {
            Self::Exact => None,
            Self::Named => rmp_serde::from_slice(bytes.get(1..)?).ok(),
            Self::Json => serde_json::from_slice(bytes).ok(),
        }
    }
}

/// Returns the samples of a group whose names start with `prefix`, from all releases and this
/// tree. Fuzzers use them as seeds.
#[must_use]
pub fn known(group: &str, prefix: &str) -> Vec<Vec<u8>> {
    let folders = fs::read_dir(formats()).into_iter().flatten().flatten();
    let texts = folders.filter_map(|folder| fs::read_to_string(folder.path().join(group)).ok());
    let all = texts.flat_map(|text| samples(&text));
    let matching = all.filter(|(name, _)| name.starts_with(prefix));
    // Sort and deduplicate, because directories are listed in any order and most releases have the
    // same samples.
    let known: BTreeSet<Vec<u8>> = matching.map(|(_, bytes)| bytes).collect();
    known.into_iter().collect()
}

/// Returns the parent of the releases' directories, which hold whole files as well as samples.
#[must_use]
pub fn formats() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("formats")
}

fn samples(text: &str) -> Samples {
    let read = |line: &str| {
        let (name, hex) = line.split_once(' ')?;
        let pairs = (0..hex.len()).step_by(2).map(|at| hex.get(at..at + 2));
        let bytes = pairs.map(|pair| u8::from_str_radix(pair?, 16).ok());
        Some((name.to_owned(), bytes.collect::<Option<Vec<u8>>>()?))
    };
    text.lines().filter_map(read).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use serde::Serialize;

    use super::*;

    fn named(value: &impl Serialize) -> Vec<u8> {
        let mut bytes = vec![1];
        rmp_serde::encode::write_named(&mut bytes, value).unwrap();
        bytes
    }

    #[test]
    fn extra_fields_are_allowed_if_empty() {
        #[derive(Serialize)]
        struct Older {
            name: &'static str,
        }
        #[derive(Serialize)]
        struct Newer {
            name: &'static str,
            more: Option<Vec<Older>>,
        }
        let older = named(&Older { name: "a" });
        let loss = |name, more| Form::Named.loss(&older, &named(&Newer { name, more }));
        assert_eq!(loss("a", None), None);
        assert_eq!(loss("a", Some(Vec::new())), None);
        assert!(loss("b", None).unwrap().contains("name"));
        let more = vec![Older { name: "c" }];
        assert!(loss("a", Some(more)).unwrap().contains("more"));
        let other_version = [&[2], &older[1..]].concat();
        assert!(Form::Named.loss(&older, &other_version).is_some());
    }

    #[test]
    fn samples_round_trip_through_hex() {
        let bytes: Vec<u8> = (0..=255).collect();
        let text = format!("a {}\nb \n", hex(&bytes));
        let read = samples(&text);
        assert_eq!(read["a"], bytes);
        assert!(read["b"].is_empty());
    }
}
