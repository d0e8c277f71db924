//! Validation of Jobs and CronJobs.

use serde_json::Value;

use super::cursor::Cursor;
use super::job_policy::{self, MAX_INDEXES};
use super::{pod, workload};
use crate::json::{entries, same_except, text};

const UID_LABEL: &str = "batch.kubernetes.io/controller-uid";

pub(super) fn job(job: Cursor<'_, '_>, old: Option<&Value>) {
    let spec = job.get("spec");
    if old.is_none() && spec.value["manualSelector"] != true {
        generated_labels(job);
    }
    job_spec(spec);
    spec.get("selector").require();
    workload::selects_template(spec);
    if let Some(old) = old {
        update(spec, old);
    }
}

fn generated_labels(job: Cursor<'_, '_>) {
    let name = &job.value["metadata"]["name"];
    let uid = &job.value["metadata"]["uid"];
    for (key, label) in job.get("spec.template.metadata.labels").entries() {
        let expected = match key.strip_prefix("batch.kubernetes.io/").unwrap_or(key) {
            "job-name" => name,
            "controller-uid" => uid,
            _ => continue,
        };
        if label.value != expected {
            label.invalid(&format!("must be '{}'", text(expected)));
        }
    }
    let selector = job.get("spec.selector");
    let is_generated = |(key, value): (&String, &Value)| match key.as_str() {
        UID_LABEL | "controller-uid" => value == uid,
        "batch.kubernetes.io/job-name" | "job-name" => value == name,
        _ => false,
    };
    if !entries(&selector.value["matchLabels"]).all(is_generated) {
        selector.invalid("`selector` not auto-generated");
    }
}

fn job_spec(spec: Cursor<'_, '_>) {
    spec.all_non_negative(&[
        "parallelism",
        "completions",
        "activeDeadlineSeconds",
        "backoffLimit",
        "ttlSecondsAfterFinished",
        "backoffLimitPerIndex",
        "maxFailedIndexes",
    ]);
    let mode = spec.get("completionMode");
    mode.one_of(&["NonIndexed", "Indexed"]);
    if mode.value == "Indexed" {
        spec.get("completions")
            .require_with("when completion mode is Indexed");
        if spec.get("parallelism").integer() > Some(MAX_INDEXES) {
            spec.get("parallelism").invalid(&format!(
                "must be less than or equal to {MAX_INDEXES} when completion mode is Indexed"
            ));
        }
        job_policy::index_policies(spec);
    } else {
        for name in ["backoffLimitPerIndex", "maxFailedIndexes", "successPolicy"] {
            if spec.has(name) {
                spec.get(name).invalid("requires indexed completion mode");
            }
        }
    }
    job_policy::failure_policy(spec);
    pod::template(spec.get("template"), &[]);
    let restart = spec.get("template.spec.restartPolicy");
    match restart.text() {
        "Always" => restart.required("valid values: \"OnFailure\", \"Never\""),
        "OnFailure" if spec.has("podFailurePolicy") => {
            restart.invalid("only \"Never\" is supported when podFailurePolicy is specified");
        }
        _ => restart.one_of(&["OnFailure", "Never"]),
    }
}

fn update(spec: Cursor<'_, '_>, old_job: &Value) {
    let new = spec.value;
    let old = &old_job["spec"];
    if new["completionMode"] != "Indexed" {
        spec.immutable(old, &["completions"]);
    } else if new["completions"] != old["completions"] && new["completions"] != new["parallelism"] {
        (spec.get("completions")).invalid("can only be modified in tandem with spec.parallelism");
    }
    spec.immutable(old, &["selector"]);
    // Until a suspended Job has started, its pods' metadata and placement may change.
    let is_waiting = old["suspend"] == true && old_job["status"]["startTime"].is_null();
    let placement = ["affinity", "nodeSelector", "tolerations", "schedulingGates"];
    if !is_waiting
        || !same_except(
            &new["template"]["spec"],
            &old["template"]["spec"],
            &placement,
        )
    {
        spec.immutable(old, &["template"]);
    }
    let fixed = [
        "completionMode",
        "podFailurePolicy",
        "backoffLimitPerIndex",
        "managedBy",
        "successPolicy",
    ];
    spec.immutable(old, &fixed);
}

