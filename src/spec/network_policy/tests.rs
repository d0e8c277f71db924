//! Tests of the rule syntax.
