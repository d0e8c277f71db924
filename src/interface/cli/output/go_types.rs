//! Turns the API's JSON into the values that Docker's client gives to a template.
//!
//! That client decodes a response into Go structs first. So a field that JSON omits has its zero value,
//! an empty object is true, and durations and times print in Go's notation. [`TYPES`] records those structs.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use swarmr_spec::{Nanos, Timestamp};
use swarmr_template::{Field, MissingKey, Value};

use super::data::Data;

/// The type name for objects that have no Go struct, because Docker does not have them.
pub(crate) const ANY: &str = "any";

/// Each struct with its fields in Go's order. A field is `Name type`, or `Name type key` if JSON names it
/// differently. A type is a struct of this table, `*T`, `[]T`, `map[T]` or one that [`scalar`] knows.
/// Fields that an object has beyond these are added without a type.
const TYPES: &[(&str, &str)] = &[
    (
        "Service",
        "ID text, Version Version, CreatedAt time, UpdatedAt time, Spec ServiceSpec, PreviousSpec *ServiceSpec, \
        Endpoint Endpoint, UpdateStatus *UpdateStatus, ServiceStatus *ServiceStatus, JobStatus *JobStatus",
    ),
    ("Revision", "Spec *ServiceSpec"),
    ("Version", "Index int"),
    (
        "ServiceSpec",
        "Name text, Labels map[text], TaskTemplate TaskSpec, Mode ServiceMode, UpdateConfig *UpdateConfig, \
        RollbackConfig *UpdateConfig, Networks []Attachment, EndpointSpec *EndpointSpec",
    ),
    (
        "ServiceMode",
        "Replicated *Replicated, Global *Empty, ReplicatedJob *ReplicatedJob, GlobalJob *Empty",
    ),
    ("Empty", ""),
    ("Replicated", "Replicas *int"),
    ("ReplicatedJob", "MaxConcurrent *int, TotalCompletions *int"),
    (
        "UpdateConfig",
        "Parallelism int, Delay duration, FailureAction text, Monitor duration, MaxFailureRatio float, Order text",
    ),
    (
        "UpdateStatus",
        "State text, StartedAt *time, CompletedAt *time, Message text",
    ),
    (
        "ServiceStatus",
        "RunningTasks int, DesiredTasks int, CompletedTasks int",
    ),
    ("JobStatus", "JobIteration Version, LastExecution time"),
    (
        "Endpoint",
        "Spec EndpointSpec, Ports []Port, VirtualIPs []VirtualIP",
    ),
    ("EndpointSpec", "Mode text, Ports []Port"),
    (
        "Port",
        "Name text, Protocol text, TargetPort int, PublishedPort int, PublishMode text",
    ),
    ("VirtualIP", "NetworkID text, Addr text"),
    (
        "Attachment",
        "Target text, Aliases []text, DriverOpts map[text]",
    ),
    (
        "TaskSpec",
        "ContainerSpec *ContainerSpec, PluginSpec *any, NetworkAttachmentSpec *any, Resources *Requirements, \
        RestartPolicy *RestartPolicy, Placement *Placement, Networks []Attachment, LogDriver *Driver, ForceUpdate int, Runtime text",
    ),
    (
        "Requirements",
        "Limits *Limit, Reservations *Resources, SwapBytes *int, MemorySwappiness *int",
    ),
    ("Limit", "NanoCPUs int, MemoryBytes int, Pids int"),
    (
        "Resources",
        "NanoCPUs int, MemoryBytes int, GenericResources []GenericResource",
    ),
    (
        "GenericResource",
        "NamedResourceSpec *NamedResource, DiscreteResourceSpec *DiscreteResource",
    ),
    ("NamedResource", "Kind text, Value text"),
    ("DiscreteResource", "Kind text, Value int"),
    (
        "RestartPolicy",
        "Condition text, Delay *duration, MaxAttempts *int, Window *duration",
    ),
    (
        "Placement",
        "Constraints []text, Preferences []Preference, MaxReplicas int, Platforms []Platform",
    ),
    ("Preference", "Spread *Spread"),
    ("Spread", "SpreadDescriptor text"),
    ("Platform", "Architecture text, OS text"),
    ("Driver", "Name text, Options map[text]"),
    (
        "ContainerSpec",
        "Image text, Labels map[text], Command []text, Args []text, Hostname text, Env []text, Dir text, User text, \
        Groups []text, Privileges *Privileges, Init *bool, StopSignal text, TTY bool, OpenStdin bool, ReadOnly bool, \
        Mounts []Mount, StopGracePeriod *duration, Healthcheck *Healthcheck, Hosts []text, DNSConfig *DNSConfig, \
        Secrets []SecretReference, Configs []ConfigReference, Isolation text, Sysctls map[text], CapabilityAdd []text, \
        CapabilityDrop []text, Ulimits []Ulimit, OomScoreAdj int",
    ),
    (
        "Privileges",
        "CredentialSpec *CredentialSpec, SELinuxContext *SELinuxContext, Seccomp *Seccomp, AppArmor *AppArmor, \
        NoNewPrivileges bool",
    ),
    ("CredentialSpec", "Config text, File text, Registry text"),
    (
        "SELinuxContext",
        "Disable bool, User text, Role text, Type text, Level text",
    ),
    ("Seccomp", "Mode text, Profile bytes"),
    ("AppArmor", "Mode text"),
    (
        "Mount",
        "Type text, Source text, Target text, ReadOnly bool, Consistency text, BindOptions *BindOptions, \
        VolumeOptions *VolumeOptions, ImageOptions *ImageOptions, TmpfsOptions *TmpfsOptions, ClusterOptions *Empty",
    ),
    (
        "BindOptions",
        "Propagation text, NonRecursive bool, CreateMountpoint bool, ReadOnlyNonRecursive bool, \
        ReadOnlyForceRecursive bool",
    ),
    (
        "VolumeOptions",
        "NoCopy bool, Labels map[text], Subpath text, DriverConfig *Driver",
    ),
    ("ImageOptions", "Subpath text"),
    ("TmpfsOptions", "SizeBytes int, Mode mode, Options [][]text"),
    (
        "Healthcheck",
        "Test []text, Interval duration, Timeout duration, StartPeriod duration, StartInterval duration, Retries int",
    ),
    (
        "DNSConfig",
        "Nameservers []text, Search []text, Options []text",
    ),
    (
        "SecretReference",
        "File *FileTarget, SecretID text, SecretName text",
    ),
    (
        "ConfigReference",
        "File *FileTarget, Runtime *Empty, ConfigID text, ConfigName text",
    ),
    ("FileTarget", "Name text, UID text, GID text, Mode mode"),
    ("Ulimit", "Name text, Hard int, Soft int"),
    (
        "Node",
        "ID text, Version Version, CreatedAt time, UpdatedAt time, Spec NodeSpec, Description NodeDescription, \
        Status NodeStatus, ManagerStatus *ManagerStatus",
    ),
    (
        "NodeSpec",
        "Name text, Labels map[text], Role text, Availability text",
    ),
    (
        "NodeDescription",
        "Hostname text, Platform Platform, Resources Resources, Engine Engine, TLSInfo TLSInfo, CSIInfo []any",
    ),
    (
        "Engine",
        "EngineVersion text, Labels map[text], Plugins []Plugin",
    ),
    ("Plugin", "Type text, Name text"),
    (
        "TLSInfo",
        "TrustRoot text, CertIssuerSubject bytes, CertIssuerPublicKey bytes",
    ),
    ("NodeStatus", "State text, Message text, Addr text"),
    ("ManagerStatus", "Leader bool, Reachability text, Addr text"),
    (
        "File",
        "ID text, Version Version, CreatedAt time, UpdatedAt time, Spec FileSpec",
    ),
    (
        "FileSpec",
        "Name text, Labels map[text], Data bytes, Driver *Driver, Templating *Driver",
    ),
    (
        "Network",
        "Name text, ID text Id, Created time, Scope text, Driver text, EnableIPv4 bool, EnableIPv6 bool, IPAM IPAM, \
        Internal bool, Attachable bool, Ingress bool, ConfigFrom ConfigFrom, ConfigOnly bool, Containers map[NetworkMember], \
        Options map[text], Labels map[text], Peers []Peer, Services map[any]",
    ),
    (
        "IPAM",
        "Driver text, Options map[text], Config []IPAMConfig",
    ),
    (
        "IPAMConfig",
        "Subnet text, IPRange text, Gateway text, AuxAddress map[text] AuxiliaryAddresses",
    ),
    ("ConfigFrom", "Network text"),
    (
        "NetworkMember",
        "Name text, EndpointID text, MacAddress text, IPv4Address text, IPv6Address text",
    ),
    ("Peer", "Name text, IP text"),
    (
        "Event",
        "Status text status, ID text id, From text from, Type text, Action text, Actor Actor, Scope text scope, \
        Time int time, TimeNano int timeNano",
    ),
    ("Actor", "ID text, Attributes map[text]"),
    ("Info", "Swarm SwarmInfo"),
    (
        "SwarmInfo",
        "NodeID text, NodeAddr text, LocalNodeState text, ControlAvailable bool, Error text, \
        RemoteManagers []Manager, Nodes int, Managers int, Cluster *any, Warnings []text",
    ),
    ("Manager", "NodeID text, Addr text"),
    ("Versions", "Client any, Server *ServerVersion"),
    (
        "ServerVersion",
        "Version text, APIVersion text ApiVersion, MinAPIVersion text",
    ),
];

