//! Advice for the reader of a Compose file. Checks are shared with the commands, and name their flags.

/// Each phrase that names a flag, and the same with the key. The phrases are long enough not to match the
/// flags of a suggested command.
const PHRASES: [(&str, &str); 28] = [
    (
        "add --strict-single (x-swarmr.strict_single)",
        "set x-swarmr.strict_single",
    ),
    ("set --hostname", "set hostname"),
    (
        "remove --attachable and --internal",
        "remove attachable and internal",
    ),
    (
        "remove --opt encrypted, or use --opt encrypted=false",
        "remove driver_opts.encrypted",
    ),
    ("remove --ipam-driver", "remove ipam.driver"),
    ("at most one --subnet", "at most one subnet in ipam.config"),
    (
        "add --ipv6, or remove that --subnet",
        "set enable_ipv6, or remove that subnet",
    ),
    ("pecify --subnet", "pecify a subnet in ipam.config"),
    ("another --subnet", "another subnet in ipam.config"),
    (
        "use --network host or --network none",
        "set network_mode to host or none",
    ),
    (
        "use --template-driver golang, or omit the flag",
        "set template_driver to golang, or remove it",
    ),
    (
        "create the service with --mode cron-job",
        "set deploy.mode to replicated-job",
    ),
    (
        "--limit-cpu or --reserve-cpu",
        "deploy.resources.limits.cpus or deploy.resources.reservations.cpus",
    ),
    (
        "--limit-memory or --reserve-memory",
        "deploy.resources.limits.memory or deploy.resources.reservations.memory",
    ),
    ("set --limit-cpu", "set deploy.resources.limits.cpus"),
    ("set --limit-memory", "set deploy.resources.limits.memory"),
    (
        "set --reserve-cpu",
        "set deploy.resources.reservations.cpus",
    ),
    (
        "set --reserve-memory",
        "set deploy.resources.reservations.memory",
    ),
    (
        "(--deny-ingress, --deny-egress)",
        "(ingress: [], egress: [])",
    ),
    (
        "use mode=host, or --endpoint-mode vip",
        "set the port's mode to host, or deploy.endpoint_mode to vip",
    ),
    ("use --endpoint-mode vip", "set deploy.endpoint_mode to vip"),
    ("raise --stop-grace-period", "raise stop_grace_period"),
    ("add --named-port", "extend x-swarmr.named_ports with"),
    ("--replace-after", "x-swarmr.replace_after"),
    (
        "mount it with pin=false",
        "mount it with x-swarmr: {pin: false}",
    ),
    (
        "the service with --constraint",
        "the service in deploy.placement.constraints with",
    ),
    ("(--constraint)", "(deploy.placement.constraints)"),
    (
        "the mount option bind-create-src",
        "the mount's bind.create_host_path",
    ),
];

/// Rewrites the advice in a message to name the keys of a Compose file instead of flags.
pub fn advice_with_keys(message: &str) -> String {
    let mut message = message.to_owned();
    if message.contains("--") {
        for (with_flag, with_key) in PHRASES {
            message = message.replace(with_flag, with_key);
        }
    }
    message
}
