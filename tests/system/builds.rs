//! A routed stack that is built from its source directory, and its history and rollbacks.
//!
//! Versions of the source differ only in a file of the build context, and all get the same tag. A comment in
//! the Compose file records which version a release in the history has.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use swarmr_api_types::release::{ReleaseStatus, StackRelease};
use testhosts::{IMAGE_POSTGRES, Output, eventually};

use super::cluster::Cluster;
use super::engine::Engine;
use super::model::Violation;
use super::release::{backend_images, request_page, while_probing};
use super::run::Run;
use crate::cluster::helpers::{WAIT_LIMIT, text};

const HOST: &str = "built.test";
const RELEASES: &str = "/swarmr/v1/stacks/built/releases";
const DEPLOY: &str = "swarmr stack deploy -q --build -c source/compose.yaml built";
const VERSION_COMMENT: &str = "# version ";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Good,
    /// Its build fails.
    Unbuildable,
    /// It builds, and its containers exit at once.
    Crashing,
}

/// What a user may expect of the stack.
#[derive(Debug, Default)]
pub(super) struct BuildModel {
    /// The source of each version, starting with version 0.
    sources: Vec<Source>,
    /// The version of each image that the history or the route has shown.
    images: BTreeMap<String, usize>,
    /// The version that must serve once the faults have ended. Unset while a command's outcome is open.
    serving: Option<usize>,
    /// The version that a rollback must return to, where that is certain.
    previous: Option<usize>,
}

impl BuildModel {
    pub(super) fn forget_outcomes(&mut self) {
        self.serving = None;
        self.previous = None;
    }

    /// Fails if another version has the same image.
    fn record_image(&mut self, image: &str, version: usize) -> Result<()> {
        let known = *self.images.entry(image.to_owned()).or_insert(version);
        ensure!(
            known == version,
            "{image} is of version {known}, not {version}"
        );
        Ok(())
    }
}

impl Run {
    /// Writes a new version of the source, and deploys it.
    pub(super) fn deploy_source(&mut self, source: Source) -> Result<()> {
        // Without an earlier version to return to, it would restart until its deadline.
        if source == Source::Crashing && self.builds.serving.is_none() {
            return Ok(());
        }
        let version = self.builds.sources.len();
        self.builds.sources.push(source);
        write_source(&self.cluster, source, version)?;
        let is_calm = self.is_calm();
        let serving = self.builds.serving;
        let output = self.change_stack(DEPLOY, is_calm)?;
        match source {
            Source::Good if output.succeeded() => {
                self.builds.serving = Some(version);
                self.builds.previous = serving.filter(|_| is_calm);
            }
            Source::Good if is_calm => return Err(Violation::Refused).context(output.to_string()),
            _ if output.succeeded() => {
                return Err(Violation::FalseSuccess).context(format!("{source:?} was deployed"));
            }
            // A failed build changes nothing, whatever else fails.
            Source::Unbuildable => {}
            Source::Crashing if is_calm => self.builds.previous = serving,
            Source::Good | Source::Crashing => self.builds.forget_outcomes(),
        }
        if is_calm {
            self.check_built_stack()?;
        }
        Ok(())
    }

    /// Deploys a version twice. In a calm cluster, the second time must change nothing.
    pub(super) fn deploy_source_twice(&mut self) -> Result<()> {
        let is_calm = self.is_calm();
        self.deploy_source(Source::Good)?;
        if !is_calm {
            return Ok(());
        }
        let observe = |cluster: &Cluster| -> Result<_> {
            let tasks = "swarmr stack ps -q --filter desired-state=running built | sort";
            let releases = history(cluster)?.len();
            Ok((cluster.run(tasks, WAIT_LIMIT)?.ok()?, releases))
        };
        let before = observe(&self.cluster)?;
        let output = self.change_stack(DEPLOY, is_calm)?;
        output.ok().context(Violation::Refused)?;
        let after = observe(&self.cluster)?;
        if after != before {
            return Err(Violation::NeedlessChange).context(format!("{before:?} became {after:?}"));
        }
        Ok(())
    }

    pub(super) fn roll_back_stack(&mut self) -> Result<()> {
        let is_calm = self.is_calm();
        let output = self.change_stack("swarmr stack rollback -q built", is_calm)?;
        let previous = self.builds.previous;
        self.builds.forget_outcomes();
        if !is_calm {
            // Even a refusal can be for a lack of nodes, so only a success is checked.
            self.builds.serving = previous.filter(|_| output.succeeded());
            return Ok(());
        }
        if !output.succeeded() {
            return match previous {
                Some(_) => Err(Violation::Refused).context(output.to_string()),
                None => Ok(()),
            };
        }
        let releases = history(&self.cluster)?;
        // A rollback records no release if the services had already rolled back by themselves.
        let restored = releases.iter().find(|it| match it.status {
            ReleaseStatus::Succeeded => true,
            ReleaseStatus::Deploying => it.rollback_to.is_some(),
            ReleaseStatus::Failed | ReleaseStatus::Superseded => false,
        });
        let restored = version_of(restored.context("no release has succeeded")?)?;
        if let Some(previous) = previous.filter(|it| *it != restored) {
            return Err(Violation::FalseHistory)
                .context(format!("it returned to version {restored}, not {previous}"));
        }
        self.builds.serving = Some(restored);
        self.check_built_stack()
    }

