//! Continuously connects to the published port of every surviving host.

use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testhosts::{Client, Host, WEB_PORT};

/// Pause between two attempts on one host.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(10);
/// Connect timeout. An attempt that takes longer went to a lost backend.
const DEADLINE: Duration = Duration::from_millis(150);

pub(crate) struct ConnectProbe {
    /// The start time of each failed attempt.
    lost: Arc<Mutex<Vec<Instant>>>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl ConnectProbe {
    pub(crate) fn start<'a>(client: &Client, to: impl Iterator<Item = &'a Host>) -> Result<Self> {
        let lost = Arc::new(Mutex::new(Vec::new()));
        let stop = Arc::new(AtomicBool::new(false));
        let mut threads = Vec::new();
        for host in to {
            // Two threads per host, so that one hanging attempt does not hide the next.
            for _ in 0..2 {
                let target = SocketAddr::from((host.address(), WEB_PORT));
                let lost = lost.clone();
                let stop = stop.clone();
                let pid = client.network_pid();
                threads.push(thread::spawn(move || {
                    let attempts = || {
                        attempt_until(&stop, target, &lost);
                        Ok(())
                    };
                    if let Err(error) = testhosts::inside(pid, attempts) {
                        eprintln!("connections to {target}: {error:#}");
                    }
                }));
            }
        }
        ensure!(!threads.is_empty(), "no target to connect to");
        Ok(Self {
            lost,
            stop,
            threads,
        })
    }

    /// Returns the start time of the last failed attempt after `since`, or `since` if there was
    /// none.
    pub(crate) fn last_failure(&self, since: Instant) -> Result<Instant> {
        let lost = self.lost.lock().unwrap_or_else(PoisonError::into_inner);
        let early = lost.iter().filter(|at| **at < since - DEADLINE).count();
        ensure!(
            early == 0,
            "{early} connections failed while all nodes were healthy"
        );
        Ok(lost.iter().max().copied().unwrap_or(since).max(since))
    }
}

impl Drop for ConnectProbe {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

fn attempt_until(stop: &AtomicBool, target: SocketAddr, lost: &Mutex<Vec<Instant>>) {
    while !stop.load(Ordering::SeqCst) {
        let begun = Instant::now();
        if TcpStream::connect_timeout(&target, DEADLINE).is_err() {
            let mut lost = lost.lock().unwrap_or_else(PoisonError::into_inner);
            lost.push(begun);
        }
        thread::sleep(ATTEMPT_INTERVAL);
    }
}
