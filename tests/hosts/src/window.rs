//! The results of a request stream over one period.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crate::http;

/// One finished request.
#[derive(Debug)]
pub(crate) struct Sample {
    pub(crate) due: Instant,
    pub(crate) took: Duration,
    pub(crate) response: Result<http::Reply, String>,
}

/// The results of the requests of one period.
#[derive(Debug, Default, Clone)]
pub struct Window {
    pub sent: usize,
    pub failed: usize,
    /// Time between the scheduled starts of the first and the last failed request.
    pub failing: Duration,
    /// Time between the scheduled starts of the first request and the first failed one.
    pub failing_after: Duration,
    /// The servers that answered within a second while others failed, with their numbers of requests.
    /// This distinguishes a dead backend from a stalled machine.
    pub unaffected: BTreeMap<String, usize>,
    /// Number of failures per error message.
    pub errors: BTreeMap<String, usize>,
    /// The values of `host=`, `version=` and `client=` in the responses.
    pub servers: BTreeSet<String>,
    pub versions: BTreeSet<String>,
    pub clients: BTreeSet<String>,
    /// The latency of each answered request from its scheduled start, in ascending order.
    pub took: Vec<Duration>,
    pub p50: Duration,
    pub p99: Duration,
    pub slowest: Duration,
}

impl Window {
    pub(crate) fn of(samples: Vec<Sample>) -> Self {
        let mut window = Self {
            sent: samples.len(),
            ..Self::default()
        };
        let began = samples.iter().map(|sample| sample.due).min();
        let mut prompt = Vec::new();
        let mut took = Vec::new();
        let mut failed_at = Vec::new();
        for sample in samples {
            match sample.response {
                Ok(reply) => {
                    took.push(sample.took);
                    window.servers.extend(reply.word("host"));
                    if sample.took < Duration::from_secs(1) {
                        prompt.extend(reply.word("host").map(|server| (sample.due, server)));
                    }
                    window.versions.extend(reply.word("version"));
                    window.clients.extend(reply.word("client"));
                }
                Err(error) => {
                    failed_at.push(sample.due);
                    *window.errors.entry(error).or_default() += 1;
                }
            }
        }
        window.failed = failed_at.len();
        if let (Some(first), Some(last)) = (failed_at.iter().min(), failed_at.iter().max()) {
            window.failing = *last - *first;
            window.failing_after = *first - began.unwrap_or(*first);
            prompt.retain(|(due, _)| (first..=last).contains(&due));
            for (_, server) in prompt {
                *window.unaffected.entry(server).or_default() += 1;
            }
        }
        took.sort_unstable();
        let at = |part: usize| took.get(took.len() * part / 100).or(took.last()).copied();
        window.p50 = at(50).unwrap_or_default();
        window.p99 = at(99).unwrap_or_default();
        window.slowest = took.last().copied().unwrap_or_default();
        window.took = took;
        window
    }
}

impl std::fmt::Display for Window {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ms = |time: Duration| time.as_secs_f64() * 1000.0;
        write!(
            out,
            "{} requests, {} failed, p50 {:.1} ms, p99 {:.1} ms",
            self.sent,
            self.failed,
            ms(self.p50),
            ms(self.p99)
        )?;
        if self.failed > 0 {
            write!(
                out,
                ", failing over {:.1} s after {:.1} s, while {:?} answered",
                self.failing.as_secs_f64(),
                self.failing_after.as_secs_f64(),
                self.unaffected
            )?;
        }
        for (error, times) in &self.errors {
            write!(out, "\n    {times} × {error}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_counts_failures_and_how_long_they_lasted() {
        let begin = Instant::now();
        let sample = |ms: u64, response: Result<&str, &str>| Sample {
            due: begin + Duration::from_millis(ms),
            took: Duration::from_millis(ms),
            response: response
                .map(|body| http::Reply {
                    status: 200,
                    body: body.as_bytes().to_vec(),
                })
                .map_err(str::to_owned),
        };
        let window = Window::of(vec![
            sample(0, Ok("version=1 host=a client=c")),
            sample(20, Err("refused")),
            sample(40, Ok("version=2 host=b client=c")),
            sample(60, Err("refused")),
        ]);
        assert_eq!((window.sent, window.failed), (4, 2));
        assert_eq!(window.failing, Duration::from_millis(40));
        assert_eq!(window.failing_after, Duration::from_millis(20));
        assert_eq!(window.unaffected, [("b".to_owned(), 1)].into());
        assert_eq!(window.errors["refused"], 2);
        assert_eq!(window.versions.len(), 2);
        assert_eq!(window.slowest, Duration::from_millis(40));
    }
}