    /// Runs a command. In a calm cluster, waits for its end, and checks that the route answers throughout.
    fn change_stack(&mut self, script: &str, is_calm: bool) -> Result<Output> {
        if !is_calm {
            return self.command(script);
        }
        let cluster = &self.cluster;
        let is_serving = self.builds.serving.is_some();
        let probe = || match cluster.engine {
            _ if !is_serving => Ok(()),
            Engine::Docker => request_page(cluster, HOST).map(drop),
            Engine::Fake => backend_images(cluster, HOST).map(drop),
        };
        let (output, failures) = while_probing(probe, || cluster.run(script, 2 * WAIT_LIMIT));
        let output = output?;
        self.has_succeeded |= output.succeeded();
        let error = output.stderr.replace('\n', " ");
        self.note(&format!("    exit {:?}: {error:.400}", output.code));
        match failures.first() {
            Some(first) => Err(Violation::Outage).context(format!("{first:#}")),
            None => Ok(output),
        }
    }

    /// Checks that the history is true, and that the expected version serves.
    pub(super) fn check_built_stack(&mut self) -> Result<()> {
        if self.builds.sources.is_empty() {
            return Ok(());
        }
        let releases = eventually("the history is read", WAIT_LIMIT, || history(&self.cluster));
        for release in releases.context(Violation::NotConverged)? {
            let checked = self.check_release(&release);
            let checked = checked.with_context(|| format!("release {}", release.release));
            checked.context(Violation::FalseHistory)?;
        }
        let Some(version) = self.builds.serving else {
            return Ok(());
        };
        let serves = eventually(&format!("version {version} serves"), WAIT_LIMIT, || {
            let images = BTreeSet::from_iter(backend_images(&self.cluster, HOST)?);
            let service = self.cluster.get("/services/built_web")?;
            let image = text(&service, "/Spec/TaskTemplate/ContainerSpec/Image");
            ensure!(images.iter().eq([&image]), "{images:?} serve, not {image}");
            if self.cluster.engine == Engine::Docker {
                let page = request_page(&self.cluster, HOST)?;
                ensure!(page == version.to_string(), "version {page} does");
            }
            self.builds.record_image(&image, version)
        });
        serves.context(Violation::NotConverged)
    }

    fn check_release(&mut self, release: &StackRelease) -> Result<()> {
        let version = version_of(release)?;
        let source = self.builds.sources[version];
        ensure!(source != Source::Unbuildable, "its build failed");
        if release.status == ReleaseStatus::Succeeded {
            ensure!(source == Source::Good, "it never ran, but has succeeded");
            let service = release.services.first().context("no service")?;
            self.builds.record_image(&service.image, version)?;
        }
        Ok(())
    }
}

fn write_source(cluster: &Cluster, source: Source, version: usize) -> Result<()> {
    let directory = cluster.files.join("source");
    fs::create_dir_all(&directory)?;
    // The fake engine's containers take their behaviour from their image's name.
    let (image, instruction) = match source {
        Source::Good => ("built", r#"CMD ["httpd", "-f", "-h", "/www"]"#),
        Source::Unbuildable => ("built", "RUN false"),
        Source::Crashing => ("built-broken", r#"CMD ["false"]"#),
    };
    let dockerfile = format!("FROM {IMAGE_POSTGRES}\nCOPY index.html /www/\n{instruction}\n");
    fs::write(directory.join("Dockerfile"), dockerfile)?;
    fs::write(directory.join("index.html"), version.to_string())?;
    let update = json!({"order": "start-first", "failure_action": "rollback", "monitor": "100ms"});
    let compose = json!({"services": {"web": {
        "image": image,
        "build": ".",
        "stop_grace_period": "0s",
        "deploy": {
            "replicas": 2,
            "restart_policy": {"delay": "200ms"},
            "update_config": update,
            "rollback_config": {"order": "start-first", "monitor": "100ms"},
        },
        "x-swarmr": {"routes": [format!("{HOST}=80,tls=off")]},
    }}});
    let compose = format!("{VERSION_COMMENT}{version}\n{compose}\n");
    Ok(fs::write(directory.join("compose.yaml"), compose)?)
}

/// Returns the releases with their files, newest first.
fn history(cluster: &Cluster) -> Result<Vec<StackRelease>> {
    let api = cluster.hosts[0].swarmr_api()?;
    let listed: Vec<StackRelease> = serde_json::from_value(api.get(RELEASES)?)?;
    let inspect = |it: &StackRelease| {
        let release = api.get(&format!("{RELEASES}/{}", it.release))?;
        Ok(serde_json::from_value(release)?)
    };
    listed.iter().map(inspect).collect()
}

fn version_of(release: &StackRelease) -> Result<usize> {
    let file = release.source.as_ref().and_then(|it| it.files.first());
    let comment = file.and_then(|it| it.content.lines().next());
    let version = comment.and_then(|it| it.strip_prefix(VERSION_COMMENT));
    Ok(version.context("the release has no file")?.parse()?)
}