/// The key under which swarmr adds its own fields to Docker's objects.
const EXTENSION: &str = "Swarmr";

/// Converts `data` to a value of `go_type`. `null` gives that type's zero value.
pub(crate) fn typed(data: &Data, go_type: &str) -> Value {
    let nil_if_null = |value: Value| match data {
        Data::Null => value.encoded_as(Value::Nil),
        _ => value,
    };
    if let Some(target) = go_type.strip_prefix('*') {
        return match data {
            Data::Null => Value::Nil,
            _ => typed(data, target).behind_pointer(),
        };
    }
    if let Some(element) = go_type.strip_prefix("[]") {
        let items = if let Data::List(items) = data {
            &items[..]
        } else {
            &[]
        };
        return nil_if_null(Value::List(
            items.iter().map(|it| typed(it, element)).collect(),
        ));
    }
    let entries = if let Data::Map(entries) = data {
        &entries[..]
    } else {
        &[]
    };
    if let Some(element) = go_type
        .strip_prefix("map[")
        .and_then(|it| it.strip_suffix(']'))
    {
        let entries = entries
            .iter()
            .map(|(key, it)| (key.clone(), typed(it, element)));
        return nil_if_null(Value::map(
            entries.collect(),
            typed(&Data::Null, element),
            MissingKey::NoValue,
        ));
    }
    match TYPES.iter().find(|(name, _)| *name == go_type) {
        Some((_, fields)) => structure(entries, fields),
        None => scalar(data, go_type).unwrap_or_else(|| untyped(data, MissingKey::NoValue)),
    }
}

