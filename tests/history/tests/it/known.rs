//! Textbook histories, and cases that swarmr's clients can encounter.

use history::Act::{Read, Write};
use history::{Act, Operation, check};

/// Builds a completed operation. Its client is numbered after its start time.
fn heard(began: u64, ended: u64, act: Act) -> Operation {
    Operation {
        client: began,
        began,
        ended: Some(ended),
        act,
    }
}

fn unheard(began: u64, act: Act) -> Operation {
    Operation {
        client: began,
        began,
        ended: None,
        act,
    }
}

fn replace(from: u64, to: u64, done: bool) -> Act {
    Act::Replace { from, to, done }
}

#[test]
fn linearizable_histories_pass() {
    let good: &[&[Operation]] = &[
        &[],
        &[heard(1, 2, Read(None)), heard(3, 4, Write(1))],
        // A read concurrent with a write sees either value.
        &[
            heard(1, 2, Write(1)),
            heard(3, 9, Write(2)),
            heard(4, 5, Read(Some(1))),
            heard(6, 7, Read(Some(2))),
        ],
        // Concurrent writes may take effect in either order.
        &[
            heard(1, 9, Write(1)),
            heard(2, 8, Write(2)),
            heard(10, 11, Read(Some(1))),
        ],
        // Two clients swap from the same version, and one of them fails.
        &[
            heard(1, 2, Write(1)),
            heard(3, 6, replace(1, 2, true)),
            heard(4, 5, replace(1, 3, false)),
            heard(7, 8, Read(Some(2))),
        ],
        // A write without a response takes effect much later.
        &[
            unheard(1, Write(1)),
            heard(2, 3, Read(None)),
            heard(4, 5, Write(2)),
            heard(6, 7, Read(Some(2))),
            heard(8, 9, Read(Some(1))),
        ],
        // Only the swap without a response explains the failed one.
        &[
            heard(1, 2, Write(1)),
            unheard(3, replace(1, 2, false)),
            heard(4, 5, replace(1, 3, false)),
        ],
        // The operations touch in time, so either may have been first.
        &[heard(1, 2, Write(1)), heard(2, 3, Read(None))],
        // The same value is written twice.
        &[
            heard(1, 2, Write(1)),
            heard(3, 4, Write(2)),
            heard(5, 6, Write(1)),
            heard(7, 8, Read(Some(1))),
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
            &[heard(1, 2, Read(Some(7)))],
            "held nothing: client 1 read 7 (from 1 to 2)",
        ),
        // A stale read after a newer write.
        (
            &[
                heard(1, 2, Write(1)),
                heard(3, 4, Write(2)),
                heard(5, 6, Read(Some(1))),
            ],
            "held 1: client 3 wrote 2 (from 3 to 4); client 5 read 1 (from 5 to 6)",
        ),
        // A read sees the new value, and a later read the old one.
        (
            &[
                heard(1, 2, Write(1)),
                heard(3, 9, Write(2)),
                heard(4, 5, Read(Some(2))),
                heard(6, 7, Read(Some(1))),
            ],
            "client 4 read 2 (from 4 to 5); client 6 read 1 (from 6 to 7)",
        ),
        // An acknowledged write is lost.
        (
            &[heard(1, 2, Write(1)), heard(3, 4, Read(None))],
            "client 1 wrote 1 (from 1 to 2); client 3 read nothing (from 3 to 4)",
        ),
        // Two swaps from the same version both succeed.
        (
            &[
                heard(1, 2, Write(1)),
                heard(3, 6, replace(1, 2, true)),
                heard(4, 5, replace(1, 3, true)),
            ],
            "client 4 replaced 1 by 3 (from 4 to 5); client 3 replaced 1 by 2 (from 3 to 6)",
        ),
        // A swap fails although the value had not changed.
        (
            &[heard(1, 2, Write(1)), heard(3, 4, replace(1, 2, false))],
            "held 1: client 3 could not replace 1 by 2 (from 3 to 4)",
        ),
        // A write without a response was observed, so it took effect, and only once.
        (
            &[
                heard(1, 2, Write(1)),
                unheard(3, replace(1, 2, false)),
                heard(4, 5, Read(Some(2))),
                heard(6, 7, Read(Some(1))),
            ],
            "client 6 read 1 (from 6 to 7)",
        ),
    ];
    for (history, expected) in bad {
        let output = check(history).unwrap_err().to_string();
        assert!(output.contains(expected), "{output}\nis not: {expected}");
    }
}
