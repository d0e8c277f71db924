//! Compares directory trees, without any of swarmr's code.

use std::collections::HashSet;
use std::fs::{self, File, Metadata};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::thread;

use anyhow::{Context as _, Result, ensure};

use crate::join;

/// The size of PostgreSQL's pages, and the unit in which changes are counted.
pub(crate) const PAGE_BYTES: usize = 8192;

/// Returns a hash of each page's position and content. Renaming a file changes none of them.
pub(crate) fn pages(root: &Path) -> Result<HashSet<u64>> {
    let mut pages = HashSet::new();
    walk(root, &mut |path, metadata| {
        pages.extend(hash_pages(path, metadata)?);
        Ok(())
    })?;
    Ok(pages)
}

/// Fails unless both trees have the same names, modes, owners and content.
pub(crate) fn ensure_equal(volume: &Path, replica: &Path) -> Result<()> {
    thread::scope(|scope| {
        let expected = scope.spawn(|| entries(volume));
        let actual = entries(replica)?;
        let differences = join(expected)?.symmetric_difference(&actual).count();
        ensure!(
            differences == 0,
            "{differences} entries are only in the volume or only in the replica"
        );
        Ok(())
    })
}

fn entries(root: &Path) -> Result<HashSet<u64>> {
    let mut entries = HashSet::new();
    walk(root, &mut |path, metadata| {
        let access = (metadata.mode(), metadata.uid(), metadata.gid());
        entries.insert(hash((
            path.strip_prefix(root)?,
            access,
            hash_pages(path, metadata)?,
        )));
        Ok(())
    })?;
    Ok(entries)
}

pub(crate) fn walk(
    directory: &Path,
    visit: &mut dyn FnMut(&Path, &Metadata) -> Result<()>,
) -> Result<()> {
    for entry in fs::read_dir(directory).with_context(|| format!("list {}", directory.display()))? {
        let entry = entry?;
        let (path, metadata) = (entry.path(), entry.metadata()?);
        visit(&path, &metadata)?;
        if metadata.is_dir() {
            walk(&path, visit)?;
        }
    }
    Ok(())
}

fn hash_pages(path: &Path, metadata: &Metadata) -> Result<Vec<u64>> {
    let mut hashes: Vec<u64> = Vec::new();
    if metadata.is_file() && metadata.len() > 0 {
        let mut file = BufReader::with_capacity(32 * PAGE_BYTES, File::open(path)?);
        while let Some(page) = file.fill_buf()?.chunks(PAGE_BYTES).next() {
            let length = page.len();
            hashes.push(hash((hashes.len(), page)));
            file.consume(length);
        }
    }
    Ok(hashes)
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
