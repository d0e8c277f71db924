//! Tests signing in to the web UI with a name and a password.

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::{Value, json};
use testhosts::{LocalNode, eventually};

use super::helpers::{WAIT_LIMIT, cluster, list, run, settled, text};
use super::refusal::request;

const PASSWORD: &str = "canary-password";
const USERS: &str = "/swarmr/v1/users";

pub(super) trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

/// A browser with at most one cookie.
#[derive(Clone)]
pub(super) struct Browser {
    address: SocketAddr,
    host: String,
    tls: Option<Arc<ClientConfig>>,
    /// Further header lines, such as the cookie.
    pub(super) headers: String,
}

/// A whole response, with its head.
#[derive(Debug)]
pub(super) struct Page(pub(super) String);

impl Page {
    pub(super) fn expect(self, status: u16) -> Result<Self> {
        let begins = format!("HTTP/1.1 {status} ");
        ensure!(self.0.starts_with(&begins), "not {status}: {}", self.0);
        Ok(self)
    }

    pub(super) fn between(&self, before: &str, after: &str) -> Result<&str> {
        let rest = self.0.split_once(before).map(|(_, rest)| rest);
        let found = rest.and_then(|rest| rest.split(after).next());
        found.with_context(|| format!("no {before}: {}", self.0))
    }
}

impl Browser {
    fn at(address: SocketAddr, tls: Option<Arc<ClientConfig>>) -> Self {
        Self {
            address,
            host: address.to_string(),
            tls,
            headers: String::new(),
        }
    }

    /// Finds the loopback port in the log, because requesting a link would open it.
    pub(super) fn on_loopback(node: &LocalNode, starts: usize) -> Result<Self> {
        eventually("the web UI is served", WAIT_LIMIT, || {
            let log = node.log(usize::MAX);
            let line = log.split("serving the web UI").nth(starts);
            let line = line.and_then(|rest| rest.split_once("127.0.0.1:"));
            let port = line.context("the log names no port")?.1;
            let port: String = port.chars().take_while(char::is_ascii_digit).collect();
            Ok(Self::at(([127, 0, 0, 1], port.parse()?).into(), None))
        })
    }

    /// Signs in as an operator, with a link.
    pub(super) fn of_operator(node: &LocalNode) -> Result<Self> {
        let request = json!({"Role": "operator", "Lifetime": 3_600_000_000_000_i64});
        let opened = node.api().post("/swarmr/v1/page", &request)?;
        let link = opened["Links"][0]
            .as_str()
            .and_then(|it| it.strip_prefix("http://"));
        let parts = link.and_then(|it| it.split_once("/page/login?"));
        let (address, code) = parts.with_context(|| format!("no link: {opened}"))?;
        let mut browser = Self::at(address.parse()?, None);
        let page = browser.send("POST", "/page/login", code)?.expect(303)?;
        browser.headers = format!("Cookie: {}\r\n", page.between("set-cookie: ", ";")?);
        Ok(browser)
    }

    pub(super) fn with_cookie_of(self, other: &Self) -> Self {
        Self {
            headers: other.headers.clone(),
            ..self
        }
    }

    pub(super) fn open(&self, method: &str, path: &str, form: &str) -> Result<Box<dyn Stream>> {
        let tcp = TcpStream::connect(self.address)?;
        tcp.set_read_timeout(Some(WAIT_LIMIT))?;
        tcp.set_nodelay(true)?;
        let mut stream: Box<dyn Stream> = match &self.tls {
            None => Box::new(tcp),
            Some(config) => {
                let name = ServerName::from(self.address.ip());
                let session = ClientConnection::new(config.clone(), name)?;
                Box::new(StreamOwned::new(session, tcp))
            }
        };
        let host = &self.host;
        let headers = &self.headers;
        let length = form.len();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\
             Content-Length: {length}\r\n\r\n{form}"
        );
        stream.write_all(request.as_bytes())?;
        Ok(stream)
    }

    pub(super) fn send(&self, method: &str, path: &str, form: &str) -> Result<Page> {
        let mut page = String::new();
        self.open(method, path, form)?.read_to_string(&mut page)?;
        Ok(Page(page))
    }

    pub(super) fn get(&self, path: &str) -> Result<Page> {
        self.send("GET", path, "")
    }

    fn try_password(&self, name: &str, password: &str) -> Result<Page> {
        let form = format!("name={name}&password={password}&next=%2Fpage%2Fnodes");
        self.send("POST", "/page/login", &form)
    }

    pub(super) fn sign_in(&mut self, name: &str) -> Result<Page> {
        let page = self.try_password(name, PASSWORD)?.expect(303)?;
        self.headers = format!("Cookie: {}\r\n", page.between("set-cookie: ", ";")?);
        Ok(page)
    }

    pub(super) fn signed_in_as(&self) -> Result<String> {
        let page = self.get("/page")?.expect(200)?;
        Ok(page.between("Signed in as ", "<")?.to_owned())
    }
}

