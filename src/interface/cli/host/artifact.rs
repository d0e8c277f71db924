//! A file that installs swarmr on a host: a release archive, a package or the program itself.

use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use digest_io::IoWrapper;
use sha2::{Digest as _, Sha256};

use crate::connect::context::Context;
use crate::connect::input;
use crate::output::failure::{Exit, Failure};

/// The list of checksums that is published beside the artifacts.
const CHECKSUMS: &str = "SHA256SUMS";
/// The length of an ELF header up to and including the machine.
const HEADER_BYTES: u64 = 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Artifact {
    pub(crate) path: PathBuf,
    pub(crate) kind: Kind,
    pub(crate) architecture: Architecture,
    /// In lower-case hexadecimal.
    pub(crate) sha256: String,
    pub(crate) size: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Program,
    Archive,
    Deb,
    Rpm,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Architecture {
    Amd64,
    Arm64,
}

impl Architecture {
    /// Accepts the kernel's names and Debian's.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        match name {
            "x86_64" | "amd64" => Some(Self::Amd64),
            "aarch64" | "arm64" => Some(Self::Arm64),
            _ => None,
        }
    }

    fn of_program(header: &[u8]) -> Option<Self> {
        match header.get(18..20)? {
            [62, 0] => Some(Self::Amd64),
            [183, 0] => Some(Self::Arm64),
            _ => None,
        }
    }

    fn in_file_name(name: &str) -> Option<Self> {
        let name = name.replace("x86_64", "amd64");
        name.rsplit(['-', '_', '.']).find_map(Self::parse)
    }
}

impl fmt::Display for Architecture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        })
    }
}

impl Artifact {
    /// Reads an artifact whose checksum is one of `expected`, or, if there are none, the one in the
    /// `SHA256SUMS` beside it.
    pub(crate) fn open(path: &Path, expected: &[String]) -> Result<Self, Failure> {
        let artifact = Self::read(path)?;
        let expected = match expected {
            [] => vec![published_checksum(path)?],
            given => given.to_vec(),
        };
        if expected
            .iter()
            .any(|it| it.eq_ignore_ascii_case(&artifact.sha256))
        {
            return Ok(artifact);
        }
        Err(Failure::new(
            Exit::Denied,
            format!(
                "{}: its SHA-256 checksum is {}, expected {}",
                path.display(),
                artifact.sha256,
                expected.join(" or ")
            ),
        )
        .next("The file is damaged or is not the one that was published. Download it again."))
    }

    /// Returns what hosts get by default: this program, or the Linux files of a client's release.
    pub(crate) fn of_this_release(context: &Context) -> Result<Vec<Self>, Failure> {
        let program = super::launch::this_program()?;
        if !context.is_client_only {
            return Ok(vec![Self::read(&program)?]);
        }
        // On macOS, the path may be that of a link to the program.
        let program = program.canonicalize().unwrap_or(program);
        Self::all_in(&program.with_file_name("../share/swarmr"))
    }

    fn all_in(directory: &Path) -> Result<Vec<Self>, Failure> {
        let list = input::file_text(directory.join(CHECKSUMS)).unwrap_or_default();
        let artifacts = list
            .lines()
            .filter_map(|line| line.split_whitespace().nth(1))
            .filter(|name| name.contains("-linux-"))
            .map(|name| directory.join(name))
            .filter(|path| path.is_file())
            .map(|path| Self::open(&path, &[]))
            .collect::<Result<Vec<_>, _>>()?;
        if artifacts.is_empty() {
            let message = format!(
                "this program is only a client, and {} has none for Linux hosts",
                directory.display()
            );
            return Err(Failure::usage(message).next(
                "Put the release's Linux archives and SHA256SUMS there, as install.sh does, \
                 or give init a file with --artifact.",
            ));
        }
        Ok(artifacts)
    }

    fn read(path: &Path) -> Result<Self, Failure> {
        let unreadable = |error: io::Error| Failure::error(format!("{}: {error}", path.display()));
        let unusable = |reason: &str| Failure::usage(format!("{}: {reason}", path.display()));
        if file_name(path).contains("-darwin-") {
            return Err(unusable(
                "this is the client for macOS, and hosts need a file for Linux",
            ));
        }
        let mut file = File::open(path).map_err(unreadable)?;
        let mut header = Vec::new();
        let mut start = (&mut file).take(HEADER_BYTES);
        start.read_to_end(&mut header).map_err(unreadable)?;
        let kind = match header.as_slice() {
            [0x7f, b'E', b'L', b'F', ..] => Kind::Program,
            [0x1f, 0x8b, ..] => Kind::Archive,
            [0xed, 0xab, 0xee, 0xdb, ..] => Kind::Rpm,
            other if other.starts_with(b"!<arch>\n") => Kind::Deb,
            _ => return Err(unusable("not a .tar.gz, a .deb, an .rpm or a program")),
        };
        let architecture = match kind {
            Kind::Program => Architecture::of_program(&header)
                .ok_or_else(|| unusable("the program is for neither amd64 nor arm64"))?,
            _ => Architecture::in_file_name(&file_name(path)).ok_or_else(|| {
                unusable("the name does not contain amd64 or arm64; keep the release's file name")
            })?,
        };
        let mut digest = IoWrapper(Sha256::new());
        let size = io::copy(&mut header.as_slice().chain(file), &mut digest).map_err(unreadable)?;
        Ok(Self {
            path: path.to_owned(),
            kind,
            architecture,
            sha256: hex::encode(digest.0.finalize()),
            size,
        })
    }
}

