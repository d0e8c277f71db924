//! Responses to retried writes. The original response is reconstructed as far as the audit log
//! allows, without warnings and secrets.

use std::sync::Arc;

use hyper::StatusCode;
use serde::Serialize;
use swarmr_api_types::route::Route;
use swarmr_api_types::route::object::ObjectAction;
use swarmr_api_types::{Created, NetworkCreated, ServiceUpdated};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_spec::{ConfigSpec, RequestId, SecretSpec};
use swarmr_state::{Record, State};

use crate::HandlerResult;
use crate::context::Api;
use crate::handlers::volumes::protection::{failover_response, requested_response};
use crate::handlers::{files, networks, operations, releases, services, tokens};

/// `unrestricted` is the state of the whole cluster, which has the audit log.
pub(crate) fn repeat(
    api: &Api,
    unrestricted: &Arc<State>,
    route: &Route,
    record: &Record,
) -> HandlerResult {
    // A prune succeeds even if the removal of some networks was rejected because they had come into
    // use.
    if let Some(rejection) = &record.refused
        && *route != Route::NetworkPrune
    {
        return Err(api.conceal_rejection(rejection.clone()).into());
    }
    let id = record.object.clone();
    let state = &api.restrict(unrestricted.clone());
    let named = || Created {
        id: record.name.clone(),
        warnings: Vec::new(),
    };
    match route {
        Route::ServiceCreate | Route::ConfigCreate | Route::SecretCreate => created(&Created {
            id,
            warnings: Vec::new(),
        }),
        Route::NetworkCreate => created(&NetworkCreated {
            id,
            warning: String::new(),
        }),
        Route::ServiceUpdate(_) => reply::ok(&ServiceUpdated { warnings: None }),
        Route::ServiceRun(_) => {
            let request = RequestId::from_bits(record.operation.bits());
            services::run_started(state, &id, request)
        }
        Route::ReleaseCreate(stack) | Route::StackApply(stack) => {
            releases::created_response(state, stack, record.version)
        }
        Route::ConfigRenew(_) => files::renew_response::<ConfigSpec>(state, &id),
        Route::SecretRenew(_) => files::renew_response::<SecretSpec>(state, &id),
        Route::TokenCreate => tokens::created_response(state, &id, api.control.cluster_time(state)),
        Route::ClientCreate => Err(ApiError::new(
            StatusCode::CONFLICT,
            format!(
                "client {0} was already created, and its key was returned only in the first response: remove it (swarmr client rm {0}) and create it again",
                record.name
            ),
        )),
        Route::NetworkPrune => networks::replay_prune(unrestricted, record.operation),
        Route::Object(_, ObjectAction::Create) => created(&named()),
        Route::Object(_, ObjectAction::Update(_)) => reply::ok(&named()),
        Route::VolumeSync(_)
        | Route::DrillRequest(_)
        | Route::StackRestore(_)
        | Route::VolumeBackupRun(_)
        | Route::ClusterBackupRun(_) => requested_response(record.version),
        Route::VolumeOperationCreate => operations::created_response(api, record.version),
        Route::VolumeFailover(name) => failover_response(state, name),
        Route::UserCreate | Route::WebhookCreate | Route::DestinationCreate => {
            reply::empty(StatusCode::CREATED)
        }
        Route::NetworkRemove(_)
        | Route::Object(_, ObjectAction::Remove(_))
        | Route::ConfigRemove(_)
        | Route::SecretRemove(_)
        | Route::ClientRemove(_)
        | Route::DestinationRemove(_)
        | Route::TokenRemove(_)
        | Route::RegistryRemove(_)
        | Route::UserRemove(_)
        | Route::OidcRemove
        | Route::VolumeRemove(_)
        | Route::WebhookRemove(_) => reply::empty(StatusCode::NO_CONTENT),
        _ => reply::empty(StatusCode::OK),
    }
}

fn created(what: &impl Serialize) -> HandlerResult {
    reply::json(StatusCode::CREATED, what)
}
