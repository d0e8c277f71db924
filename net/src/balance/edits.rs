//! The netlink socket through which nftables is changed without the `nft` command.

use std::io;
use std::time::Duration;

use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_NETFILTER;
use socket2::SockRef;

use super::batch::{Batch, NetlinkResponse, generation, parse_responses};

/// Receive buffer size, larger than any response from the kernel.
const DATAGRAM_BYTES: usize = 64 * 1024;
/// Deadline for one response. The kernel may serve other writers first.
const DEADLINE: Duration = Duration::from_secs(5);

/// A netlink connection to nftables, opened on first use in the network namespace of the calling
/// thread.
#[derive(Debug, Default)]
pub(crate) struct NftConnection {
    socket: Option<Socket>,
}

impl NftConnection {
    /// Applies the batch atomically and returns the nftables generation before and after.
    pub(crate) async fn apply(&mut self, batch: Batch) -> io::Result<(u32, u32)> {
        self.with_socket(move |socket| {
            let before = count(socket)?;
            send_batch(socket, batch)?;
            Ok((before, count(socket)?))
        })
        .await
    }

    /// Returns the nftables generation, which counts the changes made by any process.
    pub(super) async fn generation(&mut self) -> io::Result<u32> {
        self.with_socket(count).await
    }

    /// Runs `work` on a blocking thread, because the kernel may make it wait for another writer. An
    /// error discards the socket, so that the next call cannot read a late response.
    async fn with_socket<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&Socket) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let socket = self.socket.take();
        let task = tokio::task::spawn_blocking(move || {
            let socket = match socket {
                Some(socket) => socket,
                None => open()?,
            };
            let result = work(&socket)?;
            io::Result::Ok((result, socket))
        });
        let (result, socket) = task.await.map_err(io::Error::other)??;
        self.socket = Some(socket);
        Ok(result)
    }
}

fn open() -> io::Result<Socket> {
    let mut socket = Socket::new(NETLINK_NETFILTER)?;
    socket.bind_auto()?;
    SockRef::from(&socket).set_read_timeout(Some(DEADLINE))?;
    Ok(socket)
}

fn count(socket: &Socket) -> io::Result<u32> {
    socket.send(&generation(), 0)?;
    loop {
        for response in receive(socket)? {
            match response {
                NetlinkResponse::Generation(count) => return Ok(count),
                NetlinkResponse::Error(code) => return Err(io::Error::from_raw_os_error(code)),
                NetlinkResponse::Done(_) => {}
            }
        }
    }
}

fn send_batch(socket: &Socket, batch: Batch) -> io::Result<()> {
    let (bytes, last) = batch.finish();
    socket.send(&bytes, 0)?;
    loop {
        for response in receive(socket)? {
            match response {
                NetlinkResponse::Done(number) if number == last => return Ok(()),
                NetlinkResponse::Error(code) => return Err(io::Error::from_raw_os_error(code)),
                NetlinkResponse::Done(_) | NetlinkResponse::Generation(_) => {}
            }
        }
    }
}

fn receive(socket: &Socket) -> io::Result<Vec<NetlinkResponse>> {
    let mut datagram = Vec::with_capacity(DATAGRAM_BYTES);
    socket.recv(&mut datagram, 0)?;
    Ok(parse_responses(&datagram))
}
