//! The `service update` flags that add to and remove from the lists of the container spec.

use clap::Args;
use serde_json::Value;
use swarmr_spec::container::{ContainerSpec, Mount, Ulimit};
use swarmr_spec::parse::{self, FileReference};

use super::Resolved;
use crate::commands::service::heading;
use crate::commands::service::{create, merge, references};
use crate::connect::context::Context;
use crate::connect::scope::Scope;
use crate::output::failure::Failure;

#[derive(Debug, Clone, Default, PartialEq, Args)]
#[command(next_help_heading = heading::CONTAINER)]
pub(in crate::commands::service) struct ContainerLists {
    /// Add an entry to /etc/hosts
    #[arg(long, value_name = "NAME:ADDRESS", value_parser = parse::host, help_heading = heading::NETWORKING)]
    host_add: Vec<String>,
    /// Remove an entry from /etc/hosts
    #[arg(long, value_name = "NAME[:ADDRESS]", help_heading = heading::NETWORKING)]
    host_rm: Vec<String>,
    /// Add a DNS server
    #[arg(long, value_name = "ADDRESS", help_heading = heading::NETWORKING)]
    dns_add: Vec<String>,
    /// Remove a DNS server
    #[arg(long, value_name = "ADDRESS", help_heading = heading::NETWORKING)]
    dns_rm: Vec<String>,
    /// Add a DNS search domain
    #[arg(long, value_name = "DOMAIN", help_heading = heading::NETWORKING)]
    dns_search_add: Vec<String>,
    /// Remove a DNS search domain
    #[arg(long, value_name = "DOMAIN", help_heading = heading::NETWORKING)]
    dns_search_rm: Vec<String>,
    /// Add a DNS option
    #[arg(long, value_name = "OPTION", help_heading = heading::NETWORKING)]
    dns_option_add: Vec<String>,
    /// Remove a DNS option
    #[arg(long, value_name = "OPTION", help_heading = heading::NETWORKING)]
    dns_option_rm: Vec<String>,
    /// Add or update an environment variable
    #[arg(long, value_name = "NAME[=VALUE]")]
    env_add: Vec<String>,
    /// Remove an environment variable
    #[arg(long, value_name = "NAME")]
    env_rm: Vec<String>,
    /// Add a mount, or replace the one with the same target: type=volume,source=data,target=/data
    #[arg(long, value_name = "MOUNT", value_parser = parse::mount, help_heading = heading::MOUNTS)]
    mount_add: Vec<Mount>,
    /// Remove a mount by its target path
    #[arg(long, value_name = "TARGET", help_heading = heading::MOUNTS)]
    mount_rm: Vec<String>,
    /// Set whether tasks stay on the node that has this volume's data (true) or may start on any
    /// node (false); restarts no task
    #[arg(long, value_name = "VOLUME=true|false", value_parser = volume_pin, help_heading = heading::MOUNTS)]
    volume_pin: Vec<(String, bool)>,
    /// Add or replace a secret: NAME, or source=NAME,target=FILE,uid=N,gid=N,mode=0444
    #[arg(long, value_name = "SECRET", value_parser = parse::file_reference, help_heading = heading::MOUNTS)]
    pub(super) secret_add: Vec<FileReference>,
    /// Remove a secret
    #[arg(long, value_name = "NAME", help_heading = heading::MOUNTS)]
    secret_rm: Vec<String>,
    /// Add or replace a config: NAME, or source=NAME,target=FILE,uid=N,gid=N,mode=0444
    #[arg(long, value_name = "CONFIG", value_parser = parse::file_reference, help_heading = heading::MOUNTS)]
    pub(super) config_add: Vec<FileReference>,
    /// Remove a config
    #[arg(long, value_name = "NAME", help_heading = heading::MOUNTS)]
    config_rm: Vec<String>,
    /// Add a supplementary group to the container's user
    #[arg(long, value_name = "GROUP")]
    group_add: Vec<String>,
    /// Remove a supplementary group from the container's user
    #[arg(long, value_name = "GROUP")]
    group_rm: Vec<String>,
    /// Add a Linux capability, or undo an earlier --cap-drop
    #[arg(long, value_name = "CAPABILITY", value_parser = parse::capability, help_heading = heading::SECURITY)]
    cap_add: Vec<String>,
    /// Drop a Linux capability, or undo an earlier --cap-add
    #[arg(long, value_name = "CAPABILITY", value_parser = parse::capability, help_heading = heading::SECURITY)]
    cap_drop: Vec<String>,
    /// Add or update a sysctl
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse::sysctl)]
    sysctl_add: Vec<(String, String)>,
    /// Remove a sysctl
    #[arg(long, value_name = "NAME")]
    sysctl_rm: Vec<String>,
    /// Add or update a ulimit
    #[arg(long, value_name = "NAME=SOFT[:HARD]", value_parser = parse::ulimit)]
    ulimit_add: Vec<Ulimit>,
    /// Remove a ulimit
    #[arg(long, value_name = "NAME")]
    ulimit_rm: Vec<String>,
}

