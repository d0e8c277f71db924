//! DNS over UDP, with batched receives and sends.
//!
//! Under load, a resolver spends nearly all of its time in the kernel, so the number of system
//! calls matters most.

use std::cell::RefCell;
use std::io::{self, IoSlice, IoSliceMut};
use std::net::SocketAddrV4;
use std::os::fd::AsRawFd;

use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, MultiHeaders, SockaddrIn, recvmmsg, sendmmsg};
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// Maximum number of queries per batch.
const BATCH: usize = 32;
/// Maximum query size, enough for one name and EDNS with a cookie.
const MAX_QUERY_BYTES: usize = 512;
/// Maximum response size.
pub(super) const MAX_RESPONSE_BYTES: usize = super::MAX_UDP_PAYLOAD as usize;

/// The result of handling a query.
pub(super) enum Reply {
    /// The response is in the buffer and has this length.
    Written(usize),
    /// The query is answered later, or not at all.
    None,
}

/// Receives queries from `socket` and sends the responses that `answer` writes. Returns only if the
/// socket fails.
pub(super) async fn serve(
    socket: &UdpSocket,
    mut answer: impl FnMut(SocketAddrV4, &[u8], &mut [u8]) -> Reply,
) -> io::Result<()> {
    loop {
        socket.readable().await?;
        let mut result = Ok(0);
        let again = socket.try_io(Interest::READABLE, || {
            result = THREAD_BATCH.with_borrow_mut(|batch| batch.process_batch(socket, &mut answer));
            match result {
                // A partial batch means that the receive queue is empty. Report `WouldBlock`
                // directly, which saves the system call that would find that out.
                Ok(received) if received < BATCH => Err(io::ErrorKind::WouldBlock.into()),
                Err(Errno::EAGAIN) => Err(io::ErrorKind::WouldBlock.into()),
                _ => Ok(()),
            }
        });
        match result {
            Err(error) if !is_transient(error) => return Err(error.into()),
            // The closure may not have run, if another thread emptied the queue.
            _ => drop(again),
        }
    }
}

/// Returns whether the error is transient or concerns one undeliverable response, so the socket is
/// still usable.
const fn is_transient(error: Errno) -> bool {
    matches!(
        error,
        Errno::EAGAIN
            | Errno::EINTR
            | Errno::ECONNREFUSED
            | Errno::EHOSTUNREACH
            | Errno::ENETUNREACH
            | Errno::EPERM
            | Errno::ENOBUFS
            | Errno::ENOMEM
    )
}

thread_local! {
    /// The buffers for one batch. All sockets on a thread can share them, because `Batch::process_batch`
    /// never yields to another task.
    static THREAD_BATCH: RefCell<Batch> = RefCell::new(Batch::new());
}

struct Batch {
    questions: Vec<[u8; MAX_QUERY_BYTES]>,
    answers: Vec<[u8; MAX_RESPONSE_BYTES]>,
    incoming: MultiHeaders<SockaddrIn>,
    outgoing: MultiHeaders<SockaddrIn>,
    /// The sender and length of each query, in order.
    senders: Vec<(SockaddrIn, usize)>,
    /// The buffer index and length of each response. `destinations` has its address.
    answered: Vec<(usize, usize)>,
    destinations: Vec<Option<SockaddrIn>>,
}

impl Batch {
    fn new() -> Self {
        Self {
            questions: vec![[0; MAX_QUERY_BYTES]; BATCH],
            answers: vec![[0; MAX_RESPONSE_BYTES]; BATCH],
            incoming: MultiHeaders::preallocate(BATCH, None),
            outgoing: MultiHeaders::preallocate(BATCH, None),
            senders: Vec::with_capacity(BATCH),
            answered: Vec::with_capacity(BATCH),
            destinations: Vec::with_capacity(BATCH),
        }
    }

    /// Receives and answers one batch, and returns the number of queries.
    fn process_batch(
        &mut self,
        socket: &UdpSocket,
        answer: &mut impl FnMut(SocketAddrV4, &[u8], &mut [u8]) -> Reply,
    ) -> Result<usize, Errno> {
        let received = self.receive(socket)?;
        self.answer(answer);
        self.send(socket);
        Ok(received)
    }

    fn receive(&mut self, socket: &UdpSocket) -> Result<usize, Errno> {
        let mut slices: Vec<[IoSliceMut<'_>; 1]> = self
            .questions
            .iter_mut()
            .map(|question| [IoSliceMut::new(question)])
            .collect();
        self.senders.clear();
        let received = recvmmsg(
            socket.as_raw_fd(),
            &mut self.incoming,
            slices.iter_mut(),
            // With `MSG_TRUNC`, the kernel reports the full length of a truncated query.
            MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_TRUNC,
            None,
        )?;
        for message in received {
            let unspecified = || SockaddrIn::new(0, 0, 0, 0, 0);
            let from = message.address.unwrap_or_else(unspecified);
            self.senders.push((from, message.bytes));
        }
        Ok(self.senders.len())
    }

    fn answer(&mut self, answer: &mut impl FnMut(SocketAddrV4, &[u8], &mut [u8]) -> Reply) {
        self.answered.clear();
        self.destinations.clear();
        let all = self.senders.iter().zip(&self.questions);
        for (position, ((from, length), question)) in all.enumerate() {
            let Some(question) = question.get(..*length) else {
                continue;
            };
            let address = SocketAddrV4::new(from.ip(), from.port());
            // Skip queries from port 0 or from a broadcast or multicast address, which cannot
            // receive a response.
            if address.port() == 0 || address.ip().is_broadcast() || address.ip().is_multicast() {
                continue;
            }
            if let Reply::Written(length) = answer(address, question, &mut self.answers[position]) {
                self.answered.push((position, length));
                self.destinations.push(Some(*from));
            }
        }
    }

    fn send(&mut self, socket: &UdpSocket) {
        let slices: Vec<[IoSlice<'_>; 1]> = self
            .answered
            .iter()
            .map(|(position, length)| [IoSlice::new(&self.answers[*position][..*length])])
            .collect();
        let mut first = 0;
        while first < slices.len() {
            let sent = sendmmsg(
                socket.as_raw_fd(),
                &mut self.outgoing,
                &slices[first..],
                &self.destinations[first..],
                [],
                MsgFlags::MSG_DONTWAIT,
            );
            first += match sent {
                Ok(sent) => sent.count(),
                Err(Errno::EINTR) => 0,
                // Skip the response that cannot be sent. Its client will retry.
                Err(error) => {
                    tracing::debug!(%error, "cannot send a DNS response");
                    1
                }
            };
        }
    }
}
