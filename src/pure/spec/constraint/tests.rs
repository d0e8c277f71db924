//! Tests of parsing and evaluating constraints.

use super::*;

fn holds(text: &str) -> bool {
    let labels = Labels::from([
        ("zone".to_owned(), "a".to_owned()),
        ("cores".to_owned(), "16".to_owned()),
        ("Rack".to_owned(), "r 1".to_owned()),
    ]);
    let engine_labels = Labels::from([("storage".to_owned(), "ssd".to_owned())]);
    let node = NodeFacts {
        id: NodeId::from_bits(7),
        hostname: "Alpha",
        ip: Some("10.1.2.3".parse().unwrap()),
        role: Role::Worker,
        os: "linux",
        architecture: "x86_64",
        labels: &labels,
        engine_labels: &engine_labels,
    };
    text.parse::<Constraint>().unwrap().holds(&node)
}

#[test]
fn every_key_is_compared_whole_and_without_regard_to_case() {
    for met in [
        "node.id==0000000000000000000000007",
        "node.hostname == alpha",
        "NODE.Hostname!=alph",
        "node.role==WORKER",
        "node.role!=manager",
        "node.platform.os==Linux",
        "node.platform.arch==x86_64",
        "node.platform.arch==amd64",
        "node.platform.arch!=arm64",
        "node.labels.zone==A",
        "node.labels.Rack==r 1",
        "engine.labels.storage==ssd",
    ] {
        assert!(holds(met), "{met}");
    }
    for unmet in [
        "node.hostname==alph*",
        "node.labels.rack==r 1",
        "node.labels.zone!=a",
        "node.platform.arch!=amd64",
        "engine.labels.zone==a",
    ] {
        assert!(!holds(unmet), "{unmet}");
    }
}

#[test]
fn missing_attribute_differs_from_every_value() {
    assert!(holds("node.labels.disk!=ssd"));
    assert!(!holds("node.labels.disk==ssd"));
}

#[test]
fn an_address_is_compared_with_an_address_or_a_range() {
    for met in [
        "node.ip==10.1.2.3",
        "node.ip==10.1.0.0/16",
        "node.ip==0.0.0.0/0",
        "node.ip!=10.1.2.4",
        "node.ip!=10.2.0.0/16",
        "node.ip!=fd00::/8",
    ] {
        assert!(holds(met), "{met}");
    }
    for unmet in [
        "node.ip==10.1.2.0/30x",
        "node.ip!=nonsense",
        "node.ip==10.1.2.3/33",
    ] {
        assert!(!holds(unmet), "{unmet}");
    }
}

#[test]
fn invalid_constraint_is_rejected_with_the_allowed_forms() {
    let error = |text: &str| text.parse::<Constraint>().unwrap_err().to_string();
    assert_eq!(
        error("node.role=manager"),
        "constraint \"node.role=manager\" has no operator: expected KEY==VALUE or KEY!=VALUE"
    );
    assert!(error("node.rôle==manager").contains("unknown key \"node.rôle\""));
    assert!(error("node.labels.==a").contains("node.labels.NAME"));
    assert!(error("node.role==").contains("invalid value \"\""));
    assert!(error("node.role==a,b").contains("invalid value \"a,b\""));
    assert!(error("").contains("no operator"));
}

#[test]
fn constraint_round_trips() {
    for text in ["node.labels.zone==a", "node.ip!=10.0.0.0/8"] {
        assert_eq!(text.parse::<Constraint>().unwrap().to_string(), text);
    }
}

#[test]
fn a_platform_matches_the_kernels_names() {
    let platform = |architecture: &str, os: &str| Platform {
        architecture: architecture.to_owned(),
        os: os.to_owned(),
    };
    assert!(platform("amd64", "linux").runs_on("x86_64", "linux"));
    assert!(platform("aarch64", "").runs_on("arm64", "linux"));
    assert!(platform("", "").runs_on("riscv64", "linux"));
    assert!(!platform("arm64", "linux").runs_on("x86_64", "linux"));
    assert!(!platform("amd64", "windows").runs_on("x86_64", "linux"));
}

#[test]
fn sets_existence_and_numbers_are_compared() {
    for (text, expected) in [
        ("node.labels.zone in (b,A)", true),
        ("node.labels.disk in (ssd)", false),
        ("node.labels.disk notin (ssd)", true),
        ("node.platform.arch notin (arm64,amd64)", false),
        ("node.ip in (10.2.0.0/16,10.1.0.0/16)", true),
        ("engine.labels.storage exists", true),
        ("node.labels.example.com/gpu notexists", true),
        ("node.labels.cores>9", true),
        ("node.labels.cores<16", false),
        ("node.labels.zone<1", false),
        ("node.labels.disk<1", false),
    ] {
        assert_eq!(holds(text), expected, "{text}");
        assert_eq!(text.parse::<Constraint>().unwrap().to_string(), text);
    }
    for invalid in [
        "node.labels.a in ()",
        "node.labels.a in b",
        "node.labels.a>=1",
        "node.role exists",
        "node.ip notin (x)",
        "node.labels.a",
    ] {
        assert!(invalid.parse::<Constraint>().is_err(), "{invalid}");
    }
    // With one of Docker's operators, the words of the other forms are part of the value.
    assert!(holds("node.labels.zone!=a in (a)") && !holds("node.labels.zone==a exists"));
}
