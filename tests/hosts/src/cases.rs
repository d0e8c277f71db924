//! The runner for named cases that share one set of hosts, which is expensive to start.
//!
//! `SWARMR_TEST_CHECK=TEXT` selects the cases whose name contains TEXT. A test without such a case
//! fails before it starts any host. Each test is a process of its own, so it cannot know whether
//! another one has the case, and passing would hide a misspelt name.

use std::collections::BTreeSet;
use std::fmt;
use std::panic::resume_unwind;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

const SELECTION_VARIABLE: &str = "SWARMR_TEST_CHECK";

/// The hosts and other state that cases share.
pub trait Fixture {
    /// Runs directly after a failed case, to print diagnostics and restart what the case left stopped.
    fn after_failure(&self) {}

    /// Runs after every case, including a failed one. An error fails the case.
    fn clean_up(&self) -> Result<()> {
        Ok(())
    }

    /// Returns the logs that are printed once, above the summary of a failed run.
    fn logs(&self) -> String {
        String::new()
    }
}

/// The result of a case that passed: nothing, or a description of what it observed.
pub trait Observation {
    fn into_text(self) -> String;
}

impl Observation for () {
    fn into_text(self) -> String {
        String::new()
    }
}

impl Observation for String {
    fn into_text(self) -> String {
        self
    }
}

type Body<F> = Box<dyn Fn(&mut F) -> Result<String>>;

/// A named check of the fixture `F`. A pair of a name and a function converts into one.
pub struct Case<F> {
    name: &'static str,
    body: Body<F>,
    is_prerequisite: bool,
    stops_on_failure: bool,
}

impl<F> Case<F> {
    pub fn new<T: Observation>(
        name: &'static str,
        body: impl Fn(&mut F) -> Result<T> + 'static,
    ) -> Self {
        Self {
            name,
            body: Box::new(move |fixture| body(fixture).map(T::into_text)),
            is_prerequisite: false,
            stops_on_failure: false,
        }
    }

    /// Marks a case whose effects later cases use. It runs whenever a later case is selected.
    #[must_use]
    pub fn prerequisite(self) -> Self {
        Self {
            is_prerequisite: true,
            ..self
        }
    }

    /// Marks a prerequisite after whose failure no further case runs.
    #[must_use]
    pub fn required(self) -> Self {
        Self {
            stops_on_failure: true,
            ..self.prerequisite()
        }
    }
}

impl<F: 'static, T: Observation + 'static> From<(&'static str, fn(&F) -> Result<T>)> for Case<F> {
    fn from((name, body): (&'static str, fn(&F) -> Result<T>)) -> Self {
        Self::new(name, move |fixture| body(fixture))
    }
}

impl<F> fmt::Debug for Case<F> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name)
    }
}

struct Outcome {
    name: &'static str,
    duration: Duration,
    /// What the case observed, or why it failed.
    result: Result<String, String>,
}

/// Creates a fixture and runs the selected cases on it, in order. Prints each result and a summary,
/// and returns whether all passed.
pub fn run_cases<F: Fixture>(
    create: impl FnOnce() -> Result<F>,
    cases: impl IntoIterator<Item = impl Into<Case<F>>>,
) -> Result<bool> {
    let text = std::env::var_os(SELECTION_VARIABLE).unwrap_or_default();
    let cases = cases.into_iter().map(Into::into).collect();
    let cases = select(cases, &text.to_string_lossy())?;
    let mut fixture = create()?;
    let outcomes = run_in_order(&mut fixture, &cases);
    let all_passed = outcomes.iter().all(|outcome| outcome.result.is_ok());
    if !all_passed {
        println!("{}", fixture.logs());
    }
    // People read the end of a long output, so nothing may be printed after the summary.
    drop(fixture);
    print_summary(&outcomes);
    Ok(all_passed)
}

/// Like [`run_cases`], but fails the calling test unless all cases pass.
pub fn assert_cases<F: Fixture>(
    create: impl FnOnce() -> Result<F>,
    cases: impl IntoIterator<Item = impl Into<Case<F>>>,
) {
    match run_cases(create, cases) {
        Ok(true) => return,
        Ok(false) => {}
        Err(error) => println!("{error:#}"),
    }
    // Unlike a panic, this prints no backtrace, which would only show the runner.
    resume_unwind(Box::new("not all cases passed"));
}

/// Returns the cases whose name contains `text`, and the prerequisites before them.
fn select<F>(mut cases: Vec<Case<F>>, text: &str) -> Result<Vec<Case<F>>> {
    let names: Vec<_> = cases.iter().map(|case| case.name).collect();
    let distinct: BTreeSet<_> = names.iter().collect();
    ensure!(
        distinct.len() == names.len(),
        "two cases have the same name: {names:?}"
    );
    let last_match = names.iter().rposition(|name| name.contains(text));
    cases.truncate(last_match.map_or(0, |index| index + 1));
    cases.retain(|case| case.is_prerequisite || case.name.contains(text));
    ensure!(
        !cases.is_empty(),
        "{SELECTION_VARIABLE}={text:?} matches no case of this test. Correct the text, or run only \
         the test that has the case. The cases here are:\n  {}",
        names.join("\n  ")
    );
    Ok(cases)
}

