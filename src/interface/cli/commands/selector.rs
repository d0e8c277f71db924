//! `swarmr selector …`.

use std::net::Ipv4Addr;

use clap::{Args, Subcommand};
use swarmr_api_types::format::selector::{address, members, ports};
use swarmr_api_types::route::object::ObjectKind;
use swarmr_api_types::selector::SelectorService;
use swarmr_spec::routing::{HttpRoute, parse_address};
use swarmr_spec::selector::{LabelSelector, SelectorPort, SelectorServiceSpec};
use swarmr_spec::service::Labels;

use super::objects::{self, InspectArgs, LabelChanges, NewLabels, Object, RemoveArgs};
use super::route;
use super::service::routes;
use crate::connect::context::{Context, ListArgs};
use crate::connect::scope::Scope;
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns};
use crate::output::template::LABEL;
use crate::output::{SafeText, safe_writeln};

const PORT_SYNTAX: &str = "PORT[:TARGET][/PROTOCOL][,name=NAME][,published=PORT]";
const EXAMPLES: &str = "\
A task has the labels of its service and of its main container, and com.docker.swarm.service.name with the service's \
full name.

Examples:
  # Forward web:80 to port 8080 of the blue tasks
  swarmr selector create web --network front --selector app=web,colour=blue --port 80:8080

  # Switch to the green tasks
  swarmr selector update web --selector app=web,colour=green

  # Resolve to the address of every member, ready or not
  swarmr selector create peers --network back --selector app=etcd --headless --publish-not-ready";

#[derive(Debug, Subcommand)]
pub(crate) enum SelectorCommand {
    /// Create a selector service
    #[command(after_help = EXAMPLES)]
    Create(CreateArgs),
    /// List selector services
    #[command(alias = "list")]
    Ls(ListArgs),
    /// Show detailed information on one or more selector services, with their members
    Inspect(InspectArgs),
    /// Update a selector service
    Update(UpdateArgs),
    /// Remove one or more selector services
    #[command(alias = "remove")]
    Rm(RemoveArgs),
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Name that resolves on the network
    name: String,
    /// Labels that tasks must have, such as "app=web,tier in (a,b),!canary"
    #[arg(long)]
    selector: LabelSelector,
    /// Overlay network of the name, the address and the members
    #[arg(long)]
    network: String,
    /// Forward a port to the members; TARGET is a number or one of their --named-port; published=PORT
    /// also opens it on every node; may be repeated [default: all ports, unmapped]
    #[arg(short, long, value_name = PORT_SYNTAX)]
    port: Vec<SelectorPort>,
    /// Add another name on the network
    #[arg(long, value_name = "NAME")]
    alias: Vec<String>,
    #[arg(long, value_name = routes::SYNTAX, help = routes::HELP)]
    route: Vec<HttpRoute>,
    /// Virtual IP [default: a free address of the network]
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<Ipv4Addr>,
    #[command(flatten)]
    modes: Modes,
    #[command(flatten)]
    labels: NewLabels,
}

#[derive(Debug, Args)]
pub(crate) struct UpdateArgs {
    /// Selector service name
    name: String,
    /// Select the tasks with these labels instead; open connections continue
    #[arg(long)]
    selector: Option<LabelSelector>,
    /// Move to another overlay network
    #[arg(long)]
    network: Option<String>,
    /// Change the virtual IP
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<Ipv4Addr>,
    /// Add a port, or replace the one with the same number and protocol
    #[arg(long, value_name = PORT_SYNTAX)]
    port_add: Vec<SelectorPort>,
    /// Remove a port; without any, all ports are forwarded
    #[arg(long, value_name = "PORT[/PROTOCOL]|NAME")]
    port_rm: Vec<String>,
    /// Add another name on the network
    #[arg(long, value_name = "NAME")]
    alias_add: Vec<String>,
    /// Remove an alias
    #[arg(long, value_name = "NAME")]
    alias_rm: Vec<String>,
    #[arg(long, value_name = routes::SYNTAX, help = routes::HELP)]
    route_add: Vec<HttpRoute>,
    /// Remove an HTTP route
    #[arg(long, value_name = "HOST[/PATH]", value_parser = parse_address)]
    route_rm: Vec<String>,
    #[command(flatten)]
    modes: Modes,
    #[command(flatten)]
    labels: LabelChanges,
}

#[derive(Debug, Args)]
struct Modes {
    /// Resolve the name to the members' addresses instead of one virtual address
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    headless: Option<bool>,
    /// Include tasks that are not ready
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    publish_not_ready: Option<bool>,
    /// Send all connections from one client address to the same task
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    sticky: Option<bool>,
}

impl Modes {
    fn apply(&self, spec: &mut SelectorServiceSpec) {
        spec.headless = self.headless.unwrap_or(spec.headless);
        spec.publish_not_ready = self.publish_not_ready.unwrap_or(spec.publish_not_ready);
        spec.sticky = self.sticky.unwrap_or(spec.sticky);
    }
}

