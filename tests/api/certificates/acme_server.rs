//! An ACME server on loopback, for one order at a time. It does not verify signatures.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use rcgen::{CertificateParams, CertificateSigningRequestParams, Issuer, KeyPair};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_util::task::AbortOnDropHandle;

pub(super) const TOKEN: &str = "t0ken";

pub(super) struct AcmeServer {
    pub(super) directory: String,
    /// The certificate by which the server's own TLS is trusted.
    pub(super) root: String,
    shared: Arc<Mutex<AcmeState>>,
    _task: AbortOnDropHandle<()>,
}

/// How the server behaves, and what it has done.
#[derive(Default)]
pub(super) struct AcmeState {
    /// How many requests in a row get their nonce rejected, before each that is accepted.
    pub(super) bad_nonces: u32,
    /// The type of the problem with which the next order is refused. A rate limit lasts a day.
    pub(super) refuses_order: Option<&'static str>,
    pub(super) fails_validation: bool,
    pub(super) lifetime: Duration,
    pub(super) requests: u32,
    /// The contacts of each account that was registered.
    pub(super) accounts: Vec<Value>,
    pub(super) orders: u32,
    pub(super) validations: u32,
    /// The last request for an order.
    pub(super) order: Value,
    /// Whether the renewal information asks for the next certificate to be replaced at once.
    pub(super) wants_renewal: bool,
    pub(super) deactivations: u32,
    /// The revoked certificates, in DER.
    pub(super) revoked: Vec<Vec<u8>>,
    rejected: u32,
    status: &'static str,
    identifier: Value,
    chain: String,
}

impl AcmeServer {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let base = format!("https://{}", listener.local_addr().unwrap());
        let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = own.signing_key.serialize_der().try_into().unwrap();
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let config = rustls::ServerConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![own.cert.der().clone()], key)
            .unwrap();
        let tls = TlsAcceptor::from(Arc::new(config));
        let shared = Arc::new(Mutex::new(AcmeState {
            lifetime: Duration::from_secs(3600),
            ..AcmeState::default()
        }));
        let directory = format!("{base}/directory");
        let served = shared.clone();
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(stream) = tls.accept(stream).await else {
                    continue;
                };
                let shared = served.clone();
                let base = base.clone();
                let service =
                    service_fn(move |request| handle(shared.clone(), base.clone(), request));
                let _ = http1::Builder::new()
                    .serve_connection(TokioIo::new(stream), service)
                    .await;
            }
        });
        Self {
            directory,
            root: own.cert.pem(),
            shared,
            _task: AbortOnDropHandle::new(task),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, AcmeState> {
        self.shared.lock().unwrap()
    }
}

async fn handle(
    shared: Arc<Mutex<AcmeState>>,
    base: String,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, !> {
    let (head, body) = request.into_parts();
    let body = body
        .collect()
        .await
        .map(|it| it.to_bytes())
        .unwrap_or_default();
    let signed: Value = serde_json::from_slice(&body).unwrap_or_default();
    let payload = serde_json::from_slice(&decode(&signed["payload"])).unwrap_or_default();
    let mut shared = shared.lock().unwrap();
    let result = shared.respond(&base, head.uri.path(), head.method == "POST", &payload);
    let location = match head.uri.path() {
        "/new-account" => format!("{base}/account/{}", shared.accounts.len()),
        _ => format!("{base}/order"),
    };
    let response = Response::builder()
        .header("connection", "close")
        .header("content-type", "application/json")
        .header("replay-nonce", shared.requests)
        .header("location", location);
    let (response, body) = match result {
        Ok(value) if head.uri.path().starts_with("/renewal/") => {
            (response.header("retry-after", 3600), value.to_string())
        }
        Ok(Value::String(text)) => (response, text),
        Ok(value) => (response, value.to_string()),
        Err(kind @ "rateLimited") => (
            response.status(429).header("retry-after", 86_400),
            problem(kind).to_string(),
        ),
        Err(kind) => (response.status(400), problem(kind).to_string()),
    };
    Ok(response.body(body.into()).unwrap())
}

fn decode(text: &Value) -> Vec<u8> {
    URL_SAFE_NO_PAD
        .decode(text.as_str().unwrap_or_default())
        .unwrap()
}

fn problem(kind: &str) -> Value {
    json!({"type": format!("urn:ietf:params:acme:error:{kind}"), "detail": "as the test asked"})
}

impl AcmeState {
    fn respond(
        &mut self,
        base: &str,
        path: &str,
        is_post: bool,
        payload: &Value,
    ) -> Result<Value, &'static str> {
        self.requests += 1;
        if is_post {
            self.rejected = (self.rejected + 1) % (self.bad_nonces + 1);
            if self.rejected > 0 {
                return Err("badNonce");
            }
        }
        let url = |path: &str| format!("{base}/{path}");
        let mut challenge = json!({"type": "http-01", "url": url("challenge"), "token": TOKEN, "status": "pending"});
        match path {
            "/directory" => {
                return Ok(
                    json!({"newNonce": url("nonce"), "newAccount": url("new-account"),
                    "newOrder": url("new-order"), "revokeCert": url("revoke"), "renewalInfo": url("renewal")}),
                );
            }
            "/nonce" => return Ok("".into()),
            "/new-account" => {
                self.accounts.push(payload["contact"].clone());
                return Ok(json!({"status": "valid"}));
            }
            "/account/1" if payload["status"] == "deactivated" => {
                self.deactivations += 1;
                return Ok(json!({"status": "deactivated"}));
            }
            "/revoke" => {
                self.revoked.push(decode(&payload["certificate"]));
                return Ok("".into());
            }
            _ if path.starts_with("/renewal/") && std::mem::take(&mut self.wants_renewal) => {
                let window =
                    json!({"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"});
                return Ok(json!({"suggestedWindow": window}));
            }
            "/account/1" => {
                self.accounts[0] = payload["contact"].clone();
                return Ok(json!({"status": "valid"}));
            }
            "/new-order" => {
                self.refuses_order.take().map_or(Ok(()), Err)?;
                self.orders += 1;
                self.order = payload.clone();
                self.status = "pending";
                self.identifier = payload["identifiers"][0].clone();
            }
            "/authorization" => {
                if self.status == "invalid" {
                    challenge["error"] = problem("connection");
                }
                // Only orders have the status "ready".
                let status = self.status.replace("ready", "valid");
                return Ok(json!({"identifier": self.identifier, "status": status,
                    "challenges": [challenge]}));
            }
            "/challenge" => {
                self.validations += 1;
                self.status = if self.fails_validation {
                    "invalid"
                } else {
                    "ready"
                };
                return Ok(challenge);
            }
            "/finalize" if self.status == "ready" => {
                (self.status, self.chain) = ("valid", self.sign(decode(&payload["csr"])));
            }
            "/order" => {}
            "/certificate" => return Ok(self.chain.clone().into()),
            _ => return Err("malformed"),
        }
        Ok(
            json!({"status": self.status, "authorizations": [url("authorization")],
            "replaces": self.order["replaces"], "finalize": url("finalize"), "certificate": url("certificate")}),
        )
    }

    fn sign(&self, request: Vec<u8>) -> String {
        let mut request = CertificateSigningRequestParams::from_der(&request.into()).unwrap();
        request.params.not_before = SystemTime::now().into();
        request.params.not_after = (SystemTime::now() + self.lifetime).into();
        request.params.use_authority_key_identifier_extension = true;
        let issuer = Issuer::new(CertificateParams::default(), KeyPair::generate().unwrap());
        request.signed_by(&issuer).unwrap().pem()
    }
}
