//! Creates the objects in an import plan.

use std::collections::BTreeMap;

use base64::Engine as _;
use serde_json::{Value, json};
use swarmr_client::api;
use swarmr_compose::import::{ImportAction, Item, Kind, Plan};
use swarmr_spec::Nanos;

use super::contents::Contents;
use crate::connect::context::Context;
use crate::output::failure::Failure;
use crate::progress::{self, Operation, ProgressFlags};

/// The inputs for executing an import plan.
pub(super) struct Importer<'a> {
    pub(super) context: &'a Context,
    pub(super) contents: &'a Contents,
    /// How long to wait for each service to converge.
    pub(super) timeout: Option<Nanos>,
}

impl Importer<'_> {
    /// Creates the plan's objects, skipping services that are not `should_create`, and waits for the new
    /// services to converge.
    pub(super) async fn create_objects(
        &self,
        plan: &Plan,
        should_create: impl Fn(&str) -> bool,
    ) -> Result<(), Failure> {
        let mut services = Vec::new();
        for item in &plan.items {
            let ImportAction::Made(body) = &item.fate else {
                continue;
            };
            match item.kind {
                Kind::Node => self.label(body).await?,
                Kind::Service if !should_create(&item.name) => {}
                Kind::Service => services.push((&item.name, self.service(item, body).await?)),
                Kind::Network | Kind::Config | Kind::Secret => self.create(item, body).await?,
            }
        }
        let mut failures = Vec::new();
        for (name, id) in services {
            if let Err(failure) = self.wait(name, &id).await {
                failures.push(failure);
            }
        }
        Failure::join(failures)
    }

    /// Creates one service and returns its ID.
    pub(super) async fn service(&self, item: &Item, body: &Value) -> Result<String, Failure> {
        super::volumes::bind(self.context, item).await?;
        let mut body = body.clone();
        let container = &mut body["TaskTemplate"]["ContainerSpec"];
        for (kind, list, word) in [
            (Kind::Secret, "Secrets", "Secret"),
            (Kind::Config, "Configs", "Config"),
        ] {
            let references = container.get_mut(list).and_then(Value::as_array_mut);
            let Some(references) = references.filter(|it| !it.is_empty()) else {
                continue;
            };
            let ids = self.ids(kind).await?;
            for reference in references {
                let name = reference[format!("{word}Name")]
                    .as_str()
                    .unwrap_or_default();
                let id = ids.get(name).cloned().unwrap_or_default();
                reference[format!("{word}ID")] = json!(id);
            }
        }
        let request = api::services::create().json(&body);
        let created = self.context.client.call(request).await?;
        for warning in created.warnings {
            self.context.say(&format!("warning: {warning}"));
        }
        Ok(created.id)
    }

    /// Waits until all tasks of a service are running, and healthy if they have a health check.
    pub(super) async fn wait(&self, name: &str, id: &str) -> Result<(), Failure> {
        let flags = ProgressFlags::silent(self.timeout);
        match progress::wait(self.context, id, Operation::create(), &flags).await {
            Ok(()) => {
                self.context.say(&format!("service {name} converged"));
                Ok(())
            }
            Err(failure) => Err(failure.about(name)),
        }
    }

    async fn create(&self, item: &Item, body: &Value) -> Result<(), Failure> {
        let mut body = body.clone();
        if item.kind == Kind::Secret
            && let Some(content) = self.contents.get(&item.name)
        {
            let data = base64::engine::general_purpose::STANDARD.encode(content.expose());
            body["Data"] = json!(data);
        }
        let request = api::collections::create(item.kind.path()).json(&body);
        self.context.client.execute(request).await?;
        Ok(())
    }

    async fn label(&self, node: &Value) -> Result<(), Failure> {
        let id = node["ID"].as_str().unwrap_or_default();
        let version = node["Version"].to_string();
        let request = api::nodes::update(id).version(&version).json(&node["Spec"]);
        self.context.client.execute(request).await?;
        Ok(())
    }

    /// Returns the IDs of all secrets or configs, by name.
    async fn ids(&self, kind: Kind) -> Result<BTreeMap<String, String>, Failure> {
        let request = api::collections::list(kind.path());
        let files = self.context.call(request).await?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let ids = files
            .iter()
            .map(|it| (text(&it["Spec"]["Name"]), text(&it["ID"])));
        Ok(ids.collect())
    }
}
