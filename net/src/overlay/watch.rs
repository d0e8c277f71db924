//! Watches link and address events, so that a new bridge or container port is configured
//! immediately instead of at the next periodic check.

use rtnetlink::packet_core::{NetlinkMessage, NetlinkPayload};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::link::{InfoBridgePort, InfoPortData, LinkAttribute, LinkInfo};
use rtnetlink::{MulticastGroup, new_multicast_connection};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::NetlinkError;

/// Signals that devices have changed. Events are coalesced into one counter.
#[derive(Debug)]
pub(crate) struct LinkEvents {
    changes: watch::Receiver<u64>,
    _connection: AbortOnDropHandle<()>,
    _reader: AbortOnDropHandle<()>,
}

impl LinkEvents {
    pub(crate) fn open() -> Result<Self, NetlinkError> {
        let groups = [
            MulticastGroup::Link,
            MulticastGroup::Ipv4Ifaddr,
            MulticastGroup::Ipv6Ifaddr,
        ];
        let opened = new_multicast_connection(&groups);
        let (connection, _, mut messages) = opened.map_err(NetlinkError::Socket)?;
        let connection = AbortOnDropHandle::new(tokio::spawn(connection));
        let (count, changes) = watch::channel(0_u64);
        let reader = tokio::spawn(async move {
            use futures::StreamExt;
            while let Some((message, _)) = messages.next().await {
                if needs_reconcile(&message) {
                    count.send_modify(|count| *count += 1);
                }
            }
        });
        Ok(Self {
            changes,
            _connection: connection,
            _reader: AbortOnDropHandle::new(reader),
        })
    }

    /// Waits until something has changed since the last call. Never completes if the netlink socket
    /// has closed.
    pub(crate) async fn changed(&mut self) {
        if self.changes.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Marks all changes so far as seen.
    pub(crate) fn settle(&mut self) {
        self.changes.mark_unchanged();
    }
}

/// Returns whether an event requires reconciliation. That is the case for address changes, removed
/// links, and new or changed links other than bridge ports that already have hairpin mode on.
fn needs_reconcile(message: &NetlinkMessage<RouteNetlinkMessage>) -> bool {
    let NetlinkPayload::InnerMessage(message) = &message.payload else {
        return false;
    };
    match message {
        RouteNetlinkMessage::DelLink(_)
        | RouteNetlinkMessage::NewAddress(_)
        | RouteNetlinkMessage::DelAddress(_) => true,
        RouteNetlinkMessage::NewLink(link) => {
            let port = link.attributes.iter().find_map(|it| match it {
                LinkAttribute::LinkInfo(infos) => infos.iter().find_map(|info| match info {
                    LinkInfo::PortData(InfoPortData::BridgePort(port)) => Some(port),
                    _ => None,
                }),
                _ => None,
            });
            port.is_none_or(|port| !port.contains(&InfoBridgePort::HairpinMode(true)))
        }
        _ => false,
    }
}
