//! A reachability matrix: sources by destinations, over TCP and UDP.

use std::net::{IpAddr, SocketAddr};
use std::thread;

use anyhow::{Result, ensure};

use super::container::Netns;
use super::dns;
use super::echo::{self, Protocol, Server};
use super::until;

pub(super) struct Destination<'a> {
    name: String,
    address: SocketAddr,
    /// `None` for a DNS server.
    server: Option<&'a Server>,
}

impl<'a> Destination<'a> {
    /// An address that leads to `server`.
    pub(super) fn echo(name: &str, ip: impl Into<IpAddr>, port: u16, server: &'a Server) -> Self {
        Self {
            name: name.to_owned(),
            address: (ip.into(), port).into(),
            server: Some(server),
        }
    }

    pub(super) fn resolver(name: &str, ip: IpAddr) -> Self {
        Self {
            name: name.to_owned(),
            address: (ip, dns::PORT).into(),
            server: None,
        }
    }

    pub(super) fn ip(&self) -> IpAddr {
        self.address.ip()
    }

    /// Any DNS response counts as an answer, also a negative one.
    fn probe(&self, protocol: Protocol, message: &str) -> Result<()> {
        match self.server {
            Some(_) => echo::exchange(protocol, self.address, message).map(drop),
            None => dns::query(protocol, self.address.ip(), "probe.example", dns::A).map(drop),
        }
    }
}

/// Returns the error for a cell that does not behave as expected.
type Probe<'a> = Box<dyn Fn() -> Result<()> + Sync + 'a>;

#[derive(Default)]
pub(super) struct Matrix<'a> {
    open: Vec<Probe<'a>>,
    closed: Vec<Probe<'a>>,
}

impl<'a> Matrix<'a> {
    /// Expects that `source` reaches every destination.
    pub(super) fn open(&mut self, name: &str, source: &'a impl Netns, to: &'a [Destination]) {
        for (cell, destination, protocol) in cells(name, to) {
            self.open.push(Box::new(move || {
                until(&format!("open: {cell}"), || {
                    source.enter(|| destination.probe(protocol, &cell))
                })
            }));
        }
    }

    /// Expects that `source` reaches no destination, not even one way.
    pub(super) fn closed(&mut self, name: &str, source: &'a impl Netns, to: &'a [Destination]) {
        for (cell, destination, protocol) in cells(name, to) {
            self.closed.push(Box::new(move || {
                let answered = source.enter(|| Ok(destination.probe(protocol, &cell).is_ok()))?;
                let delivered = destination.server.is_some_and(|it| it.received(&cell));
                ensure!(!answered && !delivered, "not closed: {cell}");
                Ok(())
            }));
        }
    }

    /// Probes all cells and reports every wrong one. The open cells come first, so that a closed
    /// cell cannot pass only because its destination is not ready.
    pub(super) fn verify(self) -> Result<()> {
        let wrong = [failures(&self.open), failures(&self.closed)].concat();
        let cells = self.open.len() + self.closed.len();
        ensure!(
            wrong.is_empty(),
            "{} of {cells} cells are wrong:\n  {}",
            wrong.len(),
            wrong.join("\n  ")
        );
        Ok(())
    }
}

fn cells<'a, 'b>(
    source: &str,
    destinations: &'a [Destination<'b>],
) -> Vec<(String, &'a Destination<'b>, Protocol)> {
    let row = destinations.iter().flat_map(|to| {
        [Protocol::Tcp, Protocol::Udp].map(|protocol| {
            let cell = format!("{source} to {} ({}, {protocol:?})", to.name, to.address);
            (cell, to, protocol)
        })
    });
    row.collect()
}

/// Runs the probes concurrently, because most closed cells wait for a timeout.
fn failures(probes: &[Probe]) -> Vec<String> {
    thread::scope(|scope| {
        let threads: Vec<_> = probes.iter().map(|probe| scope.spawn(probe)).collect();
        let results = threads.into_iter().map(|thread| thread.join().unwrap());
        let errors = results.filter_map(Result::err);
        errors.map(|error| format!("{error:#}")).collect()
    })
}
