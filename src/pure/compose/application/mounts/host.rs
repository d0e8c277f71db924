//! Declares the directories of the nodes that hold data, in the labels of the services that mount them.
//!
//! A directory's settings hold for the whole stack. The release binds the services to a node, and the node
//! creates the directory and looks for other writers.

use std::collections::BTreeMap;

use swarmr_spec::host_directory::{DIRECTORY_LABEL, HostDirectory, is_system_path, overlap};

use super::LocalMount;
use crate::application::defaults::section;
use crate::application::{Application, entries_mut, items_mut, set_text, text};
use crate::fields::boolean;
use crate::load::{Request, Sources};
use crate::node::Node;

impl Application {
    /// All bind mounts in `tree` must be those of the nodes' paths.
    pub(in crate::application) fn declare_host_directories(
        &self,
        tree: &mut Node,
        sources: &Sources,
        request: &Request,
    ) {
        let pins = take_pins(tree);
        let mut mounts = LocalMount::all(tree);
        mounts.retain(|mount| !is_system_path(&mount.source));
        let mut directories: BTreeMap<&str, HostDirectory> = BTreeMap::new();
        for mount in &mounts {
            let source = mount.source.as_str();
            let pin = pins.get(source).copied();
            if !mount.is_read_only || pin.is_some() {
                directories.entry(source).or_insert_with(|| HostDirectory {
                    create: !sources.long_mounts.contains(source)
                        && self.may_start_empty(source, request),
                    pin,
                });
            }
        }
        for mount in &mounts {
            // A reader gets the settings of what it reads.
            let mut around = directories.iter();
            let directory = directories.get(mount.source.as_str()).or_else(|| {
                let found = around.find(|(path, _)| overlap(path, &mount.source));
                found.map(|(_, directory)| directory)
            });
            if let Some(directory) = directory
                && let Some(service) = mount.service_mut(tree)
                && let Some(labels) =
                    section(service, "deploy").and_then(|it| section(it, "labels"))
            {
                let label = format!("{DIRECTORY_LABEL}{}", mount.source);
                // In the files of a release, only the label still has the mount's settings.
                if labels.get(&label).is_none() {
                    set_text(labels, &label, &directory.to_string());
                }
            }
        }
    }

    /// Files that the client has at the path, as with `${PWD}/data`, are what the service expects. A
    /// directory that a deployment was to create keeps that setting, so that repeating it changes nothing.
    fn may_start_empty(&self, source: &str, request: &Request) -> bool {
        let mut mounts = self.deployed.mounts_of(source);
        let was_created =
            mounts.any(|(spec, mount)| spec.host_directory(mount).is_some_and(|it| it.create));
        was_created || !self.inspect(source, request).has_files()
    }
}

/// Removes `x-swarmr.pin` from the bind mounts, and returns it by their sources. `true` wins.
fn take_pins(tree: &mut Node) -> BTreeMap<String, bool> {
    let mut pins: BTreeMap<String, bool> = BTreeMap::new();
    for service in entries_mut(tree, "services") {
        for mount in items_mut(&mut service.node, "volumes")
            .into_iter()
            .flatten()
        {
            let source = text(mount, "source").unwrap_or_default().to_owned();
            if text(mount, "type") == Some("bind")
                && let Some(settings) = mount.get_mut("x-swarmr")
                && let Some(pin) = text(settings, "pin").and_then(boolean)
            {
                drop(settings.take("pin"));
                *pins.entry(source).or_default() |= pin;
            }
        }
    }
    pins
}
