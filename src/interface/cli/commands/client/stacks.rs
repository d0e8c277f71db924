//! `client create --stack`: gives each stack a namespace and builders, turns on the remote API, and
//! prints credentials for them. Each step is skipped if it has been done.

use std::cmp::Reverse;
use std::time::Duration;

use swarmr_api_types::client::ClientCreate;
use swarmr_api_types::host_of;
use swarmr_client::{Client, api};
use swarmr_spec::Availability;
use swarmr_spec::build::{BUILDER_LABEL, BuilderScope};
use swarmr_spec::namespace::{DEFAULT, NamespaceRoles, NamespaceSpec, Quota, has_prefix};
use swarmr_spec::remote::{ClientRole, RemoteApi};
use tokio::time::{sleep, timeout};

use super::{CreateArgs, no_address, with_port};
use crate::commands::{cluster, node};
use crate::connect::context::Context;
use crate::connect::credentials::Credentials;
use crate::connect::endpoint::Host;
use crate::output::failure::{Exit, Failure};

/// With two, deployments continue while one is down.
const BUILDERS: usize = 2;
const CONNECT_DEADLINE: Duration = Duration::from_secs(10);
const CONNECT_RETRY: Duration = Duration::from_millis(200);

pub(super) async fn create(context: &Context, args: CreateArgs) -> Result<(), Failure> {
    let namespaces = create_namespaces(context, &args.stack).await?;
    for namespace in namespaces.0.keys() {
        choose_builders(context, namespace).await?;
    }
    let address = enable_remote_api(context, args.address.as_deref()).await?;
    let prefixes = Vec::from_iter(namespaces.0.keys().map(|name| format!("{name}_")));
    let request = ClientCreate {
        name: args.name,
        role: ClientRole::Operator,
        namespaces,
        lifetime: args.expires,
    };
    let create = api::clients::create().json(&request);
    let created = context.client.call(create).await?;
    let address = address.or_else(|| created.address.clone());
    let address = address.ok_or_else(no_address)?;
    let credentials = Credentials::new(&address, &created);
    context.print(&credentials.to_line())?;
    let name = &request.name;
    context.say(&format!(
        "Client {name} connects to {address}, and may use only names that begin with {}.",
        prefixes.join(" or ")
    ));
    context.say(&format!(
        "Store its credentials as a secret. \"swarmr client rm {name}\" revokes them."
    ));
    if !can_connect(&credentials).await {
        context.say(&format!(
            "warning: this computer cannot reach the cluster at {address}. Open that TCP port in \
             the manager's firewall, or create a client with another --address."
        ));
    }
    Ok(())
}

async fn create_namespaces(
    context: &Context,
    stacks: &[String],
) -> Result<NamespaceRoles, Failure> {
    let existing = context.call(api::namespaces::list()).await?;
    let exists = |name: &str| existing.iter().any(|stored| stored.spec.name == name);
    let services = context.call(api::services::list()).await?;
    let specs = || services.iter().map(|service| &service.spec);
    let mut roles = NamespaceRoles::default();
    for stack in stacks {
        let prefix = stack.split('_').next().unwrap_or(stack);
        let namespace = prefix.to_ascii_lowercase();
        if namespace == DEFAULT {
            let message = format!("a client for stack {stack} could use all of namespace default");
            return Err(Failure::usage(message).next("Give the stack another name."));
        }
        let is_whole_namespace = *stack == namespace && exists(&namespace);
        let foreign = specs().find(|spec| {
            has_prefix(&namespace, &spec.name)
                && !stacks
                    .iter()
                    .any(|name| spec.original_stack() == Some(name.as_str()))
        });
        if let Some(spec) = foreign.filter(|_| !is_whole_namespace) {
            let message = format!(
                "a client for stack {stack} could also change service {}, because both begin \
                 with {namespace}_",
                spec.name
            );
            let next = match spec.original_stack() {
                Some(other) => format!("To allow that, add --stack {other}."),
                None => "Remove that service, or add it to the stack.".to_owned(),
            };
            return Err(Failure::new(Exit::Conflict, message).next(next));
        }
        if !specs().any(|spec| has_prefix(&namespace, &spec.name)) {
            context.say(&format!("Stack {stack} does not exist yet."));
        }
        roles.0.insert(namespace, ClientRole::Operator);
    }
    for name in roles.0.keys().filter(|name| !exists(name)) {
        // A published port is open on every node, whatever their input rules say.
        let own = specs().filter(|spec| has_prefix(name, &spec.name));
        let ports: u64 = own.map(|spec| spec.ports().len() as u64).sum();
        let spec = NamespaceSpec {
            name: name.clone(),
            adopt: true,
            quota: Quota {
                published_ports: Some(ports),
                ..Quota::default()
            },
            ..NamespaceSpec::default()
        };
        let request = api::namespaces::create().json(&spec);
        context.client.execute(request).await?;
        context.say(&format!(
            "Created namespace {name}, with a quota of {ports} published ports. \
             \"swarmr namespace update {name} --quota ports=N\" changes that."
        ));
    }
    Ok(roles)
}

