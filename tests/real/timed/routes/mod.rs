//! Routes lose no request while tasks, daemons and proxies are replaced.

mod load;

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use anyhow::{Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, IMAGE_WEB_2, eventually};

use self::load::{HOST, check_no_request_lost};
use crate::real::routes::{create_web, swarmr, wait_until_all_nodes_serve};
use crate::real::{WAIT_LIMIT, cluster, tolerate_daemon_restarts};

/// Accepts a WebSocket handshake with the key of RFC 6455's example, and then echoes all bytes.
const ECHO: &str = r#"while read -r line && [ ${#line} -gt 1 ]; do :; done
echo -en 'HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n'
echo -en 'Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n'
exec cat"#;

#[test]
fn extended_no_request_is_lost_in_an_update_a_daemon_restart_or_a_proxy_upgrade() {
    let hosts = cluster(3).unwrap();
    check_update_restart_and_upgrade(&hosts).unwrap();
}

fn check_update_restart_and_upgrade(hosts: &Hosts) -> Result<()> {
    let first = &hosts[0];
    tolerate_daemon_restarts(first)?;
    create_web(first, &format!("--replicas 3 --route {HOST}=80"))?;
    let create = "service create --quiet --no-resolve-image --name echo --route echo.test=80";
    let command = format!("{create} {IMAGE_TOOLS} nc -ll -p 80 -e sh -c");
    let words: Vec<&str> = command.split(' ').chain([ECHO]).collect();
    first.swarmr(&words)?.ok()?;
    wait_until_all_nodes_serve(hosts, &format!("--insecure https://{HOST}/"))?;
    let root = swarmr(first, "route ca")?;

    check_no_request_lost(hosts, &root, "a rolling update", || {
        let update = "service update --quiet --no-resolve-image --image";
        swarmr(first, &format!("{update} {IMAGE_WEB_2} web")).map(drop)
    })?;

    let sockets = hosts.iter().map(|node| {
        eventually("a WebSocket opens", WAIT_LIMIT, || {
            open_websocket(hosts, node)
        })
    });
    let mut sockets = sockets.collect::<Result<Vec<_>>>()?;
    let before = proxies(hosts);
    ensure!(before.len() == 3, "{before:?}");
    check_no_request_lost(hosts, &root, "daemon restarts", || {
        hosts.each(Host::kill_daemon)?;
        sockets.iter_mut().try_for_each(echoes)?;
        hosts.each(|host| host.start_daemon(&[]))?;
        ensure_stable(hosts)?;
        hosts.iter().try_for_each(|host| restart(hosts, host))
    })?;
    sockets.iter_mut().try_for_each(echoes)?;
    ensure!(proxies(hosts) == before, "a restart replaced a proxy");

    let copy = first.folder().join("swarmr");
    fs::copy(env!("CARGO_BIN_EXE_swarmr"), &copy)?;
    check_no_request_lost(hosts, &root, "proxy upgrades", || {
        for host in hosts.iter() {
            host.replace_program(&copy)?;
            restart(hosts, host)?;
        }
        eventually("new proxies run", WAIT_LIMIT, || {
            ensure!(proxies(hosts).difference(&before).count() == 3);
            Ok(())
        })?;
        // The old proxies stay for as long as their WebSockets do.
        sockets.iter_mut().try_for_each(echoes)?;
        sockets.clear();
        eventually("the old proxies exit", WAIT_LIMIT, || {
            ensure!(proxies(hosts).is_disjoint(&before));
            Ok(())
        })
    })
}

fn restart(hosts: &Hosts, host: &Host) -> Result<()> {
    host.stop_daemon()?;
    host.start_daemon(&[])?;
    ensure_stable(hosts)
}

fn ensure_stable(hosts: &Hosts) -> Result<()> {
    eventually("all managers see each other", WAIT_LIMIT, || {
        let each = hosts.each(|host| host.swarmr_api()?.ensure_stable(3, 3));
        each.map(drop)
    })
}

fn proxies(hosts: &Hosts) -> BTreeSet<i32> {
    let each = hosts.iter();
    let all = each.flat_map(|host| host.processes_named(&["swarmr", "proxy"]));
    all.map(|process| process.pid).collect()
}

fn open_websocket(hosts: &Hosts, node: &Host) -> Result<BufReader<TcpStream>> {
    let connect = || Ok(TcpStream::connect((node.address(), 80))?);
    let mut stream = hosts.client().inside(connect)?;
    stream.set_read_timeout(Some(WAIT_LIMIT))?;
    stream.write_all(
        b"GET / HTTP/1.1\r\nHost: echo.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
          Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n",
    )?;
    let mut socket = BufReader::new(stream);
    let mut head = String::new();
    while socket.read_line(&mut head)? > 2 {}
    ensure!(head.starts_with("HTTP/1.1 101"), "{head}");
    Ok(socket)
}

fn echoes(socket: &mut BufReader<TcpStream>) -> Result<()> {
    // A text frame whose mask is zero, and which ends with a line break.
    let frame = b"\x81\x85\0\0\0\0ping\n";
    socket.get_mut().write_all(frame)?;
    let mut echoed = Vec::new();
    socket.read_until(b'\n', &mut echoed)?;
    ensure!(echoed == frame, "the WebSocket returned {echoed:?}");
    Ok(())
}
