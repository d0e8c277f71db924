//! Tests of the types and syntaxes of pods.
