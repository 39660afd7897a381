//! No caller gets the events, replies or error texts of another one.

use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use catga_http::{Routes, get, post};

use crate::admin::TOKEN;
use crate::client::request;
use crate::notes::{Count, Fail, Find, MayUse, Note, Owns, SECRET, Write, builder as notes};
use crate::reads::{EventSource, STREAM};
use crate::store::{Served, by_header};

const ANN: (&str, &str) = ("x-user", "ann");
const BOB: (&str, &str) = ("x-user", "bob");

async fn serve(routes: Routes) -> Served {
    Served::start_with(notes(), routes, |server| server.operators("admin")).await
}

fn with_callers() -> Routes {
    Routes::new("Notes").callers(by_header).ids_are_global()
}

#[tokio::test]
async fn a_reply_that_does_not_pass_and_a_fault_admit_no_reader_of_events() {
    let routes = with_callers()
        .events_where::<Note, _>("/owns/{title}", get::<Owns>().caller_is("owner"), |owns| *owns)
        .events_where::<Note, _>("/may-use/{title}", get::<MayUse>().caller_is("owner"), |()| true);
    let served = serve(routes).await;
    served.node.send(Write::new("tea", "ann")).await.expect("written");
    for query in ["owns", "may-use"] {
        let path = format!("/{query}/tea");
        assert_eq!(served.get(&path, &[ANN]).await.json()["items"][0]["version"], 1, "{path}");
        for accept in [("accept", "*/*"), STREAM] {
            let (line, headers) = (format!("GET {path}"), [BOB, accept]);
            let got = request(served.connect().await, &line, &headers, "").await;
            assert_eq!(got.expect("a response").status(), 403, "{path}");
        }
    }
}

#[tokio::test]
async fn a_predicate_says_which_replies_admit_a_reader() {
    let owned = get::<Find>().caller_is("owner");
    let routes = with_callers()
        .events_where::<Note, _>("/notes/{title}", owned, |it| it.as_deref() == Some("tea"));
    let served = serve(routes).await;
    for (title, status) in [("tea", 200), ("milk", 403)] {
        served.node.send(Write::new(title, "ann")).await.expect("written");
        let line = format!("GET /notes/{title}");
        let got = request(served.connect().await, &line, &[ANN], "").await;
        assert_eq!(got.expect("a response").status(), status, "{title}");
    }
}

#[tokio::test]
async fn each_live_event_is_authorized_by_a_state_that_includes_it() {
    let routes = with_callers().events_where::<Note, _>(
        "/notes/{title}",
        get::<MayUse>().caller_is("owner"),
        |()| true,
    );
    let served = serve(routes).await;
    let mut ann = EventSource::open(&served, "/notes/tea", &[ANN]).await;
    let mut bob = EventSource::open(&served, "/notes/tea", &[BOB]).await;
    served.node.send(Write::new("tea", "ann")).await.expect("written");
    assert_eq!(ann.data().await["version"], 1);
    let ends = async |source: &mut EventSource| {
        let event = source.event().await.expect("the problem");
        assert!(event.starts_with("event: problem") && !event.contains("note.written"), "{event}");
    };
    ends(&mut bob).await;
    served.node.send(Write::new("tea", "bob")).await.expect("handed over");
    ends(&mut ann).await;
}

#[tokio::test]
async fn shared_caches_store_no_response_to_a_principal_or_an_operator() {
    let routes = Routes::new("Notes")
        .principal(|headers| Some(headers.get("x-user")?.to_str().ok()?.to_owned()))
        .route("/notes", get::<Find>().live())
        .route("/count", get::<Count>().for_operators())
        .merge(axum::Router::new().route("/report", axum::routing::get(async || "of Ann")));
    let served = Served::start_with(notes(), routes, |server| server).await;
    let token = format!("Bearer {TOKEN}");
    let operator = ("authorization", &*token);
    for (path, headers) in [
        ("/notes?title=a&owner=b", &[ANN][..]),
        ("/notes?title=a&owner=b", &[ANN, STREAM]),
        ("/count?title=a&owner=b", &[operator]),
        ("/report", &[ANN]),
        ("/events", &[operator]),
        ("/health", &[operator]),
    ] {
        let got = request(served.connect().await, &format!("GET {path}"), headers, "").await;
        let control = format!("{:?}", got.expect("a response").headers().get("cache-control"));
        assert!(control.contains("private") || control.contains("no-store"), "{path}: {control}");
    }
}

