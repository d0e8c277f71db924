//! Fuzz targets for every decoder that reads from a network or a disk, and every parser of user
//! input.
//!
//! [`targets`] lists them: messages from nodes, clients and engines (`messages`), on-disk formats
//! (`disk`), user-written text (`text_parsers`, `round_trips`) and the Kubernetes API (`kubernetes`).
//! [`Cases`] derives inputs from a target's samples, deterministically for a seed. `main` runs each
//! target in its own process with resource limits, and `cover` lets libFuzzer search for inputs that
//! reach more code.

mod cases;
mod disk;
mod kubernetes;
mod messages;
mod round_trips;
mod text_parsers;

pub use cases::{Cases, MAX_INPUT_BYTES};
pub use kubernetes::workload_sample;

/// A decoder or parser to fuzz.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    pub name: &'static str,
    /// Accepts any bytes and returns `None` if they are invalid. Panics if it finds a bug.
    pub run: fn(&[u8]) -> Option<()>,
    /// Returns valid inputs.
    pub samples: fn() -> Vec<Vec<u8>>,
}

const fn target(
    name: &'static str,
    run: fn(&[u8]) -> Option<()>,
    samples: fn() -> Vec<Vec<u8>>,
) -> Target {
    Target { name, run, samples }
}

#[must_use]
pub fn targets() -> Vec<Target> {
    [
        messages::TARGETS,
        kubernetes::TARGETS,
        disk::TARGETS,
        text_parsers::TARGETS,
        round_trips::TARGETS,
    ]
    .concat()
}

/// Finds a target by name.
pub fn find(name: &str) -> anyhow::Result<Target> {
    let found = targets().into_iter().find(|target| target.name == name);
    found.ok_or_else(|| {
        let names: Vec<&str> = targets().iter().map(|target| target.name).collect();
        anyhow::anyhow!(
            "there is no target {name:?}: expected one of {}",
            names.join(" ")
        )
    })
}

/// Converts text samples to bytes.
fn texts(all: &[&str]) -> Vec<Vec<u8>> {
    all.iter().map(|text| text.as_bytes().to_vec()).collect()
}
