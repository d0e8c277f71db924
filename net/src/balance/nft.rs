//! Telling the kernel, in one transaction per change.

use std::io;
use std::path::Path;
use std::time::Duration;

use thiserror::Error;

use super::edits::Edits;
use super::element::Edit;
use super::listing::Listing;
use super::places::Places;
use super::render::render;
use super::ruleset::{Change, removal, table};
use super::segment::Side;
use super::{Address, Family, Ruleset, TABLE};
use crate::command::{self, CommandError};
use crate::in_words;

/// What one transaction may take.
const DEADLINE: Duration = Duration::from_secs(20);
/// More edits than these are told in words: a batch must fit in what a socket
/// sends at once.
const EDITS_AT_ONCE: usize = 1000;

/// The packet filter could not be changed or read.
#[derive(Debug, Error)]
pub enum NftError {
    #[error("the packet filter rules were not changed")]
    Command(#[from] CommandError),
    #[error("the kernel did not change the packet filter's elements")]
    Elements(#[source] io::Error),
}

/// What a change of the table came to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Outcome {
    /// An address is no longer a backend of anything.
    pub left: bool,
    /// How often the packet filter had been changed before the change and after
    /// it, where it was one of elements only.
    pub(super) edit: Option<(u32, u32)>,
}

/// Our table of one family in the kernel.
#[derive(Debug)]
pub(super) struct Nft<A> {
    /// What we put there last. `None` before the first time and in doubt.
    put: Option<Put<A>>,
    /// There is no table of ours, not even one of an earlier process.
    removed: bool,
    edits: Edits,
    /// Transactions that this process has committed, modulo 2^32.
    commits: u32,
}

/// What is in the kernel.
#[derive(Debug)]
struct Put<A> {
    frame: Ruleset,
    places: Places<A>,
    /// How the kernel printed the chains, once we looked.
    seen: Option<String>,
    /// How often the packet filter had been changed when we knew that all was
    /// as we want it.
    generation: Option<u32>,
}

impl<A> Default for Nft<A> {
    fn default() -> Self {
        Self {
            put: None,
            removed: false,
            edits: Edits::default(),
            commits: 0,
        }
    }
}

impl<A: Address> Nft<A> {
    /// Makes the table balance as `side` says, in one transaction: new
    /// connections see the old rules or the new ones.
    pub(super) async fn put(&mut self, side: &Side<'_, A>) -> Result<Outcome, NftError> {
        if side.is_empty() {
            return self.rest().await;
        }
        self.removed = false;
        if let Some(before) = self.put.take() {
            match self.change(before, side).await {
                Ok((put, outcome)) => {
                    self.put = Some(put);
                    return Ok(outcome);
                }
                // Someone changed the table under us.
                Err(error) => tracing::warn!(%error, "writing the whole table anew"),
            }
        }
        self.put = Some(self.write(side).await?);
        Ok(Outcome {
            left: true,
            edit: None,
        })
    }

    /// Takes note of a change of ours to another table: if nothing else was
    /// changed, all here is as it was.
    pub(super) fn heed(&mut self, edit: Option<(u32, u32)>) {
        if let (Some(put), Some((before, after))) = (&mut self.put, edit)
            && put.generation == Some(before)
            && after == before.wrapping_add(1)
        {
            put.generation = Some(after);
        }
    }

    /// Balances nothing: then there is no table either.
    async fn rest(&mut self) -> Result<Outcome, NftError> {
        let left = !self.removed;
        if left {
            self.remove().await?;
        }
        Ok(Outcome { left, edit: None })
    }

    /// Tells the kernel the difference.
    async fn change(
        &mut self,
        mut put: Put<A>,
        side: &Side<'_, A>,
    ) -> Result<(Put<A>, Outcome), NftError> {
        let change = put.places.follow(side);
        let mut outcome = Outcome {
            left: change.left,
            edit: None,
        };
        let frame = render(side, put.places.classes());
        match frame.change_from(&put.frame) {
            Change::None if change.edits.is_empty() => {}
            Change::None if change.edits.len() <= EDITS_AT_ONCE => {
                let applied = self.edits.apply(&change.edits).await;
                let (before, after) = applied.map_err(NftError::Elements)?;
                self.commits = self.commits.wrapping_add(1);
                // Ours is the only change since we knew.
                let alone = put.generation == Some(before) && after == before.wrapping_add(1);
                put.generation = Some(after).filter(|_| alone);
                outcome.edit = Some((before, after));
            }
            Change::Anew => {
                put.generation = None;
                put.seen = None;
                self.commit(&replacement(&frame, &put.places)).await?;
            }
            Change::None => {
                put.generation = None;
                self.commit(&spelled(&change.edits)).await?;
            }
            Change::Script(script) => {
                put.generation = None;
                put.seen = None;
                self.commit(&(script + &spelled(&change.edits))).await?;
            }
        }
        put.frame = frame;
        Ok((put, outcome))
    }

    /// Writes the whole table.
    async fn write(&mut self, side: &Side<'_, A>) -> Result<Put<A>, NftError> {
        let mut places = Places::default();
        places.follow(side);
        let frame = render(side, places.classes());
        self.commit(&replacement(&frame, &places)).await?;
        Ok(Put {
            frame,
            places,
            seen: None,
            generation: None,
        })
    }

