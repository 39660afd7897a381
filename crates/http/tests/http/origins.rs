//! CORS for pages of other origins.

use catga::Limits;
use catga_http::{Routes, ServeError, Server};

use crate::serving::{Serving, serve};
use crate::stream::answer;

/// Sends a request as a browser does for a page of `origin`. Returns the head of the response in lower
/// case.
async fn ask(serving: &Serving, line: &str, origin: &str, more: &str) -> String {
    let head = format!("{line} HTTP/1.1\r\nhost: x\r\norigin: {origin}\r\n{more}\r\n");
    answer(&mut serving.say(&head).await).await.to_ascii_lowercase()
}

const PREFLIGHT: &str = "access-control-request-method: POST\r\n";
const ALLOWED: &str = "\r\naccess-control-allow-origin: http://localhost:3000\r\n";

#[tokio::test]
async fn pages_of_an_allowed_origin_may_call_and_read_headers() {
    let allow =
        |server: Server| server.allow_origins(["https://Shop.example/", "http://localhost:3000"]);
    let serving = serve(Limits::default(), allow).await;
    let origin = "http://localhost:3000";
    let got = ask(&serving, "OPTIONS /orders", origin, PREFLIGHT).await;
    assert!(got.starts_with("http/1.1 200 ") && got.contains(ALLOWED), "{got}");
    assert!(got.contains("\r\naccess-control-allow-methods: get,head,post,"), "{got}");
    assert!(got.contains("idempotency-key") && got.contains("catga-position"), "{got}");
    // Other routes or a proxy may need any header.
    let headers = "access-control-request-headers: content-type,x-requested-with\r\n";
    let got = ask(&serving, "OPTIONS /orders", origin, &format!("{PREFLIGHT}{headers}")).await;
    assert!(
        got.contains("\r\naccess-control-allow-headers: content-type,x-requested-with\r\n"),
        "{got}"
    );
    for line in ["GET /customers/7/orders", "POST /orders", "GET /nowhere", "GET /livez"] {
        let got = ask(&serving, line, origin, "").await;
        assert!(got.contains(ALLOWED) && got.contains("vary: origin"), "{line}: {got}");
        let (_, exposed) = got.split_once("access-control-expose-headers: ").expect("some are");
        for header in ["catga-position", "location", "retry-after"] {
            assert!(exposed.lines().next().is_some_and(|line| line.contains(header)), "{exposed}");
        }
    }
    let got = ask(&serving, "OPTIONS /orders", "http://localhost:3001", PREFLIGHT).await;
    assert!(!got.contains("access-control-allow-origin"), "{got}");
}

#[tokio::test]
async fn an_asterisk_allows_every_origin_and_the_default_none() {
    let serving = serve(Limits::default(), |server| server.allow_origins(["*"])).await;
    let got = ask(&serving, "OPTIONS /orders", "null", PREFLIGHT).await;
    assert!(got.contains("\r\naccess-control-allow-origin: *\r\n"), "{got}");
    let serving = serve(Limits::default(), |server| server).await;
    let got = ask(&serving, "OPTIONS /orders", "http://localhost:3000", PREFLIGHT).await;
    assert!(got.starts_with("http/1.1 405 ") && !got.contains("access-control"), "{got}");
}

#[tokio::test]
async fn an_invalid_origin_is_reported_by_name() {
    let (node, _) = crate::order_routes::node(Limits::default()).await;
    let server = Server::new(node, Routes::new("Shop")).allow_origins(["localhost:3000"]);
    let error = server.run().await.expect_err("it has no scheme");
    assert!(matches!(&error, ServeError::Origin(origin) if origin == "localhost:3000"), "{error}");
    assert!(error.to_string().contains("http://localhost:3000"), "{error}");
}
