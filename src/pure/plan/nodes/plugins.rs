//! The engine plugins that a spec needs: its volume drivers and its log driver.

use swarmr_spec::ServiceSpec;
use swarmr_state::Node;

/// Drivers that every engine has.
const BUILT_IN: [&str; 2] = ["local", "none"];

/// The kind and name of each required plugin.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Plugins<'a>(Vec<(&'static str, &'a str)>);

impl<'a> Plugins<'a> {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn of(spec: &'a ServiceSpec) -> Self {
        let template = &spec.task_template;
        let volumes = spec
            .mounts()
            .filter(|mount| mount.kind.as_deref().unwrap_or("volume") == "volume")
            .map(|mount| ("Volume", mount.volume_driver()));
        let log = template.log_driver.as_ref();
        let log = log.map(|driver| ("Log", driver.name.as_str()));
        let needed = volumes
            .chain(log)
            .filter(|(_, name)| !name.is_empty() && !BUILT_IN.contains(name));
        Self(needed.collect())
    }

    pub(crate) fn are_installed_on(&self, node: &Node) -> bool {
        self.missing_on(node).next().is_none()
    }

    /// Returns the plugins that a node lacks. A node that reports no plugin of a kind is assumed to
    /// be too old to report them, and passes.
    pub(crate) fn missing_on<'b>(
        &'b self,
        node: &'b Node,
    ) -> impl Iterator<Item = (&'static str, &'a str)> + 'b {
        let plugins = &node.description.plugins;
        self.0.iter().copied().filter(move |(kind, name)| {
            let mut of_kind = plugins
                .iter()
                .filter(|(installed, _)| installed == kind)
                .peekable();
            of_kind.peek().is_some() && !of_kind.any(|(_, installed)| is_same(installed, name))
        })
    }
}

/// Compares two plugin names. A name without a tag means the tag `latest`.
fn is_same(installed: &str, required: &str) -> bool {
    let plain = |name: &'_ str| name.strip_suffix(":latest").unwrap_or(name).to_owned();
    installed == required || plain(installed) == plain(required)
}
