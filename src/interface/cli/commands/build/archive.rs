//! Lists the files of a build context, and packs them into a tar archive.

use std::fs::{self, File};
use std::io::{self, Read as _, Write};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use swarmr_api_types::build::MAX_CONTEXT_BYTES;
use swarmr_compose::{Dockerfile, PrivateFiles};
use swarmr_spec::text_file;
use tar::{Builder, Header};

use super::ignore::{IgnoreRules, PatternError, Verdict};
use super::private::PrivateRules;
use crate::connect::input;

/// The name in the archive of a Dockerfile that is not a file of the context.
const ADDED_DOCKERFILE: &str = ".swarmr.Dockerfile";
const IGNORE_FILE: &str = ".dockerignore";

#[derive(Debug, thiserror::Error)]
pub(super) enum ContextError {
    #[error("the build context {} is not a directory", .0.display())]
    NoDirectory(PathBuf),
    #[error("{} does not exist", .0.display())]
    NoDockerfile(PathBuf),
    #[error("cannot read {}: {error}", path.display())]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("{}:{error}", path.display())]
    Pattern { path: PathBuf, error: PatternError },
    #[error("the build context {} is larger than {} GiB", .0.display(), MAX_CONTEXT_BYTES >> 30)]
    TooLarge(PathBuf),
}

fn unreadable(path: &Path) -> impl FnOnce(io::Error) -> ContextError {
    let path = path.to_owned();
    move |error| ContextError::Unreadable { path, error }
}

/// What a build sends of a local directory.
#[derive(Debug, Default)]
pub(super) struct Archive {
    pub(super) root: PathBuf,
    /// The path of `root` in the archive.
    pub(super) prefix: PathBuf,
    /// Paths relative to `root`. A directory precedes its entries, which are sorted by name.
    pub(super) entries: Vec<PathBuf>,
    /// The private files that the ignore file neither excludes nor asks for, relative to `root`.
    pub(super) left_out: Vec<String>,
    /// The file whose rules apply. It need not exist.
    pub(super) ignore_file: PathBuf,
    /// The Dockerfile's path in the archive. Empty for an additional context.
    pub(super) dockerfile_name: String,
    pub(super) dockerfile: Vec<u8>,
    /// The number of regular files.
    pub(super) files: usize,
    pub(super) bytes: u64,
}

/// Decides which files of a context are sent.
struct Filter {
    rules: IgnoreRules,
    private: Option<PrivateRules>,
}

/// What the entries of a directory inherit from it.
#[derive(Default)]
struct Parent {
    verdict: Verdict,
    is_private: bool,
}

impl Archive {
    fn empty(directory: &Path) -> Result<Self, ContextError> {
        if !directory.is_dir() {
            return Err(ContextError::NoDirectory(directory.to_owned()));
        }
        Ok(Self {
            root: directory.canonicalize().map_err(unreadable(directory))?,
            ..Self::default()
        })
    }

    /// Scans an additional context, which becomes the directory `prefix` of the archive.
    pub(super) fn scan_additional(
        directory: &Path,
        prefix: &str,
        private: Option<&PrivateFiles>,
    ) -> Result<Self, ContextError> {
        let mut archive = Self::empty(directory)?;
        archive.prefix = prefix.into();
        archive.entries.push(PathBuf::new());
        archive.add_root(None, private)?;
        Ok(archive)
    }

    /// Without `private`, it sends what Docker would.
    pub(super) fn scan(
        directory: &Path,
        dockerfile: &Dockerfile,
        private: Option<&PrivateFiles>,
    ) -> Result<Self, ContextError> {
        let mut archive = Self::empty(directory)?;
        ADDED_DOCKERFILE.clone_into(&mut archive.dockerfile_name);
        let path = match dockerfile {
            Dockerfile::Default => Some(default_dockerfile(&archive.root)),
            Dockerfile::Path(path) => Some(archive.root.join(path)),
            Dockerfile::Inline(text) => {
                archive.dockerfile = text.clone().into_bytes();
                None
            }
        };
        if let Some(path) = &path {
            archive.read_dockerfile(path)?;
        }
        archive.add_root(path.as_deref(), private)?;
        Ok(archive)
    }

