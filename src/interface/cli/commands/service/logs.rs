//! `swarmr service logs`, `swarmr stack logs` and `swarmr logs`.

use std::collections::{BTreeMap, VecDeque};

use bytes::BytesMut;
use clap::Args;
use swarmr_api_types::Task;
use swarmr_api_types::task_detail::{CONTAINER_DETAIL, TASK_NAME_DETAIL};
use swarmr_client::{Request, Streamed, api};
use swarmr_spec::{Timestamp, parse};

use crate::commands::project::ProjectArgs;
use crate::commands::short_names;
use crate::commands::task_table::{self, Names, container_id};
use crate::connect::context::Context;
use crate::connect::options::long_namespace_option;
use crate::output::failure::{Exit, Failure};
use crate::output::frames::{next_frame, write};
use crate::output::{SafeText, escape_controls, short_id, word};

/// The stream number of errors from the daemon, which explain why the log is incomplete.
const DAEMON_ERROR_STREAM: u8 = 3;

#[derive(Debug, Args)]
#[command(arg = long_namespace_option())]
pub(crate) struct LogsArgs {
    /// Service ID or name, name of a removed service, task ID or name (web.1), or container ID or name
    #[arg(value_name = "SERVICE|TASK")]
    name: String,
    /// Only show the tasks of this revision of the service (see "swarmr service history"), including
    /// removed ones
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    revision: Option<u64>,
    #[command(flatten)]
    options: LogOptions,
}

#[derive(Debug, Args)]
#[command(arg = long_namespace_option())]
pub(crate) struct StackLogsArgs {
    /// Stack name; the stack may have been removed
    pub(crate) stack: String,
    #[command(flatten)]
    options: LogOptions,
}

#[derive(Debug, Args)]
#[command(arg = long_namespace_option())]
pub(crate) struct ProjectLogsArgs {
    /// Service name in this directory's Compose file, or the ID or full name of a service, task (web.1)
    /// or container [default: all of the project's services]
    #[arg(value_name = "SERVICE|TASK")]
    name: Option<String>,
    #[command(flatten)]
    project: ProjectArgs,
    /// Only show the tasks of this revision of the service (see "swarmr service history"), including
    /// removed ones
    #[arg(long, value_name = "NUMBER", requires = "name", value_parser = clap::value_parser!(u64).range(1..))]
    revision: Option<u64>,
    #[command(flatten)]
    options: LogOptions,
}

#[derive(Debug, Default, Args)]
struct LogOptions {
    /// Container of each task to show [default: the main container]
    #[arg(short, long, value_name = "NAME", conflicts_with = "all_containers")]
    container: Option<String>,
    /// Show all containers of each task
    #[arg(long)]
    all_containers: bool,
    /// Show the container that the last restart in place replaced
    #[arg(short, long)]
    previous: bool,
    /// Also show the attributes that the logging driver attached to each line
    #[arg(long)]
    details: bool,
    /// Follow log output
    #[arg(short, long)]
    follow: bool,
    /// Only show the lines of a service that match a regular expression, including those of removed
    /// tasks; start it with (?i) to ignore case
    #[arg(long, value_name = "REGEX")]
    grep: Option<String>,
    /// Show the IDs of services and nodes instead of their names
    #[arg(long)]
    no_resolve: bool,
    /// Do not include task IDs
    #[arg(long)]
    no_task_ids: bool,
    /// Do not truncate IDs
    #[arg(long)]
    no_trunc: bool,
    /// Print log lines without a prefix
    #[arg(long)]
    raw: bool,
    /// Show logs since a time (2026-11-23T02:30:00Z) or a duration ago (10m), including those of a
    /// service's removed tasks
    #[arg(long, value_name = "TIME|DURATION")]
    since: Option<String>,
    /// Number of lines to show from the end of each task's log, or "all"
    #[arg(short = 'n', long, value_name = "COUNT", default_value = "all")]
    tail: String,
    /// Show timestamps
    #[arg(short, long)]
    timestamps: bool,
}

