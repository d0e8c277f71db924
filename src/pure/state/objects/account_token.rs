//! The tokens of service accounts: JWTs with Kubernetes' claims, signed with HMAC-SHA256.

use aws_lc_rs::hmac;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use serde_json::{Value, json};
use swarmr_spec::{ClientId, Nanos, TaskId, Timestamp};

use super::document::SECRETS;
use crate::{DocumentContent, DocumentKey, State};

/// The issuer of all tokens, and the audience of those for the API.
pub const ISSUER: &str = "https://kubernetes.default.svc.cluster.local";

pub(crate) const ACCOUNTS: &str = "serviceaccounts";
/// The account that every namespace has.
pub(crate) const DEFAULT_ACCOUNT: &str = "default";

const HEADER: &str = r#"{"alg":"HS256","typ":"JWT"}"#;
const SECOND: i64 = Nanos::from_secs(1).0;

/// The claims of a token.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AccountToken {
    pub namespace: String,
    pub account: String,
    /// The task with whose end the token expires.
    pub task: Option<TaskId>,
    /// The client that requested the token, with whose removal it expires.
    pub client: Option<ClientId>,
    /// Empty for any account of this name.
    pub account_uid: String,
    /// Empty for the API itself.
    pub audiences: Vec<String>,
    /// Rounded down to seconds in the token.
    pub expires_at: Option<Timestamp>,
    /// The UID of the Secret with whose deletion a lasting token expires.
    pub secret_uid: Option<String>,
    /// Whether the token was issued to an admin.
    pub for_admin: bool,
}

impl AccountToken {
    /// Returns the token. The same claims and key give the same text.
    pub fn sign(&self, key: &[u8]) -> String {
        let mut claims = json!({
            "iss": ISSUER,
            "sub": format!("system:serviceaccount:{}:{}", self.namespace, self.account),
            "aud": if self.audiences.is_empty() { json!([ISSUER]) } else { json!(self.audiences) },
            "kubernetes.io": {
                "namespace": self.namespace,
                "serviceaccount": {"name": self.account, "uid": self.account_uid},
            },
        });
        if let Some(task) = self.task {
            claims["swarmr.io/task"] = task.to_string().into();
        }
        if let Some(client) = self.client {
            claims["swarmr.io/client"] = client.to_string().into();
        }
        if let Some(uid) = &self.secret_uid {
            claims["swarmr.io/secret"] = uid.as_str().into();
        }
        if self.for_admin {
            claims["swarmr.io/for-admin"] = true.into();
        }
        if let Some(end) = self.expires_at {
            claims["exp"] = (end.0 / SECOND).into();
        }
        let signed = format!(
            "{}.{}",
            BASE64.encode(HEADER),
            BASE64.encode(claims.to_string())
        );
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), signed.as_bytes());
        format!("{signed}.{}", BASE64.encode(tag))
    }

    /// Returns the claims of a token that was signed with `key`. The caller checks whether they
    /// still hold.
    pub fn verify(text: &str, key: &[u8]) -> Option<Self> {
        let (signed, tag) = text.rsplit_once('.')?;
        let key = hmac::Key::new(hmac::HMAC_SHA256, key);
        hmac::verify(&key, signed.as_bytes(), &BASE64.decode(tag).ok()?).ok()?;
        let claims: Value =
            serde_json::from_slice(&BASE64.decode(signed.split_once('.')?.1).ok()?).ok()?;
        let string = |value: &Value| value.as_str().map(str::to_owned);
        let own = &claims["kubernetes.io"];
        let audiences: Vec<String> = claims["aud"]
            .as_array()?
            .iter()
            .filter_map(string)
            .collect();
        Some(Self {
            namespace: string(&own["namespace"])?,
            account: string(&own["serviceaccount"]["name"])?,
            account_uid: string(&own["serviceaccount"]["uid"])?,
            task: claims["swarmr.io/task"]
                .as_str()
                .map(str::parse)
                .transpose()
                .ok()?,
            client: claims["swarmr.io/client"]
                .as_str()
                .map(str::parse)
                .transpose()
                .ok()?,
            secret_uid: string(&claims["swarmr.io/secret"]),
            for_admin: claims["swarmr.io/for-admin"] == true,
            audiences: if audiences == [ISSUER] {
                Vec::new()
            } else {
                audiences
            },
            expires_at: claims["exp"]
                .as_i64()
                .map(|it| Timestamp(it.saturating_mul(SECOND))),
        })
    }
}

impl DocumentContent {
    /// Returns the name of the service account, if this is the Secret of a lasting token.
    pub fn token_account(&self, key: &DocumentKey) -> Option<String> {
        /// The keys of a body are sorted, so other Secrets need not be parsed.
        const END: &[u8] = br#""type":"kubernetes.io/service-account-token"}"#;
        if key.resource != SECRETS || !self.body.expose().ends_with(END) {
            return None;
        }
        let secret: Value = serde_json::from_slice(self.body.expose()).ok()?;
        let name = &secret["metadata"]["annotations"]["kubernetes.io/service-account.name"];
        name.as_str().map(str::to_owned)
    }
}

impl State {
    /// Returns the UID of a service account, if it exists.
    pub fn account_uid(&self, namespace: &str, name: &str) -> Option<String> {
        if let Some(document) = self.document(&DocumentKey::new(ACCOUNTS, namespace, name)) {
            return Some(document.content.uid.clone());
        }
        let namespace = self
            .namespace(namespace)
            .filter(|_| name == DEFAULT_ACCOUNT)?;
        Some(self.implied_uid(ACCOUNTS, namespace))
    }
}
