//! Parsers of option values that several commands share.

use std::str::FromStr;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use swarmr_api_types::webhook::WebhookFormat;
use swarmr_spec::extension::{ContainerRole, Rebalance, StepUnit, Strategy};
use swarmr_spec::policy::RestartCondition;
use swarmr_spec::schedule::Concurrency;
use swarmr_spec::service::EndpointMode;
use swarmr_spec::{Availability, FailureAction, Role, UpdateOrder};

/// A flag's value, or `none`, which clears the setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Clearable<T>(pub(crate) Option<T>);

impl<T: Clone> Clearable<T> {
    /// Returns the values of a repeated flag, without `none`.
    pub(crate) fn all(given: &[Self]) -> Vec<T> {
        given.iter().filter_map(|it| it.0.clone()).collect()
    }

    /// Changes `setting` if the flag was given.
    pub(crate) fn apply(flag: Option<&Self>, setting: &mut Option<T>) {
        if let Some(Self(value)) = flag {
            setting.clone_from(value);
        }
    }
}

impl<T: FromStr> FromStr for Clearable<T> {
    type Err = T::Err;

    fn from_str(text: &str) -> Result<Self, T::Err> {
        or_none(str::parse)(text)
    }
}

/// Extends a parser by the word `none`.
pub(crate) fn or_none<T, E>(
    parse: fn(&str) -> Result<T, E>,
) -> impl Fn(&str) -> Result<Clearable<T>, E> + Clone {
    move |text| {
        (text != "none")
            .then(|| parse(text))
            .transpose()
            .map(Clearable)
    }
}

/// Returns a parser that maps a fixed set of keywords to values.
fn keyword_parser<T: Clone + Send + Sync + 'static>(
    table: &'static [(&'static str, T)],
) -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(table.iter().map(|(word, _)| *word)).try_map(move |got| {
        table
            .iter()
            .find(|(word, _)| *word == got)
            .map(|(_, value)| value.clone())
            .ok_or("not one of the possible values")
    })
}

pub(crate) fn availability() -> impl TypedValueParser<Value = Availability> {
    keyword_parser(&[
        ("active", Availability::Active),
        ("pause", Availability::Pause),
        ("drain", Availability::Drain),
    ])
}

pub(crate) fn role() -> impl TypedValueParser<Value = Role> {
    keyword_parser(&[("worker", Role::Worker), ("manager", Role::Manager)])
}

/// Parses the desired number of managers. With 0, users promote and demote managers themselves.
pub(crate) fn manager_count() -> impl TypedValueParser<Value = u8> {
    keyword_parser(&[("0", 0_u8), ("1", 1), ("3", 3), ("5", 5), ("7", 7)])
}

pub(crate) fn container_role() -> impl TypedValueParser<Value = ContainerRole> {
    keyword_parser(&[
        ("init", ContainerRole::Init),
        ("sidecar", ContainerRole::Sidecar),
        ("peer", ContainerRole::Peer),
    ])
}

pub(crate) fn rebalance() -> impl TypedValueParser<Value = Rebalance> {
    keyword_parser(&[("auto", Rebalance::Auto), ("off", Rebalance::Off)])
}

pub(crate) fn update_order() -> impl TypedValueParser<Value = UpdateOrder> {
    keyword_parser(&[
        ("stop-first", UpdateOrder::StopFirst),
        ("start-first", UpdateOrder::StartFirst),
    ])
}

pub(crate) fn strategy() -> impl TypedValueParser<Value = Strategy> {
    keyword_parser(&[("spread", Strategy::Spread), ("binpack", Strategy::Binpack)])
}

pub(crate) fn update_failure_action() -> impl TypedValueParser<Value = FailureAction> {
    keyword_parser(&[
        ("pause", FailureAction::Pause),
        ("continue", FailureAction::Continue),
        ("rollback", FailureAction::Rollback),
    ])
}

pub(crate) fn rollback_failure_action() -> impl TypedValueParser<Value = FailureAction> {
    keyword_parser(&[
        ("pause", FailureAction::Pause),
        ("continue", FailureAction::Continue),
    ])
}

pub(crate) fn restart_condition() -> impl TypedValueParser<Value = RestartCondition> {
    keyword_parser(&[
        ("none", RestartCondition::None),
        ("on-failure", RestartCondition::OnFailure),
        ("any", RestartCondition::Any),
    ])
}

pub(crate) fn endpoint_mode() -> impl TypedValueParser<Value = EndpointMode> {
    keyword_parser(&[("vip", EndpointMode::Vip), ("dnsrr", EndpointMode::Dnsrr)])
}

pub(crate) fn concurrency() -> impl TypedValueParser<Value = Concurrency> {
    keyword_parser(&[
        ("allow", Concurrency::Allow),
        ("forbid", Concurrency::Forbid),
        ("replace", Concurrency::Replace),
    ])
}

pub(crate) fn step_unit() -> impl TypedValueParser<Value = StepUnit> {
    keyword_parser(&[("tasks", StepUnit::Tasks), ("requests", StepUnit::Requests)])
}

pub(crate) fn webhook_format() -> impl TypedValueParser<Value = WebhookFormat> {
    keyword_parser(&[
        ("json", WebhookFormat::Json),
        ("slack", WebhookFormat::Slack),
        ("discord", WebhookFormat::Discord),
        ("ntfy", WebhookFormat::Ntfy),
    ])
}
