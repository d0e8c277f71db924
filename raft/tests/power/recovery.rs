//! Tests power cuts during recovery: the old log is unchanged, and the new one is durable once
//! `create_from_snapshot` returns.

use std::io;

use bytes::Bytes;

use super::history::{History, ID, dir};
use super::member::Member;
use super::{HistoryScript, scripts};
use crate::disk::{Fate, SimDisk};
use crate::machine::Machine;
use crate::recovery::{create_from_snapshot, salvage};
use crate::sim::steps;
use crate::types::{Payload, Vote};

/// The ID of the recovered member.
const RECOVERED_ID: u64 = 9;

/// A state machine that concatenates its entries.
#[derive(Default)]
struct ConcatMachine(Vec<u8>);

impl Machine for ConcatMachine {
    fn apply(&mut self, _: u64, _: u64, data: &[u8]) -> io::Result<Bytes> {
        self.0.extend_from_slice(data);
        Ok(Bytes::new())
    }

    fn published(&mut self, _: u64) {}

    fn snapshot(&self) -> Box<dyn FnOnce() -> io::Result<Vec<u8>> + Send> {
        let state = self.0.clone();
        Box::new(move || Ok(state))
    }

    fn restore(&mut self, _: u64, bytes: &[u8]) -> io::Result<()> {
        self.0 = bytes.to_vec();
        Ok(())
    }
}

#[test]
fn interrupted_recovery_loses_nothing() {
    for script in scripts().into_iter().take(10) {
        check_recovery(script);
    }
}

/// Returns the snapshot's state with the later log entries applied.
fn final_state(history: &History) -> Vec<u8> {
    let (last, mut state) = match history.snapshot.last() {
        Some((meta, state)) => (meta.last_log_id, state.clone()),
        None => (None, Vec::new()),
    };
    let entries = history.log.last().entries.iter();
    for entry in entries.filter(|entry| Some(entry.log_id) > last) {
        if let Payload::Normal(data) = &entry.payload {
            state.extend_from_slice(&data.0);
        }
    }
    state
}

fn check_recovery(script: HistoryScript) {
    let sealing = script.sealing();
    let history = steps::run(script.seed, async move { script.execute().await });
    let history = history.expect("it ends");
    let disk = SimDisk::holding(
        history
            .disk_states
            .last()
            .expect("it did something")
            .clone(),
    );
    disk.record();
    let mut machine = ConcatMachine::default();
    let found = salvage(dir(&disk), ID, sealing.as_ref(), &mut machine).unwrap();
    assert!(machine.0 == final_state(&history), "each entry counts once");
    let position = found.in_next_era();
    let member = crate::Member {
        id: RECOVERED_ID,
        label: "anew".into(),
        addr: "anew:1".into(),
    };
    let next = disk.path("/next");
    create_from_snapshot(next, member, sealing.as_ref(), position, &machine.0).unwrap();
    let disk_states = disk.take_history();
    let checked = steps::run(0, async move {
        let expected = history.log.last();
        for volume in &disk_states {
            for outcome in [Fate::Lost, Fate::Kept] {
                let left = volume.cut(&vec![outcome; volume.unsynced().len()]);
                let disk = SimDisk::holding(left);
                let mut old = Member::open(&dir(&disk), ID, sealing.as_ref())
                    .await
                    .unwrap();
                assert_eq!(old.read_state().await.unwrap().log, *expected);
                old.stop().await;
            }
        }
        let left = SimDisk::holding(disk_states[disk_states.len() - 1].cut(&[]));
        let mut new = Member::open(&left.path("/next"), RECOVERED_ID, sealing.as_ref())
            .await
            .unwrap();
        let found = new.read_state().await.unwrap();
        assert_eq!(found.log.vote, Some(Vote::new(position.term, RECOVERED_ID)));
        assert_eq!(found.log.last().map(|id| id.index), Some(position.index));
        assert_eq!(found.snapshot.map(|(_, state)| state), Some(machine.0));
    });
    checked.expect("it ends");
}
