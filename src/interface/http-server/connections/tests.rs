//! Tests which connections and streams are admitted, evicted and refused.

use super::*;

const ONE: Owner = Owner::Process(1);
const OTHER: Owner = Owner::Process(2);

fn pool(connections: (usize, usize), streams: (usize, usize)) -> Arc<Connections> {
    Connections::new(Limits::new("here", connections, streams))
}

fn is_evicted(slot: &Slot) -> bool {
    slot.0.connection.evicted.is_cancelled()
}

fn busy(pool: &Arc<Connections>, owner: Owner) -> Slot {
    let slot = pool.admit(owner);
    slot.begin(Phase::Request).unwrap();
    slot
}

#[test]
fn a_new_connection_replaces_the_one_that_has_waited_longest_for_its_client() {
    let pool = pool((5, 5), (1, 1));
    let [working, stream, sending, reading] = [(); 4].map(|()| busy(&pool, ONE));
    let idle = pool.admit(ONE);
    stream.begin_stream().unwrap();
    stream.activity().is_write_blocked = true;
    sending.set_awaits_body(true);
    reading.activity().is_write_blocked = true;
    let mut new_slots = Vec::new();
    for waiting in [&sending, &reading, &idle] {
        assert!(!is_evicted(waiting));
        new_slots.push(busy(&pool, OTHER));
        assert!(is_evicted(waiting));
    }
    let refusal = pool.admit(OTHER).begin(Phase::Request).unwrap_err();
    assert_eq!(refusal.status, StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(
        refusal.body.message,
        "too many open connections: the limit here is 5; close some, or retry later"
    );
    assert!(!is_evicted(&working) && !is_evicted(&stream));
    drop(working);
    assert!(!is_evicted(&pool.admit(OTHER)));
}

#[test]
fn a_flood_evicts_its_own_connections() {
    for per_client in [8, 40] {
        let pool = pool((40, per_client), (1, 1));
        let bystander = pool.admit(OTHER);
        let flood: Vec<Slot> = (0..200).map(|_| pool.admit(ONE)).collect();
        assert!(!is_evicted(&bystander));
        let open = flood.iter().filter(|slot| !is_evicted(slot)).count();
        assert_eq!(open, per_client.min(39));
    }
}

#[test]
fn streams_are_limited_per_client_and_in_total() {
    let pool = pool((9, 9), (3, 2));
    let [first, second, third] = [(); 3].map(|()| busy(&pool, ONE));
    let [fourth, fifth] = [(); 2].map(|()| busy(&pool, OTHER));
    for slot in [&first, &second] {
        slot.begin_stream().unwrap();
    }
    let refusal = |slot: &Slot| slot.begin_stream().unwrap_err().body.message;
    assert!(refusal(&third).contains("the limit here is 2 per client;"));
    fourth.begin_stream().unwrap();
    assert!(refusal(&fifth).contains("the limit here is 3;"));
    drop(first);
    fifth.begin_stream().unwrap();
}
