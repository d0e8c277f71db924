//! The user of a Kubernetes container, from its spec and its image.

use anyhow::{anyhow, bail};

/// Returns the engine's `USER[:GROUP]` for a container, where empty means the image's. `requested`
/// may be `:GID`. `of_image` is `None` if the engine does not report it.
pub(crate) fn effective_user(
    requested: &str,
    of_image: Option<&str>,
    must_not_be_root: bool,
) -> anyhow::Result<String> {
    let is_inherited = name_in(requested).is_empty();
    if requested.is_empty() && !must_not_be_root {
        return Ok(String::new());
    }
    let user = match (is_inherited, of_image) {
        (false, _) => requested.to_owned(),
        (true, None) => {
            bail!("the engine does not report the image's user: set runAsUser");
        }
        // Naming the user keeps the check true if the image's tag moves before the creation.
        (true, Some(user)) if requested.is_empty() => user.to_owned(),
        (true, Some(user)) => match name_in(user) {
            "" => format!("0{requested}"),
            name => format!("{name}{requested}"),
        },
    };
    let name = name_in(&user);
    let is_root = name.is_empty() || name.parse() == Ok(0_u32);
    if !must_not_be_root || (!is_root && name.parse::<u32>().is_ok()) {
        return Ok(user);
    }
    Err(match (is_root, is_inherited) {
        (true, true) => anyhow!("container has runAsNonRoot and image will run as root"),
        (true, false) => anyhow!("container's runAsUser breaks non-root policy"),
        (false, _) => anyhow!(
            "container has runAsNonRoot and image has non-numeric user ({name}), cannot verify \
             user is non-root"
        ),
    })
}

fn name_in(user: &str) -> &str {
    user.split_once(':').map_or(user, |(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_alone_is_added_to_the_user_of_the_image() {
        for (requested, image, expected) in [
            ("", "app", ""),
            ("5:6", "app", "5:6"),
            (":6", "", "0:6"),
            (":6", "app:staff", "app:6"),
        ] {
            let user = effective_user(requested, Some(image), false);
            assert_eq!(user.unwrap(), expected);
        }
        assert!(effective_user(":6", None, false).is_err());
    }

    #[test]
    fn only_a_number_other_than_zero_proves_that_the_user_is_not_root() {
        for (requested, image, expected) in [
            ("5", "", Ok("5")),
            ("", "7:8", Ok("7:8")),
            (":6", "7:8", Ok("7:6")),
            ("", "", Err("will run as root")),
            (":6", "00", Err("will run as root")),
            ("0:6", "7", Err("runAsUser breaks")),
            ("", "nobody", Err("non-numeric user (nobody)")),
        ] {
            match (effective_user(requested, Some(image), true), expected) {
                (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
                (user, _) => assert_eq!(user.as_deref().ok(), expected.ok()),
            }
        }
    }
}
