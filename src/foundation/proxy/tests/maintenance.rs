//! The maintenance page.

use super::support::*;
use crate::config::ForwardAuth;
use crate::{Config, Route};

async fn closed(host: &str) -> Route {
    Route {
        maintenance: true,
        ..route(host, &[echo("web").await])
    }
}

#[tokio::test]
async fn the_page_is_never_cached_or_counted_and_challenges_pass() {
    let mut site = closed("a.test").await;
    let set = &mut site.options.response_headers.set;
    set.insert("Cache-Control".to_owned(), "max-age=600".to_owned());
    let config = Config {
        challenges: [("token".to_owned(), "answer".to_owned())].into(),
        ..config(vec![site])
    };
    let fixture = TestProxy::with(limits(), config).await;
    let page = fixture.get("a.test", "/cart", "").await;
    assert_eq!(page.status, 503);
    assert!(page.body.contains("Down for maintenance"), "{}", page.body);
    assert_eq!(page.header("retry-after"), "30");
    assert_eq!(page.header("cache-control"), "no-store");
    let path = "/.well-known/acme-challenge/token";
    assert_eq!(fixture.get("a.test", path, "").await.body, "answer");
    let counted = fixture.proxy.stats().targets;
    assert!(counted.iter().all(|it| it.requests == 0 && it.errors == 0));
}

#[tokio::test]
async fn a_protected_route_stays_protected() {
    let mut behind_stopped_service = closed("auth.test").await;
    behind_stopped_service.options.forward_auth = Some(ForwardAuth {
        target: target("auth", &[]),
        path: "/".to_owned(),
        headers: Vec::new(),
    });
    let fixture = TestProxy::new(vec![
        Route {
            passwords: Some(String::new()),
            ..closed("password.test").await
        },
        Route {
            allow: vec!["192.0.2.0/24".to_owned()],
            ..closed("allow.test").await
        },
        behind_stopped_service,
    ])
    .await;
    assert_eq!(fixture.get("password.test", "/", "").await.status, 401);
    assert_eq!(fixture.get("allow.test", "/", "").await.status, 403);
    let page = fixture.get("auth.test", "/", "").await;
    assert_eq!(page.header("retry-after"), "30");
}

#[tokio::test]
async fn an_older_process_gets_the_route_without_backends() {
    let config = config(vec![closed("a.test").await]);
    assert!(config.for_version(2).unwrap().routes[0].targets.is_empty());
    assert_eq!(config.for_version(crate::config::VERSION), None);
}
