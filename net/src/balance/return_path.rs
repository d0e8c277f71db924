//! The return path of replies, and the packet rewriting that it needs. Pure.

use super::element::Set;
use super::filters::through_vip;
use super::marks::FROM_PEER;
use super::render::{declare, quoted};
use super::segment::{FamilyInputs, Segment};
use super::{Address, Chain, Collection, DesiredPort, Family, Protocol, Ruleset};

/// The base chain that runs before conntrack. The return path and the tunnel guard share it, because
/// every packet pays for each base chain.
pub(super) const RAW_PREROUTING: &str = "raw_prerouting";

/// Masquerades connections whose source address the backend could not reply to. That is the case if
/// a container was picked as the backend of its own connection (hairpin), or if the source is a
/// loopback address or a VIP, which every host treats as its own.
pub(super) fn add_hairpin_nat(ruleset: &mut Ruleset) {
    declare(Set::Hairpin, ruleset);
    let ip = ruleset.family.nft_keyword();
    let mut rules = vec![format!(
        "oifname @bridges {ip} saddr . {ip} daddr @self masquerade"
    )];
    if ruleset.family == Family::V4 {
        rules.push(format!(
            "oifname @bridges {ip} saddr 127.0.0.0/8 masquerade"
        ));
    }
    rules.push(format!(
        "oifname @bridges {ip} saddr @vip_addresses masquerade"
    ));
    let postrouting = Chain::hooked("nat hook postrouting priority 99", rules);
    ruleset.chains.insert("postrouting".to_owned(), postrouting);
}

/// Masquerades connections to the published ports that require it. Extends the chain of
/// [`add_hairpin_nat`].
pub(super) fn add_masqueraded<A: Address>(published: &[DesiredPort<A>], ruleset: &mut Ruleset) {
    let ip = ruleset.family.nft_keyword();
    let kind = ruleset.family.kind();
    let mut everywhere = Collection::new("type inet_proto . inet_service");
    let mut at = Collection::new(&format!("type {kind} . inet_proto . inet_service"));
    for port in published.iter().filter(|port| port.masquerade) {
        let key = format!("{} . {}", port.protocol.number(), port.port);
        match port.binding().address() {
            None => everywhere.insert(key),
            Some(address) => at.insert(format!("{address} . {key}")),
        }
    }
    if everywhere.elements.is_empty() && at.elements.is_empty() {
        return;
    }
    // `nft` can infer the type of the original destination port only after a match on a single
    // protocol, so each protocol needs its own rules.
    let key = "meta l4proto . ct original proto-dst";
    let protocols = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp];
    let rules = protocols.into_iter().flat_map(|protocol| {
        [
            format!("meta l4proto {protocol} {key} @masqueraded masquerade"),
            format!(
                "meta l4proto {protocol} ct original {ip} daddr . {key} @masqueraded_at masquerade"
            ),
        ]
    });
    let chains = &mut ruleset.chains;
    chains.insert("published_snat".to_owned(), Chain::plain(rules));
    if let Some(postrouting) = chains.get_mut("postrouting") {
        postrouting.rules.push(format!(
            "ct status dnat oifname @bridges ct original {ip} daddr != @vip_addresses \
             goto published_snat"
        ));
    }
    let collections = &mut ruleset.collections;
    collections.insert("masqueraded".to_owned(), everywhere);
    collections.insert("masqueraded_at".to_owned(), at);
}

