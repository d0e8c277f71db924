//! The table of policies over time: updates, restarts, drift, failures and removal.

use std::io::{ErrorKind, Write};
use std::net::UdpSocket;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Sender, TryRecvError, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::*;
use crate::containers::{Load, call, read_response};
use crate::lab::WAIT;
use crate::reach::{Kind, Probe, check};

fn has_table(netns: &str) -> bool {
    exec(netns, "nft", "list tables").contains("inet swarmr")
}

fn check_only_allowed_peer_connects(cluster: &Cluster) {
    let to = (address(TARGET), 8080);
    check(&[
        Probe::new(cluster.netns(ALLOWED), Kind::Tcp, to, true),
        Probe::new(cluster.netns(DENIED), Kind::Tcp, to, false),
    ]);
}

#[test]
fn changes_and_restarts_never_open_or_close_another_path() {
    let mut cluster = Cluster::new();
    let policy = |peers: &[u8]| [ingress(TARGET, &[tasks(peers)])];
    cluster.apply(&policy(&[ALLOWED]));
    let host = cluster.host(0).to_owned();
    let rules = || {
        exec(
            &host,
            "nft",
            "--terse --stateless --handle list table inet swarmr",
        )
    };
    let before = rules();
    let allowed = Load::start(cluster.netns(ALLOWED), address(100), 8080);
    let denied = Flood::start(cluster.netns(DENIED), cluster.netns(TARGET));
    for _ in 0..5 {
        cluster.apply(&policy(&[ALLOWED, REMOTE_ALLOWED]));
        read_response(cluster.netns(REMOTE_ALLOWED), address(TARGET), 8080);
        cluster.apply(&policy(&[REMOTE_DENIED, ALLOWED]));
    }
    assert_eq!(rules(), before);
    for peers in [&[ALLOWED][..], &[ALLOWED, REMOTE_ALLOWED], &[ALLOWED]] {
        cluster.nodes.lab.hosts[0].stop();
        cluster.apply(&policy(peers));
    }
    // The handle in the first line would change if the table had been deleted.
    assert_eq!(rules().lines().next(), before.lines().next());
    WAIT.block_until("the client has made requests", || allowed.calls() > 10);
    let errors: Vec<_> = allowed.end().into_iter().filter_map(Result::err).collect();
    assert!(errors.is_empty(), "{errors:?}");
    assert_eq!(denied.end(), None);
    assert_eq!(cluster.nodes.lab.hosts[0].compare(), [""; 0]);
}

/// A stream of datagrams to the target.
struct Flood {
    stop: Sender<()>,
    thread: JoinHandle<()>,
    receiver: UdpSocket,
}

impl Flood {
    fn start(from: &str, to: &str) -> Self {
        let bind = |netns| inside(netns, || UdpSocket::bind("0.0.0.0:9000").unwrap());
        let sender = bind(from);
        let receiver = bind(to);
        let (stop, stopped) = channel();
        let thread = thread::spawn(move || {
            while stopped.try_recv() == Err(TryRecvError::Empty) {
                sender.send_to(b"?", (address(TARGET), 9000)).unwrap();
                thread::sleep(Duration::from_micros(100));
            }
        });
        Self {
            stop,
            thread,
            receiver,
        }
    }

    /// Returns the length of the first datagram that arrived.
    fn end(self) -> Option<usize> {
        drop(self.stop);
        self.thread.join().unwrap();
        self.receiver.set_nonblocking(true).unwrap();
        self.receiver.recv(&mut [0; 8]).ok()
    }
}

#[test]
fn policy_drift_is_reported_and_repaired() {
    let mut cluster = Cluster::new();
    cluster.apply(&[ingress(TARGET, &[tasks(&[ALLOWED])])]);
    for damage in [
        "flush ruleset",
        "flush chain inet swarmr ingress_forward",
        "insert rule inet swarmr ingress accept",
        "delete element inet swarmr ingress_ip { 10.0.1.11 } ; \
         add element inet swarmr ingress_ip { 10.0.1.77 }",
        "add table inet swarmr { flags dormant ; }",
    ] {
        let host = &mut cluster.nodes.lab.hosts[0];
        assert_eq!(host.compare(), [""; 0]);
        let known = host.repaired().len();
        exec(&host.netns, "nft", damage);
        host.reconcile();
        let repaired = host.repaired().split_off(known);
        let is_reported = repaired.iter().any(|it| it.contains("network policies"));
        assert!(is_reported, "{damage}: {repaired:?}");
        check_only_allowed_peer_connects(&cluster);
    }
}

#[test]
fn the_table_outlives_the_daemon_and_exists_only_while_a_policy_does() {
    let mut cluster = Cluster::new();
    let policies = [ingress(TARGET, &[tasks(&[ALLOWED])])];
    cluster.apply(&policies);
    assert!(has_table(cluster.host(0)) && !has_table(cluster.host(1)));
    cluster.nodes.lab.hosts[0].stop();
    check_only_allowed_peer_connects(&cluster);
    cluster.apply(&[]);
    assert!(!has_table(cluster.host(0)));
    cluster.apply(&policies);
    cluster.nodes.lab.hosts[0].remove();
    assert!(!has_table(cluster.host(0)));
}

#[test]
fn drops_are_counted_and_refusals_reach_an_isolated_client() {
    let mut cluster = Cluster::new();
    cluster.apply(&[ingress(TARGET, &[tasks(&[ALLOWED])])]);
    check_only_allowed_peer_connects(&cluster);
    let refused = call(cluster.netns(TARGET), address(1), 9).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
    let [first, second] = [0, 1].map(|it| cluster.nodes.lab.hosts[it].stats().policy_drops);
    assert!(
        first.is_some_and(|it| it.ingress > 0 && it.egress == 0),
        "{first:?}"
    );
    assert_eq!(second, None);
}

#[test]
fn table_write_failure_is_reported_until_it_succeeds() {
    let mut cluster = Cluster::new();
    cluster.apply(&[]);
    // Only the process that owns a table may change it, and the table ends with that process.
    let mut owner = Command::new("ip")
        .args(["netns", "exec", cluster.host(0), "nft", "--interactive"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let command = b"add table inet swarmr { flags owner; }\n";
    owner.stdin.as_mut().unwrap().write_all(command).unwrap();
    WAIT.block_until("the table is taken", || has_table(cluster.host(0)));
    let policies = [ingress(TARGET, &[tasks(&[ALLOWED])])];
    let desired = cluster.desired(0, &policies);
    let problems = cluster.nodes.lab.hosts[0].try_apply(desired);
    // `wait` closes its input first.
    owner.wait().unwrap();
    let is_explained = |it: &String| it.starts_with("cannot enforce network policies: ");
    assert!(problems.iter().any(is_explained), "{problems:?}");
    cluster.apply(&policies);
    check_only_allowed_peer_connects(&cluster);
}
