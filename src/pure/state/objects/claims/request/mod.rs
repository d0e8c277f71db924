//! Matches a spec's requests for generic resources and devices against a node.

use std::collections::BTreeSet;
use std::fmt;

use swarmr_spec::ServiceSpec;
use swarmr_spec::device::{Device, DeviceMapping, DeviceRequest};
use swarmr_spec::generic::GenericResource;

use super::{ClaimedDevice, ClaimedResources, Claims};
use crate::objects::node::NodeDescription;
use crate::objects::quota::generic_amount;

/// The generic resources and devices that each task of a spec requires. Empty for most specs.
#[derive(Debug, Clone, Copy, Default)]
pub struct ResourceRequest<'a> {
    generic: &'a [GenericResource],
    mappings: &'a [DeviceMapping],
    requests: &'a [DeviceRequest],
}

/// A requirement that a node cannot satisfy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shortage {
    /// Fewer units of a generic resource are free than requested.
    Generic { kind: String, asked: i64, free: i64 },
    /// A resource that was requested by name is taken or does not exist.
    Named {
        kind: String,
        name: String,
        exists: bool,
    },
    /// Fewer devices are free than requested. `asked` is `None` if all of them were requested.
    Devices {
        kind: String,
        asked: Option<usize>,
        free: usize,
    },
    /// A specific device is taken or does not exist.
    Device { name: String, exists: bool },
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = |exists: bool| {
            if exists {
                "is in use"
            } else {
                "does not exist"
            }
        };
        match self {
            Self::Generic { kind, asked, free } => {
                write!(f, "{kind}: {asked} requested, {free} free")
            }
            Self::Named { kind, name, exists } => write!(f, "{kind}={name} {}", state(*exists)),
            Self::Devices {
                kind,
                asked: Some(asked),
                free,
            } => write!(f, "devices {kind}: {asked} requested, {free} free"),
            Self::Devices {
                kind,
                asked: None,
                free,
            } => write!(f, "devices {kind}: all requested, {free} free"),
            Self::Device { name, exists } => write!(f, "device {name} {}", state(*exists)),
        }
    }
}

impl<'a> ResourceRequest<'a> {
    pub fn of(spec: &'a ServiceSpec) -> Self {
        let reservations = spec
            .task_template
            .resources
            .as_ref()
            .and_then(|resources| resources.reservations.as_ref());
        let extension = spec.swarmr.as_ref();
        Self {
            generic: reservations.map_or(&[], |resources| &resources.generic_resources),
            mappings: extension.map_or(&[], |extension| &extension.devices),
            requests: extension.map_or(&[], |extension| &extension.device_requests),
        }
    }

    pub const fn is_empty(&self) -> bool {
        self.generic.is_empty() && self.mappings.is_empty() && self.requests.is_empty()
    }

    /// Returns the requested amounts with their kinds. Devices that are mapped by path have no kind
    /// until they are allocated.
    pub(crate) fn amounts(self) -> impl Iterator<Item = (&'a str, i64)> {
        let devices = self.requests.iter().map(|request| {
            let named = i64::try_from(request.device_ids.len()).unwrap_or(i64::MAX);
            (request.kind(), named.max(request.count).max(1))
        });
        self.generic.iter().map(generic_amount).chain(devices)
    }

    /// Returns whether a node has enough free resources.
    pub fn fits(&self, node: &NodeDescription, taken: &ClaimedResources) -> bool {
        self.is_empty() || self.claim(node, taken).is_ok()
    }

    /// Computes a task's allocation on a node, always taking the first free resources in the node's
    /// order. The error lists everything that is missing.
    pub fn claim(
        &self,
        node: &NodeDescription,
        taken: &ClaimedResources,
    ) -> Result<Claims, Vec<Shortage>> {
        if self.is_empty() {
            return Ok(Claims::default());
        }
        let mut allocator = Allocator {
            node,
            taken,
            claims: Claims::default(),
            assigned: BTreeSet::new(),
            shortages: Vec::new(),
        };
        // Allocate resources that are requested by name first, because a request for a count can
        // use any that remain.
        for resource in self.generic {
            if let GenericResource::Named(named) = resource {
                allocator.name(&named.kind, &named.value, resource);
            }
        }
        for resource in self.generic {
            if let GenericResource::Discrete(discrete) = resource {
                allocator.count(&discrete.kind, discrete.value);
            }
        }
        for mapping in self.mappings {
            allocator.map(mapping);
        }
        let by_id = |request: &DeviceRequest| !request.device_ids.is_empty();
        for chosen in [true, false] {
            for (index, request) in self.requests.iter().enumerate() {
                if by_id(request) == chosen {
                    allocator.request(index, request);
                }
            }
        }
        if allocator.shortages.is_empty() {
            allocator
                .claims
                .devices
                .sort_by_key(|device| device.request);
            Ok(allocator.claims)
        } else {
            Err(allocator.shortages)
        }
    }
}

