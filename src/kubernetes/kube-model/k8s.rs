//! Typed access to the JSON of Kubernetes objects, so that a misspelt field does not compile.
//!
//! Each struct in `schema/table.txt` is a type here, with one method for each field:
//! `Pod::new(&json).spec().node_name()` reads, and `Pod::edit(&mut json).spec().node_name().set("a")`
//! writes. The types borrow the JSON, so they add no decoder to the binary and keep unknown fields.
//!
//! A missing field reads as its zero value. Numbers, and the strings and booleans whose zero value
//! differs from no value, read as `None`.

use std::fmt;
use std::marker::PhantomData;

use serde_json::Value;
use swarmr_spec::Timestamp;
use swarmr_spec::extension::Amount;
use swarmr_spec::service::Labels;

use crate::json::{entries, is_zero, items, text};
use crate::{quantity, time};

/// The type of a field.
pub trait FromJson<'a> {
    fn from_json(json: &'a Value) -> Self;
}

/// A JSON value with the schema `S`. It is null if the field is missing.
#[derive(Debug)]
pub struct View<'a, S>(&'a Value, PhantomData<S>);

impl<'a, S> View<'a, S> {
    pub const fn new(json: &'a Value) -> Self {
        Self(json, PhantomData)
    }

    pub const fn edit(json: &mut Value) -> Edit<'_, Self> {
        Edit::new(json, None)
    }

    pub const fn json(self) -> &'a Value {
        self.0
    }

    pub fn is_set(self) -> bool {
        !self.0.is_null()
    }

    pub fn if_set(self) -> Option<Self> {
        self.is_set().then_some(self)
    }

    /// Returns `other` if this value is missing.
    pub fn or(self, other: Self) -> Self {
        self.if_set().unwrap_or(other)
    }
}

impl<S> Clone for View<'_, S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S> Copy for View<'_, S> {}

impl<S> Default for View<'_, S> {
    fn default() -> Self {
        Self::new(&Value::Null)
    }
}

impl<S> PartialEq for View<'_, S> {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl<'a, S> FromJson<'a> for View<'a, S> {
    fn from_json(json: &'a Value) -> Self {
        Self::new(json)
    }
}

/// A value of type `T` that is being changed. Missing parents are created.
#[derive(Debug)]
pub struct Edit<'a, T> {
    /// The object that has the field, or without a key the value itself.
    parent: &'a mut Value,
    key: Option<&'static str>,
    value_type: PhantomData<T>,
}

impl<'a, T> Edit<'a, T> {
    const fn new(parent: &'a mut Value, key: Option<&'static str>) -> Self {
        Self {
            parent,
            key,
            value_type: PhantomData,
        }
    }

    /// Returns the value, which is created as null if it is missing.
    pub fn json(&mut self) -> &mut Value {
        match self.key {
            Some(key) => &mut self.parent[key],
            None => self.parent,
        }
    }

    pub fn set(&mut self, value: impl Into<Value>) {
        *self.json() = value.into();
    }

    /// Sets the field, or removes it if Kubernetes would leave the value out.
    pub fn set_unless_empty(&mut self, value: impl Into<Value>) {
        match value.into() {
            value if is_zero(&value) => drop(self.take()),
            value => self.set(value),
        }
    }

    /// Removes the field, and returns its value or null.
    pub fn take(&mut self) -> Value {
        match (self.key, &mut *self.parent) {
            (Some(key), Value::Object(fields)) => fields.remove(key).unwrap_or_default(),
            (Some(_), _) => Value::Null,
            (None, value) => value.take(),
        }
    }
}

impl<T> Edit<'_, List<'_, T>> {
    pub fn push(&mut self, item: Value) {
        match self.json() {
            Value::Array(list) => list.push(item),
            other => *other = Value::Array(vec![item]),
        }
    }
}

impl<'a, T> Edit<'_, List<'a, View<'a, T>>> {
    /// Keeps the items for which `keep` returns true. An empty list is left out.
    pub fn retain(&mut self, keep: impl Fn(View<'_, T>) -> bool) {
        let mut list = self.take();
        if let Value::Array(items) = &mut list {
            items.retain(|item| keep(View::new(item)));
        }
        self.set_unless_empty(list);
    }
}

impl<T> Edit<'_, Map<'_, T>> {
    pub fn insert(&mut self, key: &str, value: impl Into<Value>) {
        self.json()[key] = value.into();
    }
}

/// The items of a list.
#[derive(Debug, Clone)]
pub struct List<'a, T> {
    json: &'a Value,
    remaining: std::slice::Iter<'a, Value>,
    item: PhantomData<T>,
}

impl<'a, T> List<'a, T> {
    pub const fn json(&self) -> &'a Value {
        self.json
    }

    pub fn is_empty(&self) -> bool {
        self.remaining.len() == 0
    }
}

