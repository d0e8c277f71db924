//! Fuzzing entry points for `--format` templates, the values of `run`, SSH addresses,
//! the answers of hosts, `.dockerignore` files and container output streams.

use bytes::BytesMut;
use swarmr_client::SshAddress;

use crate::commands::build::ignore::{IgnoreRules, Verdict};
use crate::commands::build::values::secret;
use crate::commands::service::ContainerOption;
use crate::commands::service::run::values;
use crate::host::artifact::find_checksum;
use crate::host::remote::Login;
use crate::host::remote::facts::Facts;
use crate::output::data::Data;
use crate::output::frames::next_frame;
use crate::output::template::Template;

pub fn output_template(bytes: &[u8]) -> Option<()> {
    let template = Template::parse(std::str::from_utf8(bytes).ok()?).ok()?;
    let data = r#"{"ID":"abc","Name":"web","N":3,"Up":true,"Labels":{"b":"2","a":"1"},"Ports":[{"P":80},{"P":443}]}"#;
    let data: Data = serde_json::from_str(data).expect("the sample is valid JSON");
    template.render_object(&data, "Node").ok().map(drop)
}

/// Parses an `ssh://` address. An accepted one reads back as it is printed, and its host is not an option.
pub fn ssh_address(bytes: &[u8]) -> Option<()> {
    let address: SshAddress = std::str::from_utf8(bytes).ok()?.parse().ok()?;
    assert_eq!(address.to_string().parse().as_ref(), Ok(&address));
    let host = address.destination().pop();
    assert!(host.is_some_and(|host| !host.starts_with('-')));
    Some(())
}

/// Parses text as a host's greeting, as its facts, and as the checksums of what is installed there.
pub fn host_setup(bytes: &[u8]) -> Option<()> {
    let text = std::str::from_utf8(bytes).ok()?;
    let accepted = [
        Login::parse(text).is_some(),
        Facts::parse(text) != Facts::default(),
        find_checksum(text, "swarmr").is_some(),
    ];
    accepted.contains(&true).then_some(())
}

/// Parses a `.dockerignore` file, and applies it to its own first line as a path.
pub fn dockerignore(bytes: &[u8]) -> Option<()> {
    let text = std::str::from_utf8(bytes).ok()?;
    let rules = IgnoreRules::parse(text).ok()?;
    let path = text.lines().next()?;
    let verdict = rules.check(path, &Verdict::default());
    rules.check("app/é/main.py", &verdict);
    rules.has_exception_below(path);
    Some(())
}

/// Decodes a stream that multiplexes a container's stdout and stderr.
pub fn streams(bytes: &[u8]) -> Option<()> {
    let mut buffer = BytesMut::from(bytes);
    let mut frames = 0;
    while next_frame(&mut buffer).ok()?.is_some() {
        frames += 1;
    }
    (frames > 0).then_some(())
}

/// Parses text as the value of `run --volume`, `--file`, `--restart`, `--build-secret` and
/// `--container-opt`.
pub fn run_option(bytes: &[u8]) -> Option<()> {
    let text = std::str::from_utf8(bytes).ok()?;
    let accepted = [
        values::volume(text).is_ok(),
        values::file(text).is_ok(),
        values::restart(text).is_ok(),
        secret(text).is_ok(),
        text.parse::<ContainerOption>().is_ok(),
    ];
    accepted.contains(&true).then_some(())
}
