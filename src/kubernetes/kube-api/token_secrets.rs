//! Lasting tokens: Secrets of the type `kubernetes.io/service-account-token`.
//!
//! Operators read and mount every Secret of their namespaces, so the token is not stored. It is signed
//! for each reader who could also request one.

use base64::prelude::{BASE64_STANDARD as BASE64, Engine as _};
use serde_json::Value;
use swarmr_access::rbac::Attributes;
use swarmr_kube_model::{Kind, Resource, k8s};
use swarmr_spec::{ClientId, ServiceSpec};
use swarmr_state::command::ServiceChange;
use swarmr_state::objects::account_token::AccountToken;
use swarmr_state::{DocumentKey, DocumentWrite, Op, State};

use crate::api::Api;
use crate::auth::{Identity, verify_token};
use crate::object::set;

const TYPE: &str = "kubernetes.io/service-account-token";
const KEYS: [&str; 3] = ["token", "ca.crt", "namespace"];
const ACCOUNT_UID: [&str; 3] = [
    "metadata",
    "annotations",
    "kubernetes.io/service-account.uid",
];

/// A user whom RBAC has allowed to read Secrets with `verb`.
pub(crate) struct TokenReader<'a> {
    pub(crate) api: &'a Api,
    pub(crate) state: &'a State,
    pub(crate) identity: &'a Identity,
    pub(crate) client: Option<ClientId>,
    pub(crate) verb: &'a str,
}

impl TokenReader<'_> {
    /// Adds the tokens that the reader may have to the views of their Secrets.
    pub(crate) fn fill(&self, resource: &Resource, objects: &mut [Value]) {
        if resource.kind != Kind::Secret {
            return;
        }
        for secret in objects {
            let claims = self.claims(k8s::metadata(secret).uid());
            let Some((token, key)) = claims.zip(self.state.token_key()) else {
                continue;
            };
            let values = [token.sign(key), self.state.cluster_ca(), token.namespace];
            for (name, value) in KEYS.into_iter().zip(values) {
                k8s::Secret::edit(secret)
                    .data()
                    .insert(name, BASE64.encode(value));
            }
            set(secret, &ACCOUNT_UID, token.account_uid.into());
        }
    }

    fn claims(&self, uid: &str) -> Option<AccountToken> {
        let secret = self.state.document_by_uid(uid)?;
        let account = secret.content.token_account(&secret.key)?;
        let namespace = &secret.key.namespace;
        let rbac = self.api.rbac(self.state);
        let request = Attributes {
            verb: self.verb,
            resource: Kind::Secret.key(),
            namespace,
            name: &secret.key.name,
            ..Attributes::default()
        };
        if !self.identity.is_trusted(&rbac, &request) {
            self.identity
                .require_account(&rbac, namespace, &account)
                .ok()?;
        }
        let for_admin = self.identity.is_admin(&rbac);
        Some(AccountToken {
            account_uid: self.state.account_uid(namespace, &account)?,
            namespace: namespace.clone(),
            account,
            client: self.client.filter(|_| !for_admin),
            secret_uid: Some(uid.to_owned()),
            for_admin,
            ..AccountToken::default()
        })
    }
}

/// Returns whether a list of `resource` can contain a lasting token.
pub(crate) fn exist(state: &State, resource: &Resource, namespace: Option<&str>) -> bool {
    resource.kind == Kind::Secret
        && state
            .documents(resource.key(), namespace)
            .any(|secret| secret.content.token_account(&secret.key).is_some())
}

/// Undoes [`TokenReader::fill`] in a Secret that a client writes back.
pub(crate) fn remove_token(state: &State, secret: &mut Value) {
    if k8s::Secret::new(secret).type_() != TYPE {
        return;
    }
    let has_token = |object: &Value| {
        let encoded = k8s::Secret::new(object).data().get("token");
        let token = BASE64.decode(encoded).unwrap_or_default();
        verify_token(&String::from_utf8_lossy(&token), state)
            .is_ok_and(|token| token.secret_uid.is_some())
    };
    // `kubectl apply` and similar tools copy the object into an annotation, and may patch nothing else.
    if let Some(Value::Object(annotations)) = secret.pointer_mut("/metadata/annotations") {
        annotations.retain(|_, text| {
            let copy: Value =
                serde_json::from_str(text.as_str().unwrap_or_default()).unwrap_or_default();
            !has_token(&copy)
        });
    }
    if !has_token(secret) {
        return;
    }
    for name in KEYS {
        set(secret, &["data", name], Value::Null);
    }
    if k8s::Secret::new(secret).data().is_empty() {
        k8s::Secret::edit(secret).data().take();
    }
    set(secret, &ACCOUNT_UID, Value::Null);
}

/// Returns the reasons why a Secret or a workload that is being written gets no token.
pub(crate) fn warnings(state: &State, write: &DocumentWrite) -> Vec<String> {
    let not_mounted = |name: &str| {
        format!(
            "pods do not receive the token of Secret {name}; use a projected volume with \
             serviceAccountToken"
        )
    };
    let mut warnings = Vec::new();
    for change in &write.changes {
        let key = &change.key;
        let Some(account) = change
            .content
            .as_ref()
            .and_then(|content| content.token_account(key))
        else {
            continue;
        };
        if state.account_uid(&key.namespace, &account).is_none() {
            warnings.push(format!(
                "no token is filled in until ServiceAccount {account} is created"
            ));
        }
        if !state.document_users(key).is_empty() {
            warnings.push(not_mounted(&key.name));
        }
    }
    for spec in write.effects.iter().filter_map(new_spec) {
        let namespace = state.namespace_of(&spec.name);
        for reference in spec.value_refs() {
            let key = DocumentKey::new(reference.resource(), namespace, &reference.name);
            if state
                .document(&key)
                .is_some_and(|secret| secret.content.token_account(&key).is_some())
            {
                warnings.push(not_mounted(&key.name));
            }
        }
    }
    warnings.dedup();
    warnings
}

fn new_spec(op: &Op) -> Option<&ServiceSpec> {
    match op {
        Op::CreateService { spec, .. } => Some(spec),
        Op::UpdateService { change, .. } => match &**change {
            ServiceChange::Spec(spec) => Some(spec),
            ServiceChange::RollBack => None,
        },
        _ => None,
    }
}