    fn add_root(
        &mut self,
        dockerfile: Option<&Path>,
        private: Option<&PrivateFiles>,
    ) -> Result<(), ContextError> {
        let (ignore_file, rules) = ignore_rules(&self.root, dockerfile)?;
        self.ignore_file = ignore_file;
        let private = private.map(|files| PrivateRules::new(files, &self.root, &self.dockerfile));
        let private = private.transpose().map_err(|error| ContextError::Pattern {
            path: self.root.clone(),
            error,
        })?;
        self.add_directory(
            Path::new(""),
            &Filter { rules, private },
            &Parent::default(),
        )
    }

    fn read_dockerfile(&mut self, path: &Path) -> Result<(), ContextError> {
        self.dockerfile = read(path)?.ok_or_else(|| ContextError::NoDockerfile(path.to_owned()))?;
        // A pipe has no canonical path, and is treated like a file outside the context.
        let real = path.canonicalize().unwrap_or_default();
        if let Some(name) = real.strip_prefix(&self.root).ok().and_then(Path::to_str) {
            name.clone_into(&mut self.dockerfile_name);
        }
        Ok(())
    }

    fn add_directory(
        &mut self,
        directory: &Path,
        filter: &Filter,
        parent: &Parent,
    ) -> Result<(), ContextError> {
        let path = self.root.join(directory);
        let listed = fs::read_dir(&path).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let mut listed = match listed {
            // Such as the data directory of a database on the developer's machine.
            Err(error)
                if parent.verdict.is_ignored && error.kind() == io::ErrorKind::PermissionDenied =>
            {
                return Ok(());
            }
            listed => listed.map_err(unreadable(&path))?,
        };
        listed.sort_by_cached_key(fs::DirEntry::file_name);
        for entry in listed {
            let name = directory.join(entry.file_name());
            let text = name.to_string_lossy();
            let kind = entry.file_type().map_err(unreadable(&entry.path()))?;
            let is_covered = filter
                .private
                .as_ref()
                .is_some_and(|it| it.covers(&text, kind.is_dir()));
            let is_private = (parent.is_private || is_covered) && !filter.rules.asks_for(&text);
            let mut verdict = filter.rules.check(&text, &parent.verdict);
            let is_left_out = is_private && !parent.is_private && !verdict.is_ignored;
            verdict.is_ignored |= is_private;
            let is_ignored = verdict.is_ignored;
            let count = self.entries.len();
            if kind.is_dir() && (!is_ignored || filter.rules.has_exception_below(&text)) {
                self.entries.push(name.clone());
                self.add_directory(
                    &name,
                    filter,
                    &Parent {
                        verdict,
                        is_private,
                    },
                )?;
                if is_ignored && self.entries.len() == count + 1 {
                    self.entries.pop();
                }
            } else if !is_ignored && !kind.is_socket() {
                if kind.is_file() {
                    self.files += 1;
                    self.bytes += entry.metadata().map_err(unreadable(&entry.path()))?.len();
                }
                if self.bytes > MAX_CONTEXT_BYTES {
                    return Err(ContextError::TooLarge(self.root.clone()));
                }
                self.entries.push(name.clone());
            }
            // An exception for a part of `.git` decides on the rest too.
            if is_left_out && self.entries.len() == count {
                self.left_out.push(text.into_owned());
            }
        }
        Ok(())
    }

    /// Writes one archive of all parts. The same files give the same bytes, for any user.
    pub(super) fn write(parts: &[Self], to: &mut dyn Write) -> io::Result<()> {
        let mut tar = Builder::new(to);
        for part in parts {
            part.append_to(&mut tar)?;
        }
        tar.finish()
    }

    fn append_to(&self, tar: &mut Builder<&mut dyn Write>) -> io::Result<()> {
        for name in &self.entries {
            let path = self.root.join(name);
            append(tar, &path, &self.prefix.join(name)).map_err(|error| {
                io::Error::new(error.kind(), format!("{}: {error}", path.display()))
            })?;
        }
        // The engine needs the Dockerfile even if it is ignored.
        let name = Path::new(&self.dockerfile_name);
        if !self.dockerfile_name.is_empty() && !self.entries.iter().any(|it| it == name) {
            let mut header = Header::new_gnu();
            header.set_mode(0o644);
            header.set_uid(0);
            header.set_gid(0);
            header.set_size(self.dockerfile.len() as u64);
            tar.append_data(&mut header, name, self.dockerfile.as_slice())?;
        }
        Ok(())
    }
}

