//! Tests of the test hosts, in modules whose names tell `scripts/test` that they need an engine and an idle machine.

mod real {
    mod timed;
}
