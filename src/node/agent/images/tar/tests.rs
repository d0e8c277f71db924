use std::io::Write as _;
use std::process::{Command, Stdio};

use proptest::prelude::*;

use super::*;

/// Builds a tar archive of these files.
fn tar(files: &[(&str, &[u8])]) -> Vec<u8> {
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

/// Reads all entries of an archive, supplied in chunks of `chunk_bytes` bytes.
fn read(tar: &[u8], chunk_bytes: usize) -> Result<Vec<(Entry, Vec<u8>)>, TarError> {
    let (sender, chunks) = mpsc::channel(tar.len() + 1);
    for chunk in tar.chunks(chunk_bytes) {
        sender.try_send(Bytes::copy_from_slice(chunk)).unwrap();
    }
    drop(sender);
    let mut found: Vec<(Entry, Vec<u8>)> = Vec::new();
    read_parts(ChannelReader::new(chunks), |part| {
        match part {
            Part::Entry(entry) => found.push((entry, Vec::new())),
            Part::Data(data) => found.last_mut().unwrap().1.extend(data),
        }
        ControlFlow::Continue(())
    })?;
    Ok(found)
}

/// Builds a GNU header of any type.
fn header(kind: EntryType, bytes: u64) -> Vec<u8> {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(bytes);
    header.as_gnu_mut().unwrap().set_real_size(0);
    header.set_cksum();
    header.as_bytes().to_vec()
}

proptest! {
    #[test]
    fn archives_round_trip_with_any_chunk_size(
        files in prop::collection::vec(("[a-z]{1,20}/[a-z]{1,20}", prop::collection::vec(any::<u8>(), 0..1500)), 0..5),
        chunk_bytes in 1..2000usize,
    ) {
        let given: Vec<(&str, &[u8])> = files.iter().map(|(path, content)| (path.as_str(), content.as_slice())).collect();
        let found = read(&tar(&given), chunk_bytes).unwrap();
        let found: Vec<(&str, &[u8])> = found.iter().map(|(entry, content)| (entry.path.as_str(), content.as_slice())).collect();
        prop_assert_eq!(found, given);
    }

    #[test]
    fn truncation_is_detected_and_corruption_adds_no_content(
        content in prop::collection::vec(any::<u8>(), 0..1500),
        cut in 0..4096usize,
        index in 0..4096usize,
        byte in any::<u8>(),
    ) {
        let whole = tar(&[("a", &content), ("b", b"more")]);
        // The reader accepts a single zero block as the end, too.
        let cut = cut % (whole.len() - END.len() / 2);
        prop_assert!(read(&whole[..cut], 700).is_err());
        let mut damaged = whole.clone();
        let index = index % damaged.len();
        damaged[index] = byte;
        let read = read(&damaged, 700).unwrap_or_default();
        let bytes: usize = read.iter().map(|(_, content)| content.len()).sum();
        prop_assert!(bytes <= damaged.len());
    }
}

#[test]
fn an_overstated_size_is_reported_as_truncation() {
    let mut overstated = Vec::from(file_header("layer.tar", u64::MAX / 2));
    overstated.extend([7; 600]);
    assert_eq!(
        read(&overstated, 512),
        Err(TarError::Truncated { at: 1112 })
    );
}

#[test]
fn pax_and_gnu_headers_are_limited_but_content_is_not() {
    let large = vec![7; 1 << 20];
    let archive = tar(&[("a", &large), ("empty", b""), ("b", &large)]);
    assert_eq!(read(&archive, 100_000).unwrap().len(), 3);
    for kind in [
        EntryType::XHeader,
        EntryType::GNULongName,
        EntryType::GNULongLink,
    ] {
        let oversized = [header(kind, 1 << 40), large.clone()].concat();
        assert_eq!(read(&oversized, 4096), Err(TarError::HeadersTooLarge));
        let after_file = [&archive[..BLOCK + large.len()], &oversized].concat();
        assert_eq!(read(&after_file, 4096), Err(TarError::HeadersTooLarge));
    }
}

#[test]
fn invalid_headers_and_sparse_files_are_rejected() {
    let result = read(&[b'x'; 2 * BLOCK], 512);
    assert!(matches!(result, Err(TarError::Damaged { at: 512, .. })));
    let sparse = [&header(EntryType::GNUSparse, 0), END].concat();
    assert_eq!(read(&sparse, 512), Err(TarError::Sparse));
}

#[test]
fn archives_from_gnu_tar_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let long = "long".repeat(40);
    std::fs::write(dir.path().join(&long), "content").unwrap();
    std::os::unix::fs::symlink(&long, dir.path().join("link")).unwrap();
    for format in ["gnu", "pax"] {
        let output = Command::new("tar")
            .args(["--format", format, "-cf", "-", "-C"])
            .arg(dir.path())
            .arg(".")
            .output()
            .unwrap();
        let found = read(&output.stdout, 999).unwrap();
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
fn gnu_tar_reads_the_written_archives() {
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
    assert_eq!(Header::from_byte_slice(&huge).size().unwrap(), 1 << 40);
}
