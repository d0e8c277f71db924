//! `swarmr kubeconfig`: turns the Kubernetes API on, and gives kubectl access to it.

mod document;
mod file;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use swarmr_api_types::Swarm;
use swarmr_api_types::client::{Client, ClientCreate, ClientCreated};
use swarmr_client::api;
use swarmr_spec::Nanos;
use swarmr_spec::kubernetes::{API_PORT, KubernetesApi};
use swarmr_spec::remote::validate_client_name;
use swarmr_spec::shell::quote;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

pub(super) use self::document::{Kubeconfig, Server};
use self::file::KubeconfigFile;
use super::{RoleArg, lifetime, with_port};
use crate::commands::grants::GrantFlags;
use crate::connect::context::Context;
use crate::connect::endpoint::login_directory;
use crate::connect::options::Global;
use crate::output::failure::{Exit, Failure};
use crate::output::{SafeText, safe_format};

pub(super) const CONTEXT: &str = "swarmr";
const LIFETIME: Nanos = Nanos::from_secs(365 * 24 * 3600);
/// How long a manager may take to open the port.
const LISTEN_DEADLINE: Duration = Duration::from_secs(3);
const PROBE_DEADLINE: Duration = Duration::from_millis(500);
const LISTEN_RETRY: Duration = Duration::from_millis(5);

