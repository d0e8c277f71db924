//! Two stacks from one Compose file, whose commands run at once or are killed at any step.
//!
//! Each deployment has a number, which all of its services have in their environment. Its build is unique.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use swarmr_api_types::release::{ReleaseStatus, StackRelease};
use testhosts::{IMAGE_POSTGRES, Output, eventually};

use super::engine::Engine;
use super::model::Violation;
use super::run::Run;
use crate::cluster::helpers::{WAIT_LIMIT, image, list, running, tasks, text};
use crate::cluster::random::Random;

const STACKS: [&str; 2] = ["production", "staging"];

/// What the second command does while the first one deploys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rival {
    Deploy,
    Supersede,
    RollBack,
    /// It builds and deploys the other stack.
    OtherStack,
}

#[derive(Debug, Default)]
pub(super) struct OverlapModel {
    /// Whether each deployment works, by its number.
    works: Vec<bool>,
    /// The stack that was first seen with each built image.
    owners: BTreeMap<String, &'static str>,
}

struct Deployment {
    stack: &'static str,
    number: usize,
}

impl Deployment {
    fn script(&self, command: &str) -> String {
        let Self { stack, number } = self;
        format!("swarmr stack {command} --prune -c overlap{number}/compose.yaml {stack}")
    }
}

impl Run {
    pub(super) fn deploy_at_once(&mut self, rival: Rival) -> Result<()> {
        let mut random = self.prepare_stacks()?;
        let first = self.write_deployment(STACKS[0], random.below(2) == 0)?;
        let second = self.write_deployment(
            STACKS[usize::from(rival == Rival::OtherStack)],
            random.below(3) > 0,
        )?;
        let script = match rival {
            Rival::Deploy | Rival::OtherStack => second.script("deploy --build"),
            Rival::Supersede => second.script("deploy --build --supersede"),
            Rival::RollBack => format!("swarmr stack rollback {}", STACKS[0]),
        };
        let delay = self.random_delay(&mut random);
        let cluster = &self.cluster;
        let outputs = thread::scope(|scope| {
            let first =
                scope.spawn(|| cluster.run(&first.script("deploy --build"), 4 * WAIT_LIMIT));
            thread::sleep(delay);
            let second = cluster.run(&script, 4 * WAIT_LIMIT)?;
            anyhow::Ok([first.join().unwrap()?, second])
        })?;
        self.check_exit(
            &first,
            &outputs[0],
            matches!(rival, Rival::Supersede | Rival::RollBack),
        )?;
        if rival != Rival::RollBack {
            self.check_exit(&second, &outputs[1], false)?;
        }
        self.check_stacks()
    }

    /// Rotates the secret while a broken release is deployed. If that succeeds, the rollback must not undo it.
    pub(super) fn rotate_during_release(&mut self) -> Result<()> {
        let mut random = self.prepare_stacks()?;
        let deployment = self.write_deployment(STACKS[0], false)?;
        let api = self.cluster.hosts[0].swarmr_api()?;
        let mounted = |field: &str| {
            let web = api.get(&format!("/services/{}_web", STACKS[0]))?;
            anyhow::Ok(text(
                &web,
                &format!("/Spec/TaskTemplate/ContainerSpec/Secrets/0/{field}"),
            ))
        };
        let rotate = format!(
            "echo rotated{} | swarmr secret update {} -",
            deployment.number,
            mounted("SecretName")?
        );
        self.cluster
            .run(&deployment.script("deploy --detach"), WAIT_LIMIT)?
            .ok()?;
        thread::sleep(self.random_delay(&mut random));
        let rotation = self.cluster.run(&rotate, WAIT_LIMIT)?;
        eventually("the stack settles", 2 * WAIT_LIMIT, || self.check_stacks())?;
        if rotation.succeeded() && mounted("SecretID")? != rotation.stdout.trim() {
            return Err(Violation::FalseSuccess).context("the rotation was undone");
        }
        Ok(())
    }

    pub(super) fn deploy_interrupted(&mut self) -> Result<()> {
        let mut random = self.prepare_stacks()?;
        let deployment = self.write_deployment(STACKS[0], random.below(2) == 0)?;
        let output = self.cluster.run(
            &deployment.script("deploy --build"),
            self.random_delay(&mut random),
        )?;
        self.check_exit(&deployment, &output, true)?;
        self.check_stacks()
    }

