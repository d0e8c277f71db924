//! Kubernetes' schemas, encodings, defaults, validation and patches.
