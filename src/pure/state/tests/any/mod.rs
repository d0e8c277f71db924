//! Property tests: invariants that hold after any sequence of commands, valid or not.
//!
//! `SWARMR_TEST_ROUNDS` sets the number of histories.

mod changes;
mod isolation;
pub(super) mod lookups;
mod operations;
mod protection;
mod routing;

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::Config;
use swarmr_spec::OperationId;

use self::isolation::{assert_isolated, some_isolation_op};
use self::operations::some_op;
use self::protection::{assigns_only_own_repositories, protect_volumes, some_protection_op};
use super::*;
use crate::assignment::Stamp;
use crate::command::origin::Origin;
use crate::encoding::codec;
use crate::store::check::check;

/// The random input for one command: its kind and its parameters.
type RandomInput = (u8, [u8; 6]);

fn pick<T: Copy>(from: &[T], seed: u8) -> T {
    from[usize::from(seed) % from.len()]
}

/// Picks from a few IDs, so that commands often refer to the same objects.
fn small_id(seed: u8, count: u8) -> u128 {
    u128::from(seed % count) + 1
}

/// Returns the current version most of the time, and a wrong one otherwise.
fn version(current: Option<u64>, seed: u8) -> u64 {
    current
        .filter(|_| !seed.is_multiple_of(8))
        .unwrap_or(u64::from(seed))
}

/// Sometimes returns an origin. There are few operation IDs, so that some requests are retries.
fn some_origin((_, [.., d, e, f]): RandomInput) -> Option<Box<Origin>> {
    (f % 4 == 1).then(|| Box::new(origin(small_id(e, 40), d)))
}

fn origin(operation: u128, digest: u8) -> Origin {
    Origin {
        operation: OperationId::from_bits(operation),
        digest: u64::from(digest.is_multiple_of(16)),
        by: "alice".to_owned(),
        from: "192.0.2.7".to_owned(),
        manager: node(1),
    }
}

/// Returns whether a node receives only the secrets and configs of its own tasks.
fn assigns_only_needed_files(state: &State, to: NodeId) -> bool {
    let assignment = state.assignment(to, Stamp::default(), &BTreeSet::new());
    let assigned = assignment.map_or_else(Vec::new, |assignment| assignment.files);
    assigned.iter().all(|file| {
        state.tasks_on(to).any(|task| {
            state.spec_of(task).is_some_and(|spec| {
                let named = spec
                    .value_refs()
                    .filter_map(|it| state.file_named(it.kind, &it.name));
                spec.files()
                    .map(|it| it.id)
                    .chain(named)
                    .any(|id| id == file.id)
            })
        })
    })
}

fn rounds() -> Config {
    let rounds = std::env::var("SWARMR_TEST_ROUNDS")
        .ok()
        .and_then(|rounds| rounds.parse().ok())
        .unwrap_or(500);
    Config {
        cases: rounds,
        failure_persistence: None,
        ..Config::default()
    }
}

fn bytes(state: &State) -> Vec<u8> {
    state.to_snapshot().expect("a snapshot")
}

proptest! {
    #![proptest_config(rounds())]

    #[test]
    fn random_commands_preserve_state_invariants(
        initialized in prop::bool::weighted(0.9),
        isolated in prop::bool::weighted(0.4),
        protected in prop::bool::weighted(0.3),
        seeds in prop::collection::vec(any::<RandomInput>(), 1..120),
        times in prop::collection::vec(0..5_000i64, 120),
        cut in 0..120usize,
    ) {
        let mut state = if isolated {
            isolation::start(cut)
        } else if !initialized {
            State::default()
        } else if cut.is_multiple_of(8) {
            level::older_managers(1).state
        } else {
            Log::started().state
        };
        if protected {
            state = protect_volumes(state);
        }
        let first = state.clone();
        let mut restored = None;
        let mut log = Vec::new();
        let mut sessions = assignment_deltas::Sessions::default();
        for (place, (seeds, time)) in seeds.into_iter().zip(times).enumerate() {
            let op = if protected && place.is_multiple_of(2) {
                some_protection_op(&state, seeds)
            } else if isolated {
                some_isolation_op(&state, seeds)
            } else {
                some_op(&state, seeds)
            };
            let command = Command {
                at: Timestamp(time),
                op,
                origin: some_origin(seeds),
            };
            let packed = codec::encode(&command).unwrap();
            prop_assert_eq!(&codec::decode::<Command>(&packed).unwrap(), &command);
            let mut before = state.clone();
            let index = state.index() + 1;
            let reply = state.apply(index, command.clone());
            prop_assert_eq!(state.index(), index);
            if isolated {
                assert_isolated(&before, &state, &command.op);
            }
            if matches!(reply, Reply::Rejected(_)) {
                before.index = index;
                if command.origin.is_some() {
                    // The audit record is kept.
                    before.trail = state.trail.clone();
                    before.clock = state.clock;
                }
                prop_assert!(bytes(&before) == bytes(&state), "{reply:?} changed something");
            }
            if command.origin.is_some() {
                let mut twice = state.clone();
                let again = twice.apply(index + 1, command.clone());
                twice.index = index;
                prop_assert!(bytes(&twice) == bytes(&state), "{command:?} was done twice");
                prop_assert!(again == reply || matches!(reply, Reply::Planned { .. }), "{again:?}");
            }
            prop_assert_eq!(check(&state), []);
            for id in 1..=5 {
                prop_assert!(assigns_only_needed_files(&state, node(id)));
                prop_assert!(assigns_only_own_repositories(&state, node(id)));
            }
            if place % (1 + cut % 16) == 0 {
                sessions.sync(&state);
                lookups::assert_lookups_match_scans(&state);
            }
            log.push(command);
            if place == cut {
                restored = Some((state.clone(), log.len()));
            }
        }
        let replay = |mut state: State, from: usize| {
            for command in &log[from..] {
                state.apply(state.index() + 1, command.clone());
            }
            bytes(&state)
        };
        let end = bytes(&state);
        prop_assert!(replay(first, 0) == end, "the same log produced a different state");
        let (middle, from) = restored.unwrap_or((state, log.len()));
        let middle = State::from_snapshot(&bytes(&middle)).unwrap();
        prop_assert_eq!(check(&middle), []);
        prop_assert!(replay(middle, from) == end, "a restored state diverged");
    }
}
