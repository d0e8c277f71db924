//! Reviews: questions about rights and identities, which store nothing.

use serde_json::{Value, json};
use swarmr_access::rbac::Attributes;
use swarmr_kube_model::k8s;
use swarmr_kube_model::{FieldError, Kind, Status};
use swarmr_state::objects::account_token::ISSUER;

use super::write::Attempt;
use super::{BufferedResponse, Call};
use crate::auth::{Credentials, verify_token};
use crate::request::Params;

pub(super) const fn is_review(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::SelfSubjectAccessReview
            | Kind::SelfSubjectRulesReview
            | Kind::SubjectAccessReview
            | Kind::LocalSubjectAccessReview
            | Kind::SelfSubjectReview
            | Kind::TokenReview
    )
}

pub(super) fn create(call: &Call<'_>, params: &mut Params) -> Result<BufferedResponse, Status> {
    let options = call.write_options(params, false)?;
    let mut attempt = Attempt::default();
    let mut review = call.object(call.resource, &options, &mut attempt)?;
    let spec = k8s::Object::new(&review).spec();
    let identity = &call.identity;
    let status = match call.resource.kind {
        Kind::SelfSubjectReview => {
            json!({"userInfo": {"username": identity.name, "groups": identity.groups()}})
        }
        Kind::SelfSubjectRulesReview => {
            rules(call, k8s::SelfSubjectRulesReviewSpec::new(spec).namespace())?
        }
        Kind::TokenReview => token(call, k8s::TokenReviewSpec::new(spec))?,
        _ => access(call, k8s::SubjectAccessReviewSpec::new(spec))?,
    };
    k8s::Object::edit(&mut review).status().set(status);
    if !k8s::metadata(&review).is_set() {
        k8s::Object::edit(&mut review).metadata().set(json!({}));
    }
    Ok(BufferedResponse::new(201, &review).with_warnings(attempt.warnings))
}

fn rules(call: &Call<'_>, namespace: &str) -> Result<Value, Status> {
    if namespace.is_empty() {
        return Err(Status::bad_request("no namespace on request"));
    }
    Ok(match &call.identity.subject {
        Some(subject) => call.api.rbac(&call.state).rules(subject, namespace),
        None => json!({"resourceRules": [], "nonResourceRules": [], "incomplete": false}),
    })
}

fn access(call: &Call<'_>, spec: k8s::SubjectAccessReviewSpec<'_>) -> Result<Value, Status> {
    let invalid = |field: &str, why: &str| {
        let error = FieldError::invalid(format!("spec.{field}"), &spec.json()[field], why);
        Err(Status::invalid(call.resource, "", vec![error]))
    };
    let resource = spec.resource_attributes();
    let path = spec.non_resource_attributes();
    if resource.is_set() == path.is_set() {
        let why = "exactly one of nonResourceAttributes or resourceAttributes must be specified";
        return invalid("resourceAttributes", why);
    }
    let attributes = Attributes {
        verb: if path.is_set() {
            path.verb()
        } else {
            resource.verb()
        },
        group: resource.group(),
        resource: resource.resource(),
        subresource: resource.subresource(),
        namespace: resource.namespace(),
        name: resource.name(),
        path: path.path(),
    };
    if call.resource.namespaced && attributes.namespace != call.path.namespace {
        return invalid(
            "resourceAttributes",
            "its namespace must match metadata.namespace",
        );
    }
    let rbac = call.api.rbac(&call.state);
    let user = spec.user();
    let groups = spec.groups().to_strings();
    let allowed = match call.resource.kind {
        Kind::SelfSubjectAccessReview => call.identity.allows(&rbac, &attributes),
        _ if user.is_empty() && groups.is_empty() => {
            return invalid("user", "at least one of user or group must be specified");
        }
        _ => rbac.allows_named(user, &groups, &attributes),
    };
    Ok(json!({"allowed": allowed}))
}

fn token(call: &Call<'_>, spec: k8s::TokenReviewSpec<'_>) -> Result<Value, Status> {
    let state = &call.state;
    let text = spec.token();
    if text.is_empty() {
        let why = "token is required for TokenReview in authentication";
        return Err(Status::bad_request(why));
    }
    let unauthenticated = |why: &str| Ok(json!({"user": {}, "error": why}));
    let Ok(token) = verify_token(text, state) else {
        return unauthenticated("invalid bearer token");
    };
    let or_api = |audiences: Vec<String>| {
        if audiences.is_empty() {
            vec![ISSUER.to_owned()]
        } else {
            audiences
        }
    };
    let requested = or_api(spec.audiences().to_strings());
    let mut audiences = or_api(token.audiences.clone());
    audiences.retain(|it| requested.contains(it));
    if audiences.is_empty() {
        return unauthenticated("the token is for another audience");
    }
    let uid = state.account_uid(&token.namespace, &token.account);
    match Credentials::verified(token, state).identify(call.api, state) {
        Ok(identity) => Ok(json!({
            "authenticated": true,
            "audiences": audiences,
            "user": {"username": identity.name, "uid": uid, "groups": identity.groups()},
        })),
        Err(status) => unauthenticated(&status.message),
    }
}
