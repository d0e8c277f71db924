//! Translates log filters that use the module paths of earlier releases, so that they keep working.
//!
//! A log target is a Rust module path, so it changes when the module moves to another crate or is
//! renamed.

/// Pairs of a log target from an earlier release and the current target of the same code. An entry
/// also covers its submodules, unless they have their own entries.
const MOVED: &[(&str, &str)] = &[
    ("net::balance::sleep", "net::balance::activator"),
    ("net::datapath::carrier", "net::datapath::tunnel_backend"),
    (
        "net::datapath::leftovers",
        "net::datapath::conntrack_cleanup",
    ),
    ("net::dataplane::talk", "net::dataplane::client"),
    ("net::quic::door", "net::quic::endpoint"),
    ("net::tls::reception", "net::tls::acceptor"),
    ("net::tunnel::bundle", "net::tunnel::send_batch"),
    ("raft::rescue", "raft::recovery"),
    ("raft::timekeeper", "raft::election_timer"),
    ("swarmr::agent", "swarmr_agent"),
    (
        "swarmr::agent::carriers",
        "swarmr_agent::network::engine_networks",
    ),
    ("swarmr::agent::core", "swarmr_agent::worker::supervisor"),
    ("swarmr::agent::docker", "swarmr_runtime_docker"),
    ("swarmr::agent::engine", "swarmr_agent::node::engine"),
    ("swarmr::agent::fake", "swarmr_runtime::fake"),
    ("swarmr::agent::fence", "swarmr_agent::task::fence"),
    ("swarmr::agent::keeper", "swarmr_agent::network::reconciler"),
    ("swarmr::agent::measure::ask", "swarmr_agent::usage::scrape"),
    ("swarmr::agent::memory", "swarmr_agent::worker::memory"),
    (
        "swarmr::agent::net_driver",
        "swarmr_agent::network::kernel_driver",
    ),
    (
        "swarmr::agent::tunnel_keys",
        "swarmr_agent::store::tunnel_keys",
    ),
    ("swarmr::api", "swarmr_docker_api"),
    ("swarmr::api::alerts", "swarmr_control::status::alerts"),
    ("swarmr::api::backup", "swarmr_docker_api::handlers::backup"),
    (
        "swarmr::api::connections",
        "swarmr_http_server::connections",
    ),
    ("swarmr::api::connect", "swarmr_docker_api::engine::connect"),
    (
        "swarmr::api::containers::list",
        "swarmr_docker_api::handlers::containers::list",
    ),
    (
        "swarmr::api::engine::translate",
        "swarmr_engine_client::translate",
    ),
    ("swarmr::api::engine::build", "swarmr_builder"),
    (
        "swarmr::api::events::engines",
        "swarmr_docker_api::handlers::events::engines",
    ),
    (
        "swarmr::api::front::listen",
        "swarmr_docker_api::server::ui::listen",
    ),
    (
        "swarmr::api::metrics::listen",
        "swarmr_docker_api::handlers::metrics::listen",
    ),
    ("swarmr::api::proxy", "swarmr_docker_api::engine::proxy"),
    ("swarmr::api::query", "swarmr_http_server::query"),
    ("swarmr::api::refusals", "swarmr_control::request::denials"),
    ("swarmr::api::remote", "swarmr_http_server::tls"),
    ("swarmr::api::remote", "swarmr_docker_api::server::tls"),
    (
        "swarmr::api::services",
        "swarmr_docker_api::handlers::services",
    ),
    ("swarmr::api::traces", "swarmr_control::request::traces"),
    ("swarmr::api::webhooks", "swarmr_control::webhooks"),
    (
        "swarmr::api::webhooks::courier",
        "swarmr_control::webhooks::worker",
    ),
    ("swarmr::daemon", "swarmr_daemon"),
    (
        "swarmr::daemon::admission",
        "swarmr_daemon::node::admission",
    ),
    (
        "swarmr::daemon::certificate",
        "swarmr_daemon::node::certificate",
    ),
    (
        "swarmr::daemon::condition",
        "swarmr_daemon::node::condition",
    ),
    ("swarmr::daemon::disk", "swarmr_daemon::storage::disk"),
    ("swarmr::daemon::engine", "swarmr_daemon::host::engine"),
    (
        "swarmr::daemon::introduction",
        "swarmr_daemon::node::identity_check",
    ),
    ("swarmr::daemon::keyring", "swarmr_daemon::storage::keyring"),
    ("swarmr::daemon::logging", "swarmr_daemon::process::logging"),
    (
        "swarmr::daemon::node::door",
        "swarmr_daemon::node::endpoint",
    ),
    ("swarmr::daemon::paths", "swarmr_daemon::peers::paths"),
    ("swarmr::daemon::role", "swarmr_daemon::node::role"),
    (
        "swarmr::daemon::shutdown",
        "swarmr_daemon::lifecycle::shutdown",
    ),
    ("swarmr::daemon::socket", "swarmr_daemon::process::socket"),
    (
        "swarmr::daemon::superseded",
        "swarmr_daemon::node::superseded",
    ),
    ("swarmr::daemon::trail", "swarmr_daemon::storage::audit_log"),
    (
        "swarmr::daemon::twin",
        "swarmr_daemon::lifecycle::clone_detection",
    ),
    ("swarmr::manager", "swarmr_manager"),
    (
        "swarmr::manager::leader::former",
        "swarmr_manager::leader::previous_managers",
    ),
    (
        "swarmr::manager::leader::hearing",
        "swarmr_manager::leader::events",
    ),
    (
        "swarmr::manager::leader::room",
        "swarmr_manager::leader::disk_pressure",
    ),
    ("swarmr::manager::machine", "swarmr_manager::state_machine"),
    ("swarmr::manager::twin", "swarmr_manager::clone_detection"),
    ("swarmr::page", "swarmr_ui"),
    ("swarmr_docker_api::engine::build", "swarmr_builder"),
    ("swarmr_docker_api::engine::hop", "swarmr_http_server::hop"),
    (
        "swarmr_docker_api::engine::translate",
        "swarmr_engine_client::translate",
    ),
    ("swarmr_docker_api::http", "swarmr_http_server"),
    (
        "swarmr_docker_api::server::tls::listener",
        "swarmr_http_server::tls",
    ),
];

