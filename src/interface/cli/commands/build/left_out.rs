//! Reports the private files that a build does not get, and refuses a Dockerfile that uses one.
//!
//! A Dockerfile uses a file if a source names it or a path within it, if a source has nothing else, or if
//! a command names its copy. A file with variables for a bundler is used by any source that would copy it.
//! A line in `.dockerignore` settles each case, because a file that it excludes is not reported.

use std::collections::BTreeSet;
use std::path::Path;

use swarmr_api_types::build::dockerfile::ContextReads;
use swarmr_spec::text_file;

use super::archive::Archive;
use super::ignore::{Pattern, escaped};
use crate::output::SafeText;
use crate::output::failure::Failure;

const MAX_LISTED: usize = 10;
/// Bundlers read these variables from `.env`, and silently build without them.
const BUNDLED_PREFIXES: [&str; 7] = [
    "EXPO_PUBLIC_",
    "GATSBY_",
    "NEXT_PUBLIC_",
    "NUXT_PUBLIC_",
    "REACT_APP_",
    "VITE_",
    "VUE_APP_",
];
/// Within `$(…)`, their failure does not fail a build.
const GIT_COMMANDS: [&str; 3] = ["git describe", "git log", "git rev-"];

/// Returns the line that reports what a context leaves out.
pub(super) fn note(archive: &Archive) -> Option<String> {
    let first = archive.left_out.first()?;
    let listed = &archive.left_out[..archive.left_out.len().min(MAX_LISTED)];
    let rest = match archive.left_out.len() - listed.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(format!(
        "Left out of the build: {}{rest}. To send one, add a line such as \"!{}\" to {}",
        listed.join(", "),
        escaped(first),
        archive.ignore_file.display()
    ))
}

/// What a build takes from its contexts.
pub(super) struct Needs<'a> {
    pub(super) reads: &'a ContextReads,
    /// The names of its arguments.
    pub(super) args: Vec<&'a str>,
}

impl Needs<'_> {
    /// Returns an error for each file that the build uses and does not get. `from` names an additional context.
    pub(super) fn missed(&self, archive: &Archive, from: Option<&str>) -> Vec<String> {
        let paths = self
            .reads
            .paths
            .iter()
            .filter(|it| it.from.as_deref() == from);
        let sources = Vec::from_iter(paths.filter_map(|it| Pattern::of_source(&it.pattern)));
        let files = archive.left_out.iter();
        let used = files.filter(|file| sources.iter().any(|it| self.uses(it, file, archive)));
        used.map(|file| {
            format!(
                "the build uses {file}, which may be confidential: add \"!{line}\" to {} to send it, or \
                 \"{line}\" to build without it",
                archive.ignore_file.display(),
                line = escaped(file)
            )
        })
        .collect()
    }

    fn uses(&self, source: &Pattern, file: &str, archive: &Archive) -> bool {
        if source.names(file) || source.is_below(file) {
            return true;
        }
        let Some(copy) = copy_of(source, Path::new(file)) else {
            return false;
        };
        let has_other_files = || {
            let mut sent = archive.entries.iter();
            sent.any(|it| copy_of(source, it).is_some() && !archive.root.join(it).is_dir())
        };
        self.reads.commands.iter().any(|it| mentions(it, &copy))
            || self.has_bundled_variable(&archive.root.join(file))
            || !(source.matches("") || has_other_files())
    }

    fn has_bundled_variable(&self, file: &Path) -> bool {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        // Reading a pipe would block.
        if !name.starts_with(".env") || !file.is_file() {
            return false;
        }
        let bytes = std::fs::read(file).unwrap_or_default();
        let text = text_file::decode_lossy(&bytes);
        let names = text_file::lines(&text).filter_map(|line| Some(line.split_once(['=', ':'])?.0));
        let mut names = names.map(|name| name.trim().trim_start_matches("export").trim_start());
        names.any(|name| {
            BUNDLED_PREFIXES.iter().any(|it| name.starts_with(it)) && !self.args.contains(&name)
        })
    }
}