fn structure(entries: &[(String, Data)], declaration: &str) -> Value {
    let mut others: Vec<&(String, Data)> = entries.iter().collect();
    let mut fields = Vec::new();
    for field in declaration.split(',') {
        let mut words = field.split_whitespace();
        let (Some(name), Some(go_type)) = (words.next(), words.next()) else {
            continue;
        };
        let key = words.next().unwrap_or(name);
        let found = others.iter().position(|(other, _)| other == key);
        let data = found.map(|index| &others.remove(index).1);
        fields.push(Field {
            name: name.to_owned(),
            value: typed(data.unwrap_or(&Data::Null), go_type),
            json_key: data.map(|_| key.to_owned()),
        });
    }
    fields.extend(
        others
            .iter()
            .map(|(key, it)| Field::new(key, untyped(it, MissingKey::NoValue))),
    );
    if !others.iter().any(|(key, _)| key == EXTENSION) {
        fields.push(Field::hidden(EXTENSION, Value::Missing));
    }
    Value::Struct(fields.into())
}

fn scalar(data: &Data, go_type: &str) -> Option<Value> {
    let number = match data {
        Data::Number(number) => number.as_i64(),
        Data::Null => Some(0),
        _ => None,
    };
    Some(match (go_type, data) {
        ("text", Data::Null) => "".into(),
        ("bool", Data::Null) => false.into(),
        ("int", Data::Null) => Value::Int(0),
        ("float", Data::Null) => Value::Float(0.0),
        ("float", Data::Number(number)) => Value::Float(number.as_f64()?),
        ("duration", _) => duration(number?),
        ("mode", _) => file_mode(number?),
        ("time", Data::Null) => time("0001-01-01T00:00:00Z"),
        ("time", Data::Text(text)) => time(text),
        ("bytes", Data::Null) => Value::List([].into()).encoded_as(Value::Nil),
        ("bytes", Data::Text(text)) => {
            let bytes = BASE64_STANDARD.decode(text).ok()?;
            Value::bytes(&bytes).encoded_as(text.as_str().into())
        }
        _ => return None,
    })
}