    /// Changes only the settings of production, after the image's name has moved to a build for staging.
    pub(super) fn deploy_without_build(&mut self) -> Result<()> {
        self.prepare_stacks()?;
        self.deploy_good(STACKS[1])?;
        let deployment = self.write_deployment(STACKS[0], true)?;
        let preview = self
            .cluster
            .run(&deployment.script("diff"), WAIT_LIMIT)?
            .ok()?;
        let before = self.specs()?;
        let output = self
            .cluster
            .run(&deployment.script("deploy"), 4 * WAIT_LIMIT)?;
        self.check_exit(&deployment, &output, false)?;
        let after = self.specs()?;
        let changed = before
            .keys()
            .chain(after.keys())
            .filter(|it| before.get(*it) != after.get(*it));
        let changed = BTreeSet::from_iter(changed.map(String::as_str));
        let listed =
            BTreeSet::from_iter(preview.lines().filter_map(|it| it.split([' ', ':']).nth(2)));
        if changed != listed {
            return Err(Violation::FalsePreview)
                .context(format!("{changed:?} changed, not {listed:?}"));
        }
        self.check_stacks()
    }

    /// Ends all faults, and gives production a release to return to.
    fn prepare_stacks(&mut self) -> Result<Random> {
        if !self.is_calm() {
            self.settle()?;
        }
        self.wait_for_restarts()?;
        if self.releases(STACKS[0])?.is_empty() {
            self.deploy_good(STACKS[0])?;
        }
        Ok(Random::new(
            self.overlap.works.len() as u64 + 100 * u64::from(self.last_row),
        ))
    }

    /// A task that an earlier fault has killed returns only after its restart delay.
    fn wait_for_restarts(&self) -> Result<()> {
        let api = self.cluster.hosts[0].swarmr_api()?;
        for stack in STACKS {
            let releases = self.releases(stack)?;
            if releases
                .iter()
                .all(|release| release.status != ReleaseStatus::Succeeded)
            {
                continue;
            }
            for service in ["web", "worker"].map(|name| format!("{stack}_{name}")) {
                eventually(&format!("{service} runs"), WAIT_LIMIT, || {
                    let tasks = running(&api, &service)?;
                    ensure!(tasks.len() == 1, "it has {} tasks", tasks.len());
                    // Its node may not have reported yet that it died with its engine.
                    let id = text(&tasks[0], "/ID");
                    for host in self.cluster.hosts.iter() {
                        if self.cluster.engine.runs_task(host, &id)? {
                            return Ok(());
                        }
                    }
                    bail!("no engine runs task {id}")
                })
                .context(Violation::NotConverged)?;
            }
        }
        Ok(())
    }

    /// Short delays, which end during the build or the plan, are as likely as long ones.
    fn random_delay(&self, random: &mut Random) -> Duration {
        let limit = [500, 5_000][random.below(2)]
            * if self.cluster.engine == Engine::Docker {
                3
            } else {
                1
            };
        Duration::from_millis(1 + random.below(limit) as u64)
    }

    fn deploy_good(&mut self, stack: &'static str) -> Result<()> {
        let deployment = self.write_deployment(stack, true)?;
        let output = self
            .cluster
            .run(&deployment.script("deploy --build"), 4 * WAIT_LIMIT)?;
        self.check_exit(&deployment, &output, false)?;
        self.check_stacks()
    }

    fn write_deployment(&mut self, stack: &'static str, works: bool) -> Result<Deployment> {
        let number = self.overlap.works.len();
        self.overlap.works.push(works);
        let service = |fake_image: &str, script: &str| {
            let image = match self.cluster.engine {
                Engine::Docker => IMAGE_POSTGRES.to_owned(),
                Engine::Fake => format!("127.0.0.1:1/{fake_image}"),
            };
            json!({"image": image, "command": ["sh", "-c", script], "stop_grace_period": "0s",
                "environment": {"NUMBER": number}, "secrets": ["key"],
                "deploy": {"update_config": {"monitor": "1s", "failure_action": "rollback"}, "rollback_config": {"monitor": "100ms"}}})
        };
        let mut web = if works {
            service("web", "sleep 9999")
        } else {
            service("broken", "false")
        };
        web["depends_on"] = json!({"migrate": {"condition": "service_completed_successfully"}});
        let mut worker = service("", "sleep 9999");
        // A closed port, so that an engine contacts no registry.
        worker["image"] = json!("127.0.0.1:1/worker");
        worker["build"] = json!(".");
        let compose = json!({
            "services": {"web": web, "worker": worker, "migrate": service("completes-after-2", "sleep 2")},
            "secrets": {"key": {"content": (number / 4).to_string()}},
        });
        let directory = self.cluster.files.join(format!("overlap{number}"));
        fs::create_dir_all(&directory)?;
        fs::write(directory.join("compose.yaml"), compose.to_string())?;
        fs::write(
            directory.join("Dockerfile"),
            format!("FROM {IMAGE_POSTGRES}\nCOPY compose.yaml /\n"),
        )?;
        Ok(Deployment { stack, number })
    }

