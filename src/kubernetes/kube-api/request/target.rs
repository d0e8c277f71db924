//! A request's path and verb, as RBAC sees them.

use hyper::Method;
use swarmr_access::rbac::Attributes;
use swarmr_api_types::uri::decode;
use swarmr_kube_model::Status;

use super::Params;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) verb: &'static str,
    pub(crate) path: String,
    /// `None` for discovery and the other paths that name no resource.
    pub(crate) resource: Option<ResourcePath>,
}

/// The parts of a resource's path. Absent ones are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ResourcePath {
    pub(crate) group: String,
    pub(crate) version: String,
    pub(crate) namespace: String,
    pub(crate) plural: String,
    pub(crate) name: String,
    pub(crate) subresource: String,
    /// The path after the subresource, still encoded and with its leading slash.
    pub(crate) rest: String,
}

impl Target {
    pub(crate) fn parse(method: &Method, path: &str, params: &mut Params) -> Result<Self, Status> {
        let (resource, is_watch_path) = ResourcePath::parse(path).unzip();
        let is_collection = resource.as_ref().is_some_and(|it| it.name.is_empty());
        let verb = match *method {
            Method::GET | Method::HEAD if is_watch_path == Some(true) => "watch",
            Method::GET | Method::HEAD if is_collection => match params.flag("watch")? {
                Some(true) => "watch",
                _ => "list",
            },
            Method::GET | Method::HEAD => "get",
            _ if is_watch_path == Some(true) => "",
            Method::POST => "create",
            Method::PUT => "update",
            Method::PATCH => "patch",
            Method::DELETE if is_collection => "deletecollection",
            Method::DELETE => "delete",
            _ => "",
        };
        for part in resource.iter().flat_map(|it| [&it.namespace, &it.name]) {
            if part == "." || part == ".." || part.contains(['/', '%']) {
                return Err(Status::bad_request(format!(
                    "invalid name {part:?} in the path: it may not be . or .., or contain / or %"
                )));
            }
        }
        Ok(Self {
            verb,
            path: path.to_owned(),
            resource,
        })
    }

    pub(crate) fn attributes(&self) -> Attributes<'_> {
        match &self.resource {
            Some(path) => path.attributes(self.verb),
            None => Attributes {
                verb: self.verb,
                path: &self.path,
                ..Attributes::default()
            },
        }
    }
}

impl ResourcePath {
    /// Also returns whether the path has the deprecated prefix `watch`.
    fn parse(path: &str) -> Option<(Self, bool)> {
        let mut rest = path;
        let group = match next_segment(&mut rest).as_str() {
            "api" => String::new(),
            "apis" => Some(next_segment(&mut rest)).filter(|it| !it.is_empty())?,
            _ => return None,
        };
        let version = next_segment(&mut rest);
        let mut plural = next_segment(&mut rest);
        let is_watch = plural == "watch";
        if is_watch {
            plural = next_segment(&mut rest);
        }
        let mut name = next_segment(&mut rest);
        let mut subresource = next_segment(&mut rest);
        let mut namespace = String::new();
        if plural == "namespaces" && !matches!(subresource.as_str(), "" | "status" | "finalize") {
            namespace = name;
            plural = subresource;
            name = next_segment(&mut rest);
            subresource = next_segment(&mut rest);
        }
        let path = Self {
            group,
            version,
            namespace,
            plural,
            name,
            subresource,
            rest: rest.to_owned(),
        };
        (!path.plural.is_empty()).then_some((path, is_watch))
    }

    /// Returns the namespace, or `None` for all of them.
    pub(crate) fn scope(&self) -> Option<&str> {
        (!self.namespace.is_empty()).then_some(&self.namespace)
    }

    pub(crate) fn attributes<'a>(&'a self, verb: &'a str) -> Attributes<'a> {
        Attributes {
            verb,
            group: &self.group,
            resource: &self.plural,
            subresource: &self.subresource,
            namespace: &self.namespace,
            name: &self.name,
            path: "",
        }
    }
}

fn next_segment(rest: &mut &str) -> String {
    let text = rest.trim_start_matches('/');
    let (segment, after) = text.split_at(text.find('/').unwrap_or(text.len()));
    *rest = after;
    decode(segment, false)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(method: &str, target: &str) -> Result<String, u16> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let mut params = Params::parse(Some(query));
        let target = Target::parse(&method.parse().unwrap(), path, &mut params);
        let Target { verb, resource, .. } = target.map_err(|status| status.code)?;
        Ok(resource.map_or_else(
            || verb.to_owned(),
            |it| {
                let parts = [it.namespace, it.plural, it.name, it.subresource, it.rest];
                format!("{verb} {}|{}", it.group, parts.join("|"))
            },
        ))
    }

    #[test]
    fn paths_and_methods_give_the_attributes_of_kubernetes() {
        for (method, target, expected) in [
            ("GET", "/apis/apps/v1", "get"),
            ("GET", "/api/v1/", "get"),
            ("GET", "/api/v1/pods", "list ||pods|||"),
            ("GET", "/api/v1/pods?watch=1", "watch ||pods|||"),
            ("GET", "/api/v1/pods?watch=false", "list ||pods|||"),
            ("GET", "/api/v1/watch/nodes/a", "watch ||nodes|a||"),
            ("GET", "/api/v1/namespaces/a", "get ||namespaces|a||"),
            (
                "PUT",
                "/api/v1/namespaces/a/status",
                "update ||namespaces|a|status|",
            ),
            (
                "DELETE",
                "/apis/batch/v1/namespaces/a/jobs",
                "deletecollection batch|a|jobs|||",
            ),
            (
                "POST",
                "/api/v1/namespaces/a/pods/b%3A80/proxy/x%2Fy//",
                "create |a|pods|b:80|proxy|/x%2Fy//",
            ),
        ] {
            assert_eq!(parse(method, target).as_deref(), Ok(expected), "{target}");
        }
    }

    #[test]
    fn a_name_cannot_hide_a_path() {
        assert_eq!(parse("GET", "/api/v1/nodes/a%2Fb"), Err(400));
        assert_eq!(parse("GET", "/api/v1/namespaces/../pods"), Err(400));
        assert_eq!(parse("GET", "/api/v1/pods?watch=maybe"), Err(400));
    }
}