async fn choose_builders(context: &Context, namespace: &str) -> Result<(), Failure> {
    let nodes = context.call(api::nodes::list()).await?;
    let mut scopes = nodes
        .iter()
        .filter_map(|node| BuilderScope::of(&node.spec.labels));
    if scopes.any(|scope| scope.includes(namespace)) {
        return Ok(());
    }
    let mut candidates = Vec::from_iter(nodes.iter().filter(|node| {
        let label = node.spec.labels.get(BUILDER_LABEL);
        !node.is_down() && label.is_none_or(|value| value != "false")
    }));
    // Images must run on most nodes, and builds are better kept off the managers.
    candidates.sort_by_cached_key(|node| {
        let platform = &node.description.platform;
        let alike = nodes
            .iter()
            .filter(|other| other.description.platform == *platform);
        (
            node.spec.availability != Availability::Active,
            Reverse(alike.count()),
            node.manager_status.is_some(),
            node.spec.labels.contains_key(BUILDER_LABEL),
        )
    });
    if candidates.is_empty() {
        context.say(&format!(
            "warning: no node can build for {namespace}. Give one the label \
             {BUILDER_LABEL}={namespace}."
        ));
    }
    for builder in candidates.into_iter().take(BUILDERS) {
        node::edit(context, &builder.id.to_string(), &[], |spec| {
            let value = match spec.labels.get(BUILDER_LABEL) {
                Some(others) => format!("{others},{namespace}"),
                // Without a comma, these would not be read as names.
                None if matches!(namespace, "true" | "false") => format!("{namespace},"),
                None => namespace.to_owned(),
            };
            spec.labels.insert(BUILDER_LABEL.to_owned(), value);
            Ok(())
        })
        .await?;
        let name = builder.name();
        context.say(&format!("Node {name} now builds for {namespace}."));
    }
    Ok(())
}

/// Returns the address for the client, unless the daemon should choose it.
async fn enable_remote_api(
    context: &Context,
    address: Option<&str>,
) -> Result<Option<String>, Failure> {
    let swarm = context.call(api::swarm::inspect()).await?;
    let mut spec = swarm.spec.clone();
    let settings = spec.swarmr.get_or_insert_default();
    let remote = settings.remote_api.get_or_insert(RemoteApi {
        port: RemoteApi::USUAL_PORT,
        names: Vec::new(),
    });
    let port = remote.port;
    // The nodes' own addresses are often private. A name without a dot is probably an alias of ssh.
    let ssh_host = context.client.ssh_address().map(|login| login.host());
    let ssh_host = ssh_host.filter(|host| host.contains('.') && remote.names.is_empty());
    let address = address.or(ssh_host).map(|host| with_port(host, port));
    if let Some(host) = address.as_deref().map(host_of)
        && !remote.names.iter().any(|name| name == host)
    {
        remote.names.push(host.to_owned());
    }
    if spec != swarm.spec {
        cluster::update::store(context, swarm.meta.version.index, &spec).await?;
    }
    if swarm.spec.remote_api().is_none() {
        context.say(&format!("The managers now accept clients on port {port}."));
    }
    Ok(address)
}

/// Waits until the credentials work, because the managers need a moment to listen.
async fn can_connect(credentials: &Credentials) -> bool {
    let Ok(Host::Manager { host, port }) = credentials.host() else {
        return false;
    };
    let identity = credentials.identity();
    let Ok(client) = Client::remote(&host, port, &identity, "client-create") else {
        return false;
    };
    let connecting = async {
        while client
            .head(&api::system::ping_headers().target())
            .await
            .is_err()
        {
            sleep(CONNECT_RETRY).await;
        }
    };
    timeout(CONNECT_DEADLINE, connecting).await.is_ok()
}
