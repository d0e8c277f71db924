//! A stack prints each kind of warning once, and none for what needs no action.

use swarmr_compose::{Content, convert, summarize};

use super::{request, run_with_files};

fn printed(file: &str) -> Vec<String> {
    let read = |path: &str| match path {
        "c.yml" => Content::Bytes(file.into()),
        _ => Content::Missing,
    };
    let (_, warnings) = run_with_files(&request(&["c.yml"], &[]), read, convert).unwrap();
    summarize(&warnings)
}

#[test]
fn each_kind_has_one_line() {
    let mut file = "services:\n".to_owned();
    for (name, variable) in [
        ("a", "A"),
        ("b", "A"),
        ("c", "B"),
        ("d", "C"),
        ("e", "D"),
        ("f", "E"),
    ] {
        let keys = format!("user: ${variable}, volumes: ['/{name}:/mnt:z'], cpu_count: 1");
        file.push_str(&format!("  {name}: {{image: app, {keys}}}\n"));
    }
    file.push_str("  g: {image: app, cpu_percent: 1}\n");
    assert_eq!(
        printed(&file),
        [
            "c.yml:2: services.a.user: the variable A is not set and expands to nothing; write $$ for a \
             dollar sign (likewise B, C, D, E)",
            "c.yml:2: services.a.volumes: option z of volume \"/a:/mnt:z\" is ignored (likewise \
             services.b.volumes, services.c.volumes, services.d.volumes and 2 more)",
            "c.yml:2: services.a.cpu_count: ignored: use deploy.resources.limits.cpus (likewise \
             services.b.cpu_count, services.c.cpu_count, services.d.cpu_count and 2 more)",
            "c.yml:8: services.g.cpu_percent: ignored: use deploy.resources.limits.cpus",
        ]
    );
}

#[test]
fn what_needs_no_action_has_none() {
    let file = "
networks: {default: {driver: bridge}}
volumes: {data: {}}
services:
  web:
    image: app
    attach: false
    develop: {watch: []}
    ports: [{target: 80, app_protocol: http}]
    volumes: ['data:/data:Z', '/srv:/srv:cached']
";
    assert_eq!(printed(file), Vec::<String>::new());
}