    /// Checks that a command has exited with 0 only if its own release has served.
    fn check_exit(
        &mut self,
        deployment: &Deployment,
        output: &Output,
        may_be_cut_short: bool,
    ) -> Result<()> {
        let Deployment { stack, number } = deployment;
        self.note(&format!(
            "    {stack} {number}: exit {:?}: {}",
            output.code,
            output.stderr.replace('\n', " ")
        ));
        let works = self.overlap.works[*number];
        if !output.succeeded() {
            return if works && !may_be_cut_short {
                Err(Violation::Refused).context(output.to_string())
            } else {
                Ok(())
            };
        }
        self.has_succeeded = true;
        let variable = format!("NUMBER={number}");
        let tasks = tasks(
            &self.cluster.hosts[0].swarmr_api()?,
            &format!("{stack}_web"),
        )?;
        let has_run = tasks.iter().any(|it| {
            task_variable(it) == variable
                && !text(it, "/Status/ContainerStatus/ContainerID").is_empty()
        });
        let releases = self.releases(stack)?;
        let has_succeeded = releases
            .iter()
            .any(|it| it.status == ReleaseStatus::Succeeded && release_variable(it) == variable);
        if works && has_run && has_succeeded {
            Ok(())
        } else {
            Err(Violation::FalseSuccess).context(output.to_string())
        }
    }

    fn check_stacks(&mut self) -> Result<()> {
        let api = self.cluster.hosts[0].swarmr_api()?;
        for stack in STACKS {
            let finished = eventually("the release finishes", 2 * WAIT_LIMIT, || {
                let releases = self.releases(stack)?;
                ensure!(
                    releases.iter().all(|it| !it.in_progress),
                    "{:?}",
                    releases[0].pending
                );
                Ok(releases)
            });
            let releases = finished.context(Violation::NotConverged)?;
            let Some(good) = releases
                .iter()
                .find(|it| it.status == ReleaseStatus::Succeeded)
            else {
                continue;
            };
            let workers = running(&api, &format!("{stack}_worker"))?;
            let serving = [running(&api, &format!("{stack}_web"))?, workers.clone()].concat();
            let variables = Vec::from_iter(serving.iter().map(task_variable));
            if variables != [release_variable(good); 2] {
                return Err(Violation::MixedReleases).context(format!(
                    "{stack} runs {variables:?} after release {}",
                    good.release
                ));
            }
            let owner = *self
                .overlap
                .owners
                .entry(image(&workers[0]))
                .or_insert(stack);
            if owner != stack {
                return Err(Violation::ForeignBuild)
                    .context(format!("{stack} runs the build of {owner}"));
            }
            let migrations = tasks(&api, &format!("{stack}_migrate"))?;
            let was_killed = |task: &&Value| {
                task["Status"]["ContainerStatus"]["ExitCode"]
                    .as_i64()
                    .is_some_and(|code| code > 0)
            };
            if let Some(task) = migrations.iter().find(was_killed) {
                return Err(Violation::KilledMigration).context(task.to_string());
            }
        }
        Ok(())
    }

    /// Returns a stack's releases with their specs, newest first.
    fn releases(&self, stack: &str) -> Result<Vec<StackRelease>> {
        let api = self.cluster.hosts[0].swarmr_api()?;
        let path = format!("/swarmr/v1/stacks/{stack}");
        if api.get(&path)?["Newest"].is_null() {
            return Ok(Vec::new());
        }
        let inspect = |it: &Value| {
            Ok(serde_json::from_value(
                api.get(&format!("{path}/releases/{}", it["Release"]))?,
            )?)
        };
        list(&api, &format!("{path}/releases"))?
            .iter()
            .map(inspect)
            .collect()
    }

    /// Returns the specs of production's services and secrets by name.
    fn specs(&self) -> Result<BTreeMap<String, Value>> {
        let api = self.cluster.hosts[0].swarmr_api()?;
        let objects = [list(&api, "/services")?, list(&api, "/secrets")?].concat();
        let specs = objects
            .iter()
            .map(|it| (text(it, "/Spec/Name"), it["Spec"].clone()));
        Ok(specs
            .filter(|(name, _)| name.starts_with(STACKS[0]))
            .collect())
    }
}

fn task_variable(task: &Value) -> String {
    text(task, "/Spec/ContainerSpec/Env/0")
}

fn release_variable(release: &StackRelease) -> &str {
    &release.specs.as_ref().unwrap().services[0]
        .task_template
        .container_spec
        .env[0]
}
