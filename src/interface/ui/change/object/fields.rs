//! The fields of the forms for namespaces, selector services and network policies, and their
//! conversion between a spec and text.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

use anyhow::anyhow;
use serde::Serialize;
use swarmr_api_types::route::object::ObjectKind;
use swarmr_control::references::resolve_selector_network;
use swarmr_http_server::ApiError;
use swarmr_spec::namespace::{NamespaceSpec, Quota};
use swarmr_spec::network_policy::{NetworkPolicySpec, PolicyRule};
use swarmr_spec::parse::{bytes, cpus, exact_cpus, exact_size};
use swarmr_spec::selector::{LabelSelector, SelectorPort, SelectorServiceSpec};
use swarmr_spec::service::Resources;
use swarmr_spec::validate::{
    Problem, validate_namespace, validate_network_policy, validate_selector_service,
};
use swarmr_state::{Op, State, Task};

/// The text of a policy's direction that allows nothing.
const DENY: &str = "none";
/// Maximum number of services that a preview names.
const MAX_PREVIEWED: usize = 20;

pub(super) trait Editable: Clone + Default + Serialize + Send + Sync + 'static {
    const KIND: ObjectKind;
    const FIELDS: &'static [Field<Self>];
    const HAS_PREVIEW: bool;

    fn name(&self) -> &str;

    /// Returns an object's spec and version.
    fn find(state: &State, name: &str) -> Option<(Self, u64)>;

    /// Returns the operation that the API would propose for the spec.
    fn operation(&self, state: &State, version: Option<u64>) -> Result<Op, ApiError>;

    /// Describes what the spec would select.
    fn preview(&self, state: &State) -> Option<String>;
}

pub(super) struct Field<S> {
    pub(super) name: &'static str,
    pub(super) label: &'static str,
    pub(super) hint: &'static str,
    pub(super) input: Input,
    /// Whether it is set only when the object is created.
    pub(super) is_fixed: bool,
    pub(super) read: fn(&S) -> String,
    pub(super) write: fn(&mut S, &str) -> anyhow::Result<()>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Input {
    Line,
    /// One item per line.
    Lines,
    /// Set if its text is not empty.
    Flag,
}

/// One of a namespace's default resources.
#[derive(Debug, Clone, Copy)]
enum Amount {
    Cpus,
    Memory,
}

impl Amount {
    fn read(self, resources: Option<&Resources>) -> String {
        let resources = resources.cloned().unwrap_or_default();
        match self {
            Self::Cpus if resources.nano_cpus > 0 => exact_cpus(resources.nano_cpus.unsigned_abs()),
            Self::Memory if resources.memory_bytes > 0 => {
                exact_size(resources.memory_bytes.unsigned_abs())
            }
            _ => String::new(),
        }
    }

