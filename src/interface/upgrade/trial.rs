//! A new program, unpacked into a directory beside the installed one.
//!
//! That file system allows execution, unlike many state directories, and a rename within it installs
//! the program atomically.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use flate2::bufread::MultiGzDecoder;
use swarmr_protocol::upgrade::{ARTIFACT_BYTES_MAX, ArtifactFormat, UpgradeArtifact};
use swarmr_spec::Digest;

use crate::store::{Store, digest_of, verify};
use crate::{package, subcommand, tool};

const DIRECTORY: &str = ".swarmr-upgrade";
const PROGRAM: &str = "swarmr";
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// Deadline for a program to print its version.
const RUN_DEADLINE: Duration = Duration::from_secs(30);

/// Dropping it removes the directory.
#[derive(Debug)]
pub(crate) struct Trial {
    directory: PathBuf,
    installed: PathBuf,
    pub(crate) program: PathBuf,
}

impl Trial {
    /// Unpacks the artifact's program beside `installed`, and returns the program's digest too.
    pub(crate) async fn unpack(
        store: &Store,
        artifact: UpgradeArtifact,
        installed: &Path,
    ) -> Result<(Self, Digest)> {
        let stored = store.artifact(artifact.digest);
        let source = stored.clone();
        let verified = tool::blocking(move || {
            let verified = verify(&source, artifact.digest);
            if verified.is_err() {
                // The client then sends it again.
                let _ = fs::remove_file(&source);
            }
            verified
        });
        verified.await.context("the stored artifact is damaged")?;
        let trial = Self::create(installed)?;
        let source = if artifact.format.is_package() {
            let contents = trial.directory.join("contents");
            package::write_contents(artifact.format, &stored, &contents).await?;
            contents
        } else {
            stored
        };
        let program = trial.program.clone();
        let digest = tool::blocking(move || match artifact.format {
            ArtifactFormat::Program => {
                write_program(File::open(source)?, &program)?;
                Ok(artifact.digest)
            }
            _ => {
                extract(&source, &program)?;
                digest_of(&program)
            }
        });
        let directory = trial.directory.display();
        let digest = digest.await;
        let digest = digest
            .with_context(|| format!("cannot unpack the {} into {directory}", artifact.format))?;
        Ok((trial, digest))
    }

    fn create(installed: &Path) -> Result<Self> {
        let directory = installed.with_file_name(DIRECTORY);
        // An interrupted switch may have left it. If it stays, creating it fails.
        let _ = fs::remove_dir_all(&directory);
        fs::create_dir(&directory).with_context(|| {
            format!(
                "cannot create {}, so the daemon cannot replace its program",
                directory.display()
            )
        })?;
        Ok(Self {
            program: directory.join(installed.file_name().unwrap_or(PROGRAM.as_ref())),
            installed: installed.to_owned(),
            directory,
        })
    }

    /// Runs the program, and returns its name and version.
    pub(crate) async fn version(&self) -> Result<String> {
        let output = tool::run(tool::command(&self.program).arg("--version"), RUN_DEADLINE).await;
        let output = output.context("the new program does not run on this host")?;
        let version: String = output
            .lines()
            .next()
            .unwrap_or_default()
            .chars()
            .take(100)
            .collect();
        ensure!(
            version.starts_with("swarmr "),
            "the new program is not swarmr: its version is {version:?}"
        );
        Ok(version)
    }

    /// Returns the newest format level that the program supports, or `None` if it is too old to tell.
    pub(crate) async fn level(&self) -> Option<u32> {
        let mut command = tool::command(&self.program);
        command.args([subcommand::NAME, subcommand::LEVEL]);
        tool::run(&mut command, RUN_DEADLINE)
            .await
            .ok()?
            .parse()
            .ok()
    }

    /// Replaces the installed program.
    pub(crate) fn install(&self) -> Result<()> {
        let what = || format!("cannot replace {}", self.installed.display());
        fs::rename(&self.program, &self.installed).with_context(what)?;
        let parent = File::open(self.directory.join("..")).with_context(what)?;
        parent.sync_all().with_context(what)
    }
}

impl Drop for Trial {
    fn drop(&mut self) {
        // Otherwise the next trial removes it.
        let _ = fs::remove_dir_all(&self.directory);
    }
}

/// Returns whether a daemon's `/proc/PID/exe` is a program on trial.
pub(crate) fn is_on_trial(executable: &Path) -> bool {
    executable
        .parent()
        .is_some_and(|directory| directory.ends_with(DIRECTORY))
}

/// Returns the path of the installed program, given a daemon's `/proc/PID/exe`.
pub(crate) fn installed_path(executable: &Path) -> PathBuf {
    let replaced = executable
        .to_str()
        .and_then(|it| it.strip_suffix(" (deleted)"));
    let path = replaced.map_or(executable, Path::new);
    match (path.parent(), path.file_name()) {
        (Some(directory), Some(name)) if directory.ends_with(DIRECTORY) => {
            directory.with_file_name(name)
        }
        _ => path.to_owned(),
    }
}

