//! The types of those parts of a spec that are stored as plain JSON, such as a mount's options.
//! Serde checks all other parts.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value};
use swarmr_http_server::error::ApiError;

use super::is_trivial;

type Fields = &'static [(&'static str, Shape)];

pub(crate) enum Shape {
    Any,
    Flag,
    Integer,
    Unsigned,
    Text,
    Base64,
    /// One of these words, matched case-insensitively. The empty string means that the field is not
    /// set.
    Word(&'static [&'static str]),
    List(&'static Self),
    /// An object with exactly these fields.
    Object(Fields),
    /// An object whose other fields are read by serde.
    Partial(Fields),
}

use Shape::{Any, Base64, Flag, Integer, List, Object, Partial, Text, Unsigned, Word};

const DRIVER: Shape = Object(&[("Name", Text), ("Options", Any)]);
const PROPAGATIONS: &[&str] = &[
    "rprivate", "private", "rshared", "shared", "rslave", "slave",
];
const MOUNT: Shape = Object(&[
    (
        "Type",
        Word(&["bind", "volume", "tmpfs", "image", "npipe", "cluster"]),
    ),
    ("Source", Any),
    ("Target", Any),
    ("ReadOnly", Any),
    ("Consistency", Text),
    (
        "BindOptions",
        Object(&[
            ("Propagation", Word(PROPAGATIONS)),
            ("NonRecursive", Flag),
            ("CreateMountpoint", Flag),
            ("ReadOnlyNonRecursive", Flag),
            ("ReadOnlyForceRecursive", Flag),
        ]),
    ),
    (
        "VolumeOptions",
        Object(&[
            ("NoCopy", Flag),
            ("Labels", Any),
            ("Subpath", Text),
            ("DriverConfig", DRIVER),
        ]),
    ),
    (
        "TmpfsOptions",
        Object(&[
            ("SizeBytes", Integer),
            ("Mode", Unsigned),
            ("Options", List(&List(&Text))),
        ]),
    ),
    ("ImageOptions", Object(&[("Subpath", Text)])),
]);
const PRIVILEGES: Shape = Object(&[
    (
        "CredentialSpec",
        Object(&[("Config", Text), ("File", Text), ("Registry", Text)]),
    ),
    (
        "SELinuxContext",
        Object(&[
            ("Disable", Flag),
            ("User", Text),
            ("Role", Text),
            ("Type", Text),
            ("Level", Text),
        ]),
    ),
    ("Seccomp", Object(&[("Mode", Text), ("Profile", Base64)])),
    ("AppArmor", Object(&[("Mode", Text)])),
    ("NoNewPrivileges", Flag),
]);
const FILE: Shape = Object(&[
    ("Name", Text),
    ("UID", Text),
    ("GID", Text),
    ("Mode", Unsigned),
]);
const SECRET: Shape = Object(&[("SecretID", Text), ("SecretName", Text), ("File", FILE)]);
const CONFIG: Shape = Object(&[
    ("ConfigID", Text),
    ("ConfigName", Text),
    ("File", FILE),
    ("Runtime", Object(&[])),
]);
const CONTAINER: Shape = Partial(&[
    ("Mounts", List(&MOUNT)),
    ("Privileges", PRIVILEGES),
    ("Secrets", List(&SECRET)),
    ("Configs", List(&CONFIG)),
]);
const PORT: Shape = Partial(&[
    ("Protocol", Word(&["tcp", "udp", "sctp"])),
    ("PublishMode", Word(&["ingress", "host"])),
]);

const TASK_CONTAINER: Shape = Partial(&[("ContainerSpec", CONTAINER)]);

pub(crate) const SERVICE: Shape = Partial(&[
    ("TaskTemplate", Partial(&[("ContainerSpec", CONTAINER)])),
    ("EndpointSpec", Partial(&[("Ports", List(&PORT))])),
    ("Swarmr", Partial(&[("Containers", List(&TASK_CONTAINER))])),
]);

pub(crate) const CLUSTER: Shape = Partial(&[
    (
        "Raft",
        Object(&[
            ("SnapshotInterval", Unsigned),
            ("KeepOldSnapshots", Unsigned),
            ("LogEntriesForSlowFollowers", Unsigned),
            ("ElectionTick", Integer),
            ("HeartbeatTick", Integer),
        ]),
    ),
    (
        "CAConfig",
        Partial(&[("SigningCACert", Text), ("SigningCAKey", Text)]),
    ),
    ("TaskDefaults", Object(&[("LogDriver", DRIVER)])),
]);

