//! Targets for user-written text: Compose files, options, expressions and keys.

use std::collections::BTreeSet;

use swarmr_api_types::mail::{MailEncryption, MailTarget};
use swarmr_compose::{Content, Files, Folder, Outcome, Request, Variables};
use swarmr_net::identity::Token;
use swarmr_spec::parse::{self, ParseError};
use swarmr_spec::routing::{HttpRoute, parse_address};
use swarmr_spec::schedule::Clock;
use swarmr_spec::template::{TemplateFields, check_file, expand};
use swarmr_spec::{Constraint, Timestamp, UnlockKey, image};
use swarmr_state::backup::BackupKey;

use crate::{Target, target, texts};

pub(crate) const TARGETS: &[Target] = &[
    target("compose", compose, stacks),
    target("port", port, || {
        texts(&[
            "8000-8002:80-82/udp",
            "127.0.0.1:80:80",
            "published=8080,target=80,mode=host",
        ])
    }),
    target("mount", mount, || {
        texts(&[
            "type=volume,src=a,dst=/b,volume-opt=o=1,volume-label=x",
            "type=tmpfs,dst=/t,tmpfs-size=1m",
        ])
    }),
    target("option", option, || {
        texts(&[
            "spread=node.labels.zone",
            "nofile=1024:2048",
            "name=a,alias=b,driver-opt=c=d",
            "db:10.0.0.5",
            "min=2,max=20,cpu=60%,metric=queue:30,metrics=:9090/metrics,scale-down-after=5m",
            "0 8 * * mon-fri min=10 zone=Europe/Rome",
        ])
    }),
    target("route", route, || {
        texts(&[
            "shop.example.com/api=8080,weight=10,sticky,strip-prefix,basic-auth=users,allow=10.0.0.0/8",
            "*.a.test=80,timeout=30s,idle-timeout=0,max-body=10m,tls=secret:cert,redirect=false,protocol=h2c",
        ])
    }),
    target("mail", mail, || {
        texts(&[
            "smtp://me@a.test@[::1]:25?from=a@a.test&to=b%40a.test,c@a.test",
            "smtp://m?from=a&to=b&tls=none",
        ])
    }),
    target("quantity", quantity, || {
        texts(&["1h30m", "1.5s", "512m", "0.25"])
    }),
    target("constraint", constraint, || {
        texts(&[
            "node.labels.zone != a",
            "node.ip==10.0.0.0/8",
            "node.platform.arch==x86_64",
            "node.labels.zone notin (a, b)",
            "engine.labels.a/b exists",
            "node.labels.cores>8",
        ])
    }),
    target("schedule", schedule, || {
        texts(&[
            "*/5 8-18 * * mon-fri\nEurope/Rome",
            "30 2 29 2 *\nAmerica/New_York",
            "@daily",
        ])
    }),
    target("image-reference", reference, || {
        texts(&[
            "registry.example:5000/a/b_c:1.0",
            "web@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
        ])
    }),
    target("placeholders", placeholders, || {
        texts(&[
            "a {{- .Task.Slot -}} b",
            "{{index .Service.Labels \"tier\"}}{{.Node.Hostname}}",
        ])
    }),
    target(
        "output-template",
        swarmr_cli::fuzzing::output_template,
        || {
            texts(&[
                "{{range $i, $p := .Ports}}{{$i}}={{$p.P}};{{else}}none{{end}}",
                "{{if and .Up (gt .N 2)}}{{printf \"%-5s|%05d\" .Name .N}}{{else if .None}}{{end}}",
                "{{pad (index .Labels \"a\") 1 2 | upper | json}}",
            ])
        },
    ),
    target("run-option", swarmr_cli::fuzzing::run_option, || {
        texts(&[
            "./site:/www:ro,rshared",
            "data:/data:nocopy",
            "a.html:/www/",
            "on-failure:3",
            "id=token,type=env,src=TOKEN",
        ])
    }),
    target("dockerignore", swarmr_cli::fuzzing::dockerignore, || {
        texts(&["app/é.py\n# c\n**/*.py?\n!/app/../[^a-c\\]]/**\n**.é\n"])
    }),
    target("ssh-address", swarmr_cli::fuzzing::ssh_address, || {
        texts(&["ssh://prod", "ssh://me@corp@[fd00::1]:2222/run/a.sock"])
    }),
    target("host-setup", swarmr_cli::fuzzing::host_setup, || {
        texts(&[
            "swarmr-shell 0 root 192.0.2.9 5000 192.0.2.1 22",
            "machine x86_64\ngroup swarmr:x:9:a,b\naddress 2: eth0 inet 192.0.2.1/24\n",
            "00  ./swarmr\n",
        ])
    }),
    target("join-token", join_token, || {
        let digest = "49nj1cmql0jkz5s954yi3oex3nedyz0fb0xx14ie39trti4wxv";
        let secret = "8vxv8rssmk743ojnwacrr2e7c";
        texts(&[&format!("SWMTKN-1-{digest}-{secret}")])
    }),
    target("unlock-key", unlock_key, || {
        texts(&["SWMKEY-1-7c37Cc8654o6p38HnroywCi19pllOnGtbdZEgtKxZu8"])
    }),
    target("restic-output", restic_output, || {
        texts(&[
            "Stat(<config/>) returned error, retrying after 1.2s: dial tcp: connection refused\nFatal: wrong password or no key found",
            r#"{"message_type":"exit_error","code":1,"message":"Fatal: no space left on device"}"#,
            r#"[{"id":"ab","time":"2026-01-02T03:04:05.1Z","tags":["size=1","identity=a","namespace=n"]}]"#,
        ])
    }),
    target("backup-key", backup_key, || {
        vec![BackupKey::new([7; 32]).reveal().into_bytes()]
    }),
];

