//! The flags for one container's probes, hooks, variables, named ports and task volumes.

use clap::Args;
use swarmr_spec::extension::{
    ConfigDirectory, ContainerOptions, EnvSource, Hook, NamedPort, Probe, ScratchMount, TaskVolume,
};
use swarmr_spec::file::FileKind;

use crate::commands::objects::remove_matching;
use crate::commands::service::{heading, merge};
use crate::commands::values::Clearable;
use crate::connect::scope::Scope;
use crate::output::failure::Failure;

#[derive(Debug, Clone, Default, PartialEq, Args)]
#[command(next_help_heading = heading::PODS)]
pub(super) struct OptionFlags {
    /// Send a task traffic only while this check passes: http=PORT[/PATH], https=PORT[/PATH],
    /// tcp=PORT or grpc=PORT[,service=NAME], with the options period=10s, timeout=1s, delay=0s,
    /// failures=3, successes=1 and header=KEY:VALUE; or options followed by cmd=SHELL-COMMAND or
    /// exec=PROGRAM ARG…; "none" removes it
    #[arg(long, value_name = "PROBE")]
    readiness_probe: Option<Clearable<Probe>>,
    /// Stop the container when this check keeps failing; same syntax as --readiness-probe
    #[arg(long, value_name = "PROBE")]
    liveness_probe: Option<Clearable<Probe>>,
    /// Hold back the other probes until this check has passed, and stop the container if it keeps
    /// failing; same syntax as --readiness-probe
    #[arg(long, value_name = "PROBE")]
    startup_probe: Option<Clearable<Probe>>,
    /// Run a hook after the container has started: cmd=SHELL-COMMAND, exec=PROGRAM ARG…,
    /// http=PORT/PATH or sleep=DURATION
    #[arg(long, value_name = "HOOK")]
    post_start: Vec<Hook>,
    /// Run a hook before the container gets its stop signal; same syntax as the hook after the start
    #[arg(long, value_name = "HOOK")]
    pre_stop: Vec<Hook>,
    /// Set an environment variable to a secret, or to one key of its JSON object or KEY=VALUE lines
    #[arg(
        long,
        value_name = "VARIABLE=SECRET[,key=KEY][,optional]",
        value_parser = |text: &str| EnvSource::parse(FileKind::Secret, text),
        help_heading = heading::MOUNTS
    )]
    env_secret: Vec<EnvSource>,
    /// Set an environment variable to a config, or to one key of its JSON object or KEY=VALUE lines
    #[arg(
        long,
        value_name = "VARIABLE=CONFIG[,key=KEY][,optional]",
        value_parser = |text: &str| EnvSource::parse(FileKind::Config, text),
        help_heading = heading::MOUNTS
    )]
    env_config: Vec<EnvSource>,
    /// Name a port, for probes, selector services and network policies
    #[arg(long, value_name = "NAME=PORT[/udp]", help_heading = heading::NETWORKING)]
    named_port: Vec<NamedPort>,
    /// Mount an empty directory that lives as long as the task; containers that mount the same NAME
    /// share it
    #[arg(long, value_name = "NAME:TARGET[,ro][,memory][,size=BYTES][,subpath=PATH]", help_heading = heading::MOUNTS)]
    scratch: Vec<ScratchMount>,
    /// Mount a directory of configs and secrets, whose files follow their newest versions without a
    /// restart
    #[arg(long, value_name = "TARGET,config|secret=NAME[:PATH][,key=KEY]…[,mode=MODE][,optional]", help_heading = heading::MOUNTS)]
    config_dir: Vec<ConfigDirectory>,
}