    /// Where the kernel does not hold what was put there: what to do about it,
    /// in words.
    pub(super) async fn compare(&mut self) -> Vec<String> {
        let Some(put) = &mut self.put else {
            return Vec::new();
        };
        let now = self.edits.generation().await.ok();
        if now.is_some() && put.generation == now {
            return Vec::new();
        }
        let text = match list(A::FAMILY).await {
            Ok(text) => text,
            Err(error) => {
                let why = in_words(&error);
                return vec![format!("write the table {TABLE} anew: {why}")];
            }
        };
        let listing = Listing::read(&text);
        let mut found = listing.differences(&put.frame, &put.places.elements());
        let is_other = |seen: &String| *seen != listing.chains;
        if found.is_empty() && put.seen.as_ref().is_some_and(is_other) {
            found.push("restore the rules: they read otherwise than when they were put".to_owned());
        }
        if found.is_empty() {
            put.seen = Some(listing.chains);
            put.generation = now;
        }
        found
    }

    /// Puts what was put there again if the kernel no longer holds it.
    pub(super) async fn repair(&mut self) -> Result<(), NftError> {
        let is_whole = self.compare().await.is_empty();
        let Some(put) = self.put.as_mut().filter(|_| !is_whole) else {
            return Ok(());
        };
        let script = replacement(&put.frame, &put.places);
        put.generation = None;
        self.commit(&script).await?;
        if let Some(put) = &mut self.put {
            put.seen = None;
        }
        self.look().await;
        Ok(())
    }

    /// Takes note of how the kernel prints the rules that were put there: for
    /// idle times, once after each change of them. May be dropped before it is
    /// done.
    pub(super) async fn look(&mut self) {
        let Some(put) = &mut self.put else {
            return;
        };
        let before = self.edits.generation().await.ok();
        let listing = list(A::FAMILY).await.ok().map(|text| Listing::read(&text));
        let elements = put.places.elements();
        let whole = listing
            .as_ref()
            .is_some_and(|listing| listing.differences(&put.frame, &elements).is_empty());
        put.generation = before.filter(|_| whole);
        // If it is not whole, the next comparison will see to it.
        put.seen = Some(listing.map(|listing| listing.chains).unwrap_or_default());
    }

    /// Whether [`look`](Self::look) has anything to see.
    pub(super) fn is_unseen(&self) -> bool {
        self.put.as_ref().is_some_and(|put| put.seen.is_none())
    }

    /// Removes the table.
    pub(super) async fn remove(&mut self) -> Result<(), NftError> {
        self.put = None;
        if !is_absent(A::FAMILY) {
            self.commit(&removal(A::FAMILY)).await?;
        }
        self.removed = true;
        Ok(())
    }

    /// The generation of the whole ruleset: every transaction of any program adds
    /// one.
    pub(super) async fn generation(&mut self) -> Option<u32> {
        self.edits.generation().await.ok()
    }

    /// How many of these transactions were made here, modulo 2^32.
    pub(super) fn commits(&self) -> u32 {
        self.commits
    }

    async fn commit(&mut self, script: &str) -> Result<(), NftError> {
        command::run("nft", &["-f", "-"], script, DEADLINE).await?;
        self.commits = self.commits.wrapping_add(1);
        Ok(())
    }
}

/// Whether this host's kernel knows no such addresses, nor rules about them.
fn is_absent(family: Family) -> bool {
    family == Family::V6 && !Path::new("/proc/sys/net/ipv6").exists()
}

fn replacement<A: Address>(frame: &Ruleset, places: &Places<A>) -> String {
    let edits: Vec<Edit<A>> = places.elements().into_iter().map(Edit::Add).collect();
    frame.replacement() + &spelled(&edits)
}

/// Edits in the words of `nft`: what goes before what comes, set by set.
fn spelled<A: Address>(edits: &[Edit<A>]) -> String {
    use std::collections::BTreeMap;
    let mut gone: BTreeMap<_, Vec<String>> = BTreeMap::new();
    let mut come: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for edit in edits {
        let element = edit.element();
        let mut text = element.key();
        if let Edit::Delete(_) = edit {
            gone.entry(element.set()).or_default().push(text);
            continue;
        }
        if let Some(comment) = element.comment() {
            text.push_str(&format!(" comment \"{comment}\""));
        }
        if let Some(value) = element.value() {
            text.push_str(&format!(" : {value}"));
        }
        come.entry(element.set()).or_default().push(text);
    }
    let table = table(A::FAMILY);
    let mut script = String::new();
    for (verb, sets) in [("delete", gone), ("add", come)] {
        for (set, elements) in sets {
            let listed = elements.join(", ");
            script.push_str(&format!("{verb} element {table} {set} {{ {listed} }}\n"));
        }
    }
    script
}

async fn list(family: Family) -> Result<String, NftError> {
    let arguments = ["-nn", "list", "table", family.word(), TABLE];
    Ok(command::run("nft", &arguments, "", DEADLINE).await?)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::super::element::{Class, Element};
    use super::*;

    #[test]
    fn edits_are_spelled_set_by_set() {
        let address = Ipv4Addr::new(10, 0, 1, 100);
        let service = |places| Element::Service {
            class: Class {
                sticky: false,
                places,
            },
            address,
            comment: "web".to_owned(),
        };
        let backend = |last| Element::Backend {
            service: address,
            place: 0,
            address: Ipv4Addr::new(10, 0, 1, last),
        };
        let edits = [
            Edit::Delete(service(2)),
            Edit::Add(service(1)),
            Edit::Delete(backend(11)),
            Edit::Add(backend(12)),
        ];
        assert_eq!(
            spelled(&edits),
            "delete element ip swarmr services_2 { 10.0.1.100 }\n\
             delete element ip swarmr backends { 10.0.1.100 . 0 }\n\
             add element ip swarmr services_1 { 10.0.1.100 comment \"web\" }\n\
             add element ip swarmr backends { 10.0.1.100 . 0 : 10.0.1.12 }\n"
        );
    }
}
