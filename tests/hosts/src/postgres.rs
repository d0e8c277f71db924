//! PostgreSQL on test hosts: its image, its client programs, and a minimal client for queries.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::host::Host;
use crate::output::Output;

/// PostgreSQL. Its command `serve`, as the user `postgres`, runs a server on `/data/db`.
pub const IMAGE_POSTGRES: &str = "postgres-test";
const PORT: u16 = 5432;
const QUERY_LIMIT: Duration = Duration::from_secs(60);
/// Version 3.0 of the protocol, and the user.
const STARTUP_MESSAGE: &[u8] = b"\0\x03\0\0user\0postgres\0\0";

/// A running container with a PostgreSQL server.
#[derive(Debug, Clone)]
pub struct Postgres<'a> {
    host: &'a Host,
    container: String,
}

/// A connection to a server that trusts its clients. A query costs no process, so it can be timed.
#[derive(Debug)]
pub struct PostgresSession {
    stream: TcpStream,
}

impl Host {
    /// Gives the engine [`IMAGE_POSTGRES`]. Its clients connect to the host `db` by default.
    pub fn import_postgres(&self) -> Result<()> {
        let script =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/build-postgres-image");
        let archive = Output::of(&mut Command::new(script))?.ok()?;
        let environment = "ENV PATH=/bin PGHOST=db PGUSER=postgres PGCONNECT_TIMEOUT=2";
        self.docker(&["import", "-c", environment, &archive, IMAGE_POSTGRES])?
            .ok()
            .map(drop)
    }
}

impl<'a> Postgres<'a> {
    /// Returns the running container of `service` on `host`. Fails unless it answers a query.
    pub fn find(host: &'a Host, service: &str) -> Result<Self> {
        let container = host
            .service_containers(service)?
            .pop()
            .with_context(|| format!("{service} does not run on {}", host.name()))?;
        let server = Self { host, container };
        server.query("select 1")?;
        Ok(server)
    }

    /// Returns the ID of the server's container.
    #[must_use]
    pub fn container(&self) -> &str {
        &self.container
    }

    /// Returns whether the container's cgroup is frozen, which the engine does not know of a snapshot's pause.
    pub fn is_frozen(&self) -> Result<bool> {
        let cgroup = format!("{}/{}", self.host.label, self.container);
        let state = fs::read_to_string(format!("/sys/fs/cgroup/{cgroup}/cgroup.freeze"))
            .or_else(|_| {
                fs::read_to_string(format!("/sys/fs/cgroup/freezer/{cgroup}/freezer.state"))
            })
            .with_context(|| format!("read the state of cgroup {cgroup}"))?;
        Ok(matches!(state.trim(), "1" | "FROZEN"))
    }

    /// Opens a connection from the container's own network.
    pub fn connect(&self) -> Result<PostgresSession> {
        let path = format!("/containers/{}/json", self.container);
        let inspected = self.host.engine()?.get(&path)?;
        let pid = inspected["State"]["Pid"].as_u64().unwrap_or_default();
        ensure!(pid != 0, "container {} has stopped", self.container);
        let connect = || Ok(TcpStream::connect((Ipv4Addr::LOCALHOST, PORT))?);
        PostgresSession::start(self.host.inside_process(pid, connect)?)
    }

    /// Runs `sql` on a new connection. See [`PostgresSession::query`].
    pub fn query(&self, sql: &str) -> Result<Vec<String>> {
        self.connect()?.query(sql)
    }

    /// Runs a client program, such as `pgbench --initialize`, and returns its output. It has a
    /// container of its own, so that it is not paused with the server.
    pub fn run_client(&self, command: &str) -> Result<String> {
        self.client("--attach=stdout --attach=stderr", command)
    }

    /// Starts a client program in the background. It ends when it loses its connection.
    pub fn start_client(&self, command: &str) -> Result<()> {
        self.client("--detach", command).map(drop)
    }

    /// Checks all tables and indexes with `pg_amcheck`, and that pgbench's balances agree.
    pub fn check_integrity(&self) -> Result<()> {
        self.run_client("pg_amcheck --install-missing --heapallindexed postgres")?;
        let sums = self.query(
            "select sum(abalance) from pgbench_accounts; select sum(tbalance) from pgbench_tellers; \
             select sum(bbalance) from pgbench_branches",
        )?;
        ensure!(
            sums.len() == 3 && sums.iter().all(|sum| *sum == sums[0]),
            "the balances of accounts, tellers and branches differ: {sums:?}"
        );
        Ok(())
    }

    fn client(&self, options: &str, command: &str) -> Result<String> {
        let network = format!("--network=container:{}", self.container);
        let script = format!("exec /usr/lib/postgresql/*/bin/{command}");
        let mut args = vec!["run", "--rm", "--env=PGHOST=127.0.0.1", &network];
        args.extend(options.split(' '));
        args.extend([IMAGE_POSTGRES, "sh", "-c", &script]);
        self.host.docker(&args)?.ok()
    }
}

impl PostgresSession {
    fn start(stream: TcpStream) -> Result<Self> {
        stream.set_read_timeout(Some(QUERY_LIMIT))?;
        let mut session = Self { stream };
        session.send(b"", STARTUP_MESSAGE)?;
        session.read_rows()?;
        Ok(session)
    }

    /// Runs `sql`, and returns the first column of each row once it is committed. NULL is empty.
    pub fn query(&mut self, sql: &str) -> Result<Vec<String>> {
        self.send(b"Q", format!("{sql}\0").as_bytes())?;
        self.read_rows().with_context(|| sql.to_owned())
    }

    fn send(&mut self, tag: &[u8], body: &[u8]) -> Result<()> {
        let length = u32::try_from(body.len() + 4)?.to_be_bytes();
        Ok(self.stream.write_all(&[tag, &length, body].concat())?)
    }

    /// Reads messages until the server is ready for a query.
    fn read_rows(&mut self) -> Result<Vec<String>> {
        let mut rows = Vec::new();
        loop {
            let mut header = [0; 5];
            self.stream.read_exact(&mut header)?;
            let [tag, length @ ..] = header;
            let mut body = vec![0; (u32::from_be_bytes(length) as usize).saturating_sub(4)];
            self.stream.read_exact(&mut body)?;
            match tag {
                b'D' => rows.push(first_column(&body).unwrap_or_default()),
                b'E' => bail!("{}", String::from_utf8_lossy(&body).replace('\0', " ")),
                b'Z' => return Ok(rows),
                _ => {}
            }
        }
    }
}

/// Decodes a row: the number of columns, then each one's length and text. NULL has the length -1.
fn first_column(row: &[u8]) -> Option<String> {
    let (length, rest) = row.get(2..)?.split_first_chunk()?;
    let length = usize::try_from(i32::from_be_bytes(*length)).ok()?;
    Some(String::from_utf8_lossy(rest.get(..length)?).into_owned())
}