fn file_name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

fn published_checksum(path: &Path) -> Result<String, Failure> {
    let list = path.with_file_name(CHECKSUMS);
    let missing = |reason: String| {
        Failure::usage(format!("cannot verify {}: {reason}", path.display())).next(
            "Put the release's SHA256SUMS beside the file, or give its checksum with --sha256.",
        )
    };
    let text =
        input::file_text(&list).map_err(|error| missing(format!("{}: {error}", list.display())))?;
    let checksum = find_checksum(&text, &file_name(path)).map(str::to_owned);
    checksum.ok_or_else(|| missing(format!("{} does not list it", list.display())))
}

/// Finds a file's checksum in the output of `sha256sum`.
pub(crate) fn find_checksum<'a>(list: &'a str, name: &str) -> Option<&'a str> {
    list.lines().find_map(|line| {
        let (checksum, file) = line.trim().split_once([' ', '\t'])?;
        let file = file.trim_start_matches([' ', '*']);
        (file.strip_prefix("./").unwrap_or(file) == name).then_some(checksum)
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const DEB: &[u8] = b"!<arch>\n";
    const DEB_SHA256: &str = "f0a17a43c74d2fe5474fa2fd29c8f14799e777d7d75a2cc4d11c20a6e7b161c5";

    #[test]
    fn kind_and_architecture_are_recognized() {
        let directory = tempfile::tempdir().unwrap();
        let read = |name: &str, content: &[u8]| {
            let path = directory.path().join(name);
            fs::write(&path, content).unwrap();
            let found = Artifact::read(&path).map_err(|it| it.message.to_string());
            found.map(|it| format!("{:?} {} {}", it.kind, it.architecture, it.size))
        };
        let program = [b"\x7fELF".as_slice(), &[0; 14], &[183, 0, 1]].concat();
        assert_eq!(read("a-amd64", &program).unwrap(), "Program arm64 21");
        assert_eq!(read("a_1_arm64.deb", DEB).unwrap(), "Deb arm64 8");
        let rpm = read("a-1.x86_64.rpm", b"\xed\xab\xee\xdb");
        assert_eq!(rpm.unwrap(), "Rpm amd64 4");
        let archive = read("a-linux-amd64.tar.gz", b"\x1f\x8b");
        assert_eq!(archive.unwrap(), "Archive amd64 2");
        assert!(read("a.deb", DEB).unwrap_err().contains("the name does"));
        assert!(read("a", b"").unwrap_err().contains("not a .tar.gz"));
    }

    #[test]
    fn a_client_finds_the_linux_files_of_its_release() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        assert!(
            Artifact::all_in(directory)
                .unwrap_err()
                .message
                .contains("only a client")
        );
        let names = ["a-linux-amd64", "a-darwin-arm64", "a-linux-arm64"];
        fs::write(
            directory.join(CHECKSUMS),
            names.map(|name| format!("{DEB_SHA256}  {name}\n")).concat(),
        )
        .unwrap();
        for name in &names[..2] {
            fs::write(directory.join(name), DEB).unwrap();
        }
        assert_eq!(Artifact::all_in(directory).unwrap().len(), 1);
        assert!(
            Artifact::read(&directory.join(names[1]))
                .unwrap_err()
                .message
                .contains("macOS")
        );
        fs::write(directory.join(names[2]), b"!<arch>\ndamaged").unwrap();
        assert_eq!(Artifact::all_in(directory).unwrap_err().exit, Exit::Denied);
    }

    #[test]
    fn an_artifact_needs_a_matching_checksum() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a_amd64.deb");
        fs::write(&path, DEB).unwrap();
        let refusal = |given: &[String]| Artifact::open(&path, given).unwrap_err().message;
        assert!(refusal(&[]).contains("cannot verify"));
        assert!(refusal(&["00".to_owned()]).contains("expected 00"));
        Artifact::open(&path, &["00".to_owned(), DEB_SHA256.to_uppercase()]).unwrap();

        let list = directory.path().join(CHECKSUMS);
        fs::write(&list, format!("{DEB_SHA256}  other.deb\n")).unwrap();
        assert!(refusal(&[]).contains("does not list it"));
        fs::write(&list, format!("00  b\n{DEB_SHA256} *./a_amd64.deb \t\r\n")).unwrap();
        assert_eq!(Artifact::open(&path, &[]).unwrap().sha256, DEB_SHA256);
        fs::write(&path, b"!<arch>\nchanged").unwrap();
        assert!(refusal(&[]).contains(&format!("expected {DEB_SHA256}")));
    }
}
