//! Applies changes to one nftables table, in one transaction each.

use std::io;
use std::path::Path;
use std::time::Duration;

use thiserror::Error;

use super::batch::MAX_EDITS;
use super::edits::NftConnection;
use super::element::Edit;
use super::encoding::element_changes;
use super::listing::Listing;
use super::render::{add_vip_ports, render};
use super::ruleset::{Change, removal, table};
use super::segment::FamilyInputs;
use super::slots::BackendSlots;
use super::{Address, Family, Ruleset, TABLE};
use crate::command::{self, CommandError};
use crate::error_chain;

/// Deadline for one transaction.
pub(super) const DEADLINE: Duration = Duration::from_secs(20);

/// The nftables ruleset could not be changed or read.
#[derive(Debug, Error)]
pub enum NftError {
    #[error("cannot update the nftables rules")]
    Command(#[from] CommandError),
    #[error("cannot update the nftables set elements")]
    Elements(#[source] io::Error),
}

/// The result of changing the table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Outcome {
    /// Some address is no longer a backend of any service or port.
    pub left: bool,
    /// The nftables generation before and after the change, if only elements changed.
    pub(super) edit: Option<(u32, u32)>,
}

/// swarmr's nftables table for one address family.
#[derive(Debug)]
pub(super) struct Nft<A> {
    /// The last applied state. `None` before the first write and when the kernel's state is
    /// unknown.
    put: Option<AppliedState<A>>,
    /// Whether the table is known to be absent from the kernel. Initially false, because an earlier
    /// process may have left the table behind.
    removed: bool,
    edits: NftConnection,
    /// Transactions that this process has committed, modulo 2^32.
    commits: u32,
}

/// The state that was applied to the kernel.
#[derive(Debug)]
struct AppliedState<A> {
    frame: Ruleset,
    slots: BackendSlots<A>,
    /// The chains as `nft` printed them, once they have been listed.
    baseline: Option<String>,
    /// The nftables generation at which the table was last known to be correct.
    generation: Option<u32>,
}

impl<A> Default for Nft<A> {
    fn default() -> Self {
        Self {
            put: None,
            removed: false,
            edits: NftConnection::default(),
            commits: 0,
        }
    }
}

impl<A: Address> Nft<A> {
    /// Updates the table to match `inputs` in one transaction, so new connections see either the old
    /// rules or the new ones.
    pub(super) async fn put(&mut self, inputs: &FamilyInputs<'_, A>) -> Result<Outcome, NftError> {
        if inputs.is_empty() {
            return self.remove_unused_table().await;
        }
        self.removed = false;
        if let Some(before) = self.put.take() {
            match self.change(before, inputs).await {
                Ok((put, outcome)) => {
                    self.put = Some(put);
                    return Ok(outcome);
                }
                // Another program changed the table.
                Err(error) => {
                    tracing::warn!(%error, "incremental nftables update failed; rewriting the table")
                }
            }
        }
        self.put = Some(self.write(inputs).await?);
        Ok(Outcome {
            left: true,
            edit: None,
        })
    }

    /// Records that swarmr edited the other address family's table. `edit` is the nftables
    /// generation before and after that edit. If nothing else has changed since this table was last
    /// verified, it stays verified.
    pub(super) fn record_own_change(&mut self, edit: Option<(u32, u32)>) {
        if let (Some(put), Some((before, after))) = (&mut self.put, edit)
            && put.generation == Some(before)
            && after == before.wrapping_add(1)
        {
            put.generation = Some(after);
        }
    }

    /// Removes the table because there is nothing to balance.
    async fn remove_unused_table(&mut self) -> Result<Outcome, NftError> {
        let left = !self.removed;
        if left {
            self.remove().await?;
        }
        Ok(Outcome { left, edit: None })
    }