pub(super) async fn run(context: &Context, args: LogsArgs) -> Result<(), Failure> {
    let source = find(context, &args.name).await?;
    show(context, &source, args.revision, args.options).await
}

/// Like [`run`], but prints the lines of a single container without a prefix, as `docker logs` does.
pub(crate) async fn run_like_docker(
    context: &Context,
    args: ProjectLogsArgs,
) -> Result<(), Failure> {
    let source = match &args.name {
        Some(name) => {
            find(
                context,
                &short_names::log_source(context, &args.project, name).await?,
            )
            .await?
        }
        None => Source::Stack(short_names::stack(context, &args.project).await?),
    };
    let mut options = args.options;
    let has_prefix_options =
        options.details || options.no_resolve || options.no_task_ids || options.no_trunc;
    options.raw |= source.is_single() && !options.all_containers && !has_prefix_options;
    show(context, &source, args.revision, options).await
}

pub(crate) async fn run_for_stack(context: &Context, args: StackLogsArgs) -> Result<(), Failure> {
    show(context, &Source::Stack(args.stack), None, args.options).await
}

/// Prints the last `most` lines that a service's tasks, including removed ones, wrote in a period.
pub(crate) async fn print_period(
    context: &Context,
    service: &str,
    (since, until): (Timestamp, Timestamp),
    most: usize,
) -> Result<(), Failure> {
    let options = LogOptions {
        since: Some(since.to_string()),
        // An engine takes the tail of the whole log, not that of a period.
        tail: "all".to_owned(),
        timestamps: true,
        ..LogOptions::default()
    };
    let query = query(&options, context.now())?;
    let until = until.to_string();
    let mut pairs = Vec::from_iter(query.iter().map(|(key, value)| (*key, value.as_str())));
    pairs.extend([("service", service), ("until", until.as_str())]);
    let request = api::system::log_history().query(&pairs);
    let mut stream = context.client.stream(&request.target()).await?;
    let prefixes = LinePrefixes::fetch(context, &options).await?;
    let mut last = VecDeque::new();
    let keep = |_, line: &[u8]| {
        last.push_back(line.to_vec());
        last.drain(..last.len().saturating_sub(most));
        Ok(())
    };
    let read = show_frames(&mut stream, &options, &prefixes, keep).await;
    last.iter().try_for_each(|line| write(1, line))?;
    read
}

/// Requests the logs. Those of removed containers are included unless a service's or a task's current
/// logs are all that the options ask for.
async fn open(
    context: &Context,
    source: &Source,
    revision: Option<u64>,
    options: &LogOptions,
) -> Result<Streamed, Failure> {
    let mut query = query(options, context.now())?;
    query.extend(revision.map(|number| ("revision", number.to_string())));
    let is_search = revision.is_some() || options.grep.is_some();
    let history = api::system::log_history;
    let request = async |logs: Request<()>, subject: Option<(&str, &str)>| {
        let pairs = query.iter().map(|(key, value)| (*key, value.as_str()));
        let pairs: Vec<(&str, &str)> = pairs.chain(subject).collect();
        Ok::<_, Failure>(context.client.stream(&logs.query(&pairs).target()).await?)
    };
    match source {
        Source::Stack(name) => request(history(), Some(("stack", name))).await,
        Source::Removed(name) => request(history(), Some(("service", name))).await,
        Source::Service { id, .. } if is_search => request(history(), Some(("service", id))).await,
        Source::Service {
            id,
            init_containers,
            ..
        } => {
            let selects_init = options
                .container
                .as_ref()
                .is_some_and(|name| init_containers.contains(name));
            if options.since.is_some() || (selects_init && !options.previous) {
                return request(history(), Some(("service", id))).await;
            }
            request(api::services::logs(id), None).await
        }
        Source::Task(_) if is_search => Err(Failure::usage(
            "--grep and --revision apply to a service, not to a task",
        )
        .next("Name the task's service instead.")),
        Source::Task(id) => request(api::tasks::logs(id), None).await,
    }
}

