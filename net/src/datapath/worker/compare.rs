//! Drift detection: compares the kernel with the latest desired state.

use super::Worker;
use super::apply::with_existing_bridges;
use crate::datapath::stats::backends;
use crate::datapath::{Comparison, Drift, Part, Stats};
use crate::error_chain;
use crate::overlay::{OverlayProblem, Plan};
use crate::tunnel;

impl Worker {
    /// Compares the host with the latest desired state.
    pub(super) async fn compare(&mut self) -> Comparison {
        let mut comparison = Comparison {
            mended: self.repair_history.latest(),
            carried: self.tunnel_backend.carried(),
            ..Comparison::default()
        };
        let plan = self.compare_overlay(&mut comparison).await;
        let Some(desired) = &self.desired else {
            return comparison;
        };
        let Comparison {
            found, problems, ..
        } = &mut comparison;
        found.extend(drifts(Part::Rules, self.tables.compare().await));
        let ready = with_existing_bridges(&desired.overlay, plan.as_ref());
        match self.firewall.compare(&ready).await {
            Ok(firewall) => found.extend(drifts(Part::Firewall, firewall)),
            Err(error) => problems.push(error_chain(&error)),
        }
        let obstructions = self.firewall.obstructions().iter();
        let obstructions = obstructions.map(ToString::to_string);
        found.extend(drifts(Part::HostFirewall, obstructions));
        let unbound_ports = self.unbound_ports.iter();
        let unbound_ports =
            unbound_ports.map(|problem| format!("publish the port once it is free: {problem}"));
        found.extend(drifts(Part::Port, unbound_ports));
        if !self.services.is_responsive().await {
            let what = "start the data plane process (DNS and published ports)";
            found.push(Drift::new(Part::DataPlane, what));
        }
        comparison
    }

    async fn compare_overlay(&mut self, comparison: &mut Comparison) -> Option<Plan> {
        let desired = self.desired.as_ref()?;
        let mut reported = Vec::new();
        let compared = self.overlay.compare(&desired.overlay, &mut reported).await;
        let (plan, sysctls) = compared.unzip();
        // The container engine is responsible for bridges.
        reported.retain(|it| !matches!(it, OverlayProblem::BridgeMissing { .. }));
        comparison
            .problems
            .extend(reported.iter().map(|it| error_chain(it)));
        let repairs = plan.iter().flat_map(Plan::repairs);
        let repairs = repairs.chain(sysctls.into_iter().flatten());
        comparison.found.extend(drifts(Part::Overlay, repairs));
        if plan.is_some() && desired.tunnel.is_some() && !self.overlay.knows_device(tunnel::DEVICE)
        {
            let what = format!("create the device {}", tunnel::DEVICE);
            comparison.found.push(Drift::new(Part::Tunnel, what));
        } else {
            match self.tunnel_backend.compare().await {
                Ok(steps) => comparison.found.extend(drifts(Part::Tunnel, steps)),
                Err(problem) => comparison.problems.push(problem),
            }
        }
        plan
    }

    pub(super) async fn count(&mut self) -> Stats {
        // Metrics that are unavailable are left out.
        let plane = self.services.stats().await.unwrap_or_default();
        Stats {
            backends: self.desired.as_ref().map_or(0, backends),
            changes: self.changes,
            mended: self.repair_history.counts(),
            answered: plane.answered,
            tunnel: self.tunnel_backend.traffic().await.or(plane.tunnel),
            policy_drops: self.tables.policy_drops().await,
        }
    }

    /// Records drift of the overlays.
    pub(super) async fn record_overlay_drift(&mut self) {
        let mut comparison = Comparison::default();
        self.compare_overlay(&mut comparison).await;
        if self.is_overlay_complete {
            self.repair_history.add(comparison.found);
        }
    }

    /// Records all drift, ignoring parts that were never applied successfully. Returns whether
    /// swarmr's nftables tables were damaged.
    pub(super) async fn record_drift(&mut self) -> bool {
        let known = self.firewall.is_known();
        let mut found = self.compare().await.found;
        found.retain(|drift| match drift.part {
            Part::Overlay | Part::Tunnel => self.is_overlay_complete,
            Part::Firewall => known,
            Part::HostFirewall | Part::Port => false,
            _ => true,
        });
        let are_rules_damaged = found.iter().any(|drift| drift.part == Part::Rules);
        self.repair_history.add(found);
        are_rules_damaged
    }
}

pub(super) fn drifts(
    part: Part,
    found: impl IntoIterator<Item = String>,
) -> impl Iterator<Item = Drift> {
    found.into_iter().map(move |what| Drift::new(part, what))
}
