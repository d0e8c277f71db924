//! A small OpenID Connect provider with one person, which can be told to misbehave.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Result;
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use swarmr_api_types::uri::decode;

use crate::cluster::helpers::WAIT_LIMIT;

pub(super) const CLIENT_SECRET: &str = "canary-client-secret";
pub(super) const REFRESH_TOKEN: &str = "canary-refresh-token";

type Fields = BTreeMap<String, String>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Expired,
    WrongKey,
    Unsigned,
    WrongAudience,
    WrongIssuer,
    /// Sends the previous ID token again.
    Replayed,
    NoRefreshToken,
    Hangs,
    /// Refuses a request with an error that quotes it.
    Echoes,
    /// Leaves out `email_verified`.
    UnverifiedAddress,
    /// Has a user name that is someone's address, in place of a verified one.
    ChosenName,
}

pub(super) struct Provider(Arc<Mutex<Server>>);

pub(super) struct Server {
    pub(super) issuer: String,
    pub(super) fault: Option<Fault>,
    /// `None` once the person has been removed.
    pub(super) groups: Option<Vec<&'static str>>,
    pub(super) key: EcdsaKeyPair,
    /// The lifetime of access tokens in seconds.
    pub(super) lifetime: u64,
    pub(super) refreshes: usize,
    /// The authorization request of each unused code.
    codes: BTreeMap<String, Fields>,
    refresh_tokens: Vec<String>,
    last_id_token: String,
    unanswered: Vec<TcpStream>,
}

pub(super) fn new_key() -> EcdsaKeyPair {
    EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap()
}

fn fields(query: &str) -> Fields {
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let pairs = pairs.map(|(name, value)| (name.to_owned(), decode(value, true)));
    pairs.collect()
}

impl Provider {
    pub(super) fn start() -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let server = Arc::new(Mutex::new(Server {
            issuer: format!("http://{}", listener.local_addr()?),
            fault: None,
            groups: Some(vec!["staff", "ops"]),
            key: new_key(),
            lifetime: 3600,
            refreshes: 0,
            codes: BTreeMap::new(),
            refresh_tokens: Vec::new(),
            last_id_token: String::new(),
            unanswered: Vec::new(),
        }));
        let weak = Arc::downgrade(&server);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let Some(server) = weak.upgrade() else { return };
                // The daemon may have been stopped in the middle of a request.
                drop(server.lock().unwrap().serve(stream));
            }
        });
        Ok(Self(server))
    }

    pub(super) fn server(&self) -> MutexGuard<'_, Server> {
        self.0.lock().unwrap()
    }

    /// Signs the person in at this URL, and returns the path to which the browser is sent back.
    pub(super) fn authorize(&self, url: &str) -> String {
        let request = fields(url.split_once("/authorize?").unwrap().1);
        assert_eq!(request["code_challenge_method"], "S256");
        assert_eq!(request["scope"], "openid email offline_access");
        assert!(request["redirect_uri"].ends_with("/page/login/callback"));
        let code = rand::random::<u64>().to_string();
        let back = format!(
            "/page/login/callback?code={code}&state={}",
            request["state"]
        );
        self.server().codes.insert(code, request);
        back
    }
}

