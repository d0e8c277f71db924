//! Runs the shell blocks of docs/production.md after the tutorial's first deployment, and the jobs of
//! its workflows. MinIO replaces S3.

use anyhow::{Context as _, Result, ensure};
use testhosts::{assert_cases, eventually};

use super::super::WAIT_LIMIT;
use super::super::disaster::{SECRET_KEY, Storage, write_credentials};
use super::{DEPLOYED_STEPS, NAME, Step, Tutorial, cases, contains, run};

const PAGE: &str = include_str!("../../../docs/production.md");
const STEPS: [(&str, Step); 8] = [
    ("console", console),
    ("staging", staging),
    ("secret", change_secret),
    ("bucket", bucket),
    ("backups", run),
    ("ci", deploy_branch),
    ("previews", previews),
    ("restore", restore),
];

struct Workflow {
    text: &'static str,
    /// The top-level keys that apply to every job.
    shared: &'static [&'static str],
    job_indent: &'static str,
    command_prefix: &'static str,
}

const WORKFLOWS: [Workflow; 2] = [
    Workflow {
        text: include_str!("../../../docs/workflows/github.yml"),
        shared: &["env"],
        job_indent: "  ",
        command_prefix: "- run: ",
    },
    Workflow {
        text: include_str!("../../../docs/workflows/gitlab.yml"),
        shared: &["variables", "default"],
        job_indent: "",
        command_prefix: "- ",
    },
];

/// Publishes a release whose program runs the one under test.
const PUBLISH: &str = r#"mkdir ~/release && cd ~/release && for name in swarmr-9-linux-{amd64,arm64}; do
    mkdir $name && printf '#!/bin/sh\nexec %s "$@"\n' $(type -P swarmr) >$name/swarmr && tar -czf $name.tar.gz $name
done && sha256sum *.tar.gz >SHA256SUMS"#;

impl Workflow {
    /// Runs a job for pull request 12, in a fresh home directory and a checkout with another name.
    fn run(&self, tutorial: &Tutorial, job: &str) -> Result<String> {
        let job = format!("{}{job}", self.job_indent);
        let mut script = String::new();
        let mut has_checkout = false;
        for key in self.shared.iter().copied().chain([job.as_str()]) {
            let found = self.text.split_once(&format!("\n{key}:\n"));
            let (_, rest) = found.with_context(|| format!("the workflow has no {key}"))?;
            let block = rest.split("\n\n").next().unwrap_or(rest);
            has_checkout = block.contains("actions/checkout")
                || (block.contains("script:") && !block.contains("GIT_STRATEGY: none"));
            for line in block.lines().map(str::trim) {
                if let Some(command) = line.strip_prefix(self.command_prefix) {
                    if !command.starts_with("if: ") {
                        script += &format!("{command}\n");
                    }
                } else if line.starts_with(char::is_uppercase) {
                    script += &format!("export {}\n", line.replacen(": ", "=", 1));
                }
            }
        }
        let script = script
            .replace("${{ github.event.number }}", "12")
            .replace("${{ secrets.", "${")
            .replace("${{ vars.", "${")
            .replace(" }}", "}");
        let script = format!(
            "set -euo pipefail; exec 2>&1; . ~/ci-secrets
             SWARMR_URL=file://$HOME/release CI_MERGE_REQUEST_IID=12
             cd $(mktemp -d ~/checkout.XXXX); if {has_checkout}; then cp -a ~/notes/. .; fi
             HOME=$(mktemp -d ~/runner.XXXX)\n{script}"
        );
        let output = tutorial.client().sh(&script)?.ok()?;
        println!("{output}");
        Ok(output)
    }
}

#[test]
fn every_block_has_a_step() -> Result<()> {
    cases(PAGE, &STEPS).map(drop)
}

#[test]
fn extended_the_production_guide_and_its_workflows_work_as_written() -> Result<()> {
    let mut all = cases(super::PAGE, &super::STEPS)?;
    all.truncate(DEPLOYED_STEPS);
    all.extend(cases(PAGE, &STEPS)?);
    assert_cases(|| Tutorial::new(1), all);
    Ok(())
}

fn get(tutorial: &Tutorial, subdomain: &str) -> Result<String> {
    tutorial.shell(&format!("curl -sS --fail https://{subdomain}{NAME}/"))
}

fn console(tutorial: &Tutorial, script: &str) -> Result<()> {
    let output = tutorial.shell(script)?;
    contains(&output, ">>>")?;
    contains(&output, "/health")
}