fn user(name: &str, role: &str, password: &str) -> Value {
    json!({"Name": name, "Role": role, "Password": password})
}

pub(super) fn create(node: &LocalNode, name: &str, role: &str) -> Result<Value> {
    let path = format!("{USERS}/create");
    node.api().post(&path, &user(name, role, PASSWORD))
}

/// Reads an event stream up to the line that starts with `expected`.
pub(super) fn read_events_until(
    events: &mut BufReader<Box<dyn Stream>>,
    expected: &str,
) -> Result<()> {
    let mut lines = events.lines().take(100).map_while(Result::ok);
    let found = lines.find(|line| line.starts_with(expected));
    found.map(drop).with_context(|| format!("no {expected}"))
}

#[test]
fn session_works_on_every_manager_and_survives_a_restart() -> Result<()> {
    let local = cluster(2, 2)?;
    let first = &local[0];
    let second = &local[1];
    let api = local[0].api();
    run(first, "service create -d --name web web:1");
    create(first, "alice", "operator")?;
    let mut browser = Browser::on_loopback(first, 1)?;
    let form = browser.get("/page/nodes")?.expect(401)?;
    assert_eq!(form.between("name=\"next\" value=\"", "\"")?, "/page/nodes");
    let signed_in = browser.sign_in("alice")?;
    assert_eq!(signed_in.between("location: ", "\r")?, "/page/nodes");
    let attributes = signed_in.between("; Path=/page; ", "\r")?;
    assert_eq!(attributes, "Max-Age=604800; HttpOnly; SameSite=Strict");
    let page = browser.get("/page")?;
    let form = format!("token={}", page.between("name=\"token\" value=\"", "\"")?);
    let on_second = Browser::on_loopback(second, 1)?.with_cookie_of(&browser);
    assert_eq!(on_second.signed_in_as()?, "alice (operator)");

    second.kill()?;
    second.start()?;
    settled(&[first, second], 2)?;
    let on_second = Browser::on_loopback(second, 2)?.with_cookie_of(&browser);
    let stop = "/page/services/web/stop";
    on_second.send("POST", stop, "token=x")?.expect(403)?;
    on_second.send("POST", stop, &form)?.expect(303)?;

    // A new role ends open streams, and applies to the next request.
    let live = on_second.open("GET", "/page/live?of=%2Fpage%2Fnodes", "")?;
    let mut live = BufReader::new(live);
    read_events_until(&mut live, "event: part")?;
    let update = format!("{USERS}/alice/update");
    api.post(&update, &json!({"Role": "viewer"}))?;
    assert_eq!(on_second.signed_in_as()?, "alice (viewer)");
    read_events_until(&mut live, "event: over")?;
    let start = "/page/services/web/start";
    on_second.send("POST", start, &form)?.expect(403)?;

    on_second.send("POST", "/page/logout", &form)?.expect(303)?;
    browser.get("/page")?.expect(401)?;
    let records = list(&api, "/swarmr/v1/audit?by=user:alice")?;
    let done = records.iter().filter(|it| it["Refused"].is_null());
    let actions: Vec<String> = done.map(|it| text(it, "/Action")).collect();
    assert_eq!(actions, ["sign-in", "service stop", "sign-out"]);

    browser.sign_in("alice")?;
    api.post(&update, &json!({"Password": PASSWORD}))?;
    browser.get("/page")?.expect(401)?;
    browser.sign_in("alice")?;
    second.api().delete(&format!("{USERS}/alice"))?;
    browser.get("/page")?.expect(401)?;
    Ok(())
}

