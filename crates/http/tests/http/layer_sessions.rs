//! Lasting responses behind a layer that authenticates.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{MatchedPath, Request};
use axum::http::{HeaderValue, StatusCode, request::Parts};
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse;
use catga::prelude::*;
use catga_http::{AuthenticationError, Caller, Principal, Routes, get};
use catga_testkit::SkippingHost;
use futures_util::stream::once;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use utoipa::ToSchema;

const STREAM: &str = "Accept: text/event-stream";

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "news.get", reply = String)]
struct GetNews {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "news.publish", reply = Uuid)]
struct Publish;

#[derive(Default)]
struct Shared {
    edition: AtomicU64,
    read: Notify,
    published: Notify,
    /// The response of the layer to the session. 0 passes it on with its user, 1 without.
    session: AtomicU16,
    requests: AtomicU64,
}

struct News(Arc<Shared>);

#[service]
impl News {
    async fn get(&self, _: GetNews) -> Answer<String> {
        self.0.read.notify_one();
        Ok(format!("edition {}", self.0.edition.load(SeqCst)))
    }

    async fn publish(&self, _: Publish, tx: &mut Tx) -> Answer<Uuid> {
        Ok(tx.new_id())
    }
}

struct Site {
    node: Node,
    host: Arc<SkippingHost>,
    shared: Arc<Shared>,
    address: SocketAddr,
}

impl Site {
    /// `stranger` is the response of the layer to a request without a session.
    async fn start(routes: Routes, stranger: u16) -> Self {
        let (host, shared) = (Arc::new(SkippingHost::current()), Arc::<Shared>::default());
        let (news, layer, own) = (News(shared.clone()), shared.clone(), shared.clone());
        let node = Catga::builder().host(host.clone()).service(move |_| news);
        let node = node.start().await.expect("it starts");
        let layer = from_fn(move |_: MatchedPath, mut request: Request, next: Next| {
            layer.requests.fetch_add(1, SeqCst);
            let cookie = request.headers_mut().remove("cookie");
            let status = cookie.map_or(stranger, |_| layer.session.load(SeqCst));
            if status == 0 {
                request.headers_mut().insert("x-user", HeaderValue::from_static("ann"));
            }
            async move {
                match StatusCode::from_u16(status) {
                    Ok(status) => status.into_response(),
                    Err(_) => next.run(request).await,
                }
            }
        });
        let own = move |caller: Option<Caller>| async move {
            own.read.notify_one();
            let media_type = if caller.is_some() { "text/plain" } else { "text/event-stream" };
            let next = async move {
                own.published.notified().await;
                Ok::<_, Infallible>(match caller {
                    Some(caller) if !caller.is_valid().await => "goodbye",
                    _ => "edition 1",
                })
            };
            ([("content-type", media_type)], Body::from_stream(once(next)))
        };
        let routes = routes.route("/news", get::<GetNews>().live()).layer(layer);
        let routes = routes.merge(Router::new().route("/own", axum::routing::get(own)));
        let router = routes.into_router(node.clone()).expect("they are valid");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("it is bound");
        tokio::spawn(axum::serve(listener, router).into_future());
        Self { node, host, shared, address }
    }

    async fn open(&self, path: &str, headers: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.expect("it listens");
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\nCookie: s=1\r\n{headers}\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await.expect("it is sent");
        self.shared.read.notified().await;
        stream
    }

    /// Changes the session, and publishes `seconds` later. False if the response ends without that edition.
    async fn delivers(&self, stream: &mut TcpStream, session: u16, seconds: u64) -> bool {
        self.shared.session.store(session, SeqCst);
        self.host.skip(Duration::from_secs(seconds));
        let edition = format!("edition {}", self.shared.edition.fetch_add(1, SeqCst) + 1);
        self.node.send(Publish).key(edition.replace(' ', "-")).await.expect("it is recorded");
        self.shared.published.notify_one();
        let mut received = Vec::new();
        while stream.read_buf(&mut received).await.expect("it is read") > 0 {
            if String::from_utf8_lossy(&received).contains(&edition) {
                return true;
            }
        }
        false
    }
}

async fn by_layer(request: &Parts) -> Result<Option<Principal>, AuthenticationError> {
    Ok(request.headers.get("x-user").map(|_| Principal::new("ann")))
}

#[tokio::test]
async fn a_stream_ends_once_the_layer_refuses_its_session() {
    for (path, session) in [("/news", 0), ("/own", 0), ("/news", 401), ("/own", 303)] {
        let site = Site::start(Routes::new("News"), 401).await;
        let mut stream = site.open(path, STREAM).await;
        assert_eq!(site.delivers(&mut stream, session, 5).await, session == 0, "{path}");
    }
}

#[tokio::test]
async fn a_long_poll_gets_no_reply_once_the_layer_refuses_its_session() {
    for session in [0, 401] {
        let (site, mut first) = (Site::start(Routes::new("News"), 401).await, String::new());
        site.open("/news", "Accept: */*").await.read_to_string(&mut first).await.expect("a text");
        let tag = first.lines().find_map(|line| line.strip_prefix("etag: ")).expect("a tag");
        let headers = format!("Prefer: wait=300\r\nIf-None-Match: {tag}");
        let mut poll = site.open("/news", &headers).await;
        assert_eq!(site.delivers(&mut poll, session, 5).await, session == 0);
    }
}