fn text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok()
}

fn restic_output(bytes: &[u8]) -> Option<()> {
    swarmr_restic::fuzzing::output(text(bytes)?)
}

/// The files in an input, separated by zero bytes: the Compose file, a file that it can refer to,
/// and variables.
const FILES: [&str; 3] = ["/app/c.yml", "/app/other.yml", "/app/.env"];

fn stacks() -> Vec<Vec<u8>> {
    texts(&[
        "x-base: &base {image: \"a:${TAG:-1}\", environment: [A=1, B]}\nservices:\n  web:\n    <<: *base\n    \
         ports: [\"8080:80\", {target: 81}]\n    volumes: [data:/data, ./c:/c:ro]\n    deploy: {replicas: 2}\n\
         volumes: {data: }\n",
        "services:\n  web:\n    image: a\n    x-swarmr:\n      update: {max_error_rate: 5%}\n      \
         routes: [a.test=80, {host: b.test, port: 80, basic_auth: k}]\nsecrets: {k: {content: k}}\n",
        "services:\n  a: {image: a, depends_on: [b], pre_stop: [{command: x}], x-swarmr: {ordered: true}}\n  \
         b: {image: b, network_mode: \"service:a\", ports: [80], x-swarmr: {scratch: [\"s:/s\"]}}\n  \
         c: {image: c, network_mode: \"service:b\", depends_on: [a], x-swarmr: {role: peer}}\n\
         x-swarmr: {selector_services: {d: {selector: a=b}}, network_policies: {e: {ingress: [nodes]}}}\n",
        "services:\n  web:\n    image: a\n    labels:\n      traefik.http.routers.a.middlewares: m\n      \
         traefik.http.routers.a.rule: Host(`a.test`) && (Path(`/b`) || PathPrefix(`/c`))\n      \
         traefik.http.middlewares.m.headers.stsSeconds: 60\n",
        "include: [other.yml]\nservices:\n  web:\n    extends: {file: other.yml, service: base}\n    \
         command: echo $$HOME ${TAG}\n\0services:\n  base: {image: b, labels: {a: b}}\n\0TAG=\"2\\n\"\nB='$TAG'\n",
    ])
}

fn compose(bytes: &[u8]) -> Option<()> {
    let mut parts = bytes.split(|byte| *byte == 0);
    let mut files: Files = FILES
        .map(|name| {
            let part = parts.next().map(<[u8]>::to_vec);
            (
                name.to_owned(),
                part.map_or(Content::Missing, Content::Bytes),
            )
        })
        .into();
    let request = Request {
        name: "s".to_owned(),
        files: vec![FILES[0].to_owned()],
        folder: Folder {
            path: "/app".to_owned(),
            home: Some("/root".to_owned()),
        },
        env_files: Vec::new(),
        environment: Variables::default(),
        profiles: BTreeSet::from(["*".to_owned()]),
        expands: true,
    };
    // Any other referenced file is missing, and each round may request more.
    let mut outcome = swarmr_compose::convert(&request, &files);
    while let Outcome::Wants(paths) = outcome {
        files.extend(paths.into_iter().map(|path| (path, Content::Missing)));
        outcome = swarmr_compose::convert(&request, &files);
    }
    let Outcome::Made(converted, _) = outcome else {
        return None;
    };
    let suggested = swarmr_compose::traefik::equivalent_routes(&converted);
    assert!(suggested.iter().all(|line| !line.contains('\n')));
    if let Outcome::Made(text, _) = swarmr_compose::compose(&request, &files) {
        files.insert(FILES[0].to_owned(), Content::Bytes(text.into_bytes()));
        let again = swarmr_compose::compose(&request, &files);
        assert!(!matches!(again, Outcome::Refused(_)), "{again:?}");
    }
    Some(())
}

