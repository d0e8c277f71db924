//! Allocation of subnets and VNIs to networks.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};

use swarmr_spec::NetworkSpec;
use swarmr_spec::network::{DEFAULT_POOL, Subnet};
use swarmr_spec::subnet6::Subnet6;

use super::conflicts::UsedRanges;
use super::prefix_set::PrefixSet;
use crate::objects::host_network::Prefix;
use crate::objects::rejected::Rejected;
use crate::{Feature, State};

/// VNIs of overlay networks: Docker's range.
const FIRST_VNI: u32 = 4_096;
const LAST_VNI: u32 = (1 << 24) - 1;
/// The address at which subnet allocation starts in the default pool. It avoids the ranges that
/// clouds, offices, VPNs and other container platforms favour: the start of 10.0.0.0/8, round
/// numbers, and 10.128.0.0/9.
const DEFAULT_POOL_START: Ipv4Addr = Ipv4Addr::new(10, 57, 0, 0);

impl State {
    /// Allocates the subnets and the VNI of a new network.
    pub(super) fn allocate_network(
        &self,
        spec: &NetworkSpec,
    ) -> Result<(Subnet, Option<Subnet6>, u32), Rejected> {
        let taken: BTreeSet<u32> = self.networks.values().map(|network| network.vni).collect();
        let vni = (FIRST_VNI..=LAST_VNI).find(|vni| !taken.contains(vni));
        let vni = vni.ok_or_else(|| Rejected::Invalid {
            field: "network".to_owned(),
            problem: "every VXLAN network identifier is taken".to_owned(),
        })?;
        let used = self.used_ranges();
        let subnet = match spec.subnet_asked(false) {
            Some(requested) => self.requested_subnet(requested)?,
            None => self.free_subnet(&used)?,
        };
        let subnet6 = if spec.enable_ipv6 {
            Some(self.allocate_subnet6(spec, subnet, vni)?)
        } else {
            None
        };
        for range in Prefix::of_network(subnet, subnet6) {
            if let Some(with) = used.overlap(range) {
                return Err(Rejected::Invalid {
                    field: "IPAM.Config.Subnet".to_owned(),
                    problem: format!("{range} overlaps {with}; choose another --subnet"),
                });
            }
        }
        Ok((subnet, subnet6, vni))
    }

    /// Allocates the IPv6 subnet that accompanies `subnet`: the requested one, or else one that is
    /// unique to this cluster and network.
    fn allocate_subnet6(
        &self,
        spec: &NetworkSpec,
        subnet: Subnet,
        vni: u32,
    ) -> Result<Subnet6, Rejected> {
        let invalid = |problem| Rejected::Invalid {
            field: "IPAM.Config.Subnet".to_owned(),
            problem,
        };
        let subnet6 = match spec.subnet_asked(true) {
            Some(requested) => requested
                .parse::<Subnet6>()
                .map_err(|error| invalid(error.to_string()))?,
            None => self.unique_local(vni),
        };
        if !subnet6.is_as_large_as(subnet) {
            return Err(invalid(format!(
                "{subnet6} has fewer addresses than {subnet}: every address of one has its twin \
                 in the other; choose a larger IPv6 subnet, such as a /64"
            )));
        }
        let overlapping = self.networks.values().find_map(|network| {
            let taken = network.subnet6.filter(|taken| taken.overlaps(&subnet6))?;
            Some((network.name().to_owned(), taken))
        });
        match overlapping {
            Some((by, taken)) => Err(Rejected::Subnet6Overlaps {
                subnet: subnet6,
                by,
                taken,
            }),
            None => Ok(subnet6),
        }
    }

    /// Derives a unique local /64 (RFC 4193). Its 56 unique bits are the cluster ID folded to 32
    /// bits, followed by the VNI.
    fn unique_local(&self, vni: u32) -> Subnet6 {
        let id = self.cluster.as_ref().map_or(0, |cluster| cluster.id.bits());
        let folded = (0..4).fold(0, |folded, word| folded ^ (id >> (32 * word)) & 0xffff_ffff);
        let bits = 0xfd << 120 | folded << 88 | u128::from(vni & LAST_VNI) << 64;
        Subnet6::new(Ipv6Addr::from_bits(bits), 64).expect("64 is at most 128")
    }

    fn requested_subnet(&self, text: &str) -> Result<Subnet, Rejected> {
        let subnet: Subnet = text.parse().map_err(|error| Rejected::Invalid {
            field: "IPAM.Config.Subnet".to_owned(),
            problem: format!("{error}"),
        })?;
        match self
            .networks
            .values()
            .find(|network| network.subnet.overlaps(&subnet))
        {
            Some(by) => Err(Rejected::SubnetOverlaps {
                subnet,
                by: by.name().to_owned(),
                taken: by.subnet,
            }),
            None => Ok(subnet),
        }
    }

    /// The first subnet of the pools that overlaps neither a network nor a `used` range.
    pub(super) fn free_subnet(&self, used: &UsedRanges) -> Result<Subnet, Rejected> {
        self.first_free_subnet(used, self.cluster().map_or(24, |it| it.subnet_prefix))
    }

    /// Returns a subnet of the address pools with this prefix length that no network or host uses.
    pub fn free_subnet_sized(&self, prefix: u8) -> Option<Subnet> {
        self.first_free_subnet(&self.used_ranges(), prefix).ok()
    }

    fn first_free_subnet(&self, used: &UsedRanges, prefix: u8) -> Result<Subnet, Rejected> {
        let pools = self.cluster().map_or(&[][..], |it| &it.address_pools);
        let checks_subnets = self.supports(Feature::SubnetChecks);
        let start = if checks_subnets && pools == [DEFAULT_POOL] {
            DEFAULT_POOL_START
        } else {
            Ipv4Addr::UNSPECIFIED
        };
        let all = || pools.iter().flat_map(|pool| pool.split(prefix));
        let from_start = all().filter(|subnet| subnet.base() >= start);
        let candidates = from_start.chain(all().take_while(|subnet| subnet.base() < start));
        let taken = self.networks.values().map(|network| network.subnet.into());
        let taken: PrefixSet = taken.collect();
        let mut overlapping_range = None;
        for subnet in candidates {
            if used.contains_part_of(subnet) {
                overlapping_range = overlapping_range.or_else(|| used.overlap(subnet));
            } else if !taken.overlaps(subnet.into()) {
                return Ok(subnet);
            }
        }
        let pools: Vec<String> = pools.iter().map(ToString::to_string).collect();
        let pools = pools.join(", ");
        Err(match overlapping_range {
            Some(with) => Rejected::PoolOverlapsHosts {
                pools,
                with: with.to_owned(),
            },
            None => Rejected::PoolExhausted { prefix, pools },
        })
    }
}
