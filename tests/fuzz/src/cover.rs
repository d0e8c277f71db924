//! Runs the same targets with coverage-guided inputs from libFuzzer. `scripts/fuzz` builds and runs
//! this.

#![no_main]

use std::sync::OnceLock;

use fuzz::{Target, find};

static TARGET: OnceLock<Target> = OnceLock::new();

libfuzzer_sys::fuzz_target!(
    init: {
        let name = std::env::var("SWARMR_FUZZ_TARGET").expect("scripts/fuzz sets the target");
        TARGET.get_or_init(|| find(&name).expect("scripts/fuzz passes a valid target"));
    },
    |input: &[u8]| {
        let target = TARGET.get().expect("it was chosen before any input");
        (target.run)(input);
    }
);