/// Copies the program out of a tar file. Nothing else is unpacked, so the file's paths do not matter.
fn extract(source: &Path, program: &Path) -> Result<()> {
    let mut file = BufReader::new(File::open(source)?);
    let reader: Box<dyn Read> = if file.fill_buf()?.starts_with(&GZIP_MAGIC) {
        Box::new(MultiGzDecoder::new(file))
    } else {
        Box::new(file)
    };
    let mut archive = tar::Archive::new(reader);
    for entry in archive.entries()? {
        let entry = entry?;
        if entry.header().entry_type().is_file() && is_program(&entry.path()?) {
            return write_program(entry, program);
        }
    }
    bail!("it contains no program named {PROGRAM}")
}

/// A package also has a shell completion with the program's name.
fn is_program(path: &Path) -> bool {
    let path = path.strip_prefix(".").unwrap_or(path);
    path.ends_with(PROGRAM) && (path.iter().count() <= 2 || path.ends_with("bin/swarmr"))
}

fn write_program(content: impl Read, path: &Path) -> Result<()> {
    let mut file = File::create_new(path)?;
    let bytes = io::copy(&mut content.take(ARTIFACT_BYTES_MAX + 1), &mut file)?;
    ensure!(
        bytes <= ARTIFACT_BYTES_MAX,
        "the program is larger than {} MiB",
        ARTIFACT_BYTES_MAX >> 20
    );
    file.set_permissions(fs::Permissions::from_mode(0o755))?;
    Ok(file.sync_all()?)
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    /// Stores an archive with these files, and unpacks it beside `directory/swarmr`.
    async fn unpack(directory: &Path, files: &[(&str, &str)]) -> Result<Trial> {
        let path = directory.join("archive");
        let gzip = GzEncoder::new(File::create(&path)?, Compression::fast());
        let mut archive = tar::Builder::new(gzip);
        for (name, content) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, name, content.as_bytes())?;
        }
        archive.into_inner()?.finish()?;
        let artifact = UpgradeArtifact {
            digest: digest_of(&path)?,
            format: ArtifactFormat::Archive,
        };
        let store = Store::new(directory);
        store.import(&path, artifact.digest)?;
        let (trial, _) = Trial::unpack(&store, artifact, &directory.join("swarmr")).await?;
        Ok(trial)
    }

    #[tokio::test]
    async fn the_installed_program_changes_only_when_the_new_one_is_installed() {
        let directory = tempfile::tempdir().unwrap();
        let installed = directory.path().join("swarmr");
        fs::write(&installed, "old").unwrap();
        let script = "#!/bin/sh\n[ \"$1\" = --version ] && echo swarmr 9.0\n";
        let files = [
            ("usr/share/bash-completion/completions/swarmr", "completion"),
            ("swarmr-9.0-linux-amd64/swarmr", script),
        ];
        let trial = unpack(directory.path(), &files).await.unwrap();
        assert_eq!(trial.version().await.unwrap(), "swarmr 9.0");
        assert_eq!(trial.level().await, None);
        assert_eq!(installed_path(&trial.program), installed);
        assert_eq!(fs::read_to_string(&installed).unwrap(), "old");
        trial.install().unwrap();
        drop(trial);
        assert_eq!(fs::read_to_string(&installed).unwrap(), script);
        assert!(!directory.path().join(DIRECTORY).exists());
    }

    #[tokio::test]
    async fn an_artifact_without_a_working_swarmr_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let missing = unpack(directory.path(), &[("README", "")])
            .await
            .unwrap_err();
        assert!(format!("{missing:#}").contains("no program named swarmr"));
        assert!(!directory.path().join(DIRECTORY).exists());
        for (script, reason) in [
            ("#!/bin/sh\necho no libc >&2; exit 1\n", "no libc"),
            ("#!/bin/sh\necho other 1.0\n", "is not swarmr"),
        ] {
            let trial = unpack(directory.path(), &[("swarmr", script)])
                .await
                .unwrap();
            let error = format!("{:#}", trial.version().await.unwrap_err());
            assert!(error.contains(reason), "{error}");
        }
    }

    #[test]
    fn the_installed_path_is_found_from_any_running_daemon() {
        for executable in [
            "/usr/bin/swarmr",
            "/usr/bin/swarmr (deleted)",
            "/usr/bin/.swarmr-upgrade/swarmr (deleted)",
        ] {
            assert_eq!(
                installed_path(Path::new(executable)),
                Path::new("/usr/bin/swarmr")
            );
        }
        assert!(is_program(Path::new("./usr/bin/swarmr")));
    }
}
