//! `swarmr man`: writes man pages, for packagers.

use std::path::Path;

use clap::CommandFactory as _;

use crate::args::Cli;
use crate::output::failure::Failure;

/// Writes one page for each visible command into `directory`, which is created if necessary.
pub(crate) fn write_pages(directory: &Path) -> Result<(), Failure> {
    std::fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), directory))
        .map_err(|error| {
            Failure::error(format!(
                "cannot write man pages to {}: {error}",
                directory.display()
            ))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn visible_commands_get_a_page() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path().join("man/man1");
        write_pages(&directory).unwrap();
        let page = std::fs::read_to_string(directory.join("swarmr-service-create.1")).unwrap();
        assert!(
            page.contains("Create a service") && page.contains("replicas"),
            "{page}"
        );
        for name in ["swarmr.1", "swarmr-ui.1"] {
            assert!(directory.join(name).is_file(), "{name}");
        }
        for name in [
            "swarmr-man.1",
            "swarmr-dataplane.1",
            "swarmr-page.1",
            "swarmr-help.1",
        ] {
            assert!(!directory.join(name).exists(), "{name}");
        }
    }

    #[test]
    fn the_error_names_the_directory() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let failure = write_pages(file.path()).unwrap_err();
        let expected = format!("cannot write man pages to {}: ", file.path().display());
        assert!(failure.message.starts_with(&expected), "{failure}");
    }
}
