//! `swarmr service port-forward`: forwards local ports to a task on any node.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;

use clap::Args;
use futures::future::try_join_all;
use serde_json::json;
use swarmr_client::{Upgraded, target};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, Semaphore};

use super::place::{self, Place};
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};

/// Maximum number of concurrent connections. Further ones wait to be accepted.
const AT_ONCE: usize = 100;

#[derive(Debug, Args)]
#[command(after_help = place::HELP)]
pub(crate) struct ForwardArgs {
    /// Local address to listen on
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1")]
    address: IpAddr,
    /// Service or task to forward to
    #[arg(value_name = place::NAME)]
    task: String,
    /// Container port to forward to; LOCAL defaults to the same port, and an empty LOCAL or 0 picks
    /// a free one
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
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || "want [LOCAL:]PORT, such as 8080:80".to_owned();
        let port = |text: &str| text.parse::<u16>().map_err(|_| wrong());
        let (local, container) = match text.split_once(':') {
            Some(("", container)) => (0, port(container)?),
            Some((local, container)) => (port(local)?, port(container)?),
            None => (port(text)?, port(text)?),
        };
        match container {
            0 => Err(wrong()),
            _ => Ok(Self { local, container }),
        }
    }
}

/// The task that connections are forwarded to. If it goes away, another task of the service
/// replaces it.
#[derive(Debug)]
struct Goal {
    context: Context,
    reference: String,
    place: Mutex<Place>,
}

pub(super) async fn run(context: &Context, args: ForwardArgs) -> Result<(), Failure> {
    let place = place::find(context, &args.task).await?;
    let mut listeners = Vec::new();
    for ports in &args.ports {
        let address = SocketAddr::new(args.address, ports.local);
        let listener = TcpListener::bind(address).await.map_err(|error| {
            Failure::new(
                Exit::Conflict,
                format!("cannot listen on {address}: {error}"),
            )
            .next("Name another port: LOCAL:PORT.")
        })?;
        let address = listener.local_addr();
        let address = address.map_err(|error| Failure::error(error.to_string()))?;
        context.print(&format!(
            "{address} -> {}:{}\n",
            place.name, ports.container
        ))?;
        listeners.push((listener, ports.container));
    }
    let goal = Arc::new(Goal {
        context: context.clone(),
        reference: args.task,
        place: Mutex::new(place),
    });
    let places = Arc::new(Semaphore::new(AT_ONCE));
    let listening = listeners.into_iter().map(|(listener, port)| {
        let (goal, places) = (goal.clone(), places.clone());
        async move { listen(&listener, port, &goal, &places).await }
    });
    try_join_all(listening).await.map(drop)
}

/// Accepts and forwards connections until the process exits.
async fn listen(
    listener: &TcpListener,
    port: u16,
    goal: &Arc<Goal>,
    places: &Arc<Semaphore>,
) -> Result<(), Failure> {
    loop {
        let place = places.clone().acquire_owned().await;
        let accepted = listener.accept().await;
        let (client, _) = accepted.map_err(|error| Failure::error(error.to_string()))?;
        let goal = goal.clone();
        tokio::spawn(async move {
            if let Err(failure) = goal.carry(client, port).await {
                goal.context.say(failure.report().trim_end());
            }
            drop(place);
        });
    }
}

impl Goal {
    async fn carry(&self, mut client: TcpStream, port: u16) -> Result<(), Failure> {
        let mut there = self.connect(port).await?;
        // Either side may disconnect at any time.
        drop(tokio::io::copy_bidirectional(&mut client, &mut there).await);
        Ok(())
    }

    async fn connect(&self, port: u16) -> Result<Upgraded, Failure> {
        let place = self.place.lock().await.clone();
        match self.connect_to(&place, port).await {
            // The task was stopped or removed, or its node is unreachable.
            Err(failure)
                if matches!(
                    failure.exit,
                    Exit::NotFound | Exit::Conflict | Exit::Unreachable
                ) =>
            {
                let found = place::find(&self.context, &self.reference).await?;
                if found == place {
                    return Err(failure);
                }
                let connected = self.connect_to(&found, port).await;
                self.context.say(&format!("now to {}", found.name));
                *self.place.lock().await = found;
                connected
            }
            connected => connected,
        }
    }

    async fn connect_to(&self, place: &Place, port: u16) -> Result<Upgraded, Failure> {
        let path = ["swarmr", "v1", "containers", &place.container, "connect"];
        let path = target(&path, &[("port", &port.to_string())]);
        Ok(self.context.client.upgrade(&path, &json!({})).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_the_same_unless_said_otherwise() {
        let ports = |local, container| Ok(Ports { local, container });
        for (text, wanted) in [
            ("80", ports(80, 80)),
            ("8080:80", ports(8080, 80)),
            (":80", ports(0, 80)),
            ("0:80", ports(0, 80)),
        ] {
            assert_eq!(text.parse::<Ports>(), wanted, "{text}");
        }
        for text in ["", "0", "80:", "80:0", "web", "1:2:3", "70000"] {
            assert!(text.parse::<Ports>().is_err(), "{text}");
        }
    }
}