impl Server {
    fn serve(&mut self, mut stream: TcpStream) -> Result<()> {
        if self.fault == Some(Fault::Hangs) {
            self.unanswered.push(stream);
            return Ok(());
        }
        stream.set_read_timeout(Some(WAIT_LIMIT))?;
        let mut reader = BufReader::new(&stream);
        let mut head = String::new();
        while reader.read_line(&mut head)? > "\r\n".len() {}
        let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name));
        let length: usize = header("content-length: ").unwrap_or("0").parse()?;
        let mut body = vec![0; length];
        reader.read_exact(&mut body)?;
        let login = STANDARD.encode(format!("swarmr:{CLIENT_SECRET}"));
        let is_client = header("authorization: Basic ") == Some(login.as_str());
        let (status, answer) = match head.split(' ').nth(1) {
            Some("/.well-known/openid-configuration") => (200, self.metadata()),
            Some("/keys") => (200, self.keys()),
            Some("/token") if !is_client => (401, json!({"error": "invalid_client"})),
            Some("/token") if self.fault == Some(Fault::Echoes) => {
                let request = String::from_utf8(body)?;
                (
                    400,
                    json!({"error": "invalid_request", "error_description": request}),
                )
            }
            Some("/token") => match self.tokens(&fields(&String::from_utf8(body)?)) {
                Some(tokens) => (200, tokens),
                None => (400, json!({"error": "invalid_grant"})),
            },
            _ => (404, Value::Null),
        };
        let answer = answer.to_string();
        let length = answer.len();
        write!(
            stream,
            "HTTP/1.1 {status} X\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\r\n{answer}"
        )?;
        Ok(())
    }

    fn metadata(&self) -> Value {
        let issuer = &self.issuer;
        json!({
            "issuer": issuer,
            "authorization_endpoint": format!("{issuer}/authorize"),
            "token_endpoint": format!("{issuer}/token"),
            "jwks_uri": format!("{issuer}/keys"),
            "scopes_supported": ["openid", "email", "offline_access"],
            "response_types_supported": ["code"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["ES256", "none"],
        })
    }

    fn keys(&self) -> Value {
        let (x, y) = self.key.public_key().as_ref()[1..].split_at(32);
        let [x, y] = [x, y].map(|it| URL_SAFE_NO_PAD.encode(it));
        json!({"keys": [{"kty": "EC", "crv": "P-256", "x": x, "y": y}]})
    }

    /// Accepts each code and each refresh token once.
    fn tokens(&mut self, form: &Fields) -> Option<Value> {
        let nonce = if let Some(code) = form.get("code") {
            let request = self.codes.remove(code)?;
            let challenge = digest(&SHA256, form.get("code_verifier")?.as_bytes());
            let is_same = request["code_challenge"] == URL_SAFE_NO_PAD.encode(challenge)
                && request.get("redirect_uri") == form.get("redirect_uri");
            Some(is_same.then(|| request["nonce"].clone())?)
        } else {
            let token = form.get("refresh_token")?;
            let at = self.refresh_tokens.iter().position(|it| it == token)?;
            self.refresh_tokens.remove(at);
            self.refreshes += 1;
            None
        };
        if self.fault != Some(Fault::Replayed) {
            self.last_id_token = self.id_token(nonce)?;
        }
        let mut tokens = json!({
            "access_token": "unused",
            "token_type": "Bearer",
            "expires_in": self.lifetime,
            "id_token": self.last_id_token,
        });
        if self.fault != Some(Fault::NoRefreshToken) {
            let token = format!("{REFRESH_TOKEN}-{}", rand::random::<u64>());
            tokens["refresh_token"] = json!(token);
            self.refresh_tokens.push(token);
        }
        Some(tokens)
    }

    fn id_token(&self, nonce: Option<String>) -> Option<String> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let now = now.as_secs();
        let groups = self.groups.as_ref()?;
        let mut header = json!({"alg": "ES256"});
        let mut claims = json!({
            "iss": self.issuer, "aud": "swarmr", "sub": "1234", "iat": now, "exp": now + 3600,
            "email": "alice@example.com", "email_verified": true, "groups": groups,
        });
        if let Some(nonce) = nonce {
            claims["nonce"] = json!(nonce);
        }
        let other_key = new_key();
        let mut key = &self.key;
        match self.fault {
            Some(Fault::Expired) => claims["exp"] = json!(now - 60),
            Some(Fault::WrongAudience) => claims["aud"] = json!("another"),
            Some(Fault::WrongIssuer) => claims["iss"] = json!("https://another.test"),
            Some(Fault::UnverifiedAddress) => {
                drop(claims.as_object_mut()?.remove("email_verified"))
            }
            Some(Fault::ChosenName) => {
                claims["email_verified"] = json!(false);
                claims["preferred_username"] = json!("boss@example.com");
            }
            Some(Fault::WrongKey) => key = &other_key,
            Some(Fault::Unsigned) => header["alg"] = json!("none"),
            _ => {}
        }
        let signed = [header, claims].map(|it| URL_SAFE_NO_PAD.encode(it.to_string()));
        let signed = signed.join(".");
        if self.fault == Some(Fault::Unsigned) {
            return Some(format!("{signed}."));
        }
        let signature = key.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
        Some(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}
