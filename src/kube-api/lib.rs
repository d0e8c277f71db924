//! The server of the Kubernetes API.
