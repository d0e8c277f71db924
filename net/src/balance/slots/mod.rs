//! The backend slots of every VIP and published port, and the element edits that a change of
//! backends requires. A slot is a numbered map entry that points to one backend. Pure.
//!
//! The table can change while the kernel evaluates a packet, so the packet's first lookup may see
//! the old elements and its next lookup the new ones. Every element that the old state can still
//! select therefore stays until the next change. For example, a service that moves to a `Class`
//! with fewer slots also stays in the set of its previous class, whose rule comes later in the
//! chain. Its surplus slots are pointed at containers that are still serving.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::element::{Class, Edit, Element};
use super::segment::FamilyInputs;
use super::subnets::Subnets;
use super::{Address, DesiredPort, DesiredVip, DesiredVipPort, PortBinding};

/// Maximum length of the service name in an element's comment.
const COMMENT_CHARS: usize = 60;

/// A load-balanced destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Key<A> {
    Service(A),
    Port(PortBinding),
    VipPort(PortBinding),
}

/// A container's address and port. The port is 0 for a VIP that does not map ports.
type Backend<A> = (A, u16);

/// The backend slots of one VIP or published port, as stored in the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
struct KeySlots<A> {
    comment: String,
    class: Option<Class>,
    /// The previous class, if it was larger. The key stays in that class's set until the next
    /// change, for packets that are being evaluated during the update.
    trailing: Option<Class>,
    /// The backend in each slot. Only the first `count` slots are picked.
    slots: Vec<Backend<A>>,
    count: usize,
}

/// The backend slots of all VIPs and published ports.
#[derive(Debug)]
pub(super) struct BackendSlots<A> {
    subnets: Subnets<A>,
    vips: Vec<DesiredVip<A>>,
    vip_ports: Vec<DesiredVipPort<A>>,
    published: Vec<DesiredPort<A>>,
    local_vips: Vec<A>,
    local_containers: BTreeSet<A>,
    key_slots: BTreeMap<Key<A>, KeySlots<A>>,
    /// Reference counts of VIPs and of serving containers.
    addresses: BTreeMap<A, u32>,
    backends: BTreeMap<A, u32>,
    services: BTreeSet<Class>,
    ports: BTreeSet<Class>,
    mapped: BTreeSet<Class>,
}

/// The edits that result from a change of the desired state.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Change<A> {
    pub(super) edits: Vec<Edit<A>>,
    /// Some address is no longer a backend of any service or port.
    pub(super) left: bool,
}

impl<A> Default for BackendSlots<A> {
    fn default() -> Self {
        Self {
            subnets: Subnets::default(),
            vips: Vec::new(),
            vip_ports: Vec::new(),
            published: Vec::new(),
            local_vips: Vec::new(),
            local_containers: BTreeSet::new(),
            key_slots: BTreeMap::new(),
            addresses: BTreeMap::new(),
            backends: BTreeMap::new(),
            services: BTreeSet::new(),
            ports: BTreeSet::new(),
            mapped: BTreeSet::new(),
        }
    }
}

impl<A> Default for Change<A> {
    fn default() -> Self {
        Self {
            edits: Vec::new(),
            left: false,
        }
    }
}

