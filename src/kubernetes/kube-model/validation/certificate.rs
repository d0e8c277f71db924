//! Validation of CertificateSigningRequests. Their signers parse the requests.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::cursor::Cursor;
use super::names;
use crate::k8s;

const USAGES: &str = "any,cert sign,client auth,code signing,content commitment,crl sign,\
    data encipherment,decipher only,digital signature,email protection,encipher only,\
    ipsec end system,ipsec tunnel,ipsec user,key agreement,key encipherment,microsoft sgc,\
    netscape sgc,ocsp signing,s/mime,server auth,signing,timestamping";
/// The conditions that are always true, and cannot be removed.
const FINAL_CONDITIONS: [&str; 3] = ["Approved", "Denied", "Failed"];

pub(super) fn signing_request(root: Cursor<'_, '_>, current: Option<&Value>) {
    spec(root.get("spec"));
    let old = current.map(k8s::CertificateSigningRequest::new);
    if let Some(old) = old {
        root.immutable(old.json(), &["spec"]);
    }
    let old = old.unwrap_or_default().status();
    conditions(root.get("status.conditions"), old);
    let certificate = root.get("status.certificate");
    if !old.certificate().is_empty() && certificate.text() != old.certificate() {
        certificate.forbidden("updates may not modify existing certificate content");
    } else if certificate.is_set() && !has_pem_block(certificate.text(), "CERTIFICATE") {
        let why = "must contain at least one CERTIFICATE PEM block";
        certificate.invalid_as("<certificate data>", why);
    }
}

fn spec(spec: Cursor<'_, '_>) {
    let request = spec.get("request");
    if !has_pem_block(request.text(), "CERTIFICATE REQUEST") {
        request.invalid("PEM block type must be CERTIFICATE REQUEST");
    }
    let usages = spec.get("usages");
    if usages.count() == 0 {
        usages.required("");
    }
    let choices = Vec::from_iter(USAGES.split(','));
    let mut seen = BTreeSet::new();
    for usage in usages.items() {
        usage.one_of(&choices);
        usage.unique(&mut seen);
    }
    let signer = spec.get("signerName");
    match signer.text().split_once('/') {
        Some((domain, path)) if domain.contains('.') => {
            signer.check_text(domain, names::subdomain);
            signer.check_text(path, names::subdomain);
        }
        _ if signer.text().is_empty() => signer.required(""),
        _ => signer.invalid(
            "must be a fully qualified domain and path of the form 'example.com/signer-name'",
        ),
    }
    let why = "may not specify a duration less than 600 seconds (10 minutes)";
    spec.get("expirationSeconds").at_least(600, why);
}

fn conditions(list: Cursor<'_, '_>, old: k8s::CertificateSigningRequestStatus<'_>) {
    let mut seen = BTreeSet::new();
    for condition in list.items() {
        let kind = condition.get("type");
        let status = condition.get("status");
        kind.require();
        if status.require() {
            if FINAL_CONDITIONS.contains(&kind.text()) {
                status.one_of(&["True"]);
            } else {
                status.one_of(&["False", "True", "Unknown"]);
            }
        }
        kind.unique(&mut seen);
    }
    if seen.contains("Approved") && seen.contains("Denied") {
        let why = "Approved and Denied conditions are mutually exclusive";
        list.invalid_as("Denied", why);
    }
    for kind in old.conditions().map(|it| it.type_()) {
        if FINAL_CONDITIONS.contains(&kind) && !seen.contains(kind) {
            list.forbidden(&format!(
                "updates may not remove a condition of type {kind:?}"
            ));
        }
    }
}

fn has_pem_block(encoded: &str, label: &str) -> bool {
    let pem = STANDARD.decode(encoded).unwrap_or_default();
    String::from_utf8_lossy(&pem).contains(&format!("-----BEGIN {label}-----"))
}
