//! What administrators do to members' disks: they empty them, truncate their logs, put back older
//! copies, and run clones in their place.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use rand::RngExt as _;

use super::cluster::Cluster;
use super::faults::Fault;
use super::observer::Event;
use super::steps::{draw, pause};
use crate::disk::{Damage, SimDisk, Volume};
use crate::{Integrity, MemberId};

/// Longer than any other fault lasts, including the restart after it.
const FAULTS_END_MS: u64 = 2_500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tampering {
    None,
    /// Only what the manual calls safe: one disk at a time. It is emptied at any moment, but an older
    /// content starts only while the other members have a leader.
    Safe,
    /// Any number of disks, at any moment.
    Reckless,
}

pub(super) struct Admin {
    cluster: Arc<Cluster>,
    tampering: Tampering,
    /// An earlier content of each member's disk.
    copies: BTreeMap<MemberId, Volume>,
}

impl Admin {
    pub(super) fn new(cluster: Arc<Cluster>, tampering: Tampering) -> Self {
        let ids = cluster.network.up().into_iter().map(|(id, _)| id);
        let copies = ids.filter_map(|id| Some((id, cluster.machine(id)?.disk.volume())));
        Self {
            copies: copies.collect(),
            cluster,
            tampering,
        }
    }

    /// Sometimes replaces the disk of `id`, and then returns `true`.
    pub(super) async fn tamper(&mut self, id: MemberId) -> bool {
        if self.tampering == Tampering::None || draw(|random| random.random_ratio(2, 3)) {
            return false;
        }
        if self.tampering == Tampering::Safe && !self.are_all_intact() {
            return false;
        }
        let Some(now) = self.cluster.machine(id).map(|it| it.disk.volume()) else {
            return false;
        };
        let older = self.copies[&id].clone();
        match draw(|random| random.random_range(0..6)) {
            0 => drop(self.copies.insert(id, now)),
            1 => {
                self.count(Fault::DiskEmptied);
                self.cluster.switch_off(id).await;
                self.cluster
                    .switch_on(id, Some(SimDisk::default().volume()));
            }
            2 => {
                self.count(Fault::LogTruncated);
                self.cluster.may_be_damaged.store(true, Relaxed);
                self.replace(id, truncated).await;
            }
            3 => {
                self.count(Fault::CloneRan);
                let original = self.replace(id, |_| older).await;
                pause(100..=1_500).await;
                self.replace(id, |clone| original.unwrap_or(clone)).await;
            }
            _ if self.tampering == Tampering::Reckless => {
                // All but this one, which then holds the only copy of the latest writes.
                for (other, older) in self.copies.iter().filter(|(other, _)| **other != id) {
                    self.count(Fault::DiskRolledBack);
                    self.cluster.roll_back_disk(*other, older.clone());
                }
                self.cluster.switch_off(id).await;
                pause(0..=3_000).await;
                self.cluster.switch_on(id, None);
            }
            _ => {
                self.count(Fault::DiskRolledBack);
                self.replace(id, |_| older).await;
            }
        }
        true
    }

    /// Restarts a member on another content. Returns the one that it had.
    async fn replace(&self, id: MemberId, change: impl FnOnce(Volume) -> Volume) -> Option<Volume> {
        let is_careful = self.tampering == Tampering::Safe;
        let before = self.cluster.switch_off(id).await;
        if is_careful {
            pause(FAULTS_END_MS..=FAULTS_END_MS).await;
            while self.read_index().await.is_none() {
                pause(50..=50).await;
            }
        }
        self.cluster.switch_on(id, before.clone().map(change));
        while is_careful && !self.has_caught_up(id).await {
            pause(50..=50).await;
        }
        before
    }

    async fn read_index(&self) -> Option<u64> {
        let mut running = self.cluster.network.up().into_iter();
        let (_, leader) = running.find(|(_, up)| up.raft.status().is_leader())?;
        leader.read().await.map(|(index, _)| index)
    }

    async fn has_caught_up(&self, id: MemberId) -> bool {
        let index = self.read_index().await;
        let applied = self
            .cluster
            .network
            .find(id)
            .and_then(|up| up.raft.status().applied);
        index.is_some() && applied >= index && self.are_all_intact()
    }

    fn are_all_intact(&self) -> bool {
        self.copies.keys().all(|id| {
            let up = self.cluster.network.find(*id);
            up.is_some_and(|up| *up.raft.integrity().borrow() == Integrity::Intact)
        })
    }

    fn count(&self, fault: Fault) {
        self.cluster.observer.record(&Event::Failed(fault));
    }
}

/// Cuts off a part of the newest segment.
fn truncated(mut content: Volume) -> Volume {
    let files = content.files();
    let is_segment = |path: &std::path::Path| path.extension().is_some_and(|it| it == "log");
    if let Some((path, bytes)) = files.iter().rfind(|(path, _)| is_segment(path)) {
        let offset = draw(|random| random.random_range(0..=bytes.len() as u64));
        content.damage(path, Damage::End { offset });
    }
    content
}
