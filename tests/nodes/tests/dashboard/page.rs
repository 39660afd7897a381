//! The files of the page, and the settings of the dashboard.

use std::sync::Arc;

use axum::Router;
use axum::routing::get;
use catga::http::{Routes, Server};
use catga::prelude::*;
use catga_testkit::{VirtualHost, run};
use serde_json::json;

use crate::fixture::Client;

const PAGE: &str = "/cluster/dashboard/";

async fn serve(
    host: &Arc<VirtualHost>,
    settings: &str,
    routes: Routes,
    change: fn(Server) -> Server,
) -> Client {
    let config = Config::loader().variables([("", ""); 0]).text(settings).load().expect("valid");
    let node =
        Catga::builder().host(host.clone()).config(&config).start().await.expect("it starts");
    Client::admin(0, &node, change(Server::new(node.clone(), routes))).await
}

#[test]
fn anyone_gets_the_files_with_their_policy() {
    run(1, async |host| {
        let client = serve(&host, "", Routes::new("Shop"), |server| server).await.anonymous();
        let moved = client.get("/cluster/dashboard").await;
        assert_eq!((moved.status, moved.headers["location"].as_bytes()), (307, &b"dashboard/"[..]));
        for (path, status, media_type) in [
            ("", 200, Some("text/html; charset=utf-8")),
            ("dashboard.js", 200, Some("text/javascript; charset=utf-8")),
            ("inter.woff2", 200, Some("font/woff2")),
            ("..%2FCargo.toml", 404, None),
        ] {
            let reply = client.get(&format!("{PAGE}{path}")).await;
            let header = |name| reply.headers.get(name).and_then(|value| value.to_str().ok());
            assert_eq!((reply.status, header("content-type")), (status, media_type), "{path}");
            let policy = header("content-security-policy").expect("a policy");
            assert!(policy.starts_with("default-src 'none'; script-src 'self'; "), "{policy}");
            assert!(policy.ends_with("'none'; require-trusted-types-for 'script'"), "{policy}");
        }
        let plain = client.get(PAGE).await;
        let zipped = client.clone().with_header("accept-encoding", "br, gzip").get(PAGE).await;
        assert!(plain.text.contains("<html") && !plain.headers.contains_key("content-encoding"));
        assert!(zipped.headers["content-encoding"] == "gzip" && zipped.text.starts_with('\x1f'));
        let cached =
            client.with_header("if-none-match", plain.headers["etag"].to_str().expect("ASCII"));
        let again = cached.get(PAGE).await;
        assert_eq!((again.status, &*again.text), (304, ""));
        assert_eq!(cached.get(&format!("{PAGE}icon.svg")).await.status, 200);
    });
}

#[test]
fn the_page_needs_operator_routes_and_can_be_switched_off() {
    run(1, async |host| {
        let off: fn(Server) -> Server = |server| server.dashboard(false);
        for (settings, change, has_page) in [
            ("", off, false),
            ("http.dashboard = true", off, true),
            ("http.dashboard = false", |server| server, false),
        ] {
            let client = serve(&host, settings, Routes::new("Shop"), change).await;
            assert_eq!(client.get(PAGE).await.status == 200, has_page, "{settings}");
            assert_eq!(client.json("/cluster/whoami").await["hasPage"], has_page, "{settings}");
        }
        let node = Catga::builder().host(host).start().await.expect("it starts");
        let client = Client::of(Routes::new("Shop").into_router(node).expect("valid routes"));
        assert_eq!(client.get(PAGE).await.status, 404);
    });
}

#[test]
fn routes_of_the_program_hide_those_of_the_dashboard_and_its_fallback_does_not() {
    run(1, async |host| {
        let own = Router::new().route("/{tenant}/leases", get(async || "own"));
        let fallback = Router::new().fallback(async || "fallback");
        let routes = Routes::new("Shop").merge(own).fallback(fallback);
        let client = serve(&host, "", routes, |server| server).await;
        assert_eq!(client.get("/cluster/leases").await.text, "own");
        assert_eq!(client.get("/cluster/other").await.text, "fallback");
        assert!(client.get(PAGE).await.text.contains("<html"));
        assert_eq!(client.json("/cluster/whoami").await["hiddenPaths"], json!(["/cluster/leases"]));

        let own = Router::new().route(PAGE, get(async || "own"));
        let client = serve(&host, "", Routes::new("Shop").merge(own), |server| server).await;
        assert_eq!(client.get(PAGE).await.text, "own");
        assert_eq!(client.json("/cluster/whoami").await["hasPage"], false);
    });
}

#[test]
fn the_page_gets_the_links_of_the_settings_if_they_lead_to_web_pages() {
    run(1, async |host| {
        let settings = r#"dashboard.trace_url = "https://traces.example/?id={trace}"
                          dashboard.links = ["bank=https://bank.example/?a=b"]"#;
        let client = serve(&host, settings, Routes::new("Shop"), |server| server).await;
        let me = client.json("/cluster/whoami").await;
        assert_eq!(me["traceUrl"], "https://traces.example/?id={trace}");
        assert_eq!(me["links"], json!({"bank": "https://bank.example/?a=b"}));
    });
    for wrong in [
        r#"dashboard.trace_url = "https://traces.example/""#,
        r#"dashboard.trace_url = "javascript:{trace}""#,
        r#"dashboard.links = ["https://bank.example/"]"#,
        r#"dashboard.links = ["bank=javascript:1"]"#,
        r#"http.dashboard = "maybe""#,
    ] {
        let error = Config::loader().text(wrong).load().expect_err(wrong).to_string();
        assert!(error.contains("must be"), "{error}");
    }
}