pub(super) fn cron_job(cron_job: Cursor<'_, '_>) {
    let spec = cron_job.get("spec");
    let schedule = spec.get("schedule");
    let zone = spec.get("timeZone");
    if schedule.text().contains("TZ") {
        schedule.invalid("cannot use TZ or CRON_TZ in schedule, use timeZone field instead");
    } else if schedule.require()
        && let Err(why) = cron(schedule.text())
    {
        schedule.invalid(&why);
    }
    spec.get("startingDeadlineSeconds").non_negative();
    if zone.value == "" {
        zone.invalid("timeZone must be nil or non-empty string");
    } else if zone.is_set() && jiff::tz::TimeZone::get(zone.text()).is_err() {
        zone.invalid(&format!("unknown time zone {}", zone.text()));
    }
    spec.get("concurrencyPolicy")
        .one_of(&["Allow", "Forbid", "Replace"]);
    let job = spec.get("jobTemplate.spec");
    job_spec(job);
    if let Some(selector) = job.optional("selector") {
        selector.invalid("`selector` will be auto-generated");
    }
    if job.value["manualSelector"] == true {
        job.get("manualSelector").one_of(&["nil", "false"]);
    }
    spec.all_non_negative(&["successfulJobsHistoryLimit", "failedJobsHistoryLimit"]);
    // The names of its Jobs have 11 more characters, and must fit in a label.
    let name = cron_job.get("metadata.name");
    if name.text().len() > 52 {
        name.invalid("must be no more than 52 characters");
    }
}

/// Checks the syntax of a schedule as Kubernetes does. Lowering refuses what cannot be run.
fn cron(schedule: &str) -> Result<(), String> {
    if let Some(name) = schedule.strip_prefix('@') {
        let names = [
            "yearly", "annually", "monthly", "weekly", "daily", "midnight", "hourly",
        ];
        let is_known = names.contains(&name) || name.starts_with("every ");
        return (is_known.then_some(()))
            .ok_or_else(|| format!("unrecognized descriptor: {schedule}"));
    }
    let fields = Vec::from_iter(schedule.split_whitespace());
    if fields.len() != 5 {
        let count = fields.len();
        let list = fields.join(" ");
        return Err(format!(
            "expected exactly 5 fields, found {count}: [{list}]"
        ));
    }
    let bounds = [
        (0, 59, ""),
        (0, 23, ""),
        (1, 31, ""),
        (1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"),
        (0, 6, "sun mon tue wed thu fri sat"),
    ];
    for (field, bounds) in fields.into_iter().zip(bounds) {
        let mut ranges = field.split(',').filter(|it| !it.is_empty());
        ranges.try_for_each(|range| cron_range(range, bounds))?;
    }
    Ok(())
}

fn cron_range(term: &str, (least, most, names): (usize, usize, &str)) -> Result<(), String> {
    let number = |text: &str| {
        let name = names
            .split_whitespace()
            .position(|it| it.eq_ignore_ascii_case(text));
        (name.map(|it| it + least).or_else(|| text.parse().ok()))
            .ok_or_else(|| format!("failed to parse int from {text}"))
    };
    let (range, step) = term.split_once('/').unwrap_or((term, "1"));
    let (start, end) = match range.split_once('-').unwrap_or((range, range)) {
        ("*" | "?", _) => (least, most),
        (start, end) => (number(start)?, number(end)?),
    };
    let why = match number(step)? {
        _ if start < least => format!("beginning of range ({start}) below minimum ({least})"),
        _ if end > most => format!("end of range ({end}) above maximum ({most})"),
        _ if start > end => format!("beginning of range ({start}) beyond end of range ({end})"),
        0 => "step of range should be a positive number".to_owned(),
        _ => return Ok(()),
    };
    Err(format!("{why}: {term}"))
}
