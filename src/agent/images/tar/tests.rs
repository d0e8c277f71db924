use std::io::Write as _;
use std::process::{Command, Stdio};

use proptest::prelude::*;

use super::*;

/// Builds a tar archive of these files.
pub(in crate::images) fn tar(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut tar = Vec::new();
    for (path, content) in files {
        tar.extend(file_header(path, content.len() as u64));
        tar.extend(*content);
        tar.extend(vec![
            0;
            usize::try_from(padding(content.len() as u64)).unwrap()
        ]);
    }
    tar.extend(END);
    tar
}

/// Reads all entries of an archive, supplied in chunks of `piece` bytes.
fn read(tar: &[u8], piece: usize) -> Result<Vec<(Entry, Vec<u8>)>, TarError> {
    let mut reader = TarReader::default();
    let mut found: Vec<(Entry, Vec<u8>)> = Vec::new();
    for piece in tar.chunks(piece) {
        reader.push(piece);
        while let Some(part) = reader.next()? {
            match part {
                Part::Entry(entry) => found.push((entry, Vec::new())),
                Part::Data(data) => found.last_mut().unwrap().1.extend(data),
            }
        }
    }
    reader.finish().map(|()| found)
}

proptest! {
    #[test]
    fn what_was_written_is_read_however_it_comes(
        files in prop::collection::vec(("[a-z]{1,20}/[a-z]{1,20}", prop::collection::vec(any::<u8>(), 0..1500)), 0..5),
        piece in 1..2000usize,
    ) {
        let given: Vec<(&str, &[u8])> = files.iter().map(|(path, content)| (path.as_str(), content.as_slice())).collect();
        let found = read(&tar(&given), piece).unwrap();
        let found: Vec<(&str, &[u8])> = found.iter().map(|(entry, content)| (entry.path.as_str(), content.as_slice())).collect();
        prop_assert_eq!(found, given);
    }

    #[test]
    fn damaged_files_are_refused_or_read_but_never_more_than_there_is(
        content in prop::collection::vec(any::<u8>(), 0..1500),
        cut in 0..4096usize,
        place in 0..4096usize,
        byte in any::<u8>(),
    ) {
        let whole = tar(&[("a", &content), ("b", b"more")]);
        // The reader accepts a single zero block as the end, too.
        let cut = cut % (whole.len() - END.len() / 2);
        prop_assert!(read(&whole[..cut], 700).is_err());
        let mut damaged = whole.clone();
        let place = place % damaged.len();
        damaged[place] = byte;
        let read = read(&damaged, 700).unwrap_or_default();
        let bytes: usize = read.iter().map(|(_, content)| content.len()).sum();
        prop_assert!(bytes <= damaged.len());
    }
}

#[test]
fn a_size_that_is_a_lie_ends_in_a_file_that_breaks_off() {
    let mut lying = Vec::from(file_header("layer.tar", u64::MAX / 2));
    lying.extend([7; 600]);
    assert_eq!(read(&lying, 512), Err(TarError::Truncated { at: 1112 }));
    let mut attribute = file_header("long", 1 << 40);
    attribute[156] = b'x';
    let sum = format!("{:06o}\0 ", checksum(&attribute));
    attribute[148..156].copy_from_slice(sum.as_bytes());
    let refused = read(&attribute, 512);
    assert_eq!(refused, Err(TarError::Attributes { bytes: 1 << 40 }));
}

#[test]
fn what_others_write_is_read() {
    let folder = tempfile::tempdir().unwrap();
    let long = "long".repeat(40);
    std::fs::write(folder.path().join(&long), "content").unwrap();
    std::os::unix::fs::symlink(&long, folder.path().join("link")).unwrap();
    for format in ["gnu", "pax"] {
        let made = Command::new("tar")
            .args(["--format", format, "-cf", "-", "-C"])
            .arg(folder.path())
            .arg(".")
            .output()
            .unwrap();
        let found = read(&made.stdout, 999).unwrap();
        let find = |path: &str| found.iter().find(|(entry, _)| entry.path == path).unwrap();
        assert_eq!(
            find("./link").0.kind,
            EntryKind::Link(long.clone()),
            "{format}"
        );
        assert_eq!(find(&format!("./{long}")).1, b"content", "{format}");
    }
}

#[test]
fn others_read_what_is_written() {
    let tar = tar(&[("blobs/sha256/a", b"one"), ("manifest.json", b"[]")]);
    let mut list = Command::new("tar")
        .args(["-xOf", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    list.stdin.take().unwrap().write_all(&tar).unwrap();
    let listed = list.wait_with_output().unwrap();
    assert_eq!(listed.stdout, b"one[]");
    let huge = file_header("huge", 1 << 40);
    assert_eq!(number(&huge[124..136]), Some(1 << 40));
}
