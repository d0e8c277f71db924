//! Converts `pull_policy`. As in Compose, the policy is that of an image, whichever service sets it.

use std::collections::BTreeMap;

use swarmr_spec::{Nanos, image, parse};

use super::service::ConvertedService;
use crate::fields::Fields;

const DAY_SECONDS: i64 = 24 * 3600;

/// When a deployment asks the registry for an image. Of two policies for one image, the lesser applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StackPullPolicy {
    /// Never, and the image is built even without `--build`.
    Build,
    Always,
    /// If the stack has had its image for this long.
    Every(Nanos),
    /// If no node has the image.
    Missing,
    Never,
}

/// Consumes the keys of all services, and returns the policies by the [familiar](image::familiar) names
/// of their images.
pub(super) fn by_image(services: &mut [ConvertedService<'_>]) -> BTreeMap<String, StackPullPolicy> {
    let mut policies = BTreeMap::new();
    for service in services {
        if let Some(policy) = take(&mut service.fields) {
            let name = image::familiar(&service.spec.task_template.container_spec.image);
            let known = policies.entry(name).or_insert(policy);
            *known = policy.min(*known);
        }
    }
    policies
}

fn take(fields: &mut Fields<'_>) -> Option<StackPullPolicy> {
    let mut period = fields.duration("pull_refresh_after");
    let policy = fields
        .unless_empty("pull_policy")
        .parsed("pull_policy", |text| match text {
            "refresh" => Ok(period
                .take()
                .map_or(StackPullPolicy::Missing, StackPullPolicy::Every)),
            text => parse_policy(text),
        });
    if period.is_some() {
        fields.warn("pull_refresh_after: ignored without \"pull_policy: refresh\"");
    }
    policy
}

fn parse_policy(text: &str) -> Result<StackPullPolicy, String> {
    Ok(match text {
        "always" => StackPullPolicy::Always,
        "never" => StackPullPolicy::Never,
        "missing" | "if_not_present" => StackPullPolicy::Missing,
        "build" => StackPullPolicy::Build,
        "daily" => StackPullPolicy::Every(Nanos::from_secs(DAY_SECONDS)),
        "weekly" => StackPullPolicy::Every(Nanos::from_secs(7 * DAY_SECONDS)),
        _ => {
            let period = text
                .strip_prefix("every_")
                .and_then(|it| parse::compose_duration(it).ok());
            StackPullPolicy::Every(period.ok_or_else(|| {
                format!("expected always, never, missing, build, daily, weekly or a period such as every_12h, got {text:?}")
            })?)
        }
    })
}
