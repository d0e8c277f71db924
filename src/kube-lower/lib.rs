//! Translation of Kubernetes objects to native specs.
