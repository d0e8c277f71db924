//! Images as an engine or another node describes them.

use super::archive::{layers_of, listed, normal};
use super::manifest::{Manifest, archive_index, platform_of};
use super::tar::{Part, TarReader};

/// A tar file that comes in pieces.
pub fn image_archive(bytes: &[u8]) -> Option<()> {
    let mut reader = TarReader::default();
    let mut announced = 0_u64;
    for piece in bytes.chunks(700) {
        reader.push(piece);
        while let Some(part) = reader.next().ok()? {
            match part {
                Part::Entry(entry) => {
                    // It is a name among others, and leads nowhere.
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

/// `manifest.json`, an OCI manifest or index, or a config.
pub fn image_description(bytes: &[u8]) -> Option<()> {
    let (listed, layers) = (listed(bytes), layers_of(bytes));
    let (manifest, platform) = (Manifest::parse(bytes), platform_of(bytes));
    assert!(Manifest::parse(&archive_index(bytes)).is_ok());
    let parsed = listed.map(drop).or(layers.map(drop));
    parsed.or(manifest.map(drop)).or(platform.map(drop)).ok()
}