async fn show(
    context: &Context,
    source: &Source,
    revision: Option<u64>,
    args: LogOptions,
) -> Result<(), Failure> {
    let mut stream = open(context, source, revision, &args).await?;
    let prefixes = if args.raw {
        LinePrefixes::default()
    } else {
        LinePrefixes::fetch(context, &args).await?
    };
    let multiplexed = !stream.content_type().ends_with("raw-stream");
    if multiplexed {
        show_frames(&mut stream, &args, &prefixes, write).await
    } else {
        while let Some(bytes) = stream.next().await? {
            write(1, &bytes)?;
        }
        Ok(())
    }
}

/// The object whose logs are shown.
enum Source {
    Service {
        id: String,
        /// Whether it has at most one container at a time.
        is_single: bool,
        /// The names of `Swarmr.InitContainers`, which may be removed as soon as they complete.
        init_containers: Vec<String>,
    },
    Task(String),
    /// A name that nothing has now, but that a removed service may have had.
    Removed(String),
    Stack(String),
}

impl Source {
    const fn is_single(&self) -> bool {
        matches!(
            self,
            Self::Service {
                is_single: true,
                ..
            } | Self::Task(_)
        )
    }
}

async fn find(context: &Context, name: &str) -> Result<Source, Failure> {
    let service = context.resolve("services", name).await?;
    if let Some(service) = none_if_not_found(context.call(api::services::inspect(&service)).await)?
    {
        let spec = &service.spec;
        let inits = spec.inheriting_init_containers().iter();
        return Ok(Source::Service {
            id: service.id.to_string(),
            is_single: spec.replicas().is_some_and(|it| it <= 1) && spec.autoscale().is_none(),
            init_containers: inits.map(|init| init.name.clone()).collect(),
        });
    }
    let mut by_id = Vec::from_iter(none_if_not_found(
        context.call(api::tasks::inspect(name)).await,
    )?);
    task_table::keep_in_scope(context, &mut by_id).await?;
    let task = match by_id.pop() {
        Some(task) => Some(task),
        None => {
            none_if_not_found(find_by_name(context, context.scope.short(name)).await)?.flatten()
        }
    };
    Ok(task.map_or(Source::Removed(service), |task| {
        Source::Task(task.id.to_string())
    }))
}

fn none_if_not_found<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(failure) if failure.exit == Exit::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Finds a task by its name (`web.1`), its container's name (`web.1.TASK`) or its container's ID.
async fn find_by_name(context: &Context, name: &str) -> Result<Option<Task>, Failure> {
    let names = Names::fetch(context).await?;
    let mut tasks = task_table::tasks(context, &[]).await?;
    tasks.retain(|task| {
        let own = names.task(task);
        let id = name.strip_prefix(&own).and_then(|it| it.strip_prefix('.'));
        let is_start = |start: &str, id: &str| !start.is_empty() && id.starts_with(start);
        own == name
            || id.is_some_and(|id| is_start(id, &task.id.to_string()))
            || is_start(name, container_id(task))
    });
    if tasks.iter().any(|it| names.task(it) != name) && tasks.len() > 1 {
        let message = format!("{name} is ambiguous: it matches {} tasks", tasks.len());
        return Err(Failure::usage(message).next("Use an ID from \"swarmr ps -a\"."));
    }
    // A task that waits for a restart has written nothing yet, unlike the one that it replaces.
    let rank = |task: &Task| (has_started(task), task.meta.created_at);
    Ok(tasks.into_iter().max_by_key(rank))
}

fn has_started(task: &Task) -> bool {
    let state = word(&task.status.state);
    let states = ["starting", "running", "complete", "shutdown", "failed"];
    states.contains(&state.as_str())
}

