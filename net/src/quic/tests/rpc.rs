//! Tests of remote calls.

use std::sync::atomic::AtomicBool;

use super::*;

async fn pair(router: Router) -> (Endpoint, Endpoint, Connection) {
    let cluster = Cluster::new("c1");
    let server = cluster.endpoint("m1", Role::Manager);
    server.serve(router).unwrap();
    let client = cluster.endpoint("w1", Role::Worker);
    let connection = client
        .connect(address(&server), "m1", ECHO, WAIT_LIMIT)
        .await
        .unwrap();
    (server, client, connection)
}

#[tokio::test]
async fn responses_of_all_sizes_arrive_intact() {
    let (_server, _client, connection) = pair(echo_routes()).await;
    for size in [0, 1, 3, 4, 1_000, 65_536, 1 << 20] {
        let request: Bytes = (0..size).map(|n: u32| n as u8).collect();
        let response = call(&connection, request.clone(), WAIT_LIMIT, 1 << 20).await;
        assert_eq!(response.unwrap(), request);
    }
}

#[tokio::test]
async fn a_short_call_takes_about_one_packet() {
    const CALLS: u64 = 1_000;
    let (_server, _client, connection) = pair(echo_routes()).await;
    let before = connection.sent().packets;
    for _ in 0..CALLS {
        let pending_call = call(&connection, Bytes::from_static(b"?"), WAIT_LIMIT, 100);
        pending_call.await.unwrap();
        // Yield, so that any trailing frames of a call get their own packet instead of riding with
        // the next call.
        tokio::task::yield_now().await;
    }
    let packets = connection.sent().packets - before;
    assert!(packets < CALLS * 3 / 2, "{packets} for {CALLS} calls");
}

#[tokio::test]
async fn call_to_an_unresponsive_peer_ends_at_the_deadline() {
    let silent = Router::new().route(ECHO, Access::Node, |connection| async move {
        serve_calls(connection, 4, 100, |_, _| std::future::pending()).await;
    });
    let (_server, _client, connection) = pair(silent).await;
    let deadline = Duration::from_millis(50);
    let pending_call = call(&connection, Bytes::from_static(b"?"), deadline, 100);
    let error = WAIT.within("the deadline", pending_call).await.unwrap_err();
    assert_eq!(error, CallError::Timeout { within: deadline });
    assert!(!error.was_not_carried_out());
    assert!(connection.lost().is_none());
}

#[tokio::test]
async fn call_to_a_killed_peer_times_out_at_the_deadline() {
    let cluster = Cluster::new("c1");
    let server = Killable::start(cluster.identity("m1", Role::Manager), Limits::default());
    let client = cluster.endpoint("w1", Role::Worker);
    let connection = client
        .connect(server.address, "m1", ECHO, WAIT_LIMIT)
        .await
        .unwrap();
    server.kill();
    let deadline = Duration::from_millis(50);
    let pending_call = call(&connection, Bytes::from_static(b"?"), deadline, 100);
    let error = WAIT.within("the deadline", pending_call).await.unwrap_err();
    assert_eq!(error, CallError::Timeout { within: deadline });
}

#[tokio::test]
async fn messages_beyond_the_limits_are_refused_without_being_read() {
    let (_server, _client, connection) = pair(echo_routes()).await;
    let request = Bytes::from(vec![1; (1 << 20) + 1]);
    let got = request.len();
    let error = call(&connection, request, WAIT_LIMIT, 1 << 21).await;
    assert_eq!(error.unwrap_err(), CallError::RequestTooLarge { got });
    let error = call(&connection, Bytes::from(vec![1; 100]), WAIT_LIMIT, 99).await;
    assert_eq!(
        error.unwrap_err(),
        CallError::AnswerTooLarge {
            got: 100,
            allowed: 99
        }
    );
    assert_eq!(call_text(&connection, "fine").await.unwrap(), "fine");
}