fn default_dockerfile(root: &Path) -> PathBuf {
    let usual = root.join("Dockerfile");
    let lower_case = root.join("dockerfile");
    if !usual.exists() && lower_case.exists() {
        lower_case
    } else {
        usual
    }
}

/// Reads a file, or returns `None` if it does not exist.
fn read(path: &Path) -> Result<Option<Vec<u8>>, ContextError> {
    match File::open(path).and_then(input::bytes) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(unreadable(path)),
    }
}

/// Reads the Dockerfile's own ignore file, or else that of the context. Returns its path too.
fn ignore_rules(
    root: &Path,
    dockerfile: Option<&Path>,
) -> Result<(PathBuf, IgnoreRules), ContextError> {
    let own = dockerfile.map(|path| {
        let mut name = path.as_os_str().to_owned();
        name.push(IGNORE_FILE);
        PathBuf::from(name)
    });
    for path in own.into_iter().chain([root.join(IGNORE_FILE)]) {
        if let Some(bytes) = read(&path)? {
            let text = match text_file::decode(&bytes) {
                Ok(text) => text,
                // As in Docker, a comment in an 8-bit encoding does no harm.
                Err(_) if !bytes.contains(&0) => String::from_utf8_lossy(&bytes).into_owned(),
                Err(error) => return Err(unreadable(&path)(io::Error::other(error))),
            };
            return match IgnoreRules::parse(&text) {
                Ok(rules) => Ok((path, rules)),
                Err(error) => Err(ContextError::Pattern { path, error }),
            };
        }
    }
    Ok((root.join(IGNORE_FILE), IgnoreRules::default()))
}

