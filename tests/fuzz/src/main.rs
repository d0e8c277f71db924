//! Runs the fuzz targets.
//!
//! ```text
//!  fuzz                      runs every target, each in its own process
//!  fuzz TARGET               runs its samples and PROPTEST_CASES (256) mutations from PROPTEST_RNG_SEED (1)
//!  fuzz TARGET FILE...       runs the contents of these files
//!  fuzz --samples FOLDER     writes all samples there, in one directory per target
//! ```

mod watch;

use std::fs;
use std::path::Path;
use std::thread;

use anyhow::{Context as _, anyhow, ensure};
use fuzz::{Cases, MAX_INPUT_BYTES, Target, find, targets};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Stack size of the daemon's threads, on which most of this code runs.
const STACK_BYTES: usize = 2 << 20;
/// Memory that an input may use: a fixed amount plus a hundred times its maximum length. For types
/// that keep unknown fields, serde preallocates 1 MiB per nesting level.
const MEMORY_BYTES: usize = (256 << 20) + 100 * MAX_INPUT_BYTES;

fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments.as_slice() {
        [] => watch::all(),
        ["--samples", folder] => write_samples(Path::new(folder)),
        [name] => run_on_thread(find(name)?, run_cases),
        [name, files @ ..] => {
            let read = |file: &&str| fs::read(file).with_context(|| (*file).to_owned());
            let inputs = files.iter().map(read).collect::<Result<Vec<_>, _>>()?;
            run_on_thread(find(name)?, move |target| {
                inputs.iter().for_each(|input| {
                    let decoded = (target.run)(input);
                    println!("{} bytes: understood: {}", input.len(), decoded.is_some());
                });
                Ok(())
            })
        }
    }
}

/// Returns the seed that determines the inputs.
pub(crate) fn seed() -> anyhow::Result<u64> {
    setting("PROPTEST_RNG_SEED", 1)
}

fn setting(name: &str, default: u64) -> anyhow::Result<u64> {
    match std::env::var(name) {
        Ok(text) => text.parse().with_context(|| format!("{name}={text:?}")),
        Err(_) => Ok(default),
    }
}

fn run_on_thread(
    target: Target,
    run: impl FnOnce(&Target) -> anyhow::Result<()> + Send + 'static,
) -> anyhow::Result<()> {
    let thread = thread::Builder::new().stack_size(STACK_BYTES);
    let handle = thread.spawn(move || run(&target))?;
    // The panic hook has already printed the message.
    handle.join().map_err(|_| anyhow!("it panicked"))?
}

/// Prints each input's number before running it, so that the last line identifies the input that
/// killed the process.
fn run_cases(target: &Target) -> anyhow::Result<()> {
    let cases = Cases::of(target, seed()?);
    let samples = cases.samples();
    let mutations = setting("PROPTEST_CASES", 256)?;
    for number in 0..samples + usize::try_from(mutations)? {
        // After the samples, all one-time initialization is done.
        if number == samples {
            limit(mutations)?;
        }
        println!("{number}");
        let decoded = (target.run)(&cases.input(number));
        ensure!(
            decoded.is_some() || number >= samples,
            "sample {number} can no longer be decoded"
        );
    }
    Ok(())
}

/// Sets resource limits, so that the kernel stops this process if an input takes too much time or
/// memory.
fn limit(inputs: u64) -> anyhow::Result<()> {
    let set = |resource, most| {
        let current = Some(most);
        let limit = Rlimit {
            current,
            ..getrlimit(resource)
        };
        setrlimit(resource, limit)
    };
    set(Resource::Core, 0)?;
    // Most inputs take far less than a millisecond.
    set(Resource::Cpu, 60 + inputs / 50)?;
    set(Resource::Data, data_segment_bytes()? + MEMORY_BYTES as u64)?;
    Ok(())
}

/// Returns this process's current usage of the memory that `Resource::Data` limits.
fn data_segment_bytes() -> anyhow::Result<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmData:"));
    let kib = line.and_then(|line| line.split_whitespace().next());
    Ok(kib.context("no VmData")?.parse::<u64>()? << 10)
}

fn write_samples(folder: &Path) -> anyhow::Result<()> {
    for target in targets() {
        let folder = folder.join(target.name);
        fs::create_dir_all(&folder)?;
        for (number, sample) in (target.samples)().iter().enumerate() {
            fs::write(folder.join(format!("sample-{number}")), sample)?;
        }
    }
    Ok(())
}
