//! Transfers of images that continue after the request for them has ended.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use swarmr_runtime::RuntimeError;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

const COPIES_MAX: usize = 32;
const COPY_DEADLINE: Duration = Duration::from_secs(30 * 60);

/// `None` until a copy has ended.
type Outcome = Option<Result<(), CopyError>>;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CopyError {
    #[error("it cannot reach a node that has the image")]
    NoSource,
    #[error("its disk is too full")]
    NoSpace,
    #[error("it is already receiving {COPIES_MAX} images")]
    Busy,
    #[error("the transfer did not finish")]
    Unfinished,
    #[error(transparent)]
    Engine(#[from] RuntimeError),
}

#[derive(Debug)]
pub(super) struct InFlight {
    stop: CancellationToken,
    running: Mutex<BTreeMap<String, watch::Receiver<Outcome>>>,
}

impl InFlight {
    pub(super) fn new(stop: CancellationToken) -> Self {
        Self {
            stop,
            running: Mutex::default(),
        }
    }

    /// Runs `transfer`, or joins the one of this image that is running. It continues if the caller stops
    /// waiting.
    pub(super) async fn run(
        &self,
        reference: &str,
        transfer: BoxFuture<'static, Result<(), CopyError>>,
    ) -> Result<(), CopyError> {
        let mut outcome = self.start(reference, transfer)?;
        let ended = outcome.wait_for(Option::is_some).await;
        let result = ended.ok().and_then(|it| it.clone());
        result.unwrap_or(Err(CopyError::Unfinished))
    }

    fn start(
        &self,
        reference: &str,
        transfer: BoxFuture<'static, Result<(), CopyError>>,
    ) -> Result<watch::Receiver<Outcome>, CopyError> {
        let mut running = self.running.lock();
        running.retain(|_, outcome| outcome.has_changed().is_ok() && outcome.borrow().is_none());
        if let Some(outcome) = running.get(reference) {
            return Ok(outcome.clone());
        }
        if running.len() >= COPIES_MAX {
            return Err(CopyError::Busy);
        }
        let (sender, outcome) = watch::channel(None);
        running.insert(reference.to_owned(), outcome.clone());
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(async move {
            sender.send_replace(timeout(COPY_DEADLINE, transfer).await.ok());
        }));
        Ok(outcome)
    }
}
