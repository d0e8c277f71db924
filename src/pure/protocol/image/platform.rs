//! The platform of an image or an engine, in the terms of the OCI image specification.

use std::fmt;

use serde::{Deserialize, Serialize};

/// An operating system and CPU architecture. Empty fields are unknown and match anything.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct ImagePlatform {
    pub architecture: String,
    pub os: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub variant: String,
}

impl ImagePlatform {
    /// Whether an image of this platform runs natively on `engine`.
    pub fn runs_on(&self, engine: &Self) -> bool {
        let equal = |one: &str, other: &str| one.is_empty() || other.is_empty() || one == other;
        // A 32-bit ARM CPU runs the code of its predecessors: "v6" < "v7".
        let is_too_new = self.architecture == "arm"
            && !engine.variant.is_empty()
            && self.variant > engine.variant;
        equal(&self.os, &engine.os)
            && equal(&self.architecture, &engine.architecture)
            && !is_too_new
    }
}

impl fmt::Display for ImagePlatform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.os, self.architecture)?;
        match self.variant.as_str() {
            "" => Ok(()),
            variant => write!(f, "/{variant}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn platform(text: &str) -> ImagePlatform {
        let mut parts = text.split('/').map(str::to_owned);
        ImagePlatform {
            os: parts.next().unwrap_or_default(),
            architecture: parts.next().unwrap_or_default(),
            variant: parts.next().unwrap_or_default(),
        }
    }

    #[test]
    fn an_image_runs_on_its_own_architecture_and_on_newer_arm_variants() {
        for (image, engine, runs) in [
            ("linux/amd64", "linux/amd64", true),
            ("linux/arm64/v8", "linux/arm64", true),
            ("linux/arm64", "linux/amd64", false),
            ("windows/amd64", "linux/amd64", false),
            ("unknown/unknown", "linux/amd64", false),
            ("linux/arm/v6", "linux/arm/v7", true),
            ("linux/arm/v7", "linux/arm/v6", false),
            ("linux/arm/v7", "linux/arm", true),
            ("", "linux/amd64", true),
        ] {
            let got = platform(image).runs_on(&platform(engine));
            assert_eq!(got, runs, "{image} on {engine}");
        }
    }
}