    fn write(self, resources: &mut Option<Resources>, text: &str) -> anyhow::Result<()> {
        let amounts = resources.get_or_insert_default();
        match (self, text) {
            (Self::Cpus, "") => amounts.nano_cpus = 0,
            (Self::Cpus, text) => amounts.nano_cpus = cpus(text)?,
            (Self::Memory, "") => amounts.memory_bytes = 0,
            (Self::Memory, text) => amounts.memory_bytes = bytes(text)?,
        }
        resources.take_if(|it| *it == Resources::default());
        Ok(())
    }
}

impl Editable for NamespaceSpec {
    const KIND: ObjectKind = ObjectKind::Namespace;
    const HAS_PREVIEW: bool = false;
    const FIELDS: &'static [Field<Self>] = &[
        Field {
            name: "name",
            label: "Name",
            hint: "Objects whose names start with NAME_ belong to it",
            input: Input::Line,
            is_fixed: true,
            read: |it| it.name.clone(),
            write: |it, text| parse(text).map(|name| it.name = name),
        },
        Field {
            name: "quota",
            label: "Quota",
            hint: "One RESOURCE=AMOUNT per line, such as cpu=2, memory=4GiB or tasks=10",
            input: Input::Lines,
            is_fixed: false,
            read: |it| it.quota.to_string().replace(',', "\n"),
            write: |it, text| set_quota(&mut it.quota, text),
        },
        Field {
            name: "default-reserve-cpu",
            label: "Default CPU reservation",
            hint: "For containers that state none, such as 0.1; a quota on cpu refuses those that have neither",
            input: Input::Line,
            is_fixed: false,
            read: |it| Amount::Cpus.read(it.default_reservations.as_ref()),
            write: |it, text| Amount::Cpus.write(&mut it.default_reservations, text),
        },
        Field {
            name: "default-reserve-memory",
            label: "Default memory reservation",
            hint: "For containers that state none, such as 64m; a quota on memory refuses those that have neither",
            input: Input::Line,
            is_fixed: false,
            read: |it| Amount::Memory.read(it.default_reservations.as_ref()),
            write: |it, text| Amount::Memory.write(&mut it.default_reservations, text),
        },
        Field {
            name: "default-limit-cpu",
            label: "Default CPU limit",
            hint: "For containers that state none, such as 1",
            input: Input::Line,
            is_fixed: false,
            read: |it| Amount::Cpus.read(it.default_limits.as_ref()),
            write: |it, text| Amount::Cpus.write(&mut it.default_limits, text),
        },
        Field {
            name: "default-limit-memory",
            label: "Default memory limit",
            hint: "For containers that state none, such as 512m",
            input: Input::Line,
            is_fixed: false,
            read: |it| Amount::Memory.read(it.default_limits.as_ref()),
            write: |it, text| Amount::Memory.write(&mut it.default_limits, text),
        },
        Field {
            name: "weight",
            label: "Weight",
            hint: "Its part of a full cluster, relative to other namespaces; 1 by default",
            input: Input::Line,
            is_fixed: false,
            read: |it| lines(it.weight.as_slice()),
            write: |it, text| optional_number(text).map(|weight| it.weight = weight),
        },
        Field {
            name: "max-priority",
            label: "Highest priority",
            hint: "The highest priority that its clients may give a service; 0 by default",
            input: Input::Line,
            is_fixed: false,
            read: |it| lines(it.max_priority.as_slice()),
            write: |it, text| optional_number(text).map(|most| it.max_priority = most),
        },
        Field {
            name: "shared-networks",
            label: "Shared networks",
            hint: "Networks of other namespaces that its services may attach to, one per line",
            input: Input::Lines,
            is_fixed: false,
            read: |it| lines(&it.shared_networks),
            write: |it, text| set_list(&mut it.shared_networks, text),
        },
    ];

    fn name(&self) -> &str {
        &self.name
    }

    fn find(state: &State, name: &str) -> Option<(Self, u64)> {
        state
            .namespace(name)
            .map(|it| (it.spec.clone(), it.meta.version))
    }

    fn operation(&self, _: &State, version: Option<u64>) -> Result<Op, ApiError> {
        check::<Self>(validate_namespace(self))?;
        let spec = Box::new(self.clone());
        Ok(Op::WriteNamespace { version, spec })
    }

    fn preview(&self, _: &State) -> Option<String> {
        None
    }
}

