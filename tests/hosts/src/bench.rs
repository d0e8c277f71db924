//! The common entry point and argument parsing of the benchmark programs.

use std::env;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

/// Prints the host's load average and runs `measure` with the parsed options. `options` is `None`
/// if only the usage was requested.
pub fn bench<O>(
    name: &str,
    options: Result<Option<O>>,
    measure: impl FnOnce(&O) -> Result<()>,
) -> ExitCode {
    let run = |options: Option<O>| {
        let Some(options) = options else {
            return Ok(());
        };
        let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
        eprintln!("load before: {}", load.trim());
        measure(&options)
    };
    match options.and_then(run) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{name}: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Fails unless the program to measure exists.
pub fn require_program(swarmr: &Path) -> Result<()> {
    let exists = swarmr.is_file();
    ensure!(exists, "--swarmr FILE is needed: the program to measure");
    Ok(())
}

/// An iterator over the command-line arguments, with helpers for option values.
#[derive(Debug)]
pub struct ArgParser(env::Args);

impl ArgParser {
    #[must_use]
    pub fn from_env() -> Self {
        let mut args = env::args();
        // The program's own name.
        args.next();
        Self(args)
    }

    pub fn value(&mut self, option: &str) -> Result<String> {
        let value = self.next();
        value.with_context(|| format!("{option} needs a value"))
    }

    pub fn file(&mut self, option: &str) -> Result<PathBuf> {
        self.value(option).map(PathBuf::from)
    }

    pub fn number<T: FromStr>(&mut self, option: &str) -> Result<T> {
        let number = self.value(option)?.parse().ok();
        number.with_context(|| format!("{option} takes a number"))
    }

    pub fn seconds(&mut self, option: &str) -> Result<Duration> {
        self.number(option).map(Duration::from_secs)
    }
}

impl Iterator for ArgParser {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        self.0.next()
    }
}
