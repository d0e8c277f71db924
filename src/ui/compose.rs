//! Deploys a stack from a Compose file that the user types or pastes. It shows diagnostics and a
//! dry run, and uses the same code as `swarmr stack deploy`.

use std::collections::BTreeSet;
use std::io;
use std::panic::resume_unwind;

use hyper::{Response, StatusCode};
use maud::{Markup, html};
use parking_lot::Mutex;
use swarmr_api_types::uri::encode;
use swarmr_client::deploy::{
    ChangeLog, DeployError, DeployMode, DeployOptions, Reporter, ResolvePolicy, deploy as place,
};
use swarmr_compose::{
    Content, Files, Finding, Folder, Outcome, Request, Stack, Variables, stack_name,
};
use swarmr_http_server::{Body, Query, Refusal};
use swarmr_spec::remote::ClientRole;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::asset::COMPOSE;
use crate::auth::UiUser;
use crate::layout::{Layout, naming_hint};
use crate::parts::{Tone, count, path, state};
use crate::reply;

/// Virtual directory of the Compose file and its variables.
const FOLDER: &str = "/";
const FILE: &str = "/compose.yaml";
const VARIABLES: &str = "/.env";
/// The error for references to other files, which exist only on the user's computer, if at all.
const NO_FILES: &str = "the web UI cannot read other files. Put the content inline: use \"content\" for configs and \
                        secrets, and \"environment\" for services";

/// Allows only one draft to be parsed at a time.
static PARSE_LOCK: Semaphore = Semaphore::const_new(1);

/// The user's input.
#[derive(Clone, Default)]
struct Draft {
    name: String,
    file: String,
    variables: String,
    prunes: bool,
}

/// The result of checking a draft.
#[derive(Default)]
struct CheckResult {
    findings: Vec<Finding>,
    /// An error that prevents the deployment, apart from the findings.
    refusal: Option<Refusal>,
    /// The dry run's output. `None` until one was requested.
    plan: Option<Vec<String>>,
}

impl Draft {
    fn read(form: &Query) -> Self {
        // Browsers submit line breaks as CRLF.
        let param = |name| form.get(name).unwrap_or_default().replace("\r\n", "\n");
        Self {
            name: param("stack").trim().to_owned(),
            file: param("file"),
            variables: param("variables"),
            prunes: form.get("prune").is_some(),
        }
    }

    /// Converts the draft to a stack with warnings, or returns its errors. Some inputs take a long
    /// time, so drafts are converted one at a time, and on a blocking thread so that they cannot
    /// delay the cluster's heartbeats.
    async fn parse_in_background(&self) -> Result<(Stack, Vec<Finding>), Vec<Finding>> {
        let draft = self.clone();
        let permit = PARSE_LOCK.acquire().await;
        let reading = spawn_blocking(move || {
            let _permit = permit;
            draft.convert()
        });
        let read = reading.await;
        read.unwrap_or_else(|error| resume_unwind(error.into_panic()))
    }

    fn convert(&self) -> Result<(Stack, Vec<Finding>), Vec<Finding>> {
        let request = Request {
            name: self.name.clone(),
            files: vec![FILE.to_owned()],
            folder: Folder {
                path: FOLDER.to_owned(),
                home: None,
            },
            env_files: Vec::new(),
            environment: Variables::default(),
            profiles: BTreeSet::new(),
            expands: true,
        };
        let text = |text: &str| Content::Bytes(text.as_bytes().to_vec());
        let mut files = Files::from([
            (FILE.to_owned(), text(&self.file)),
            (VARIABLES.to_owned(), text(&self.variables)),
        ]);
        loop {
            match swarmr_compose::convert(&request, &files) {
                // Mark each file that the loader requests as unreadable. The loader requests no
                // file twice, so the loop terminates.
                Outcome::Wants(paths) => files.extend(paths.into_iter().map(|path| {
                    let content = Content::Unreadable(NO_FILES.to_owned());
                    (path, content)
                })),
                Outcome::Made(stack, findings) => return Ok((stack, findings)),
                Outcome::Refused(findings) => return Err(findings),
            }
        }
    }
}

/// Renders the form for a stack. The file cannot be prefilled by a link, so users deploy only what
/// they entered themselves.
pub(crate) fn show(ui_user: &UiUser, query: &Query) -> Response<Body> {
    let draft = Draft {
        name: query.get("stack").unwrap_or_default().to_owned(),
        ..Draft::default()
    };
    render(ui_user, &draft, StatusCode::OK, &CheckResult::default())
}

/// Handles the submitted form: validates the file, runs a dry run, or deploys it.
pub(crate) async fn submit(ui_user: &UiUser, form: &Query) -> Response<Body> {
    let draft = Draft::read(form);
    let role = ui_user.api_client.role();
    if role < ClientRole::Operator {
        let refusal = Refusal {
            status: StatusCode::FORBIDDEN,
            message: format!(
                "you are signed in as {role}, but deploying requires the operator role"
            ),
        };
        let check_result = CheckResult {
            refusal: Some(refusal),
            ..CheckResult::default()
        };
        return render(ui_user, &draft, StatusCode::FORBIDDEN, &check_result);
    }
    let action = form.get("do").unwrap_or_default();
    let parsed = draft.parse_in_background().await;
    if action == "check" {
        // `compose.js` sends this request while the user types.
        let findings = parsed.map_or_else(|found| found, |(_, found)| found);
        return reply::html(StatusCode::OK, render_findings(&findings));
    }
    let (stack, findings) = match parsed {
        Ok(parsed) => parsed,
        Err(findings) => {
            let check_result = CheckResult {
                findings,
                ..CheckResult::default()
            };
            return render(ui_user, &draft, StatusCode::BAD_REQUEST, &check_result);
        }
    };
    let deploy_mode = match action {
        "deploy" => DeployMode::Apply,
        _ => DeployMode::DryRun,
    };
    let (plan, deployed) = match stack_name(&draft.name) {
        Ok(_) => deploy(ui_user, stack, draft.prunes, deploy_mode).await,
        Err(why) => (
            Vec::new(),
            Err(bad_request(format!("invalid stack name: {why}"))),
        ),
    };
    if deployed.is_ok() && deploy_mode == DeployMode::Apply {
        let list = format!("{}?stack={}", path(&["services"]), encode(&draft.name));
        return reply::redirect(&list);
    }
    let status = deployed
        .as_ref()
        .err()
        .map_or(StatusCode::OK, |it| it.status);
    let check_result = CheckResult {
        findings,
        refusal: deployed.err(),
        plan: Some(plan),
    };
    render(ui_user, &draft, status, &check_result)
}