    /// Applies the difference between `put` and `inputs`.
    async fn change(
        &mut self,
        mut put: AppliedState<A>,
        inputs: &FamilyInputs<'_, A>,
    ) -> Result<(AppliedState<A>, Outcome), NftError> {
        let change = put.slots.sync(inputs);
        let mut outcome = Outcome {
            left: change.left,
            edit: None,
        };
        let frame = frame(inputs, &put.slots);
        let batch = element_changes(A::FAMILY.number(), &put.frame, &frame);
        match batch.filter(|batch| batch.requests() + change.edits.len() <= MAX_EDITS) {
            Some(batch) if batch.requests() == 0 && change.edits.is_empty() => {}
            Some(mut batch) => {
                change.edits.iter().for_each(|edit| batch.edit(edit));
                let applied = self.edits.apply(batch).await;
                let (before, after) = applied.map_err(NftError::Elements)?;
                self.commits = self.commits.wrapping_add(1);
                // Ours is the only change since the table was last verified.
                let is_only_change =
                    put.generation == Some(before) && after == before.wrapping_add(1);
                put.generation = is_only_change.then_some(after);
                outcome.edit = Some((before, after));
            }
            None => {
                put.generation = None;
                if frame != put.frame {
                    put.baseline = None;
                }
                let script = match frame.change_from(&put.frame) {
                    Change::None => render_edits(&change.edits),
                    Change::Script(script) => script + &render_edits(&change.edits),
                    Change::Rebuild => replacement(&frame, &put.slots),
                };
                self.commit(&script).await?;
            }
        }
        put.frame = frame;
        Ok((put, outcome))
    }

    /// Writes the whole table. An existing one is changed in place if possible. Deleting it empties
    /// its maps while packets are still passing its rules, and their connections would be refused.
    async fn write(&mut self, inputs: &FamilyInputs<'_, A>) -> Result<AppliedState<A>, NftError> {
        let mut slots = BackendSlots::default();
        slots.sync(inputs);
        let frame = frame(inputs, &slots);
        let listing = list(A::FAMILY).await.ok();
        let script = listing.and_then(|text| update(&Listing::read(&text), &frame, &slots));
        let is_updated = match script {
            Some(script) => self.commit(&script).await.is_ok(),
            None => false,
        };
        if !is_updated {
            self.commit(&replacement(&frame, &slots)).await?;
        }
        Ok(AppliedState {
            frame,
            slots,
            baseline: None,
            generation: None,
        })
    }

    /// Compares the kernel's table with the applied state and describes the repairs needed.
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
                let reason = error_chain(&error);
                return vec![format!("recreate the table {TABLE}: {reason}")];
            }
        };
        let listing = Listing::read(&text);
        let mut found = listing.differences(&put.frame, &put.slots.elements());
        let is_other = |baseline: &String| *baseline != listing.chains;
        if found.is_empty() && put.baseline.as_ref().is_some_and(is_other) {
            found.push("restore the rules: they were modified after they were applied".to_owned());
        }
        if found.is_empty() {
            put.baseline = Some(listing.chains);
            put.generation = now;
        }
        found
    }

    /// Rewrites the table if it has drifted from the applied state.
    pub(super) async fn repair(&mut self) -> Result<(), NftError> {
        let is_intact = self.compare().await.is_empty();
        let Some(put) = self.put.as_mut().filter(|_| !is_intact) else {
            return Ok(());
        };
        let script = replacement(&put.frame, &put.slots);
        put.generation = None;
        self.commit(&script).await?;
        if let Some(put) = &mut self.put {
            put.baseline = None;
        }
        self.look().await;
        Ok(())
    }

    /// Lists the table and saves how `nft` prints the applied rules, as the baseline for drift
    /// checks. Call it when idle, once after each change of the rules. Cancel-safe.
    pub(super) async fn look(&mut self) {
        let Some(put) = &mut self.put else {
            return;
        };
        let before = self.edits.generation().await.ok();
        let listing = list(A::FAMILY).await.ok().map(|text| Listing::read(&text));
        let elements = put.slots.elements();
        let is_intact = listing
            .as_ref()
            .is_some_and(|listing| listing.differences(&put.frame, &elements).is_empty());
        put.generation = before.filter(|_| is_intact);
        // If the table is damaged, the next comparison handles it.
        put.baseline = Some(listing.map(|listing| listing.chains).unwrap_or_default());
    }

    /// Returns whether the rules have changed since [`look`](Self::look) last saved their listing.
    pub(super) fn is_unseen(&self) -> bool {
        self.put.as_ref().is_some_and(|put| put.baseline.is_none())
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

    /// Returns the generation of the whole ruleset. Every transaction of any program increments it.
    pub(super) async fn generation(&mut self) -> Option<u32> {
        self.edits.generation().await.ok()
    }

    /// Returns the number of transactions committed for this table, modulo 2^32.
    pub(super) fn commits(&self) -> u32 {
        self.commits
    }

    async fn commit(&mut self, script: &str) -> Result<(), NftError> {
        command::run("nft", &["-f", "-"], script, DEADLINE).await?;
        self.commits = self.commits.wrapping_add(1);
        Ok(())
    }
}

