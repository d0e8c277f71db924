//! Flags that configure the process in a task's container.

use clap::Args;
use swarmr_spec::privileges::{CredentialSpec, Privileges};
use swarmr_spec::{Nanos, ServiceSpec, parse};

use super::{Words, set, words};
use crate::commands::service::heading;

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::CONTAINER)]
pub(in crate::commands::service) struct ProcessFlags {
    /// Container hostname
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// Override the image's entrypoint
    #[arg(long, value_name = "COMMAND", value_parser = words)]
    entrypoint: Option<Words>,
    /// User to run as: NAME or UID, optionally with :GROUP
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Working directory inside the container
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    /// Allocate a pseudo-TTY
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    tty: Option<bool>,
    /// Mount the container's root file system read-only
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    read_only: Option<bool>,
    /// Run an init process in the container that forwards signals and reaps zombie processes
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    init: Option<bool>,
    /// Signal that stops the container [default: the image's, or SIGTERM]
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Time to wait after the stop signal before sending SIGKILL [default: 10s]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    stop_grace_period: Option<Nanos>,
    /// How likely the kernel is to kill a task when its node runs out of memory, from -1000 (never)
    /// to 1000 (first) [default: 1000 without reservations, and lower with them]
    #[arg(long, value_name = "SCORE", allow_negative_numbers = true, help_heading = heading::RESOURCES)]
    oom_score_adj: Option<i64>,
    /// Container isolation mode (Windows only)
    #[arg(long, value_parser = ["default", "process", "hyperv"], help_heading = heading::SECURITY)]
    isolation: Option<String>,
    /// Credential spec (Windows only): config://, file:// or registry://
    #[arg(long, value_name = "SPEC", value_parser = credential_spec, help_heading = heading::SECURITY)]
    credential_spec: Option<CredentialSpec>,
}

impl ProcessFlags {
    pub(in crate::commands::service) fn apply(&self, spec: &mut ServiceSpec) {
        let container = &mut spec.task_template.container_spec;
        set(&mut container.hostname, self.hostname.clone());
        set(
            &mut container.command,
            self.entrypoint.clone().map(|words| words.0),
        );
        set(&mut container.user, self.user.clone());
        set(&mut container.dir, self.workdir.clone());
        set(&mut container.tty, self.tty);
        set(&mut container.read_only, self.read_only);
        set(&mut container.stop_signal, self.stop_signal.clone());
        set(&mut container.oom_score_adj, self.oom_score_adj);
        if self.init.is_some() {
            container.init = self.init;
        }
        if self.stop_grace_period.is_some() {
            container.stop_grace_period = self.stop_grace_period;
        }
        if self.isolation.is_some() {
            container.isolation.clone_from(&self.isolation);
        }
        if self.credential_spec.is_some() {
            container.set_privileges(&Privileges {
                credential_spec: self.credential_spec.clone(),
                ..Privileges::default()
            });
        }
    }
}

fn credential_spec(text: &str) -> Result<CredentialSpec, &'static str> {
    match text.split_once("://") {
        Some(("config", name)) => Ok(CredentialSpec::Config(name.to_owned())),
        Some(("file", name)) => Ok(CredentialSpec::File(name.to_owned())),
        Some(("registry", name)) => Ok(CredentialSpec::Registry(name.to_owned())),
        _ => Err("expected config://NAME, file://NAME or registry://NAME"),
    }
}
