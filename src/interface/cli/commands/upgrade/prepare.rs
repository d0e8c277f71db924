//! Chooses each node's artifact and tries it there, before any node is changed.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::Node;
use swarmr_api_types::upgrade::{
    ArtifactFormat, NodeInstallation, PreparedProgram, UpgradeArtifact, UpgradePhase,
};
use swarmr_client::api;
use swarmr_spec::NodeId;
use swarmr_state::ClusterVersion;

use super::access::{Access, format_of, identify};
use super::retry::{is_busy, may_be_restarting, retry};
use super::{UpgradeArgs, rollback, rollout};
use crate::connect::context::Context;
use crate::host::artifact::{Architecture, Artifact};
use crate::host::remote::Shell;
use crate::output::failure::{Exit, Failure};

const UNCHANGED: &str = "No program has been replaced.";

/// A node that can run its new program.
pub(super) struct Target<'a> {
    pub(super) node: Node,
    pub(super) access: Access<'a>,
    pub(super) artifact: UpgradeArtifact,
    pub(super) program: PreparedProgram,
    /// The format level of the node's data.
    pub(super) level: u32,
    /// What a rollback would have installed before this run.
    previous: Option<UpgradeArtifact>,
}

/// A node that has described its installation.
struct Inspected<'a> {
    node: Node,
    access: Access<'a>,
    installation: NodeInstallation,
}

/// A node that has been reached, with its artifact.
struct Candidate<'a> {
    node: Node,
    access: Access<'a>,
    artifact: UpgradeArtifact,
    /// `None` in a rollback, whose artifact the node has kept.
    file: Option<&'a Artifact>,
    level: u32,
    previous: Option<UpgradeArtifact>,
}

struct Survey<'a> {
    context: &'a Context,
    args: &'a UpgradeArgs,
    artifacts: &'a [Artifact],
    shells: BTreeMap<String, &'a Shell>,
    /// The ID of the node that this client talks to.
    manager: String,
}

pub(super) async fn all<'a>(
    context: &'a Context,
    args: &'a UpgradeArgs,
    artifacts: &'a [Artifact],
    shells: &'a [Shell],
) -> Result<Vec<Target<'a>>, Failure> {
    let read_cluster = || async {
        let manager = context.swarm_info().await?.node_id;
        let nodes = context.call(api::nodes::list()).await?;
        Ok((nodes, manager))
    };
    let (mut nodes, manager) = retry(context, may_be_restarting, read_cluster).await?;
    let survey = Survey {
        context,
        args,
        artifacts,
        shells: by_node(context, shells, &nodes).await?,
        manager,
    };
    let mut skipped = BTreeSet::<NodeId>::new();
    for name in &args.skip {
        let name = context.node_name(name).await?;
        skipped.insert(context.call(api::nodes::inspect(&name)).await?.id);
    }
    nodes.retain(|node| !skipped.contains(&node.id));
    // The manager comes last, because it then deletes the artifacts of other nodes.
    nodes.sort_by_key(|node| {
        (
            node.id.to_string() == survey.manager,
            node.name().to_owned(),
        )
    });

    let mut inspected = Vec::new();
    let mut failures = Vec::new();
    for node in nodes {
        let name = node.name().to_owned();
        match survey.inspect(node).await {
            Ok(found) => inspected.push(found),
            Err(failure) => failures.push(failure.about(&name)),
        }
    }
    // A node that is left out could be the only one on which a later upgrade has started.
    if args.rollback && skipped.is_empty() {
        let all = Vec::from_iter(inspected.iter().map(|it| (&it.node, &it.installation)));
        if rollback::is_later_upgrade_unstarted(&all) {
            for Inspected { installation, .. } in &mut inspected {
                installation.previous = installation.previous.or(installation.superseded);
            }
        }
    }
    let mut candidates = Vec::new();
    for found in inspected {
        let name = found.node.name().to_owned();
        match survey.candidate(found).await {
            Ok(candidate) => candidates.extend(candidate),
            Err(failure) => failures.push(failure.about(&name)),
        }
    }
    let advice = format!("{UNCHANGED} --skip NODE leaves a node out.");
    Failure::join(failures).map_err(|failure| failure.next(advice))?;
    let mut targets = Vec::new();
    for candidate in candidates {
        let name = candidate.node.name().to_owned();
        match candidate.prepare(context).await {
            Ok(target) => targets.push(target),
            Err(failure) => {
                withdraw(context, &targets).await;
                return Err(failure.about(&name).next(UNCHANGED));
            }
        }
    }
    Ok(targets)
}

