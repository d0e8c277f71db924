//! The files that a deployment keeps out of its builds, because `COPY . .` would put them into an image.
//!
//! They are `.git`, `.env`, clients' credentials, the files that the project declares or mounts as keys, and the counterparts that other
//! environments have of them, such as `.env.staging`. An exception in `.dockerignore` that names one sends
//! it. A Compose file rarely has a credential, so it is also sent if the Dockerfile names it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use swarmr_compose::PrivateFiles;

use super::ignore::{IgnoreRules, PatternError, Verdict, escaped};

/// The extensions of the counterparts that have no confidential values, and that builds often copy.
const PUBLIC_EXTENSIONS: [&str; 5] = ["dist", "example", "pub", "sample", "template"];

/// The private files of one build context.
#[derive(Debug)]
pub(super) struct PrivateRules {
    rules: IgnoreRules,
    root: PathBuf,
}

impl PrivateRules {
    /// `root` is the canonical path of the context. A `*` in `files` stands for the name of any environment.
    pub(super) fn new(
        files: &PrivateFiles,
        root: &Path,
        dockerfile: &[u8],
    ) -> Result<Self, PatternError> {
        let dockerfile = String::from_utf8_lossy(dockerfile);
        let is_named = |file: &str| {
            let name = file.rsplit('/').next().unwrap_or(file);
            let mut lines = dockerfile.lines();
            lines.any(|line| !line.trim_start().starts_with('#') && line.contains(name))
        };
        let compose_files = files.compose_files.iter().filter(|file| !is_named(file));
        let paths = compose_files.chain(&files.secrets).map(PathBuf::from);
        let paths = paths.chain([root.join(".env")]).filter(|it| !it.is_dir());
        // The content of a link is in its target.
        let real = paths.flat_map(|it| [location(&it), it.canonicalize().ok()]);
        let inner = real.flatten().filter_map(|path| {
            let inner = path.strip_prefix(root).ok()?.to_string_lossy();
            Some(format!("/{}", escaped(&inner)))
        });
        let declared = BTreeSet::from_iter(inner);
        let mut lines = vec!["**/.env".to_owned(), "**/.env.*".to_owned()];
        lines.extend(declared.iter().map(|file| format!("{file}.*")));
        lines.extend(PUBLIC_EXTENSIONS.map(|extension| format!("!**/*.{extension}")));
        lines.extend(declared);
        Ok(Self {
            rules: IgnoreRules::parse(&lines.join("\n"))?,
            root: root.to_owned(),
        })
    }

    /// `path` is relative to the context.
    pub(super) fn covers(&self, path: &str, is_directory: bool) -> bool {
        // A directory named `.env` is usually a Python virtual environment.
        path.rsplit('/').next() == Some(".git")
            || (is_directory && is_client_bundle(&self.root.join(path)))
            || (!is_directory && self.rules.check(path, &Verdict::default()).is_ignored)
    }
}

/// Recognizes the credentials that `client create` writes to the working directory.
fn is_client_bundle(directory: &Path) -> bool {
    let mut files = ["key.pem", "cert.pem", "ca.pem"].into_iter();
    files.all(|name| directory.join(name).is_file())
}

/// Returns whether a counterpart is a template such as `.env.example`, or a public key.
pub(crate) fn is_public(name: &str) -> bool {
    name.rsplit_once('.')
        .is_some_and(|(_, extension)| PUBLIC_EXTENSIONS.contains(&extension))
}

/// Resolves the links among the directories of a file, as far as those exist.
fn location(file: &Path) -> Option<PathBuf> {
    let file = std::path::absolute(file).ok()?;
    let mut directories = file.ancestors().skip(1);
    directories.find_map(|it| Some(it.canonicalize().ok()?.join(file.strip_prefix(it).ok()?)))
}
