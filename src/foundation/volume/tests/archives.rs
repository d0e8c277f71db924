//! Archives, checked against GNU tar in both directions.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use swarmr_volume::archive::{self, Staged};
use tar::{EntryType, Header};

use crate::tree::{MIB, Pair, allocated, assert_equal, listing, populate, random};

fn gnu_tar(directory: &Path, arguments: &[&str], input: &[u8]) -> Vec<u8> {
    let mut command = Command::new("tar");
    command.arg("-C").arg(directory).args(arguments);
    let mut tar = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    tar.stdin.take().unwrap().write_all(input).unwrap();
    let output = tar.wait_with_output().unwrap();
    assert!(output.status.success(), "tar {arguments:?}");
    output.stdout
}

fn backup(root: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    archive::write(root, &mut bytes).unwrap();
    bytes
}

fn restore(root: &Path, archive: &[u8]) -> swarmr_volume::Result<()> {
    Staged::extract(root, archive)?.commit(root)
}

fn restore_stripped(root: &Path, archive: &[u8], count: u32) -> swarmr_volume::Result<()> {
    Staged::extract_stripped(root, archive, Some(count))?.commit(root)
}

fn populated() -> Pair {
    let pair = Pair::new();
    populate(&pair.from);
    pair
}

#[test]
fn a_restore_replaces_everything_with_the_backup() {
    let pair = populated();
    fs::write(pair.to.join("previous"), "gone").unwrap();
    let archive = backup(&pair.from);
    assert!((archive.len() as u64) < 3 * MIB, "holes are not stored");
    restore(&pair.to, &archive).unwrap();
    assert_equal(&pair.from, &pair.to);
    assert!(allocated(&pair.to.join("sparse")) < MIB);
    assert_eq!(fs::read_dir(pair.directory.path()).unwrap().count(), 2);
}

#[test]
fn gnu_tar_extracts_our_archive() {
    let pair = populated();
    // GNU tar sets a default ACL before it extracts the directory's files, which then inherit it.
    fs::remove_file(pair.from.join("shared/older-than-the-acl")).unwrap();
    let arguments = [
        "-xp",
        "--xattrs",
        "--xattrs-include=*",
        "--warning=no-timestamp",
    ];
    gnu_tar(&pair.to, &arguments, &backup(&pair.from));
    assert_equal(&pair.from, &pair.to);
    assert!(allocated(&pair.to.join("sparse")) < MIB);
}

#[test]
fn pax_archives_of_gnu_tar_are_restored_exactly() {
    let pair = populated();
    for version in ["0.0", "0.1", "1.0"] {
        let version = format!("--sparse-version={version}");
        let arguments = ["-c", "--xattrs", "--acls", "--sparse", &version, "."];
        restore(&pair.to, &gnu_tar(&pair.from, &arguments, &[])).unwrap();
        assert_equal(&pair.from, &pair.to);
        assert!(allocated(&pair.to.join("sparse")) < MIB);
    }
}

#[test]
fn other_formats_are_restored_as_gnu_tar_restores_them() {
    let pair = populated();
    let cases: [&[&str]; 4] = [
        &["--format=gnu", "--sparse", "--label=backup", "."],
        &["--format=oldgnu", "."],
        &[
            "--format=ustar",
            "--owner=1",
            "--group=2",
            "--no-recursion",
            ".",
            "link",
            "link",
        ],
        &[
            "--format=v7",
            "--owner=1",
            "--group=2",
            "--no-recursion",
            ".",
            "empty",
            "link",
        ],
    ];
    for (number, case) in cases.into_iter().enumerate() {
        let archive = gnu_tar(&pair.from, &[&["-c"], case].concat(), &[]);
        let expected = pair.directory.path().join(number.to_string());
        fs::create_dir(&expected).unwrap();
        gnu_tar(
            &expected,
            &["-xp", "--numeric-owner", "--warning=no-timestamp"],
            &archive,
        );
        restore(&pair.to, &archive).unwrap();
        assert_equal(&expected, &pair.to);
    }
}

#[test]
fn acls_in_text_form_are_restored() {
    let pair = populated();
    let archive = gnu_tar(&pair.from, &["-c", "--acls", "shared", "zeros"], &[]);
    restore(&pair.to, &archive).unwrap();
    assert_equal(&pair.from.join("shared"), &pair.to.join("shared"));
    let line = |root| {
        listing(root)
            .into_iter()
            .find(|line| line.starts_with("\"zeros"))
    };
    assert_eq!(line(&pair.from).unwrap(), line(&pair.to).unwrap());
}

/// An archive of entries without content, with paths that tar would refuse to write.
fn craft_archive(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (kind, path, link) in entries {
        let mut header = Header::new_gnu();
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.set_link_name_literal(link).unwrap();
        header.set_entry_type(*kind);
        header.set_size(0);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_cksum();
        bytes.extend_from_slice(header.as_bytes());
    }
    bytes.extend_from_slice(&[0; 1024]);
    bytes
}

