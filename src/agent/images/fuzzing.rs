//! Fuzzing entry points for image archives and manifests from an engine or another node.

use super::archive::{layers_of, listed, normal};
use super::manifest::{Manifest, archive_index, platform_of};
use super::tar::{Part, TarReader};

/// Reads a tar archive in chunks.
pub fn image_archive(bytes: &[u8]) -> Option<()> {
    let mut reader = TarReader::default();
    let mut announced = 0_u64;
    for piece in bytes.chunks(700) {
        reader.push(piece);
        while let Some(part) = reader.next().ok()? {
            match part {
                Part::Entry(entry) => {
                    // A normalized path is only a lookup key, and is never absolute.
                    assert!(normal(&entry.path).is_none_or(|path| !path.starts_with('/')));
                    announced = entry.bytes;
                }
                Part::Data(data) => {
                    let left = announced.checked_sub(data.len() as u64);
                    announced = left.expect("no more comes than was announced");
                }
            }
        }
    }
    reader.finish().ok()
}

/// Parses the input as a `manifest.json`, an OCI manifest or index, and a config.
pub fn image_description(bytes: &[u8]) -> Option<()> {
    let (listed, layers) = (listed(bytes), layers_of(bytes));
    let (manifest, platform) = (Manifest::parse(bytes), platform_of(bytes));
    assert!(Manifest::parse(&archive_index(bytes)).is_ok());
    let parsed = listed.map(drop).or(layers.map(drop));
    parsed.or(manifest.map(drop)).or(platform.map(drop)).ok()
}