#[derive(Debug, Clone, Default, PartialEq, Args)]
#[command(next_help_heading = heading::PODS)]
pub(super) struct OptionRemovals {
    /// Remove a hook that runs after the start; "all" removes all of them
    #[arg(long, value_name = "HOOK|all")]
    post_start_rm: Vec<String>,
    /// Remove a hook that runs before the stop signal; "all" removes all of them
    #[arg(long, value_name = "HOOK|all")]
    pre_stop_rm: Vec<String>,
    /// Remove an environment variable that comes from a secret
    #[arg(long, value_name = "VARIABLE", help_heading = heading::MOUNTS)]
    env_secret_rm: Vec<String>,
    /// Remove an environment variable that comes from a config
    #[arg(long, value_name = "VARIABLE", help_heading = heading::MOUNTS)]
    env_config_rm: Vec<String>,
    /// Remove a port's name
    #[arg(long, value_name = "NAME", help_heading = heading::NETWORKING)]
    named_port_rm: Vec<String>,
    /// Stop mounting a scratch directory
    #[arg(long, value_name = "NAME|TARGET", help_heading = heading::MOUNTS)]
    scratch_rm: Vec<String>,
    /// Stop mounting a directory of configs and secrets
    #[arg(long, value_name = "TARGET", help_heading = heading::MOUNTS)]
    config_dir_rm: Vec<String>,
}

impl OptionFlags {
    /// Qualifies the names of secrets and configs.
    pub(super) fn qualify(&mut self, scope: &Scope) {
        let variables = self.env_secret.iter_mut().chain(&mut self.env_config);
        let files = self.config_dir.iter_mut().flat_map(|it| &mut it.files);
        for source in variables
            .map(|it| &mut it.from)
            .chain(files.map(|it| &mut it.from))
        {
            source.name = scope.qualify(&source.name);
        }
    }

    /// An added entry replaces the one with the same variable, name or target.
    pub(super) fn apply(&self, volumes: &mut Vec<TaskVolume>, options: &mut ContainerOptions) {
        Clearable::apply(self.readiness_probe.as_ref(), &mut options.readiness_probe);
        Clearable::apply(self.liveness_probe.as_ref(), &mut options.liveness_probe);
        Clearable::apply(self.startup_probe.as_ref(), &mut options.startup_probe);
        merge::by_key(&mut options.post_start, &[], &self.post_start, Clone::clone);
        merge::by_key(&mut options.pre_stop, &[], &self.pre_stop, Clone::clone);
        for variables in [&self.env_secret, &self.env_config] {
            merge::by_key(&mut options.env_from, &[], variables, |it| it.name.clone());
        }
        merge::by_key(&mut options.ports, &[], &self.named_port, |it| {
            it.name.clone()
        });
        for scratch in &self.scratch {
            scratch.add_to(volumes, options);
        }
        for directory in &self.config_dir {
            directory.add_to(volumes, options);
        }
    }
}

impl OptionRemovals {
    pub(super) fn apply(&self, options: &mut ContainerOptions) -> Result<(), Failure> {
        for (flag, texts, hooks) in [
            ("post-start", &self.post_start_rm, &mut options.post_start),
            ("pre-stop", &self.pre_stop_rm, &mut options.pre_stop),
        ] {
            for text in texts {
                let removed: Option<Hook> = (text != "all").then(|| text.parse()).transpose()?;
                remove_matching(hooks, flag, text, |hook| {
                    removed.iter().all(|it| it == hook)
                })?;
            }
        }
        for (flag, names, kind) in [
            ("env-secret", &self.env_secret_rm, FileKind::Secret),
            ("env-config", &self.env_config_rm, FileKind::Config),
        ] {
            for name in names {
                let matches = |it: &EnvSource| it.name == *name && it.from.kind == kind;
                remove_matching(&mut options.env_from, flag, name, matches)?;
            }
        }
        for name in &self.named_port_rm {
            remove_matching(&mut options.ports, "named-port", name, |it| {
                it.name == *name
            })?;
        }
        let mounts = &mut options.volume_mounts;
        for text in &self.scratch_rm {
            remove_matching(mounts, "scratch", text, |it| {
                it.name == *text || it.target == *text
            })?;
        }
        for target in &self.config_dir_rm {
            remove_matching(mounts, "config-dir", target, |it| it.target == *target)?;
        }
        Ok(())
    }
}
