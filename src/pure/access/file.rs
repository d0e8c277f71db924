//! Secrets and configs, which take on the restrictions of what uses them.

use std::sync::Arc;

use swarmr_spec::ServiceSpec;
use swarmr_state::Service;

use crate::allow_list::Verdict;
use crate::{Denied, Policy};

impl Policy<'_> {
    /// Authorizes changing a secret, or using it in a route.
    pub(crate) fn secret(&self, name: &str) -> Result<(), Denied> {
        if let Some(webhook) = self.state.webhooks_using(name).first() {
            let why = match self.namespaces {
                Some(_) => "it is used by a webhook".to_owned(),
                None => format!("it is used by webhook {}", webhook.name),
            };
            return Err(Denied::admin_required(why));
        }
        if let Some((_, user)) = self.cluster_secrets().find(|it| it.0 == name) {
            let why = format!("it holds the credentials of {user}");
            return Err(Denied::admin_required(why));
        }
        self.file_users(&self.state.secret_users(name), self.state.uses_secret(name))
    }

    /// Returns the secrets of the cluster's settings, each with its user. Their variables control an
    /// account at a provider, and reach a program that runs as root.
    fn cluster_secrets(&self) -> impl Iterator<Item = (&str, &'static str)> {
        let cluster = self.state.cluster();
        let dns = cluster.and_then(|it| it.spec.routing().dns_secret());
        let floating_ip = self.state.floating_ip_secret();
        (dns.map(|name| (name, "the cluster's DNS provider"))
            .into_iter())
        .chain(floating_ip.map(|name| (name, "the cluster's --floating-ip-command")))
    }

    /// Refuses a spec whose tasks could read a secret of the cluster's settings.
    pub(crate) fn cluster_secrets_unused(&self, spec: &ServiceSpec) -> Verdict {
        let mut secrets = self.cluster_secrets();
        match secrets.find(|(name, _)| self.state.uses_secret(name)(spec)) {
            Some((name, user)) => Err(format!("secret {name} holds the credentials of {user}")),
            None => Ok(()),
        }
    }

    /// Authorizes changing a config.
    pub(crate) fn config(&self, name: &str) -> Result<(), Denied> {
        self.file_users(&self.state.config_users(name), self.state.uses_config(name))
    }

    /// Authorizes a change to a secret or config. The operator must be allowed to create every spec
    /// that `uses` any version of the file, including rollback targets. Otherwise it could replace a
    /// script that runs as root on the node.
    pub(crate) fn file_users(
        &self,
        services: &[&Arc<Service>],
        uses: impl Fn(&ServiceSpec) -> bool,
    ) -> Result<(), Denied> {
        services.iter().try_for_each(|service| {
            self.visible("service", service.name())?;
            let mut specs = service.all_specs().filter(|spec| uses(spec));
            let mut checked = specs.try_for_each(|spec| self.service(spec));
            // A new version of the file updates the service.
            if checked.is_ok() && uses(&service.spec) {
                checked = self.existing_service(service);
            }
            let name = service.name();
            checked.map_err(|it| it.about(format_args!("it is used by service {name}")))
        })
    }
}
