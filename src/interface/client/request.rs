//! A request with the type of its response, and the methods that send it.

use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
use hyper::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarmr_api_types::route::endpoint;
use swarmr_api_types::uri::segments;
use swarmr_spec::remote::ClientRole;

use crate::error::decode;
use crate::target::push_query;
use crate::{Client, ClientError, filters, target};

/// A request whose response is a `T`. The functions of [`crate::api`] create them.
#[must_use]
pub struct Request<T> {
    method: Method,
    target: String,
    /// An encoding error is reported when the request is sent.
    body: Option<serde_json::Result<Vec<u8>>>,
    response: PhantomData<fn() -> T>,
}

impl<T> Request<T> {
    pub(crate) fn new(method: Method, template: &str, arguments: &[&str]) -> Self {
        Self {
            method,
            target: fill(template, arguments),
            body: None,
            response: PhantomData,
        }
    }

    /// Appends query parameters.
    pub fn query(mut self, query: &[(&str, &str)]) -> Self {
        push_query(query, &mut self.target);
        self
    }

    /// Makes an update conditional on the object's version.
    pub fn version(self, version: &str) -> Self {
        self.query(&[("version", version)])
    }

    /// Restricts a list to the objects that match.
    pub fn filters(self, pairs: &[(String, String)]) -> Self {
        match filters(pairs) {
            Some(encoded) => self.query(&[("filters", &encoded)]),
            None => self,
        }
    }

    /// Sets the body. It may be raw JSON, which keeps the fields that this version does not know.
    pub fn json<B: Serialize>(mut self, body: &B) -> Self {
        self.body = Some(serde_json::to_vec(body));
        self
    }

    /// Decodes the response as another type: raw JSON, or only the fields that the caller needs.
    pub fn decode_as<U>(self) -> Request<U> {
        Request {
            method: self.method,
            target: self.target,
            body: self.body,
            response: PhantomData,
        }
    }

    /// Returns the lowest role that the endpoint accepts. What a request asks for may need more.
    pub fn required_role(&self) -> ClientRole {
        let path = segments(self.target.split('?').next().unwrap_or_default());
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        let rule = endpoint::rule(self.method.as_str(), &path);
        rule.map_or(ClientRole::Admin, |(_, _, role, _)| *role)
    }

    /// Returns the path and the query, for streams and for requests that are sent later.
    pub fn target(&self) -> String {
        self.target.clone()
    }
}

/// Omits the body, which may hold a secret.
impl<T> fmt::Debug for Request<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.method, self.target)
    }
}

/// Replaces each `{parameter}` of a path with the next argument.
fn fill(template: &str, arguments: &[&str]) -> String {
    let mut segments: Vec<&str> = template.split('/').skip(1).collect();
    let parameters = segments.iter_mut().filter(|part| part.starts_with('{'));
    for (parameter, &argument) in parameters.zip(arguments) {
        *parameter = argument;
    }
    target(&segments, &[])
}

impl Client {
    /// Sends a request and decodes the response.
    pub async fn call<T: DeserializeOwned>(&self, request: Request<T>) -> Result<T, ClientError> {
        let target = request.target();
        decode(&target, &self.call_bytes(request).await?)
    }

    /// Sends a request and discards the response's body.
    pub async fn execute<T>(&self, request: Request<T>) -> Result<(), ClientError> {
        self.call_bytes(request).await.map(drop)
    }

    /// Sends a request and returns the response's body as it is.
    pub async fn call_bytes<T>(&self, request: Request<T>) -> Result<Bytes, ClientError> {
        match request.body.transpose() {
            Ok(body) => self.exchange(request.method, &request.target, body).await,
            Err(source) => Err(ClientError::Undecodable {
                request: request.target,
                source,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::api;

    #[test]
    fn arguments_are_encoded_and_queries_accumulate() {
        let request = api::services::update("{a/b?").filters(&[]).version("3");
        let request = request.query(&[("x", "&")]).json(&"secret");
        assert_eq!(
            format!("{request:?}"),
            "POST /services/%7Ba%2Fb%3F/update?version=3&x=%26"
        );
    }
}
