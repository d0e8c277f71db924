//! `swarmr service port-forward`: forwards local ports to a task on any node.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;

use clap::Args;
use futures::future::try_join_all;
use serde_json::json;
use swarmr_client::{Upgraded, api};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, Semaphore};

use super::locate::{self, TaskContainer};
use crate::connect::context::Context;
use crate::output::SafeText;
use crate::output::failure::{Exit, Failure};

/// Maximum number of concurrent connections. Further ones wait to be accepted.
const MAX_CONNECTIONS: usize = 100;

#[derive(Debug, Args)]
#[command(after_help = locate::HELP)]
pub(crate) struct ForwardArgs {
    /// Local address to listen on
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1")]
    address: IpAddr,
    /// Service or task to forward to
    #[arg(value_name = locate::NAME)]
    task: String,
    /// Ports to forward: 8080:80 forwards local port 8080 to the container's port 80, 80 uses the
    /// same port locally, and :80 picks a free local port
    #[arg(value_name = "[LOCAL:]PORT", required = true)]
    ports: Vec<Ports>,
}

/// `[LOCAL:]PORT`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Ports {
    local: u16,
    container: u16,
}

impl FromStr for Ports {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let expected = "expected [LOCAL:]PORT, such as 8080:80";
        let port = |text: &str| text.parse::<u16>().map_err(|_| expected);
        let (local, container) = match text.split_once(':') {
            Some(("", container)) => (0, port(container)?),
            Some((local, container)) => (port(local)?, port(container)?),
            None => (port(text)?, port(text)?),
        };
        match container {
            0 => Err(expected),
            _ => Ok(Self { local, container }),
        }
    }
}

/// The task that connections are forwarded to. If it goes away, another task of the service
/// replaces it.
#[derive(Debug)]
struct Forwarder {
    context: Context,
    reference: String,
    remote: Mutex<TaskContainer>,
}

pub(super) async fn run(context: &Context, args: ForwardArgs) -> Result<(), Failure> {
    let remote = locate::find(context, &args.task, None).await?;
    let mut listeners = Vec::new();
    for ports in &args.ports {
        let address = SocketAddr::new(args.address, ports.local);
        let listener = TcpListener::bind(address).await.map_err(|error| {
            Failure::new(
                Exit::Conflict,
                format!("cannot listen on {address}: {error}"),
            )
            .next("Choose another local port with LOCAL:PORT.")
        })?;
        let address = listener.local_addr();
        let address = address.map_err(|error| Failure::error(error.to_string()))?;
        context.print(&format!(
            "{address} -> {}:{}\n",
            remote.name, ports.container
        ))?;
        listeners.push((listener, ports.container));
    }
    let forwarder = Arc::new(Forwarder {
        context: context.clone(),
        reference: args.task,
        remote: Mutex::new(remote),
    });
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let listening = listeners.into_iter().map(|(listener, port)| {
        let forwarder = forwarder.clone();
        let permits = permits.clone();
        async move { listen(&listener, port, &forwarder, &permits).await }
    });
    try_join_all(listening).await.map(drop)
}

/// Accepts and forwards connections until the process exits.
async fn listen(
    listener: &TcpListener,
    port: u16,
    forwarder: &Arc<Forwarder>,
    permits: &Arc<Semaphore>,
) -> Result<(), Failure> {
    loop {
        let permit = permits.clone().acquire_owned().await;
        let accepted = listener.accept().await;
        let (client, _) = accepted.map_err(|error| Failure::error(error.to_string()))?;
        let forwarder = forwarder.clone();
        tokio::spawn(async move {
            if let Err(failure) = forwarder.forward(client, port).await {
                forwarder
                    .context
                    .say(&SafeText::exact(failure.report().trim_end()));
            }
            drop(permit);
        });
    }
}

impl Forwarder {
    async fn forward(&self, mut client: TcpStream, port: u16) -> Result<(), Failure> {
        let mut upstream = self.connect(port).await?;
        // Either side may disconnect at any time.
        drop(tokio::io::copy_bidirectional(&mut client, &mut upstream).await);
        Ok(())
    }

    async fn connect(&self, port: u16) -> Result<Upgraded, Failure> {
        let remote = self.remote.lock().await.clone();
        match self.connect_to(&remote, port).await {
            // The task was stopped or removed, or its node is unreachable.
            Err(failure)
                if matches!(
                    failure.exit,
                    Exit::NotFound | Exit::Conflict | Exit::Unreachable
                ) =>
            {
                let found = locate::find(&self.context, &self.reference, None).await?;
                if found == remote {
                    return Err(failure);
                }
                let connected = self.connect_to(&found, port).await;
                self.context
                    .say(&format!("now forwarding to {}", found.name));
                *self.remote.lock().await = found;
                connected
            }
            connected => connected,
        }
    }

    async fn connect_to(&self, remote: &TaskContainer, port: u16) -> Result<Upgraded, Failure> {
        let path = api::containers::connect(&remote.container)
            .query(&[("port", &port.to_string())])
            .target();
        Ok(self.context.client.upgrade(&path, &json!({})).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_local_port_defaults_to_the_container_port() {
        let ports = |local, container| Ok(Ports { local, container });
        for (text, expected) in [
            ("80", ports(80, 80)),
            ("8080:80", ports(8080, 80)),
            (":80", ports(0, 80)),
            ("0:80", ports(0, 80)),
        ] {
            assert_eq!(text.parse::<Ports>(), expected, "{text}");
        }
        for text in ["", "0", "80:", "80:0", "web", "1:2:3", "70000"] {
            let error = text.parse::<Ports>().unwrap_err();
            assert!(error.contains("expected [LOCAL:]PORT"), "{text}: {error}");
        }
    }
}
