//! Redirects, header changes, HSTS, compression and rate limits.

use std::io::Write;
use std::time::Duration;

use flate2::write::GzDecoder;
use http::Request;
use http_body_util::BodyExt;

use super::support::*;
use crate::config::{HeaderChanges, Options, RateLimit, Redirect};
use crate::{Config, Route};

fn changes(name: &str, value: &str, removed: &str) -> HeaderChanges {
    HeaderChanges {
        set: [(name.to_owned(), value.to_owned())].into(),
        remove: vec![removed.to_owned()],
    }
}

fn redirect(host_and_path: &str, authority: Option<&str>, path: &str) -> Route {
    let mut route = route(host_and_path, &[]);
    route.options.redirect_to = Some(Redirect {
        status: 301,
        authority: authority.map(str::to_owned),
        path: path.to_owned(),
        ..Redirect::default()
    });
    route
}

#[tokio::test]
async fn redirects_keep_the_rest_of_the_path_and_the_query() {
    let mut dropping = redirect("c.test", Some("a.test"), "/gone?from=c");
    let target = dropping.options.redirect_to.as_mut().unwrap();
    target.drop_path = true;
    target.scheme = Some("https".to_owned());
    let fixture = TestProxy::new(vec![
        redirect("www.a.test", Some("a.test"), ""),
        redirect("a.test/old", None, "/new"),
        redirect("a.test/up", None, "/"),
        Route {
            exact: true,
            ..redirect("a.test", None, "/start")
        },
        dropping,
    ])
    .await;
    for (host, path, location) in [
        ("www.a.test", "/x%2Fy?q=1", "http://a.test/x%2Fy?q=1"),
        ("www.a.test:81", "/?q=\"", "http://a.test:81/?q=%22"),
        ("a.test", "/old", "http://a.test/new"),
        ("a.test:81", "/old/x/?q", "http://a.test:81/new/x/?q"),
        ("a.test", "/up//b.test", "http://a.test//b.test"),
        ("a.test", "/", "http://a.test/start"),
        ("c.test:81", "/x?q", "https://a.test/gone?from=c"),
    ] {
        let response = fixture.get(host, path, "").await;
        assert_eq!(response.status, 301, "{host}{path}");
        assert_eq!(response.header("location"), location);
    }
}

#[tokio::test]
async fn headers_are_set_and_removed_in_every_spelling() {
    let mut route = route("a.test", &[echo("web").await]);
    route.options.request_headers = changes("X-Team", "blue", "X-Secret");
    let set = &mut route.options.request_headers.set;
    set.insert("Host".to_owned(), "inner.test".to_owned());
    route.options.response_headers = changes("Backend", "hidden", "Peer");
    let fixture = TestProxy::new(vec![route]).await;
    let sent = "X-Team: red\r\nX_Team: red\r\nx.secret: 1\r\nX-Secret: 1\r\nConnection: x-team\r\n";
    let response = fixture.get("a.test", "/", sent).await;
    for (name, value) in [
        ("got-x-team", "blue"),
        ("got-x_team", ""),
        ("got-x-secret", ""),
        ("got-x.secret", ""),
        ("got-host", "inner.test"),
        ("got-x-forwarded-host", "a.test"),
        ("backend", "hidden"),
        ("peer", ""),
    ] {
        assert_eq!(response.header(name), value, "{name}");
    }
}

#[tokio::test]
async fn hsts_is_sent_only_over_https_and_also_with_the_proxys_own_responses() {
    let mut route = route("a.test", &[]);
    route.options.hsts = Some("max-age=60".to_owned());
    let config = Config {
        certificates: vec![certificate("a.test")],
        ..config(vec![route])
    };
    let fixture = TestProxy::with(limits(), config).await;
    let plain = fixture.raw(GET).await;
    assert_eq!(plain.header("strict-transport-security"), "");
    let connector = connector(&rustls::version::TLS13, "http/1.1");
    let socket = handshake(&connector, &fixture, "a.test").await.unwrap();
    let secure = RawConnection(socket).round_trip(GET).await;
    assert_eq!(secure.status, 503);
    assert_eq!(secure.header("strict-transport-security"), "max-age=60");
}

#[tokio::test]
async fn a_route_with_an_invalid_option_is_reported_and_closed() {
    let backend = [echo("web").await];
    let mut invalid = route("a.test/admin", &backend);
    invalid.options.request_headers = changes("A", "1\r\nB: 2", "C");
    let fixture = TestProxy::new(Vec::new()).await;
    let routes = vec![invalid, route("a.test", &backend)];
    let problems = fixture.proxy.configure(config(routes));
    assert!(problems[0].starts_with("The route a.test/admin is not served"));
    for (path, status) in [("/admin", 503), ("/ADMIN", 400), ("/", 200)] {
        assert_eq!(fixture.get("a.test", path, "").await.status, status);
    }
}

