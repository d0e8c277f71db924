//! Whole files. `SWARMR_BLESS=1 cargo test --test it stack` writes down what they come to now.

use serde_json::{Value, json};
use swarmr_compose as stack;
use swarmr_compose::{Request, Stack, StackFile, StackNetwork};
use swarmr_spec::{NetworkSpec, ServiceSpec};
use test_support::golden_file;

use super::{folder, read, render_findings, request, run_with_files};

/// The result of loading the files: the findings, the merged file and the objects.
fn render(request: &Request) -> String {
    let objects = run_with_files(request, read, stack::convert);
    let (objects, findings) = match objects {
        Ok((converted, findings)) => (json_of(&converted), findings),
        Err(findings) => (Value::Null, findings),
    };
    let file = run_with_files(request, read, stack::compose)
        .map_or_else(|findings| render_findings(&findings), |(file, _)| file);
    format!(
        "{}---\n{file}---\n{objects:#}\n",
        render_findings(&findings)
    )
}

fn json_of(stack: &Stack) -> Value {
    let network = |network: &StackNetwork| json!({"Driver": network.driver, "External": network.external, "Spec": network.spec});
    let file = |file: &StackFile| {
        json!({"Name": file.name, "Labels": file.labels, "Data": file.data, "External": file.external,
            "Driver": file.driver, "Options": file.driver_opts, "Templating": file.template_driver})
    };
    json!({
        "Networks": stack.networks.iter().map(network).collect::<Vec<_>>(),
        "Secrets": stack.secrets.iter().map(file).collect::<Vec<_>>(),
        "Configs": stack.configs.iter().map(file).collect::<Vec<_>>(),
        "Services": stack.services,
    })
}

fn assert_golden(golden: &str, request: &Request) {
    golden_file::assert_matches(folder().join(format!("{golden}.golden")), &render(request));
}

#[test]
fn docker_schema_files_convert() {
    assert_golden("docker", &request(&["docker.yml"], &[]));
}

#[test]
fn production_files_convert() {
    let variables = [("DOMAIN", "example.com"), ("EMAIL", "a@example.com")];
    assert_golden("proxy", &request(&["proxy.yml"], &variables));
    assert_golden("monitoring", &request(&["monitoring.yml"], &[]));
}

#[test]
fn override_file_is_merged() {
    assert_golden(
        "layers",
        &request(&["layers.yml", "layers.prod.yml"], &[("TAG", "7")]),
    );
}

#[test]
fn compose_specification_files_convert() {
    let mut request = request(&["today.yml"], &[]);
    request.env_files = vec!["today.env".to_owned()];
    request.profiles.insert("debug".to_owned());
    assert_golden("today", &request);
}

#[test]
fn single_host_files_warn_about_ignored_settings() {
    assert_golden("machine", &request(&["machine.yml"], &[]));
}

/// `docker.recorded.json` is what Docker's own client (28.2) sends for `docker.yml`.
#[test]
fn conversion_matches_the_docker_cli() {
    let recorded = std::fs::read(folder().join("docker.recorded.json")).unwrap();
    let mut recorded: Value = serde_json::from_slice(&recorded).unwrap();
    let (stack, findings) =
        run_with_files(&request(&["docker.yml"], &[]), read, stack::convert).unwrap();
    assert_eq!(render_findings(&findings), "");

    let mut services = recorded["services"].take();
    for service in services.as_array_mut().unwrap() {
        let container = &mut service["TaskTemplate"]["ContainerSpec"];
        for (list, id) in [("Secrets", "SecretID"), ("Configs", "ConfigID")] {
            for reference in container[list].as_array_mut().into_iter().flatten() {
                reference[id] = "".into();
            }
        }
        let theirs: ServiceSpec = serde_json::from_value(service.clone()).unwrap();
        let ours = stack
            .services
            .iter()
            .find(|ours| ours.name == theirs.name)
            .unwrap();
        if !stack::same(ours, &theirs) {
            let ours = serde_json::to_value(ours);
            let theirs = serde_json::to_value(theirs);
            panic!("ours: {:#}\ntheirs: {:#}", ours.unwrap(), theirs.unwrap());
        }
    }
    assert_eq!(services.as_array().unwrap().len(), stack.services.len());

    for network in recorded["networks"].as_array().unwrap() {
        let theirs: NetworkSpec = serde_json::from_value(network.clone()).unwrap();
        let ours = stack
            .networks
            .iter()
            .find(|ours| ours.spec.name == theirs.name)
            .unwrap();
        assert_eq!(ours.spec, theirs);
        assert_eq!(network["Driver"], ours.driver);
    }
    for (kind, files) in [("secrets", &stack.secrets), ("configs", &stack.configs)] {
        let ours: Vec<&StackFile> = files.iter().filter(|file| !file.external).collect();
        assert_eq!(recorded[kind].as_array().unwrap().len(), ours.len());
        for theirs in recorded[kind].as_array().unwrap() {
            let ours = ours
                .iter()
                .find(|ours| theirs["Name"] == ours.name)
                .unwrap();
            assert_eq!(theirs["Data"], json!(ours.data));
            assert_eq!(theirs["Labels"], json!(ours.labels));
            assert_eq!(theirs["Templating"]["Name"], json!(ours.template_driver));
        }
    }
}

/// The output of `stack config` converts to the same stack.
#[test]
fn merged_file_converts_like_its_sources() {
    let variables = [
        ("DOMAIN", "example.com"),
        ("EMAIL", "a@example.com"),
        ("TAG", "7"),
    ];
    for files in [
        ["docker.yml"].as_slice(),
        &["proxy.yml"],
        &["monitoring.yml"],
        &["layers.yml", "layers.prod.yml"],
        &["machine.yml"],
    ] {
        let mut first = request(files, &variables);
        let (stack, _) = run_with_files(&first, read, stack::convert).unwrap();
        let (file, _) = run_with_files(&first, read, stack::compose).unwrap();
        first.files = vec!["printed.yml".to_owned()];
        let read_again = |path: &str| match path {
            "printed.yml" => stack::Content::Bytes(file.clone().into_bytes()),
            path => read(path),
        };
        let (mut again, _) = run_with_files(&first, read_again, stack::convert).unwrap();
        // A build knows its file and line.
        for (build, original) in again.builds.iter_mut().zip(&stack.builds) {
            build.place = original.place.clone();
        }
        assert_eq!(stack, again, "{files:?}");
        assert_eq!(
            run_with_files(&first, read_again, stack::compose)
                .unwrap()
                .0,
            file
        );
    }
}
