//! Fuzzes the API with requests that its OpenAPI description allows, and with ones that it does
//! not.
//!
//! `SWARMR_TEST_FUZZ_SECONDS` sets the duration, and `PROPTEST_RNG_SEED` selects the requests.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use testhosts::Local;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, UnixStream};
use tokio::runtime::Runtime;

const SECONDS: &str = "40";

#[test]
fn extended_api_survives_valid_and_invalid_fuzzed_requests() -> Result<()> {
    let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), 1)?;
    local.form(1)?;
    let env_or =
        |name: &str, default: &str| std::env::var(name).unwrap_or_else(|_| default.to_owned());
    let runtime = Runtime::new()?;
    let url = runtime.block_on(serve(local[0].socket()))?;
    let fuzzed = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/fuzz-api"))
        .arg(url)
        .arg(env_or("SWARMR_TEST_FUZZ_SECONDS", SECONDS))
        .arg(env_or("PROPTEST_RNG_SEED", "1"))
        .output()?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let output = text(&fuzzed.stdout) + &text(&fuzzed.stderr);
    // The fuzzer also succeeds if it had no time to send anything.
    let sent_requests = output.contains(" generated, ");
    ensure!(fuzzed.status.success() && sent_requests, "{output}");
    println!("{output}");
    local[0].swarmr(&["status"])?.ok()?;
    let log = local[0].log(usize::MAX);
    let panics: Vec<&str> = log
        .lines()
        .filter(|line| line.contains("panicked"))
        .collect();
    ensure!(panics.is_empty(), "{}", panics.join("\n"));
    Ok(())
}

/// Proxies TCP to a Unix socket until the runtime is dropped, because the fuzzer supports only TCP.
async fn serve(socket: PathBuf) -> Result<String> {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let socket = socket.clone();
            tokio::spawn(async move {
                if let Ok(mut daemon) = UnixStream::connect(socket).await {
                    // Either side may close the connection at any time.
                    let _ = copy_bidirectional(&mut client, &mut daemon).await;
                }
            });
        }
    });
    Ok(url)
}
