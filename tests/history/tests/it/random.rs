//! Tests the checker on random histories.

use std::ops::Range;

use history::check;
use proptest::collection::vec;
use proptest::prelude::*;

use super::brute_force::is_linearizable;
use super::generate::{HistoryParams, corrupt, generate, tape};

fn params(clients: Range<u64>) -> impl Strategy<Value = HistoryParams> {
    (clients, 0..=8u64, any::<bool>(), 4..30u64).prop_map(|(clients, writes, distinct, lost)| {
        HistoryParams {
            clients,
            writes,
            distinct,
            lost,
        }
    })
}

proptest! {
    #[test]
    fn real_register_histories_are_linearizable(
        params in params(1..12),
        tape in vec(any::<u32>(), 0..300),
    ) {
        prop_assert_eq!(check(&generate(params, &tape)), Ok(()));
    }

    #[test]
    fn small_histories_agree_with_brute_force(
        params in params(1..5),
        tape in vec(any::<u32>(), 0..20),
        corruptions in vec(any::<(usize, usize)>(), 0..3),
    ) {
        let mut history = generate(params, &tape);
        for (which, by) in corruptions {
            history = corrupt(&history, which, by).unwrap_or(history);
        }
        prop_assert_eq!(check(&history).is_ok(), is_linearizable(None, &history));
    }
}

#[test]
fn most_corrupted_histories_are_detected() {
    for writes in [0, 3, 8] {
        let params = HistoryParams {
            clients: 8,
            writes,
            distinct: true,
            lost: 50,
        };
        let corruptions = (0..100).filter_map(|corruption| {
            let history = generate(params, &tape(corruption, 600));
            corrupt(&history, 7 * corruption, 13 * corruption)
        });
        let found = corruptions
            .filter(|history| check(history).is_err())
            .count();
        assert!(found > 60, "{found} of 100 with {writes} plain writes of 8");
    }
}

#[test]
fn checks_thousands_of_operations_with_tens_overlapping() {
    for writes in [0, 3, 8] {
        let params = HistoryParams {
            clients: 30,
            writes,
            distinct: true,
            lost: 50,
        };
        let history = generate(params, &tape(1, 15_000));
        assert!(history.len() > 4_000, "only {}", history.len());
        check(&history).unwrap();
        let corruptions = [1_000, 2_000, 3_000].map(|which| corrupt(&history, which, which / 2));
        let found = corruptions
            .iter()
            .flatten()
            .filter(|corruption| check(corruption).is_err());
        assert!(found.count() > 0, "no violation was detected");
    }
}
