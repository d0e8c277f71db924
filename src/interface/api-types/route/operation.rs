//! A builder for the description of one request, and its rendering as OpenAPI.

use crate::{Created, IDEMPOTENCY_KEY, OPERATION_HEADER};
use hyper::StatusCode;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use super::openapi::Request;

/// Content type of a body that is a file.
pub(super) const FILE: &str = "application/octet-stream";

/// Generates a type's schema when the description is rendered.
type SchemaFn = fn(&mut SchemaGenerator) -> Schema;

#[derive(Debug, Clone)]
pub struct Operation {
    summary: &'static str,
    query: Vec<Parameter>,
    headers: Vec<Parameter>,
    body: Option<Body>,
    status: StatusCode,
    response: Content,
}

#[derive(Debug, Clone, Copy)]
enum Body {
    Json(SchemaFn),
    /// Opaque bytes.
    File,
}

#[derive(Debug, Clone)]
enum Content {
    Nothing,
    Json(SchemaFn),
    Other(&'static [&'static str]),
    /// Determined by the engine.
    Any,
}

#[derive(Debug, Clone)]
struct Parameter {
    name: &'static str,
    description: &'static str,
    is_required: bool,
    schema: Value,
}

/// Creates an operation that responds with status 200 and no body.
pub(super) const fn summary(summary: &'static str) -> Operation {
    Operation {
        summary,
        query: Vec::new(),
        headers: Vec::new(),
        body: None,
        status: StatusCode::OK,
        response: Content::Nothing,
    }
}

impl Operation {
    /// Name of the shared error response.
    pub(super) const ERROR: &str = "Error";

    /// Creates an operation that is forwarded to the engine, which determines the response.
    pub(super) fn of_engine() -> Self {
        Self {
            response: Content::Any,
            ..summary("Forwarded to the engine. See the Docker Engine API reference.")
        }
    }

    /// Returns the schema of the request's body, if that is JSON.
    pub fn body_schema(&self, schemas: &mut SchemaGenerator) -> Option<Schema> {
        match self.body? {
            Body::Json(schema_fn) => Some(schema_fn(schemas)),
            Body::File => None,
        }
    }

    pub(super) fn accepts<T: JsonSchema>(self) -> Self {
        Self {
            body: Some(Body::Json(SchemaGenerator::subschema_for::<T>)),
            ..self
        }
    }

    pub(super) fn accepts_file(self) -> Self {
        Self {
            body: Some(Body::File),
            ..self
        }
    }

    pub(super) fn returns<T: JsonSchema>(self) -> Self {
        Self {
            response: Content::Json(SchemaGenerator::subschema_for::<T>),
            ..self
        }
    }

