//! Tests of label selectors and selector ports.
