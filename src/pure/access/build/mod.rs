//! Authorization of builds. A build runs code on a node without a quota, shares the node's caches, and
//! makes its engine fetch URLs, so operators may build only where an admin has allowed it.

use swarmr_spec::build::{BUILDER_LABEL, BuilderScope};
use swarmr_spec::remote::ClientRole;
use swarmr_spec::shell::quote;

use crate::{Denied, Policy};

impl Policy<'_> {
    /// Authorizes a build of the image `name` in a namespace. `git_url` is empty for an uploaded
    /// context.
    pub fn build(&self, namespace: &str, name: &str, git_url: &str) -> Result<(), Denied> {
        let needs = ClientRole::Operator;
        if self
            .namespaces
            .is_some_and(|it| it.role_in(namespace) < Some(needs))
        {
            let why = "the build is for another namespace; check the stack's name and --namespace";
            return Err(Denied {
                needs,
                why: why.to_owned(),
            });
        }
        self.has_builder(namespace)?;
        if git_url.starts_with("git@") || git_url.starts_with("ssh://") {
            return Err(Denied::admin_required(
                "a Git URL with SSH uses the node's keys; use HTTPS with the secret GIT_AUTH_TOKEN",
            ));
        }
        self.move_tag(name)
    }

    fn has_builder(&self, namespace: &str) -> Result<(), Denied> {
        let mut unreserved = Vec::new();
        for node in self.state.nodes().filter(|it| !it.status.has_left()) {
            match BuilderScope::of(&node.spec.labels) {
                Some(scope) if scope.includes(namespace) => return Ok(()),
                Some(_) => {}
                None => unreserved.push(node),
            }
        }
        // Untrusted code is better kept off the managers.
        let suggested = unreserved
            .into_iter()
            .min_by_key(|node| (node.is_down(), node.is_manager()));
        let remedy = match suggested {
            Some(node) => format!(
                "run \"swarmr node update --label-add {BUILDER_LABEL}={namespace} {}\"",
                quote(&node.description.hostname)
            ),
            None => format!("add \",{namespace}\" to the label {BUILDER_LABEL} of a node"),
        };
        Err(Denied::admin_required(format!(
            "no node is a builder for namespace {namespace}; to allow its builds, an admin must {remedy}"
        )))
    }
}
