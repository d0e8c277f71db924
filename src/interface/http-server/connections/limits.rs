//! The limits of each listener. Every class of clients has its own, so none can crowd out another.

use swarmr_spec::remote::ClientRole;

/// The numbers of connections and streams that a class of clients may have open.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Completes "the limit … is 100" in an error message.
    pub(super) scope: &'static str,
    pub(super) connections: Quota,
    pub(super) streams: Quota,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Quota {
    pub(super) total: usize,
    pub(super) per_client: usize,
}

impl Limits {
    /// Each pair is the total and the share of one client.
    pub const fn new(
        scope: &'static str,
        connections: (usize, usize),
        streams: (usize, usize),
    ) -> Self {
        const fn quota((total, per_client): (usize, usize)) -> Quota {
            Quota { total, per_client }
        }
        Self {
            scope,
            connections: quota(connections),
            streams: quota(streams),
        }
    }

    const fn of_connections(scope: &'static str, total: usize) -> Self {
        Self::new(scope, (total, total), (total, total))
    }
}

/// A client of the socket is a process. `docker stats` opens a stream for every container.
pub const SOCKET: Limits = Limits::new("on the API socket", (2048, 1536), (1536, 1024));
pub const TASK: Limits = Limits::new("on a task's socket", (1024, 1024), (768, 768));
pub const HANDSHAKES: Limits = Limits::of_connections("for TLS handshakes", 1024);
/// The web UI has its own, lower limits on its streams.
pub const BROWSERS: Limits = Limits::of_connections("without a client certificate", 512);
pub const LOOPBACK: Limits = Limits::of_connections("on the web UI's local port", 512);
/// Typically a few clients scrape every few seconds.
pub const METRICS: Limits = Limits::of_connections("on the metrics port", 64);
/// The web UI makes a new pool for each of its own requests.
pub const IN_PROCESS: Limits = Limits::of_connections("of the web UI", 1);

pub const fn remote(role: ClientRole) -> Limits {
    let scope = match role {
        ClientRole::Viewer => "for remote viewers",
        ClientRole::Operator => "for remote operators",
        ClientRole::Admin => "for remote admins",
    };
    Limits::new(scope, (1024, 512), (768, 384))
}
