//! Counts the objects of a snapshot while it is read, and keeps none of them. Every backup is
//! verified by a running manager, which may have no memory for a second copy of its state.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{DeserializeOwned, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::{Cluster, Config, Network, Node, Secret, Service, Task};

/// The fields of a snapshot that [`super::Contents`] reports.
#[derive(Deserialize)]
pub(super) struct Summary {
    pub(super) index: u64,
    pub(super) cluster: Option<Cluster>,
    pub(super) nodes: Count<Node>,
    pub(super) services: Count<Service>,
    pub(super) tasks: Count<Task>,
    pub(super) networks: Count<Network>,
    pub(super) configs: Count<Config>,
    #[serde(default)]
    pub(super) secrets: Count<Secret>,
}

trait Counted: DeserializeOwned {
    fn counts(&self) -> bool {
        true
    }
}

impl Counted for Node {}
impl Counted for Service {}
impl Counted for Network {}

impl Counted for Task {
    fn counts(&self) -> bool {
        !self.has_ended()
    }
}

impl Counted for Config {
    fn counts(&self) -> bool {
        !self.superseded
    }
}

impl Counted for Secret {
    fn counts(&self) -> bool {
        !self.superseded
    }
}

/// The number of objects in a list.
pub(super) struct Count<T>(pub(super) usize, PhantomData<T>);

impl<T> Default for Count<T> {
    fn default() -> Self {
        Self(0, PhantomData)
    }
}

impl<'de, T: Counted> Deserialize<'de> for Count<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self::default())
    }
}

impl<'de, T: Counted> Visitor<'de> for Count<T> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut objects: A) -> Result<Self, A::Error> {
        while let Some(object) = objects.next_element::<T>()? {
            self.0 += usize::from(object.counts());
        }
        Ok(self)
    }
}
