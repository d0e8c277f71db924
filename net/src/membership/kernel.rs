//! Probes whether a host's kernel answers when its daemon does not.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

use super::driver::Input;
use crate::gossip::NodeId;

/// Deadline for a probed kernel to answer the TCP connection attempt, normally by refusing it. It
/// is twice the longest supported round trip, so that a distant host is not taken for a lost one.
const DEADLINE: Duration = Duration::from_millis(600);
/// Maximum number of concurrent probes. Further ones are skipped.
const MAX_CONCURRENT: usize = 64;

/// Probes kernels by connecting to a TCP port without a listener. A refusal counts as an answer.
#[derive(Debug)]
pub(super) struct KernelProber {
    permits: Arc<Semaphore>,
    inputs: mpsc::Sender<Input>,
    tracker: TaskTracker,
}

impl KernelProber {
    pub(super) fn new(inputs: mpsc::Sender<Input>, tracker: TaskTracker) -> Self {
        let permits = Arc::new(Semaphore::new(MAX_CONCURRENT));
        Self {
            permits,
            inputs,
            tracker,
        }
    }

    pub(super) fn probe(&self, node: NodeId, address: SocketAddr) {
        let Ok(permit) = self.permits.clone().try_acquire_owned() else {
            return;
        };
        let inputs = self.inputs.clone();
        self.tracker.spawn(async move {
            let result = timeout(DEADLINE, TcpStream::connect(address)).await;
            let answered = match result {
                Ok(Ok(_)) => true,
                Ok(Err(error)) => matches!(
                    error.kind(),
                    ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset
                ),
                Err(_) => false,
            };
            drop(permit);
            if answered {
                // If the queue is full, the kernel is probed again later.
                let _ = inputs.try_send(Input::KernelAnswered(node));
            }
        });
    }
}
