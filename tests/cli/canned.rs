//! An HTTP server on a unix socket that gives prepared answers and remembers what it was asked.

use std::collections::VecDeque;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use serde_json::{Value, json};

/// The node that answers.
pub(super) const NODE: &str = "d84zq49y3q1bkq6fne00uydd8";

/// The canned daemon's own node.
pub(super) fn node() -> Value {
    json!({
        "ID": NODE, "Version": {"Index": 9},
        "CreatedAt": "2026-11-23T02:29:23Z", "UpdatedAt": "2026-11-23T02:29:23Z",
        "Spec": {"Labels": {}, "Role": "manager", "Availability": "active"},
        "Description": {"Hostname": "h1", "Engine": {"EngineVersion": "20.10.24"}},
        "Status": {"State": "ready", "Addr": "10.0.0.1"},
        "ManagerStatus": {"Leader": true, "Reachability": "reachable", "Addr": "10.0.0.1:2377"}
    })
}

/// One request as it came.
#[derive(Debug, Clone)]
pub(super) struct RecordedRequest {
    /// `GET /nodes`, with the query.
    pub(super) line: String,
    pub(super) request_id: String,
    pub(super) body: String,
}

/// A daemon of prepared answers. Ends with the test.
pub(super) struct Canned {
    dir: tempfile::TempDir,
    received: Arc<Mutex<Vec<RecordedRequest>>>,
    server: Option<JoinHandle<()>>,
}

/// Answers to requests whose line begins with the text, in order; the last one stays.
type CannedResponses = Vec<(String, VecDeque<(u16, String)>)>;

impl Canned {
    /// Answers each request whose line begins with a key with the next of its answers: a status
    /// and a body. The longest key counts; anything else is 404.
    pub(super) fn start(responses: &[(&str, &[(u16, &str)])]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("docker.sock")).unwrap();
        let received = Arc::new(Mutex::new(Vec::new()));
        let mut responses: CannedResponses = responses
            .iter()
            .map(|(key, all)| {
                let all = all
                    .iter()
                    .map(|(status, body)| (*status, (*body).to_owned()));
                ((*key).to_owned(), all.collect())
            })
            .collect();
        responses.sort_by_key(|(key, _)| std::cmp::Reverse(key.len()));
        let request_log = received.clone();
        let server = std::thread::spawn(move || {
            for stream in listener.incoming() {
                let Ok(stream) = stream else { return };
                if !serve(stream, &mut responses, &request_log) {
                    return;
                }
            }
        });
        Self {
            dir,
            received,
            server: Some(server),
        }
    }

    /// Like [`Self::start`], with one successful JSON answer for each key.
    pub(super) fn with_json(responses: &[(&str, Value)]) -> Self {
        let bodies: Vec<String> = responses.iter().map(|(_, body)| body.to_string()).collect();
        let lists: Vec<_> = bodies.iter().map(|body| [(200, body.as_str())]).collect();
        let keys = responses.iter().map(|(key, _)| *key);
        let responses: Vec<_> = keys.zip(lists.iter().map(|it| &it[..])).collect();
        Self::start(&responses)
    }

    /// Returns the JSON body of the last request whose line begins with `start`.
    pub(super) fn sent(&self, start: &str) -> Value {
        let received = self.received();
        let request = received.iter().rfind(|it| it.line.starts_with(start));
        serde_json::from_str(&request.expect(start).body).unwrap()
    }

    /// Runs the program with arguments that are separated by spaces.
    pub(super) fn run_line(&self, line: &str) -> CliOutput {
        self.run(&line.split(' ').collect::<Vec<_>>())
    }

    /// Like [`Self::run_line`], for a command that must succeed. Returns its output.
    pub(super) fn output(&self, line: &str) -> String {
        let result = self.run_line(line);
        assert_eq!(result.code, 0, "{line}: {}", result.stderr);
        result.stdout
    }

    /// Asserts that a command fails with this exit code, and with this text in its message.
    pub(super) fn assert_fails(&self, line: &str, code: i32, expected_text: &str) {
        let result = self.run_line(line);
        assert_eq!(result.code, code, "{line}: {}", result.stderr);
        assert!(
            result.stderr.contains(expected_text),
            "{line}: {}",
            result.stderr
        );
    }

    /// Returns the line of the last request.
    pub(super) fn last_line(&self) -> String {
        self.received().pop().unwrap().line
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.dir.path().join("docker.sock")
    }

    /// Everything that was asked so far.
    pub(super) fn received(&self) -> Vec<RecordedRequest> {
        self.received.lock().unwrap().clone()
    }

    /// Runs the program against this daemon.
    pub(super) fn run(&self, arguments: &[&str]) -> CliOutput {
        run_with(&self.socket(), arguments)
    }
}

impl Drop for Canned {
    fn drop(&mut self) {
        // An empty request ends the server.
        if let Ok(stream) = UnixStream::connect(self.socket()) {
            drop(stream);
        }
        if let Some(server) = self.server.take() {
            drop(server.join());
        }
    }
}

/// How a run of the program ended.
#[derive(Debug)]
pub(super) struct CliOutput {
    pub(super) code: i32,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

/// Runs the program with a socket and no surroundings.
pub(super) fn run_with(socket: &std::path::Path, arguments: &[&str]) -> CliOutput {
    // `init` and `join` create a context there.
    let docker_config = tempfile::tempdir().unwrap();
    let Output {
        status,
        stdout,
        stderr,
    } = Command::new(env!("CARGO_BIN_EXE_swarmr"))
        .env_remove("SWARMR_LOG_LEVEL")
        .env_remove("SWARMR_NAMESPACE")
        .env("SWARMR_SOCKET", socket)
        .env("DOCKER_CONFIG", docker_config.path())
        .args(arguments)
        .output()
        .unwrap();
    CliOutput {
        code: status.code().unwrap_or(-1),
        stdout: String::from_utf8(stdout).unwrap(),
        stderr: String::from_utf8(stderr).unwrap(),
    }
}

/// Answers one request; false for an empty one.
fn serve(
    stream: UnixStream,
    responses: &mut CannedResponses,
    received: &Mutex<Vec<RecordedRequest>>,
) -> bool {
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    if reader.read_line(&mut line).unwrap_or(0) == 0 {
        return false;
    }
    let mut length = 0;
    let mut request_id = String::new();
    loop {
        let mut header = String::new();
        if reader.read_line(&mut header).unwrap_or(0) == 0 || header.trim().is_empty() {
            break;
        }
        let (name, value) = header.split_once(':').unwrap_or((&header, ""));
        match name.to_ascii_lowercase().as_str() {
            "content-length" => length = value.trim().parse().unwrap_or(0),
            "x-swarmr-request" => value.trim().clone_into(&mut request_id),
            _ => {}
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).unwrap();
    let line = line.trim_end().trim_end_matches(" HTTP/1.1").to_owned();
    let response = responses
        .iter_mut()
        .find(|(key, _)| line.starts_with(key.as_str()))
        .map(|(_, all)| {
            if all.len() > 1 {
                all.pop_front()
            } else {
                all.front().cloned()
            }
        });
    let (status, text) = response
        .flatten()
        .unwrap_or((404, format!(r#"{{"message":"no such object: {line}"}}"#)));
    received.lock().unwrap().push(RecordedRequest {
        line,
        request_id,
        body: String::from_utf8(body).unwrap(),
    });
    let response = format!(
        "HTTP/1.1 {status} X\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{text}",
        text.len()
    );
    // A client that was killed does not listen any more.
    drop(reader.into_inner().write_all(response.as_bytes()));
    true
}
