//! Generates the services of random histories.

use proptest::prelude::*;

use crate::specs::Settings;

/// The initial settings of a service. Those that no event changes stay fixed.
#[derive(Debug, Clone)]
pub(crate) struct Shape {
    pub(crate) global: bool,
    /// Set if the service is a job.
    pub(crate) job: Option<JobShape>,
    pub(crate) replicas: u64,
    pub(crate) start_first: bool,
    /// 0 is no limit.
    pub(crate) parallelism: u64,
    pub(crate) delay_s: u64,
    pub(crate) on_failure: &'static str,
    pub(crate) ratio: &'static str,
    pub(crate) condition: &'static str,
    pub(crate) attempts: u64,
    pub(crate) restart_delay_s: u64,
    pub(crate) cpus: u64,
    pub(crate) max_per_node: u64,
    pub(crate) spread: bool,
    /// Number of SSDs to reserve, of the two that each node has.
    pub(crate) generic: u64,
    pub(crate) gpus: u64,
    pub(crate) host_port: bool,
    pub(crate) binpack: bool,
    /// Services with this flag have an anti-affinity to each other.
    pub(crate) apart: bool,
    /// Whether the service has the label that the affinity rules match.
    pub(crate) labelled: bool,
    /// The strength of its affinity to labelled services: `preferred`, `required` or empty for
    /// none.
    pub(crate) near: &'static str,
    /// The progress deadline of updates and rollbacks. 0 means none.
    pub(crate) deadline_s: u64,
    pub(crate) steps: &'static str,
    pub(crate) max_delay_s: u64,
    pub(crate) rebalance: bool,
    /// Enables `--strict-single`. Ignored for start-first services and jobs.
    pub(crate) strict: bool,
    /// A dependency on the n-th existing service, and its condition.
    pub(crate) depends: Option<(usize, &'static str)>,
}

/// The settings of a job.
#[derive(Debug, Clone)]
pub(crate) struct JobShape {
    pub(crate) concurrent: u64,
    /// If set, the job is scheduled every minute with this concurrency policy.
    pub(crate) concurrency: Option<&'static str>,
    pub(crate) history: u64,
}

impl JobShape {
    fn put(&self, settings: &mut Settings) {
        let mut put = |key: &str, value: String| {
            settings.insert(key.to_owned(), value);
        };
        put("concurrent", self.concurrent.to_string());
        if let Some(concurrency) = self.concurrency {
            put("cron", "*_*_*_*_*".to_owned());
            put("concurrency", concurrency.to_owned());
            put("missed-window", "90s".to_owned());
            put("runs", self.history.to_string());
        }
    }
}

impl Shape {
    /// Turns this into a long-running replicated service that any node can run.
    pub(crate) const fn serve(&mut self, replicas: u64) {
        self.replicas = replicas;
        self.global = false;
        self.job = None;
        self.condition = "any";
        self.attempts = 0;
        self.max_per_node = 0;
        self.cpus = 0;
        self.generic = 0;
        self.gpus = 0;
        self.host_port = false;
        self.apart = false;
        self.near = "";
    }

