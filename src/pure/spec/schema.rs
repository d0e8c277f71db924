//! JSON Schemas for types with custom serialization, used in the OpenAPI description.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use crate::config::Payload;
use crate::extension::{Amount, Step};
use crate::id::{
    ClientId, ClusterId, ConfigId, NetworkId, NodeId, OperationId, RequestId, SecretId, ServiceId,
    TaskId, TokenId,
};
use crate::network::Subnet;
use crate::protection::Location;
use crate::routing::RouteTls;
use crate::secret::SecretPayload;
use crate::time::Timestamp;

macro_rules! written_as {
    ($schema:tt: $($type:ident),*) => {
        $(impl JsonSchema for $type {
            fn schema_name() -> Cow<'static, str> {
                stringify!($type).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!($schema)
            }
        })*
    };
}

written_as!({"type": "string", "pattern": "^[0-9a-z]{25}$"}:
    ClientId, ClusterId, ConfigId, NetworkId, NodeId, OperationId, RequestId, SecretId, ServiceId,
    TaskId, TokenId);
written_as!({"type": "string", "format": "date-time"}: Timestamp);
written_as!({"type": "string", "contentEncoding": "base64"}: Payload, SecretPayload);
written_as!({
    "type": "string",
    "description": "An IPv4 subnet, such as 10.0.1.0/24.",
    "pattern": r"^[0-9.]+/[0-9]+$"
}: Subnet);
written_as!({
    "type": "string",
    "description": "Number or percentage of tasks that have the new spec, with an optional delay before the next step: 3, \
     10%, 10%:5m.",
    "pattern": r"^[0-9]+%?(:[0-9a-zµ.]+)?$"
}: Step);
written_as!({
    "type": ["integer", "string"],
    "description": "A number of tasks, or a percentage of the desired number: 2, 25%.",
    "minimum": 0,
    "pattern": "^[0-9]+%?$"
}: Amount);
written_as!({
    "type": "string",
    "description": "The source of the certificate. auto, the default, is the cluster's CA for private names and ACME \
     for all others.",
    "pattern": "^(auto|acme|cluster|off|secret:.+)$"
}: RouteTls);
written_as!({
    "type": "string",
    "description": "s3:https://HOST/BUCKET[/PREFIX], sftp://USER@HOST[:PORT]/PATH, or an absolute path."
}: Location);