impl Shape {
    /// Checks the types in `value` and corrects the case of its keys and words. Returns the paths
    /// of unknown fields that are set.
    pub(crate) fn conform(&self, value: &mut Value) -> Result<Vec<String>, ApiError> {
        let mut unknown = Vec::new();
        self.visit(value, "", &mut unknown)?;
        Ok(unknown)
    }

    /// Returns the keys at all depths.
    pub(super) fn keys(&self) -> Vec<&'static str> {
        match self {
            List(item) => item.keys(),
            Object(fields) | Partial(fields) => {
                let inner = fields.iter().flat_map(|(_, shape)| shape.keys());
                fields.iter().map(|(key, _)| *key).chain(inner).collect()
            }
            _ => Vec::new(),
        }
    }

    fn visit(
        &self,
        value: &mut Value,
        path: &str,
        unknown: &mut Vec<String>,
    ) -> Result<(), ApiError> {
        let expected = match (self, value) {
            (Any, _) | (Flag, Value::Bool(_)) | (Text, Value::String(_)) => return Ok(()),
            (Integer, value) if value.is_i64() => return Ok(()),
            (Unsigned, value) if value.is_u64() => return Ok(()),
            (Base64, Value::String(text)) if STANDARD.decode(text.as_bytes()).is_ok() => {
                return Ok(());
            }
            (Word(words), Value::String(text)) => {
                if words.iter().any(|word| word.eq_ignore_ascii_case(text)) {
                    text.make_ascii_lowercase();
                    return Ok(());
                }
                format!("one of {}, not {text:?}", words.join(", "))
            }
            (List(shape), Value::Array(items)) => {
                for (index, item) in items.iter_mut().enumerate() {
                    shape.visit(item, &format!("{path}[{index}]"), unknown)?;
                }
                return Ok(());
            }
            (Object(fields) | Partial(fields), Value::Object(map)) => {
                return self.visit_fields(fields, map, path, unknown);
            }
            (Flag, _) => "true or false".to_owned(),
            (Integer, _) => "a whole number".to_owned(),
            (Unsigned, _) => "a whole number of 0 or more".to_owned(),
            (Text | Word(_), _) => "a string".to_owned(),
            (Base64, _) => "a base64-encoded string".to_owned(),
            (List(_), _) => "a list".to_owned(),
            (Object(_) | Partial(_), _) => "an object".to_owned(),
        };
        Err(invalid(path, &expected))
    }

    fn visit_fields(
        &self,
        fields: Fields,
        map: &mut Map<String, Value>,
        path: &str,
        unknown: &mut Vec<String>,
    ) -> Result<(), ApiError> {
        for (key, mut value) in std::mem::take(map) {
            let known = fields
                .iter()
                .find(|(name, _)| name.eq_ignore_ascii_case(&key));
            let key = known.map_or(key, |(name, _)| (*name).to_owned());
            let path = child(path, &key);
            match known {
                Some((_, Word(_))) if value == "" => continue,
                Some((_, shape)) => shape.visit(&mut value, &path, unknown)?,
                None if matches!(self, Object(_)) && !is_trivial(&value) => {
                    unknown.push(path.clone())
                }
                None => {}
            }
            if map.insert(key, value).is_some() {
                return Err(invalid(
                    &path,
                    "the key only once (keys are case-insensitive)",
                ));
            }
        }
        Ok(())
    }
}

/// Returns the paths of the fields that decoding dropped: those that are set in `sent` but missing
/// in `kept`, the same body after a round trip through serde.
pub(crate) fn dropped(sent: &Value, kept: &Value, path: &str) -> Vec<String> {
    match sent {
        _ if is_trivial(sent) => Vec::new(),
        _ if kept.is_null() => vec![path.to_owned()],
        Value::Object(fields) => {
            let fields = fields.iter();
            fields
                .flat_map(|(key, value)| dropped(value, &kept[key], &child(path, key)))
                .collect()
        }
        Value::Array(items) => {
            let items = items.iter().enumerate();
            items
                .flat_map(|(index, item)| dropped(item, &kept[index], &format!("{path}[{index}]")))
                .collect()
        }
        _ => Vec::new(),
    }
}

fn child(path: &str, key: &str) -> String {
    match path {
        "" => key.to_owned(),
        _ => format!("{path}.{key}"),
    }
}

fn invalid(path: &str, expected: &str) -> ApiError {
    ApiError::bad_request(format!("invalid request: {path}: expected {expected}"))
}
