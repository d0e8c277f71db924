//! `swarmr network policy …`.

use clap::{Args, Subcommand};
use swarmr_api_types::format::selector::{direction, selected};
use swarmr_api_types::network_policy::NetworkPolicy;
use swarmr_api_types::route::object::ObjectKind;
use swarmr_spec::network_policy::{NetworkPolicySpec, PolicyRule};
use swarmr_spec::selector::LabelSelector;
use swarmr_spec::service::Labels;

use crate::commands::objects::{self, InspectArgs, LabelChanges, NewLabels, Object, RemoveArgs};
use crate::connect::context::{Context, ListArgs};
use crate::connect::scope::Scope;
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns};
use crate::output::template::LABEL;
use crate::output::{SafeText, safe_writeln};

const EXAMPLES: &str = "\
Once a policy restricts a direction of a task, only the connections that some policy allows are possible.

A RULE is \"all\", or terms joined by \";\":
  tasks=SELECTOR        tasks with these labels; without a namespace term, in the policy's namespace
  namespace=NAME        tasks of this namespace
  namespaces=SELECTOR   tasks of the namespaces with these labels
  cidr=CIDR             these addresses, without those of except=CIDR
  nodes                 the nodes, including requests through HTTP routes
  port=PORT[/udp]       only this port: a number, a range or a name; may be repeated

Examples:
  # Refuse all connections to the tasks of a namespace
  swarmr -n team network policy create isolate --deny-ingress

  # Let only the API reach the database
  swarmr network policy create db --selector app=db --ingress 'tasks=app=api;port=5432'

  # Let workers reach only HTTPS servers outside the private network
  swarmr network policy create out --selector app=worker --egress 'cidr=0.0.0.0/0;except=10.0.0.0/8;port=443'";

#[derive(Debug, Subcommand)]
pub(crate) enum PolicyCommand {
    /// Create a network policy
    #[command(after_help = EXAMPLES)]
    Create(CreateArgs),
    /// List network policies
    #[command(alias = "list")]
    Ls(ListArgs),
    /// Show detailed information on one or more network policies
    Inspect(InspectArgs),
    /// Update a network policy; the rules given for a direction replace its current ones
    Update(UpdateArgs),
    /// Remove one or more network policies
    #[command(alias = "remove")]
    Rm(RemoveArgs),
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Policy name
    name: String,
    #[command(flatten)]
    rules: Rules,
    #[command(flatten)]
    labels: NewLabels,
}

#[derive(Debug, Args)]
pub(crate) struct UpdateArgs {
    /// Policy name
    name: String,
    #[command(flatten)]
    rules: Rules,
    /// Stop restricting incoming connections with this policy
    #[arg(long, conflicts_with_all = ["ingress", "deny_ingress"])]
    unrestrict_ingress: bool,
    /// Stop restricting outgoing connections with this policy
    #[arg(long, conflicts_with_all = ["egress", "deny_egress"])]
    unrestrict_egress: bool,
    #[command(flatten)]
    labels: LabelChanges,
}

#[derive(Debug, Args)]
struct Rules {
    /// Labels of the tasks that the policy applies to, such as app=db; "" selects all [default: all
    /// tasks of the namespace]
    #[arg(long)]
    selector: Option<LabelSelector>,
    /// Allow the incoming connections that match; may be repeated
    #[arg(long, value_name = "RULE")]
    ingress: Vec<PolicyRule>,
    /// Allow the outgoing connections that match; may be repeated
    #[arg(long, value_name = "RULE")]
    egress: Vec<PolicyRule>,
    /// Allow no incoming connection, except what other policies allow
    #[arg(long, conflicts_with = "ingress")]
    deny_ingress: bool,
    /// Allow no outgoing connection, except DNS and what other policies allow
    #[arg(long, conflicts_with = "egress")]
    deny_egress: bool,
}

impl Rules {
    fn apply(&self, spec: &mut NetworkPolicySpec) {
        if let Some(selector) = &self.selector {
            spec.selector.clone_from(selector);
        }
        if self.deny_ingress || !self.ingress.is_empty() {
            spec.ingress = Some(self.ingress.clone());
        }
        if self.deny_egress || !self.egress.is_empty() {
            spec.egress = Some(self.egress.clone());
        }
    }
}

pub(super) async fn run(context: &Context, command: PolicyCommand) -> Result<(), Failure> {
    match command {
        PolicyCommand::Create(args) => {
            let mut spec = NetworkPolicySpec {
                name: context.scope.qualify_checked(&args.name)?,
                labels: args.labels.labels(),
                ..NetworkPolicySpec::default()
            };
            args.rules.apply(&mut spec);
            if spec.ingress.is_none() && spec.egress.is_none() {
                return Err(Failure::usage("the policy restricts nothing")
                    .next("Add --ingress, --egress, --deny-ingress or --deny-egress."));
            }
            objects::create::<NetworkPolicy>(context, &spec).await
        }
        PolicyCommand::Update(args) => {
            let change = |spec: &mut NetworkPolicySpec| {
                args.rules.apply(spec);
                spec.ingress.take_if(|_| args.unrestrict_ingress);
                spec.egress.take_if(|_| args.unrestrict_egress);
                args.labels.apply(&mut spec.labels)
            };
            objects::update::<NetworkPolicy>(context, &args.name, change).await
        }
        PolicyCommand::Ls(args) => objects::list::<NetworkPolicy>(context, &args).await,
        PolicyCommand::Inspect(args) => objects::inspect::<NetworkPolicy>(context, &args).await,
        PolicyCommand::Rm(args) => objects::remove::<NetworkPolicy>(context, &args).await,
    }
}

impl Object for NetworkPolicy {
    const KIND: ObjectKind = ObjectKind::NetworkPolicy;
    const COLUMNS: Columns = Columns {
        default: "{{.Name}}\t{{.Selector}}\t{{.Ingress}}\t{{.Egress}}\t{{.Services}}",
        quiet: "{{.Name}}",
        headings: &[
            ("Name", "NAME"),
            ("Selector", "SELECTOR"),
            ("Ingress", "INGRESS"),
            ("Egress", "EGRESS"),
            ("Services", "SERVICES"),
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
        let services: Vec<&str> = self.services.iter().map(|it| scope.short(it)).collect();
        format::row([
            ("Name", scope.short(self.name()).into()),
            ("Selector", selected(&self.spec.selector).into()),
            ("Ingress", direction(self.spec.ingress.as_deref()).into()),
            ("Egress", direction(self.spec.egress.as_deref()).into()),
            ("Services", services.join(", ").into()),
            (LABEL, self.labels().into()),
            ("Labels", objects::label_list(self.labels())),
        ])
    }

    fn describe(&self, text: &mut SafeText) {
        let spec = &self.spec;
        safe_writeln!(text, "Selector:\t{}", selected(&spec.selector));
        safe_writeln!(text, "Services:\t{}", self.services.join(" "));
        for (heading, rules) in [("Ingress: ", &spec.ingress), ("Egress:  ", &spec.egress)] {
            safe_writeln!(text, "{}\t{}", heading, direction(rules.as_deref()));
            for rule in rules.iter().flatten() {
                safe_writeln!(text, " {}", rule);
            }
        }
    }
}
