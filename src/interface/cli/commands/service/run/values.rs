//! Parsers for the values of the options that only `swarmr run` has.

use std::path::{Path, PathBuf};

use swarmr_spec::container::Mount;
use swarmr_spec::parse::{self, ParseError};
use swarmr_spec::policy::RestartCondition;

/// The value of `--file`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FileOption {
    pub(super) source: PathBuf,
    /// The absolute path of the file in the container.
    pub(super) target: String,
}

/// Parses `SOURCE:TARGET`. The source may contain colons.
pub(crate) fn file(text: &str) -> Result<FileOption, ParseError> {
    let invalid = || {
        let expected = "SOURCE:TARGET with an absolute target, such as index.html:/www/index.html";
        ParseError::new("file", text, expected)
    };
    let (source, target) = text.rsplit_once(':').ok_or_else(invalid)?;
    let name = Path::new(source).file_name().ok_or_else(invalid)?;
    if !target.starts_with('/') {
        return Err(invalid());
    }
    Ok(FileOption {
        source: source.into(),
        target: if target.ends_with('/') {
            format!("{target}{}", name.to_string_lossy())
        } else {
            target.to_owned()
        },
    })
}

/// Parses `[SOURCE:]TARGET[:OPTION,…]`. A relative host path is left for the caller to resolve.
pub(crate) fn volume(text: &str) -> Result<Mount, ParseError> {
    let invalid = |expected: &str| ParseError::new("volume", text, expected);
    let (source, target, options) = match text.split(':').collect::<Vec<_>>()[..] {
        [target] => ("", target, ""),
        ["", ..] => return Err(invalid("a source before the colon")),
        [source, target] => (source, target, ""),
        [source, target, options] => (source, target, options),
        _ => return Err(invalid("[SOURCE:]TARGET[:OPTION,…]")),
    };
    if !target.starts_with('/') {
        return Err(invalid("an absolute path as the target"));
    }
    let is_path = source.starts_with(['.', '~']) || source.contains('/');
    // The paths are set afterwards, so that they need no quoting.
    let mut long = if is_path {
        "type=bind,source=/,target=/".to_owned()
    } else {
        "type=volume,target=/".to_owned()
    };
    for option in options.split(',').filter(|option| !option.is_empty()) {
        let field = match (option, is_path) {
            ("ro", _) => "readonly=true".to_owned(),
            ("rw", _) => "readonly=false".to_owned(),
            ("nocopy", false) => "volume-nocopy".to_owned(),
            ("private" | "rprivate" | "shared" | "rshared" | "slave" | "rslave", true) => {
                format!("bind-propagation={option}")
            }
            (_, false) => return Err(invalid("ro, rw or nocopy as the options of a volume")),
            (_, true) => {
                return Err(invalid(
                    "ro, rw or a propagation such as rshared as the options of a host path",
                ));
            }
        };
        long = format!("{long},{field}");
    }
    Ok(Mount {
        source: source.to_owned(),
        target: target.to_owned(),
        ..parse::mount(&long)?
    })
}

/// The value of `--restart`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Restart {
    pub(super) condition: RestartCondition,
    pub(super) attempts: Option<u64>,
}

pub(crate) fn restart(text: &str) -> Result<Restart, ParseError> {
    let (condition, attempts) = match (text, text.strip_prefix("on-failure:")) {
        ("no", _) => (RestartCondition::None, None),
        // A stopped service stays stopped, so these are the same.
        ("always" | "unless-stopped", _) => (RestartCondition::Any, None),
        ("on-failure", _) => (RestartCondition::OnFailure, None),
        (_, Some(count)) => (RestartCondition::OnFailure, Some(parse::count(count)?)),
        _ => {
            let expected = "no, on-failure[:COUNT], always or unless-stopped";
            return Err(ParseError::new("restart policy", text, expected));
        }
    };
    Ok(Restart {
        condition,
        attempts,
    })
}

/// Refuses what would be read as another part of a route. The route's parser checks the rest.
pub(super) fn host(text: &str) -> Result<String, ParseError> {
    if text.contains(['/', '=', ',']) {
        Err(ParseError::new(
            "host",
            text,
            "a host name such as shop.example.com; for a path or options, use --route",
        ))
    } else {
        Ok(text.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volume_syntax_matches_docker() {
        for (short, long) in [
            ("/data", "target=/data"),
            ("db:/data:nocopy", "src=db,dst=/data,volume-nocopy"),
            ("/a,b:/data:ro", "type=bind,\"src=/a,b\",dst=/data,readonly"),
            (
                "/a:/b:ro,rw,rshared",
                "type=bind,src=/a,dst=/b,bind-propagation=rshared",
            ),
        ] {
            assert_eq!(volume(short), parse::mount(long), "{short}");
        }
        for relative in [".:/b", "../a:/b", "a/c:/b"] {
            assert!(volume(relative).unwrap().is_bind(), "{relative}");
        }
        for invalid in [
            "",
            "data",
            ":/b",
            "a:b",
            "/a:/b:z",
            "/a:/b:nocopy",
            "a:/b:ro:x",
        ] {
            assert_eq!(volume(invalid).unwrap_err().what, "volume", "{invalid}");
        }
    }

    #[test]
    fn a_file_needs_an_absolute_target_which_may_be_a_directory() {
        let parsed = file("site/a:b.html:/www/").unwrap();
        assert_eq!(parsed.source, Path::new("site/a:b.html"));
        assert_eq!(parsed.target, "/www/a:b.html");
        assert_eq!(file("a:/www/b").unwrap().target, "/www/b");
        for invalid in ["a", "a:b", ":/b", "a:/b:ro"] {
            assert_eq!(file(invalid).unwrap_err().what, "file", "{invalid}");
        }
    }

    #[test]
    fn restart_policies_match_docker() {
        for (text, condition, attempts) in [
            ("no", RestartCondition::None, None),
            ("unless-stopped", RestartCondition::Any, None),
            ("on-failure", RestartCondition::OnFailure, None),
            ("on-failure:3", RestartCondition::OnFailure, Some(3)),
        ] {
            let parsed = restart(text).unwrap();
            assert_eq!((parsed.condition, parsed.attempts), (condition, attempts));
        }
        for invalid in ["any", "always:3", "on-failure:x"] {
            assert!(restart(invalid).is_err(), "{invalid}");
        }
    }
}
