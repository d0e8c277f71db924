//! The endpoints that clients call, each with its method, path and type of response.
//!
//! `client.call(api::services::inspect(name))` returns a `Service`. The type is `()` if the
//! response is empty, unused or a stream.

use hyper::Method;
use serde_json::Value;
use swarmr_api_types::audit::{AuditCheck, AuditRecord, Operation};
use swarmr_api_types::backup::{Contents, Restored};
use swarmr_api_types::client::{Client, ClientCreated};
use swarmr_api_types::coverage::Coverage;
use swarmr_api_types::destination::{Destination, StoredBackup};
use swarmr_api_types::doctor::NodeReport;
use swarmr_api_types::drill::Drill;
use swarmr_api_types::http_route::{CertificateRenewal, RouteCa, RouteInfo};
use swarmr_api_types::image::{ImageHandover, ImageList, ImageRemoved, ImagesPruned};
use swarmr_api_types::import::ProjectOnNode;
use swarmr_api_types::load::LoadReport;
use swarmr_api_types::namespace::Namespace;
use swarmr_api_types::network::Pruned;
use swarmr_api_types::oidc::OidcInfo;
use swarmr_api_types::operation::Operation as VolumeOperation;
use swarmr_api_types::page::PageLinks;
use swarmr_api_types::planning::{DrainPlan, DryRun, Explanation};
use swarmr_api_types::protection::{FailoverPlan, Requested};
use swarmr_api_types::registry::Registry;
use swarmr_api_types::release::{ReleaseCreated, StackRelease};
use swarmr_api_types::release_plan::{ReleasePlan, StackStatus};
use swarmr_api_types::revision::Revision;
use swarmr_api_types::route_stats::RouteStats;
use swarmr_api_types::stack_restore::Snapshot;
use swarmr_api_types::status::StatusReport;
use swarmr_api_types::token::Token;
use swarmr_api_types::upgrade::UpgradeReport;
use swarmr_api_types::user::UserInfo;
use swarmr_api_types::volume::{DeletedVolume, Volume, VolumeList};
use swarmr_api_types::webhook::{Webhook, WebhookTested};
use swarmr_api_types::{
    Config, Created, EngineVersion, Network, NetworkCreated, Node, Renewed, RunStarted, Secret,
    Service, ServiceUpdated, Swarm, Task, UnlockKey,
};
use swarmr_spec::import::ComposeProject;

use crate::Request;

/// Declares a module for each group, and in it a function for each endpoint.
macro_rules! endpoints {
    ($($(#[$doc:meta])* $group:ident {
        $($name:ident($($argument:ident),*): $method:ident $path:literal => $response:ty;)*
    })*) => {
        $($(#[$doc])* pub mod $group {
            use super::*;

            $(#[doc = concat!("`", stringify!($method), " ", $path, "`")]
            pub fn $name($($argument: &str),*) -> Request<$response> {
                Request::new(Method::$method, $path, &[$($argument),*])
            })*
        })*

        /// The method, path and argument names of each endpoint.
        #[cfg(test)]
        const ALL: &[(&str, &str, &[&str])] =
            &[$($((stringify!($method), $path, &[$(stringify!($argument)),*]),)*)*];
    };
}