impl<A: Address> BackendSlots<A> {
    /// Updates the slots to match `inputs` and returns the edits. A backend that is on no overlay is
    /// unreachable and is left out.
    pub(super) fn sync(&mut self, inputs: &FamilyInputs<'_, A>) -> Change<A> {
        let mut change = Change::default();
        let subnets = Subnets::of(&inputs.segments);
        // A change of subnets can change the reachability of any backend.
        let resync_all = self.subnets != subnets;
        // These VIPs are local addresses of the bridges, so they belong in the VIP set whether or
        // not a service uses them.
        self.sync_local_vips(&inputs.local_vips, &mut change);
        self.sync_local_containers(inputs.local_containers, &mut change);
        let (gone, added) = changed_ranges(&self.vips, &inputs.vips, resync_all);
        let added = &inputs.vips[added];
        let gone: Vec<_> = self.vips.splice(gone, added.iter().cloned()).collect();
        let kept: BTreeSet<A> = added.iter().map(|it| it.address).collect();
        for vip in gone.iter().filter(|it| !kept.contains(&it.address)) {
            self.place(Key::Service(vip.address), None, &mut change);
        }
        // Addresses are looked up in the new subnets from here on.
        self.subnets = subnets;
        for vip in added {
            self.update_vip(vip, &mut change);
        }
        let (gone, added) = changed_ranges(&self.published, &inputs.published, resync_all);
        let added = &inputs.published[added];
        let gone: Vec<_> = self.published.splice(gone, added.iter().cloned()).collect();
        let kept: BTreeSet<_> = added.iter().map(DesiredPort::binding).collect();
        for port in gone.iter().map(DesiredPort::binding) {
            if !kept.contains(&port) {
                self.place(Key::Port(port), None, &mut change);
            }
        }
        for port in added {
            self.update_port(port, &mut change);
        }
        self.sync_vip_ports(&inputs.vip_ports, resync_all, &mut change);
        change
    }

    fn sync_vip_ports(
        &mut self,
        desired: &[DesiredVipPort<A>],
        resync_all: bool,
        change: &mut Change<A>,
    ) {
        let key = |port: &DesiredVipPort<A>| {
            Key::VipPort(PortBinding {
                protocol: port.protocol,
                port: port.port,
                host_ip: Some(port.address.into()),
            })
        };
        let (gone, added) = changed_ranges(&self.vip_ports, desired, resync_all);
        let added = &desired[added];
        let gone: Vec<_> = self.vip_ports.splice(gone, added.iter().cloned()).collect();
        let kept: BTreeSet<_> = added.iter().map(key).collect();
        for key in gone.iter().map(key).filter(|it| !kept.contains(it)) {
            self.place(key, None, change);
        }
        for port in added {
            let backends = port.backends.iter().copied();
            let to_nodes = port.to_nodes && self.subnets.observed(port.address);
            let reachable = backends.filter(|(it, _)| {
                self.subnets.join(port.address, *it) || (to_nodes && !self.subnets.observed(*it))
            });
            let key_slots =
                self.compute_slots(key(port), reachable.collect(), port.sticky, &port.name);
            self.place(key(port), Some(key_slots), change);
        }
    }

    /// Returns the classes that the ports of VIPs use or have used.
    pub(super) fn vip_port_classes(&self) -> &BTreeSet<Class> {
        &self.mapped
    }

    /// Returns the classes that are or have been in use: first those of VIPs, then those of
    /// published ports.
    pub(super) fn classes(&self) -> (&BTreeSet<Class>, &BTreeSet<Class>) {
        (&self.services, &self.ports)
    }

    /// Returns all elements that should be in the kernel.
    pub(super) fn elements(&self) -> Vec<Element<A>> {
        let key_slots = self.key_slots.iter();
        let key_slots = key_slots.flat_map(|(key, key_slots)| key_slots.elements(*key));
        let addresses = self.addresses.keys().copied().map(Element::VipAddress);
        let backends = self.backends.keys().copied().map(Element::HairpinBackend);
        let local = self.local_containers.iter().copied();
        let local = local.map(Element::LocalContainer);
        key_slots
            .chain(addresses)
            .chain(backends)
            .chain(local)
            .collect()
    }

    fn sync_local_containers(&mut self, containers: &[A], change: &mut Change<A>) {
        let before = std::mem::replace(
            &mut self.local_containers,
            containers.iter().copied().collect(),
        );
        let gone = before.difference(&self.local_containers);
        let added = self.local_containers.difference(&before);
        let edits = &mut change.edits;
        edits.extend(gone.map(|it| Edit::Delete(Element::LocalContainer(*it))));
        edits.extend(added.map(|it| Edit::Add(Element::LocalContainer(*it))));
    }

    fn sync_local_vips(&mut self, local_vips: &[A], change: &mut Change<A>) {
        if local_vips == self.local_vips {
            return;
        }
        for address in local_vips {
            increment_refcount(&mut self.addresses, *address, Element::VipAddress, change);
        }
        for address in std::mem::replace(&mut self.local_vips, local_vips.to_vec()) {
            decrement_refcount(&mut self.addresses, address, Element::VipAddress, change);
        }
    }

