//! Textbook histories, and cases that swarmr's clients can encounter.

use history::Action::{Read, Write};
use history::{Action, Operation, check};

/// Builds a completed operation. Its client is numbered after its start time.
fn completed(began: u64, ended: u64, act: Action) -> Operation {
    Operation {
        client: began,
        began,
        ended: Some(ended),
        act,
    }
}

fn incomplete(began: u64, act: Action) -> Operation {
    Operation {
        client: began,
        began,
        ended: None,
        act,
    }
}

fn replace(from: u64, to: u64, done: bool) -> Action {
    Action::Replace { from, to, done }
}

#[test]
fn linearizable_histories_pass() {
    let good: &[&[Operation]] = &[
        &[],
        &[completed(1, 2, Read(None)), completed(3, 4, Write(1))],
        // A read concurrent with a write sees either value.
        &[
            completed(1, 2, Write(1)),
            completed(3, 9, Write(2)),
            completed(4, 5, Read(Some(1))),
            completed(6, 7, Read(Some(2))),
        ],
        // Concurrent writes may take effect in either order.
        &[
            completed(1, 9, Write(1)),
            completed(2, 8, Write(2)),
            completed(10, 11, Read(Some(1))),
        ],
        // Two clients swap from the same version, and one of them fails.
        &[
            completed(1, 2, Write(1)),
            completed(3, 6, replace(1, 2, true)),
            completed(4, 5, replace(1, 3, false)),
            completed(7, 8, Read(Some(2))),
        ],
        // A write without a response takes effect much later.
        &[
            incomplete(1, Write(1)),
            completed(2, 3, Read(None)),
            completed(4, 5, Write(2)),
            completed(6, 7, Read(Some(2))),
            completed(8, 9, Read(Some(1))),
        ],
        // Only the swap without a response explains the failed one.
        &[
            completed(1, 2, Write(1)),
            incomplete(3, replace(1, 2, false)),
            completed(4, 5, replace(1, 3, false)),
        ],
        // The operations touch in time, so either may have been first.
        &[completed(1, 2, Write(1)), completed(2, 3, Read(None))],
        // The same value is written twice.
        &[
            completed(1, 2, Write(1)),
            completed(3, 4, Write(2)),
            completed(5, 6, Write(1)),
            completed(7, 8, Read(Some(1))),
        ],
    ];
    for history in good {
        check(history).unwrap();
    }
}

#[test]
fn non_linearizable_histories_are_reported() {
    let bad: &[(&[Operation], &str)] = &[
        (
            &[completed(1, 2, Read(Some(7)))],
            "held nothing: client 1 read 7 (from 1 to 2)",
        ),
        // A stale read after a newer write.
        (
            &[
                completed(1, 2, Write(1)),
                completed(3, 4, Write(2)),
                completed(5, 6, Read(Some(1))),
            ],
            "held 1: client 3 wrote 2 (from 3 to 4); client 5 read 1 (from 5 to 6)",
        ),
        // A read sees the new value, and a later read the old one.
        (
            &[
                completed(1, 2, Write(1)),
                completed(3, 9, Write(2)),
                completed(4, 5, Read(Some(2))),
                completed(6, 7, Read(Some(1))),
            ],
            "client 4 read 2 (from 4 to 5); client 6 read 1 (from 6 to 7)",
        ),
        // An acknowledged write is lost.
        (
            &[completed(1, 2, Write(1)), completed(3, 4, Read(None))],
            "client 1 wrote 1 (from 1 to 2); client 3 read nothing (from 3 to 4)",
        ),
        // Two swaps from the same version both succeed.
        (
            &[
                completed(1, 2, Write(1)),
                completed(3, 6, replace(1, 2, true)),
                completed(4, 5, replace(1, 3, true)),
            ],
            "client 4 replaced 1 by 3 (from 4 to 5); client 3 replaced 1 by 2 (from 3 to 6)",
        ),
        // A swap fails although the value had not changed.
        (
            &[
                completed(1, 2, Write(1)),
                completed(3, 4, replace(1, 2, false)),
            ],
            "held 1: client 3 could not replace 1 by 2 (from 3 to 4)",
        ),
        // A write without a response was observed, so it took effect, and only once.
        (
            &[
                completed(1, 2, Write(1)),
                incomplete(3, replace(1, 2, false)),
                completed(4, 5, Read(Some(2))),
                completed(6, 7, Read(Some(1))),
            ],
            "client 6 read 1 (from 6 to 7)",
        ),
    ];
    for (history, expected) in bad {
        let output = check(history).unwrap_err().to_string();
        assert!(output.contains(expected), "{output}\nis not: {expected}");
    }
}
