//! Creates, lists and revokes join tokens in addition to Docker's two.

use hyper::StatusCode;

use super::error::ApiError;
use super::filters::Filters;
use super::server::{Api, Asked};
use super::wire::token::{TokenCreate, render};
use super::{Answer, lenient, reply};
use crate::spec::{Nanos, Timestamp, TokenId};
use crate::state::token::JoinToken;
use crate::state::{Op, State};

pub(super) const FILTERS: [&str; 2] = ["label", "role"];
const LONGEST_LABEL: usize = 200;

pub(super) async fn list(api: &Api, asked: &Asked) -> Answer {
    let filters = Filters::parse(asked.query.get("filters"), &FILTERS)?;
    filters.check_words("role", &["worker", "manager"])?;
    let (state, now) = (api.read().await?, api.control.now());
    let tokens = state.tokens().iter().filter(|token| {
        filters.fits_part("label", &token.label)
            && filters.fits("role", |role| token.role.to_string() == role)
    });
    let tokens: Vec<_> = tokens.map(|token| render(token, now)).collect();
    reply::ok(&tokens)
}

pub(super) async fn create(api: &Api, asked: &Asked) -> Answer {
    let create: TokenCreate = lenient::read(&asked.body)?;
    if create.lifetime.is_some_and(|life| life <= Nanos::ZERO) {
        return Err(ApiError::bad_request(
            "invalid Lifetime: want more than 0, or none for a token that does not expire",
        ));
    }
    if create.uses == Some(0) {
        return Err(ApiError::bad_request(
            "invalid Uses: want 1 or more, or none for any number of nodes",
        ));
    }
    if create.label.len() > LONGEST_LABEL {
        return Err(ApiError::bad_request(format!(
            "invalid Label: got {} bytes, want at most {LONGEST_LABEL}",
            create.label.len()
        )));
    }
    let (id, now) = (
        TokenId::from_bits(api.control.fresh_id()),
        api.control.now(),
    );
    let token = JoinToken {
        id,
        label: create.label,
        role: create.role,
        text: api.control.fresh_token()?,
        created_at: now,
        expires_at: create.lifetime.map(|life| now + life),
        uses: create.uses,
        used: 0,
    };
    api.propose(Op::CreateToken(Box::new(token))).await?;
    made(&api.control.local_state(), &id.to_string(), now)
}

pub(super) fn made(state: &State, id: &str, now: Timestamp) -> Answer {
    reply::json(StatusCode::CREATED, &render(state.find_token(id)?, now))
}

pub(super) async fn remove(api: &Api, name: &str) -> Answer {
    let id = api.read().await?.find_token(name)?.id;
    api.propose(Op::RemoveToken { id }).await?;
    reply::empty(StatusCode::NO_CONTENT)
}