    fn update_vip(&mut self, vip: &DesiredVip<A>, change: &mut Change<A>) {
        let key = Key::Service(vip.address);
        if !self.subnets.observed(vip.address) {
            return self.place(key, None, change);
        }
        let backends = vip.backends.iter().copied();
        let reachable = backends.filter(|it| self.subnets.join(vip.address, *it));
        let reachable = reachable.map(|it| (it, 0)).collect();
        let key_slots = self.compute_slots(key, reachable, vip.sticky, &vip.name);
        self.place(key, Some(key_slots), change);
    }

    fn update_port(&mut self, port: &DesiredPort<A>, change: &mut Change<A>) {
        let key = Key::Port(port.binding());
        let backends = port.backends.iter().copied();
        let targets: BTreeMap<A, u16> = port.targets.iter().copied().collect();
        let reachable = backends.filter(|it| self.subnets.observed(*it));
        let reachable = reachable.map(|it| (it, *targets.get(&it).unwrap_or(&port.target_port)));
        let key_slots = self.compute_slots(key, reachable.collect(), port.sticky, &port.name);
        self.place(key, Some(key_slots), change);
    }

    /// Computes the new slots for `key` from its current ones.
    fn compute_slots(
        &self,
        key: Key<A>,
        mut backends: Vec<Backend<A>>,
        sticky: bool,
        name: &str,
    ) -> KeySlots<A> {
        backends.sort_unstable();
        let before = self.key_slots.get(&key);
        let (before_slots, before_class) = match before {
            Some(before) => (before.selectable(), before.class),
            None => (&[][..], None),
        };
        // Sticky slots must be in the same order on every host. Otherwise each remaining backend
        // keeps its slot.
        let mut slots = if sticky {
            backends
        } else {
            assign_slots(before_slots, backends)
        };
        let count = slots.len();
        let class = u32::try_from(count).ok().filter(|count| *count > 0);
        let class = class.map(|slots| Class::of(sticky, slots));
        if count > 0 {
            let required = before_class.map_or(0, Class::required_slots);
            for place in count..required as usize {
                slots.push(slots[place % count]);
            }
        }
        KeySlots {
            comment: comment(name),
            class,
            trailing: before_class.filter(|it| class.is_some_and(|class| class < *it)),
            slots,
            count,
        }
    }

    /// Sets or removes the slots for `key` and records the edits.
    fn place(&mut self, key: Key<A>, key_slots: Option<KeySlots<A>>, change: &mut Change<A>) {
        let before = self.key_slots.remove(&key);
        // Count the new references first, so that an address that stays in use never loses its
        // element.
        if let Some(key_slots) = &key_slots {
            let classes = match key {
                Key::Service(_) => &mut self.services,
                Key::Port(_) => &mut self.ports,
                Key::VipPort(_) => &mut self.mapped,
            };
            classes.extend(key_slots.class);
            if let Key::Service(address) = key {
                increment_refcount(&mut self.addresses, address, Element::VipAddress, change);
            }
            for address in key_slots.distinct() {
                increment_refcount(&mut self.backends, address, Element::HairpinBackend, change);
            }
        }
        if let Some(before) = &before {
            if let Key::Service(address) = key {
                decrement_refcount(&mut self.addresses, address, Element::VipAddress, change);
            }
            for address in before.distinct() {
                let gone = decrement_refcount(
                    &mut self.backends,
                    address,
                    Element::HairpinBackend,
                    change,
                );
                change.left |= gone;
            }
        }
        if before != key_slots {
            let elements = |it: &Option<KeySlots<A>>| -> BTreeSet<Element<A>> {
                it.iter().flat_map(|it| it.elements(key)).collect()
            };
            let old = elements(&before);
            let new = elements(&key_slots);
            let gone = old.difference(&new).cloned().map(Edit::Delete);
            change.edits.extend(gone);
            let added = new.difference(&old).cloned().map(Edit::Add);
            change.edits.extend(added);
        }
        if let Some(key_slots) = key_slots {
            self.key_slots.insert(key, key_slots);
        }
    }
}

