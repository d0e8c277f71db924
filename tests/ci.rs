//! Checks that `.ci/run` rebuilds what has changed and nothing else, whatever a checkout's
//! modification times are. It runs on a project of one small program.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use tempfile::TempDir;

const MANIFEST: &str = "[package]\nname = \"sample\"\nedition = \"2024\"\n[workspace]\n";
const MAIN: &str = "mod word;\nfn main() { print!(\"{}\", word::WORD); }\n";
/// Both have the same length, so only their content tells them apart.
const OLD: &str = "pub const WORD: &str = \"old\";\n";
const NEW: &str = "pub const WORD: &str = \"new\";\n";
const TEST_SCRIPT: &str =
    "#!/bin/sh\nset -e\ncargo build --offline\n\"$CARGO_TARGET_DIR/debug/sample\"\n";

struct Project {
    directory: TempDir,
}

struct Run {
    passed: bool,
    printed: String,
    log: String,
}

impl Run {
    #[track_caller]
    fn assert_prints(&self, word: &str) {
        assert!(self.passed, "{}", self.log);
        assert_eq!(self.printed, word, "{}", self.log);
    }

    fn compiled(&self) -> bool {
        self.log.contains("Compiling sample")
    }
}

impl Project {
    /// Returns a project that has been built once, and prints "old".
    fn built() -> Self {
        let project = Self {
            directory: tempfile::tempdir().unwrap(),
        };
        project.write(".ci/run", include_str!("../.ci/run"));
        project.write("scripts/prepare", "#!/bin/sh\n");
        project.write("scripts/test", TEST_SCRIPT);
        project.write("Cargo.toml", MANIFEST);
        project.write("src/main.rs", MAIN);
        project.write("src/word.rs", OLD);
        let first = project.run();
        first.assert_prints("old");
        assert!(first.compiled(), "{}", first.log);
        project
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join("checkout").join(name)
    }

    fn cache(&self) -> PathBuf {
        self.directory.path().join("cache")
    }

    /// Writes a file that looks older than any build.
    fn write(&self, name: &str, text: &str) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        set_modified(&path, SystemTime::UNIX_EPOCH + Duration::from_secs(1));
    }

    fn run(&self) -> Run {
        let output = Command::new("bash")
            .arg(self.path(".ci/run"))
            .env("SWARMR_IMAGE_CACHE", self.cache())
            .env("CARGO_TERM_COLOR", "never")
            .env("CARGO_TERM_QUIET", "false")
            .env_remove("RUSTC_WORKSPACE_WRAPPER")
            .output()
            .unwrap();
        Run {
            passed: output.status.success(),
            printed: String::from_utf8_lossy(&output.stdout).into_owned(),
            log: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

fn set_modified(path: &Path, time: SystemTime) {
    File::open(path).unwrap().set_modified(time).unwrap();
}

#[test]
fn a_new_checkout_of_the_same_code_compiles_nothing() {
    let project = Project::built();
    project.write("README.md", "Not code.\n");
    set_modified(&project.path("src/word.rs"), SystemTime::now());
    let run = project.run();
    run.assert_prints("old");
    assert!(!run.compiled(), "{}", run.log);
}

#[test]
fn a_changed_and_then_reverted_file_is_compiled_each_time() {
    let project = Project::built();
    project.write("src/word.rs", NEW);
    project.run().assert_prints("new");
    project.write("src/word.rs", OLD);
    project.run().assert_prints("old");
}

#[test]
fn a_removed_file_fails_the_build_until_it_returns() {
    let project = Project::built();
    fs::remove_file(project.path("src/word.rs")).unwrap();
    let run = project.run();
    assert!(!run.passed, "{}", run.log);
    assert!(run.log.contains("file not found"), "{}", run.log);
    project.write("src/word.rs", NEW);
    project.run().assert_prints("new");
}

#[test]
fn a_program_that_is_no_longer_built_cannot_be_run() {
    let project = Project::built();
    project.write("Cargo.toml", &MANIFEST.replace("sample", "renamed"));
    let run = project.run();
    assert!(!run.passed, "{}", run.log);
    assert!(run.log.contains("Compiling renamed"), "{}", run.log);
}

#[test]
fn a_change_is_compiled_after_the_clock_was_set_back() {
    let project = Project::built();
    let moved = Command::new("find")
        .arg(project.cache())
        .args(["-exec", "touch", "--date=tomorrow", "{}", "+"])
        .status();
    assert!(moved.unwrap().success());
    project.write("src/word.rs", NEW);
    project.run().assert_prints("new");
}
