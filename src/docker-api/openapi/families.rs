//! The descriptions that several routes share: logs, and the objects that are addressed by name.

use hyper::StatusCode;
use schemars::JsonSchema;
use swarmr_api_types::Created;
use swarmr_api_types::namespace::Namespace;
use swarmr_api_types::network_policy::NetworkPolicy;
use swarmr_api_types::route::object::{ObjectAction, ObjectKind};
use swarmr_api_types::selector::SelectorService;
use swarmr_spec::namespace::NamespaceSpec;
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::selector::SelectorServiceSpec;

use super::operation::Operation;
use crate::handlers::objects::FILTERS;

/// Content types of log streams.
const LOGS: &[&str] = &[
    "application/vnd.docker.multiplexed-stream",
    "application/vnd.docker.raw-stream",
];

pub(super) fn object(kind: ObjectKind, action: &ObjectAction) -> Operation {
    match kind {
        ObjectKind::Namespace => of_kind::<NamespaceSpec, Namespace>(
            action,
            [
                "Lists the namespaces, with their usage.",
                "Creates a namespace.",
                "Returns a namespace, with its usage.",
                "Replaces a namespace's spec.",
                "Removes an empty namespace.",
            ],
        ),
        ObjectKind::SelectorService => of_kind::<SelectorServiceSpec, SelectorService>(
            action,
            [
                "Lists the selector services, with their members.",
                "Creates a selector service.",
                "Returns a selector service, with its members.",
                "Replaces a selector service's spec.",
                "Removes a selector service.",
            ],
        ),
        ObjectKind::NetworkPolicy => of_kind::<NetworkPolicySpec, NetworkPolicy>(
            action,
            [
                "Lists the network policies, with the services that they select.",
                "Creates a network policy.",
                "Returns a network policy, with the services that it selects.",
                "Replaces a network policy's spec.",
                "Removes a network policy.",
            ],
        ),
    }
}

fn of_kind<Spec: JsonSchema, Shown: JsonSchema>(
    action: &ObjectAction,
    [list, create, inspect, update, remove]: [&'static str; 5],
) -> Operation {
    let new = Operation::new;
    match action {
        ObjectAction::List => new(list).filters(&FILTERS).returns::<Vec<Shown>>(),
        ObjectAction::Create => new(create).accepts::<Spec>().creates(),
        ObjectAction::Inspect(_) => new(inspect).returns::<Shown>(),
        ObjectAction::Update(_) => new(update).version().accepts::<Spec>().returns::<Created>(),
        ObjectAction::Remove(_) => new(remove).status(StatusCode::NO_CONTENT),
    }
}

pub(super) fn logs(summary: &'static str) -> Operation {
    Operation::new(summary)
        .flag(
            "stdout",
            "Include standard output. At least one of stdout and stderr is required.",
        )
        .flag(
            "stderr",
            "Include standard error. At least one of stdout and stderr is required.",
        )
        .flag("follow", "Keep the stream open and send new lines.")
        .text("since", "Start time, in the same format as for events.")
        .text("until", "End time.")
        .text(
            "tail",
            "Number of lines to return from the end of the logs, or all.",
        )
        .flag("timestamps", "Prefix each line with its timestamp.")
        .flag(
            "details",
            "Prefix each line with the IDs of its node, service and task.",
        )
        .text("container", "The container of each task. By default, the main one.")
        .flag(
            "all-containers",
            "All containers of each task. The stream is multiplexed, and details include io.swarmr.container.",
        )
        .flag("previous", "The container that the last restart in place replaced.")
        .streams(LOGS)
}
