//! Tests of namespace names, quotas and defaults.