/// Sends replies back through the host that forwarded the request, because only that host can
/// reverse its NAT. Extends the NAT chain `prerouting`.
pub(super) fn add_return_path<A: Address>(segments: &[Segment<A>], ruleset: &mut Ruleset) {
    let mut marks = Collection::new("type ifname . ether_addr : mark");
    let mut zones = Collection::new("typeof ether saddr : ct zone");
    let mut macs = Collection::new("type ifname . mark : ether_addr");
    let mut gateways = Collection::new(&format!("type mark : {}", A::FAMILY.kind()));
    for segment in segments {
        let bridge = quoted(&segment.bridge);
        for peer in &segment.peers {
            let mark = format!("{:#010x}", peer.mark);
            marks.map(format!("{bridge} . {}", peer.mac), &mark);
            zones.map(peer.mac, peer.mark & 0xffff);
            macs.map(format!("{bridge} . {mark}"), peer.mac);
            gateways.map(mark, peer.gateway);
        }
    }
    let named = [
        ("peer_marks", marks),
        ("peer_zones", zones),
        ("peer_macs", macs),
        ("peer_gateways", gateways),
    ];
    for (name, collection) in named {
        ruleset.collections.insert(name.to_owned(), collection);
    }
    let rules = [
        "ether daddr set iifname . ct mark map @peer_macs accept",
        // A container on several networks replies by its default route, which may be another
        // bridge. Move the reply to the right one.
        "dup to ct mark map @peer_gateways drop",
    ];
    let rules = rules.map(str::to_owned);
    let chains = &mut ruleset.chains;
    chains.insert("reply".to_owned(), Chain::plain(rules));
    // A NAT chain sees only the first packet of a connection, so later packets pay nothing for this.
    if let Some(prerouting) = chains.get_mut("prerouting") {
        let mark_rule = "ct mark set iifname . ether saddr map @peer_marks";
        prerouting.rules.insert(0, mark_rule.to_owned());
    }
    let mesh = Chain::hooked(
        "filter hook prerouting priority -150",
        ["ct mark != 0 ct direction reply iifname @bridges goto reply"],
    );
    chains.insert("mesh".to_owned(), mesh);
    // A client may use one source port towards several hosts, and after NAT those connections have
    // identical tuples. With one conntrack zone per forwarding host, the kernel gives the later
    // connection another source port.
    let zone_rule =
        format!("meta mark & {FROM_PEER:#x} != 0 ct original zone set ether saddr map @peer_zones");
    // After the host's own raw chains (-300), whose choice of a zone or helper takes precedence.
    let raw = Chain::hooked("filter hook prerouting priority -290", [zone_rule]);
    chains.insert(RAW_PREROUTING.to_owned(), raw);
}

/// Clamps the TCP MSS on networks with an unusually small MTU. Containers that were created before
/// the path MTU was known have a larger MTU, and would send packets that get lost. So do those on a
/// network with IPv6, whose MTU has a minimum.
pub(super) fn add_mss_clamping<A: Address>(segments: &[Segment<A>], ruleset: &mut Ruleset) {
    let headers = match ruleset.family {
        Family::V4 => 40,
        Family::V6 => 60,
    };
    let narrow = segments.iter().filter_map(|it| Some((it, it.path_mtu?)));
    let rules = narrow.flat_map(|(segment, mtu)| {
        let bridge = quoted(&segment.bridge);
        let max_mss = mtu.saturating_sub(headers);
        ["iifname", "oifname"].map(|side| {
            format!(
                "{side} {bridge} tcp flags & (syn | rst) == syn \
                 tcp option maxseg size > {max_mss} tcp option maxseg size set {max_mss}"
            )
        })
    });
    let rules: Vec<String> = rules.collect();
    if !rules.is_empty() {
        let chain = Chain::hooked("filter hook forward priority -11", rules);
        ruleset.chains.insert("narrow".to_owned(), chain);
    }
}

/// Masquerades outbound traffic. The engine does that too, but engines before 27 do it only for
/// IPv4, and a firewall reload removes the engine's rules. This chain runs after the iptables NAT
/// chain (priority 100), so that an operator's own SNAT rule takes precedence.
pub(super) fn add_outbound_nat<A: Address>(side: &FamilyInputs<'_, A>, ruleset: &mut Ruleset) {
    let ip = ruleset.family.nft_keyword();
    let kind = format!("type {}; flags interval", ruleset.family.kind());
    let mut subnets = Collection::new(&kind);
    for segment in side.segments.iter().filter(|segment| !segment.internal) {
        subnets.insert(&segment.subnet);
    }
    let collections = &mut ruleset.collections;
    collections.insert("open_subnets".to_owned(), subnets);
    // Match the input interface as well as the source address, because the host's own addresses may
    // overlap a subnet.
    let rule = format!("oifname != @bridges iifname @bridges {ip} saddr @open_subnets masquerade");
    // The host's own connection to a VIP has an overlay address as its source, which another node
    // may be unable to reply to.
    let to_nodes = side.has_node_backends().then(|| {
        let through_vip = through_vip(ruleset.family);
        format!("oifname != @bridges oifname != \"lo\" {through_vip} masquerade")
    });
    let rules = [rule].into_iter().chain(to_nodes);
    let outbound = Chain::hooked("nat hook postrouting priority 110", rules);
    ruleset.chains.insert("outbound".to_owned(), outbound);
}
