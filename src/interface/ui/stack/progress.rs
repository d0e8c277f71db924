//! Collects and renders the output of a deployment or a rollback.

use std::io;

use hyper::StatusCode;
use maud::{Html, html};
use parking_lot::Mutex;
use swarmr_client::Client;
use swarmr_client::deploy::{ChangeLog, DeployError, DeployMode, Plan, Reporter};
use swarmr_http_server::{Query, Refusal};

use crate::live::digest;
use crate::parts::short_digests;

/// A deployment or a rollback, or its dry run.
pub(super) struct Run {
    pub(super) progress: Progress,
    /// The number of the new release, if one was recorded.
    pub(super) result: Result<Option<u64>, Refusal>,
}

/// The output of a run.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) changes: Vec<String>,
    /// Warnings and notices.
    pub(super) notes: Vec<String>,
}

impl Progress {
    /// Renders the field with which a form names the changes that the user saw.
    pub(super) fn previewed_field(&self) -> Html {
        html! { input type="hidden" name="previewed" value=(digest(&self.changes)); }
    }

    pub(super) fn was_previewed(&self, form: &Query) -> bool {
        form.get("previewed") == Some(digest(&self.changes).to_string().as_str())
    }

    pub(super) fn render(&self) -> Html {
        html! {
            @if !self.changes.is_empty() { pre.changes { (short_digests(&self.changes.join("\n"))) } }
            @if !self.notes.is_empty() { ul.notes { @for note in &self.notes { li { (note) } } } }
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct ProgressLog(Mutex<Progress>);

impl ProgressLog {
    pub(super) fn finish(self) -> Progress {
        self.0.into_inner()
    }
}

impl Reporter for ProgressLog {
    fn report_change(&self, line: &str) -> io::Result<()> {
        self.0.lock().changes.push(line.trim_end().to_owned());
        Ok(())
    }

    fn say(&self, text: &str) {
        self.0.lock().notes.push(text.trim_end().to_owned());
    }
}

/// Reports a plan. Unless it is a dry run, also applies it if it is still the one that `form` has shown.
pub(super) async fn carry_out(
    plan: &Plan,
    client: &Client,
    form: Option<&Query>,
    change_log: &mut ChangeLog<'_>,
) -> Result<Option<u64>, Refusal> {
    let ahead = plan.release_ahead().map(|it| {
        format!(
            "Release {} by {} has not finished. Deploy after it, or roll the stack back.",
            it.release, it.author
        )
    });
    let mut release = None;
    if change_log.mode == DeployMode::Apply && plan.has_changes() {
        if let Some(message) = ahead {
            return Err(Refusal {
                status: StatusCode::CONFLICT,
                message,
            });
        }
        let preview = ProgressLog::default();
        report(
            plan,
            &mut ChangeLog::new(&preview, DeployMode::DryRun, false),
        )?;
        if form
            .is_some_and(|it| it.get("previewed").is_some() && !preview.finish().was_previewed(it))
        {
            return Err(outdated_preview());
        }
        release = Some(plan.apply(client).await?);
    } else if let Some(message) = ahead {
        change_log.say(&message);
    }
    report(plan, change_log)?;
    Ok(release)
}

fn report(plan: &Plan, change_log: &mut ChangeLog<'_>) -> Result<(), Refusal> {
    plan.report(change_log)
        .map_err(|error| refusal_of(error.into()))
}

pub(super) fn refusal_of(error: DeployError) -> Refusal {
    match error {
        DeployError::Client(error) => error.into(),
        error => Refusal {
            status: StatusCode::BAD_REQUEST,
            message: error.to_string(),
        },
    }
}

pub(super) fn outdated_preview() -> Refusal {
    Refusal {
        status: StatusCode::CONFLICT,
        message:
            "Nothing was applied, because the changes differ from their preview. Check them again."
                .to_owned(),
    }
}