/// Extends a filter with the current targets for each directive that names a target of an earlier
/// release.
pub(super) fn translate(filter: &str) -> String {
    let mut directives: Vec<_> = filter
        .split(',')
        .map(|it| {
            it.trim()
                .split_at(it.trim().find(['=', '[']).unwrap_or(it.trim().len()))
        })
        .collect();
    // If two directives translate to the same target, the later one wins, so sort the more specific
    // one last.
    directives.sort_by_key(|(target, _)| target.len());
    let added = directives.iter().flat_map(|&(target, rest)| {
        current_targets(target).map(move |current| format!("{current}{rest}"))
    });
    added
        .chain([filter.to_owned()])
        .collect::<Vec<_>>()
        .join(",")
}

/// Returns the current targets of all code that `target` matched in an earlier release. A directive
/// matches by prefix.
fn current_targets(target: &str) -> impl Iterator<Item = String> {
    // A bare log level, and `swarmr`, which starts every target, match without translation.
    let moved = if target.contains(['_', ':']) {
        MOVED
    } else {
        &[]
    };
    let below = moved
        .iter()
        .filter(move |(old, _)| old.starts_with(target))
        .map(|(_, new)| (*new).to_owned());
    let above = moved
        .iter()
        .filter_map(|(old, new)| Some((old.len(), new, target.strip_prefix(old)?)))
        .filter(|(_, _, rest)| rest.is_empty() || rest.starts_with("::"))
        .max()
        .map(|(_, new, rest)| format!("{new}{rest}"));
    below.chain(above)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tracing::{Level, enabled, subscriber::with_default};
    use tracing_subscriber::EnvFilter;
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    fn with_filter(filter: &str, check: impl FnOnce()) {
        let filter = EnvFilter::try_new(translate(filter)).unwrap();
        with_default(tracing_subscriber::registry().with(filter), check);
    }

    #[test]
    fn a_released_target_matches_its_code_in_every_crate() {
        with_filter(
            "swarmr::api::server=off,warn,swarmr::api=debug,swarmr::audit=info",
            || {
                assert!(enabled!(target: "swarmr_docker_api::engine", Level::DEBUG));
                assert!(enabled!(target: "swarmr_control::webhooks", Level::DEBUG));
                assert!(enabled!(target: "swarmr::audit", Level::INFO));
                assert!(!enabled!(target: "swarmr_docker_api::server", Level::ERROR));
                assert!(!enabled!(target: "swarmr_agent::session", Level::INFO));
                assert!(enabled!(target: "swarmr_agent::session", Level::WARN));
            },
        );
    }

    #[test]
    fn filters_for_the_api_match_the_builder_and_the_engine_client() {
        for target in [
            "swarmr::api",
            "swarmr_docker_api",
            "swarmr_docker_api::engine",
        ] {
            with_filter(&format!("{target}=debug"), || {
                assert!(enabled!(target: "swarmr_builder::session", Level::DEBUG));
                assert!(enabled!(target: "swarmr_engine_client::translate", Level::DEBUG));
            });
        }
        with_filter("swarmr_docker_api::engine::build::session=debug", || {
            assert!(enabled!(target: "swarmr_builder::session", Level::DEBUG));
            assert!(!enabled!(target: "swarmr_builder::grpc", Level::ERROR));
        });
    }

    #[test]
    fn a_released_module_matches_only_itself() {
        with_filter(
            "swarmr::agent::keeper=debug,swarmr::manager::join=info",
            || {
                assert!(enabled!(target: "swarmr_agent::network::reconciler", Level::DEBUG));
                assert!(enabled!(target: "swarmr_manager::join", Level::INFO));
                assert!(!enabled!(target: "swarmr_agent::network::drift", Level::ERROR));
            },
        );
    }

    #[test]
    fn other_filters_are_unchanged() {
        for filter in [
            "info",
            "swarmr=debug,openraft::core=warn",
            "swarmr_agent::session=trace",
        ] {
            assert_eq!(translate(filter), filter);
        }
    }

    #[test]
    fn every_current_target_is_a_module() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        for (_, target) in MOVED {
            let (name, modules) = target.split_once("::").unwrap_or((target, "lib"));
            let directory = match name.strip_prefix("swarmr_") {
                Some(name) => root.join("src").join(name.replace('_', "-")),
                None => root.join(name).join("src"),
            };
            let module = directory.join(modules.replace("::", "/"));
            assert!(
                module.is_dir() || module.with_extension("rs").is_file(),
                "{target}"
            );
        }
    }
}