/// Fails if there are any `errors` from [`Needs::missed`].
pub(crate) fn refuse(errors: BTreeSet<String>) -> Result<(), Failure> {
    if errors.is_empty() {
        return Ok(());
    }
    Err(Failure::usage(SafeText::join(errors, "\n")).next(
        "Nothing was built. What a build copies stays in the image; a build secret or an argument passes a single value.",
    ))
}

/// Returns the path that a file gets below the destination of `source`, if that copies it.
fn copy_of(source: &Pattern, file: &Path) -> Option<String> {
    let selected = file
        .ancestors()
        .find(|it| source.matches(&it.to_string_lossy()))?;
    let directory = if selected == file {
        file.parent()?
    } else {
        selected
    };
    Some(
        file.strip_prefix(directory)
            .ok()?
            .to_string_lossy()
            .into_owned(),
    )
}

/// Returns whether a command has a path that leads to `file` from some directory.
fn mentions(command: &str, file: &str) -> bool {
    let needle = format!("/{file}/");
    let mut paths = command.split(|it: char| !it.is_alphanumeric() && !"._-/".contains(it));
    paths.any(|path| !path.starts_with("/run/secrets/") && format!("/{path}/").contains(&needle))
        || (file == ".git" && GIT_COMMANDS.iter().any(|it| command.contains(it)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use swarmr_api_types::build::BuildRequest;
    use swarmr_api_types::build::dockerfile::Inputs;
    use swarmr_compose::{Dockerfile, PrivateFiles};
    use tempfile::TempDir;

    use super::*;

    const MARKER: &str = "plum-4711";
    const PRIVATE: [&str; 9] = [
        ".env",
        ".env.staging",
        ".git/HEAD",
        ".git/config",
        "app/.env",
        "compose.yaml",
        "deploy/preview.env",
        "secrets/key[1]",
        "secrets/key[1].staging",
    ];

    fn project() -> TempDir {
        let project = tempfile::tempdir().unwrap();
        let public = [".env.example", "app/main.py", "lib/.env/bin/python"];
        let files = PRIVATE.map(|it| (it, MARKER)).into_iter();
        for (name, content) in files.chain(public.map(|it| (it, "public"))) {
            let path = project.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
        }
        project
    }

    fn scan(root: &Path, rules: &str, dockerfile: &str) -> Archive {
        std::fs::write(root.join(".dockerignore"), rules).unwrap();
        let path = |name: &str| root.join(name).display().to_string();
        let private = PrivateFiles {
            compose_files: [path("compose.yaml")].into(),
            secrets: ["secrets/key[1]", "deploy/*.env", "link", "."]
                .map(path)
                .into(),
            ..PrivateFiles::default()
        };
        let dockerfile = Dockerfile::Inline(format!("FROM a\n{dockerfile}"));
        Archive::scan(root, &dockerfile, Some(&private)).unwrap()
    }

    fn missed(archive: &Archive, args: Vec<&str>) -> String {
        let reads = Inputs::of(&archive.dockerfile, &BuildRequest::default(), "amd64").reads;
        let errors = Needs {
            reads: &reads,
            args,
        }
        .missed(archive, None);
        let lines = errors.iter().filter_map(|error| error.split('"').nth(1));
        Vec::from_iter(lines).join(" ")
    }

    #[test]
    fn no_private_file_is_in_the_archive() {
        let project = project();
        let root = project.path();
        std::fs::write(root.join("target"), MARKER).unwrap();
        std::fs::create_dir(root.join("alice")).unwrap();
        for name in ["ca.pem", "cert.pem", "key.pem", "swarmr.env"] {
            std::fs::write(root.join("alice").join(name), MARKER).unwrap();
        }
        symlink("target", root.join("link")).unwrap();
        let mut bytes = Vec::new();
        Archive::write(&[scan(root, "", "COPY . .")], &mut bytes).unwrap();
        let text = String::from_utf8_lossy(&bytes);
        assert!(!text.contains(MARKER));
        assert_eq!(text.matches("public").count(), 3);
    }

    #[test]
    fn only_an_exception_that_names_a_private_file_sends_it() {
        let project = project();
        for (rules, expected) in [
            ("!.env", ".env"),
            (".env*\n!.env.staging", ".env.staging"),
            ("!**/.env", ".env app/.env"),
            ("!.git", ".git/HEAD .git/config"),
            ("!.git/HEAD", ".git/HEAD"),
            ("!secrets/key\\[1\\]", "secrets/key[1]"),
            ("!.env\n.env", ""),
            ("*\n!app\n!secrets/*\n!**/*.env", ""),
        ] {
            let entries = scan(project.path(), rules, "").entries;
            let sent = PRIVATE
                .into_iter()
                .filter(|file| entries.iter().any(|it| it == Path::new(file)));
            assert_eq!(Vec::from_iter(sent).join(" "), expected, "{rules}");
        }
    }

    #[test]
    fn a_dockerfile_that_uses_a_private_file_is_refused_with_the_line_to_add() {
        let project = project();
        for (dockerfile, expected) in [
            ("COPY . .\nRUN node -p process.env", ""),
            ("COPY * app /a/", ""),
            ("COPY --chown=1 ./.env /a/", "!.env"),
            ("ADD [\".env*\", \"/a/\"]", "!.env !.env.staging"),
            ("COPY .git/HEAD /a", "!.git"),
            ("COPY deploy /a", "!deploy/preview.env"),
            ("RUN --mount=source=.git,target=/a true", "!.git"),
            ("COPY . .\nRUN echo $(git describe) >a", "!.git"),
            ("COPY app /a\nCMD . /a/.env; serve", "!app/.env"),
            ("COPY app/main.py /a\nRUN touch .env", ""),
            (
                "COPY . .\nRUN --mount=type=secret,id=.env cat /run/secrets/.env",
                "",
            ),
            ("COPY compose.yaml /a", ""),
            ("COPY --from=b .env /a", ""),
            ("COPY .env /a\nFROM b", ""),
        ] {
            let archive = scan(project.path(), "", dockerfile);
            assert_eq!(missed(&archive, Vec::new()), expected, "{dockerfile}");
            let settled = scan(project.path(), &expected.replace(' ', "\n"), dockerfile);
            assert_eq!(missed(&settled, Vec::new()), "", "{dockerfile}");
        }
    }

    #[test]
    fn a_bundler_does_not_silently_lose_its_variables() {
        let project = project();
        let root = project.path();
        std::fs::write(root.join(".env"), "A=1\nVITE_API=/api\n").unwrap();
        let archive = scan(root, "", "COPY . .");
        assert_eq!(missed(&archive, Vec::new()), "!.env");
        assert_eq!(missed(&archive, vec!["VITE_API"]), "");
        assert_eq!(missed(&scan(root, ".env", "COPY . ."), Vec::new()), "");
    }

    #[test]
    fn a_bundlers_variables_are_found_in_each_form_of_assignment() {
        let project = project();
        let root = project.path();
        for (line, expected) in [
            ("export\tVITE_API=/api", "!.env"),
            ("export  VITE_API = /api", "!.env"),
            ("VITE_API: /api?a=b", "!.env"),
            ("# VITE_API=/api", ""),
            ("NOTE=VITE_API: /api", ""),
        ] {
            std::fs::write(root.join(".env"), line).unwrap();
            let archive = scan(root, "", "COPY . .");
            assert_eq!(missed(&archive, Vec::new()), expected, "{line}");
            assert_eq!(missed(&archive, vec!["VITE_API"]), "", "{line}");
        }
    }

    #[test]
    fn a_bundlers_variables_are_found_however_the_file_was_saved() {
        let project = project();
        let root = project.path();
        let marked = "\u{feff}VITE_API=/api\r\n";
        let utf16 = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
        let latin1 = b"# caf\xe9\nVITE_API=/api\n";
        for bytes in [marked.as_bytes(), &utf16, latin1, b"A=1\rVITE_API=/api\r"] {
            std::fs::write(root.join(".env.production"), bytes).unwrap();
            let archive = scan(root, "", "COPY . .");
            assert_eq!(missed(&archive, Vec::new()), "!.env.production");
            assert_eq!(missed(&archive, vec!["VITE_API"]), "");
        }
    }
}