impl<'a> List<'a, &'a str> {
    pub fn to_strings(&self) -> Vec<String> {
        self.clone().map(str::to_owned).collect()
    }
}

impl<'a, T> FromJson<'a> for List<'a, T> {
    fn from_json(json: &'a Value) -> Self {
        Self {
            json,
            remaining: items(json).iter(),
            item: PhantomData,
        }
    }
}

impl<'a, T: FromJson<'a>> Iterator for List<'a, T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        self.remaining.next().map(T::from_json)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.remaining.size_hint()
    }
}

impl<'a, T: FromJson<'a>> DoubleEndedIterator for List<'a, T> {
    fn next_back(&mut self) -> Option<T> {
        self.remaining.next_back().map(T::from_json)
    }
}

impl<'a, T: FromJson<'a>> ExactSizeIterator for List<'a, T> {}

#[derive(Debug)]
pub struct MapOf<T>(PhantomData<T>);

/// An object whose keys the user chooses.
pub type Map<'a, T> = View<'a, MapOf<T>>;

impl<'a, T: FromJson<'a>> Map<'a, T> {
    /// Returns a key's value, or the zero value.
    pub fn get(self, key: &str) -> T {
        T::from_json(&self.0[key])
    }

    pub fn find(self, key: &str) -> Option<T> {
        self.0.get(key).map(T::from_json)
    }

    pub fn iter(self) -> impl Iterator<Item = (&'a str, T)> {
        entries(self.0).map(|(key, value)| (key.as_str(), T::from_json(value)))
    }

    pub fn len(self) -> usize {
        self.0.as_object().map_or(0, serde_json::Map::len)
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }
}

impl<'a> Map<'a, &'a str> {
    pub fn to_labels(self) -> Labels {
        let pairs = self.iter();
        pairs
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }
}

/// An amount of a resource, as it was written.
pub type Quantity<'a> = View<'a, quantity::Quantity>;

/// Amounts by the name of their resource.
pub type ResourceList<'a> = Map<'a, Quantity<'a>>;

impl<'a> Quantity<'a> {
    /// Returns it in thousandths.
    pub fn milli(self) -> Option<i64> {
        quantity::Quantity::from_json(self.0).map(|it| it.milli())
    }

    /// Returns it in whole units.
    pub fn whole(self) -> Option<i64> {
        quantity::Quantity::from_json(self.0).map(|it| it.whole())
    }

    pub fn as_str(self) -> &'a str {
        text(self.0)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IntOrString<'a> {
    Int(i64),
    String(&'a str),
}

impl IntOrString<'_> {
    /// Parses a number of pods or a percentage.
    pub fn amount(self) -> Option<Amount> {
        match self {
            Self::Int(count) => count.try_into().ok().map(Amount::Count),
            Self::String(text) => text.parse().ok(),
        }
    }
}

impl fmt::Display for IntOrString<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Int(number) => number.fmt(f),
            Self::String(text) => text.fmt(f),
        }
    }
}

/// Converts a number to the type that the caller needs. Returns `None` if it does not fit.
pub fn checked<T: TryFrom<i64>>(number: Option<i64>) -> Option<T> {
    number?.try_into().ok()
}

macro_rules! scalars {
    ($($scalar:ty => $read:expr,)*) => {$(
        impl<'a> FromJson<'a> for $scalar {
            fn from_json(json: &'a Value) -> Self {
                let read: fn(&'a Value) -> Self = $read;
                read(json)
            }
        }
    )*};
}

scalars! {
    &'a Value => |json| json,
    &'a str => text,
    Option<&'a str> => Value::as_str,
    bool => |json| json.as_bool().unwrap_or(false),
    Option<bool> => Value::as_bool,
    Option<i64> => Value::as_i64,
    Option<f64> => Value::as_f64,
    Option<Timestamp> => |json| time::parse(json.as_str()?),
    Option<IntOrString<'a>> => |json| {
        let number = json.as_i64().map(IntOrString::Int);
        number.or(json.as_str().map(IntOrString::String))
    },
}

