//! What a caller gets who has no right, or has lost it.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use catga::Personal;
use catga::formats::{DecodeError, EncodeError};
use catga::prelude::*;
use catga_http::{AuthenticationError, Principal, Routes, get, post};
use futures_util::StreamExt;
use tower::ServiceExt;

use crate::notes::{Find, MayUse, Note, Write, builder};

async fn bob(_: &Parts) -> Result<Option<Principal>, AuthenticationError> {
    Ok(Some(Principal::new("bob")))
}

async fn call(router: &Router, method: &str, path: &str, body: &str) -> Response {
    let request = Request::builder().method(method).uri(path);
    let request =
        request.header("accept", "text/event-stream").header("content-type", "application/json");
    let request = request.body(Body::from(body.to_owned())).expect("a request");
    router.clone().oneshot(request).await.expect("a response")
}

async fn text(response: Response) -> String {
    format!("{:?}", to_bytes(response.into_body(), usize::MAX).await)
}

#[derive(Command, Serialize, Deserialize, utoipa::ToSchema)]
#[command(name = "clinic.refer")]
struct Refer {
    #[schema(value_type = String)]
    mail: Personal<String>,
}

struct Clinic;

#[service]
impl Clinic {
    async fn refer(&self, cmd: Refer) -> Answer<()> {
        let stored = serde_json::to_string(&cmd).expect("JSON");
        <catga::MessagePack as catga_vocabulary::Format>::decode::<Refer>(stored.as_bytes())
            .expect("a handler reads its own data");
        Ok(())
    }
}

#[tokio::test]
async fn a_caller_cannot_send_personal_data() {
    let node = Catga::builder().service(|_| Clinic).start().await.expect("it starts");
    let routes = Routes::new("Clinic")
        .route("/refer", post::<Refer>())
        .route("/refer/{mail}", post::<Refer>().operation("ReferTo"));
    let router = routes.into_router(node).expect("routes");
    let stolen = r#"{"mail":{"person":"ann","encrypted":"00"}}"#;
    for (path, body) in
        [("/refer", stolen), ("/refer", r#"{"mail":"a@b"}"#), ("/refer/encrypted%2000%20ann", "")]
    {
        let got = call(&router, "POST", path, body).await;
        assert_eq!(got.status(), 400, "{path} {body}");
        assert!(text(got).await.contains("tx.person"));
    }
}

#[tokio::test]
async fn an_open_stream_sends_nothing_to_a_revoked_credential() {
    static IS_REVOKED: AtomicBool = AtomicBool::new(false);
    async fn revocable(request: &Parts) -> Result<Option<Principal>, AuthenticationError> {
        Ok(bob(request).await?.filter(|_| !IS_REVOKED.load(Ordering::Relaxed)))
    }
    let node = builder().start().await.expect("it starts");
    let routes = Routes::new("Notes")
        .callers(revocable)
        .ids_are_global()
        .route("/live/{title}", get::<Find>().caller_is("owner").live())
        .events_where::<Note, _>("/events/{title}", get::<MayUse>().caller_is("owner"), |()| true);
    let router = routes.into_router(node.clone()).expect("routes");
    let streams = [
        call(&router, "GET", "/live/tea", "").await,
        call(&router, "GET", "/events/tea", "").await,
    ];
    IS_REVOKED.store(true, Ordering::Relaxed);
    node.send(Write::new("tea", "bob")).await.expect("written");
    for stream in streams {
        let next = stream.into_body().into_data_stream().skip(1).next().await;
        assert_eq!(next.expect("the end").expect("text"), "retry: 100\n\n");
    }
}

#[tokio::test]
async fn a_layer_that_reads_the_address_leaves_the_reasons_of_health_open() {
    let node = builder().start().await.expect("it starts");
    node.register_table("secrets", || Some((9, 10)));
    let log = from_fn(|_: ConnectInfo<SocketAddr>, request: Request, next: Next| next.run(request));
    let router = Routes::new("Notes").layer(log).into_router(node).expect("routes");
    assert!(text(call(&router, "GET", "/health", "").await).await.contains("secrets"));
}

#[test]
fn a_handler_learns_of_a_revocation_within_five_seconds() {
    static IS_REVOKED: AtomicBool = AtomicBool::new(false);
    async fn once(request: &Parts) -> Result<Option<Principal>, AuthenticationError> {
        Ok(bob(request).await?.filter(|_| !IS_REVOKED.swap(true, Ordering::Relaxed)))
    }
    catga_testkit::run(1, async |host| {
        let node = builder().host(host).start().await.expect("it starts");
        let wait = axum::routing::get(|caller: catga_http::Caller| caller.ended());
        let routes = Routes::new("Notes").callers(once).merge(Router::new().route("/wait", wait));
        let router = routes.into_router(node.clone()).expect("routes");
        let started = node.host().now();
        assert_eq!(call(&router, "GET", "/wait", "").await.status(), 200);
        assert!(node.host().now().saturating_sub(started).as_secs() <= 5);
    });
}

#[tokio::test]
async fn a_merged_route_takes_no_personal_data_from_a_caller_and_still_reads_stored_data() {
    use axum::extract::{Json, Path};
    use axum::http::StatusCode;
    use catga::formats::Format;
    use serde::de::value::{Error, StrDeserializer};

    let stored = async |State(node): State<Node>| {
        let refer = catga::MessagePack::decode::<Refer>(ENCRYPTED.as_bytes()).expect("stored data");
        node.send(refer).await.expect("handled");
    };
    // As `Form` and `Query` read a value.
    let form = async || {
        let read = Personal::<String>::deserialize(StrDeserializer::new("encrypted 00 ann"));
        read.map(drop).map_err(|error: Error| (StatusCode::BAD_REQUEST, error.to_string()))
    };
    let own = Router::new()
        .route("/body", axum::routing::post(async |_: Json<Refer>| {}))
        .route("/form", axum::routing::post(form))
        .route("/path/{mail}", axum::routing::post(async |_: Path<Refer>| {}))
        .route("/stored", axum::routing::post(stored));
    let node = Catga::builder().service(|_| Clinic).start().await.expect("it starts");
    let router = Routes::new("Clinic").merge(own).into_router(node).expect("routes");
    for path in ["/body", "/form", "/path/encrypted%2000%20ann"] {
        let got = call(&router, "POST", path, ENCRYPTED).await;
        assert!(got.status().is_client_error(), "{path}");
        assert!(text(got).await.contains("tx.person"), "{path}");
    }
    assert_eq!(call(&router, "POST", "/stored", "").await.status(), 200);
}

const ENCRYPTED: &str = r#"{"mail":{"person":"ann","encrypted":"00"}}"#;

/// A format of the program.
struct OwnJson;

impl catga::formats::Format for OwnJson {
    const NAME: &'static str = "own";

    fn encode<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        serde_json::to_writer(out, value).map_err(EncodeError::new)
    }

    fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
        serde_json::from_slice(bytes).map_err(DecodeError::new)
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "clinic.admit", reply = Personal<String>, format = OwnJson)]
struct Admit {
    mail: Personal<String>,
}

