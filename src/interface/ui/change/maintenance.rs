//! Turns a stack's maintenance page on and off.

use hyper::Method;
use swarmr_client::api;
use swarmr_spec::remote::ClientRole;

use super::{Change, PendingChange};
use crate::parts::stack_path;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Maintenance {
    On,
    Off,
}

impl Change for Maintenance {
    fn of(&self) -> &'static str {
        "stacks"
    }

    fn path_segment(&self) -> &'static str {
        match self {
            Self::On => "begin-maintenance",
            Self::Off => "end-maintenance",
        }
    }

    fn label(&self) -> String {
        match self {
            Self::On => "Begin maintenance",
            Self::Off => "End maintenance",
        }
        .to_owned()
    }

    fn required_role(&self) -> ClientRole {
        api::stacks::begin_maintenance("any").required_role()
    }
}

impl Maintenance {
    pub(super) fn parse(path_segment: &str) -> Option<Self> {
        let mut all = [Self::On, Self::Off].into_iter();
        all.find(|it| it.path_segment() == path_segment)
    }

    pub(super) fn plan(self, stack: &str) -> PendingChange {
        let (state, effect, method, request) = match self {
            Self::On => (
                "on",
                "The stack's routes answer with status 503 until you turn the page off, also after deployments. \
                 Tasks keep running, and published ports stay open.",
                Method::POST,
                api::stacks::begin_maintenance(stack),
            ),
            Self::Off => (
                "off",
                "The stack's routes lead to its services again.",
                Method::DELETE,
                api::stacks::end_maintenance(stack),
            ),
        };
        let title = format!("Turn the maintenance page of {stack} {state}");
        PendingChange {
            method,
            ..PendingChange::post(
                title,
                effect.to_owned(),
                request.target(),
                stack_path(stack),
            )
        }
    }
}