struct Allocator<'a> {
    node: &'a NodeDescription,
    taken: &'a ClaimedResources,
    claims: Claims,
    /// The devices that are already in `claims`, by kind and ID.
    assigned: BTreeSet<(&'a str, &'a str)>,
    shortages: Vec<Shortage>,
}

impl<'a> Allocator<'a> {
    fn name(&mut self, kind: &str, name: &str, resource: &GenericResource) {
        let exists = self.node.generic_resources.contains(resource);
        if exists && self.is_free(kind, name, resource) {
            self.claims.generic.push(resource.clone());
        } else {
            self.shortages.push(Shortage::Named {
                kind: kind.to_owned(),
                name: name.to_owned(),
                exists,
            });
        }
    }

    fn is_free(&self, kind: &str, name: &str, resource: &GenericResource) -> bool {
        !self.taken.has_name(kind, name) && !self.claims.generic.contains(resource)
    }

    /// Allocates `asked` units of a kind, which the node may offer as a count or as named
    /// resources.
    fn count(&mut self, kind: &str, asked: i64) {
        let named: Vec<GenericResource> = self
            .node
            .generic_resources
            .iter()
            .filter(|resource| match resource {
                GenericResource::Named(named) => {
                    named.kind == kind && self.is_free(kind, &named.value, resource)
                }
                GenericResource::Discrete(_) => false,
            })
            .cloned()
            .collect();
        let counted = self.node.count_of(kind) - self.taken.count(kind) - self.counted(kind);
        let names = i64::try_from(named.len()).unwrap_or(i64::MAX);
        if counted >= asked {
            let assigned = GenericResource::discrete(kind, asked);
            self.claims.generic.push(assigned);
        } else if names >= asked {
            let needed = usize::try_from(asked).unwrap_or(0);
            self.claims.generic.extend(named.into_iter().take(needed));
        } else {
            self.shortages.push(Shortage::Generic {
                kind: kind.to_owned(),
                asked,
                free: counted.max(names).max(0),
            });
        }
    }

    /// Returns how many units of a counted kind have been allocated so far.
    fn counted(&self, kind: &str) -> i64 {
        let of_kind = self.claims.generic.iter().map(|assigned| match assigned {
            GenericResource::Discrete(discrete) if discrete.kind == kind => discrete.value,
            _ => 0,
        });
        of_kind.sum()
    }

    fn map(&mut self, mapping: &DeviceMapping) {
        let node = self.node;
        let covered = || node.devices.iter().filter(|device| mapping.covers(device));
        let exists = covered().next().is_some();
        if !exists || !covered().all(|device| self.is_available(device)) {
            self.shortages.push(Shortage::Device {
                name: mapping.path_on_host.clone(),
                exists,
            });
            return;
        }
        for device in covered() {
            self.assign_device(device, None);
        }
    }

    fn request(&mut self, index: usize, request: &DeviceRequest) {
        let node = self.node;
        let matching = || {
            node.devices
                .iter()
                .filter(|device| request.may_take(device))
        };
        for id in &request.device_ids {
            match matching().find(|device| device.id == *id) {
                Some(device) if self.is_available(device) => {
                    self.assign_device(device, Some(index))
                }
                found => self.shortages.push(Shortage::Device {
                    name: format!("{}={id}", request.kind()),
                    exists: found.is_some(),
                }),
            }
        }
        if !request.device_ids.is_empty() {
            return;
        }
        let free: Vec<&'a Device> = matching()
            .filter(|device| self.is_available(device))
            .collect();
        let all = matching().count();
        // A request for all devices needs at least one.
        let asked = usize::try_from(request.count).ok();
        let needed = asked.unwrap_or_else(|| all.max(1));
        if free.len() < needed {
            self.shortages.push(Shortage::Devices {
                kind: request.kind().to_owned(),
                asked,
                free: free.len(),
            });
            return;
        }
        for device in free.into_iter().take(needed) {
            self.assign_device(device, Some(index));
        }
    }

    fn is_available(&self, device: &Device) -> bool {
        self.taken.is_available(device)
            && (device.shared
                || !self
                    .assigned
                    .contains(&(device.kind.as_str(), device.id.as_str())))
    }

    fn assign_device(&mut self, device: &'a Device, request: Option<usize>) {
        self.assigned.insert((&device.kind, &device.id));
        self.claims.devices.push(ClaimedDevice {
            kind: device.kind.clone(),
            id: device.id.clone(),
            request,
        });
    }
}

#[cfg(test)]
mod tests;
