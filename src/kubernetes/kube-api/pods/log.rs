//! The subresource `log`.

use bytes::Bytes;
use futures::stream::{self, Stream, StreamExt as _};
use hyper::body::{Frame, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Request, StatusCode};
use serde_json::json;
use swarmr_http_server::logs::LogError;
use swarmr_http_server::logs::{ContainerLog, ContainerLogQuery};
use swarmr_http_server::{Query, whole};
use swarmr_kube_model::{FieldError, Kind, Resource, Status, time};
use swarmr_spec::Timestamp;

use super::containers::with_log;
use super::one_way::{bytes_over_websocket, is_websocket};
use super::{PodRequest, StreamGuard, flag};
use crate::Response;

#[derive(Debug, Default, PartialEq, Eq)]
struct Options {
    since: Option<Timestamp>,
    tail: Option<u64>,
    limit_bytes: Option<u64>,
    timestamps: bool,
}

pub(crate) async fn log(pod: PodRequest, request: Request<Incoming>) -> Result<Response, Status> {
    let query = Query::parse(request.uri().query());
    let guard = StreamGuard::of(&request);
    let options = Options::read(&query, &pod.name, pod.context.control.now())?;
    let container = pod.container(query.get("container"))?;
    let mut response = Response::new(whole(Bytes::new()));
    if pod.task.node.is_none() {
        *response.status_mut() = StatusCode::NO_CONTENT;
        return Ok(response);
    }
    let log_query = ContainerLogQuery {
        id: with_log(&container, &pod.name, flag(&query, "previous"))?,
        name: container.name,
        task: pod.task.clone(),
        since: options.since,
        tail: options.tail,
        follow: flag(&query, "follow"),
    };
    let subject = format!("container {:?} in pod {:?}", log_query.name, pod.name);
    let entries = pod.docker.container_log(&log_query).await.map_err(|why| {
        let message = format!("cannot read the log of {subject}: {why}");
        Status::new(503, "ServiceUnavailable", message)
    })?;
    let removed = || Status::bad_request(format!("{subject} was removed with its log"));
    let text = text(entries.ok_or_else(removed)?, &options);
    *response.body_mut() = guard.body(text.map(|it| it.map(Frame::data).map_err(Into::into)));
    if is_websocket(&request) {
        return bytes_over_websocket(&pod.docker, request, response);
    }
    let kind = HeaderValue::from_static("text/plain");
    response.headers_mut().insert(CONTENT_TYPE, kind);
    Ok(response)
}

impl Options {
    fn read(query: &Query, pod: &str, now: Timestamp) -> Result<Self, Status> {
        let mut errors = Vec::new();
        let mut number = |name: &str, min: i64| -> Result<Option<u64>, Status> {
            let Some(text) = query.get(name) else {
                return Ok(None);
            };
            let malformed = |_| Status::bad_request(format!("{name}: {text:?} is not an integer"));
            let number: i64 = text.parse().map_err(malformed)?;
            if number < min {
                let rule = match min {
                    0 => "must be greater than or equal to 0",
                    _ => "must be greater than 0",
                };
                errors.push(FieldError::invalid(name, &json!(number), rule));
            }
            Ok(u64::try_from(number).ok())
        };
        let tail = number("tailLines", 0)?;
        let limit_bytes = number("limitBytes", 1)?;
        let seconds = number("sinceSeconds", 1)?;
        let instant = query.get("sinceTime").map(|text| {
            let malformed = format!("sinceTime: {text:?} is not a time in RFC 3339 format");
            time::parse(text).ok_or_else(|| Status::bad_request(malformed))
        });
        let instant = instant.transpose()?;
        if seconds.is_some() && instant.is_some() {
            let rule = "at most one of `sinceTime` or `sinceSeconds` may be specified";
            errors.push(FieldError::forbidden("[]", rule));
        }
        if !errors.is_empty() {
            let mut options = Resource::clone(Kind::Pod.resource());
            options.kind_name = "PodLogOptions".to_owned();
            return Err(Status::invalid(&options, pod, errors));
        }
        let ago = |seconds: u64| {
            let nanos = now
                .0
                .saturating_sub_unsigned(seconds.saturating_mul(1_000_000_000));
            Timestamp(nanos)
        };
        Ok(Self {
            since: instant.or(seconds.map(ago)).filter(|it| it.0 > 0),
            // Engines take a larger number for an error.
            tail: tail.filter(|lines| i32::try_from(*lines).is_ok()),
            limit_bytes,
            timestamps: flag(query, "timestamps"),
        })
    }
}

/// Formats the entries. An engine splits a long line into several, and only the first gets a time.
fn text(
    entries: ContainerLog,
    options: &Options,
) -> impl Stream<Item = Result<Bytes, LogError>> + Send + use<> {
    let limit = options.limit_bytes.and_then(|it| usize::try_from(it).ok());
    let timestamps = options.timestamps;
    let start = (entries, limit.unwrap_or(usize::MAX), true);
    stream::try_unfold(start, move |(mut entries, left, begins_line)| async move {
        if left == 0 {
            return Ok(None);
        }
        let Some((at, mut text)) = entries.next().await.transpose()? else {
            return Ok(None);
        };
        let ends_line = text.ends_with(b"\n");
        if timestamps && begins_line && !at.is_empty() {
            text = [&at[..], &b" "[..], &text[..]].concat().into();
        }
        text.truncate(left);
        let left = left - text.len();
        Ok(Some((text, (entries, left, ends_line))))
    })
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt as _;

    use super::*;

    const NOW: Timestamp = Timestamp(100_000_000_000);

    fn read(query: &str) -> Result<Options, Status> {
        Options::read(&Query::parse(Some(query)), "p", NOW)
    }

    #[test]
    fn the_start_is_relative_or_absolute() {
        for (query, second) in [
            ("sinceSeconds=30", Some(70)),
            ("sinceTime=1970-01-01T00:00:05Z", Some(5)),
            ("sinceSeconds=9223372036854775807", None),
        ] {
            let expected = second.map(|it: i64| Timestamp(it * 1_000_000_000));
            assert_eq!(read(query).unwrap().since, expected, "{query}");
        }
    }

    #[test]
    fn bad_options_are_refused_by_name() {
        for (query, code, part) in [
            ("tailLines=x", 400, "tailLines"),
            ("sinceTime=x", 400, "sinceTime"),
            (
                "tailLines=-1",
                422,
                r#"PodLogOptions "p" is invalid: tailLines"#,
            ),
            ("limitBytes=0", 422, "must be greater than 0"),
            (
                "sinceSeconds=1&sinceTime=2020-01-01T00:00:00Z",
                422,
                "at most one",
            ),
        ] {
            let error = read(query).unwrap_err();
            assert!(
                error.code == code && error.message.contains(part),
                "{error}"
            );
        }
    }

    #[tokio::test]
    async fn a_split_line_has_one_timestamp_and_the_limit_ends_a_followed_log() {
        for (query, expected) in [
            ("timestamps=true&limitBytes=13", "T1 abcd\nT3 e\n"),
            ("limitBytes=3", "abc"),
        ] {
            let entries = [("T1", "ab"), ("T2", "cd\n"), ("T3", "e\n")];
            let entries = entries.map(|(at, text)| Ok((Bytes::from(at), Bytes::from(text))));
            let entries = stream::iter(entries).chain(stream::pending()).boxed();
            let pieces = text(entries, &read(query).unwrap()).try_collect::<Vec<_>>();
            assert_eq!(pieces.await.unwrap().concat(), expected.as_bytes());
        }
    }
}