/// Returns whether the kernel lacks support for `family`.
fn is_absent(family: Family) -> bool {
    family == Family::V6 && !Path::new("/proc/sys/net/ipv6").exists()
}

/// Renders the table without the elements of `slots`.
fn frame<A: Address>(inputs: &FamilyInputs<'_, A>, slots: &BackendSlots<A>) -> Ruleset {
    let mut frame = render(inputs, slots.classes());
    add_vip_ports(slots.vip_port_classes(), &mut frame);
    frame
}

fn replacement<A: Address>(frame: &Ruleset, slots: &BackendSlots<A>) -> String {
    let edits: Vec<Edit<A>> = slots.elements().into_iter().map(Edit::Add).collect();
    frame.replacement() + &render_edits(&edits)
}

/// Returns a script that corrects a listed table, and leaves its correct elements alone.
fn update<A: Address>(
    listing: &Listing,
    frame: &Ruleset,
    slots: &BackendSlots<A>,
) -> Option<String> {
    let mut observed = listing.as_ruleset(frame);
    let mut additions = Vec::new();
    for element in slots.elements() {
        let key = element.key();
        match observed.collections.get_mut(&element.set().to_string()) {
            // The change to `frame` deletes the elements that remain in `observed`.
            Some(set) if set.elements.get(&key) == Some(&element.value()) => {
                set.elements.remove(&key);
            }
            _ => additions.push(Edit::Add(element)),
        }
    }
    let change = frame.change_from(&observed).into_script()?;
    Some(frame.declarations(&table(A::FAMILY)) + &change + &render_edits(&additions))
}

/// Renders edits in `nft` syntax, grouped by set, with deletions before additions.
fn render_edits<A: Address>(edits: &[Edit<A>]) -> String {
    use std::collections::BTreeMap;
    let mut gone: BTreeMap<_, Vec<String>> = BTreeMap::new();
    let mut added: BTreeMap<_, Vec<String>> = BTreeMap::new();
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
        added.entry(element.set()).or_default().push(text);
    }
    let table = table(A::FAMILY);
    let mut script = String::new();
    for (verb, sets) in [("delete", gone), ("add", added)] {
        for (set, elements) in sets {
            let listed = elements.join(", ");
            script.push_str(&format!("{verb} element {table} {set} {{ {listed} }}\n"));
        }
    }
    script
}

async fn list(family: Family) -> Result<String, NftError> {
    let arguments = ["-nn", "list", "table", family.nft_keyword(), TABLE];
    Ok(command::run("nft", &arguments, "", DEADLINE).await?)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::super::element::{Class, Element};
    use super::*;

    #[test]
    fn edits_are_rendered_per_set() {
        let address = Ipv4Addr::new(10, 0, 1, 100);
        let service = |slots| Element::Service {
            class: Class {
                sticky: false,
                slots,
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
            render_edits(&edits),
            "delete element ip swarmr services_2 { 10.0.1.100 }\n\
             delete element ip swarmr backends { 10.0.1.100 . 0 }\n\
             add element ip swarmr services_1 { 10.0.1.100 comment \"web\" }\n\
             add element ip swarmr backends { 10.0.1.100 . 0 : 10.0.1.12 }\n"
        );
    }
}