fn duration(nanos: i64) -> Value {
    let fraction = |unit: f64| Value::Float(nanos as f64 / unit);
    let text = match nanos.unsigned_abs() {
        0 => "0s".to_owned(),
        1..1_000 => format!("{nanos}ns"),
        1_000..1_000_000 => format!("{}µs", fraction(1e3)),
        1_000_000..1_000_000_000 => format!("{}ms", fraction(1e6)),
        length => {
            let minutes = length / 60_000_000_000;
            let rest = (length % 60_000_000_000).cast_signed();
            let sign = if nanos < 0 { "-" } else { "" };
            match (minutes / 60, minutes % 60) {
                (0, 0) => format!("{sign}{}", Nanos(rest)),
                (0, minutes) => format!("{sign}{minutes}m{}", Nanos(rest)),
                (hours, minutes) => format!("{sign}{hours}h{minutes}m{}", Nanos(rest)),
            }
        }
    };
    let methods = vec![
        Field::new("Nanoseconds", Value::Int(nanos.into())),
        Field::new("Milliseconds", Value::Int((nanos / 1_000_000).into())),
        Field::new("Seconds", fraction(1e9)),
        Field::new("Minutes", fraction(60e9)),
        Field::new("Hours", fraction(3600e9)),
    ];
    Value::Int(nanos.into()).printed_as(text, methods)
}

fn file_mode(mode: i64) -> Value {
    let letters = "rwxrwxrwx".chars().zip((0..9).rev());
    let letters = letters.map(|(letter, bit)| if (mode >> bit) & 1 == 1 { letter } else { '-' });
    Value::Int(mode.into()).printed_as(format!("-{}", letters.collect::<String>()), Vec::new())
}

/// Converts an API timestamp, which is always in UTC, to a value that prints like Go's `time.Time`.
fn time(text: &str) -> Value {
    let mut methods = vec![Field::new("IsZero", text.starts_with("0001-"))];
    if let Ok(Timestamp(nanos)) = text.parse() {
        methods.push(Field::new(
            "Unix",
            Value::Int(nanos.div_euclid(1_000_000_000).into()),
        ));
        methods.push(Field::new("UnixNano", Value::Int(nanos.into())));
    }
    Value::from(text).printed_as(text.replace('T', " ").replace('Z', " +0000 UTC"), methods)
}

/// Converts `data` as Go decodes JSON without a struct. The template function `json` still prints
/// an object's keys in their original order.
pub(crate) fn untyped(data: &Data, missing: MissingKey) -> Value {
    match data {
        Data::Null => Value::Missing,
        Data::Bool(flag) => (*flag).into(),
        Data::Number(number) => match number.as_i128() {
            Some(integer) => Value::Int(integer),
            None => Value::Float(number.as_f64().unwrap_or_default()),
        },
        Data::Text(text) => text.as_str().into(),
        Data::List(items) => Value::List(items.iter().map(|it| untyped(it, missing)).collect()),
        Data::Map(entries) => {
            let fields: Vec<Field> = entries
                .iter()
                .map(|(key, it)| Field::new(key, untyped(it, missing)))
                .collect();
            let entries = fields
                .iter()
                .map(|it| (it.name.clone(), it.value.clone()))
                .collect();
            Value::map(entries, Value::Missing, missing).encoded_as(Value::Struct(fields.into()))
        }
    }
}