endpoints! {
    system {
        ping(): GET "/_ping" => ();
        ping_headers(): HEAD "/_ping" => ();
        info(): GET "/info" => Value;
        version(): GET "/version" => EngineVersion;
        events(): GET "/events" => ();
        status(): GET "/swarmr/v1/status" => StatusReport;
        load(): GET "/swarmr/v1/load" => LoadReport;
        log_history(): GET "/swarmr/v1/logs" => ();
        openapi(): GET "/swarmr/v1/openapi.json" => Value;
        open_ui(): POST "/swarmr/v1/page" => PageLinks;
        operation(id): GET "/swarmr/v1/operations/{id}" => Operation;
    }
    audit {
        list(): GET "/swarmr/v1/audit" => Vec<AuditRecord>;
        check(): GET "/swarmr/v1/audit/check" => AuditCheck;
    }
    swarm {
        inspect(): GET "/swarm" => Swarm;
        init(): POST "/swarm/init" => String;
        join(): POST "/swarm/join" => ();
        leave(): POST "/swarm/leave" => ();
        update(): POST "/swarm/update" => ();
        unlock(): POST "/swarm/unlock" => ();
        unlock_key(): GET "/swarm/unlockkey" => UnlockKey;
    }
    nodes {
        list(): GET "/nodes" => Vec<Node>;
        inspect(name): GET "/nodes/{name}" => Node;
        update(name): POST "/nodes/{name}/update" => ();
        remove(name): DELETE "/nodes/{name}" => ();
        plan_drain(name): POST "/swarmr/v1/nodes/{name}/plan" => DrainPlan;
        lead(name): POST "/swarmr/v1/nodes/{name}/lead" => ();
        hand_over_images(name): POST "/swarmr/v1/nodes/{name}/hand-over-images" => ImageHandover;
        upgrade(name): POST "/swarmr/v1/nodes/{name}/upgrade" => UpgradeReport;
        upload_artifact(digest): POST "/swarmr/v1/upgrade/artifacts/{digest}" => Created;
    }
    services {
        list(): GET "/services" => Vec<Service>;
        inspect(name): GET "/services/{name}" => Service;
        create(): POST "/services/create" => Created;
        update(name): POST "/services/{name}/update" => ServiceUpdated;
        remove(name): DELETE "/services/{name}" => ();
        logs(name): GET "/services/{name}/logs" => ();
        rebalance(name): POST "/services/{name}/rebalance" => ();
        run(name): POST "/services/{name}/run" => RunStarted;
        one_off(name): POST "/swarmr/v1/services/{name}/one-off" => ();
        revisions(name): GET "/swarmr/v1/services/{name}/revisions" => Vec<Revision>;
        revision(name, number): GET "/swarmr/v1/services/{name}/revisions/{number}" => Revision;
        explain(name): GET "/swarmr/v1/services/{name}/explain" => Explanation;
        plan_create(): POST "/swarmr/v1/services/plan" => DryRun;
        plan_update(name): POST "/swarmr/v1/services/{name}/plan" => DryRun;
        start(name): POST "/swarmr/v1/services/{name}/start" => ();
        restart(name): POST "/swarmr/v1/services/{name}/restart" => ();
        resume(name): POST "/swarmr/v1/services/{name}/resume" => ();
        action(name, service_action): POST "/swarmr/v1/services/{name}/{service_action}" => ();
    }
    tasks {
        list(): GET "/tasks" => Vec<Task>;
        inspect(id): GET "/tasks/{id}" => Task;
        logs(id): GET "/tasks/{id}/logs" => ();
    }
    stacks {
        status(name): GET "/swarmr/v1/stacks/{name}" => StackStatus;
        plan(name): POST "/swarmr/v1/stacks/{name}/plan" => ReleasePlan;
        apply(name): POST "/swarmr/v1/stacks/{name}/apply" => ReleaseCreated;
        restore(name): POST "/swarmr/v1/stacks/{name}/restore" => Requested;
        snapshots(name): GET "/swarmr/v1/stacks/{name}/snapshots" => Vec<Snapshot>;
        take_snapshot(name): POST "/swarmr/v1/stacks/{name}/snapshots" => Snapshot;
        compose_project(name): GET "/swarmr/v1/stacks/{name}/import" => Vec<ProjectOnNode>;
        import(name): POST "/swarmr/v1/stacks/{name}/import" => ComposeProject;
        drill(name): GET "/swarmr/v1/stacks/{name}/drill" => Drill;
        request_drill(name): POST "/swarmr/v1/stacks/{name}/drill" => Requested;
        begin_maintenance(name): POST "/swarmr/v1/stacks/{name}/maintenance" => ();
        end_maintenance(name): DELETE "/swarmr/v1/stacks/{name}/maintenance" => ();
    }
    releases {
        list(stack): GET "/swarmr/v1/stacks/{stack}/releases" => Vec<StackRelease>;
        inspect(stack, number): GET "/swarmr/v1/stacks/{stack}/releases/{number}" => StackRelease;
    }
    networks {
        list(): GET "/networks" => Vec<Network>;
        inspect(name): GET "/networks/{name}" => Network;
        create(): POST "/networks/create" => NetworkCreated;
        remove(name): DELETE "/networks/{name}" => ();
        prune(): POST "/networks/prune" => Pruned;
        doctor(): POST "/swarmr/v1/network/doctor" => Vec<NodeReport>;
    }
    routes {
        list(): GET "/swarmr/v1/routes" => Vec<RouteInfo>;
        stats(): GET "/swarmr/v1/routes/stats" => RouteStats;
        ca(): GET "/swarmr/v1/routes/ca" => RouteCa;
        renew(host): POST "/swarmr/v1/routes/{host}/renew" => CertificateRenewal;
    }
    configs {
        list(): GET "/configs" => Vec<Config>;
        create(): POST "/configs/create" => Created;
        remove(name): DELETE "/configs/{name}" => ();
    }
    secrets {
        list(): GET "/secrets" => Vec<Secret>;
        update(name): POST "/secrets/{name}/update" => ();
        renew(name): POST "/swarmr/v1/secrets/{name}/renew" => Renewed;
    }
    volumes {
        list(): GET "/swarmr/v1/volumes" => VolumeList;
        list_deleted(): GET "/swarmr/v1/deleted-volumes" => Vec<DeletedVolume>;
        inspect(name): GET "/swarmr/v1/volumes/{name}" => Volume;
        update(name): POST "/swarmr/v1/volumes/{name}/update" => ();
        remove(name): DELETE "/swarmr/v1/volumes/{name}" => ();
        bind(name): POST "/swarmr/v1/volumes/{name}/bind" => ();
        archive(name): POST "/swarmr/v1/volumes/{name}/backup" => ();
        sync(name): POST "/swarmr/v1/volumes/{name}/sync" => Requested;
        plan_failover(name): GET "/swarmr/v1/volumes/{name}/failover" => FailoverPlan;
        fail_over(name): POST "/swarmr/v1/volumes/{name}/failover" => FailoverPlan;
        backups(name): GET "/swarmr/v1/volumes/{name}/backups" => Vec<StoredBackup>;
        request_backup(name): POST "/swarmr/v1/volumes/{name}/backups" => Requested;
        restore_backup(name): POST "/swarmr/v1/volumes/{name}/restore-backup" => ();
        action(name, volume_action): POST "/swarmr/v1/volumes/{name}/{volume_action}" => ();
    }
    operations {
        list(): GET "/swarmr/v1/volume-operations" => Vec<VolumeOperation>;
        create(): POST "/swarmr/v1/volume-operations" => Option<VolumeOperation>;
        inspect(id): GET "/swarmr/v1/volume-operations/{id}" => VolumeOperation;
        cancel(id): POST "/swarmr/v1/volume-operations/{id}/cancel" => ();
    }
    backups {
        download(): POST "/swarmr/v1/backup" => ();
        check(): POST "/swarmr/v1/backup/check" => Contents;
        restore(): POST "/swarmr/v1/restore" => Restored;
        restore_from_location(): POST "/swarmr/v1/restore-backup" => Restored;
        coverage(): GET "/swarmr/v1/coverage" => Vec<Coverage>;
    }
    destinations {
        list(): GET "/swarmr/v1/backup-destinations" => Vec<Destination>;
        create(): POST "/swarmr/v1/backup-destinations" => ();
        update(name): POST "/swarmr/v1/backup-destinations/{name}/update" => ();
        remove(name): DELETE "/swarmr/v1/backup-destinations/{name}" => ();
        backups(name): GET "/swarmr/v1/backup-destinations/{name}/backups" => Vec<StoredBackup>;
        request_backup(name): POST "/swarmr/v1/backup-destinations/{name}/backups" => Requested;
    }
    images {
        list(): GET "/swarmr/v1/images" => ImageList;
        remove(name): DELETE "/swarmr/v1/images/{name}" => ImageRemoved;
        prune(): POST "/swarmr/v1/images/prune" => ImagesPruned;
        load(): POST "/images/load" => ();
        resolve(name): GET "/distribution/{name}/json" => Value;
    }
    containers {
        list(): GET "/containers/json" => Vec<Value>;
        inspect(id): GET "/containers/{id}/json" => Value;
        remove(id): DELETE "/containers/{id}" => ();
        attach(id): POST "/containers/{id}/attach" => ();
        resize(id): POST "/containers/{id}/resize" => ();
        stat(id): HEAD "/containers/{id}/archive" => ();
        download(id): GET "/containers/{id}/archive" => ();
        upload(id): PUT "/containers/{id}/archive" => ();
        connect(id): POST "/swarmr/v1/containers/{id}/connect" => ();
    }
    exec {
        create(container): POST "/containers/{container}/exec" => Value;
        inspect(id): GET "/exec/{id}/json" => Value;
        start(id): POST "/exec/{id}/start" => ();
        resize(id): POST "/exec/{id}/resize" => ();
    }
    clients {
        list(): GET "/swarmr/v1/clients" => Vec<Client>;
        create(): POST "/swarmr/v1/clients" => ClientCreated;
        remove(name): DELETE "/swarmr/v1/clients/{name}" => ();
    }
    users {
        list(): GET "/swarmr/v1/users" => Vec<UserInfo>;
        create(): POST "/swarmr/v1/users/create" => ();
        update(name): POST "/swarmr/v1/users/{name}/update" => ();
        remove(name): DELETE "/swarmr/v1/users/{name}" => ();
    }
    oidc {
        inspect(): GET "/swarmr/v1/oidc" => OidcInfo;
        set(): POST "/swarmr/v1/oidc" => ();
        remove(): DELETE "/swarmr/v1/oidc" => ();
    }
    tokens {
        list(): GET "/swarmr/v1/tokens" => Vec<Token>;
        create(): POST "/swarmr/v1/tokens" => Token;
        remove(name): DELETE "/swarmr/v1/tokens/{name}" => ();
    }
    registries {
        list(): GET "/swarmr/v1/registries" => Vec<Registry>;
        login(): POST "/swarmr/v1/registries" => ();
        remove(name): DELETE "/swarmr/v1/registries/{name}" => ();
    }
    webhooks {
        list(): GET "/swarmr/v1/webhooks" => Vec<Webhook>;
        create(): POST "/swarmr/v1/webhooks" => ();
        remove(name): DELETE "/swarmr/v1/webhooks/{name}" => ();
        test(name): POST "/swarmr/v1/webhooks/{name}/test" => WebhookTested;
    }
    namespaces {
        list(): GET "/swarmr/v1/namespaces" => Vec<Namespace>;
        create(): POST "/swarmr/v1/namespaces/create" => Created;
    }
    /// Namespaces, selector services and network policies. `kind` is an `ObjectKind::path`.
    objects {
        list(kind): GET "/swarmr/v1/{kind}" => Vec<Value>;
        inspect(kind, name): GET "/swarmr/v1/{kind}/{name}" => Value;
        create(kind): POST "/swarmr/v1/{kind}/create" => Created;
        update(kind, name): POST "/swarmr/v1/{kind}/{name}/update" => Created;
        remove(kind, name): DELETE "/swarmr/v1/{kind}/{name}" => ();
    }
    /// For code that handles several of Docker's collections, such as `secrets` and `configs`.
    collections {
        list(collection): GET "/{collection}" => Vec<Value>;
        inspect(collection, name): GET "/{collection}/{name}" => Value;
        create(collection): POST "/{collection}/create" => Created;
        update(collection, name): POST "/{collection}/{name}/update" => ();
        renew(collection, name): POST "/swarmr/v1/{collection}/{name}/renew" => Renewed;
        remove(collection, name): DELETE "/{collection}/{name}" => ();
    }
}

