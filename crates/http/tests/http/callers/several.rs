//! Several authenticators of one kind: each gets its callers, or the server does not start.

use std::fs;

use catga_http::{ApiKeys, Authentication, Certificates, Principal, Routes, Tokens, get};
use serde_json::json;

use super::issuer::{Issuer, bearer};
use crate::store::{Served, WhoAmI, builder, by_header};

#[tokio::test]
async fn the_keys_of_each_file_are_accepted() {
    let dir = tempfile::tempdir().expect("a directory");
    let files = ["first", "second"].map(|name| dir.path().join(name));
    let keys = files.each_ref().map(|it| ApiKeys::add(it, &Principal::new("a")).expect("added"));
    let of = |at: usize| ApiKeys::in_file(&files[at]).expect("it is valid");
    let routes = Routes::new("")
        .callers(of(0))
        .callers(Authentication::from(by_header).prefix("web:"))
        .callers(of(1).prefix("bank:"));
    let served = Served::start(routes.route("/me", get::<WhoAmI>())).await;
    let me = async |key: &str| served.get("/me", &[("x-api-key", key), ("x-user", "7")]).await;
    assert_eq!(me(&keys[0]).await.json(), "a {}");
    assert_eq!(me(&keys[1]).await.json(), "bank:a {}");
    let as_bearer = format!("Bearer {}", keys[1]);
    assert_eq!(served.get("/me", &[("authorization", &as_bearer)]).await.json(), "bank:a {}");
    let unknown = (401, "the API key is unknown or was revoked".into());
    assert_eq!(me("catga_0").await.problem(), unknown, "no other kind gets a wrong key's request");

    fs::remove_file(&files[0]).expect("it is removed");
    served.skip_secs(1);
    assert_eq!(me(&keys[0]).await.status, 200);
    served.skip_secs(3601);
    assert_eq!(me(&keys[1]).await.status, 200, "the files fail separately");
    for key in [&*keys[0], "catga_0"] {
        assert_eq!(me(key).await.status, 503);
    }
}

#[tokio::test]
async fn tokens_of_one_issuer_and_audience_may_require_different_claims() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let of = |client| Tokens::of(&issuer.url, "store").require_claim("azp", client);
    let routes = Routes::new("").callers(of("web")).callers(of("app").prefix("app:"));
    let served = Served::start(routes.route("/me", get::<WhoAmI>())).await;
    let me = async |client: &str| {
        let token = bearer(&issuer.url, 1, &json!({ "azp": client }));
        served.get("/me", &[("authorization", &token)]).await
    };
    assert_eq!(me("web").await.json(), "7 {}");
    assert_eq!(me("app").await.json(), "app:7 {}");
    assert_eq!(me("other").await.status, 401);
}

#[tokio::test]
async fn an_authenticator_that_would_get_no_request_is_an_error() {
    let node = builder().start().await.expect("it starts");
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let tokens = || Tokens::of(&issuer.url, "store");
    for routes in [
        Routes::new("").callers(Certificates::new()).callers(Certificates::new().prefix("b:")),
        Routes::new("").callers(tokens()).callers(tokens().grants_only_in("a").prefix("b:")),
    ] {
        let error = routes.into_router(node.clone()).expect_err("they are invalid").to_string();
        assert!(error.contains("the second would get no request"), "{error}");
    }
}