impl Editable for SelectorServiceSpec {
    const KIND: ObjectKind = ObjectKind::SelectorService;
    const HAS_PREVIEW: bool = true;
    const FIELDS: &'static [Field<Self>] = &[
        Field {
            name: "name",
            label: "Name",
            hint: "Its DNS name on the network",
            input: Input::Line,
            is_fixed: true,
            read: |it| it.name.clone(),
            write: |it, text| parse(text).map(|name| it.name = name),
        },
        Field {
            name: "selector",
            label: "Selector",
            hint: "The labels of its tasks, such as app=shop,color=green",
            input: Input::Line,
            is_fixed: false,
            read: |it| it.selector.to_string(),
            write: |it, text| parse(text).map(|selector| it.selector = selector),
        },
        Field {
            name: "network",
            label: "Network",
            hint: "The name of an overlay network that the tasks are attached to",
            input: Input::Line,
            is_fixed: true,
            read: |it| it.network.clone(),
            write: |it, text| parse(text).map(|network| it.network = network),
        },
        Field {
            name: "ports",
            label: "Ports",
            hint: "One PORT[:TARGET][/PROTOCOL][,published=PORT] per line, such as 80:8080; empty for all ports",
            input: Input::Lines,
            is_fixed: false,
            read: |it| lines(&it.ports),
            write: |it, text| set_list(&mut it.ports, text),
        },
        Field {
            name: "headless",
            label: "Headless",
            hint: "Its name resolves to the addresses of its members, not to one of its own",
            input: Input::Flag,
            is_fixed: true,
            read: |it| if it.headless { "1" } else { "" }.to_owned(),
            write: |it, text| {
                it.headless = !text.is_empty();
                Ok(())
            },
        },
    ];

    fn name(&self) -> &str {
        &self.name
    }

    fn find(state: &State, name: &str) -> Option<(Self, u64)> {
        let found = state.selector_service(name);
        found.map(|it| (it.spec.clone(), it.meta.version))
    }

    fn operation(&self, state: &State, version: Option<u64>) -> Result<Op, ApiError> {
        check::<Self>(validate_selector_service(self))?;
        let mut spec = Box::new(self.clone());
        resolve_selector_network(&mut spec, state)?;
        Ok(Op::WriteSelectorService { version, spec })
    }

    fn preview(&self, state: &State) -> Option<String> {
        let network = state.find_network(&self.network).ok().map(|it| it.id);
        let is_member = |task: &Task| {
            let mut networks = task.attachments.iter();
            let service = state.service(task.service);
            let spec = service.and_then(|service| service.spec_at(task.spec_version));
            let has = |port: &SelectorPort| {
                spec.is_some_and(|it| it.resolve_port(&port.target(), port.protocol).is_some())
            };
            task.is_serving()
                && networks.any(|it| Some(it.network) == network)
                && (self.ports.is_empty() || self.ports.iter().any(has))
        };
        Some(
            match selected(state, &self.name, &self.selector, is_member) {
                Some(services) => format!("Connections will go to the ready tasks of {services}."),
                None => {
                    "No ready task on the network matches and has one of the ports, so connections will fail.".to_owned()
                }
            },
        )
    }
}

impl Editable for NetworkPolicySpec {
    const KIND: ObjectKind = ObjectKind::NetworkPolicy;
    const HAS_PREVIEW: bool = true;
    const FIELDS: &'static [Field<Self>] = &[
        Field {
            name: "name",
            label: "Name",
            hint: "It applies to tasks of the namespace that its name belongs to",
            input: Input::Line,
            is_fixed: true,
            read: |it| it.name.clone(),
            write: |it, text| parse(text).map(|name| it.name = name),
        },
        Field {
            name: "selector",
            label: "Selector",
            hint: "The labels of the tasks that it applies to, such as app=db; empty for all",
            input: Input::Line,
            is_fixed: false,
            read: |it| it.selector.to_string(),
            write: |it, text| parse(text).map(|selector| it.selector = selector),
        },
        Field {
            name: "ingress",
            label: "Allowed incoming connections",
            hint: "One rule per line, such as tasks=app=web;port=5432; none to allow nothing; empty for no restriction",
            input: Input::Lines,
            is_fixed: false,
            read: |it| rules_text(it.ingress.as_deref()),
            write: |it, text| set_rules(&mut it.ingress, text),
        },
        Field {
            name: "egress",
            label: "Allowed outgoing connections",
            hint: "One rule per line, such as cidr=10.0.0.0/8;port=443; none to allow nothing; empty for no restriction",
            input: Input::Lines,
            is_fixed: false,
            read: |it| rules_text(it.egress.as_deref()),
            write: |it, text| set_rules(&mut it.egress, text),
        },
    ];

    fn name(&self) -> &str {
        &self.name
    }

    fn find(state: &State, name: &str) -> Option<(Self, u64)> {
        let found = state.network_policy(name);
        found.map(|it| (it.spec.clone(), it.meta.version))
    }

    fn operation(&self, _: &State, version: Option<u64>) -> Result<Op, ApiError> {
        check::<Self>(validate_network_policy(self))?;
        let spec = Box::new(self.clone());
        Ok(Op::WriteNetworkPolicy { version, spec })
    }

    fn preview(&self, state: &State) -> Option<String> {
        Some(
            match selected(state, &self.name, &self.selector, Task::is_wanted) {
                Some(services) => format!("It will apply to the tasks of {services}."),
                None => "It matches none of the current tasks.".to_owned(),
            },
        )
    }
}

fn check<S: Editable>(problems: Vec<Problem>) -> Result<(), ApiError> {
    if problems.is_empty() {
        Ok(())
    } else {
        Err(ApiError::invalid(S::KIND.noun(), problems))
    }
}