impl UpdateArgs {
    fn apply(&self, spec: &mut SelectorServiceSpec) -> Result<(), Failure> {
        if let Some(selector) = &self.selector {
            spec.selector.clone_from(selector);
        }
        if let Some(network) = &self.network {
            spec.network.clone_from(network);
        }
        // A requested address does not carry over to another network, or to a headless service.
        let keeps_address = self.network.is_none() && self.modes.headless != Some(true);
        spec.address = self.ip.or(spec.address.filter(|_| keeps_address));
        let key = |port: &SelectorPort| (port.port, port.protocol);
        for text in &self.port_rm {
            let removed = text.parse().ok().as_ref().map(key);
            let matches = |port: &SelectorPort| {
                Some(key(port)) == removed || (!text.is_empty() && port.name == *text)
            };
            objects::remove_matching(&mut spec.ports, "port", text, matches)?;
        }
        super::service::by_key(&mut spec.ports, &[], &self.port_add, key);
        objects::merge_names(&mut spec.aliases, "alias", &self.alias_rm, &self.alias_add)?;
        for address in &self.route_rm {
            objects::remove_matching(&mut spec.routes, "route", address, |it| {
                it.address() == *address
            })?;
        }
        super::service::by_key(&mut spec.routes, &[], &self.route_add, HttpRoute::address);
        self.modes.apply(spec);
        self.labels.apply(&mut spec.labels)
    }
}

pub(crate) async fn run(context: &Context, command: SelectorCommand) -> Result<(), Failure> {
    match command {
        SelectorCommand::Create(mut args) => {
            qualify_secrets(&context.scope, &mut args.route);
            let mut spec = SelectorServiceSpec {
                name: context.scope.qualify_checked(&args.name)?,
                labels: args.labels.labels(),
                selector: args.selector,
                network: context.resolve("networks", &args.network).await?,
                aliases: args.alias,
                ports: args.port,
                routes: args.route,
                address: args.ip,
                ..SelectorServiceSpec::default()
            };
            args.modes.apply(&mut spec);
            objects::create::<SelectorService>(context, &spec).await?;
            if !spec.routes.is_empty() {
                route::print_urls(context, &[&spec.name]).await;
            }
            Ok(())
        }
        SelectorCommand::Update(mut args) => {
            context.resolve_all("networks", &mut args.network).await?;
            qualify_secrets(&context.scope, &mut args.route_add);
            objects::update::<SelectorService>(context, &args.name, |spec| args.apply(spec)).await
        }
        SelectorCommand::Ls(args) => objects::list::<SelectorService>(context, &args).await,
        SelectorCommand::Inspect(args) => objects::inspect::<SelectorService>(context, &args).await,
        SelectorCommand::Rm(args) => objects::remove::<SelectorService>(context, &args).await,
    }
}

fn qualify_secrets(scope: &Scope, routes: &mut Vec<HttpRoute>) {
    scope.qualify_in(routes, |spec| {
        &mut spec.swarmr.get_or_insert_default().routes
    });
}

impl Object for SelectorService {
    const KIND: ObjectKind = ObjectKind::SelectorService;
    const COLUMNS: Columns = Columns {
        default: "{{.Name}}\t{{.Selector}}\t{{.Network}}\t{{.Address}}\t{{.Ports}}\t{{.Members}}",
        quiet: "{{.Name}}",
        headings: &[
            ("Name", "NAME"),
            ("Selector", "SELECTOR"),
            ("Network", "NETWORK"),
            ("Address", "ADDRESS"),
            ("Ports", "PORTS"),
            ("Members", "MEMBERS"),
            (LABEL, ""),
            ("Labels", "LABELS"),
        ],
    };

    fn name(&self) -> &str {
        &self.spec.name
    }

    fn labels(&self) -> &Labels {
        &self.spec.labels
    }

    fn row(&self, scope: &Scope) -> Data {
        format::row([
            ("Name", scope.short(self.name()).into()),
            ("Selector", self.spec.selector.to_string().into()),
            ("Network", scope.short_network(&self.network_name).into()),
            ("Address", address(self).into()),
            ("Ports", ports(self).into()),
            ("Members", members(self).into()),
            (LABEL, self.labels().into()),
            ("Labels", objects::label_list(self.labels())),
        ])
    }

    fn describe(&self, text: &mut SafeText) {
        let spec = &self.spec;
        safe_writeln!(text, "Selector:\t{}", spec.selector);
        safe_writeln!(text, "Network:\t{}", self.network_name);
        safe_writeln!(text, "Address:\t{}", address(self));
        if !spec.aliases.is_empty() {
            safe_writeln!(text, "Aliases:\t{}", spec.aliases.join(" "));
        }
        safe_writeln!(text, "Ports:\t\t{}", ports(self));
        for route in &spec.routes {
            safe_writeln!(text, "Route:\t\t{}", route);
        }
        if spec.sticky {
            safe_writeln!(text, "Sticky:\t\ttrue");
        }
        if spec.publish_not_ready {
            safe_writeln!(text, "Publish Not Ready: true");
        }
        safe_writeln!(text, "Members:\t{}", members(self));
        for member in &self.members {
            let note = if member.ready { "" } else { " (not ready)" };
            safe_writeln!(text, " {} {}{}", member.name, member.address, note);
        }
    }
}