/// Deploys the stack or runs a dry run. Returns the progress lines and the result.
async fn deploy(
    ui_user: &UiUser,
    stack: Stack,
    prunes: bool,
    deploy_mode: DeployMode,
) -> (Vec<String>, Result<(), Refusal>) {
    let client = ui_user.api_client.client();
    let progress_log = ProgressLog::default();
    let deploy_options = DeployOptions {
        client: &client,
        // A dry run need not wait for registries.
        resolve: match deploy_mode {
            DeployMode::Apply => ResolvePolicy::Always,
            DeployMode::DryRun => ResolvePolicy::Never,
        },
        logins: Vec::new(),
        prunes,
    };
    let mut change_log = ChangeLog::new(&progress_log, deploy_mode, false);
    let deployed = place(&deploy_options, stack, &mut change_log).await;
    let deployed = deployed.map(drop).map_err(|error| match error {
        DeployError::Client(error) => error.into(),
        error => bad_request(error.to_string()),
    });
    (progress_log.lines(), deployed)
}

const fn bad_request(message: String) -> Refusal {
    Refusal {
        status: StatusCode::BAD_REQUEST,
        message,
    }
}

/// Collects progress lines for the response.
#[derive(Debug, Default)]
struct ProgressLog(Mutex<Vec<String>>);

impl ProgressLog {
    fn push_line(&self, line: &str) {
        let mut lines = self.0.lock();
        lines.push(line.trim_end().to_owned());
    }

    fn lines(self) -> Vec<String> {
        self.0.into_inner()
    }
}

impl Reporter for ProgressLog {
    fn report_change(&self, line: &str) -> io::Result<()> {
        self.push_line(line);
        Ok(())
    }

    fn say(&self, text: &str) {
        self.push_line(text);
    }
}

fn render(
    ui_user: &UiUser,
    draft: &Draft,
    status: StatusCode,
    check_result: &CheckResult,
) -> Response<Body> {
    let body = html! {
        form.compose method="post" {
            input type="hidden" name="token" value=(ui_user.token);
            label { "Stack " input name="stack" required value=(draft.name) autocomplete="off"; }
            label for="file" { "Compose file" }
            textarea #file name="file" rows="24" spellcheck="false" required { "\n" (draft.file) }
            div #findings role="status" { (render_findings(&check_result.findings)) }
            details open[!draft.variables.is_empty()] {
                summary { "Variables" }
                textarea name="variables" rows="6" spellcheck="false" aria-label="Variables, one NAME=VALUE per line" {
                    "\n" (draft.variables)
                }
            }
            label {
                input type="checkbox" name="prune" value="1" checked[draft.prunes];
                " Remove services that are no longer in the file"
            }
            div.buttons {
                button name="do" value="plan" { "Preview" }
                @if check_result.can_apply() { button.main name="do" value="deploy" { "Deploy" } }
            }
        }
        script type="module" src=(COMPOSE.href()) {}
        (render_check_result(check_result))
        p { a href=(path(&["stacks"])) { "Back to stacks" } }
    };
    let body = html! { (naming_hint(ui_user)) (body) };
    Layout::of(ui_user, "Deploy a stack").answer(status, body)
}

impl CheckResult {
    /// Returns whether to offer the deploy button, which requires a successful dry run.
    fn can_apply(&self) -> bool {
        self.plan.is_some() && self.refusal.is_none()
    }
}

fn render_check_result(check_result: &CheckResult) -> Markup {
    html! {
        @if let Some(refusal) = &check_result.refusal { p.refusal role="alert" { (refusal.message) } }
        @if let Some(plan) = &check_result.plan {
            h2 { "Planned changes" }
            @if plan.is_empty() { p { "No changes." } } @else {
                pre tabindex="0" { (plan.join("\n")) }
            }
        }
    }
}

/// Renders the findings, each with a link that the script uses to jump to its line.
fn render_findings(findings: &[Finding]) -> Markup {
    let errors = findings.iter().filter(|it| it.is_error).count();
    html! {
        @if !findings.is_empty() {
            p { (count(errors, "error")) ", " (count(findings.len() - errors, "warning")) }
            ul { @for finding in findings { li { (render_finding(finding)) } } }
        }
    }
}

fn render_finding(finding: &Finding) -> Markup {
    let line = finding.place.line;
    let tone = if finding.is_error {
        Tone::Bad
    } else {
        Tone::Busy
    };
    html! {
        @match &*finding.place.file {
            VARIABLES => { "Variables, line " (line) }
            _ => a href="#file" data-line=(line) { "Line " (line) },
        }
        " " @if !finding.key.is_empty() { code { (finding.key) } " " }
        (state(tone, &finding.message))
        @if !finding.known.is_empty() {
            details {
                summary { (count(finding.known.len(), "valid key")) }
                (finding.known.join(", "))
            }
        }
    }
}
