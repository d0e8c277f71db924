//! `swarmr service scale`.

use clap::Args;
use swarmr_spec::{ServiceSpec, parse};

use super::update;
use crate::connect::context::Context;
use crate::output::failure::Failure;
use crate::progress::{self, Operation, ProgressFlags};

#[derive(Debug, Args)]
pub(crate) struct ScaleArgs {
    /// Services and their new replica counts
    #[arg(value_name = "SERVICE=REPLICAS", required = true, value_parser = parse::scale)]
    pub(super) scales: Vec<(String, u64)>,
    #[command(flatten)]
    progress: ProgressFlags,
}

pub(super) async fn run(context: &Context, args: ScaleArgs) -> Result<(), Failure> {
    let mut failures = Vec::new();
    let mut scaled = Vec::new();
    for (service, replicas) in &args.scales {
        let written = update::write(context, service, &[], |spec| {
            scale(service, *replicas, spec)
        })
        .await;
        match written {
            Ok(before) => {
                let autoscale = before.spec.autoscale();
                let effective_replicas =
                    autoscale.map_or(*replicas, |it| it.widest().nearest(*replicas));
                context.print(&format!("{service} scaled to {effective_replicas}\n"))?;
                scaled.push(before);
            }
            Err(failure) => failures.push(failure),
        }
    }
    for before in scaled {
        let id = before.id.to_string();
        let operation = Operation::update(before.update_status);
        if let Err(failure) = progress::wait(context, &id, operation, &args.progress).await {
            failures.push(failure);
        }
    }
    Failure::join(failures)
}

fn scale(service: &str, replicas: u64, spec: &mut ServiceSpec) -> Result<(), Failure> {
    spec.mode = spec.mode.scaled(replicas).ok_or_else(|| {
        Failure::error(format!(
            "{service}: scale can only be used with the modes replicated and replicated-job"
        ))
    })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use swarmr_spec::Mode;
    use swarmr_spec::service::GlobalMode;

    use super::*;

    #[test]
    fn only_services_with_replicas_scale() {
        let mut spec = ServiceSpec::default();
        scale("web", 7, &mut spec).unwrap();
        assert_eq!(spec.replicas(), Some(7));
        spec.mode = Mode::Global(GlobalMode {});
        let error = scale("web", 7, &mut spec).unwrap_err().message;
        assert!(error.contains("scale can only be used"), "{error}");
    }
}