/// Keeps modification times, as Docker does. The engine's cache ignores them, but compilers with a
/// cache mount and web servers rely on them to notice a change.
fn append(tar: &mut Builder<&mut dyn Write>, path: &Path, name: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    let mut header = Header::new_gnu();
    header.set_metadata(&metadata);
    header.set_mode(metadata.mode() & 0o7777);
    header.set_mtime(u64::try_from(metadata.mtime()).unwrap_or(0));
    header.set_uid(0);
    header.set_gid(0);
    if metadata.is_symlink() {
        return tar.append_link(&mut header, name, fs::read_link(path)?);
    }
    if !metadata.is_file() {
        return tar.append_data(&mut header, name, io::empty());
    }
    let mut content = File::open(path)?.take(metadata.len());
    tar.append_data(&mut header, name, &mut content)?;
    if content.limit() > 0 {
        return Err(io::Error::other("the file changed while it was read"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};
    use std::os::unix::net::UnixListener;

    use tempfile::TempDir;

    use super::*;

    fn directory(files: &[(&str, &str)]) -> TempDir {
        let directory = tempfile::tempdir().unwrap();
        for (name, content) in files {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        directory
    }

    fn packed(directory: &Path, dockerfile: &Dockerfile) -> Vec<u8> {
        let mut bytes = Vec::new();
        let archive = Archive::scan(directory, dockerfile, None).unwrap();
        Archive::write(&[archive], &mut bytes).unwrap();
        bytes
    }

    fn names(directory: &Path, dockerfile: &Dockerfile) -> String {
        let bytes = packed(directory, dockerfile);
        let mut tar = tar::Archive::new(bytes.as_slice());
        let entries = tar.entries().unwrap().map(Result::unwrap);
        let names = entries.map(|it| it.path().unwrap().display().to_string());
        names.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn ignored_files_are_left_out_except_the_dockerfile() {
        let rules = "Dockerfile\n.*\ndocs\nmedia\n!**/keep\n**/*.pyc";
        let directory = directory(&[
            (".dockerignore", rules),
            (".env", ""),
            ("Dockerfile", "FROM a"),
            ("app/b.py", ""),
            ("app/a.py", ""),
            ("app/a.pyc", ""),
            ("docs/deep/keep", ""),
            ("docs/other", ""),
            ("media/other", ""),
        ]);
        assert_eq!(
            names(directory.path(), &Dockerfile::Default),
            "app app/a.py app/b.py docs docs/deep docs/deep/keep Dockerfile"
        );
    }

    #[test]
    fn an_ignore_file_is_applied_or_refused_however_it_was_saved() {
        let directory = directory(&[("Dockerfile", "FROM a"), (".env", "")]);
        let root = directory.path();
        for rules in [&b"# a\r.*\rb\r"[..], b"\xff\xfe.\0*\0", b"# \xe9\n.*"] {
            fs::write(root.join(IGNORE_FILE), rules).unwrap();
            assert_eq!(names(root, &Dockerfile::Default), "Dockerfile");
        }
        fs::write(root.join(IGNORE_FILE), b".\0\0\0*\0\0\0").unwrap();
        let error = Archive::scan(root, &Dockerfile::Default, None).unwrap_err();
        assert!(error.to_string().contains("save it as UTF-8"), "{error}");
    }

    #[test]
    fn a_dockerfile_may_be_outside_and_have_its_own_ignore_file() {
        let directory = directory(&[
            ("prod.Dockerfile", "FROM a"),
            ("prod.Dockerfile.dockerignore", "b\n.dockerignore"),
            ("app/.dockerignore", "a"),
            ("app/a", ""),
            ("app/b", ""),
        ]);
        let context = directory.path().join("app");
        let outside = Dockerfile::Path("../prod.Dockerfile".to_owned());
        assert_eq!(names(&context, &outside), "a .swarmr.Dockerfile");
        let inline = Dockerfile::Inline("FROM b".to_owned());
        assert_eq!(
            names(&context, &inline),
            ".dockerignore b .swarmr.Dockerfile"
        );
        symlink("../prod.Dockerfile", context.join("dockerfile")).unwrap();
        let linked = Archive::scan(&context, &Dockerfile::Default, None).unwrap();
        assert_eq!(linked.dockerfile_name, ADDED_DOCKERFILE);
        assert_eq!(linked.dockerfile, b"FROM a");
    }

    #[test]
    fn links_modes_and_long_names_survive_and_sockets_do_not() {
        let long = format!("{}/file", "d".repeat(150));
        let directory = directory(&[("Dockerfile", ""), ("run.sh", "exit"), (&long, "long")]);
        let root = directory.path();
        fs::set_permissions(root.join("run.sh"), fs::Permissions::from_mode(0o750)).unwrap();
        symlink("../nowhere", root.join("link")).unwrap();
        symlink(".", root.join("loop")).unwrap();
        let _socket = UnixListener::bind(root.join("socket")).unwrap();
        let bytes = packed(root, &Dockerfile::Default);
        assert_eq!(bytes, packed(root, &Dockerfile::Default));

        let copy = tempfile::tempdir().unwrap();
        let copy = copy.path();
        tar::Archive::new(bytes.as_slice()).unpack(copy).unwrap();
        let script = copy.join("run.sh").metadata().unwrap();
        assert_eq!(script.mode() & 0o7777, 0o750);
        let original = root.join("run.sh").metadata().unwrap();
        assert_eq!(script.mtime(), original.mtime());
        assert_eq!(fs::read_to_string(copy.join(long)).unwrap(), "long");
        for (link, target) in [("link", "../nowhere"), ("loop", ".")] {
            assert_eq!(fs::read_link(copy.join(link)).unwrap(), Path::new(target));
        }
        assert!(!copy.join("socket").exists());
    }

    #[test]
    fn an_oversized_context_is_refused_before_it_is_read() {
        let directory = directory(&[("Dockerfile", "FROM a")]);
        let sparse = File::create(directory.path().join("dump")).unwrap();
        sparse.set_len(MAX_CONTEXT_BYTES).unwrap();
        let error = Archive::scan(directory.path(), &Dockerfile::Default, None).unwrap_err();
        assert!(matches!(error, ContextError::TooLarge(_)), "{error}");
    }
}
