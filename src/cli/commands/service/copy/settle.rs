//! Resolves the destination of a copy by the rules of `cp -a`, as Docker's client does. Pure.

/// The type of file at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Missing,
    /// Anything other than a directory, including links and devices.
    File,
    Folder,
}

/// The source of a copy.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) kind: Kind,
    /// Whether only the directory's contents are copied, as in `FOLDER/.`.
    pub(super) only_content: bool,
    /// The last component of the path.
    pub(super) name: String,
}

/// Returns the final path of the copy, or why the source cannot be copied to `to`.
pub(super) fn settle(source: &Source, to: &str, there: Kind) -> Result<String, String> {
    match (source.kind, there) {
        (Kind::Folder, Kind::File) => {
            Err(format!("{to} is a file, a folder cannot be copied to it"))
        }
        (Kind::Folder, Kind::Folder) if source.only_content => Ok(to.to_owned()),
        (_, Kind::Folder) => Ok(format!("{}/{}", to.trim_end_matches('/'), source.name)),
        (Kind::File, Kind::Missing) if to.ends_with('/') => Err(format!("there is no folder {to}")),
        (Kind::Folder, Kind::Missing) => Ok(to.trim_end_matches('/').to_owned()),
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
    fn a_copy_comes_to_be_where_cp_puts_it() {
        let settled = |kind, only_content, to: &str, there| {
            let name = "src".to_owned();
            let source = Source {
                kind,
                only_content,
                name,
            };
            settle(&source, to, there).ok()
        };
        let at = |path: &str| Some(path.to_owned());
        for (kind, only_content, to, there, wanted) in [
            (Kind::File, false, "/a/new", Kind::Missing, at("/a/new")),
            (Kind::File, false, "/a/new/", Kind::Missing, None),
            (Kind::File, false, "/a/old", Kind::File, at("/a/old")),
            (Kind::File, false, "/a", Kind::Folder, at("/a/src")),
            (Kind::File, false, "/", Kind::Folder, at("/src")),
            (Kind::Folder, false, "/a/new/", Kind::Missing, at("/a/new")),
            (Kind::Folder, false, "/a/old", Kind::File, None),
            (Kind::Folder, false, "/a", Kind::Folder, at("/a/src")),
            (Kind::Folder, true, "/a", Kind::Folder, at("/a")),
            (Kind::Folder, true, "/a/new", Kind::Missing, at("/a/new")),
        ] {
            let got = settled(kind, only_content, to, there);
            assert_eq!(got, wanted, "{kind:?} {only_content} to {to}, {there:?}");
        }
    }

    #[test]
    fn a_path_is_called_by_its_last_part() {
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
