//! The answers of admission webhooks. Performs no I/O.

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::Value;
use swarmr_kube_model::{Status, decode};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Review {
    api_version: Option<String>,
    kind: Option<String>,
    response: Option<Response>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Response {
    uid: Option<String>,
    allowed: Option<bool>,
    status: Option<Denial>,
    patch: Option<String>,
    patch_type: Option<String>,
    warnings: Option<Vec<String>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Denial {
    code: Option<i64>,
    reason: Option<String>,
    message: Option<String>,
    details: Value,
}

/// The review that was sent.
pub(super) struct Sent<'a> {
    pub(super) webhook: &'a str,
    pub(super) version: &'a str,
    pub(super) uid: &'a str,
    pub(super) is_mutating: bool,
}

#[derive(Debug, Default)]
pub(super) struct Verdict {
    pub(super) denial: Option<Status>,
    /// A JSON patch with at least one operation.
    pub(super) patch: Option<Value>,
    pub(super) warnings: Vec<String>,
}

impl Verdict {
    /// Fails if the answer is malformed, which counts as a failed call.
    pub(super) fn parse(body: &[u8], sent: &Sent<'_>) -> Result<Self> {
        let review: Review = serde_json::from_slice(body)?;
        let response = review.response.context("webhook response was absent")?;
        let patch = response.patch.unwrap_or_default();
        if sent.version == "v1" {
            let version = review.api_version.unwrap_or_default();
            let kind = review.kind.unwrap_or_default();
            let uid = response.uid.unwrap_or_default();
            ensure!(
                uid == sent.uid,
                "expected response.uid={:?}, got {uid:?}",
                sent.uid
            );
            ensure!(
                version == "admission.k8s.io/v1" && kind == "AdmissionReview",
                "expected webhook response of admission.k8s.io/v1, Kind=AdmissionReview, got \
                 {version}, Kind={kind}"
            );
            ensure!(
                sent.is_mutating || patch.is_empty(),
                "validating webhook may not return response.patch"
            );
            ensure!(
                patch.is_empty() || response.patch_type.as_deref() == Some("JSONPatch"),
                "webhook returned response.patch but not the response.patchType JSONPatch"
            );
        }
        let mut verdict = Self {
            warnings: response.warnings.unwrap_or_default(),
            ..Self::default()
        };
        if response.allowed != Some(true) {
            let denial = response.status.unwrap_or_default();
            verdict.denial = Some(denial.into_status(sent.webhook));
        } else if sent.is_mutating && !patch.is_empty() {
            let patch = decode::body("application/json", &STANDARD.decode(patch)?)?.value;
            ensure!(
                patch.is_null() || patch.is_array(),
                "response.patch is not a JSON patch"
            );
            verdict.patch = Some(patch).filter(|it| it.get(0).is_some());
        }
        Ok(verdict)
    }
}

impl Denial {
    fn into_status(self, webhook: &str) -> Status {
        let reason = self.reason.unwrap_or_default();
        let message = self.message.unwrap_or_default();
        let denied = format!("admission webhook {webhook:?} denied the request");
        let message = match [&message, &reason].into_iter().find(|it| !it.is_empty()) {
            Some(why) => format!("{denied}: {why}"),
            None => format!("{denied} without explanation"),
        };
        let code = self.code.and_then(|it| u16::try_from(it).ok());
        let code = code.filter(|it| (400..600).contains(it));
        Status {
            details: Some(self.details).filter(Value::is_object).into(),
            ..Status::new(code.unwrap_or(400), reason, message)
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const SENT: Sent<'_> = Sent {
        webhook: "a.example.com",
        version: "v1",
        uid: "1",
        is_mutating: true,
    };

    fn parse(response: &Value, sent: &Sent<'_>) -> Result<Verdict> {
        let review = json!({
            "apiVersion": "admission.k8s.io/v1",
            "kind": "AdmissionReview",
            "response": response,
        });
        Verdict::parse(review.to_string().as_bytes(), sent)
    }

    #[test]
    fn a_denial_is_never_a_success() {
        let response = json!({"uid": "1", "status": {"code": 200}});
        let denial = parse(&response, &SENT).unwrap().denial.unwrap();
        assert_eq!(denial.code, 400);
        assert_eq!(
            denial.message,
            r#"admission webhook "a.example.com" denied the request without explanation"#
        );
    }

    #[test]
    fn only_the_beta_version_may_omit_the_uid() {
        let response = json!({"allowed": true});
        assert!(parse(&response, &SENT).is_err());
        let beta = Sent {
            version: "v1beta1",
            ..SENT
        };
        assert!(parse(&response, &beta).unwrap().denial.is_none());
    }

    #[test]
    fn a_validating_webhook_cannot_patch() {
        let patch = STANDARD.encode(r#"[{"op": "remove", "path": "/data"}]"#);
        let response =
            json!({"uid": "1", "allowed": true, "patch": patch, "patchType": "JSONPatch"});
        assert!(parse(&response, &SENT).unwrap().patch.is_some());
        let validating = Sent {
            is_mutating: false,
            ..SENT
        };
        assert!(parse(&response, &validating).is_err());
    }
}