macro_rules! views {
    ($($(#[$doc:meta])* $name:ident { $($method:ident $key:literal: $field:ty,)* })*) => {
        mod schemas {
            $(#[derive(Debug)] pub struct $name;)*
        }
        $(
            $(#[$doc])*
            pub type $name<'a> = View<'a, schemas::$name>;

            // The methods are inline so that no code is generated for the many that nothing calls.
            impl<'a> $name<'a> {
                $(#[inline] pub fn $method(self) -> $field { FromJson::from_json(&self.0[$key]) })*
            }

            impl<'a> Edit<'_, $name<'a>> {
                $(#[inline] pub fn $method(&mut self) -> Edit<'_, $field> { Edit::new(self.json(), Some($key)) })*
            }
        )*
    };
}

pub use self::built_in::*;

#[expect(clippy::should_implement_trait, reason = "Kubernetes names the fields")]
mod built_in {
    use super::{Edit, FromJson, IntOrString, List, Map, Quantity, Timestamp, Value, View};

    include!(concat!(env!("OUT_DIR"), "/k8s.rs"));
}

views! {
    /// An object of any kind.
    Object {
        api_version "apiVersion": &'a str,
        kind "kind": &'a str,
        metadata "metadata": ObjectMeta<'a>,
        spec "spec": &'a Value,
        status "status": ObjectStatus<'a>,
    }
    /// The fields that the status of several kinds has.
    ObjectStatus {
        conditions "conditions": List<'a, Condition<'a>>,
        load_balancer "loadBalancer": LoadBalancerStatus<'a>,
        phase "phase": &'a str,
    }
    /// A Deployment, ReplicaSet, StatefulSet, DaemonSet or Job.
    Workload {
        metadata "metadata": ObjectMeta<'a>,
        spec "spec": WorkloadSpec<'a>,
        status "status": ReplicaSetStatus<'a>,
    }
    WorkloadSpec {
        min_ready_seconds "minReadySeconds": Option<i64>,
        replicas "replicas": Option<i64>,
        revision_history_limit "revisionHistoryLimit": Option<i64>,
        selector "selector": LabelSelector<'a>,
        template "template": PodTemplateSpec<'a>,
    }
}

/// Returns the metadata of an object of any kind.
pub fn metadata(object: &Value) -> ObjectMeta<'_> {
    Object::new(object).metadata()
}

impl ObjectMeta<'_> {
    pub fn is_deleting(self) -> bool {
        self.deletion_timestamp().is_some()
    }
}

impl<'a> PodSpec<'a> {
    /// Returns the init containers and then the other containers.
    pub fn all_containers(self) -> impl Iterator<Item = Container<'a>> + Clone {
        self.init_containers().chain(self.containers())
    }
}

impl<'a> Ingress<'a> {
    /// Returns the class that the field names, or else the older annotation.
    pub fn class_name(self) -> Option<&'a str> {
        let annotated = self
            .metadata()
            .annotations()
            .find("kubernetes.io/ingress.class");
        self.spec().ingress_class_name().or(annotated)
    }
}

impl Container<'_> {
    /// Returns whether an init container keeps running beside the others.
    pub fn is_sidecar(self) -> bool {
        self.restart_policy() == Some("Always")
    }
}

impl<'a> ResourceRequirements<'a> {
    pub fn list(self, bound: Bound) -> ResourceList<'a> {
        match bound {
            Bound::Request => self.requests(),
            Bound::Limit => self.limits(),
        }
    }
}

impl<'a> Edit<'_, ResourceRequirements<'a>> {
    pub fn list(&mut self, bound: Bound) -> Edit<'_, ResourceList<'a>> {
        match bound {
            Bound::Request => self.requests(),
            Bound::Limit => self.limits(),
        }
    }
}

/// One of a container's two lists of resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bound {
    Request,
    Limit,
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Request => "request",
            Self::Limit => "limit",
        })
    }
}

/// Returns the init containers and then the other containers of a pod spec, to change them.
pub fn containers_mut(pod: &mut Value) -> impl Iterator<Item = &mut Value> {
    let fields = pod.as_object_mut().into_iter().flatten();
    let lists = fields.filter(|(key, _)| matches!(key.as_str(), "initContainers" | "containers"));
    lists.filter_map(|(_, list)| list.as_array_mut()).flatten()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn missing_fields_read_as_zero_values() {
        let json =
            json!({"spec": {"hostIPC": true, "containers": [{"ports": [{"containerPort": 80}]}]}});
        let pod = Pod::new(&json);
        assert!(pod.spec().host_ipc() && !pod.spec().host_pid());
        assert_eq!(pod.metadata().name(), "");
        assert_eq!(pod.spec().automount_service_account_token(), None);
        let ports = pod.spec().all_containers().flat_map(Container::ports);
        assert_eq!(
            Vec::from_iter(ports.map(ContainerPort::container_port)),
            [Some(80)]
        );
    }

    #[test]
    fn editing_creates_the_parents_of_a_field() {
        let mut json = json!({"kind": "Pod"});
        Pod::edit(&mut json).metadata().labels().insert("a", "b");
        Pod::edit(&mut json)
            .spec()
            .volumes()
            .push(json!({"name": "v"}));
        let spec = json!({"volumes": [{"name": "v"}]});
        assert_eq!(
            json,
            json!({"kind": "Pod", "metadata": {"labels": {"a": "b"}}, "spec": spec})
        );
    }
}
