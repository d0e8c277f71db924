//! swarmr: a decentralized container orchestrator that implements Docker's API.
//!
//! The code is in the workspace's crates, which ARCHITECTURE.md maps. This crate re-exports them under the
//! public paths that releases have had, and `tests/public_paths.rs` checks that none is lost.

pub use swarmr_compose as stack;
pub use swarmr_compose::import;
pub use swarmr_io::{clock, credential, http as post};
pub use swarmr_manager as manager;
pub use swarmr_metrics as metrics;
pub use swarmr_plan as plan;
pub use swarmr_spec as spec;
pub use swarmr_state::backup;
pub use swarmr_ui as page;

pub mod access {
    pub use swarmr_access::*;
    pub use swarmr_api_types::route::endpoint::{BodyCheck, Rule, is_namespace_aware, rule, rules};

    /// Deprecated name of [`BodyCheck`].
    #[doc(hidden)]
    pub use self::BodyCheck as Look;
}

pub mod message {
    pub use swarmr_protocol::*;

    #[doc(hidden)]
    pub mod shared_codecs {
        #[deprecated(note = "does nothing")]
        pub const fn instantiate() {}
    }
}

pub mod state {
    pub use swarmr_state::audit::{file as audit, log as trail, record};
    pub use swarmr_state::command::origin;
    pub use swarmr_state::encoding::{codec, rare, text};
    pub use swarmr_state::objects::usage;
    pub use swarmr_state::objects::{
        alert, certificate, client, cluster, condition, container, dependency,
        drain_blocker as stay, fence, files, host_network, job, level, local_network, members,
        meta as object, network, node, registry, registry_auth as login, revision, rotation,
        scaling, service, standalone, task, token, tunnel, volume, webhook,
    };
    pub use swarmr_state::objects::{claims, rejected};
    pub use swarmr_state::store::{check, disk_pressure as room, snapshot};
    pub use swarmr_state::{
        Alert, AnyNetwork, AuditLog, Change, Client, Cluster, ClusterVersion, Command, Config,
        Difference, File, FileSpec, FindError, Job, LocalNetwork, Meta, Named, Network, Node, Op,
        Origin, Record, Registry, RegistryAuth, Rejected, Reply, Secret, Service, State, Table,
        Task, Touched, Usage, Webhook, assignment, command,
    };

    #[deprecated(note = "use `AuditLog`")]
    pub type Trail = AuditLog;

    #[deprecated(note = "use `RegistryAuth`")]
    pub type Login = RegistryAuth;

    /// Deprecated name of [`ClusterVersion`].
    #[doc(hidden)]
    pub use self::ClusterVersion as Level;
}

pub mod agent {
    pub use swarmr_agent::network::{desired as wants, kernel_driver as net_driver};
    pub use swarmr_agent::network_driver::{self as network, NetworkWants};
    pub use swarmr_agent::task::devices;
    pub use swarmr_agent::{
        Agent, AgentConfig, AssignOutcome, EngineState, FakeNetworkDriver, GossipHealth,
        ImageSharing, Inventory, NetDriver, NetworkDriver, Paths, PeerFailure, SEALED, SocketError,
        StoreError, TaskSockets, Underlay, Vault, clear_memory, remove_everything,
        tasks_to_announce,
    };
    pub use swarmr_runtime as runtime;
    pub use swarmr_runtime::confinement::Confinement;
    pub use swarmr_runtime::counters::Counters;
    pub use swarmr_runtime::deadlines::Deadlines;
    pub use swarmr_runtime::fake::{self, FakeRuntime};
    pub use swarmr_runtime::images::{Archive, ImageEngine, ImageView};
    pub use swarmr_runtime::{Runtime, RuntimeError};
    pub use swarmr_runtime_docker::Docker;
    pub use swarmr_spec::engine_network::{bridge_name, engine_name};

    pub mod container {
        pub use swarmr_agent::worker::container::ContainerError;
        pub use swarmr_runtime::container::{
            ContainerNetwork, DesiredContainer, HostPort, LocalEndpoint, Networking, Swap,
        };

        #[deprecated(note = "use `DesiredContainer`")]
        pub type ContainerWant = DesiredContainer;
    }

    #[deprecated(note = "use `GossipHealth`")]
    pub type Hearsay = GossipHealth;

    /// Deprecated name of [`AssignOutcome`].
    #[doc(hidden)]
    pub use self::AssignOutcome as Taken;