#[tokio::test]
async fn metrics_and_status_need_a_grant() {
    let served = serve(with_callers()).await;
    for path in ["/metrics", "/cluster/status"] {
        for (user, status) in [("7", 403), ("7,acme,catga:metrics", 200), ("7,acme,admin", 200)] {
            assert_eq!(served.get(path, &[("x-user", user)]).await.status, status, "{path} {user}");
        }
    }
}

#[tokio::test]
async fn only_operators_read_the_reasons_of_health_also_with_open_pages() {
    let served = serve(with_callers().open_pages()).await;
    served.node.register_table("secrets", || Some((9, 10)));
    for headers in [&[][..], &[ANN], &[("x-user", "7,acme,catga:metrics")]] {
        let health = served.get("/health", headers).await.text();
        assert!(health.contains("Degraded") && !health.contains("secrets"), "{health}");
    }
    assert!(served.health().await.contains("secrets"));
}

#[tokio::test]
async fn a_server_with_principals_shows_the_reasons_of_health_only_to_operators() {
    let routes = Routes::new("Notes").principal(|_| None);
    let served = Served::start_with(notes(), routes, |server| server).await;
    served.node.register_table("secrets", || Some((9, 10)));
    assert!(!served.get("/health", &[]).await.text().contains("secrets"));
    assert!(served.health().await.contains("secrets"));
}

#[tokio::test]
async fn a_caller_reads_the_text_of_a_fault_only_if_it_is_about_the_request() {
    let routes = with_callers()
        .route("/fail/{code}", post::<Fail>())
        .route("/repair/{code}", post::<Fail>().operation("Repair").for_operators());
    let served = serve(routes).await;
    let quotes = async |path: &str, code: &str, user: &str| {
        let got = served.send(&format!("POST /{path}/{code}"), &[("x-user", user)], "").await;
        assert_eq!(got.json()["code"], code);
        got.text().contains(SECRET)
    };
    for code in ["step-timed-out", "answer-too-large", "overloaded", "log-unavailable", "forgotten"]
    {
        assert!(!quotes("fail", code, "ann").await, "{code}");
        assert!(quotes("repair", code, "7,,admin").await, "{code}");
    }
    assert!(
        quotes("fail", "denied", "ann").await && quotes("fail", "invalid-message", "ann").await
    );
}

/// A server without callers, whose layer asks for a cookie at the paths below `guarded`.
async fn behind_a_layer(guarded: &'static str) -> Served {
    let login = from_fn(move |request: Request, next: Next| async move {
        match request.uri().path().starts_with(guarded) && !request.headers().contains_key("cookie")
        {
            true => Err(StatusCode::UNAUTHORIZED),
            false => Ok(next.run(request).await),
        }
    });
    let routes = Routes::new("Notes").route("/fail/{code}", post::<Fail>()).layer(login);
    Served::start_with(notes(), routes, |server| server).await
}

#[tokio::test]
async fn only_a_layer_that_refuses_strangers_closes_the_reasons_of_health() {
    for (guarded, is_open) in [("/", false), ("/fail", false), ("nothing", true)] {
        let served = behind_a_layer(guarded).await;
        served.node.register_table("secrets", || Some((9, 10)));
        for headers in [&[][..], &[("cookie", "ann")]] {
            let health = served.get("/health", headers).await.text();
            assert_eq!(health.contains("secrets"), is_open, "{guarded}: {health}");
        }
        assert!(served.health().await.contains("secrets"));
    }
}

#[tokio::test]
async fn callers_of_a_layer_get_private_responses_and_no_texts_of_faults() {
    let served = behind_a_layer("/").await;
    let got = served.send("POST /fail/overloaded", &[("cookie", "ann")], "").await;
    assert_eq!(
        (got.text().contains(SECRET), got.header("cache-control")),
        (false, Some("private"))
    );
}

#[cfg(unix)]
#[test]
fn the_directory_of_a_new_admin_token_is_closed_to_other_users() {
    use std::os::unix::fs::MetadataExt;
    let dir = tempfile::tempdir().expect("a directory");
    catga_http::AdminToken::kept_in(dir.path().join("data/admin-token")).expect("created");
    assert_eq!(dir.path().join("data").metadata().expect("made").mode() & 0o7, 0);
}
