//! Compares the map with the standard library's.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::id::Ids;

use super::*;

type Model = BTreeMap<NodeId, u64>;

fn assert_matches(map: &IdMap<NodeId, u64>, model: &Model) {
    assert!(map.iter().copied().eq(model.clone()));
    assert_eq!(map.first(), model.values().next());
    assert_eq!(map.is_empty(), model.is_empty());
    let mut rebuilt = IdMap::default();
    rebuilt.insert_all(model.clone().into_iter().collect());
    assert_eq!(*map, rebuilt);
}

/// Grows and shrinks a map whose keys are `key` of the numbers below 600.
fn check_against_model(key: impl Fn(u64) -> u128) {
    let mut random = Ids::new(1, 1);
    let mut pick = || NodeId::from_bits(key(random.next_u64() % 600));
    let mut map = IdMap::default();
    let mut model = Model::new();
    for round in 0..200 {
        let old_map = map.clone();
        let old_model = model.clone();
        if round % 100 < 30 {
            let batch: Model = (0..round * round % 83).map(|_| (pick(), round)).collect();
            map.insert_all(batch.clone().into_iter().collect());
            model.extend(batch);
        }
        for _ in 0..round % 100 {
            let id = pick();
            assert_eq!(map.remove(id), model.remove(&id));
        }
        let id = pick();
        assert_eq!(map.get(id), model.get(&id));
        assert_eq!(
            map.get_mut(id).map(|value| mem::replace(value, round)),
            model.get_mut(&id).map(|value| mem::replace(value, round))
        );
        assert_matches(&map, &model);
        assert_matches(&old_map, &old_model);

        let mut changes = Vec::new();
        map.changes(&old_map, &mut changes);
        let ids: BTreeSet<&NodeId> = old_model.keys().chain(model.keys()).collect();
        let pairs = ids.into_iter().map(|id| (old_model.get(id), model.get(id)));
        let expected: Vec<_> = pairs.filter(|(old, new)| old != new).collect();
        assert_eq!(changes, expected);
        assert_eq!(map == old_map, expected.is_empty());
    }
    for (id, value) in model {
        assert_eq!(map.remove(id), Some(value));
    }
    assert!(map.is_empty());
}

#[test]
fn random_keys() {
    check_against_model(|number| Ids::new(2, number).next_bits());
}

#[test]
fn keys_that_differ_only_in_their_last_bits() {
    check_against_model(u128::from);
    check_against_model(|number| u128::MAX - u128::from(number));
}

#[test]
fn a_batch_may_repeat_a_key() {
    let mut map = IdMap::default();
    let id = NodeId::from_bits(1);
    map.insert_all(vec![(id, 7); 100]);
    assert_matches(&map, &Model::from([(id, 7)]));
}
