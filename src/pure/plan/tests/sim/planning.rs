//! The output of the script commands `explain` and `service plan`.

use std::fmt::Write as _;

use swarmr_preview as planning;
use swarmr_spec::{ServiceId, ServiceSpec};
use swarmr_state::Op;
use swarmr_state::command::ServiceChange;

use crate::world::World;

impl World {
    pub(crate) fn explain(&self, name: &str) -> String {
        let Ok(service) = self.state.find_service(name) else {
            return format!("no service {name}\n");
        };
        let explanation = planning::explain(&self.state, service, self.time());
        let mut text = String::new();
        for wait in explanation.rollout {
            let _ = writeln!(text, "rollout: {}", self.without_ids(&wait));
        }
        for waiting in explanation.waiting {
            let reason = self.without_ids(&waiting.reason);
            let _ = writeln!(text, "{}: {reason}", waiting.tasks.join(" "));
            for verdict in waiting.nodes {
                let reasons: Vec<String> =
                    verdict.obstacles.into_iter().map(|it| it.reason).collect();
                let reasons = if reasons.is_empty() {
                    "takes the task".to_owned()
                } else {
                    reasons.join("; ")
                };
                let _ = writeln!(text, "  {:<3} {reasons}", verdict.node);
            }
            for suggestion in waiting.remedies {
                let _ = writeln!(text, "  -> {suggestion}");
            }
        }
        if text.is_empty() {
            text.push_str("waits for nothing\n");
        }
        text
    }

    pub(crate) fn dry_run(&self, name: &str, spec: ServiceSpec) -> String {
        let (id, op) = match self.state.find_service(name) {
            Ok(service) => (
                service.id,
                Op::UpdateService {
                    login: None,
                    id: service.id,
                    version: service.meta.version,
                    change: Box::new(ServiceChange::Spec(spec)),
                },
            ),
            Err(_) => {
                let id = ServiceId::from_bits(u128::MAX);
                let spec = Box::new(spec);
                (
                    id,
                    Op::CreateService {
                        id,
                        spec,
                        login: None,
                    },
                )
            }
        };
        let result = match planning::dry_run(&self.state, op, (id, name), self.time()) {
            Ok(result) => result,
            Err(why) => return format!("refused: {why}\n"),
        };
        let mut text = String::new();
        for step in &result.steps {
            let node = if step.node.is_empty() {
                String::new()
            } else {
                format!(" on {}", step.node)
            };
            // The tasks of a dry run are not in the real state, so their IDs cannot be replaced by
            // names.
            let message = match step.message.strip_prefix("waiting for task ") {
                Some(_) => "waiting for the previous task to stop",
                None => &step.message,
            };
            let subject = match step.action.as_str() {
                "preempt" => format!("{message}{node}"),
                _ => format!("{node}{message}"),
            };
            let line = format!(
                "+{}s {:<6} {:<7} {}{subject}",
                step.after.0 / 1_000_000_000,
                step.task,
                step.action,
                step.image
            );
            let _ = writeln!(text, "{}", line.trim_end());
        }
        if result.steps.is_empty() {
            text.push_str("nothing would happen\n");
        }
        for waiting in &result.waiting {
            let _ = writeln!(
                text,
                "{} is still pending at the end: {}",
                waiting.task, waiting.reason
            );
        }
        text
    }
}
