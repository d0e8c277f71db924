//! Writes the limits of validation into the manual.

use test_support::manual::{Page, bytes, count, duration};

use super::{extension, namespace, network_policy, pod, probe, rollout, selector, task_volumes};

#[test]
fn spec_limits_are_current() {
    Page::open("limits.md")
        .figures("| Tasks |", &[count(super::MAX_REPLICAS)])
        .figures(
            "| Shared networks",
            &[count(namespace::MAX_SHARED_NETWORKS)],
        )
        .figures(
            "| Label selector",
            &[
                count(selector::MAX_TERMS),
                count(selector::MAX_TERMS),
                count(selector::MAX_PORTS),
                count(selector::MAX_ALIASES),
            ],
        )
        .figures(
            "| Network policy",
            &[
                count(network_policy::MAX_ENTRIES),
                count(network_policy::MAX_TOTAL),
            ],
        )
        .figures(
            "| Containers in a task",
            &[
                count(pod::MAX_CONTAINERS),
                count(probe::MAX_HOOKS),
                count(pod::MAX_PORTS),
                count(task_volumes::MAX_MOUNTS),
                count(pod::MAX_VARIABLES),
            ],
        )
        .figures(
            "| Task volumes",
            &[
                count(task_volumes::MAX_VOLUMES),
                count(task_volumes::MAX_FILES),
                count(rollout::MAX_TOLERATIONS),
            ],
        )
        .figures(
            "| Period of a probe",
            &[
                duration(probe::MIN_PERIOD.to_std()),
                duration(probe::MAX_DURATION.to_std()),
            ],
        )
        .figures("| Secret |", &[bytes(super::SECRET_BYTES_LIMIT)])
        .figures("| Config |", &[bytes(super::MAX_CONFIG_BYTES)])
        .figures("or network name", &[count(super::MAX_LABEL_LENGTH)])
        .figures("or config name", &[count(super::MAX_FILE_NAME_LENGTH)])
        .figures(
            "| Those names in a stack",
            &[count(super::MAX_STACK_OBJECT_NAME_LENGTH)],
        )
        .figures("| Revisions per", &[count(extension::MAX_REVISIONS)])
        .assert_current();
}