fn staging(tutorial: &Tutorial, script: &str) -> Result<()> {
    contains(&tutorial.shell(script)?, "https://staging.")?;
    contains(&get(tutorial, "staging.")?, r#""notes":[]"#)?;
    contains(&get(tutorial, "")?, "hello")?;
    let removed = tutorial.shell("swarmr stack rm --volumes -E staging")?;
    contains(&removed, "volume notes-staging_data")
}

fn change_secret(tutorial: &Tutorial, script: &str) -> Result<()> {
    contains(&tutorial.shell(script)?, "ALTER ROLE")?;
    eventually("the services are updated", 3 * WAIT_LIMIT, || {
        let inspect = "swarmr service inspect -f '{{.UpdateStatus.State}}' notes_db notes_web";
        contains(&tutorial.shell(inspect)?, "completed\ncompleted")
    })?;
    contains(&get(tutorial, "")?, "hello")
}

fn bucket(tutorial: &Tutorial, script: &str) -> Result<()> {
    let storage = Storage::new(tutorial.client())?;
    write_credentials(tutorial.client(), SECRET_KEY)?;
    let variables = storage.variables();
    run(tutorial, &format!("{script}\n{variables}; cd notes"))
}

/// Runs a block that creates a client, and stores its credentials as the secret `name`.
fn create_client(tutorial: &Tutorial, script: &str, name: &str) -> Result<()> {
    let output = tutorial.shell(script)?;
    ensure!(!output.contains("warning"), "{output}");
    let mut lines = output.lines();
    let value = lines.find_map(|line| line.strip_prefix("SWARMR_CREDENTIALS="));
    let value = value.context("no credentials were printed")?;
    run(tutorial, &format!("echo {name}={value} >>~/ci-secrets"))
}

fn deploy_branch(tutorial: &Tutorial, script: &str) -> Result<()> {
    let installer = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/install");
    let publish = format!("{PUBLISH} && cp '{installer}' install.sh");
    tutorial.client().sh(&publish)?.ok()?;
    let database = tutorial.containers("notes_db")?;
    let web = tutorial.containers("notes_web")?;
    create_client(tutorial, script, "SWARMR_PRODUCTION")?;
    tutorial.post_notes(&tutorial.hosts[1])?;
    ensure!(tutorial.containers("notes_web")? == web, "web restarted");
    for (workflow, title) in WORKFLOWS.iter().zip(["Notes!", "Notes!!"]) {
        run(tutorial, "sed -i 's/\"Notes/&!/' app.py")?;
        workflow.run(tutorial, "production")?;
        contains(&get(tutorial, "")?, title)?;
    }
    ensure!(tutorial.containers("notes_db")? == database, "db restarted");
    Ok(())
}

fn previews(tutorial: &Tutorial, script: &str) -> Result<()> {
    create_client(tutorial, script, "SWARMR_PREVIEWS")?;
    for workflow in &WORKFLOWS {
        contains(&workflow.run(tutorial, "preview")?, "https://preview-12.")?;
        // The second preview has the name of the first, and must not find its note.
        let post = format!("curl -sS --fail --data note=draft https://preview-12.{NAME}/");
        contains(&tutorial.shell(&post)?, r#""notes":["draft"]"#)?;
        let logs = "swarmr -n previews logs -E preview-12";
        contains(PAGE, logs)?;
        contains(&tutorial.shell(logs)?, "Listening at")?;
        for (secret, stack) in [
            ("PRODUCTION", "notes"),
            ("PREVIEWS", "previews_notes-preview-12"),
        ] {
            let client = format!(". ~/ci-secrets; SWARMR_CREDENTIALS=$SWARMR_{secret} swarmr");
            let visible = tutorial.shell(&(client + " stack ls --format {{.Name}}"))?;
            ensure!(visible == stack, "{secret} sees {visible}");
        }
        workflow.run(tutorial, "remove-preview")?;
        let list = "for kind in service volume secret; do swarmr -n previews $kind ls -q; done";
        let left = tutorial.shell(list)?;
        ensure!(left.is_empty(), "the preview left {left}");
    }
    Ok(())
}

/// The backup is older than the stack's namespace.
fn restore(tutorial: &Tutorial, script: &str) -> Result<()> {
    contains(&get(tutorial, "")?, "load")?;
    tutorial.shell(script)?;
    eventually("the backup is served", WAIT_LIMIT, || {
        contains(&get(tutorial, "")?, r#""notes":["hello"]"#)
    })
}