    /// Deprecated name of [`PeerFailure`].
    #[doc(hidden)]
    pub use self::PeerFailure as Silence;

    /// Deprecated name of [`tasks_to_announce`].
    #[doc(hidden)]
    pub use self::tasks_to_announce as to_be_told;
}

pub mod api {
    pub use swarmr_api_types as wire;
    pub use swarmr_api_types::alert_kind::{KINDS as ALERT_KINDS, Kind as AlertKind};
    pub use swarmr_control::daemon::Control;
    pub use swarmr_control::request::caller::Invitation;
    pub use swarmr_control::status::status_report;
    pub use swarmr_docker_api::{
        EngineProxy, UsageSource, load_history_of, load_of, openapi, serve, serve_with_tasks,
    };
    pub use swarmr_http_server::{Body, UiHandler, UiRequest};
    pub use swarmr_io::engine_address::{EngineAddress, ParseEngineAddressError};
    pub use swarmr_io::fetch::fetch;
    pub use swarmr_io::task_socket::{TaskConnection, task_socket_directory};

    pub mod client {
        pub use swarmr_client::*;

        #[doc(hidden)]
        pub mod shared_decoders {
            #[deprecated(note = "does nothing")]
            pub const fn instantiate() {}
        }
    }

    pub mod control {
        pub use swarmr_api_types::status::{StatusNode, StatusProblem, StatusReport};
        pub use swarmr_control::daemon::{
            ConditionControl, Control, ImageControl, InitRequest, JoinRequest, LifecycleError,
            RestoreRequest, StandaloneControl,
        };
        pub use swarmr_io::pipe::{Duplex, Pipe};
        pub use swarmr_protocol::status::{
            Consensus, Lag, LocalNodeState, ProposeError, Unavailable,
        };

        /// Deprecated name of [`LocalNodeState`].
        #[doc(hidden)]
        pub use self::LocalNodeState as Standing;
    }

    pub mod figures {
        pub use swarmr_control::node_metrics::{GossipMetrics, NodeMetrics, TaskMetrics};
        pub use swarmr_metrics::manager::ManagerMetrics;

        #[deprecated(note = "use `NodeMetrics`")]
        pub type Figures = NodeMetrics;

        #[deprecated(note = "use `GossipMetrics`")]
        pub type GossipFigures = GossipMetrics;

        #[deprecated(note = "use `TaskMetrics`")]
        pub type TaskFigures = TaskMetrics;

        #[deprecated(note = "use `ManagerMetrics`")]
        pub type ManagerFigures = ManagerMetrics;
    }

    /// Deprecated name of [`UiHandler`].
    #[doc(hidden)]
    pub use self::UiHandler as Front;

    #[deprecated(note = "use `UiRequest`")]
    pub type Visit = UiRequest;

    /// Deprecated name of [`UsageSource`].
    #[doc(hidden)]
    pub use self::UsageSource as Measured;
}

pub mod cli {
    pub use swarmr_cli::{ClientCommand, DaemonArgs, DataplaneArgs, Parsed, parse};

    /// Runs a client command and returns its exit code.
    pub fn run(command: ClientCommand) -> std::process::ExitCode {
        swarmr_cli::run(command, swarmr_docker_api::openapi::document)
    }
}

pub mod daemon {
    pub use swarmr_daemon::host::dataplane;
    pub use swarmr_daemon::{
        DaemonOptions, LogFormat, run, run_with_min_election_timeout, saved_identity,
    };
    pub use swarmr_preview as planning;
}
/// Entry points to private decoders, only for `tests/fuzz`. Each takes arbitrary bytes and returns `None` if
/// they are invalid. Otherwise it encodes the value again, and panics if that does not round-trip.
#[doc(hidden)]
pub mod fuzzing {
    pub use swarmr_agent::fuzzing::{
        grpc_health, image_archive, image_description, kept_tasks, tunnel_keys,
    };
    pub use swarmr_cli::fuzzing::{
        dockerignore, host_setup, output_template, run_option, ssh_address, streams,
    };
    pub use swarmr_daemon::fuzzing::{node_keys, settings};
    pub use swarmr_docker_api::fuzzing::{
        body, build_progress, build_request, filters, log, request_line,
    };
    pub use swarmr_state::encoding::round_trip::{again, again_in_json};
}
