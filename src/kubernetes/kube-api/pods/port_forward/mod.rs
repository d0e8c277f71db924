//! The subresource `portforward`. kubectl opens a pair of SPDY streams for each connection, in a
//! WebSocket or directly. Other clients open one connection for each port, in plain channels.

mod channels;
mod pairs;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use hyper::Request;
use hyper::body::Incoming;
use swarmr_http_server::Query;
use swarmr_io::pipe::Pipe;
use swarmr_kube_model::Status;
use tokio::io::{AsyncWriteExt as _, split};
use tokio::sync::mpsc::{Receiver, Sender};

use super::PodRequest;
use super::engine::Ports;
use super::handshake::{Handshake, WEBSOCKET_CHANNELS, upgrade_required};
use super::link::{CHUNK_BYTES, read_chunk};
use crate::Response;

const SPDY_PROTOCOL: &str = "portforward.k8s.io";
const SPDY_IN_WEBSOCKET: &str = "SPDY/3.1+portforward.k8s.io";
/// Maximum number of concurrent connections in one request.
const CONNECTIONS_MAX: usize = 100;

/// An attempt to connect to the pod. The error is for the client.
type Connecting = BoxFuture<'static, Result<Pipe, Status>>;
type Connect = Box<dyn Fn(u16) -> Connecting + Send + Sync>;

pub(crate) async fn port_forward(
    pod: PodRequest,
    request: Request<Incoming>,
) -> Result<Response, Status> {
    let requested = requested_ports(&Query::parse(request.uri().query()))?;
    pod.require_node()?;
    let ports = Ports::new(&pod, true);
    let name = pod.name.clone();
    let connect: Connect = Box::new(move |port| {
        let ports = ports.clone();
        let name = name.clone();
        let connecting = async move {
            match ports.connect(port).await {
                Ok(stream) => Ok(Box::new(stream) as Pipe),
                Err(status) => Err(Status {
                    message: format!(
                        "error forwarding port {port} to pod {name}: {}",
                        status.message
                    ),
                    ..status
                }),
            }
        };
        connecting.boxed()
    });
    let headers = request.headers();
    let tunnel = Handshake::websocket(headers, &[SPDY_IN_WEBSOCKET]);
    if let Some(handshake) = tunnel.or_else(|| Handshake::spdy(headers, &[SPDY_PROTOCOL])) {
        return handshake.upgrade(&pod.docker, request, |link| pairs::serve(link, connect));
    }
    let handshake = Handshake::websocket(headers, WEBSOCKET_CHANNELS).ok_or_else(|| {
        let websocket = [&[SPDY_IN_WEBSOCKET], WEBSOCKET_CHANNELS].concat();
        upgrade_required(&websocket, &[SPDY_PROTOCOL])
    })?;
    if requested.is_empty() {
        return Err(Status::bad_request("query parameter \"ports\" is required"));
    }
    handshake.upgrade(&pod.docker, request, |link| {
        channels::serve(link, requested, connect)
    })
}

fn requested_ports(query: &Query) -> Result<Vec<u16>, Status> {
    let ports = query.all("ports").flat_map(|list| list.split(','));
    match ports.map(parse_port).collect::<Result<Vec<_>, _>>()? {
        ports if ports.len() <= CONNECTIONS_MAX => Ok(ports),
        _ => Err(Status::bad_request(format!(
            "too many ports: the limit is {CONNECTIONS_MAX}"
        ))),
    }
}

fn parse_port(text: &str) -> Result<u16, Status> {
    let port = text.parse().ok().filter(|port| *port > 0);
    port.ok_or_else(|| {
        Status::bad_request(format!(
            "invalid port {text:?}: expected a number from 1 to 65535"
        ))
    })
}

/// Carries one connection until the pod closes it. `wrap` makes a message of the pod's data.
///
/// Only a failure to connect is an error, because kubectl ends all forwarding after any error.
async fn forward_connection(
    connecting: Connecting,
    mut input: Receiver<Bytes>,
    output: Sender<Bytes>,
    wrap: impl Fn(&[u8]) -> Bytes + Send + Sync,
) -> Result<(), Status> {
    let (mut from_pod, mut to_pod) = split(connecting.await?);
    let send = async move {
        while let Some(data) = input.recv().await {
            if to_pod.write_all(&data).await.is_err() || to_pod.flush().await.is_err() {
                break;
            }
        }
        drop(input);
        drop(to_pod.shutdown().await);
        std::future::pending::<()>().await;
    };
    let receive = async {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Some(chunk) = read_chunk(&mut from_pod, &mut buffer).await {
            if output.send(wrap(chunk)).await.is_err() {
                break;
            }
        }
    };
    tokio::select! {
        () = send => {}
        () = receive => {}
    }
    Ok(())
}
