//! Kubernetes objects and their status, computed from the state.
