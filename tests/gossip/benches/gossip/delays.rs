//! Measures the packet delay between processes on two hosts, which on a busy machine is mostly CPU
//! wait. The simulation uses these delays, so that both are compared under the same load.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use testhosts::Host;

const PORT: u16 = 7_007;
const PING_INTERVAL: Duration = Duration::from_millis(15);
const WAIT_LIMIT: Duration = Duration::from_millis(500);

/// A measurement that runs until `take` is called.
pub(crate) struct Delays {
    stop: Arc<AtomicBool>,
    echo: JoinHandle<Result<Vec<u64>>>,
    ping: JoinHandle<Result<Vec<u64>>>,
}

impl Delays {
    pub(crate) fn between(one: &Host, other: &Host) -> Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let server = SocketAddr::from((other.address(), PORT));
        let on = |host: &Host, work: fn(SocketAddr, &AtomicBool) -> Result<Vec<u64>>| {
            let pid = host.pid()?;
            let stop = stop.clone();
            let run = move || testhosts::inside(pid, || work(server, &stop));
            Ok::<_, anyhow::Error>(thread::spawn(run))
        };
        Ok(Self {
            echo: on(other, echo)?,
            ping: on(one, ping)?,
            stop,
        })
    }

    /// Stops measuring and returns the one-way delays in microseconds.
    pub(crate) fn take(self) -> Result<Vec<u64>> {
        self.stop.store(true, Ordering::SeqCst);
        let join = |thread: JoinHandle<_>| thread.join().map_err(|_| anyhow!("panicked"))?;
        join(self.echo)?;
        join(self.ping)
    }
}

fn echo(address: SocketAddr, stop: &AtomicBool) -> Result<Vec<u64>> {
    let socket = UdpSocket::bind(address)?;
    socket.set_read_timeout(Some(WAIT_LIMIT))?;
    let mut packet = [0; 8];
    while !stop.load(Ordering::SeqCst) {
        if let Ok((length, from)) = socket.recv_from(&mut packet) {
            socket.send_to(&packet[..length], from)?;
        }
    }
    Ok(Vec::new())
}

fn ping(server: SocketAddr, stop: &AtomicBool) -> Result<Vec<u64>> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    socket.set_read_timeout(Some(WAIT_LIMIT))?;
    let mut delays = Vec::new();
    for number in 0_u64.. {
        if stop.load(Ordering::SeqCst) {
            break;
        }
        thread::sleep(PING_INTERVAL);
        let begin = Instant::now();
        let mut reply = [0; 8];
        // The echo server may not be listening yet.
        if socket.send_to(&number.to_be_bytes(), server).is_ok()
            && socket.recv(&mut reply).is_ok()
            && reply == number.to_be_bytes()
        {
            delays.push(begin.elapsed().as_micros() as u64 / 2);
        }
    }
    Ok(delays)
}