#[derive(Debug, Args)]
pub(crate) struct KubeconfigArgs {
    /// TCP port of the Kubernetes API on every manager [default: the present port, or 6443]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Manager address for kubectl; it must be in the managers' certificates [default: the
    /// cluster's first --kubernetes-name, or this manager's address]
    #[arg(long, value_name = "HOST[:PORT]")]
    address: Option<String>,
    /// Name of the context
    #[arg(long, value_name = "NAME", default_value = CONTEXT)]
    name: String,
    /// Name of the new client, as it appears in the audit log [default: generated]
    #[arg(long, value_name = "NAME")]
    client: Option<String>,
    /// Role of the new client [default: admin]
    #[arg(long)]
    role: Option<RoleArg>,
    #[command(flatten)]
    grants: GrantFlags,
    /// Validity period of the certificate, such as 720h or 90d [default: 365d]
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    expires: Option<Nanos>,
    /// File to merge the context into; - prints a new one [default: $KUBECONFIG or ~/.kube/config]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

pub(crate) async fn run(
    context: &Context,
    global: &Global,
    args: KubeconfigArgs,
) -> Result<(), Failure> {
    if let Some(problem) = args.client.as_deref().and_then(validate_client_name) {
        return Err(Failure::usage(problem.to_string()));
    }
    if args.name.is_empty() {
        return Err(Failure::usage("--name must not be empty"));
    }
    let (role, namespaces) = args.grants.roles(args.role)?;
    let wants_client = args.client.is_some() || role.is_some() || args.expires.is_some();
    let login = login_directory(global)?.filter(|_| args.client.is_none());
    if login.is_some() && wants_client {
        return Err(Failure::usage("with single sign-on, kubectl has the roles and the lifetime of your session")
            .next("Omit --role, --grant and --expires, or add --client NAME for a client that outlasts the session."));
    }
    let (file, mut config) = match args.output {
        Some(path) if path.as_os_str() == "-" => (None, Kubeconfig::default()),
        chosen => KubeconfigFile::open(chosen).map(|(file, config)| (Some(file), config))?,
    };
    let swarm = enable(context, args.port).await?;
    let server = server(context, &swarm, args.address.as_deref()).await?;

    let reusable = config.client_of(&args.name, &server);
    let created = match reusable.filter(|_| !wants_client) {
        _ if login.is_some() => None,
        Some(name) if is_client_fresh(context, name).await? => None,
        _ => {
            let generated = || format!("kubectl-{:08x}", rand::random::<u32>());
            let request = ClientCreate {
                name: args.client.unwrap_or_else(generated),
                role: role.unwrap_or(RoleArg::Admin.into()),
                namespaces,
                lifetime: args.expires.unwrap_or(LIFETIME),
            };
            let request = api::clients::create().json(&request);
            let created = context.client.call(request).await?;
            Some(created)
        }
    };
    let previous = config.current_context().map(str::to_owned);
    config.merge(&args.name, &server, created.as_ref());
    if let Some(directory) = &login {
        config.use_login(&args.name, &server, directory);
        context.say("kubectl shares your session. When that ends, run \"swarmr login\" again.");
    }
    match file {
        None => context.print(&SafeText::exact(config.to_json()))?,
        Some(file) => {
            let path = file.save(&config)?;
            context.print(&safe_format!(
                "The current context of {} is now \"{}\", at https://{}. Try it:\n\n    \
                 kubectl get nodes\n",
                path.display(),
                args.name,
                server.address
            ))?;
        }
    }
    if let Some(previous) = previous.filter(|previous| *previous != args.name) {
        context.say(&format!(
            "To switch back: kubectl config use-context {}",
            quote(&previous)
        ));
    }
    if let Some(ClientCreated { client, .. }) = &created {
        let name = &client.name;
        context.say(&format!("To revoke this access: swarmr client rm {name}"));
    }
    wait_until_listening(context, &server.address).await;
    Ok(())
}

/// Turns the API on, or moves it to `port`.
async fn enable(context: &Context, port: Option<u16>) -> Result<Swarm, Failure> {
    let mut swarm = context.call(api::swarm::inspect()).await?;
    let present = swarm.spec.kubernetes_api().map(|api| api.port);
    let port = port.or(present).unwrap_or(API_PORT);
    if present != Some(port) {
        check_port_free(context, port).await?;
        let settings = swarm.spec.swarmr.get_or_insert_default();
        settings.kubernetes_api.get_or_insert_default().port = port;
        let version = swarm.meta.version.index;
        context
            .client
            .update_swarm(version, &swarm.spec, None)
            .await?;
    }
    Ok(swarm)
}

/// Otherwise kubectl would reach another server, such as that of k3s, and complain of its certificate.
async fn check_port_free(context: &Context, port: u16) -> Result<(), Failure> {
    let address = with_port(&context.swarm_info().await?.node_addr, port);
    match timeout(PROBE_DEADLINE, TcpStream::connect(&address)).await {
        Ok(Ok(_)) => Err(
            Failure::new(Exit::Conflict, format!("{address} is already in use"))
                .next("Choose another port with --port."),
        ),
        _ => Ok(()),
    }
}

/// Describes the cluster's Kubernetes API. While that is off, the port is the default one.
pub(super) async fn server(
    context: &Context,
    swarm: &Swarm,
    address: Option<&str>,
) -> Result<Server, Failure> {
    let api = swarm.spec.kubernetes_api();
    let named = api.and_then(|api: &KubernetesApi| api.names.first());
    let host = match address.or(named.map(String::as_str)) {
        Some(host) => host.to_owned(),
        None => context.swarm_info().await?.node_addr,
    };
    let id: String = swarm.id.to_string().chars().take(8).collect();
    Ok(Server {
        name: format!("swarmr-{id}"),
        address: with_port(&host, api.map_or(API_PORT, |api| api.port)),
        ca: swarm.tls_info.trust_root.clone(),
    })
}

/// Returns whether a client exists, and is in the first half of its validity period.
async fn is_client_fresh(context: &Context, name: &str) -> Result<bool, Failure> {
    let clients = context.call(api::clients::list()).await?;
    let now = context.now();
    let is_fresh = |it: &Client| it.expires_at - now > now - it.created_at;
    Ok(clients.iter().any(|it| it.name == name && is_fresh(it)))
}

/// Lets a script run kubectl next.
async fn wait_until_listening(context: &Context, address: &str) {
    let connected = timeout(LISTEN_DEADLINE, async {
        while TcpStream::connect(address).await.is_err() {
            sleep(LISTEN_RETRY).await;
        }
    });
    if connected.await.is_err() {
        context.say(&format!(
            "Warning: this host cannot connect to {address}. Check the firewall and the manager's log."
        ));
    }
}
