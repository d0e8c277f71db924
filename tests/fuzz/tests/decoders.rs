//! A short fuzzing run as part of every test run. `scripts/nightly` has the long ones.

use std::process::Command;

#[test]
fn no_input_makes_a_decoder_panic_or_takes_much_time_or_memory() {
    let program = Command::new(env!("CARGO_BIN_EXE_fuzz")).output();
    let program = program.expect("cargo has built it");
    let output = String::from_utf8_lossy(&program.stderr);
    assert!(program.status.success(), "{output}");
}
