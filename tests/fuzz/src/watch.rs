//! Runs each target in its own process, because stack overflows, failed allocations and endless
//! loops cannot be caught within it.

use std::fs;
use std::process::{Command, Output};

use anyhow::ensure;
use fuzz::{Cases, Target, targets};

use crate::seed;

/// Number of trailing bytes of stderr to report from a failed process.
const STDERR_TAIL_BYTES: usize = 4_000;

pub(crate) fn all() -> anyhow::Result<()> {
    let program = std::env::current_exe()?;
    let mut failures = Vec::new();
    for target in targets() {
        let output = Command::new(&program).arg(target.name).output()?;
        if !output.status.success() {
            failures.push(describe_failure(&target, &output)?);
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}

/// Saves the input that killed the process, and describes how to reproduce the failure.
fn describe_failure(target: &Target, output: &Output) -> anyhow::Result<String> {
    let name = target.name;
    let status = output.status;
    let numbers = String::from_utf8_lossy(&output.stdout);
    let number = numbers.lines().last().and_then(|line| line.parse().ok());
    let number = number.unwrap_or(0);
    let input = Cases::of(target, seed()?).input(number);
    let file = std::env::temp_dir().join(format!("swarmr-fuzz-{name}-{number}"));
    fs::write(&file, input)?;
    let text = String::from_utf8_lossy(&output.stderr);
    let end = &text[text.floor_char_boundary(text.len().saturating_sub(STDERR_TAIL_BYTES))..];
    let file = file.display();
    Ok(format!(
        "{name}: input {number} ended it ({status}):\n{end}\nagain: cargo run --package fuzz -- {name} {file}"
    ))
}
