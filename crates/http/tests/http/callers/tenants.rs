//! A caller gets only its own data, also if another tenant has a caller with the same id.

use axum::extract::{Path, State};
use catga::Context;
use catga::prelude::*;
use catga::status::SagaState;
use catga_http::{Caller, Routes, get, post};
use serde_json::json;

use crate::store::{Draw, GetAccount, Served, Track, by_header, routes};

const ACME_7: (&str, &str) = ("x-user", "7,acme,orders:track");
const OTHERS: [(&str, &str); 2] =
    [("x-user", "7,globex,orders:track"), ("x-user", "8,acme,orders:track")];

#[tokio::test]
async fn no_request_reads_the_order_of_another_caller() {
    let served = Served::start(routes().callers(by_header)).await;
    let order = served.place(&[ACME_7], "a secret").await;
    let path = format!("/orders/{order}");
    assert_eq!(served.get(&path, &[ACME_7]).await.json()["item"], "a secret");
    assert_eq!(served.get("/customers/7/orders", &[ACME_7]).await.json()[0]["order"], order);
    let owner = json!({"customer": "7", "tenant": "acme"}).to_string();
    for other in OTHERS.into_iter().chain([("x-user", "7"), ("x-user", "7 (acme)")]) {
        for query in
            ["", "?customer=7&tenant=acme", "?buyer=7", "?tenant%5B%5D=acme", "?%74enant=acme"]
        {
            for path in
                [&path, "/customers/7/orders", "/customers/%37/orders", "/customers/8/orders"]
            {
                let got = served.send(&format!("GET {path}{query}"), &[other], &owner).await;
                assert!(!got.text().contains("a secret"), "{path}{query} by {other:?}");
            }
        }
    }
    let get = async |path: &str| served.get(path, &[OTHERS[1]]).await.problem();
    assert_eq!(get(&path).await.0, 404);
    let given = "customer: is taken from the credential; leave it out";
    assert_eq!(get(&format!("{path}?customer=8")).await, (400, given.into()));
    let own = "the path must have the caller's own `customer`, which is `8`";
    assert_eq!(get("/customers/7/orders").await, (403, own.into()));
    for body in
        [r#"{"item":"a","customer":"7"}"#, r#"{"item":"a","buyer":"7"}"#, r#"["7","acme","a"]"#]
    {
        assert_eq!(served.send("POST /orders", &[OTHERS[1]], body).await.status, 400, "{body}");
    }
    let events = served.node.events().page(10).await.expect("they are read").events;
    let [placed] = &*events else { panic!("{events:?}") };
    let meta = &placed.meta;
    assert_eq!((meta.principal.as_deref(), meta.tenant.as_deref()), (Some("7"), Some("acme")));
}

#[tokio::test]
async fn an_id_that_does_not_identify_the_caller_fills_no_field() {
    let routes = || {
        let account = get::<GetAccount>().caller_is("number");
        Routes::new("").callers(by_header).route("/account", account)
    };
    let served = Served::start(routes()).await;
    assert_eq!(served.get("/account", &[("x-user", "7")]).await.json(), 7);
    for user in ["007", "+7", "7,acme"] {
        let status = served.get("/account", &[("x-user", user)]).await.status.as_u16();
        assert!([400, 403].contains(&status), "{user}: {status}");
    }
    let served = Served::start(routes().ids_are_global()).await;
    assert_eq!(served.get("/account", &[("x-user", "7,acme")]).await.json(), 7);
}

#[tokio::test]
async fn each_caller_of_each_tenant_has_its_own_keys() {
    let served = Served::start(routes().callers(by_header)).await;
    let key = "0123456789abcdef";
    let draw = async |user| {
        served.send("POST /tickets", &[user, ("idempotency-key", key)], "").await.json()
    };
    let mut tickets = vec![json!(served.node.send(Draw {}).key(key).await.expect("it is drawn"))];
    for user in [ACME_7, OTHERS[0], OTHERS[1], ("x-user", "7"), ("x-other", "")] {
        let ticket = draw(user).await;
        assert!(ticket.is_string() && !tickets.contains(&ticket), "{user:?} gets {ticket}");
        assert_eq!(draw(user).await, ticket);
        tickets.push(ticket);
    }
    // The scope that `Routes::principal` has given to the same caller.
    let as_before = served.node.send(Draw {}).key(key).principal("7").await;
    assert_eq!(json!(as_before.expect("it is drawn")), tickets[4]);
    let short = served.send("POST /tickets", &[("idempotency-key", &key[1..])], "").await;
    assert!(short.errors()[0].contains("at least 16 characters"));
}

#[tokio::test]
async fn a_saga_answers_only_the_caller_that_has_begun_it() {
    let served = Served::start(routes().callers(by_header)).await;
    let order = served.place(&[ACME_7], "tea").await;
    let headers = [ACME_7, ("idempotency-key", "k"), ("prefer", "respond-async")];
    let begun = served.send(&format!("POST /orders/{order}/track"), &headers, "").await;
    let location = begun.header("location").expect("it goes on");
    let mut caller = Context::default();
    (caller.principal, caller.tenant) = (Some("7".into()), Some("acme".into()));
    let saga = served.node.saga::<Track>("k").of(&caller).status().await.expect("it exists");
    assert_ne!(saga.summary.state, SagaState::Ended);
    served.ship(&order).await;
    let answer = served.get(location, &[ACME_7, ("prefer", "wait=30")]).await;
    assert_eq!(answer.json(), format!("shipped {order}"));
    for other in OTHERS {
        assert_eq!(served.get(location, &[other]).await.status, 404, "{other:?}");
    }
}

#[tokio::test]
async fn the_key_of_an_anonymous_saga_does_not_follow_from_the_id_of_its_call() {
    let routes = Routes::new("").callers(by_header).route("/track", post::<Track>().open());
    let served = Served::start(routes).await;
    let body = json!({ "order": Uuid::nil() }).to_string();
    let begun = served.send("POST /track", &[("prefer", "respond-async")], &body).await;
    let location = begun.header("location").expect("it goes on");
    assert_eq!(served.get(location, &[]).await.status, 202);
    let events = served.node.events().page(10).await.expect("they are read").events;
    let began = events.iter().find(|event| event.meta.stream.category() == "catga.saga");
    let derived = served.node.sagas().key_of_call(began.expect("it has begun").meta.message_id);
    assert_ne!(begun.json()["key"], derived);
}

#[tokio::test]
async fn a_key_of_the_client_that_a_handler_shares_with_all_callers_is_reported() {
    let draw = async |State(node): State<Node>, Path(how): Path<String>, caller: Caller| {
        let call = match &*how {
            "own" => node.send(Draw {}).context(caller.into()).key("k"),
            "program" => node.send(Draw {}).key("daily"),
            _ => node.send(Draw {}).key("k"),
        };
        axum::Json(call.await.expect("it is drawn"))
    };
    let merged = axum::Router::new().route("/draw/{how}", axum::routing::post(draw));
    let served = Served::start(routes().callers(by_header).merge(merged)).await;
    for (how, expected) in [("own", &[][..]), ("program", &[]), ("shared", &["key-shared"])] {
        let headers = [("x-user", "7"), ("idempotency-key", "k")];
        assert_eq!(served.send(&format!("POST /draw/{how}"), &headers, "").await.status, 200);
        let codes: Vec<_> = served.node.health().findings.iter().map(|it| it.code).collect();
        assert_eq!(codes, expected, "{how}");
    }
}
