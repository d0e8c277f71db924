//! Keeps the mounts of a directory and of one within it on the same files.
//!
//! A directory within a data directory is a subpath of that one's volume. A directory around a data
//! directory cannot be shipped, because the copy would never show what is written there.

use std::collections::BTreeSet;
use std::path::Path;

use super::choice::Replacement;
use super::{LocalMount, LocalPath, relative};
use crate::application::Application;
use crate::load::Request;

impl Application {
    pub(super) fn join_nested(&self, planned: &mut [(LocalMount, Replacement)], request: &Request) {
        let volumes = planned
            .iter()
            .filter(|it| matches!(it.1, Replacement::Volume { .. }));
        let volumes = BTreeSet::from_iter(volumes.map(|it| it.0.source.clone()));
        let mounted = BTreeSet::from_iter(planned.iter().map(|(mount, _)| {
            (
                mount.service.clone(),
                mount.source.clone(),
                mount.target.clone(),
            )
        }));
        for (mount, replacement) in planned {
            // What is deployed may have data where it is.
            let deployed = self.deployed_mount(mount, request);
            if deployed.is_some_and(|it| it.sub_path().is_none()) {
                continue;
            }
            let is_hidden = |inner: &str, rest: &str| {
                let target = format!("{}/{rest}", mount.target.trim_end_matches('/'));
                mounted.contains(&(mount.service.clone(), inner.to_owned(), target))
            };
            // The outermost directory sorts first.
            let outer = volumes
                .iter()
                .find_map(|it| Some((it, below(&mount.source, it)?)));
            if let Some((root, path)) = outer.filter(|_| self.is_directory(mount, request)) {
                *replacement = Replacement::SubPath {
                    root: root.clone(),
                    path: path.to_owned(),
                };
            } else if matches!(replacement, Replacement::Directory(_))
                && let Some(inner) = volumes.iter().find(|inner| {
                    below(inner, &mount.source).is_some_and(|rest| !is_hidden(inner, rest))
                })
            {
                let [outer, inner] =
                    [&mount.source, inner].map(|it| relative(it, &request.folder.path));
                *replacement = Replacement::Refusal(format!(
                    "cannot ship {outer}, because {inner} in it becomes a volume; mount {inner} at its \
                     place below {} too, or mount only what the service needs",
                    mount.target
                ));
            }
        }
    }

    fn is_directory(&self, mount: &LocalMount, request: &Request) -> bool {
        match self.inspect(&mount.source, request) {
            LocalPath::Missing => !mount.is_named_as_file(),
            LocalPath::File(_) => false,
            LocalPath::Directory(_) => true,
            LocalPath::Unfit { is_directory, .. } => is_directory,
        }
    }
}

/// Returns the rest of `path` if it is within `directory`.
fn below<'a>(path: &'a str, directory: &str) -> Option<&'a str> {
    let rest = Path::new(path).strip_prefix(directory).ok()?;
    rest.to_str().filter(|it| !it.is_empty())
}
