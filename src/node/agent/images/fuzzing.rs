//! Fuzzing entry points for image archives and manifests from an engine or another node.

use std::ops::ControlFlow;

use super::archive::{layers_of, listed, normalize_path};
use super::manifest::{Manifest, archive_index, platform_of};
use super::store::segments;
use super::tar::{Part, read_parts};

/// Reads a tar archive.
pub fn image_archive(bytes: &[u8]) -> Option<()> {
    let mut remaining = 0_u64;
    let result = read_parts(bytes, |part| {
        match part {
            Part::Entry(entry) => {
                // A normalized path is only a lookup key, and is never absolute.
                assert!(normalize_path(&entry.path).is_none_or(|path| !path.starts_with('/')));
                remaining = entry.bytes;
            }
            Part::Data(data) => {
                let left = remaining.checked_sub(data.len() as u64);
                remaining = left.expect("content does not exceed the declared size");
            }
        }
        ControlFlow::Continue(())
    });
    result.ok()
}

/// Parses the input as a `manifest.json`, an OCI manifest or index, a config, and a layer's list
/// of segments.
pub fn image_description(bytes: &[u8]) -> Option<()> {
    let listed = listed(bytes);
    let layers = layers_of(bytes);
    let manifest = Manifest::parse(bytes);
    let platform = platform_of(bytes);
    assert!(Manifest::parse(&archive_index(bytes)).is_ok());
    segments(bytes).for_each(drop);
    let parsed = listed.map(drop).or(layers.map(drop));
    parsed.or(manifest.map(drop)).or(platform.map(drop)).ok()
}