#[tokio::test]
async fn a_user_that_the_layer_no_longer_names_gets_nothing() {
    for session in [0, 1] {
        let named = Routes::new("News").principal(|it| it.get("x-user").map(|_| "ann".to_owned()));
        for (routes, path, headers) in [
            (named, "/news", STREAM),
            (Routes::new("News").callers(by_layer), "/news", STREAM),
            (Routes::new("News").callers(by_layer), "/own", "Upgrade: websocket"),
        ] {
            let site = Site::start(routes, 1).await;
            let mut stream = site.open(path, headers).await;
            assert_eq!(site.delivers(&mut stream, session, 60).await, session == 0, "{path}");
        }
    }
}

#[tokio::test]
async fn a_rate_limit_ends_a_stream_only_if_it_hides_an_authentication_for_a_minute() {
    for stranger in [1, 429, 401] {
        let site = Site::start(Routes::new("News"), stranger).await;
        let mut stream = site.open("/news", STREAM).await;
        assert!(site.delivers(&mut stream, 429, 5).await);
        assert_eq!(site.delivers(&mut stream, 429, 60).await, stranger != 401);
    }
}

#[tokio::test]
async fn a_layer_that_admits_strangers_is_not_asked_for_each_message() {
    let site = Site::start(Routes::new("News"), 1).await;
    let mut stream = site.open("/news", STREAM).await;
    for _ in 0..3 {
        assert!(site.delivers(&mut stream, 0, 5).await);
    }
    assert!(site.shared.requests.load(SeqCst) <= 4);
}

#[tokio::test]
async fn a_ticket_that_counts_once_keeps_its_stream() {
    let uses = Arc::new(AtomicU64::new(0));
    let ticket = from_fn(move |request: Request, next: Next| {
        let is_first = uses.fetch_add(1, SeqCst) == 0;
        async move { if is_first { Ok(next.run(request).await) } else { Err(StatusCode::FORBIDDEN) } }
    });
    let site = Site::start(Routes::new("News").layer(ticket), 1).await;
    let mut stream = site.open("/news", STREAM).await;
    assert!(site.delivers(&mut stream, 0, 60).await);
}

#[tokio::test]
async fn a_ticket_that_names_its_user_once_keeps_its_stream() {
    let named = Routes::new("News").principal(|it| it.get("x-user").map(|_| "ann".to_owned()));
    for routes in [named, Routes::new("News").callers(by_layer)] {
        let uses = Arc::new(AtomicU64::new(0));
        let ticket = from_fn(move |mut request: Request, next: Next| {
            if uses.fetch_add(1, SeqCst) > 0 {
                request.headers_mut().remove("x-user");
            }
            next.run(request)
        });
        let site = Site::start(routes.layer(ticket), 1).await;
        let mut stream = site.open("/news", STREAM).await;
        assert!(site.delivers(&mut stream, 0, 60).await);
    }
}

#[tokio::test]
async fn error_pages_do_not_hide_that_a_session_has_ended() {
    let pages = from_fn(async |request: Request, next: Next| match next.run(request).await {
        response if response.status().is_client_error() => response.status().into_response(),
        response => response,
    });
    let site = Site::start(Routes::new("News").callers(by_layer).layer(pages), 1).await;
    let mut stream = site.open("/news", STREAM).await;
    assert!(!site.delivers(&mut stream, 1, 60).await);
}

#[tokio::test]
async fn one_failed_lookup_does_not_make_a_session_a_ticket() {
    let uses = Arc::new(AtomicU64::new(0));
    let lookup = from_fn(move |mut request: Request, next: Next| {
        if uses.fetch_add(1, SeqCst) == 1 {
            request.headers_mut().remove("x-user");
        }
        next.run(request)
    });
    let site = Site::start(Routes::new("News").callers(by_layer).layer(lookup), 1).await;
    let mut stream = site.open("/news", STREAM).await;
    assert!(site.delivers(&mut stream, 0, 60).await);
    assert!(!site.delivers(&mut stream, 1, 60).await);
}

#[tokio::test]
async fn a_cookie_that_a_recheck_rotates_is_a_finding() {
    for (cookie, stranger, is_lost) in
        [("s=2", 401, true), ("s=2", 1, false), ("s=1; Max-Age=9", 401, false), ("s=", 401, false)]
    {
        let rotate = from_fn(move |request: Request, next: Next| async move {
            ([("set-cookie", cookie)], next.run(request).await)
        });
        let site = Site::start(Routes::new("News").layer(rotate), stranger).await;
        let mut stream = site.open("/news", STREAM).await;
        assert!(site.delivers(&mut stream, 0, 5).await);
        let is_reported = site.node.health().findings.iter().any(|it| it.code == "cookie-lost");
        assert_eq!(is_reported, is_lost, "{cookie} {stranger}");
    }
}