fn run_in_order<F: Fixture>(fixture: &mut F, cases: &[Case<F>]) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    let mut is_stopped = false;
    for (number, case) in (1..).zip(cases) {
        if is_stopped {
            outcomes.push(Outcome {
                name: case.name,
                duration: Duration::ZERO,
                result: Err("not reached".to_owned()),
            });
            continue;
        }
        println!("\n== {number}. {}", case.name);
        let started_at = Instant::now();
        let result = run_one(fixture, case);
        let duration = started_at.elapsed();
        let seconds = duration.as_secs_f64();
        match &result {
            Ok(observed) => println!("-- {number}. passed in {seconds:.1} s  {observed}"),
            Err(error) => println!("-- {number}. FAILED in {seconds:.1} s  {error}"),
        }
        is_stopped = result.is_err() && case.stops_on_failure;
        outcomes.push(Outcome {
            name: case.name,
            duration,
            result,
        });
    }
    outcomes
}

fn run_one<F: Fixture>(fixture: &mut F, case: &Case<F>) -> Result<String, String> {
    let result = (case.body)(fixture).map_err(|error| format!("{error:#}"));
    if result.is_err() {
        fixture.after_failure();
    }
    match (result, fixture.clean_up()) {
        (result, Ok(())) => result,
        (Ok(_), Err(cleanup)) => Err(format!("cleanup failed: {cleanup:#}")),
        (Err(error), Err(cleanup)) => Err(format!("{error}\ncleanup failed: {cleanup:#}")),
    }
}

/// Prints one line for each case, and then the failures in full.
fn print_summary(outcomes: &[Outcome]) {
    println!("\n== Summary");
    let width = outcomes.iter().map(|outcome| outcome.name.len()).max();
    let width = width.unwrap_or_default();
    let mut failures = Vec::new();
    for (number, outcome) in (1..).zip(outcomes) {
        let name = outcome.name;
        let seconds = outcome.duration.as_secs_f64();
        let (status, observed) = match &outcome.result {
            Ok(observed) => ("passed", observed.lines().next().unwrap_or_default()),
            Err(error) => {
                failures.push(format!("{name}: {error}"));
                ("FAILED", "")
            }
        };
        println!("{number:2}. {name:<width$}  {status}  {seconds:5.1} s  {observed}");
    }
    let passed = outcomes.len() - failures.len();
    println!("{passed} of {} passed", outcomes.len());
    for failure in failures {
        println!("\n{failure}");
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use anyhow::bail;

    use super::*;

    #[derive(Default)]
    struct Recorder {
        calls: RefCell<Vec<&'static str>>,
        cleanup_fails: bool,
    }

    impl Fixture for Recorder {
        fn after_failure(&self) {
            self.calls.borrow_mut().push("diagnose");
        }

        fn clean_up(&self) -> Result<()> {
            self.calls.borrow_mut().push("clean up");
            ensure!(!self.cleanup_fails, "a container is left");
            Ok(())
        }
    }

    fn passing(name: &'static str) -> Case<Recorder> {
        Case::new(name, move |recorder: &mut Recorder| {
            recorder.calls.get_mut().push(name);
            Ok(())
        })
    }

    fn failing(name: &'static str) -> Case<Recorder> {
        Case::new(name, move |recorder: &mut Recorder| -> Result<()> {
            recorder.calls.get_mut().push(name);
            bail!("wrong count")
        })
    }

    fn errors(recorder: &mut Recorder, cases: &[Case<Recorder>]) -> Vec<String> {
        let outcomes = run_in_order(recorder, cases).into_iter();
        outcomes
            .map(|outcome| outcome.result.err().unwrap_or_default())
            .collect()
    }

    fn selected(text: &str) -> Result<Vec<&'static str>> {
        let cases = vec![
            passing("create").prerequisite(),
            passing("scale up"),
            passing("scale down"),
            passing("drain").required(),
            passing("remove"),
        ];
        Ok(select(cases, text)?.iter().map(|case| case.name).collect())
    }

    #[test]
    fn failure_is_diagnosed_before_cleanup_and_later_cases_run() {
        let mut recorder = Recorder::default();
        let errors = errors(&mut recorder, &[failing("a"), passing("b")]);
        assert_eq!(errors, ["wrong count", ""]);
        let calls = recorder.calls.into_inner();
        assert_eq!(calls, ["a", "diagnose", "clean up", "b", "clean up"]);
    }

    #[test]
    fn failed_required_case_fails_the_remaining_cases() {
        let cases = [
            passing("a").required(),
            failing("b").prerequisite(),
            failing("c").required(),
            passing("d"),
        ];
        let errors = errors(&mut Recorder::default(), &cases);
        assert_eq!(errors, ["", "wrong count", "wrong count", "not reached"]);
    }

    #[test]
    fn failed_cleanup_fails_the_case() {
        let mut recorder = Recorder {
            cleanup_fails: true,
            ..Recorder::default()
        };
        let errors = errors(&mut recorder, &[passing("a"), failing("b")]);
        let cleanup = "cleanup failed: a container is left";
        assert_eq!(errors[0], cleanup);
        assert_eq!(errors[1], format!("wrong count\n{cleanup}"));
    }

    #[test]
    fn selection_includes_only_earlier_prerequisites() {
        assert_eq!(selected("").unwrap().len(), 5);
        assert_eq!(selected("down").unwrap(), ["create", "scale down"]);
        assert_eq!(selected("remove").unwrap(), ["create", "drain", "remove"]);
    }

    #[test]
    fn selection_without_a_match_fails_and_lists_the_names() {
        let error = selected("misspelt").unwrap_err().to_string();
        assert!(error.contains("scale up\n  scale down"), "{error}");
    }

    #[test]
    fn duplicate_names_are_refused() {
        assert!(select(vec![passing("a"), passing("a")], "").is_err());
    }
}