#[test]
fn attempts_are_limited_alike_for_known_and_unknown_names() -> Result<()> {
    let local = cluster(1, 1)?;
    create(&local[0], "alice", "admin")?;
    create(&local[0], "bob", "viewer")?;
    let mut browser = Browser::on_loopback(&local[0], 1)?;
    let mut pages = Vec::new();
    for name in ["alice", "canary-name"] {
        for _ in 0..5 {
            let page = browser.try_password(name, "canary-guess")?.expect(401)?;
            pages.push(page.between("<main", "</main>")?.replace(name, "NAME"));
        }
        let limited = browser.try_password(name, PASSWORD)?.expect(429)?;
        let wait: u64 = limited.between("retry-after: ", "\r")?.parse()?;
        assert!((1..=60).contains(&wait), "{limited:?}");
    }
    pages.dedup();
    assert!(pages.len() == 1, "{pages:?}");
    assert!(pages[0].contains("Wrong name or password."), "{pages:?}");

    // Another site, and a site whose name resolves to this manager.
    for (host, origin, status) in [
        ("localhost:2374", "http://other.test", 403),
        ("other.test:2374", "http://other.test:2374", 403),
        ("localhost:2374", "http://localhost:2374", 303),
    ] {
        let mut browser = browser.clone();
        browser.host = host.to_owned();
        browser.headers = format!("Origin: {origin}\r\n");
        browser.try_password("bob", PASSWORD)?.expect(status)?;
    }
    browser.sign_in("bob")?;
    assert_eq!(browser.signed_in_as()?, "bob (viewer)");
    let log = local[0].log(usize::MAX);
    assert_eq!(log.matches("sign-in failed").count(), 10, "{log}");
    assert!(!log.contains("canary"), "{log}");
    Ok(())
}

#[test]
fn tls_port_serves_only_the_ui_without_a_certificate() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    // The node's own port is UDP, so the same number is free for TCP.
    let address: SocketAddr = node.address().parse()?;
    run(node, &format!("swarm update --api-port {}", address.port()));
    let root = text(&node.api().get("/swarm")?, "/TLSInfo/TrustRoot");
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(root.as_bytes())?)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let mut browser = Browser::at(address, Some(Arc::new(config)));
    create(node, "alice", "admin")?;
    eventually("the form is served", WAIT_LIMIT, || {
        browser.get("/page")?.expect(401)
    })?;
    let signed_in = browser.sign_in("alice")?;
    assert!(signed_in.0.contains("; Secure\r\n"), "{signed_in:?}");

    node.kill()?;
    node.start()?;
    let name = eventually("the UI is back", WAIT_LIMIT, || browser.signed_in_as())?;
    assert_eq!(name, "alice (admin)");
    let refused = browser.get("/services")?.expect(403)?;
    assert!(refused.0.contains("client certificate is required"));
    Ok(())
}

#[test]
fn nothing_that_is_returned_or_recorded_depends_on_a_password() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let path = format!("{USERS}/create");
    let once = node.api().named("once");
    once.post(&path, &user("alice", "viewer", PASSWORD))?;
    // The stored digest of the request ignores the password, but not the other fields.
    once.post(&path, &user("alice", "viewer", "canary-other"))?;
    let reused = once.post(&path, &user("alice", "admin", PASSWORD));
    assert!(format!("{:#}", reused.unwrap_err()).contains("status 409"));
    let again = user("alice", "viewer", PASSWORD);
    request("POST", path, again, 409, &["alice", "already exists"]).verify(node)?;

    let users = node.api().get(USERS)?;
    let fields = users[0].as_object().context("no user")?.keys();
    let mut fields: Vec<&str> = fields.map(String::as_str).collect();
    fields.sort_unstable();
    assert_eq!(fields, ["CreatedAt", "Name", "Role", "UpdatedAt"]);
    let audit = node.api().get("/swarmr/v1/audit")?.to_string();
    assert!(audit.contains("user create"), "{audit}");
    for recorded in [audit, node.log(usize::MAX)] {
        let leaks = recorded.contains("canary") || recorded.contains("argon2");
        assert!(!leaks, "{recorded}");
    }
    Ok(())
}
