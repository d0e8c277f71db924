//! Resolves the destination of a copy by the rules of `cp -a`, as Docker's client does.

use anyhow::anyhow;

/// The type of file at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FileKind {
    Missing,
    /// Anything other than a directory, including links and devices.
    File,
    Directory,
}

/// The source of a copy.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) kind: FileKind,
    /// Whether only the directory's contents are copied, as in `DIR/.`.
    pub(super) only_content: bool,
    /// The last component of the path.
    pub(super) name: String,
}

/// Returns the final path of the copy, or why the source cannot be copied to `to`.
pub(super) fn resolve_destination(
    source: &Source,
    to: &str,
    existing: FileKind,
) -> anyhow::Result<String> {
    match (source.kind, existing) {
        (FileKind::Directory, FileKind::File) => {
            Err(anyhow!("cannot copy a directory to {to}: it is a file"))
        }
        (FileKind::Directory, FileKind::Directory) if source.only_content => Ok(to.to_owned()),
        (_, FileKind::Directory) => Ok(format!("{}/{}", to.trim_end_matches('/'), source.name)),
        (FileKind::File, FileKind::Missing) if to.ends_with('/') => {
            Err(anyhow!("no such directory: {to}"))
        }
        (FileKind::Directory, FileKind::Missing) => Ok(to.trim_end_matches('/').to_owned()),
        _ => Ok(to.to_owned()),
    }
}

/// Returns the last component of a path, which is empty for the root.
pub(super) fn base_name(path: &str) -> String {
    let path = path.trim_end_matches("/.").trim_end_matches('/');
    path.rsplit('/').next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_destination_follows_the_rules_of_cp() {
        let resolved = |kind, only_content, to: &str, existing| {
            let name = "src".to_owned();
            let source = Source {
                kind,
                only_content,
                name,
            };
            resolve_destination(&source, to, existing).ok()
        };
        let at = |path: &str| Some(path.to_owned());
        for (kind, only_content, to, existing, expected) in [
            (
                FileKind::File,
                false,
                "/a/new",
                FileKind::Missing,
                at("/a/new"),
            ),
            (FileKind::File, false, "/a/new/", FileKind::Missing, None),
            (
                FileKind::File,
                false,
                "/a/old",
                FileKind::File,
                at("/a/old"),
            ),
            (
                FileKind::File,
                false,
                "/a",
                FileKind::Directory,
                at("/a/src"),
            ),
            (FileKind::File, false, "/", FileKind::Directory, at("/src")),
            (
                FileKind::Directory,
                false,
                "/a/new/",
                FileKind::Missing,
                at("/a/new"),
            ),
            (FileKind::Directory, false, "/a/old", FileKind::File, None),
            (
                FileKind::Directory,
                false,
                "/a",
                FileKind::Directory,
                at("/a/src"),
            ),
            (
                FileKind::Directory,
                true,
                "/a",
                FileKind::Directory,
                at("/a"),
            ),
            (
                FileKind::Directory,
                true,
                "/a/new",
                FileKind::Missing,
                at("/a/new"),
            ),
        ] {
            let got = resolved(kind, only_content, to, existing);
            assert_eq!(
                got, expected,
                "{kind:?} {only_content} to {to}, {existing:?}"
            );
        }
    }

    #[test]
    fn the_base_name_is_the_last_component() {
        for (path, name) in [
            ("/etc/hosts", "hosts"),
            ("/etc/", "etc"),
            ("/etc/.", "etc"),
            ("/", ""),
        ] {
            assert_eq!(base_name(path), name, "{path}");
        }
    }
}