fn query(args: &LogOptions, now: Timestamp) -> Result<Vec<(&'static str, String)>, Failure> {
    if args.tail != "all" && args.tail.parse::<u64>().is_err() {
        return Err(Failure::usage(format!(
            "invalid --tail {:?}: expected \"all\" or a number of lines",
            args.tail
        )));
    }
    let yes = || "1".to_owned();
    let mut query = vec![
        ("stdout", yes()),
        ("stderr", yes()),
        ("tail", args.tail.clone()),
        // The details identify each line's task and node.
        ("details", yes()),
    ];
    if args.follow {
        query.push(("follow", yes()));
    }
    if args.timestamps {
        query.push(("timestamps", yes()));
    }
    if let Some(container) = &args.container {
        query.push(("container", container.clone()));
    }
    query.extend(args.grep.clone().map(|pattern| ("grep", pattern)));
    for (key, is_set) in [
        ("all-containers", args.all_containers),
        ("previous", args.previous),
    ] {
        query.extend(is_set.then(|| (key, "true".to_owned())));
    }
    if let Some(since) = &args.since {
        query.push(("since", parse_since(since, now)?));
    }
    Ok(query)
}

/// Converts a time, or a duration before `now`, to Unix seconds with nine decimal places.
fn parse_since(text: &str, now: Timestamp) -> Result<String, Failure> {
    let at = if let Ok(length) = parse::duration(text) {
        now + swarmr_spec::Nanos(-length.0)
    } else if let Ok(at) = text.parse::<Timestamp>() {
        at
    } else if let Ok(seconds) = text.parse::<i64>() {
        Timestamp(seconds.saturating_mul(1_000_000_000))
    } else {
        return Err(Failure::usage(format!(
            "invalid --since {text:?}: expected a timestamp such as 2026-11-23T02:30:00Z or a \
             duration such as 10m"
        )));
    };
    let seconds = at.0.div_euclid(1_000_000_000);
    let nanos = at.0.rem_euclid(1_000_000_000);
    Ok(format!("{seconds}.{nanos:09}"))
}