impl<A: Address> KeySlots<A> {
    /// Returns the slots that can be picked for new connections.
    fn selectable(&self) -> &[Backend<A>] {
        &self.slots[..self.count]
    }

    fn distinct(&self) -> BTreeSet<A> {
        self.selectable()
            .iter()
            .map(|(address, _)| *address)
            .collect()
    }

    fn elements(&self, key: Key<A>) -> Vec<Element<A>> {
        let mut elements = Vec::new();
        if let Key::Port(port) = key {
            elements.push(Element::Held(port));
        }
        for class in self.class.into_iter().chain(self.trailing) {
            let comment = self.comment.clone();
            elements.push(match key {
                Key::Service(address) => Element::Service {
                    class,
                    address,
                    comment,
                },
                Key::Port(port) => Element::Port {
                    class,
                    port,
                    comment,
                },
                Key::VipPort(port) => Element::VipPort {
                    class,
                    port,
                    comment,
                },
            });
        }
        for (place, &(address, target)) in (0..).zip(&self.slots) {
            elements.push(match key {
                Key::Service(service) => Element::Backend {
                    service,
                    place,
                    address,
                },
                Key::Port(port) => Element::PortBackend {
                    port,
                    place,
                    address,
                    target,
                },
                Key::VipPort(port) => Element::VipPortBackend {
                    port,
                    place,
                    address,
                    target,
                },
            });
        }
        elements
    }
}

/// Assigns `backends` to slots with as few changes from `before` as possible.
fn assign_slots<A: Copy + Ord>(before: &[A], backends: Vec<A>) -> Vec<A> {
    let mut left: BTreeMap<A, usize> = BTreeMap::new();
    for backend in &backends {
        *left.entry(*backend).or_default() += 1;
    }
    let mut slots: Vec<Option<A>> = before
        .iter()
        .take(backends.len())
        .map(|backend| {
            let count = left.get_mut(backend).filter(|count| **count > 0)?;
            *count -= 1;
            Some(*backend)
        })
        .collect();
    slots.resize(backends.len(), None);
    let others = left
        .into_iter()
        .flat_map(|(backend, count)| std::iter::repeat_n(backend, count));
    let mut others = others.collect::<Vec<_>>().into_iter();
    let filled = slots
        .into_iter()
        .map(|place| place.or_else(|| others.next()));
    filled.flatten().collect()
}

/// Returns the index ranges of `old` and `new` that remain after removing their common prefix and
/// suffix. If `resync_all` is set, returns the full ranges.
fn changed_ranges<T: PartialEq>(
    old: &[T],
    new: &[T],
    resync_all: bool,
) -> (Range<usize>, Range<usize>) {
    if resync_all {
        return (0..old.len(), 0..new.len());
    }
    let both = old.iter().zip(new);
    let begin = both.take_while(|(old, new)| old == new).count();
    let both = old[begin..].iter().rev().zip(new[begin..].iter().rev());
    let end = both.take_while(|(old, new)| old == new).count();
    (begin..old.len() - end, begin..new.len() - end)
}

fn increment_refcount<A: Address>(
    counts: &mut BTreeMap<A, u32>,
    address: A,
    element: fn(A) -> Element<A>,
    change: &mut Change<A>,
) {
    let count = counts.entry(address).or_default();
    *count += 1;
    if *count == 1 {
        change.edits.push(Edit::Add(element(address)));
    }
}

/// Decrements the reference count and returns whether it reached zero.
fn decrement_refcount<A: Address>(
    counts: &mut BTreeMap<A, u32>,
    address: A,
    element: fn(A) -> Element<A>,
    change: &mut Change<A>,
) -> bool {
    let Some(count) = counts.get_mut(&address) else {
        return false;
    };
    *count -= 1;
    let gone = *count == 0;
    if gone {
        counts.remove(&address);
        change.edits.push(Edit::Delete(element(address)));
    }
    gone
}

fn comment(name: &str) -> String {
    let plain = |it: &char| it.is_ascii_alphanumeric() || matches!(it, '.' | '_' | '-');
    name.chars().filter(plain).take(COMMENT_CHARS).collect()
}

#[cfg(test)]
mod tests;