    pub(super) fn streams(self, types: &'static [&'static str]) -> Self {
        Self {
            response: Content::Other(types),
            ..self
        }
    }

    /// Responds with status 201 and the new object's ID.
    pub(super) fn creates(self) -> Self {
        self.status(StatusCode::CREATED).returns::<Created>()
    }

    pub(super) fn status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    pub(super) fn text(self, name: &'static str, description: &'static str) -> Self {
        self.parameter(name, description, json!({"type": "string"}))
    }

    pub(super) fn number(self, name: &'static str, description: &'static str) -> Self {
        self.parameter(name, description, json!({"type": "integer", "minimum": 0}))
    }

    pub(super) fn flag(self, name: &'static str, description: &'static str) -> Self {
        self.parameter(name, description, json!({"type": "boolean"}))
    }

    pub(super) fn word(
        self,
        name: &'static str,
        words: &[&str],
        description: &'static str,
    ) -> Self {
        self.parameter(name, description, json!({"type": "string", "enum": words}))
    }

    /// Adds the `filters` parameter of a list, with these keys.
    pub(super) fn filters(self, keys: &[&str]) -> Self {
        let values = json!({"type": "array", "items": {"type": "string"}});
        let properties: Map<String, Value> = keys
            .iter()
            .map(|key| ((*key).to_owned(), values.clone()))
            .collect();
        let schema = json!({
            "type": "string",
            "contentMediaType": "application/json",
            "contentSchema": {
                "type": "object",
                "properties": properties,
                "additionalProperties": false
            }
        });
        self.parameter(
            "filters",
            "Filters as a JSON object. Every key must match, with at least one of its values.",
            schema,
        )
    }

    /// Adds the `version` parameter that updates require.
    pub(super) fn version(self) -> Self {
        self.number(
            "version",
            "The object's Version.Index as last read, to detect conflicting writes.",
        )
        .required()
    }

    /// Marks the last query parameter as required.
    pub(super) fn required(mut self) -> Self {
        if let Some(last) = self.query.last_mut() {
            last.is_required = true;
        }
        self
    }

    pub(super) fn header(mut self, name: &'static str, description: &'static str) -> Self {
        self.headers.push(Parameter {
            name,
            description,
            is_required: false,
            schema: json!({"type": "string"}),
        });
        self
    }

    /// Adds the idempotency key header that cluster writes accept.
    pub(super) fn with_idempotency_key(mut self) -> Self {
        self.headers.push(Parameter {
            name: IDEMPOTENCY_KEY,
            description: "A unique key chosen by the client. A write that is retried with the same key is applied once.",
            is_required: false,
            // Any string that is unlikely to collide works.
            schema: json!({"type": "string", "format": "uuid"}),
        });
        self
    }

    /// Adds the `stale` parameter that reads of the cluster's state accept.
    pub(super) fn with_stale_parameter(self) -> Self {
        self.flag(
            "stale",
            "Read this manager's local state without contacting the leader. The x-swarmr-age header gives its maximum \
             age in seconds.",
        )
    }

    fn parameter(mut self, name: &'static str, description: &'static str, schema: Value) -> Self {
        self.query.push(Parameter {
            name,
            description,
            is_required: false,
            schema,
        });
        self
    }

    pub(super) fn render(&self, request: &Request, schemas: &mut SchemaGenerator) -> Value {
        let named = request.parameters().map(|(name, may_contain_slashes)| {
            let description = if may_contain_slashes {
                "Name or ID. The name may contain slashes."
            } else {
                "Name or ID."
            };
            let schema = json!({"type": "string", "minLength": 1});
            json!({"name": name, "in": "path", "required": true, "description": description, "schema": schema})
        });
        let query = self.query.iter().map(|it| it.render("query"));
        let headers = self.headers.iter().map(|it| it.render("header"));
        let mut operation = json!({
            "operationId": request.id(),
            "summary": self.summary,
            "tags": [request.tag()],
            "x-swarmr-role": request.role,
            "parameters": named.chain(query).chain(headers).collect::<Vec<_>>(),
            "responses": self.responses(request, schemas),
        });
        if let Some(body) = self.body {
            let content = match body {
                Body::Json(schema_fn) => {
                    json!({"application/json": {"schema": schema_fn(schemas)}})
                }
                Body::File => json!({(FILE): {}}),
            };
            operation["requestBody"] = json!({"required": true, "content": content});
        }
        if matches!(self.response, Content::Any) {
            operation["x-swarmr-engine"] = json!(true);
            if matches!(request.method, "POST" | "PUT") {
                operation["requestBody"] = json!({"content": {"*/*": {}}});
            }
        }
        operation
    }

    fn responses(&self, request: &Request, schemas: &mut SchemaGenerator) -> Value {
        let content = match &self.response {
            Content::Any => {
                return json!({"default": {"description": "The engine's response.", "content": {"*/*": {}}}});
            }
            Content::Nothing => json!({}),
            Content::Json(schema_fn) => json!({"application/json": {"schema": schema_fn(schemas)}}),
            Content::Other(types) => types
                .iter()
                .map(|name| ((*name).to_owned(), json!({})))
                .collect::<Map<_, _>>()
                .into(),
        };
        let mut responses = Map::new();
        let mut success = json!({"description": "Success."});
        if content != json!({}) {
            success["content"] = content;
        }
        if request.route.proposes() {
            let name = json!({"description": "The write's idempotency key or operation ID.", "schema": {"type": "string"}});
            success["headers"] = json!({(OPERATION_HEADER): name});
        }
        responses.insert(self.status.as_str().to_owned(), success);
        let changes = !matches!(request.method, "GET" | "HEAD");
        let error_statuses = [
            // Invalid and unauthorized requests.
            (StatusCode::BAD_REQUEST, true),
            (StatusCode::FORBIDDEN, true),
            (StatusCode::NOT_FOUND, true),
            (StatusCode::REQUEST_TIMEOUT, self.body.is_some()),
            (StatusCode::CONFLICT, changes),
            (StatusCode::PAYLOAD_TOO_LARGE, self.body.is_some()),
            (StatusCode::INTERNAL_SERVER_ERROR, true),
            // A Docker feature that is not implemented.
            (StatusCode::NOT_IMPLEMENTED, changes),
            // No cluster, no quorum, no engine.
            (StatusCode::SERVICE_UNAVAILABLE, true),
        ];
        for (status, _) in error_statuses
            .iter()
            .filter(|(_, is_possible)| *is_possible)
        {
            let error_response = json!({"$ref": format!("#/components/responses/{}", Self::ERROR)});
            responses.insert(status.as_str().to_owned(), error_response);
        }
        responses.into()
    }
}

impl Parameter {
    fn render(&self, location: &str) -> Value {
        json!({
            "name": self.name,
            "in": location,
            "required": self.is_required,
            "description": self.description,
            "schema": self.schema,
        })
    }
}
