//! Options for resolving a stack's images and for sending registry credentials.

use clap::Args;
use futures::future::try_join_all;
use swarmr_client::deploy::ResolvePolicy;
use swarmr_compose::Stack;
use swarmr_spec::ServiceSpec;

use crate::connect::login;
use crate::output::failure::Failure;

#[derive(Debug, Default, Args)]
pub(super) struct ImageFlags {
    /// When to resolve image tags to digests: always, changed (only if the Compose file's image
    /// changed) or never [default: as "pull_policy" says, or else always]
    #[arg(long, value_name = "WHEN", value_parser = parse_resolve_policy)]
    pub(super) resolve_image: Option<ResolvePolicy>,
    /// Send your registry credentials from "docker login" to the cluster, so that nodes need none
    /// of their own
    #[arg(long)]
    pub(super) with_registry_auth: bool,
}

fn parse_resolve_policy(text: &str) -> Result<ResolvePolicy, &'static str> {
    match text {
        "always" => Ok(ResolvePolicy::Always),
        "changed" => Ok(ResolvePolicy::Changed),
        "never" => Ok(ResolvePolicy::Never),
        _ => Err("expected always, changed or never"),
    }
}

impl ImageFlags {
    /// Lets `--resolve-image` win over the files.
    pub(super) fn override_pull_policies(&self, stack: &mut Stack) {
        if self.resolve_image.is_some() {
            stack.pull_policies.clear();
        }
    }

    /// Returns each service's registry credentials, if any. Empty without `--with-registry-auth`.
    pub(super) async fn logins(
        &self,
        services: &[ServiceSpec],
    ) -> Result<Vec<Option<String>>, Failure> {
        if !self.with_registry_auth {
            return Ok(Vec::new());
        }
        let images = services.iter();
        let images = images.map(|spec| spec.task_template.container_spec.image.as_str());
        try_join_all(images.map(login::find_for_image)).await
    }
}
