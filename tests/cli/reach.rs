//! Tests of `service exec`, `cp` and `port-forward`, against two nodes with fake engines.

use std::process::Stdio;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::time::timeout;

use super::against_api::swarmr;
use crate::api::containers::Cluster;
use crate::api::harness::{WAIT_LIMIT, run};

#[tokio::test]
async fn local_ports_are_forwarded_to_a_container_on_another_node() {
    let cluster = Cluster::start().await;
    // The fake engines' containers share this process's network namespace.
    let application = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = application.local_addr().unwrap().port();
    let mut forwarding = Command::new(swarmr())
        .env("SWARMR_SOCKET", &cluster.server.socket)
        .args(["service", "port-forward", "web.2"])
        .args([format!(":{port}"), format!("0:{port}")])
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(forwarding.stdout.take().unwrap()).lines();
    let conversation = async {
        let mut clients = Vec::new();
        for _ in 0..2 {
            let line = lines.next_line().await.unwrap().unwrap();
            let (local, remote) = line.split_once(" -> ").unwrap();
            assert_eq!(remote, format!("web.2:{port}"));
            assert!(local.starts_with("127.0.0.1:"), "{line}");
            // Open two concurrent connections on each port.
            for _ in 0..2 {
                let client = TcpStream::connect(local).await.unwrap();
                clients.push((client, application.accept().await.unwrap().0));
            }
        }
        for (client, application) in &mut clients {
            client.write_all(b"question").await.unwrap();
            client.shutdown().await.unwrap();
            let mut received = String::new();
            application.read_to_string(&mut received).await.unwrap();
            application.write_all(b"answer").await.unwrap();
            application.shutdown().await.unwrap();
            client.read_to_string(&mut received).await.unwrap();
            assert_eq!(received, "questionanswer");
        }
        forwarding.kill().await.unwrap();
    };
    timeout(WAIT_LIMIT, conversation).await.unwrap();
}

#[tokio::test]
async fn exec_propagates_the_exit_code() {
    let cluster = Cluster::start().await;
    let run_cli = async |words: &[&str]| run(swarmr(), &cluster.server, words).await;
    let status = Command::new(swarmr())
        .env("SWARMR_SOCKET", &cluster.server.socket)
        .args(["service", "exec", "-t", "web.2", "true"])
        .stdin(Stdio::null())
        .output();
    let output = timeout(WAIT_LIMIT, status).await.unwrap().unwrap();
    assert_eq!(output.status.code(), Some(7), "{output:?}");
    let (_, _, stderr) = run_cli(&["service", "exec", "web.9", "true"]).await;
    assert!(
        stderr.contains("service web has no task in slot 9"),
        "{stderr}"
    );
    let (_, _, stderr) = run_cli(&["service", "exec", "-it", "web", "true"]).await;
    assert!(
        stderr.contains("standard input is not a terminal"),
        "{stderr}"
    );
    let (_, _, stderr) = run_cli(&["service", "cp", "web:/a", "web:/b"]).await;
    assert!(
        stderr.contains("copying between containers is not supported"),
        "{stderr}"
    );
}
