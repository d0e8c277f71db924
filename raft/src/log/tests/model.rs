//! Property tests that compare the log with an in-memory model under random operations.

use std::collections::VecDeque;

use proptest::prelude::*;

use super::*;

/// An operation applied to both the log and the model.
#[derive(Clone, Debug)]
enum Step {
    Append { count: u64, bytes: usize },
    Truncate { back: u64 },
    Purge { share: u8 },
    Vote,
    Reopen,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        5 => (1..6u64, 0..700usize).prop_map(|(count, bytes)| Step::Append { count, bytes }),
        1 => (1..5u64).prop_map(|back| Step::Truncate { back }),
        1 => any::<u8>().prop_map(|share| Step::Purge { share }),
        1 => Just(Step::Vote),
        1 => Just(Step::Reopen),
    ]
}

#[derive(Default)]
struct Model {
    entries: VecDeque<Entry>,
    purged: Option<LogId>,
    vote: Option<Vote>,
    term: u64,
}

impl Model {
    fn last(&self) -> Option<LogId> {
        self.entries
            .back()
            .map(|entry| entry.log_id)
            .or(self.purged)
    }

    async fn apply(&mut self, log: &mut Log, step: &Step) {
        match step {
            Step::Append { count, bytes } => {
                let first = self.last().map_or(0, |id| id.index + 1);
                let new: Vec<_> = (first..first + count)
                    .map(|index| entry(self.term, index, *bytes))
                    .collect();
                self.entries.extend(new.clone());
                log.blocking_append(new).await.unwrap();
            }
            Step::Truncate { back } => {
                let keep = self.entries.len().saturating_sub(*back as usize);
                self.entries.truncate(keep);
                self.term += 1;
                log.truncate_after(self.last()).await.unwrap();
            }
            Step::Purge { share } => {
                let count = self.entries.len() * *share as usize / 255;
                for entry in self.entries.drain(..count) {
                    self.purged = Some(entry.log_id);
                }
                if let Some(purged) = self.purged {
                    log.purge(purged).await.unwrap();
                }
            }
            Step::Vote => {
                self.term += 1;
                self.vote = Some(vote(self.term));
                log.save_vote(&vote(self.term)).await.unwrap();
            }
            Step::Reopen => {}
        }
    }

    async fn check(&self, log: &mut Log) {
        assert_eq!(self.entries, all(log).await);
        let state = log.get_log_state().await.unwrap();
        assert_eq!(state.last_log_id, self.last());
        assert_eq!(state.last_purged_log_id, self.purged);
        let mut reader = log.get_log_reader().await;
        assert_eq!(reader.read_vote().await.unwrap(), self.vote);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn log_matches_the_model_across_restarts(
        steps in proptest::collection::vec(step(), 1..40),
    ) {
        let dir = tempfile::tempdir().unwrap();
        let mut opened = open(dir.path()).unwrap();
        let mut model = Model { term: 1, ..Model::default() };
        for step in steps.iter().chain([&Step::Reopen]) {
            if matches!(step, Step::Reopen) {
                close(opened);
                opened = open(dir.path()).unwrap();
            }
            run(async {
                model.apply(&mut opened.0, step).await;
                model.check(&mut opened.0).await;
            });
        }
        close(opened);
    }

    #[test]
    fn a_log_cut_anywhere_in_its_last_write_keeps_everything_before(
        sizes in proptest::collection::vec(0..900usize, 1..12),
        cut in any::<u16>(),
    ) {
        let dir = tempfile::tempdir().unwrap();
        let sealing = sealing((1, Former::Nothing));
        let (mut log, thread) = Log::open(&dir.path().into(), 1 << 20, Some(&sealing)).unwrap();
        let path = dir.path().join(segment::file_name(1));
        let mut before = 0;
        run(async {
            for (index, bytes) in sizes.iter().enumerate() {
                // Zeros follow the last record while the log is open.
                let written = fs::read(&path).unwrap();
                let last = written.iter().rposition(|byte| *byte != 0).unwrap();
                before = (last + 1).max(segment::SEGMENT_HEADER_BYTES) as u64;
                let entries = [entry(1, index as u64, *bytes)];
                log.blocking_append(entries).await.unwrap();
            }
        });
        close((log, thread));
        let whole = fs::read(&path).unwrap();
        let lost = u64::from(cut) % (whole.len() as u64 - before) + 1;
        fs::write(&path, &whole[..whole.len() - lost as usize]).unwrap();
        let mut opened = open(dir.path()).unwrap();
        let entries = run(all(&mut opened.0));
        prop_assert_eq!(entries.len(), sizes.len() - 1);
        close(opened);
    }
}