/// Lets prepared nodes roll their last upgrade back again, as the other nodes still can.
async fn withdraw(context: &Context, targets: &[Target<'_>]) {
    for target in targets.iter().filter(|it| !it.program.is_current) {
        let Some(previous) = target.previous.filter(|it| *it != target.artifact) else {
            continue;
        };
        // A node of an earlier release may accept this without effect, so only the outcome counts.
        drop(target.access.prepare(context, previous, None).await);
        let installation = target.access.inspect(context).await;
        if !installation.is_ok_and(|it| it.previous == Some(previous)) {
            let name = target.node.name();
            context.say(&format!(
                "Warning: {name} may no longer be able to roll back its last upgrade"
            ));
        }
    }
}

async fn by_node<'a>(
    context: &Context,
    shells: &'a [Shell],
    nodes: &[Node],
) -> Result<BTreeMap<String, &'a Shell>, Failure> {
    let mut by_node = BTreeMap::new();
    for shell in shells {
        let identify = || async {
            let message = format!("{}: no daemon responds", shell.address);
            let membership = shell.membership().await?;
            let started = membership.filter(|info| info.local_node_state != "pending");
            started.ok_or_else(|| Failure::new(Exit::Unreachable, message))
        };
        let id = retry(context, may_be_restarting, identify).await?.node_id;
        if !nodes.iter().any(|node| node.id.to_string() == id) {
            let message = format!("{}: no daemon of this cluster runs there", shell.address);
            return Err(Failure::new(Exit::NotFound, message));
        }
        by_node.insert(id, shell);
    }
    Ok(by_node)
}

/// Returns the newest format level that a node's daemon supports.
pub(super) fn release_level(node: &Node) -> Option<u32> {
    Some(node.swarmr.as_ref()?.release.as_ref()?.level)
}

/// Refuses a node that would have to run beside a release with which it cannot share a cluster.
fn check_level(level: Option<u32>) -> Result<(), Failure> {
    let oldest = ClusterVersion::OLDEST_LIVE.number();
    if level >= Some(oldest) {
        return Ok(());
    }
    let message = format!(
        "its release or its cluster is below format level {oldest}: upgrade all nodes at once, as the changelog describes"
    );
    Err(Failure::new(Exit::Conflict, message))
}

fn needs_ssh(reason: &str) -> Failure {
    Failure::new(
        Exit::Conflict,
        format!("{reason}: name its host with --ssh"),
    )
}

