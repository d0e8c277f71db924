//! A short fuzzing run as part of every test run. `scripts/nightly` has the long ones.

use std::process::Command;

#[test]
fn decoders_do_not_panic_or_exceed_resource_limits() {
    let program = Command::new(env!("CARGO_BIN_EXE_fuzz")).output();
    let program = program.expect("cargo has built it");
    let output = String::from_utf8_lossy(&program.stderr);
    assert!(program.status.success(), "{output}");
}
