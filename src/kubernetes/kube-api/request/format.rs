//! Content negotiation: whole objects, their metadata, or a table. Responses are always JSON.

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, Resource, Status, response};
use swarmr_spec::Timestamp;

use super::Params;
use crate::object::{from_storage, set};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Representation {
    Object,
    Metadata,
    /// With the part of each object that its row includes.
    Table(&'static str),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Format {
    pub(crate) representation: Representation,
    /// The API version of tables and partial objects.
    meta_version: &'static str,
}

impl Format {
    /// Chooses the first media range of an `Accept` header that can be served.
    pub(crate) fn negotiate(accept: &str, params: &mut Params) -> Result<Self, Status> {
        let mut format = accept.split(',').find_map(Self::of_range).ok_or_else(|| {
            let message = "only the following media types are accepted: application/json";
            crate::error::with_empty_details(Status::new(406, "NotAcceptable", message))
        })?;
        if let Representation::Table(include) = &mut format.representation {
            *include = match params.text("includeObject").as_str() {
                "" | "Metadata" => "Metadata",
                "None" => "None",
                "Object" => "Object",
                other => {
                    return Err(Status::bad_request(format!(
                        "unrecognized includeObject value: {other:?}; expected None, Metadata or Object"
                    )));
                }
            };
        }
        Ok(format)
    }

    fn of_range(range: &str) -> Option<Self> {
        let mut parts = range.split(';').map(str::trim);
        if !matches!(
            parts.next()?,
            "" | "*/*" | "application/*" | "application/json"
        ) {
            return None;
        }
        let parameter = |name| parts.clone().find_map(|it| it.strip_prefix(name));
        let representation = match (parameter("as="), parameter("g=")) {
            (None, _) => Representation::Object,
            (Some("Table"), Some("meta.k8s.io")) => Representation::Table(""),
            (Some("PartialObjectMetadata" | "PartialObjectMetadataList"), Some("meta.k8s.io")) => {
                Representation::Metadata
            }
            _ => return None,
        };
        let meta_version = match parameter("v=") {
            None | Some("v1") => "meta.k8s.io/v1",
            Some("v1beta1") => "meta.k8s.io/v1beta1",
            Some(_) => return None,
        };
        Some(Self {
            representation,
            meta_version,
        })
    }

    /// Renders one view.
    pub(crate) fn object(self, resource: &Resource, object: Value, now: Timestamp) -> Value {
        match self.representation {
            Representation::Object => {
                let mut object = from_storage(resource, object);
                response::add_nulls(resource, &mut object);
                object
            }
            Representation::Metadata => self.partial(object),
            Representation::Table(_) => {
                let version = k8s::metadata(&object).resource_version().to_owned();
                self.list(resource, vec![object], &version, now)
            }
        }
    }

    /// Renders a list of views.
    pub(crate) fn list(
        self,
        resource: &Resource,
        objects: Vec<Value>,
        version: &str,
        now: Timestamp,
    ) -> Value {
        let mut list = match self.representation {
            Representation::Object => {
                json!({"apiVersion": resource.api_version(), "kind": resource.list_kind()})
            }
            Representation::Metadata => {
                json!({"apiVersion": self.meta_version, "kind": "PartialObjectMetadataList"})
            }
            Representation::Table(include) => {
                let mut table = swarmr_kube_view::table(resource, objects, include, now);
                set(&mut table, &["apiVersion"], self.meta_version.into());
                set(&mut table, &["metadata", "resourceVersion"], version.into());
                return table;
            }
        };
        let items = objects.into_iter().map(|it| self.object(resource, it, now));
        if resource.kind == Kind::Custom {
            set(&mut list, &["metadata", "continue"], "".into());
        }
        set(&mut list, &["items"], items.collect());
        set(&mut list, &["metadata", "resourceVersion"], version.into());
        list
    }

    /// Renders the object of a bookmark.
    pub(crate) fn bookmark(self, resource: &Resource, metadata: Value, now: Timestamp) -> Value {
        let mut object = json!({"apiVersion": resource.api_version(), "kind": resource.kind_name});
        set(&mut object, &["metadata"], metadata);
        match self.representation {
            Representation::Object => object,
            Representation::Metadata => self.partial(object),
            Representation::Table(_) => self.list(
                resource,
                Vec::new(),
                k8s::metadata(&object).resource_version(),
                now,
            ),
        }
    }

    fn partial(self, mut object: Value) -> Value {
        let mut partial = json!({"apiVersion": self.meta_version, "kind": "PartialObjectMetadata"});
        let metadata = object.get_mut("metadata").map(Value::take);
        set(&mut partial, &["metadata"], metadata.unwrap_or_default());
        partial
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn negotiate(accept: &str, query: &str) -> Result<Representation, u16> {
        let format = Format::negotiate(accept, &mut Params::parse(Some(query)));
        format.map(|it| it.representation).map_err(|it| it.code)
    }

    #[test]
    fn the_first_range_that_can_be_served_is_chosen() {
        let table = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json";
        let metadata = "application/vnd.kubernetes.protobuf;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,\
            application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
        let protobuf = "application/vnd.kubernetes.protobuf";
        assert_eq!(negotiate("", ""), Ok(Representation::Object));
        assert_eq!(negotiate(table, ""), Ok(Representation::Table("Metadata")));
        assert_eq!(negotiate(table, "includeObject=All"), Err(400));
        assert_eq!(negotiate(metadata, ""), Ok(Representation::Metadata));
        assert_eq!(negotiate(protobuf, ""), Err(406));
        let fallback = format!("{protobuf}, */*");
        assert_eq!(negotiate(&fallback, ""), Ok(Representation::Object));
    }
}