    pub(crate) fn settings(&self) -> Settings {
        let mut settings = Settings::new();
        let mut put = |key: &str, value: String| {
            settings.insert(key.to_owned(), value);
        };
        let mode = match (self.global, &self.job) {
            (false, None) => "replicated",
            (true, None) => "global",
            (false, Some(_)) => "replicated-job",
            (true, Some(_)) => "global-job",
        };
        put("mode", mode.to_owned());
        put("replicas", self.replicas.to_string());
        put("image", "app:1".to_owned());
        for prefix in ["", "rollback-"] {
            let order = if self.start_first {
                "start-first"
            } else {
                "stop-first"
            };
            put(&format!("{prefix}order"), order.to_owned());
            put(
                &format!("{prefix}parallelism"),
                self.parallelism.to_string(),
            );
            put(&format!("{prefix}delay"), format!("{}s", self.delay_s));
            put(&format!("{prefix}on-failure"), self.on_failure.to_owned());
            put(&format!("{prefix}ratio"), self.ratio.to_owned());
        }
        put("condition", self.condition.to_owned());
        put("attempts", self.attempts.to_string());
        put("restart-delay", format!("{}s", self.restart_delay_s));
        if self.cpus > 0 {
            put("cpus", self.cpus.to_string());
        }
        put("max-per-node", self.max_per_node.to_string());
        for prefix in ["", "rollback-"] {
            put(
                &format!("{prefix}deadline"),
                format!("{}s", self.deadline_s),
            );
        }
        if !self.steps.is_empty() {
            put("steps", self.steps.to_owned());
        }
        if self.max_delay_s > 0 {
            // It must not be less than the initial delay.
            let longest = self.max_delay_s.max(self.restart_delay_s);
            put("max-delay", format!("{longest}s"));
        }
        if self.strict && !self.start_first && self.job.is_none() {
            put("strict", "yes".to_owned());
        }
        if self.rebalance {
            put("rebalance", "auto".to_owned());
        }
        if self.spread {
            put("spread", "node.labels.zone".to_owned());
        }
        if self.generic > 0 {
            put("generic", format!("ssd:{}", self.generic));
        }
        if self.gpus > 0 {
            put("gpus", self.gpus.to_string());
        }
        if self.host_port {
            put("host-port", "80".to_owned());
        }
        if self.binpack {
            put("strategy", "binpack".to_owned());
        }
        if self.apart || self.labelled {
            put("labels", "app:x".to_owned());
        }
        if self.apart {
            put("apart", "app:x".to_owned());
        }
        if !self.near.is_empty() {
            put(
                "near",
                format!("app:x,topology:node.labels.zone,{}", self.near),
            );
        }
        if let Some(job) = &self.job {
            job.put(&mut settings);
        }
        settings
    }
}

/// A progress deadline that is short enough to expire during a history.
const DEADLINE_S: u64 = 12;

pub(crate) fn shape() -> impl Strategy<Value = Shape> {
    let rollout = (
        any::<bool>(),
        0..4u64,
        0..4u64,
        prop::sample::select(vec!["pause", "continue", "rollback"]),
        prop::sample::select(vec!["0", "0.3", "1"]),
    );
    let restart = (
        prop::sample::select(vec!["any", "any", "any", "on-failure", "none"]),
        prop::sample::select(vec![0, 0, 2]),
        0..4u64,
    );
    let placement = (
        prop::sample::select(vec![0, 0, 1, 3]),
        prop::sample::select(vec![0, 0, 1]),
        any::<bool>(),
        prop::option::weighted(
            0.3,
            (
                0..4usize,
                prop::sample::select(vec!["started", "healthy", "healthy,update"]),
            ),
        ),
        prop::bool::weighted(0.3),
    );
    let extensions = (
        prop::sample::select(vec![0, DEADLINE_S, DEADLINE_S]),
        prop::sample::select(vec!["", "", "50%", "1,60%", "1:3s", "20%:2s,3"]),
        prop::sample::select(vec![0, 4]),
        prop::bool::weighted(0.4),
    );
    let inventory = (
        prop::sample::select(vec![0, 0, 0, 1, 2]),
        prop::sample::select(vec![0, 0, 0, 1, 2]),
        prop::bool::weighted(0.1),
    );
    let neighbours = (
        any::<bool>(),
        prop::bool::weighted(0.15),
        prop::bool::weighted(0.3),
        prop::sample::select(vec!["", "", "", "preferred", "required"]),
    );
    let job = (
        1..4u64,
        prop::sample::select(vec![
            None,
            None,
            Some("allow"),
            Some("forbid"),
            Some("replace"),
        ]),
        0..4u64,
    );
    (
        0..6u8,
        0..6u64,
        rollout,
        restart,
        placement,
        inventory,
        neighbours,
        (extensions, job),
    )
        .prop_map(
            |(
                mode,
                replicas,
                rollout,
                restart,
                placement,
                inventory,
                neighbours,
                (extensions, job),
            )| Shape {
                global: mode == 0 || mode == 1,
                job: (mode == 1 || mode == 2).then_some(JobShape {
                    concurrent: job.0,
                    concurrency: job.1,
                    history: job.2,
                }),
                replicas,
                start_first: rollout.0,
                parallelism: rollout.1,
                delay_s: rollout.2,
                on_failure: rollout.3,
                ratio: rollout.4,
                condition: restart.0,
                attempts: restart.1,
                restart_delay_s: restart.2,
                cpus: placement.0,
                max_per_node: placement.1,
                spread: placement.2,
                depends: placement.3,
                rebalance: placement.4,
                generic: inventory.0,
                gpus: inventory.1,
                host_port: inventory.2,
                binpack: neighbours.0,
                apart: neighbours.1,
                labelled: neighbours.2,
                near: neighbours.3,
                deadline_s: extensions.0,
                steps: extensions.1,
                max_delay_s: extensions.2,
                strict: extensions.3,
            },
        )
}
