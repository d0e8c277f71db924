//! The options and the connection that every command receives.

pub(crate) mod context;
pub(crate) mod credentials;
pub(crate) mod docker_context;
pub(crate) mod endpoint;
pub(crate) mod examination;
pub(crate) mod input;
pub(crate) mod known_managers;
pub(crate) mod login;
pub(crate) mod options;
pub(crate) mod scope;
pub(crate) mod user_path;