#[tokio::test]
async fn a_rate_limit_counts_each_client_and_outlives_a_new_configuration() {
    let mut route = route("a.test", &[echo("web").await]);
    route.options.rate_limit = Some(RateLimit {
        requests: 1,
        period: Duration::from_secs(3600),
        burst: 2,
    });
    let fixture = TestProxy::new(vec![route.clone()]).await;
    for _ in 0..2 {
        assert_eq!(fixture.raw(GET).await.status, 200);
    }
    fixture.configure(config(vec![route]));
    let refused = fixture
        .get("a.test", "/", "X-Forwarded-For: 192.0.2.1\r\n")
        .await;
    assert_eq!(refused.status, 429);
    let wait: u64 = refused.header("retry-after").parse().unwrap();
    assert!((3000..=3600).contains(&wait), "{wait}");
    let mut other = RawConnection::connect_from(2, fixture.http).await;
    assert_eq!(other.round_trip(GET).await.status, 200);
    assert_eq!(fixture.proxy.stats().targets[0].requests, 3);
}

async fn compressing() -> (TestProxy, tokio::net::TcpListener) {
    let (listener, address) = listen().await;
    let route = Route {
        options: Options {
            compress: true,
            ..Options::default()
        },
        ..route("a.test", &[address])
    };
    (TestProxy::new(vec![route]).await, listener)
}

#[tokio::test]
async fn only_suitable_responses_are_compressed() {
    const GZIP: &str = "Accept-Encoding: br, GZip;q=0.5";
    const HTML: &str = "200 OK\r\nContent-Type: Text/HTML; charset=utf-8";
    let (fixture, listener) = compressing().await;
    let check = async |request: &str, response: &str, length: usize| {
        let request = format!("GET / HTTP/1.1\r\nHost: a.test\r\n{request}\r\n\r\n");
        let mut client = fixture.begin(&request).await;
        let (mut backend, _) = RawConnection::accept(&listener).await;
        let head = format!("HTTP/1.1 {response}\r\nConnection: close\r\nContent-Length: {length}");
        backend
            .send(&format!("{head}\r\n\r\n{}", "a".repeat(length)))
            .await;
        client.head().await
    };
    let tagged = format!("{HTML}\r\nETag: \"1\"\r\nAccept-Ranges: bytes\r\nVary: Cookie");
    let compressed = check(GZIP, &tagged, 2000).await;
    for (name, value) in [
        ("content-encoding", "gzip"),
        ("content-length", ""),
        ("accept-ranges", ""),
        ("etag", "W/\"1\""),
        ("vary", "Cookie|Accept-Encoding"),
    ] {
        assert_eq!(compressed.header(name), value, "{name}");
    }
    let any = check("Accept-Encoding: *", HTML, 2000).await;
    assert_eq!(any.header("content-encoding"), "gzip");
    assert_eq!(
        check(GZIP, HTML, 1000).await.header("content-length"),
        "1000"
    );
    for request in [
        "Accept-Encoding: br",
        "Accept-Encoding: *, gzip;q=0",
        "Accept-Encoding: gzip\r\nRange: bytes=0-",
    ] {
        let response = check(request, HTML, 2000).await;
        assert_eq!(response.header("content-length"), "2000", "{request}");
        assert_eq!(response.header("vary"), "Accept-Encoding");
    }
    for response in [
        "200 OK\r\nContent-Type: text/event-stream",
        "200 OK\r\nContent-Type: image/png",
        "200 OK\r\nContent-Type: text/html\r\nContent-Encoding: br",
        "200 OK\r\nContent-Type: text/html\r\nCache-Control: public, no-transform",
        "206 Partial Content\r\nContent-Type: text/html",
    ] {
        let length = check(GZIP, response, 2000).await.header("content-length");
        assert_eq!(length, "2000", "{response}");
    }
}

#[tokio::test]
async fn each_part_of_a_compressed_stream_arrives_before_the_next_is_sent() {
    let (fixture, listener) = compressing().await;
    let mut client = fixture.http2().await;
    for is_complete in [true, false] {
        let request = Request::get("http://a.test/").header("accept-encoding", "gzip");
        let response = client.send_request(request.body(Default::default()).unwrap());
        let (mut backend, _) = RawConnection::accept(&listener).await;
        let head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nConnection: close\r\n\
            Transfer-Encoding: chunked\r\n\r\n";
        backend.send(head).await;
        let mut response = with_timeout(response).await.unwrap();
        let mut decoder = GzDecoder::new(Vec::new());
        let mut expected = String::new();
        // The second part needs several steps of output.
        let long: String = (0..9000_u32).map(|it| (it * it).to_string()).collect();
        for part in ["first", &long] {
            backend
                .send(&format!("{:x}\r\n{part}\r\n", part.len()))
                .await;
            expected.push_str(part);
            while decoder.get_ref().len() < expected.len() {
                let frame = with_timeout(response.frame()).await.unwrap().unwrap();
                decoder.write_all(frame.data_ref().unwrap()).unwrap();
                decoder.flush().unwrap();
            }
        }
        if is_complete {
            backend.send("0\r\n\r\n").await;
        }
        drop(backend);
        let rest = with_timeout(response.into_body().collect()).await;
        assert_eq!(rest.is_ok(), is_complete);
        if let Ok(rest) = rest {
            decoder.write_all(&rest.to_bytes()).unwrap();
            assert!(decoder.finish().unwrap() == expected.as_bytes());
        }
    }
}