#[test]
fn a_bad_archive_changes_nothing() {
    use EntryType::{Link, Regular, Symlink};
    let pair = Pair::new();
    fs::write(pair.from.join("file"), random(1_500)).unwrap();
    fs::write(pair.to.join("precious"), "data").unwrap();
    let before = (listing(&pair.from), listing(&pair.to));
    let good = backup(&pair.from);
    let mut damaged = good.clone();
    damaged[1_030] ^= 1;
    let mut cases = vec![
        (damaged, "wrong checksum"),
        (good.repeat(2), "data follows"),
        (vec![0; 10_240], "no entries"),
        (vec![b'x'; 2_000], "not a tar archive"),
        (gnu_tar(&pair.from, &["-cz", "."], &[]), "gzip -dc"),
        (
            craft_archive(&[(Regular, "../from/new", "")]),
            "\"..\" is not allowed",
        ),
        (
            craft_archive(&[(Link, "a", "../from/file")]),
            "\"..\" is not allowed",
        ),
        (
            craft_archive(&[(Symlink, ".", "../from")]),
            "must be a directory",
        ),
        (
            craft_archive(&[(Symlink, "a", "../from"), (Regular, "a/file", "")]),
            "below a symbolic link",
        ),
        (
            craft_archive(&[(Symlink, "a", "../from"), (Link, "b", "a/file")]),
            "not an earlier file",
        ),
    ];
    let cuts = (0..good.len()).step_by(256);
    cases.extend(cuts.map(|length| (good[..length].to_vec(), "truncated")));
    for (archive, expected) in cases {
        let error = restore(&pair.to, &archive).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}, not {expected}");
        assert_eq!((listing(&pair.from), listing(&pair.to)), before);
        assert_eq!(fs::read_dir(pair.directory.path()).unwrap().count(), 2);
    }
}

#[test]
fn missing_parents_are_created_and_the_root_keeps_its_owner() {
    let pair = Pair::new();
    std::os::unix::fs::chown(&pair.to, Some(999), Some(999)).unwrap();
    let root = listing(&pair.to).remove(0);
    let archive = craft_archive(&[(EntryType::Regular, "/a/b/c", "")]);
    restore_stripped(&pair.to, &archive, 0).unwrap();
    assert!(pair.to.join("a/b/c").is_file());
    assert_eq!(listing(&pair.to)[0], root);
}

#[test]
fn a_stripped_top_folder_becomes_the_root() {
    let pair = populated();
    let folder = pair.from.file_name().unwrap().to_str().unwrap();
    let arguments = ["-c", "--xattrs", "--acls", "--sparse", folder];
    let archive = gnu_tar(pair.from.parent().unwrap(), &arguments, &[]);
    let error = restore(&pair.to, &archive).unwrap_err().to_string();
    assert!(error.contains("--strip-components 1 if"), "{error}");
    assert!(swarmr_volume::is_empty(&pair.to).unwrap());
    restore_stripped(&pair.to, &archive, 1).unwrap();
    assert_equal(&pair.from, &pair.to);
}

#[test]
fn only_an_archive_with_one_top_folder_and_no_root_entry_is_ambiguous() {
    // The entries, the folders to strip, and a file of the result or a part of the error.
    let cases: [(&str, Option<u32>, Result<&str, &str>); 14] = [
        ("./ ./db/ ./db/rows", None, Ok("db/rows")),
        ("db/ db/rows index", None, Ok("db/rows")),
        ("db/rows wal/log", None, Ok("wal/log")),
        ("rows", None, Ok("rows")),
        ("./db/ ./db/rows", None, Err("components 1 if")),
        ("._db db/ db/._rows db/rows", None, Err("components 1 if")),
        ("a/b/base/1 a/ a/b/rows", None, Err("components 2 if")),
        ("db/ db/rows", Some(0), Ok("db/rows")),
        ("._db db/ db/rows", Some(1), Ok("rows")),
        ("./ ./_data/ ./_data/rows", Some(1), Ok("rows")),
        ("a/ a/b/ a/b/base/1 a/b/rows", Some(2), Ok("base/1")),
        ("db/rows index", Some(1), Err("use 0 or less")),
        ("db/rows wal/log", Some(1), Err("use 0 or less")),
        ("db/", Some(2), Err("use 1 or less")),
    ];
    for (paths, strip, expected) in cases {
        let pair = Pair::new();
        let entries = Vec::from_iter(paths.split(' ').map(|path| {
            let kind = if path.ends_with('/') {
                EntryType::Directory
            } else {
                EntryType::Regular
            };
            (kind, path, "")
        }));
        let archive = craft_archive(&entries);
        let restored = Staged::extract_stripped(&pair.to, archive.as_slice(), strip)
            .and_then(|staged| staged.commit(&pair.to));
        match (restored, expected) {
            (Ok(()), Ok(file)) => assert!(pair.to.join(file).is_file(), "{paths}"),
            (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
            (restored, _) => panic!("{paths}: {restored:?}"),
        }
    }
}