/// Lists the services whose tasks a selector of the object `name` matches, with the number of those
/// that `counts` accepts: `blue (2), green (1)`.
fn selected(
    state: &State,
    name: &str,
    selector: &LabelSelector,
    counts: impl Fn(&Task) -> bool,
) -> Option<String> {
    let mut found: BTreeMap<&str, usize> = BTreeMap::new();
    let namespace = state.namespace_of(name);
    for service in state
        .services()
        .filter(|it| state.namespace_of(it.name()) == namespace)
    {
        let tasks = state.tasks_of(service.id);
        let count = tasks
            .filter(|task| counts(task) && state.selects(selector, task))
            .count();
        found.extend((count > 0).then_some((service.name(), count)));
    }
    let named = found.iter().take(MAX_PREVIEWED);
    let mut named: Vec<String> = named
        .map(|(name, count)| format!("{name} ({count})"))
        .collect();
    if found.len() > MAX_PREVIEWED {
        named.push(format!("{} more services", found.len() - MAX_PREVIEWED));
    }
    (!named.is_empty()).then(|| named.join(", "))
}

fn parse<T: FromStr<Err: Display>>(text: &str) -> anyhow::Result<T> {
    text.parse().map_err(|error: T::Err| anyhow!("{error}"))
}

fn optional_number<T: FromStr>(text: &str) -> anyhow::Result<Option<T>> {
    let number = Some(text).filter(|it| !it.is_empty()).map(str::parse);
    let number = number.transpose();
    number.map_err(|_| anyhow!("got {text:?}, expected a whole number in the allowed range"))
}

fn lines<T: Display>(items: &[T]) -> String {
    let lines: Vec<String> = items.iter().map(T::to_string).collect();
    lines.join("\n")
}

fn items(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty())
}

/// Replaces a list. An unchanged line keeps its item, which may hold more than its text shows.
fn set_list<T>(list: &mut Vec<T>, text: &str) -> anyhow::Result<()>
where
    T: FromStr<Err: Display> + Display + Clone,
{
    let new = items(text).map(|line| match list.iter().find(|it| it.to_string() == line) {
        Some(kept) => Ok(kept.clone()),
        None => parse(line),
    });
    *list = new.collect::<Result<_, _>>()?;
    Ok(())
}

fn rules_text(rules: Option<&[PolicyRule]>) -> String {
    match rules {
        Some([]) => DENY.to_owned(),
        rules => lines(rules.unwrap_or_default()),
    }
}

fn set_rules(rules: &mut Option<Vec<PolicyRule>>, text: &str) -> anyhow::Result<()> {
    match text {
        "" => *rules = None,
        DENY => *rules = Some(Vec::new()),
        text => set_list(rules.get_or_insert_default(), text)?,
    }
    Ok(())
}

fn set_quota(quota: &mut Quota, text: &str) -> anyhow::Result<()> {
    *quota = Quota::default();
    items(text).try_for_each(|item| quota.set(item).map_err(Into::into))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_keeps_the_exact_amounts_of_unchanged_lines() {
        let mut quota = Quota::default();
        quota.set("memory=1000000001,tasks=3,services=2").unwrap();
        let text = quota.to_string().replace(',', "\n");
        let text = text
            .replace("tasks=3", "cpu=0.5")
            .replace("services=2", "services=5");
        set_quota(&mut quota, &text).unwrap();
        assert_eq!(quota.memory_bytes, Some(1_000_000_001));
        assert_eq!(quota.nano_cpus, Some(500_000_000));
        assert_eq!((quota.tasks, quota.services), (None, Some(5)));
        assert!(set_quota(&mut quota, "pods=1").is_err());
    }

    #[test]
    fn a_direction_is_unrestricted_denied_or_has_rules() {
        let mut rules = None;
        for (text, count) in [("none", Some(0)), ("nodes\nall", Some(2)), ("", None)] {
            set_rules(&mut rules, text).unwrap();
            assert_eq!(rules.as_ref().map(Vec::len), count);
            assert_eq!(rules_text(rules.as_deref()), text);
        }
        assert!(set_rules(&mut rules, "port=many;;=").is_err());
    }
}