fn port(bytes: &[u8]) -> Option<()> {
    let text = text(bytes)?;
    let ports = parse::port(text).ok()?.0;
    let removed = parse::ports_to_remove(text).map(|it| it.0.len());
    assert_eq!(removed, Ok(ports.len()));
    Some(())
}

fn mount(bytes: &[u8]) -> Option<()> {
    parse::mount(text(bytes)?).ok().map(drop)
}

/// Parses the remaining options of a service.
fn option(bytes: &[u8]) -> Option<()> {
    let text = text(bytes)?;
    let parsed = [
        parses(parse::affinity, text),
        parses(|text| parse::autoscale(text, None), text),
        parses(parse::autoscale_schedule, text),
        parses(parse::capability, text),
        parses(parse::device, text),
        parses(parse::device_kind, text),
        parses(parse::driver_opt, text),
        parses(parse::fields, text),
        parses(parse::file_reference, text),
        parses(parse::generic_resource, text),
        parses(parse::gpus, text),
        parses(parse::host, text),
        parses(parse::network, text),
        parses(parse::node_resource, text),
        parses(parse::placement_preference, text),
        parses(parse::scale, text),
        parses(parse::sysctl, text),
        parses(parse::ulimit, text),
        parses(parse::words, text),
    ];
    parsed.contains(&true).then_some(())
}

fn parses<T>(parse: impl Fn(&str) -> Result<T, ParseError>, text: &str) -> bool {
    parse(text).is_ok()
}

fn route(bytes: &[u8]) -> Option<()> {
    let route: HttpRoute = text(bytes)?.parse().ok()?;
    assert_eq!(parse_address(&route.address()), Ok(route.address()));
    assert_eq!(route.to_string().parse::<HttpRoute>(), Ok(route));
    Some(())
}

fn mail(bytes: &[u8]) -> Option<()> {
    let target: MailTarget = text(bytes)?.parse().ok()?;
    assert!(target.user.is_none() || target.encryption != MailEncryption::None);
    Some(())
}

fn quantity(bytes: &[u8]) -> Option<()> {
    let text = text(bytes)?;
    let duration = parse::duration(text);
    if let Ok(length) = &duration {
        assert_eq!(parse::duration(&length.to_string()).as_ref(), Ok(length));
    }
    let others = [
        parses(parse::bytes, text),
        parses(parse::cpus, text),
        parses(parse::error_rate, text),
        parses(parse::ratio, text),
    ];
    (duration.is_ok() || others.contains(&true)).then_some(())
}

fn constraint(bytes: &[u8]) -> Option<()> {
    let constraint: Constraint = text(bytes)?.parse().ok()?;
    assert_eq!(constraint.to_string().parse::<Constraint>(), Ok(constraint));
    Some(())
}

/// Parses a cron expression, with a time zone on the next line.
fn schedule(bytes: &[u8]) -> Option<()> {
    let text = text(bytes)?;
    let (cron, zone) = text.split_once('\n').unwrap_or((text, ""));
    let clock = Clock::new(cron, zone).ok()?;
    let now = Timestamp(1_763_877_323_000_000_000);
    if let Some(next) = clock.after(now) {
        assert!(next > now && !clock.show(next).is_empty());
        assert_eq!(clock.last_between(now, next), Some(next));
    }
    Some(())
}

fn reference(bytes: &[u8]) -> Option<()> {
    let text = text(bytes)?;
    image::check_reference(text).ok()?;
    assert!(!image::registry(text).is_empty() && !image::familiar(text).is_empty());
    let digest = format!("sha256:{}", "ab".repeat(32));
    let pinned = image::pinned(text, &digest);
    assert_eq!(
        image::digest(&pinned).map(|it| it.to_string()),
        Some(digest)
    );
    Some(())
}

/// Parses placeholders, as in a service's fields or in a templated file.
fn placeholders(bytes: &[u8]) -> Option<()> {
    let text = text(bytes)?;
    let expanded = expand(text, &TemplateFields::default());
    let is_file = check_file(text).is_ok();
    (expanded.is_ok() || is_file).then_some(())
}

fn join_token(bytes: &[u8]) -> Option<()> {
    let text = text(bytes)?;
    assert_eq!(Token::parse(text).ok()?.to_string(), text.trim());
    Some(())
}

fn unlock_key(bytes: &[u8]) -> Option<()> {
    let text = text(bytes)?;
    assert_eq!(UnlockKey::parse(text).ok()?.to_string(), text.trim());
    Some(())
}

fn backup_key(bytes: &[u8]) -> Option<()> {
    let text = text(bytes)?;
    assert_eq!(text.parse::<BackupKey>().ok()?.reveal(), text.trim());
    Some(())
}