struct Ward;

#[service]
impl Ward {
    async fn admit(&self, cmd: Admit, _saga: &Saga) -> Answer<Personal<String>> {
        Ok(cmd.mail)
    }
}

/// Runs the saga `k`.
async fn admit(node: &Node) {
    let admit =
        <catga::MessagePack as catga::formats::Format>::decode::<Admit>(ENCRYPTED.as_bytes());
    node.send(admit.expect("stored data")).key("k").await.expect("it ends");
}

#[tokio::test]
async fn a_merged_route_reads_the_personal_data_of_a_saga_in_any_format() {
    let read = async |State(node): State<Node>| {
        let status = node.saga::<Admit>("k").status().await.expect("it exists");
        let answer = status.answer_of::<Admit>().expect("it has ended");
        format!("{} {}", status.input_of::<Admit>().is_ok(), answer.is_ok())
    };
    let node = Catga::builder().service(|_| Ward).start().await.expect("it starts");
    admit(&node).await;
    let own = Router::new().route("/read", axum::routing::post(read));
    let router = Routes::new("Ward").merge(own).into_router(node).expect("routes");
    let read = text(call(&router, "POST", "/read", "").await).await;
    assert!(read.contains("true true"), "{read}");
}

#[tokio::test]
async fn personal_data_that_a_spawned_task_reads_is_refused() {
    // axum runs a WebSocket in such a task.
    let spawn = async |body: String| {
        let read = async move { serde_json::from_str::<Refer>(&body).is_ok() };
        tokio::spawn(read).await.expect("it ends").to_string()
    };
    let builder = Catga::builder().service(|_| Ward).service(|_| Clinic);
    let node = builder.start().await.expect("it starts");
    let own = Router::new().route("/spawn", axum::routing::post(spawn));
    let router = Routes::new("Ward").merge(own).into_router(node.clone()).expect("routes");
    assert!(text(call(&router, "POST", "/spawn", ENCRYPTED).await).await.contains("false"));
    // The program can read its own values.
    assert!(
        <catga::MessagePack as catga_vocabulary::Format>::decode::<Refer>(ENCRYPTED.as_bytes())
            .is_ok()
    );
}

#[tokio::test]
async fn personal_data_that_a_handler_parses_is_refused() {
    #[derive(Command, Serialize, Deserialize, utoipa::ToSchema)]
    #[command(name = "file.upload", reply = bool)]
    struct Upload {
        file: String,
    }
    struct Files;
    #[service]
    impl Files {
        async fn upload(&self, cmd: Upload, _tx: &mut Tx) -> Answer<bool> {
            Ok(serde_json::from_str::<Refer>(&cmd.file).is_ok())
        }
    }
    let node = Catga::builder().service(|_| Files).start().await.expect("it starts");
    let routes = Routes::new("").route("/files", post::<Upload>());
    let router = routes.into_router(node.clone()).expect("routes");
    let body = serde_json::json!({ "file": ENCRYPTED }).to_string();
    assert!(text(call(&router, "POST", "/files", &body).await).await.contains("false"));
}

/// Its number stands for the title of a note.
#[derive(Query, Serialize, Deserialize, utoipa::ToSchema)]
#[query(name = "note.numbered", reply = bool)]
struct IsSeven {
    title: u128,
}

struct Numbers;

#[service]
impl Numbers {
    async fn is_seven(&self, query: IsSeven) -> Answer<bool> {
        Ok(query.title % 10 == 7)
    }
}

#[tokio::test]
async fn a_query_admits_no_reader_to_a_stream_whose_key_it_takes_for_another() {
    let node = builder().service(|_| Numbers).start().await.expect("it starts");
    let routes =
        Routes::new("").events_where::<Note, _>("/n/{title}", get::<IsSeven>(), |may| *may);
    let router = routes.into_router(node.clone()).expect("routes");
    let status = async |path| call(&router, "GET", path, "").await.status();
    node.send(Write::new("007", "ann")).await.expect("written");
    assert_eq!(status("/n/007").await, 200, "a program may pad all its keys");
    node.send(Write::new("7", "bob")).await.expect("written");
    assert_eq!([status("/n/7").await, status("/n/007").await], [200, 403]);
    node.send(Write::new("100000000000000000007", "bob")).await.expect("written");
    assert_eq!(status("/n/0100000000000000000007").await, 403);
}
