//! Entity tags, pages, live queries and the events of a stream.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga::history::Offset;
use catga::{Call, Catga, Fault, Layer, Limits, Position, Settled};
use catga_http::{ApiKeys, Page, Paged, Principal, Routes, get};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::{Value, json};
use tower_http::compression::CompressionLayer;

use crate::client::{Headers, WAIT, request};
use crate::pages::check_references;
use crate::store::{
    GetOrder, Order, PageOrders, Place, Served, add_to, builder, by_header, routes,
};

const ANN: (&str, &str) = ("x-user", "ann,acme");
const BOB: (&str, &str) = ("x-user", "bob,acme");
pub(crate) const STREAM: (&str, &str) = ("accept", "text/event-stream");

pub(crate) fn live_routes() -> Routes {
    let own = || get::<GetOrder>().caller_is("customer").tenant_is("tenant");
    routes()
        .route("/orders", get::<PageOrders>().caller_is("customer").tenant_is("tenant"))
        .route("/orders/{order}/live", own().live().operation("WatchOrder"))
        .events_where::<Order, _>("/orders/{order}/events", own(), |_| true)
        .layer(CompressionLayer::new())
}

/// Reads server-sent events.
pub(crate) struct EventSource {
    body: Incoming,
    text: String,
    pub(crate) last_id: String,
}

impl EventSource {
    pub(crate) async fn open(served: &Served, path: &str, headers: Headers<'_>) -> Self {
        let headers = [&[STREAM, ("accept-encoding", "gzip")], headers].concat();
        let response = request(served.connect().await, &format!("GET {path}"), &headers, "").await;
        let response = response.expect("a response");
        assert_eq!(
            (response.status().as_u16(), &response.headers()["content-type"]),
            (200, &STREAM.1.try_into().expect("valid"))
        );
        let mut source =
            Self { body: response.into_body(), text: String::new(), last_id: String::new() };
        assert_eq!(source.block().await.as_deref(), Some("retry: 1000"));
        source
    }

    /// The lines up to the next empty one; none at the end.
    pub(crate) async fn block(&mut self) -> Option<String> {
        loop {
            if let Some((block, rest)) = self.text.clone().split_once("\n\n") {
                self.text = rest.to_owned();
                return Some(block.to_owned());
            }
            let frame = self.body.frame().await?.expect("the stream ends in order");
            self.text += &String::from_utf8_lossy(frame.data_ref().expect("data"));
        }
    }

    /// The next block that is neither a comment nor only an id.
    pub(crate) async fn event(&mut self) -> Option<String> {
        loop {
            match self.block().await {
                Some(block) if block == ":" => {}
                Some(block) if block.starts_with("id: ") && !block.contains('\n') => {}
                block => return block,
            }
        }
    }

    pub(crate) async fn data(&mut self) -> Value {
        let event = self.event().await.expect("the stream goes on");
        let parts = event.strip_prefix("id: ").and_then(|rest| rest.split_once("\ndata: "));
        let (id, data) = parts.unwrap_or_else(|| panic!("it is no message: {event}"));
        self.last_id = id.to_owned();
        serde_json::from_str(data).expect("JSON")
    }
}

#[tokio::test]
async fn a_reply_that_the_client_has_is_304_until_it_changes() {
    let served = Served::with_tenants(routes().callers(by_header)).await;
    let order = served.place(&[ANN], "tea").await;
    let path = format!("/orders/{order}");
    let first = served.get(&path, &[ANN]).await;
    let tag = first.header("etag").expect("a query has one");
    served.place(&[BOB], "milk").await;
    let compressed = format!("{}-gzip\"", tag.trim_end_matches('"'));
    for known in [tag, &format!("\"a\", {}", &tag[2..]), &tag.replace('"', ""), &compressed] {
        let got = served.get(&path, &[ANN, ("if-none-match", known), ("prefer", "wait=300")]).await;
        assert_eq!((got.status.as_u16(), got.header("etag"), got.body.len()), (304, Some(tag), 0));
        assert_eq!(got.header("catga-position"), Some(&*served.node.position().to_string()));
    }
    assert_eq!(served.get(&path, &[BOB, ("if-none-match", "*")]).await.status, 404);
    served.ship(&order).await;
    let changed = served.get(&path, &[ANN, ("if-none-match", tag)]).await;
    assert!(changed.status == 200 && changed.header("etag") != Some(tag), "{changed:?}");
    assert_eq!(served.send("POST /tickets", &[ANN], "").await.header("etag"), None);
}

/// Replies with a `next` of `bytes`.
#[derive(catga::Query, serde::Serialize, serde::Deserialize, utoipa::ToSchema)]
#[query(name = "names.list", reply = Paged<String>)]
struct ListNames {
    bytes: usize,
}

struct Names;

