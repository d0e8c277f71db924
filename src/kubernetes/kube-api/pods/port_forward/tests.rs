//! Tests of both protocols, with a pod that echoes on port 80.

use proptest::prelude::*;
use tokio::io::{copy, duplex};

use super::*;
use crate::pods::link::{Link, in_channel};
use crate::pods::spdy::test_client::{ACCEPTED, Client};
use crate::pods::spdy::{self, Decoder, Frame};

/// What kubectl 1.34 sends for a connection to port 80 that writes `hello` and closes.
const RECORDED: &str = "\
    800300010000003d0000000100000000000078f9e3c6a7c202253a703a2b294a4dcc851625aca9a0808614cb45a024\
    cc6461c0c0c0c0590489c44c50e2663400000000ffff0000000101000000800300010000001800000003000000000000\
    c2aa15540a2512d209000000ffff000000030000000568656c6c6f0000000301000000";

fn recorded() -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&RECORDED[at..at + 2], 16).unwrap();
    (0..RECORDED.len()).step_by(2).map(byte).collect()
}

fn pod() -> Connect {
    Box::new(|port| {
        let connecting = async move {
            if port != 80 {
                return Err(Status::bad_request("refused"));
            }
            let (near, far) = duplex(64);
            tokio::spawn(async move {
                let (mut from, mut to) = split(far);
                copy(&mut from, &mut to).await
            });
            Ok(Box::new(near) as Pipe)
        };
        connecting.boxed()
    })
}

fn start() -> Client {
    let (link, server) = Link::pair();
    tokio::spawn(pairs::serve(server, pod()));
    Client::new(link)
}

const fn headers<'a>(kind: &'a str, port: &'a str, request: &'a str) -> [&'a str; 6] {
    ["streamtype", kind, "port", port, "requestid", request]
}

#[tokio::test]
async fn kubectls_connection_is_forwarded_and_both_streams_are_closed() {
    let mut client = start();
    client.send(recorded().into()).await;
    assert_eq!([client.next().await, client.next().await], [ACCEPTED; 2]);
    client
        .expect(&[(3, "hello", false), (3, "", true), (1, "", true)])
        .await;
    client.send(spdy::ping(7)).await;
    assert_eq!(client.next().await, Some(Frame::Ping(7)));
}

#[tokio::test]
async fn a_refused_connection_is_an_error_and_a_reset_is_none() {
    let mut client = start();
    assert_eq!(client.open(1, &headers("error", "81", "0")).await, ACCEPTED);
    assert_eq!(client.open(3, &headers("data", "81", "0")).await, ACCEPTED);
    client
        .expect(&[(1, "refused", false), (3, "", true), (1, "", true)])
        .await;
    assert_eq!(client.open(5, &headers("error", "80", "1")).await, ACCEPTED);
    assert_eq!(client.open(7, &headers("data", "80", "1")).await, ACCEPTED);
    client.send(spdy::refusal(7)).await;
    client.expect(&[(7, "", true), (5, "", true)]).await;
}

#[tokio::test]
async fn bad_and_surplus_streams_are_refused_and_a_bad_frame_ends_the_session() {
    let mut client = start();
    let refused = |stream| Some(Frame::Reset { stream });
    assert_eq!(
        client.open(1, &headers("error", "0", "a")).await,
        refused(1)
    );
    assert_eq!(
        client.open(3, &headers("data", "80", "a")).await,
        refused(3)
    );
    let mut streams = (5..).step_by(2);
    for stream in streams.by_ref().take(CONNECTIONS_MAX) {
        assert_eq!(
            client
                .open(stream, &headers("error", "80", &stream.to_string()))
                .await,
            ACCEPTED
        );
    }
    let stream = streams.next().unwrap();
    assert_eq!(
        client.open(stream, &headers("error", "80", "b")).await,
        refused(stream)
    );
    // These headers are small only while they are compressed.
    let goaway = client
        .open(stream + 2, &headers("error", "80", &"b".repeat(20_000)))
        .await;
    assert_eq!((goaway, client.next().await), (Some(Frame::Other), None));
}

#[tokio::test]
async fn each_port_has_a_channel_for_its_data_and_one_for_its_error() {
    let (mut client, server) = Link::pair();
    tokio::spawn(channels::serve(server, vec![81, 80], pod()));
    client.output.send(in_channel(2, b"hi")).await.unwrap();
    let mut received = Vec::new();
    for _ in 0..6 {
        received.push(client.input.recv().await.unwrap());
    }
    received.sort();
    let expected = [
        "\0Q\0",
        "\x01Q\0",
        "\x01refused",
        "\x02P\0",
        "\x02hi",
        "\x03P\0",
    ];
    assert_eq!(received, expected.map(Bytes::from));
}

proptest! {
    #[test]
    fn data_is_the_same_however_the_bytes_are_split(size in 1_usize..150) {
        let mut decoder = Decoder::new();
        let mut text = Vec::new();
        let mut ends = Vec::new();
        for piece in recorded().chunks(size) {
            decoder.add(piece);
            while let Some(frame) = decoder.next_frame().unwrap() {
                if let Frame::Data { stream, data, is_last } = frame {
                    text.extend(data);
                    ends.extend(is_last.then_some(stream));
                }
            }
        }
        prop_assert_eq!((text, ends), (b"hello".to_vec(), vec![1, 3]));
    }
}