#[cfg(test)]
mod tests {
    use swarmr_api_types::route::endpoint::rules;
    use swarmr_api_types::route::object::ObjectKind;
    use swarmr_api_types::route::service_action::Verb;

    use super::ALL;

    /// Returns what the route table has in the place of an argument.
    fn table_segments(argument: &str) -> Vec<&'static str> {
        match argument {
            "kind" => ObjectKind::ALL.map(ObjectKind::path).to_vec(),
            "collection" => vec!["configs", "secrets"],
            "service_action" => Verb::ALL.map(|(word, _)| word).to_vec(),
            "volume_action" => vec![
                "bind",
                "release",
                "move",
                "cancel-move",
                "backup",
                "restore",
                "undelete",
                "purge",
            ],
            _ => vec!["{}"],
        }
    }

    #[test]
    fn every_endpoint_is_in_the_route_table() {
        let table: Vec<String> = rules()
            .map(|(method, path, ..)| format!("{method} {path}").replace("{..}", "{}"))
            .collect();
        for &(method, path, arguments) in ALL {
            let mut requests = vec![format!("{method} {path}")];
            for argument in arguments {
                let parameter = format!("{{{argument}}}");
                for request in std::mem::take(&mut requests) {
                    for segment in table_segments(argument) {
                        requests.push(request.replace(&parameter, segment));
                    }
                }
            }
            for request in requests {
                assert!(table.contains(&request), "no route for {request}");
            }
        }
    }

    #[test]
    fn arguments_are_in_the_order_of_the_path() {
        for &(_, path, arguments) in ALL {
            let parameters: Vec<&str> = path.split(['{', '}']).skip(1).step_by(2).collect();
            assert_eq!(parameters, arguments, "{path}");
        }
    }
}
