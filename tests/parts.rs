//! Checks which parts of `scripts/test --full` run, and which results count. It uses a project with three
//! parts, each of which runs the variable of its name as a command.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use tempfile::TempDir;

const TEST_SCRIPT: &str = r#"#!/bin/bash
[[ $1 != --list-parts ]] || exec printf '%s\n' a b c
echo -n "$2" >&2
eval "${!2}"
"#;

struct Project(TempDir);

impl Project {
    fn new() -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        let scripts = project.0.path().join("checkout/scripts");
        fs::create_dir_all(&scripts).unwrap();
        let runner = include_str!("../scripts/run-parts");
        for (name, content) in [("test", TEST_SCRIPT), ("run-parts", runner)] {
            fs::write(scripts.join(name), content).unwrap();
            fs::set_permissions(scripts.join(name), fs::Permissions::from_mode(0o755)).unwrap();
        }
        assert_eq!(project.sh("git init -q").0, 0);
        project.commit();
        project
    }

    fn commit(&self) {
        let commit = "git add -A && git -c user.name=a -c user.email=a@example.com commit -qm a";
        assert_eq!(self.sh(commit).0, 0);
    }

    /// Returns the exit code and standard error, which has the parts that ran.
    fn sh(&self, command: &str) -> (i32, String) {
        let output = Command::new("sh")
            .args(["-c", command])
            .current_dir(self.0.path().join("checkout"))
            .env("SWARMR_IMAGE_CACHE", self.0.path().join("cache"))
            .env("GIT_CONFIG_GLOBAL", "/dev/null")
            .output()
            .unwrap();
        let stderr = String::from_utf8(output.stderr).unwrap();
        (output.status.code().unwrap(), stderr)
    }

    #[track_caller]
    fn assert_runs(&self, command: &str, code: i32, parts: &str) {
        assert_eq!(self.sh(command), (code, parts.to_owned()));
    }
}

#[test]
fn a_run_resumes_with_the_parts_that_have_not_passed() {
    let project = Project::new();
    project.assert_runs("scripts/run-parts a", 0, "a");
    project.assert_runs("b=false scripts/run-parts", 1, "bc");
    project.assert_runs("scripts/run-parts", 0, "b");
    project.assert_runs("scripts/run-parts", 0, "");
    project.assert_runs("c=false scripts/run-parts c", 1, "c");
    project.assert_runs("scripts/run-parts", 0, "c");
    assert_eq!(project.sh("scripts/run-parts d").0, 2);
}

#[test]
fn a_result_counts_only_for_the_files_of_its_commit() {
    let project = Project::new();
    project.assert_runs("scripts/run-parts", 0, "abc");
    project.assert_runs("touch new; scripts/run-parts", 0, "abc");
    project.assert_runs("scripts/run-parts", 0, "abc");
    project.commit();
    assert_eq!(project.sh("b='touch newer' scripts/run-parts").0, 1);
    project.assert_runs("rm newer; scripts/run-parts", 0, "bc");
}