#[catga::service]
impl Names {
    async fn list(&self, query: ListNames) -> catga::Answer<Paged<String>> {
        Ok(Paged { items: Vec::new(), next: Some("a".repeat(query.bytes)) })
    }
}

#[tokio::test]
async fn a_link_with_a_long_cursor_is_left_out() {
    let routes = Routes::new("").route("/names", get::<ListNames>());
    let served = Served::start_with(builder().service(|_| Names), routes, |server| server).await;
    for (bytes, has_link) in [(2000, true), (2100, false)] {
        let got = served.get(&format!("/names?bytes={bytes}"), &[]).await;
        assert_eq!(got.json()["next"], "a".repeat(bytes));
        assert_eq!(got.header("link").is_some(), has_link, "{bytes}");
    }
    let long_filter = format!("/names?bytes={}1", "0".repeat(2100));
    assert!(served.get(&long_filter, &[]).await.header("link").is_some());
}

#[tokio::test]
async fn the_links_of_pages_lead_through_a_whole_list() {
    let served = Served::with_tenants(live_routes().callers(by_header)).await;
    let mut orders = Vec::new();
    for _ in 0..4 {
        orders.push(served.place(&[ANN], "tea").await);
    }
    for _ in 0..50 {
        served.ship(&orders[0]).await;
    }
    let read_all = async |path: &str, field: &str| {
        let (mut query, mut pages) = (Some("?limit=2&after=".to_owned()), Vec::new());
        while let Some(next) = query {
            let got = served.get(&format!("{path}{next}"), &[ANN]).await;
            let items = got.json()["items"].as_array().unwrap_or_else(|| panic!("{got:?}")).clone();
            pages.push(items.iter().map(|item| item[field].clone()).collect::<Vec<_>>());
            let link = got.header("link").and_then(|link| link.strip_suffix(r#">; rel="next""#));
            query = link.map(|link| link[1..].to_owned());
            assert_eq!(query.is_some(), got.json()["next"].is_string());
        }
        pages
    };
    let events = format!("/orders/{}/events", orders[0]);
    assert_eq!(
        json!(read_all(&events, "version").await.concat()),
        json!((1..=51).collect::<Vec<_>>())
    );
    let page = served.get(&events, &[ANN]).await.json();
    assert_eq!(page["items"].as_array().map(Vec::len), Some(50));
    let placed = &page["items"][0];
    assert_eq!(
        (&placed["name"], &placed["data"]["order"]),
        (&json!("order.placed"), &json!(orders[0]))
    );
    orders.sort();
    assert_eq!(json!(read_all("/orders", "order").await), json!([orders[..2], orders[2..]]));
    for query in ["?limit=0", "?limit=1001", "?limit=ten"] {
        for path in ["/orders", &events] {
            let (status, detail) = served.get(&format!("{path}{query}"), &[ANN]).await.problem();
            assert!(status == 400 && detail.contains("limit"), "{path}{query}: {detail}");
        }
    }
    let document = served.get("/openapi.json", &[ANN]).await.json();
    check_references(&document, &document);
    let success =
        |path: &str| document["paths"][path]["get"]["responses"]["200"]["content"].clone();
    assert!(success("/orders")["application/json"]["schema"]["properties"]["items"].is_object());
    for path in ["/orders/{order}/live", "/orders/{order}/events"] {
        assert!(success(path)[STREAM.1].is_object(), "{path}");
        assert_eq!(document["paths"][path]["get"]["security"], json!([{"callers": []}]));
    }
}

#[tokio::test]
async fn only_the_owner_gets_the_streams_of_an_order() {
    let served = Served::with_tenants(live_routes().callers(by_header)).await;
    let (order, own) = (served.place(&[ANN], "tea").await, served.place(&[BOB], "milk").await);
    for end in ["live", "events"] {
        for accept in [STREAM, ("accept", "*/*")] {
            for query in [String::new(), format!("?order={own}"), "?customer=ann".to_owned()] {
                let path = format!("/orders/{order}/{end}{query}");
                assert_eq!(served.get(&path, &[accept]).await.status, 401);
                for other in [BOB, ("x-user", "ann,globex")] {
                    let status = served.get(&path, &[accept, other]).await.status.as_u16();
                    assert!([400, 404].contains(&status), "{path}: {status}");
                }
            }
        }
    }
    let unchecked = || Routes::new("").events::<Order>("/orders/{order}/events");
    let error = unchecked().callers(by_header).into_router(served.node.clone()).expect_err("open");
    assert!(error.to_string().contains("use `events_where`"), "{error}");
    let served = Served::start(unchecked()).await;
    let place = json!({ "customer": "ann", "tenant": "acme", "item": "tea" });
    let place: Place = serde_json::from_value(place).expect("a command");
    let placed = json!(served.node.send(place).await.expect("placed"));
    let order = placed["order"].as_str().expect("an id");
    served.ship(order).await;
    let events = served.get(&format!("/orders/{order}/events"), &[]).await.json();
    assert_eq!(events["items"][1]["data"], json!({ "order": order }));
}

#[tokio::test]
async fn a_live_query_sends_each_new_reply_until_the_server_drains() {
    let served = Served::with_tenants(live_routes().callers(by_header)).await;
    let order = served.place(&[ANN], "tea").await;
    let mut live = EventSource::open(&served, &format!("/orders/{order}/live"), &[ANN]).await;
    assert_eq!(live.data().await["shipments"], 0);
    served.place(&[BOB], "milk").await;
    served.skip_secs(15);
    assert_eq!(live.block().await.as_deref(), Some(":"), "another order is no change");
    for shipments in 1..=2 {
        served.ship(&order).await;
        assert_eq!(live.data().await["shipments"], shipments);
        assert_eq!(live.last_id, served.node.position().to_string());
    }
    served.serving.stop();
    assert_eq!((live.event().await.as_deref(), live.event().await), (Some("retry: 100"), None));
}

#[tokio::test]
async fn a_long_poll_waits_for_a_change() {
    let served = Served::with_tenants(live_routes().callers(by_header)).await;
    let order = served.place(&[ANN], "tea").await;
    let path = format!("/orders/{order}/live");
    let tag = served.get(&path, &[ANN]).await.header("etag").expect("a tag").to_owned();
    let poll =
        async |wait| served.get(&path, &[ANN, ("if-none-match", &tag), ("prefer", wait)]).await;
    assert_eq!(poll("wait=0.01").await.status, 304);
    let ship = async {
        let is_waiting =
            async || served.node.metrics_text().contains(r#"held{what="live streams"} 1"#);
        WAIT.until_async("the poll waits", is_waiting).await;
        served.ship(&order).await;
    };
    assert_eq!(tokio::join!(poll("wait=60"), ship).0.json()["shipments"], 1);
}

#[tokio::test]
async fn a_client_resumes_without_a_gap_and_begins_anew_after_a_restore() {
    let mut limits = Limits::default();
    limits.visible_wait = Duration::from_secs(60);
    let routes = live_routes().callers(by_header);
    let builder = builder().separate_tenants().limits(limits);
    let served = Served::start_with(builder, routes, |it| it).await;
    let order = served.place(&[ANN], "tea").await;
    let (live, events) = (format!("/orders/{order}/live"), format!("/orders/{order}/events"));
    let mut first = EventSource::open(&served, &events, &[ANN]).await;
    served.ship(&order).await;
    assert_eq!(
        [first.data().await["version"].clone(), first.data().await["version"].clone()],
        [1, 2]
    );
    served.ship(&order).await;
    let mut second =
        EventSource::open(&served, &events, &[ANN, ("last-event-id", &first.last_id)]).await;
    assert_eq!(second.data().await["version"], 3);

    // As at a node that is behind the one which has sent the id.
    let now = served.node.position();
    let ahead = Position { offset: Offset(now.offset.0 + 1), ..now }.to_string();
    let headers = [ANN, ("last-event-id", &ahead)];
    let ship = async {
        let is_waiting =
            async || served.node.metrics_text().contains(r#"held{what="live streams"} 3"#);
        WAIT.until_async("the stream waits", is_waiting).await;
        served.ship(&order).await;
    };
    let (mut resumed, ()) = tokio::join!(EventSource::open(&served, &live, &headers), ship);
    assert_eq!(resumed.data().await["shipments"], 3);

    let restored = Position { incarnation: now.incarnation ^ 1, ..now }.to_string();
    let resumed = [ANN, ("last-event-id", &restored), ("catga-position", &restored)];
    for (path, field, expected) in [(&live, "shipments", 3), (&events, "version", 1)] {
        let mut source = EventSource::open(&served, path, &resumed).await;
        assert!(source.event().await.is_some_and(|event| event.starts_with("event: reset\n")));
        assert_eq!(source.data().await[field], expected);
        assert_eq!(served.get(path, &[ANN, STREAM, ("last-event-id", "7")]).await.status, 400);
    }
    assert_eq!(served.get(&format!("{events}?after={restored}"), &[ANN]).await.status, 422);
}

#[tokio::test]
async fn the_streams_of_a_caller_are_limited_and_end_with_its_key() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("keys.toml");
    let key = ApiKeys::add(&file, &Principal::new("ann").with_tenant("acme")).expect("it is added");
    let keys = ApiKeys::in_file(&file).expect("it is valid").prefix("key:");
    let served = Served::with_tenants(live_routes().callers(keys).callers(by_header)).await;
    let ann = ("x-api-key", &*key);
    let (order, other) = (served.place(&[ann], "tea").await, served.place(&[BOB], "milk").await);
    let mut sources = Vec::new();
    for end in ["live", "events"].repeat(8) {
        let mut source =
            EventSource::open(&served, &format!("/orders/{order}/{end}"), &[ann]).await;
        source.data().await;
        sources.push(source);
    }
    let path = format!("/orders/{order}/live");
    let refused = served.get(&path, &[ann, STREAM]).await;
    assert_eq!((refused.status.as_u16(), refused.header("retry-after")), (503, Some("1")));
    let position = served.node.position().to_string();
    let resumed = served.get(&path, &[ann, STREAM, ("last-event-id", &position)]).await;
    assert_eq!(resumed.status, 200, "a browser would give up");
    assert!(resumed.text().starts_with("retry: 1000\n\nevent: problem\ndata: {"));
    EventSource::open(&served, &format!("/orders/{other}/live"), &[BOB]).await;

    fs::write(&file, "").expect("it is written");
    served.skip_secs(60);
    for source in &mut sources {
        assert_eq!(
            (source.event().await.as_deref(), source.event().await),
            (Some("retry: 100"), None)
        );
    }
    let is_idle = async || served.node.metrics_text().contains(r#"held{what="live streams"} 0"#);
    WAIT.until_async("all permits are free", is_idle).await;
}

#[tokio::test]
async fn a_stream_ends_with_the_problem_once_its_query_is_denied() {
    static IS_BANNED: AtomicBool = AtomicBool::new(false);
    struct Ban;
    impl Layer for Ban {
        async fn around<C: Call>(&self, call: C) -> C::Outcome {
            match IS_BANNED.load(Ordering::Relaxed) && call.context().principal.is_some() {
                true => C::Outcome::fault(Fault::denied("banned")),
                false => call.proceed().await,
            }
        }
    }
    let served = Served::start_with(
        add_to(Catga::builder().separate_tenants().edge(Ban)),
        live_routes().callers(by_header),
        |it| it,
    )
    .await;
    let order = served.place(&[ANN], "tea").await;
    let mut sources = Vec::new();
    for end in ["live", "events"] {
        let mut source =
            EventSource::open(&served, &format!("/orders/{order}/{end}"), &[ANN]).await;
        source.data().await;
        sources.push(source);
    }
    IS_BANNED.store(true, Ordering::Relaxed);
    served.skip_secs(60);
    // The events end by the clock, and the live query by the effect that follows.
    for source in sources.iter_mut().rev() {
        let event = source.event().await.expect("the problem");
        assert!(
            event.starts_with("event: problem\ndata: {") && event.contains("banned"),
            "{event}"
        );
        assert_eq!(source.event().await, None);
        served.ship(&order).await;
    }
}

#[test]
fn a_page_can_begin_after_the_empty_key() {
    for key in ["", "∅", "∅∅", "a"] {
        let paged = Page { after: None, limit: 1 }.of([1, 2], |_| key);
        let page = serde_json::from_value::<Page>(json!({"after": json!(paged)["next"]}));
        let page = page.expect("a page");
        assert_eq!(page.after.as_deref(), Some(key));
        assert_eq!(serde_json::from_value(json!(page)).ok(), Some(page));
        assert_eq!(serde_json::from_value(json!(paged)).ok(), Some(paged));
    }
}

/// Replies with its own fields.
#[derive(catga::Query, serde::Serialize, serde::Deserialize, utoipa::ToSchema)]
#[query(name = "form.echo", reply = String)]
struct EchoForm {
    title: String,
    customer: Option<String>,
    #[serde(flatten)]
    payment: PaymentFilter,
}

#[derive(serde::Serialize, serde::Deserialize, utoipa::ToSchema)]
struct PaymentFilter {
    paid: Option<bool>,
    #[serde(default)]
    least_cents: u32,
}

struct Forms;

#[catga::service]
impl Forms {
    async fn echo(&self, query: EchoForm) -> catga::Answer<String> {
        Ok(format!("[{}] {:?} {:?}", query.title, query.customer, query.payment.paid))
    }
}

#[tokio::test]
async fn an_empty_value_of_an_option_is_absent() {
    let routes = Routes::new("").route("/form", get::<EchoForm>());
    let served = Served::start_with(builder().service(|_| Forms), routes, |server| server).await;
    let blank = served.get("/form?title=&customer=&paid=&least_cents=", &[]).await;
    assert_eq!(blank.json(), json!("[] None None"));
    assert_eq!(served.get("/form?title=&paid", &[]).await.status, 400);
    let filled = served.get("/form?title=a&customer=ann&paid=true", &[]).await;
    assert_eq!(filled.json(), json!(r#"[a] Some("ann") Some(true)"#));
}
