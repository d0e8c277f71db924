//! `swarmr ui`: prints a login link for the web UI.

use clap::Args;
use swarmr_api_types::format::age;
use swarmr_api_types::page::{PageLinks, PageOpen};
use swarmr_client::{SshAddress, api};
use swarmr_spec::Nanos;

use super::client::{RoleArg, lifetime};
use super::grants::{GrantFlags, role_text};
use crate::connect::context::Context;
use crate::output::failure::Failure;
use crate::output::{SafeText, safe_format};

#[derive(Debug, Args)]
pub(crate) struct UiArgs {
    /// Role of the browser session: viewer (read only), operator (run services) or admin (full
    /// access) [default: your own role]
    #[arg(long)]
    role: Option<RoleArg>,
    #[command(flatten)]
    grants: GrantFlags,
    /// Lifetime of the login session, such as 8h or 7d
    #[arg(long, value_name = "DURATION", value_parser = lifetime, default_value = "8h")]
    expires: Nanos,
}

pub(crate) async fn run(context: &Context, args: UiArgs) -> Result<(), Failure> {
    let (role, namespaces) = args.grants.roles(args.role)?;
    let request = PageOpen {
        role,
        namespaces,
        lifetime: Some(args.expires),
    };
    let request = api::system::open_ui().json(&request);
    let response = context.client.call(request).await?;
    for link in &response.links {
        context.print(&format!("{link}\n"))?;
    }
    context.say(&advice(&response, context.client.reached_ssh_address()));
    Ok(())
}

fn advice(response: &PageLinks, ssh: Option<&SshAddress>) -> SafeText {
    let lifetime = age::in_words(response.lifetime).to_lowercase();
    let mut advice = safe_format!(
        "\nOpen it in a browser within 10 minutes. It signs in one browser, as {}, for {}.",
        role_text(response.role, &response.namespaces),
        lifetime
    );
    let local = response.links.iter().find_map(|link| {
        let address = link.strip_prefix("http://")?.split('/').next()?;
        Some(address.rsplit_once(':')?.1)
    });
    if let Some(port) = local
        && let Some(ssh) = ssh
    {
        advice.push(&safe_format!(
            "\nFirst run this, and keep it running: ssh -N -L {}:127.0.0.1:{} {}",
            port,
            port,
            ssh.destination().join(" ")
        ));
    } else if let Some(port) = local {
        advice.push(&safe_format!(
            "\nFrom another host, first run: ssh -L {}:127.0.0.1:{} THIS-HOST",
            port,
            port
        ));
    }
    if response.links.iter().any(|link| link.starts_with("https:")) {
        advice.push(&safe_format!(
            "\nBrowsers show a certificate warning for the https link unless you import the cluster's root CA (ca.pem \
             from \"swarmr client create\"), or the link names the cluster's --ui-host."
        ));
    }
    advice
}

#[cfg(test)]
mod tests {
    use swarmr_spec::remote::ClientRole;

    use super::*;

    #[test]
    fn advice_explains_remote_access() {
        let advice = |links: &[&str], ssh: Option<SshAddress>| {
            let response = PageLinks {
                links: links.iter().map(|&link| link.to_owned()).collect(),
                role: ClientRole::Viewer,
                namespaces: swarmr_spec::namespace::NamespaceRoles::default(),
                lifetime: PageOpen::LIFETIME,
            };
            advice(&response, ssh.as_ref())
        };
        let link = "http://127.0.0.1:2374/page/login?code=1";
        let over_ssh = advice(&[link], "ssh://me@a:22".parse().ok());
        assert!(
            over_ssh.ends_with("ssh -N -L 2374:127.0.0.1:2374 -l me -p 22 a"),
            "{over_ssh}"
        );
        let local = advice(&[link], None);
        assert!(local.contains("as viewer, for 8 hours."), "{local}");
        assert!(
            local.ends_with("ssh -L 2374:127.0.0.1:2374 THIS-HOST"),
            "{local}"
        );
        let remote = advice(&["https://[fd00::1]:2376/page/login?code=1"], None);
        assert!(
            remote.contains("root CA") && !remote.contains("ssh"),
            "{remote}"
        );
    }
}
