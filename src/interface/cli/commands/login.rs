//! `swarmr login`: signs in through the cluster's OpenID Connect provider.
//!
//! The CLI learns the cluster's CA from the browser, which trusts the web UI. The link carries
//! a new public key, and the browser brings its certificate back to a port on loopback.

use std::future::ready;
use std::net::Ipv4Addr;
use std::sync::OnceLock;
use std::time::Duration;

use clap::Args;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use rcgen::{KeyPair, PublicKeyData as _};
use swarmr_api_types::format::age;
use swarmr_api_types::oidc::{OidcLogin, START_PATH};
use swarmr_api_types::{host_of, uri};
use swarmr_client::{Client, Identity};
use swarmr_io::http::Target;
use swarmr_spec::oidc::is_private_channel;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::grants::role_text;
use crate::connect::context::Context;
use crate::connect::docker_context;
use crate::connect::endpoint::Host;
use crate::output::failure::Failure;

const DEADLINE: Duration = Duration::from_secs(600);
/// Browsers open connections that they never use.
const CONNECTION_DEADLINE: Duration = Duration::from_secs(10);
const PING_DEADLINE: Duration = Duration::from_secs(5);
const CONNECTIONS_MAX: usize = 16;

#[derive(Debug, Args)]
pub(crate) struct LoginArgs {
    /// Address of the web UI, such as https://admin.example.com:2376
    #[arg(value_name = "URL")]
    url: Target,
}

pub(crate) async fn run(context: &Context, args: LoginArgs) -> Result<(), Failure> {
    let origin = args.url.to_string();
    if !is_private_channel(&origin) {
        return Err(Failure::usage(format!("{origin} does not use HTTPS"))
            .next("Use the web UI's https:// address."));
    }
    let key = KeyPair::generate()
        .map_err(|error| Failure::error(format!("cannot generate a key: {error}")))?;
    let no_port = |error| Failure::error(format!("cannot listen for the browser: {error}"));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
    let listener = listener.map_err(no_port)?;
    let port = listener.local_addr().map_err(no_port)?.port();
    let reply = format!("{:032x}", rand::random::<u128>());
    let public_key = hex::encode(key.subject_public_key_info());
    context.say("Open this link in a browser on this computer:");
    context.print(&format!(
        "{origin}{START_PATH}?port={port}&reply={reply}&key={public_key}\n"
    ))?;
    context.say(&format!(
        "If it has no browser, run this on a computer that has one, and open the link there: \
         ssh -N -L {port}:127.0.0.1:{port} THIS_HOST"
    ));
    let received = timeout(DEADLINE, receive(&listener, &reply)).await;
    let received = received.map_err(|_| {
        Failure::error("nobody signed in within 10 minutes")
            .next("Try again. A script needs a certificate from \"swarmr client create\" instead.")
    })?;
    let mut login = received.map_err(no_port)?;

    let authority = origin.split_once("://").map_or("", |(_, rest)| rest);
    // The browser has shown that this address is reachable.
    login.addresses.sort_by_key(|it| it != authority);
    let identity = Identity {
        ca: login.ca.into_bytes(),
        certificate: login.certificate.into_bytes(),
        key: key.serialize_pem().into_bytes(),
    };
    let address = first_reachable(context, &login.addresses, &identity).await?;
    let name = docker_context::store_login(host_of(authority), address, &identity)?;
    context.say(&format!(
        "Signed in as {} ({}) for {}, while the provider confirms it.",
        login.name,
        role_text(login.role, &login.namespaces),
        age::in_words(login.expires_at - context.now()).to_lowercase()
    ));
    docker_context::explain_selection(context, &name);
    Ok(())
}

/// Returns the first address at which a manager accepts the certificate.
async fn first_reachable<'a>(
    context: &Context,
    addresses: &'a [String],
    identity: &Identity,
) -> Result<&'a str, Failure> {
    let mut errors = Vec::new();
    for address in addresses {
        let Ok(Host::Manager { host, port }) = format!("tcp://{address}").parse() else {
            continue;
        };
        let client = Client::remote(&host, port, identity, context.client.request_id());
        let client = client.map_err(Failure::error)?.with_deadline(PING_DEADLINE);
        match client.ping().await {
            Ok(()) => return Ok(address),
            Err(error) => errors.push(error.to_string()),
        }
    }
    let message = format!("cannot reach a manager: {}", errors.join("; "));
    Err(Failure::error(message).next(
        "An admin can add an address that this computer reaches with \"swarmr update --api-name\".",
    ))
}

/// Serves the browser until it brings the answer to this command's link.
async fn receive(listener: &TcpListener, reply: &str) -> std::io::Result<OidcLogin> {
    let mut connections = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => {
                connections.push(serve(accepted?.0, reply));
            }
            Some(received) = connections.next() => {
                if let Some(login) = received {
                    return Ok(login);
                }
            }
        }
    }
}

async fn serve(stream: TcpStream, reply: &str) -> Option<OidcLogin> {
    let received = OnceLock::new();
    let service = service_fn(|request: Request<Incoming>| {
        let target = request.uri();
        let is_reply = target.path().strip_prefix('/') == Some(reply);
        let json = target.query().filter(|_| is_reply);
        let json = json.map(|it| uri::decode(it, false)).unwrap_or_default();
        let mut response = Response::new(String::new());
        if let Ok(login) = serde_json::from_str::<OidcLogin>(&json) {
            received.get_or_init(|| login);
            response
                .body_mut()
                .push_str("You can close this tab and return to the terminal.\n");
        } else {
            *response.status_mut() = StatusCode::NOT_FOUND;
        }
        ready(Ok::<_, !>(response))
    });
    let connection = http1::Builder::new()
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    // The answer counts even if the browser does not read the response.
    drop(timeout(CONNECTION_DEADLINE, connection).await);
    received.into_inner()
}