#[tokio::test]
async fn truncated_request_never_reaches_the_handler() {
    let called = Arc::new(AtomicBool::new(false));
    let seen = Arc::clone(&called);
    let router = Router::new().route(ECHO, Access::Node, move |connection| {
        let seen = Arc::clone(&seen);
        async move {
            let handler = move |_, request: Bytes| {
                seen.fetch_or(request != "whole", Ordering::SeqCst);
                async { request }
            };
            serve_calls(connection, 4, 1000, handler).await;
        }
    });
    let (_server, _client, connection) = pair(router).await;
    for torn in [&b""[..], b"\0", b"\0\0\0\x05", b"\0\0\0\x05whol"] {
        let (mut send, mut receive) = connection.open_bi().await.unwrap();
        send.write_all(torn).await.unwrap();
        // Dropping finishes the stream as if the message were complete.
        drop(send);
        let error = WAIT
            .within("refused", receive.read_to_end(100))
            .await
            .unwrap_err();
        let unreadable = quinn::ReadError::Reset(quinn::VarInt::from_u32(2));
        assert_eq!(error, quinn::ReadToEndError::Read(unreadable), "{torn:?}");
    }
    assert_eq!(call_text(&connection, "whole").await.unwrap(), "whole");
    assert!(!called.load(Ordering::SeqCst));
}

#[tokio::test]
async fn handler_panic_fails_only_its_call() {
    let router = Router::new().route(ECHO, Access::Node, |connection| async move {
        let handler = |_, request: Bytes| async move {
            assert_ne!(request, "boom", "as the test wants it");
            request
        };
        serve_calls(connection, 1, 100, handler).await;
    });
    let (_server, _client, connection) = pair(router).await;
    assert_eq!(
        call_text(&connection, "boom").await,
        Err(CallError::GivenUp)
    );
    assert_eq!(call_text(&connection, "fine").await.unwrap(), "fine");
}

#[tokio::test]
async fn no_more_handlers_run_at_once_than_allowed() {
    let running = Arc::new(AtomicUsize::new(0));
    let max_running = Arc::new(AtomicUsize::new(0));
    let now = Arc::clone(&running);
    let peak = Arc::clone(&max_running);
    let router = Router::new().route(ECHO, Access::Node, move |connection| {
        let now = Arc::clone(&now);
        let peak = Arc::clone(&peak);
        async move {
            let handler = move |_, request| {
                let now = Arc::clone(&now);
                let peak = Arc::clone(&peak);
                async move {
                    peak.fetch_max(now.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                    tokio::task::yield_now().await;
                    now.fetch_sub(1, Ordering::SeqCst);
                    request
                }
            };
            serve_calls(connection, 3, 100, handler).await;
        }
    });
    let (_server, _client, connection) = pair(router).await;
    let calls = (0..100).map(|_| call_text(&connection, "?"));
    let responses = futures::future::join_all(calls).await;
    assert!(responses.iter().all(Result::is_ok));
    assert!((1..=3).contains(&max_running.load(Ordering::SeqCst)));
}

#[tokio::test]
async fn handlers_that_never_end_do_not_outlive_their_connection() {
    let alive = Arc::new(());
    let captured = Arc::clone(&alive);
    let router = Router::new().route(ECHO, Access::Node, move |connection| {
        let captured = Arc::clone(&captured);
        async move {
            let handler = move |_, request| {
                let captured = Arc::clone(&captured);
                async move {
                    std::future::pending::<()>().await;
                    drop(captured);
                    request
                }
            };
            serve_calls(connection, 2, 100, handler).await;
        }
    });
    let (server, _client, connection) = pair(router).await;
    let before = Arc::strong_count(&alive);
    let deadline = Duration::from_millis(20);
    let calls = (0..4).map(|_| call(&connection, Bytes::new(), deadline, 100));
    let responses = futures::future::join_all(calls).await;
    assert!(responses.iter().all(Result::is_err));
    WAIT.until("both slots are in use", || {
        Arc::strong_count(&alive) == before + 2
    })
    .await;
    connection.close("enough");
    WAIT.until("nothing is left", || server.stats().connections == 0)
        .await;
    WAIT.until("no handler is left", || Arc::strong_count(&alive) == 2)
        .await;
}

#[tokio::test]
async fn call_on_a_closed_connection_reports_nothing_sent() {
    let (_server, _client, connection) = pair(echo_routes()).await;
    connection.close("done");
    let error = call_text(&connection, "?").await.unwrap_err();
    assert_eq!(error, CallError::NotSent(ConnectionLost::Here));
    assert!(error.was_not_carried_out());
}