impl<'a> Survey<'a> {
    async fn inspect(&self, node: Node) -> Result<Inspected<'a>, Failure> {
        let shell = self.shells.get(&node.id.to_string()).copied();
        if node.is_down() {
            return Err(Failure::new(Exit::Unreachable, "the node is down"));
        }
        check_level(release_level(&node))?;
        let architecture = &node.description.platform.architecture;
        let access = match shell {
            Some(shell) => self.over_ssh(shell, architecture).await?,
            None => Access::Api(node.id),
        };
        let installation = self.inspect_when_idle(&node, &access).await?;
        check_level(Some(installation.level))?;
        Ok(Inspected {
            node,
            access,
            installation,
        })
    }

    /// Returns `None` if the node has nothing to roll back.
    async fn candidate(&self, found: Inspected<'a>) -> Result<Option<Candidate<'a>>, Failure> {
        let Inspected {
            node,
            mut access,
            installation,
        } = found;
        if self.args.rollback && installation.previous.is_none() {
            return Ok(None);
        }
        if let Some(file) = installation
            .opt_out_file
            .as_ref()
            .filter(|_| matches!(access, Access::Api(_)))
        {
            let message =
                format!("the host refuses upgrades through the cluster, because {file} exists");
            return Err(Failure::new(Exit::Denied, needs_ssh(&message).message));
        }
        let architecture = &node.description.platform.architecture;
        let mut file = None;
        let artifact = match installation.previous.filter(|_| self.args.rollback) {
            Some(previous) => previous,
            None => {
                identify(file.insert(choose(self.artifacts, architecture, installation.package)?))?
            }
        };
        if let (Access::Ssh { shell, staged }, Some(file)) = (&mut access, file)
            && self.artifacts.len() > 1
            && installation.package.is_some()
        {
            *staged = shell.upload(file).await?;
        }
        Ok(Some(Candidate {
            node,
            access,
            artifact,
            file,
            level: installation.level,
            previous: installation.previous,
        }))
    }

    /// Copies a program that can perform the steps to the host. Whether the host uses a package is
    /// not known yet, and it may lack the tools to unpack one.
    async fn over_ssh(&self, shell: &'a Shell, architecture: &str) -> Result<Access<'a>, Failure> {
        let this_program;
        let mut files = suitable(self.artifacts, architecture);
        if self.args.rollback {
            this_program = Artifact::of_this_release(self.context)?;
            files = suitable(&this_program, architecture);
        }
        let mut failure = no_artifact(architecture);
        for file in files {
            self.context.say(&format!(
                "Copying {} to {}",
                file.path.display(),
                shell.address
            ));
            match shell.upload(file).await {
                Ok(staged) => return Ok(Access::Ssh { shell, staged }),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// First waits for a switch that an earlier run has left in progress.
    async fn inspect_when_idle(
        &self,
        node: &Node,
        access: &Access<'_>,
    ) -> Result<NodeInstallation, Failure> {
        let inspect = || access.inspect(self.context);
        let installation = retry(self.context, may_be_restarting, inspect).await?;
        match &installation.progress {
            Some(progress) if progress.phase == UpgradePhase::Running => {
                rollout::follow(self.context, self.args, node, access, progress.attempt).await?;
                retry(self.context, may_be_restarting, inspect).await
            }
            _ => Ok(installation),
        }
    }
}

impl<'a> Candidate<'a> {
    async fn prepare(self, context: &Context) -> Result<Target<'a>, Failure> {
        let prepare = || self.access.prepare(context, self.artifact, self.file);
        let program = retry(context, is_busy, prepare).await?;
        let verb = if program.is_current {
            "already runs"
        } else {
            "can run"
        };
        context.say(&format!("{}: {verb} {}", self.node.name(), program.version));
        Ok(Target {
            node: self.node,
            access: self.access,
            artifact: self.artifact,
            program,
            level: self.level,
            previous: self.previous,
        })
    }
}

/// Returns the artifacts for an architecture, packages last.
fn suitable<'a>(artifacts: &'a [Artifact], architecture: &str) -> Vec<&'a Artifact> {
    let architecture = Architecture::parse(architecture);
    let mut suitable = Vec::from_iter(
        artifacts
            .iter()
            .filter(|it| Some(it.architecture) == architecture),
    );
    suitable.sort_by_key(|it| format_of(it).is_package());
    suitable
}

/// Chooses the artifact for a node whose program belongs to a `package` of some format, or to none.
fn choose<'a>(
    artifacts: &'a [Artifact],
    architecture: &str,
    package: Option<ArtifactFormat>,
) -> Result<&'a Artifact, Failure> {
    let mut suitable = suitable(artifacts, architecture).into_iter();
    let Some(format) = package else {
        return suitable.next().ok_or_else(|| no_artifact(architecture));
    };
    suitable.find(|it| format_of(it) == format).ok_or_else(|| {
        Failure::usage(format!(
            "swarmr is installed there as a package: add the {format} for {architecture}"
        ))
    })
}

fn no_artifact(architecture: &str) -> Failure {
    Failure::usage(format!(
        "there is no program for its architecture, {architecture}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::artifact::Kind;

    #[test]
    fn a_node_gets_its_architecture_and_its_package_format() {
        let artifacts = [
            (Kind::Deb, Architecture::Amd64),
            (Kind::Archive, Architecture::Amd64),
            (Kind::Rpm, Architecture::Arm64),
        ]
        .map(|(kind, architecture)| Artifact {
            path: Default::default(),
            kind,
            architecture,
            sha256: String::new(),
            size: 0,
        });
        let deb = Some(ArtifactFormat::Deb);
        for (architecture, package, expected) in [
            ("x86_64", None, Some(Kind::Archive)),
            ("x86_64", deb, Some(Kind::Deb)),
            ("aarch64", None, Some(Kind::Rpm)),
            ("aarch64", deb, None),
            ("riscv64", None, None),
        ] {
            let chosen = choose(&artifacts, architecture, package).ok();
            assert_eq!(
                chosen.map(|it| it.kind),
                expected,
                "{architecture} {package:?}"
            );
        }
    }
}
