//! Runs a sequence of steps and prints a table of their results.

use anyhow::Result;

/// One step of a scenario, which runs against the environment `S`.
#[derive(Debug)]
pub struct Step<S> {
    pub title: &'static str,
    /// Whether the later steps depend on this one.
    pub required: bool,
    /// Returns what it observed, or why it failed.
    pub play: fn(&mut S) -> Result<String>,
}

/// Runs the steps in order, prints their results, and returns whether all passed. `repair` is called
/// after a failed step, so that the next ones can run.
pub fn play<S>(env: &mut S, steps: &[Step<S>], repair: impl Fn(&S)) -> bool {
    let mut outcomes = Vec::new();
    for (number, step) in steps.iter().enumerate() {
        println!("\n== {}. {}", number + 1, step.title);
        let outcome = (step.play)(env);
        match &outcome {
            Ok(seen) => println!("-- {}. passed: {seen}", number + 1),
            Err(error) => {
                println!("-- {}. FAILED: {error:#}", number + 1);
                repair(env);
            }
        }
        let should_continue = outcome.is_ok() || !step.required;
        outcomes.push(outcome.map_err(|error| summary(&format!("{error:#}"))));
        if !should_continue {
            break;
        }
    }
    println!("\n== Summary");
    for (number, step) in steps.iter().enumerate() {
        let (status, seen) = match outcomes.get(number) {
            Some(Ok(seen)) => ("passed", seen.as_str()),
            Some(Err(error)) => ("FAILED", error.as_str()),
            None => ("FAILED", "not reached"),
        };
        println!("{}. {:<44} {status}  {seen}", number + 1, step.title);
    }
    let passed = outcomes.iter().filter(|status| status.is_ok()).count();
    println!("{passed} of {} steps passed", steps.len());
    passed == steps.len()
}

/// Joins the first two lines: the failed command and the first line of its output.
fn summary(text: &str) -> String {
    text.lines()
        .take(2)
        .map(str::trim)
        .collect::<Vec<_>>()
        .join(": ")
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    fn step(
        required: bool,
        play: fn(&mut Vec<&'static str>) -> Result<String>,
    ) -> Step<Vec<&'static str>> {
        Step {
            title: "a step",
            required,
            play,
        }
    }

    fn good(env: &mut Vec<&'static str>) -> Result<String> {
        env.push("good");
        Ok("well".to_owned())
    }

    fn bad(env: &mut Vec<&'static str>) -> Result<String> {
        env.push("bad");
        bail!("the bridge fell")
    }

    #[test]
    fn failed_required_step_skips_remaining_steps() {
        let mut env = Vec::new();
        assert!(play(
            &mut env,
            &[step(true, good), step(true, good)],
            |_| ()
        ));
        assert_eq!(env.len(), 2);
        let steps = [step(false, bad), step(true, bad), step(false, good)];
        let mut env = Vec::new();
        assert!(!play(&mut env, &steps, |_| ()));
        assert_eq!(env, ["bad", "bad"]);
    }
}
