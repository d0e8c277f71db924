//! Measures the cost of establishing a real QUIC connection over loopback.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use nix::sys::resource::{UsageWho, getrusage};
use swarmr_net::identity::{Ca, NodeIdentity, NodeKey, Role};
use swarmr_net::quic::{Access, Connection, Credentials, Endpoint, Router};
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

const ALPN: &str = "test-gossip/1";
const CLUSTER: &str = "c1";
const SERVER: &str = "n2";
const WAIT_LIMIT: Duration = Duration::from_secs(20);
const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
/// Size of each packet's IP and UDP headers.
const IP_AND_UDP: u64 = 28;
/// Number of handshakes whose size is measured.
const SIZE_SAMPLES: usize = 8;

/// The QUIC endpoints of two nodes, with certificates like those that managers issue.
#[derive(Debug)]
pub struct Endpoints {
    client: Endpoint,
    server: Endpoint,
    accepted: mpsc::Receiver<Connection>,
}

impl Endpoints {
    /// Binds both endpoints. Like all methods here, it needs a tokio runtime.
    pub fn open() -> Result<Self> {
        let ca = Ca::create(CLUSTER, SystemTime::now())?;
        let client = bind_endpoint(&ca, "n1")?;
        let server = bind_endpoint(&ca, SERVER)?;
        let (sender, accepted) = mpsc::channel(1);
        let handler = move |connection: Connection| {
            let sender = sender.clone();
            async move {
                let _ = sender.send(connection.clone()).await;
                connection.closed().await;
            }
        };
        server.serve(Router::new().route(ALPN, Access::Node, handler))?;
        Ok(Self {
            client,
            server,
            accepted,
        })
    }

    async fn connect(&mut self, address: SocketAddr) -> Result<[Connection; 2]> {
        let client = self
            .client
            .connect(address, SERVER, ALPN, WAIT_LIMIT)
            .await?;
        let server = self
            .accepted
            .recv()
            .await
            .context("the other endpoint closed")?;
        Ok([client, server])
    }

    /// Returns the bytes that the client and the server send for a new connection, including IPv4
    /// and UDP headers.
    ///
    /// Loopback has so short a round trip that any pause of the host causes retransmissions. They
    /// only add bytes, so this takes the least of several handshakes.
    pub async fn bytes() -> Result<[u64; 2]> {
        let mut least = [u64::MAX; 2];
        for _ in 0..SIZE_SAMPLES {
            // New endpoints, so that no handshake resumes an earlier session.
            let [client, server] = Self::open()?.bytes_of_one_handshake().await?;
            least = [least[0].min(client), least[1].min(server)];
        }
        Ok(least)
    }

    async fn bytes_of_one_handshake(&mut self) -> Result<[u64; 2]> {
        let ends = self.connect(self.server.local_addr()?).await?;
        let sent = || ends.each_ref().map(Connection::sent);
        let mut before = sent();
        loop {
            // Longer than the acknowledgement delay, and shorter than the keep-alive interval.
            sleep(Duration::from_millis(300)).await;
            let now = sent();
            if now == before {
                return Ok(now.map(|it| it.bytes + it.packets * IP_AND_UDP));
            }
            before = now;
        }
    }

    /// Returns the round trips from dialling until data can be sent, on a path with a delay of
    /// `one_way` in each direction.
    pub async fn round_trips(&mut self, one_way: Duration) -> Result<f64> {
        let relay = Arc::new(UdpSocket::bind(ANY_PORT).await?);
        let address = relay.local_addr()?;
        let ends = [self.client.local_addr()?, self.server.local_addr()?];
        let relaying = tokio::spawn(relay_packets(relay, ends, one_way));
        let begin = Instant::now();
        self.client
            .connect(address, SERVER, ALPN, WAIT_LIMIT)
            .await?;
        let time = begin.elapsed();
        relaying.abort();
        Ok(time.as_secs_f64() / (2 * one_way).as_secs_f64())
    }

    /// Returns the CPU time of both sides per handshake, averaged over `handshakes`.
    pub async fn cpu_time(&mut self, handshakes: u32) -> Result<Duration> {
        let address = self.server.local_addr()?;
        let before = cpu_time()?;
        for _ in 0..handshakes {
            self.connect(address).await?;
        }
        Ok((cpu_time()? - before) / handshakes)
    }
}

fn bind_endpoint(ca: &Ca, node: &str) -> Result<Endpoint> {
    let key = NodeKey::generate()?;
    let day = Duration::from_secs(24 * 3_600);
    let csr = key.csr()?;
    let now = SystemTime::now();
    let chain = ca.issue(&csr, node, Role::Worker, CLUSTER, day, now)?;
    let identity = NodeIdentity::from_pem(&chain, key, ca.root_pem())?;
    Ok(Endpoint::bind(ANY_PORT, Credentials::new(identity)?)?)
}

/// Relays packets between the two ends with a delay.
async fn relay_packets(relay: Arc<UdpSocket>, ends: [SocketAddr; 2], delay: Duration) {
    let mut packet = vec![0; 2_000];
    while let Ok((length, from)) = relay.recv_from(&mut packet).await {
        let relay = relay.clone();
        let packet = packet[..length].to_vec();
        let to = ends[usize::from(from == ends[0])];
        let due = Instant::now() + delay;
        tokio::spawn(async move {
            sleep_until(due).await;
            let _ = relay.send_to(&packet, to).await;
        });
    }
}

fn cpu_time() -> Result<Duration> {
    let usage = getrusage(UsageWho::RUSAGE_SELF)?;
    let micros =
        |time: nix::sys::time::TimeVal| (time.tv_sec() * 1_000_000 + time.tv_usec()) as u64;
    let used = micros(usage.user_time()) + micros(usage.system_time());
    Ok(Duration::from_micros(used))
}
