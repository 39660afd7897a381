//! A caller gets only its own data, also if another tenant has a caller with the same id.

use axum::extract::{Path, State};
use catga::Context;
use catga::prelude::*;
use catga::status::SagaState;
use catga_http::{Caller, Routes, Tokens, get, post};
use serde_json::json;

use super::issuer::{Issuer, bearer};
use crate::store::{Draw, GetAccount, Served, Track, WhoAmI, builder, by_header, routes};

const ACME_7: (&str, &str) = ("x-user", "7,acme,orders:track");
const OTHERS: [(&str, &str); 2] =
    [("x-user", "7,globex,orders:track"), ("x-user", "8,acme,orders:track")];

#[tokio::test]
async fn no_request_reads_the_order_of_another_caller() {
    let served = Served::with_tenants(routes().callers(by_header)).await;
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
    let events = served.node.events().all_tenants().page(10).await.expect("they are read").events;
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
    let served = Served::with_tenants(routes().ids_are_global()).await;
    assert_eq!(served.get("/account", &[("x-user", "7,acme")]).await.json(), 7);
}

#[tokio::test]
async fn each_caller_of_each_tenant_has_its_own_keys() {
    let served = Served::with_tenants(routes().callers(by_header)).await;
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
    let served = Served::with_tenants(routes().callers(by_header)).await;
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
async fn a_key_that_an_axum_handler_sets_belongs_to_the_caller() {
    let draw = async |State(node): State<Node>, Path(how): Path<String>, caller: Caller| {
        let call = node.send(Draw {}).key("k");
        let call = match &*how {
            "explicit" => call.context(caller.into()),
            "program" => call.context(Context::default()),
            _ => call,
        };
        call.await.expect("it is drawn")
    };
    let merged = axum::Router::new().route("/draw/{how}", axum::routing::post(draw));
    let served = Served::with_tenants(routes().callers(by_header).merge(merged)).await;
    let draw =
        async |how: &str, user| served.send(&format!("POST /draw/{how}"), &[user], "").await.text();
    let of_program = served.node.send(Draw {}).key("k").await.expect("it is drawn");
    let mut tickets = vec![of_program.clone()];
    for user in [ACME_7, OTHERS[0], OTHERS[1]] {
        let ticket = draw("plain", user).await;
        assert!(!tickets.contains(&ticket), "{user:?} gets {ticket}");
        assert_eq!(draw("plain", user).await, ticket);
        assert_eq!(draw("explicit", user).await, ticket);
        assert_eq!(draw("program", user).await, of_program);
        tickets.push(ticket);
    }
}

#[tokio::test]
async fn a_caller_without_a_tenant_passes_only_the_routes_that_say_so() {
    let own = |path| axum::Router::new().route(path, axum::routing::get("done"));
    let routes = crate::reads::live_routes()
        .callers(by_header)
        .route("/closed", get::<WhoAmI>().operation("Closed"))
        .route("/any", get::<WhoAmI>().any_tenant().operation("Any"))
        .merge(own("/report"))
        .merge_open(own("/news"))
        .fallback(axum::routing::get("the rest"));
    let builder = builder().separate_tenants();
    let served = Served::start_with(builder, routes, |server| server.operators("admin")).await;
    let order = served.place(&[ACME_7], "tea").await;
    let intern = [("x-user", "7,,orders:ship,orders:track,admin")];
    for line in [
        "GET /closed".to_owned(),
        format!("POST /orders/{order}/ship"),
        "GET /catga/sagas/Track?key=k".to_owned(),
        format!("GET /orders/{order}/events"),
        "GET /report".to_owned(),
        "GET /elsewhere".to_owned(),
    ] {
        let (status, detail) = served.send(&line, &intern, "").await.problem();
        assert!(status == 403 && detail.contains("`.any_tenant()`"), "{line}: {detail}");
    }
    for line in [
        "GET /any",
        "GET /me",
        "GET /news",
        "POST /operators/tickets",
        "GET /openapi.json",
        "GET /metrics",
    ] {
        assert_eq!(served.send(line, &intern, "").await.status, 200, "{line}");
    }
}

#[tokio::test]
async fn tokens_without_a_claim_for_the_tenant_pass_no_route_for_tenants() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let routes = Routes::new("").callers(Tokens::of(&issuer.url, "store"));
    let served = Served::with_tenants(routes.route("/me", get::<WhoAmI>())).await;
    let token = bearer(&issuer.url, 1, &json!({}));
    assert_eq!(served.get("/me", &[("authorization", &token)]).await.status, 403);
}
