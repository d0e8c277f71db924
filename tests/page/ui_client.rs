//! A minimal HTTP client for the web UI. It keeps a cookie and submits forms, but does not follow
//! redirects.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::http::request::Builder;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::json;
use testhosts::LocalNode;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::api::harness::{Server, TestResponse, WAIT_LIMIT, encoded};
use crate::cluster::helpers;

pub(super) struct UiClient {
    /// `127.0.0.1:PORT`
    pub(super) host: String,
    pub(super) cookie: Option<String>,
}

/// Creates a sign-in link for a session with this role and lifetime.
pub(crate) async fn link(server: &Server, role: &str, nanos: i64) -> String {
    let request = json!({"Role": role, "Lifetime": nanos});
    let opened = server.post("/swarmr/v1/page", &request).await.expect(201);
    opened.json()["Links"][0].as_str().unwrap().to_owned()
}

impl UiClient {
    /// Returns a visitor who is not signed in yet, and the code from a sign-in link.
    pub(super) async fn with_sign_in_code(server: &Server, role: &str) -> (Self, String) {
        Self::with_sign_in_code_for(server, role, 3_600_000_000_000).await
    }

    pub(super) async fn with_sign_in_code_for(
        server: &Server,
        role: &str,
        nanos: i64,
    ) -> (Self, String) {
        Self::with_link(&link(server, role, nanos).await)
    }

    pub(super) fn with_link(link: &str) -> (Self, String) {
        let (host, code) = link
            .strip_prefix("http://")
            .and_then(|rest| rest.split_once("/page/login?code="))
            .unwrap_or_else(|| panic!("{link}"));
        let client = Self {
            host: host.to_owned(),
            cookie: None,
        };
        (client, code.to_owned())
    }

    /// Returns a visitor who is signed in with this role.
    pub(super) async fn with_role(server: &Server, role: &str) -> Self {
        let (mut client, code) = Self::with_sign_in_code(server, role).await;
        client.sign_in(&code).await.expect(303);
        client
    }

    /// Returns an operator who is signed in to a daemon.
    pub(super) async fn on(node: &LocalNode) -> Self {
        Self::on_as(node, "operator").await
    }

    pub(super) async fn on_as(node: &LocalNode, role: &str) -> Self {
        let links = helpers::run(node, &format!("ui --role {role}"));
        let link = links.lines().find(|link| link.starts_with("http://"));
        let (mut client, code) = Self::with_link(link.unwrap());
        client.sign_in(&code).await.expect(303);
        client
    }

    /// Follows the redirect of a change until it has ended. Returns its verdict and its page. A change whose
    /// page follows nothing was complete at once.
    pub(super) async fn verdict(&self, response: &TestResponse) -> (String, String) {
        let mut location = response.headers["location"].to_str().unwrap().to_owned();
        if location.starts_with("/page/warnings/") {
            let page = text(&self.get(&location).await.expect(200));
            location = attribute(&page, "<a class=\"button\" href=\"");
        }
        let deadline = Instant::now() + helpers::WAIT_LIMIT;
        loop {
            let page = text(&self.get(&location).await.expect(200));
            if !location.contains("?follow=") {
                return ("succeeded".to_owned(), page);
            }
            let verdict = attribute(&page, "data-verdict=\"");
            if verdict != "in progress" {
                return (verdict, page);
            }
            assert!(Instant::now() < deadline, "it has not ended: {page}");
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Signs in with a code and stores the cookie.
    pub(super) async fn sign_in(&mut self, code: &str) -> TestResponse {
        let signed_in = self.post("/page/login", &format!("code={code}")).await;
        let cookie = signed_in.headers.get("set-cookie");
        self.cookie = cookie.map(|cookie| {
            let cookie = cookie.to_str().unwrap();
            cookie.split(';').next().unwrap().to_owned()
        });
        signed_in
    }

    pub(super) async fn get(&self, path: &str) -> TestResponse {
        self.http_request(Request::get(path), "").await
    }

    pub(super) async fn post(&self, path: &str, form: &str) -> TestResponse {
        self.http_request(Request::post(path), form).await
    }

    pub(super) async fn http_request(&self, request: Builder, form: &str) -> TestResponse {
        let (parts, body) = self.open(request, form).await.into_parts();
        let body = timeout(WAIT_LIMIT, body.collect()).await.unwrap().unwrap();
        TestResponse {
            status: parts.status,
            headers: parts.headers,
            body: body.to_bytes(),
        }
    }

    /// Sends a request and returns the response without reading its body, which may be endless.
    pub(super) async fn open(&self, request: Builder, form: &str) -> Response<Incoming> {
        let mut request = request.header("host", &self.host);
        if let Some(cookie) = &self.cookie {
            request = request.header("cookie", cookie);
        }
        let request = request
            .body(Full::new(Bytes::from(form.to_owned())))
            .unwrap();
        let stream = TcpStream::connect(&self.host).await.unwrap();
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
            .await
            .unwrap();
        tokio::spawn(connection.with_upgrades());
        timeout(WAIT_LIMIT, sender.send_request(request))
            .await
            .unwrap()
            .unwrap()
    }

    /// Returns the CSRF token of the visitor's forms.
    pub(super) async fn token(&self) -> String {
        let page = text(&self.get("/page").await.expect(200));
        attribute(&page, "name=\"token\" value=\"")
    }
}

/// Encodes a form as browsers do.
pub(super) fn form(fields: &[(&str, &str)]) -> String {
    let fields = fields.iter().map(|(name, value)| {
        let value = encoded(&value.replace('\n', "\r\n"));
        format!("{name}={value}")
    });
    fields.collect::<Vec<_>>().join("&")
}

#[track_caller]
pub(super) fn assert_shows(page: &str, texts: &[&str]) {
    for text in texts {
        assert!(page.contains(text), "{text:?} is missing in {page}");
    }
}

/// Checks the beginning of the page that a change has led to.
#[track_caller]
pub(super) fn assert_follows(response: &TestResponse, start: &str) {
    let location = response.headers["location"].to_str().unwrap();
    assert!(location.starts_with(start), "{location}");
}

pub(super) fn text(response: &TestResponse) -> String {
    String::from_utf8(response.body.to_vec()).unwrap()
}

/// Reads an event stream until it contains `expected`.
pub(super) async fn read_stream_until(response: &mut Response<Incoming>, expected: &str) -> String {
    assert_eq!(response.headers()["content-type"], "text/event-stream");
    let mut received = String::new();
    let reading = async {
        while !received.contains(expected) {
            let frame = response.body_mut().frame().await.unwrap().unwrap();
            received.push_str(&String::from_utf8_lossy(frame.data_ref().unwrap()));
        }
    };
    timeout(WAIT_LIMIT, reading).await.unwrap();
    received
}

/// Returns the text between `before` and the next quote.
pub(super) fn attribute(page: &str, before: &str) -> String {
    let (_, rest) = page.split_once(before).unwrap_or_else(|| panic!("{page}"));
    let value = rest.split('"').next().unwrap();
    value.replace("&amp;", "&")
}
