//! Generates the accessors of `k8s.rs` from the table of schemas.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::{env, fs, io};

const TABLE: &str = "schema/table.txt";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={TABLE}");
    let table = fs::read_to_string(TABLE)?;
    let mut structs: Vec<String> = Vec::new();
    for line in table.lines().filter(|line| !line.starts_with('#')) {
        let words: Vec<&str> = line.split_whitespace().collect();
        match (words.as_slice(), structs.last_mut()) {
            ([key, _number, value_type, flags @ ..], Some(fields)) if line.starts_with(' ') => {
                let method = method_name(key);
                let value_type = field_type(value_type, flags.contains(&"optional"));
                writeln!(fields, "    {method} {key:?}: {value_type},")
                    .map_err(io::Error::other)?;
            }
            ([name, ..], _) => structs.push(format!("{} {{\n", struct_name(name))),
            ([], _) => {}
        }
    }
    let source = format!("views! {{\n{}}}\n}}\n", structs.join("}\n"));
    let directory = env::var("OUT_DIR").map_err(io::Error::other)?;
    fs::write(PathBuf::from(directory).join("k8s.rs"), source)
}

/// Returns a struct's name without its package, unless another package has the same name.
fn struct_name(qualified: &str) -> String {
    let (package, name) = qualified.rsplit_once('.').unwrap_or_default();
    let prefix = match package {
        "io.k8s.api.autoscaling.v1" if !name.starts_with("Scale") => "V1",
        "io.k8s.api.discovery.v1" if name == "EndpointPort" => "Slice",
        "io.k8s.api.events.v1" => "Events",
        "io.k8s.api.admissionregistration.v1"
            if matches!(name, "ServiceReference" | "WebhookClientConfig") =>
        {
            "Admission"
        }
        "io.k8s.kube-aggregator.pkg.apis.apiregistration.v1" if name == "ServiceReference" => {
            "Aggregator"
        }
        _ => "",
    };
    format!("{prefix}{name}")
}

/// Converts a key to snake case, so that `hostIPC` becomes `host_ipc` and `podIPs` `pod_ips`.
fn method_name(key: &str) -> String {
    let mut name = String::new();
    let mut follows_lowercase = false;
    for character in key.trim_start_matches('$').chars() {
        if character == '-' || (character.is_ascii_uppercase() && follows_lowercase) {
            name.push('_');
        }
        if character != '-' {
            name.push(character.to_ascii_lowercase());
        }
        follows_lowercase = character.is_ascii_lowercase() || character.is_ascii_digit();
    }
    if ["enum", "ref", "type"].contains(&name.as_str()) {
        name.push('_');
    }
    name
}

fn field_type(name: &str, is_optional: bool) -> String {
    if let Some(items) = name.strip_prefix("[]") {
        return format!("List<'a, {}>", field_type(items, false));
    }
    if let Some(values) = name.strip_prefix("{}") {
        return format!("Map<'a, {}>", field_type(values, false));
    }
    let scalar = match name {
        "string" | "bytes" if is_optional => "Option<&'a str>",
        "string" | "bytes" => "&'a str",
        "bool" if is_optional => "Option<bool>",
        "bool" => "bool",
        "int32" | "int64" => "Option<i64>",
        "double" => "Option<f64>",
        "quantity" => "Quantity<'a>",
        "int-or-string" => "Option<IntOrString<'a>>",
        "time" | "micro-time" => "Option<Timestamp>",
        _ if name.contains('.') => return format!("{}<'a>", struct_name(name)),
        _ => "&'a Value",
    };
    scalar.to_owned()
}
