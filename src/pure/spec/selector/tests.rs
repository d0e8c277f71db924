//! Tests of label selectors and selector ports.

use super::*;
use crate::service::Labels;

#[test]
fn selectors_match_as_in_kubernetes() {
    let labels = Labels::from([
        ("app".to_owned(), "web".to_owned()),
        ("empty".to_owned(), String::new()),
    ]);
    let matches = |text: &str| {
        let selector: LabelSelector = text.parse().unwrap();
        assert_eq!(selector.to_string().parse(), Ok(selector.clone()));
        selector.matches_labels(&labels)
    };
    for text in [
        "",
        "app=web",
        "app == web",
        "tier!=db",
        "app in (db, web),empty",
        "tier notin (a,b)",
        "!tier",
        "empty=",
    ] {
        assert!(matches(text), "{text}");
    }
    for text in [
        "app=Web",
        "app!=web",
        "tier=",
        "tier in (a)",
        "app notin (a,web)",
        "!empty",
        "app=web,app=db",
    ] {
        assert!(!matches(text), "{text}");
    }
    for text in [
        ",",
        "a=b,",
        "=b",
        "a=b=c",
        "a in ()",
        "a in (b",
        "a within (b)",
        "a b",
        "a>1",
        "!a=b",
    ] {
        assert!(text.parse::<LabelSelector>().is_err(), "{text}");
    }
}

#[test]
fn selector_port_round_trips() {
    for text in ["80", "80:http", "53:5353/udp,name=dns,published=0"] {
        assert_eq!(text.parse::<SelectorPort>().unwrap().to_string(), text);
    }
    for text in [
        "",
        "0",
        "http",
        "80:",
        "80/icmp",
        "80,published=65536",
        "80,mode=host",
    ] {
        assert!(text.parse::<SelectorPort>().is_err(), "{text}");
    }
}

#[test]
fn some_settings_are_only_for_kubernetes() {
    let fields = |mut json: serde_json::Value, kubernetes: bool| {
        json["Network"] = "kube".into();
        json["Kubernetes"] = kubernetes.into();
        let spec: SelectorServiceSpec = serde_json::from_value(json).unwrap();
        let problems = crate::validate::validate_selector_service(&spec);
        Vec::from_iter(problems.into_iter().map(|it| it.field))
    };
    let relaxed = serde_json::json!({
        "Name": "web.lb", "ExternalName": "db.example.com.", "Ports": [{"Port": 80, "Name": "80"}],
        "Routes": [{"Host": "a.test", "Port": 80, "Tls": "kubernetes-secret:tls"}],
    });
    assert_eq!(fields(relaxed.clone(), true), [""; 0]);
    assert_eq!(
        fields(relaxed, false),
        [
            "Name",
            "Selector",
            "ExternalName",
            "Ports[0].Name",
            "Routes[0].Tls"
        ]
    );
    let invalid = serde_json::json!({
        "Name": "web", "ExternalName": "a b", "Address": "10.0.0.9",
        "Routes": [{"Host": "a.test", "Port": 80}],
    });
    // An external name's routes may use any port, but those of other Services need a listed one.
    assert_eq!(fields(invalid, true), ["ExternalName", "Address"]);
    let unlisted = serde_json::json!({"Name": "web", "Routes": [{"Host": "a.test", "Port": 80}]});
    assert!(fields(unlisted, true).contains(&"Routes[0].Port".to_owned()));
}
