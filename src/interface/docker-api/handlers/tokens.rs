//! Creates, lists and revokes join tokens in addition to Docker's two.

use hyper::StatusCode;
use swarmr_api_types::route::filters;
use swarmr_api_types::token::{TokenCreate, render};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::filters::Filters;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_spec::{Nanos, Timestamp, TokenId};
use swarmr_state::objects::token::JoinToken;
use swarmr_state::{Op, State};

use crate::HandlerResult;
use crate::context::Api;
use crate::http::lenient;

const MAX_LABEL_BYTES: usize = 200;

pub(crate) async fn list(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let filters = Filters::parse(req.query.get("filters"), filters::TOKENS)?;
    filters.check_allowed_values("role", &["worker", "manager"])?;
    let state = api.read().await?;
    let now = api.control.cluster_time(&state);
    let tokens = state.tokens().iter().filter(|token| {
        filters.matches_substring("label", &token.label)
            && filters.fits("role", |role| token.role.to_string() == role)
    });
    let tokens: Vec<_> = tokens.map(|token| render(token, now)).collect();
    reply::ok(&tokens)
}

pub(crate) async fn create(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let create: TokenCreate = lenient::read(&req.body)?;
    if create
        .lifetime
        .is_some_and(|lifetime| lifetime <= Nanos::ZERO)
    {
        return Err(ApiError::bad_request(
            "invalid Lifetime: expected more than 0, or omit it for a token that does not expire",
        ));
    }
    if create.uses == Some(0) {
        return Err(ApiError::bad_request(
            "invalid Uses: expected 1 or more, or omit it for unlimited uses",
        ));
    }
    if create.label.len() > MAX_LABEL_BYTES {
        return Err(ApiError::bad_request(format!(
            "invalid Label: got {} bytes, expected at most {MAX_LABEL_BYTES}",
            create.label.len()
        )));
    }
    let id = TokenId::from_bits(api.control.fresh_id());
    let now = api.control.cluster_time(&api.control.local_state());
    let token = JoinToken {
        id,
        label: create.label,
        role: create.role,
        text: api.control.fresh_token()?,
        created_at: now,
        expires_at: create.lifetime.map(|lifetime| now + lifetime),
        uses: create.uses,
        used: 0,
    };
    api.propose(Op::CreateToken(Box::new(token))).await?;
    created_response(&api.control.local_state(), &id.to_string(), now)
}

pub(crate) fn created_response(state: &State, id: &str, now: Timestamp) -> HandlerResult {
    reply::json(StatusCode::CREATED, &render(state.find_token(id)?, now))
}

pub(crate) async fn remove(api: &Api, name: &str) -> HandlerResult {
    let id = api.read().await?.find_token(name)?.id;
    api.propose(Op::RemoveToken { id }).await?;
    reply::empty(StatusCode::NO_CONTENT)
}
