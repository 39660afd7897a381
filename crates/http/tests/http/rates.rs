//! Rate limits for callers, addresses and failed authentications.

use std::sync::Arc;

use axum::Router;
use axum::http::request::Parts;
use catga_http::{
    ApiKeys, AuthenticationError, Authenticator, Caller, Principal, Rate, Routes, Server, Tokens,
    get, post,
};
use serde_json::json;
use tokio::sync::Barrier;

use crate::admin::TOKEN;
use crate::callers::issuer::{Issuer, bearer};
use crate::client::Headers;
use crate::store::{Draw, Served, WhoAmI, builder, by_header};

/// The statuses of `count` equal requests.
async fn statuses(served: &Served, count: usize, line: &str, headers: Headers<'_>) -> Vec<u16> {
    let mut statuses = Vec::new();
    for _ in 0..count {
        statuses.push(served.send(line, headers, "").await.status.as_u16());
    }
    statuses
}

#[tokio::test]
async fn each_caller_has_its_own_buckets() {
    let routes = Routes::new("")
        .callers(by_header)
        .rate(Rate::per_hour(1).burst(3))
        .route("/me", get::<WhoAmI>().open())
        .route("/tickets", post::<Draw>().rate(Rate::per_hour(1)))
        .merge(Router::new().route("/report", axum::routing::get("report")));
    let served = Served::with_tenants(routes).await;
    for user in [("x-user", "7,acme"), ("x-user", "7,globex"), ("x-user", "8,acme")] {
        assert_eq!(statuses(&served, 3, "POST /tickets", &[user]).await, [200, 429, 429]);
        assert_eq!(statuses(&served, 1, "GET /me", &[user]).await, [200]);
        assert_eq!(statuses(&served, 2, "GET /report", &[user]).await, [200, 429]);
    }
    assert_eq!(statuses(&served, 4, "GET /me", &[]).await, [200, 200, 200, 429]);
    assert_eq!(statuses(&served, 4, "GET /readyz", &[]).await, [200; 4]);
    let operator = format!("Bearer {TOKEN}");
    assert_eq!(
        statuses(&served, 4, "GET /metrics", &[("authorization", &operator)]).await,
        [200; 4]
    );
    assert!(served.node.metrics_text().contains(r#"held{what="rate limits of callers"} 6"#));

    let user = [("x-user", "7,acme")];
    let limited = served.get("/me", &user).await;
    let detail = "this caller has exceeded its rate of 1 in 3600s with a burst of 3";
    assert_eq!(limited.problem(), (429, detail.into()));
    assert_eq!(
        (&limited.json()["code"], &limited.json()["retryable"]),
        (&json!("rate-limited"), &json!(true))
    );
    let wait = limited.header("retry-after").and_then(|wait| wait.parse().ok()).expect("seconds");
    assert!((3000..=3600).contains(&wait), "{wait}");
    served.skip_secs(wait);
    assert_eq!(statuses(&served, 2, "GET /me", &user).await, [200, 429]);
}

#[tokio::test]
async fn the_callers_of_a_tenant_share_its_rates() {
    let routes = Routes::new("")
        .callers(by_header)
        .rate_per_tenant(Rate::per_hour(1).burst(3))
        .route("/me", get::<WhoAmI>().open())
        .route("/tickets", post::<Draw>().rate_per_tenant(Rate::per_hour(1)))
        .merge(Router::new().route("/report", axum::routing::get("report")));
    let served = Served::with_tenants(routes).await;
    for tenant in ["acme", "globex"] {
        let [ann, bob] = ["ann", "bob"].map(|id| format!("{id},{tenant}"));
        assert_eq!(statuses(&served, 1, "POST /tickets", &[("x-user", &ann)]).await, [200]);
        assert_eq!(statuses(&served, 2, "POST /tickets", &[("x-user", &bob)]).await, [429; 2]);
        assert_eq!(statuses(&served, 1, "GET /me", &[("x-user", &ann)]).await, [200]);
        assert_eq!(statuses(&served, 2, "GET /report", &[("x-user", &bob)]).await, [200, 429]);
    }
    assert_eq!(statuses(&served, 4, "GET /me", &[]).await, [200; 4]);
    assert_eq!(statuses(&served, 4, "GET /me", &[("x-user", "cy")]).await, [200; 4]);
    assert!(served.node.metrics_text().contains(r#"held{what="rate limits of tenants"} 4"#));

    let limited = served.get("/me", &[("x-user", "dan,acme")]).await;
    let detail =
        "the callers of this tenant have exceeded its rate of 1 in 3600s with a burst of 3";
    assert_eq!(limited.problem(), (429, detail.into()));
    assert!(limited.header("retry-after").is_some());
    let document = served.get("/openapi.json", &[("x-user", "cy")]).await.json();
    assert!(document["paths"]["/me"]["get"]["responses"]["429"].is_object());
}

#[tokio::test]
async fn a_refusal_by_the_rate_of_a_caller_or_its_tenant_leaves_the_other_rate() {
    let routes = Routes::new("")
        .callers(by_header)
        .rate(Rate::per_hour(1))
        .rate_per_tenant(Rate::per_minute(1).burst(2))
        .route("/me", get::<WhoAmI>());
    let served = Served::with_tenants(routes).await;
    assert_eq!(statuses(&served, 3, "GET /me", &[("x-user", "ann,acme")]).await, [200, 429, 429]);
    assert_eq!(statuses(&served, 1, "GET /me", &[("x-user", "bob,acme")]).await, [200]);
    assert_eq!(statuses(&served, 1, "GET /me", &[("x-user", "cy,acme")]).await, [429]);
    served.skip_secs(60);
    assert_eq!(statuses(&served, 1, "GET /me", &[("x-user", "cy,acme")]).await, [200]);
}

#[tokio::test]
async fn only_a_trusted_proxy_names_the_address() {
    let routes = || Routes::new("").route("/me", get::<WhoAmI>().rate(Rate::per_hour(1)));
    for (proxy, expected) in [("10.0.0.0/8", [200, 429, 429]), (" 127.0.0.0/8", [200, 200, 429])] {
        let served = Served::start_with(builder(), routes(), |it| it.trust_proxies([proxy])).await;
        for (forwarded, expected) in
            ["192.0.2.1", "192.0.2.2", "192.0.2.3, 192.0.2.2"].iter().zip(expected)
        {
            assert_eq!(served.get("/me", &[("x-forwarded-for", forwarded)]).await.status, expected);
        }
    }
    let node = builder().start().await.expect("it starts");
    let error = Server::new(node.clone(), routes()).trust_proxies(["10.0.0.0/33"]).run().await;
    assert!(error.expect_err("it is no network").to_string().contains("`10.0.0.0/33`"));
    let error = routes().rate(Rate::per_second(0)).into_router(node).expect_err("it is zero");
    assert!(error.to_string().contains("admits no request"), "{error}");
}

#[tokio::test]
async fn after_too_many_wrong_credentials_only_remembered_ones_are_checked() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let routes = Routes::new("")
        .callers(Tokens::of(&issuer.url, "store"))
        .failed_authentications(Rate::per_hour(2))
        .route("/me", get::<WhoAmI>().open());
    let served = Served::start_with(builder(), routes, |it| it.trust_proxies(["127.0.0.1"])).await;
    let [known, new, expired, foreign] =
        [json!({}), json!({"sub": "8"}), json!({"exp": 1}), json!({"aud": "bank"})]
            .map(|claims| bearer(&issuer.url, 1, &claims));
    let wrong = crate::callers::issuer::forged(&known);
    let send = async |count, token: &str, address| {
        let headers = [("authorization", token), ("x-forwarded-for", address)];
        statuses(&served, count, "GET /me", &headers).await
    };
    // What a neighbour sends by mistake stops no check.
    assert_eq!(send(3, &foreign, "192.0.2.1").await, [401, 401, 429]);
    assert_eq!(send(3, &expired, "192.0.2.1").await, [401; 3]);
    assert_eq!(send(3, &known, "192.0.2.1").await, [200; 3]);
    assert_eq!(send(3, &wrong, "192.0.2.1").await, [401, 401, 429]);
    assert_eq!(send(1, &known, "192.0.2.1").await, [200]);
    assert_eq!(send(1, &new, "192.0.2.1").await, [429], "its signature is not checked");
    assert_eq!(served.get("/me", &[("x-forwarded-for", "192.0.2.1")]).await.status, 200);
    assert_eq!(send(1, &new, "192.0.2.2").await, [200]);
    served.skip_secs(1800);
    assert_eq!(send(2, &wrong, "192.0.2.1").await, [401, 429]);
}

#[tokio::test]
async fn wrong_credentials_are_limited_by_default() {
    let served =
        Served::start(Routes::new("").callers(by_header).route("/me", get::<WhoAmI>())).await;
    let wrong = [("x-user", "wrong")];
    assert_eq!(statuses(&served, 100, "GET /me", &wrong).await, [401; 100]);
    // All at once, since the bucket regains ten in each second.
    let many = futures_util::future::join_all((0..300).map(|_| served.get("/me", &wrong))).await;
    assert!(many.iter().any(|got| got.status == 429));
}

/// Rejects all sessions, once five are being checked.
struct SlowSessions(Arc<Barrier>);

impl Authenticator for SlowSessions {
    async fn authenticate(&self, _: &Parts) -> Result<Option<Principal>, AuthenticationError> {
        self.0.wait().await;
        Err(AuthenticationError::invalid("there is no such session"))
    }
}

#[tokio::test]
async fn parallel_guesses_all_count_and_do_not_lock_out_api_keys() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("keys.toml");
    let key = ApiKeys::add(&file, &Principal::new("ann")).expect("it is added");
    let routes = Routes::new("")
        .callers(SlowSessions(Arc::new(Barrier::new(5))))
        .callers(ApiKeys::in_file(&file).expect("it is valid").prefix("key:"))
        .failed_authentications(Rate::per_hour(1))
        .route("/me", get::<WhoAmI>());
    let served = Served::start(routes).await;
    futures_util::future::join_all((0..5).map(|_| served.get("/me", &[]))).await;
    let limited = served.get("/me", &[]).await;
    let wait: u64 = limited.header("retry-after").and_then(|it| it.parse().ok()).expect("seconds");
    assert!(wait > 4 * 3600, "{wait}");
    assert_eq!(served.get("/me", &[("x-api-key", &key)]).await.status, 200);
}

#[tokio::test]
async fn wrong_credentials_limit_an_open_axum_route_only_if_it_asks_for_the_caller() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let router = Router::new()
        .route("/hook", axum::routing::post("received"))
        .route("/maybe", axum::routing::get(async |_: Option<Caller>| ()))
        .route("/caller", axum::routing::get(async |_: Caller| ()));
    let routes = Routes::new("")
        .callers(Tokens::of(&issuer.url, "store").prefix("token:"))
        .callers(by_header)
        .failed_authentications(Rate::per_hour(1))
        .merge_open(router)
        .fallback_open(axum::routing::any("page"));
    let served = Served::start(routes).await;
    let foreign = bearer("https://bank.example", 2, &json!({}));
    for header in [
        ("authorization", "Basic YTpi"),
        ("authorization", &foreign),
        ("x-user", "wrong"),
        ("x-user", "ann"),
    ] {
        for line in ["POST /hook", "POST /other"] {
            assert_eq!(statuses(&served, 3, line, &[header]).await, [200; 3], "{header:?}");
        }
        // A right guess looks like a wrong one, and no handler takes its caller for a guest.
        for line in ["GET /maybe", "GET /caller"] {
            assert_eq!(statuses(&served, 1, line, &[header]).await, [429], "{header:?}");
        }
    }
}