fn volume_pin(text: &str) -> Result<(String, bool), &'static str> {
    let parsed = text
        .rsplit_once('=')
        .and_then(|(name, pin)| Some((name.to_owned(), pin.parse().ok()?)));
    parsed.ok_or("expected a volume's name or mount target, then =true or =false")
}

/// Sets the pin option of the named volume mounts whose source or target is `volume`.
fn set_pin(mounts: &mut [Mount], volume: &str, pin: bool) -> Result<(), Failure> {
    let is_selected = |mount: &Mount| {
        mount.is_named_volume() && (mount.source == volume || mount.target == volume)
    };
    if !mounts.iter().any(is_selected) {
        return Err(Failure::usage(format!(
            "--volume-pin: the service mounts no named volume {volume:?}"
        ))
        .next(
            "Specify the mount's source or target, as \"swarmr service inspect --pretty\" shows it.",
        ));
    }
    for mount in mounts.iter_mut().filter(|mount| is_selected(mount)) {
        mount.set_pin(pin);
    }
    Ok(())
}

impl ContainerLists {
    /// Qualifies the names of volumes, and of the secrets and configs to remove.
    pub(in crate::commands::service) fn qualify(&mut self, scope: &Scope) {
        scope.qualify_in(&mut self.mount_add, |spec| {
            &mut spec.task_template.container_spec.mounts
        });
        let volumes = self.volume_pin.iter_mut().map(|(volume, _)| volume);
        let volumes = volumes.filter(|volume| !volume.starts_with('/'));
        for name in volumes
            .chain(&mut self.secret_rm)
            .chain(&mut self.config_rm)
        {
            *name = scope.qualify(name);
        }
    }

    /// Looks up the secrets and configs to add.
    pub(in crate::commands::service) async fn resolve(
        &self,
        context: &Context,
    ) -> Result<Resolved, Failure> {
        Ok(Resolved {
            configs: references::configs(context, &self.config_add).await?,
            secrets: references::secrets(context, &self.secret_add).await?,
            ..Resolved::default()
        })
    }

    pub(in crate::commands::service) fn apply(
        &self,
        container: &mut ContainerSpec,
        resolved: &Resolved,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<(), Failure> {
        container.hosts.retain(|line| !self.removes_host(line));
        merge::by_key(&mut container.hosts, &[], &self.host_add, Clone::clone);
        self.apply_dns(container);
        let env_add = self
            .env_add
            .iter()
            .map(|entry| create::env_entry(entry, environment))
            .collect::<Result<Vec<_>, _>>()?;
        merge::by_key(&mut container.env, &self.env_rm, &env_add, |entry| {
            merge::env_name(entry)
        });
        merge::by_key(
            &mut container.mounts,
            &self.mount_rm,
            &self.mount_add,
            |mount| mount.target.clone(),
        );
        for (volume, pin) in &self.volume_pin {
            set_pin(&mut container.mounts, volume, *pin)?;
        }
        let merge_references = |references: &mut Vec<Value>, remove: &[String], add: &[Value]| {
            references.retain(|reference| !remove.contains(&references::name_of(reference)));
            merge::by_key(references, &[], add, references::mount_target);
        };
        merge_references(&mut container.configs, &self.config_rm, &resolved.configs);
        merge_references(&mut container.secrets, &self.secret_rm, &resolved.secrets);
        merge::by_key(
            &mut container.groups,
            &self.group_rm,
            &self.group_add,
            Clone::clone,
        );
        if !self.cap_add.is_empty() || !self.cap_drop.is_empty() {
            merge::capabilities(
                &mut container.capability_add,
                &mut container.capability_drop,
                &self.cap_add,
                &self.cap_drop,
            );
        }
        container
            .sysctls
            .retain(|name, _| !self.sysctl_rm.contains(name));
        container.sysctls.extend(self.sysctl_add.iter().cloned());
        merge::by_key(
            &mut container.ulimits,
            &self.ulimit_rm,
            &self.ulimit_add,
            |ulimit| ulimit.name.clone(),
        );
        Ok(())
    }

    fn apply_dns(&self, container: &mut ContainerSpec) {
        let lists = [
            (&self.dns_rm, &self.dns_add),
            (&self.dns_search_rm, &self.dns_search_add),
            (&self.dns_option_rm, &self.dns_option_add),
        ];
        if lists
            .iter()
            .all(|(remove, add)| remove.is_empty() && add.is_empty())
        {
            return;
        }
        let dns = container.dns_config.get_or_insert_default();
        let fields = [&mut dns.nameservers, &mut dns.search, &mut dns.options];
        for (field, (remove, add)) in fields.into_iter().zip(lists) {
            merge::by_key(field, remove, add, Clone::clone);
        }
    }

    /// Returns whether a `--host-rm` value, `NAME` or `NAME:ADDRESS`, matches a line of
    /// `/etc/hosts`.
    fn removes_host(&self, line: &str) -> bool {
        let (address, names) = line.split_once(' ').unwrap_or((line, ""));
        self.host_rm.iter().any(|removed| {
            let (name, removed_address) = removed.split_once(':').unwrap_or((removed, ""));
            names.split_whitespace().any(|known| known == name)
                && (removed_address.is_empty() || removed_address == address)
        })
    }
}