async fn show_frames(
    stream: &mut Streamed,
    args: &LogOptions,
    prefixes: &LinePrefixes,
    mut emit: impl FnMut(u8, &[u8]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut buffer = BytesMut::new();
    loop {
        while let Some((kind, payload)) = next_frame(&mut buffer)? {
            let line = String::from_utf8_lossy(&payload);
            if kind == DAEMON_ERROR_STREAM {
                // All available lines have already been printed. The daemon puts each reason on a
                // line of its own.
                return Err(Failure::error(SafeText::join(
                    line.trim_end().lines(),
                    "\n",
                )));
            }
            let formatted = if args.raw {
                without_details(&line, args.timestamps)
            } else {
                prefixes.line(&line, args)
            };
            emit(kind, formatted.as_bytes())?;
        }
        match stream.next().await.map_err(Failure::from)? {
            Some(bytes) => buffer.extend_from_slice(&bytes),
            None => return Ok(()),
        }
    }
}

/// The task and node names that prefix log lines.
#[derive(Default)]
struct LinePrefixes {
    names: Names,
    tasks: BTreeMap<String, String>,
}

impl LinePrefixes {
    async fn fetch(context: &Context, args: &LogOptions) -> Result<Self, Failure> {
        if args.no_resolve {
            return Ok(Self::default());
        }
        let names = Names::fetch(context).await?;
        let tasks = context.call(api::tasks::list()).await?;
        Ok(Self {
            tasks: tasks
                .iter()
                .map(|task| (task.id.to_string(), names.task(task)))
                .collect(),
            names,
        })
    }

    /// Formats a line as `web.1.abc@host    | the line`, with `/CONTAINER` after the task if the line
    /// names one. Only the prefix is escaped.
    fn line(&self, line: &str, args: &LogOptions) -> String {
        let (timestamp, details, message) = split(line, args.timestamps);
        let detail = |key: &str| {
            details
                .iter()
                .find(|(name, _)| name == key)
                .map_or("", |(_, value)| value.as_str())
        };
        let task = detail("com.docker.swarm.task.id");
        let node = self.names.node(detail("com.docker.swarm.node.id"));
        if task.is_empty() {
            // A notice about missing logs.
            return message.to_owned();
        }
        let id = if args.no_trunc { task } else { short_id(task) };
        let retained =
            Some(detail(TASK_NAME_DETAIL)).filter(|it| !it.is_empty() && !args.no_resolve);
        let name = self.tasks.get(task).map(String::as_str).or(retained);
        let name = match (name, args.no_task_ids) {
            (Some(name), true) => name.to_owned(),
            (Some(name), false) => format!("{name}.{id}"),
            (None, _) => id.to_owned(),
        };
        let name = match detail(CONTAINER_DETAIL) {
            "" => name,
            container => format!("{name}/{container}"),
        };
        let formatted: Vec<String> = details
            .iter()
            .filter(|(name, _)| args.details && !name.starts_with("com.docker.swarm."))
            .filter(|(name, _)| name != CONTAINER_DETAIL)
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        let details = if formatted.is_empty() {
            String::new()
        } else {
            format!("{} ", formatted.join(","))
        };
        let timestamp = if timestamp.is_empty() {
            String::new()
        } else {
            format!("{timestamp} ")
        };
        let prefix = format!("{timestamp}{name}@{node}    | {details}");
        format!("{}{message}", escape_controls(&prefix))
    }
}

type Details = Vec<(String, String)>;

/// Splits a line of the form `[timestamp ]details message`.
fn split(line: &str, timestamps: bool) -> (&str, Details, &str) {
    let (timestamp, rest) = if timestamps {
        line.split_once(' ').unwrap_or(("", line))
    } else {
        ("", line)
    };
    let (details, message) = rest.split_once(' ').unwrap_or((rest, ""));
    let details = details
        .split(',')
        .filter_map(|pair| pair.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    (timestamp, details, message)
}

fn without_details(line: &str, timestamps: bool) -> String {
    let (timestamp, _, message) = split(line, timestamps);
    if timestamp.is_empty() {
        message.to_owned()
    } else {
        format!("{timestamp} {message}")
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct TestCli {
        #[command(flatten)]
        args: LogsArgs,
    }

    fn args(words: &str) -> LogOptions {
        let words = ["logs"].into_iter().chain(words.split_whitespace());
        TestCli::try_parse_from(words).unwrap().args.options
    }

    #[test]
    fn lines_are_prefixed_with_their_task() {
        let prefixes = LinePrefixes {
            tasks: [("t".repeat(25), "web.1".to_owned())].into(),
            names: Names::default(),
        };
        let line = format!(
            "com.docker.swarm.node.id=n1,com.docker.swarm.service.id=s1,\
             com.docker.swarm.task.id={},k=v hello there\n",
            "t".repeat(25)
        );
        assert_eq!(
            prefixes.line(&line, &args("web")),
            "web.1.tttttttttttt@n1    | hello there\n"
        );
        assert_eq!(
            prefixes.line(&line, &args("--no-task-ids --details web")),
            "web.1@n1    | k=v hello there\n"
        );
        let stamped = format!("2026-11-23T02:30:00.000000000Z {line}");
        assert_eq!(
            prefixes.line(&stamped, &args("-t --no-task-ids web")),
            "2026-11-23T02:30:00.000000000Z web.1@n1    | hello there\n"
        );
        assert_eq!(without_details(&line, false), "hello there\n");
    }

    #[test]
    fn since_is_a_timestamp_or_a_duration() {
        let now = Timestamp(100_500_000_000);
        assert_eq!(parse_since("10s", now).unwrap(), "90.500000000");
        assert_eq!(
            parse_since("1970-01-01T00:00:05Z", now).unwrap(),
            "5.000000000"
        );
        assert_eq!(parse_since("7", now).unwrap(), "7.000000000");
        let error = parse_since("yesterday", now).unwrap_err().message;
        assert!(error.contains("invalid --since"), "{error}");
        let error = query(&args("--tail some web"), now).unwrap_err().message;
        assert!(error.contains("invalid --tail"), "{error}");
    }

    #[test]
    fn the_prefix_is_escaped_and_the_message_is_exact() {
        let prefixes = LinePrefixes {
            tasks: [("t".to_owned(), "web\n.1".to_owned())].into(),
            names: Names::default(),
        };
        let line = "com.docker.swarm.node.id=n\r,com.docker.swarm.task.id=t,k=\x07 \x1b[31mred\n";
        assert_eq!(
            prefixes.line(line, &args("--details web")),
            "web\\n.1.t@n\\r    | k=\\u{7} \x1b[31mred\n"
        );
    }
}
