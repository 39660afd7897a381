//! Tokens, and the keys of their issuer.

use std::fs;
use std::sync::Arc;

use axum::{Json, Router};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use catga_host::Host;
use catga_http::{AuthenticationError, Principal, Routes, Server, Tokens, get};
use catga_testkit::disk::SimDisk;
use catga_testkit::network::SimNetwork;
use catga_testkit::{Trace, VirtualHost};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::json;

use super::issuer::{Issuer, bearer, forged, key_set};
use crate::app::TestApp;
use crate::client::WAIT;
use crate::configuration::configured;
use crate::store::{Served, WhoAmI};

fn routes(tokens: Tokens) -> Routes {
    Routes::new("Store").callers(tokens).route("/me", get::<WhoAmI>())
}

async fn status(served: &Served, token: &str) -> u16 {
    served.get("/me", &[("authorization", token)]).await.status.as_u16()
}

#[tokio::test]
async fn a_token_gives_its_caller_until_it_expires() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let tokens =
        Tokens::of(format!("{}/", issuer.url), "store").tenant("org").grants_only_in("scope");
    let served = Served::with_tenants(routes(tokens)).await;
    let claims = json!({"org": "acme", "scope": "a b", "exp": served.host.wall_ms() / 1000 + 100});
    let token = bearer(&issuer.url, 1, &claims);
    for _ in 0..2 {
        let got = served.get("/me", &[("authorization", &token)]).await;
        assert_eq!(got.json(), r#"7 (acme) {"a", "b"}"#);
    }
    served.skip_secs(280);
    let got = served.get("/me", &[("authorization", &token)]).await;
    assert_eq!(got.problem(), (401, "the token expired 3 min ago: get a new one".into()));
    let challenge = r#"Bearer error="invalid_token", error_description="the token expired 3 min ago: get a new one""#;
    assert_eq!(got.header("www-authenticate"), Some(challenge));
}

#[tokio::test]
async fn the_challenge_says_what_is_wrong_with_a_token() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let routes =
        Routes::new("Store").callers(Tokens::of(&issuer.url, "store").grants_only_in("scope"));
    let served = Served::start(routes.route("/both", get::<WhoAmI>().needs("a").needs("b"))).await;
    let challenge = async |headers: &[(&str, &str)]| {
        let got = served.get("/both", headers).await;
        format!("{} {}", got.status.as_u16(), got.header("www-authenticate").unwrap_or_default())
    };
    assert_eq!(challenge(&[]).await, "401 Bearer");
    assert_eq!(challenge(&[("authorization", "Basic YTpi")]).await, "401 Bearer");
    let token = bearer(&issuer.url, 1, &json!({"scope": "a"}));
    let expected = r#"403 Bearer error="insufficient_scope", scope="a b""#;
    assert_eq!(challenge(&[("authorization", &token)]).await, expected);
    for token in ["Bearer opaque".to_owned(), bearer(&"\"\n\\é".repeat(500), 1, &json!({}))] {
        let got = challenge(&[("authorization", &token)]).await;
        assert!(got.starts_with(r#"401 Bearer error="invalid_token", "#), "{got}");
        assert!(got.len() < 400 && got.matches('"').count() == 4, "{got}");
    }
}

#[tokio::test]
async fn only_the_claims_that_the_program_names_give_grants() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let tokens = || Tokens::of(&issuer.url, "store");
    let token =
        bearer(&issuer.url, 1, &json!({"scope": "admin", "scp": "admin", "roles": ["clerk"]}));
    for (tokens, caller) in
        [(tokens(), "7 {}"), (tokens().grants_only_in("roles"), r#"7 {"clerk"}"#)]
    {
        let served = Served::start(routes(tokens)).await;
        assert_eq!(served.get("/me", &[("authorization", &token)]).await.json(), caller);
    }

    let needy =
        || routes(tokens()).route("/admin", get::<WhoAmI>().needs("admin").operation("Admin"));
    let node = crate::store::builder().start().await.expect("it starts");
    let at_start = needy().into_router(node).expect_err("no claim is named").to_string();
    let before_start = needy().check_settings(&std::iter::empty::<(&str, &str)>().collect());
    for error in [at_start, before_start.expect_err("no claim is named").to_string()] {
        assert!(error.contains(r#"name it with `.grants_only_in("roles")`"#), "{error}");
    }
}

#[tokio::test]
async fn a_hook_changes_or_refuses_a_verified_caller_and_cannot_prolong_it() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let tokens = Tokens::of(&issuer.url, "store")
        .map_caller(|_, claims| match claims["email"].as_str().expect("the hook panics") {
            "" => Err(AuthenticationError::invalid("it has no address")),
            address => Ok(Principal::new(address)),
        })
        .map_caller(|caller, _| Ok(caller.with_tenant("acme")));
    let served = Served::with_tenants(routes(tokens)).await;
    let exp = served.host.wall_ms() / 1000 + 100;
    let token = |email: Option<&str>| bearer(&issuer.url, 1, &json!({"email": email, "exp": exp}));
    let get = async |token: String| served.get("/me", &[("authorization", &token)]).await;
    assert_eq!(get(token(Some("ann@acme"))).await.json(), "ann@acme (acme) {}");
    assert_eq!(get(token(Some(""))).await.problem(), (401, "it has no address".into()));
    assert_eq!(get(token(None)).await.status, 500);
    assert_eq!(get(forged(&token(None))).await.status, 401, "the hook does not see it");
    served.skip_secs(200);
    assert_eq!(get(token(Some("ann@acme"))).await.status, 401);
}

#[tokio::test]
async fn keys_rotate_and_unknown_ones_do_not_flood_the_issuer() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let served = Served::start(routes(Tokens::of(&issuer.url, "store"))).await;
    let [old, new, unknown] = [1, 2, 3].map(|key| bearer(&issuer.url, key, &json!({})));
    assert_eq!(status(&served, &old).await, 200);
    issuer.publish(Some(vec![1, 2]));
    assert_eq!(status(&served, &new).await, 200, "the first request waits for the new key");
    assert_eq!(status(&served, &unknown).await, 503, "it may be newer still");
    served.skip_secs(10);
    let (began, reads) = (served.host.now(), issuer.reads());
    for key in 3..23 {
        assert_eq!(status(&served, &unknown).await, 401);
        assert_ne!(status(&served, &bearer(&issuer.url, key, &json!({}))).await, 200);
    }
    let pauses = (served.host.now() - began).as_secs() as usize / 10;
    assert!(issuer.reads() <= reads + 1 + pauses, "{} reads", issuer.reads());

    assert_eq!(status(&served, &old).await, 200);
    issuer.publish(Some(vec![2]));
    served.skip_secs(300);
    WAIT.until_async("the old key is revoked", async || status(&served, &old).await == 401).await;
    assert_eq!(status(&served, &new).await, 200);

    issuer.publish(Some(Vec::new()));
    served.skip_secs(300);
    WAIT.until_async("the last key is revoked", async || status(&served, &new).await == 503).await;
    assert!(served.health().await.contains("the key set has no"));
}

#[tokio::test]
async fn an_outage_of_the_issuer_is_503_and_known_keys_hold_for_an_hour() {
    let issuer = Issuer::start(None, None).await;
    let served = Served::start(routes(Tokens::of(&issuer.url, "store"))).await;
    let token = bearer(&issuer.url, 1, &json!({}));
    let got = served.get("/me", &[("authorization", &token)]).await;
    assert_eq!((got.status.as_u16(), got.header("retry-after")), (503, Some("1")));
    assert_eq!(got.json()["code"], "authentication-unavailable");
    let health = async || served.health().await;
    let reasons = health().await;
    for part in ["Degraded", " since 20", "the status 502"] {
        assert!(reasons.contains(part), "{reasons}");
    }

    issuer.publish(Some(vec![1]));
    served.skip_secs(10);
    assert_eq!(status(&served, &token).await, 200);
    assert!(health().await.contains("Healthy"));

    issuer.publish(None);
    served.skip_secs(3000);
    WAIT.until_async("a read has failed", async || health().await.contains("Degraded")).await;
    assert_eq!(status(&served, &token).await, 200);
    served.skip_secs(601);
    assert_eq!(status(&served, &token).await, 503);
}

#[tokio::test]
async fn keys_come_by_https_only_from_a_trusted_issuer() {
    let dir = tempfile::tempdir().expect("a directory");
    let certified = || rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("valid");
    let (own, other) = (certified(), certified());
    let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
    #[allow(deprecated, reason = "ring lacks post-quantum algorithms, but needs only a C compiler")]
    let config =
        ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
            .with_safe_default_protocol_versions()
            .and_then(|it| {
                it.with_no_client_auth().with_single_cert(vec![own.cert.der().clone()], key.into())
            });
    let issuer = Issuer::start(Some(vec![1]), Some(Arc::new(config.expect("valid")).into())).await;
    for (trusted, expected) in [(own, 200), (other, 503)] {
        let ca = dir.path().join("ca.pem");
        fs::write(&ca, trusted.cert.pem()).expect("it is written");
        let tokens = Tokens::of("login", "store").keys_at(format!("{}/keys", issuer.url));
        let served = Served::start(routes(tokens.issuer_ca(ca))).await;
        assert_eq!(status(&served, &bearer("login", 1, &json!({}))).await, expected);
    }
}

#[tokio::test]
async fn each_issuer_has_its_own_keys_and_ids() {
    let dir = tempfile::tempdir().expect("a directory");
    let tokens = |issuer: &str, key: u8| {
        let file = dir.path().join(issuer);
        fs::write(&file, format!("\u{feff}{}\r\n", json!(key_set(&[key])))).expect("it is written");
        Tokens::of(issuer, "store").keys_in(file)
    };
    let routes = routes(tokens("web", 1)).callers(tokens("staff", 2).prefix("staff:"));
    let served = Served::start(routes).await;
    let get = async |issuer, key, claims| {
        served.get("/me", &[("authorization", &bearer(issuer, key, &claims))]).await
    };
    assert_eq!(get("web", 1, json!({})).await.json(), "7 {}");
    assert_eq!(get("staff", 2, json!({})).await.json(), "staff:7 {}");
    assert_eq!(get("staff", 1, json!({})).await.status, 401);
    assert_eq!(get("web", 1, json!({"sub": "staff:7"})).await.status, 401);
    assert_eq!(
        get("mail", 1, json!({})).await.problem(),
        (401, "the token is from `mail`, and not from `web`".into())
    );
}

#[tokio::test]
async fn one_issuer_may_have_several_audiences() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let mobile = Tokens::of(&issuer.url, "mobile").prefix("m:");
    let served = Served::start(routes(Tokens::of(&issuer.url, "store")).callers(mobile)).await;
    for (audience, expected) in [("store", 200), ("mobile", 200), ("bank", 401)] {
        let token = bearer(&issuer.url, 1, &json!({ "aud": audience }));
        assert_eq!(status(&served, &token).await, expected, "{audience}");
    }
}

#[tokio::test]
async fn a_new_key_under_a_known_id_is_read_at_its_first_token() {
    let dir = tempfile::tempdir().expect("a directory");
    let (file, mut former) = (dir.path().join("keys.json"), json!(key_set(&[1])));
    former["keys"][0]["kid"] = json!("2");
    fs::write(&file, former.to_string()).expect("it is written");
    let served = Served::start(routes(Tokens::of("login", "store").keys_in(&file))).await;
    let token = bearer("login", 2, &json!({}));
    assert_eq!(status(&served, &token).await, 401);
    fs::write(&file, json!(key_set(&[2])).to_string()).expect("it is written");
    served.skip_secs(10);
    assert_eq!(status(&served, &token).await, 200);
}

#[tokio::test]
async fn keys_are_read_as_issuers_encode_them() {
    let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
    let generate = || {
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &random).expect("a key");
        EcdsaKeyPair::from_pkcs8(algorithm, pkcs8.as_ref(), &random).expect("it is valid")
    };
    let is_awkward = |key: &EcdsaKeyPair| {
        let point = key.public_key().as_ref();
        point[1] == 0 && STANDARD.encode(&point[33..]).contains(['+', '/'])
    };
    let key = std::iter::repeat_with(generate).find(is_awkward).expect("it has no end");
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let encode = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
    let claims = json!({"iss": "login", "aud": "store", "sub": "7", "exp": 4_102_444_800_u64});
    let signed =
        format!("{}.{}", encode(br#"{"alg":"ES256"}"#), encode(claims.to_string().as_bytes()));
    let signature = key.sign(&random, signed.as_bytes()).expect("it is signed");
    let token = format!("Bearer {signed}.{}", encode(signature.as_ref()));
    let dir = tempfile::tempdir().expect("a directory");
    let (file, mut rejected) = (dir.path().join("keys.json"), Vec::new());
    for (form, x, y, operations) in [
        ("as specified", encode(x), encode(y), json!(["verify"])),
        ("without a leading zero", encode(&x[1..]), encode(y), json!(null)),
        ("with a sign byte", encode(x), encode(&[&[0], y].concat()), json!(null)),
        ("in standard Base64", STANDARD.encode(x), STANDARD.encode(y), json!(null)),
        ("with an empty list of operations", encode(x), encode(y), json!([])),
    ] {
        let mut keys = json!(key_set(&[1, 2]));
        keys["keys"][1] =
            json!({"kty": "EC", "crv": "P-256", "x": x, "y": y, "key_ops": operations});
        fs::write(&file, keys.to_string()).expect("it is written");
        let served = Served::start(routes(Tokens::of("login", "store").keys_in(&file))).await;
        rejected.extend((status(&served, &token).await != 200).then_some(form));
    }
    assert_eq!(rejected, [""; 0]);
}

#[tokio::test]
async fn a_token_that_is_bound_to_a_key_needs_a_gateway_that_checks_its_proof() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    for (toml, expected) in [("", 401), ("http.tokens.proof_checked_by_gateway = true", 200)] {
        let routes = routes(Tokens::of(&issuer.url, "store"));
        let served = Served::start_with(configured(toml), routes, |server| server).await;
        for method in ["jkt", "x5t#S256"] {
            let token = bearer(&issuer.url, 1, &json!({"cnf": {method: "AAAA"}}));
            assert_eq!(status(&served, &token).await, expected, "{method} {toml}");
        }
    }
}

#[tokio::test]
async fn the_client_of_an_opaque_token_learns_how_to_get_a_jwt() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let served = Served::start(routes(Tokens::of(&issuer.url, "store"))).await;
    for token in ["Bearer opaque", "Bearer five..parts.if.encrypted"] {
        let (_, detail) = served.get("/me", &[("authorization", token)]).await.problem();
        assert!(detail.contains("not a signed JWT") && detail.contains("`store`"), "{detail}");
    }
}

#[test]
fn an_issuer_on_another_machine_may_use_plain_http_if_a_setting_allows_it() {
    const URL: &str = "http://login:8080";
    catga_testkit::block_on(async {
        let network = SimNetwork::new(1, Trace::new());
        let start = async |name, toml| {
            let host = VirtualHost::in_network(1, SimDisk::new(1), &network, name);
            configured(toml).host(host).start().await.expect("it starts")
        };
        let metadata = Json(json!({"issuer": URL, "jwks_uri": format!("{URL}/keys")}));
        let documents = Router::new()
            .route("/.well-known/openid-configuration", axum::routing::get(metadata))
            .route("/keys", axum::routing::get(Json(key_set(&[1]))));
        let issuer = start("login", "").await;
        let server = Server::new(issuer.clone(), Routes::new("").public().merge(documents));
        let server = server.listen(std::net::SocketAddr::from(([0; 4], 8080)));
        tokio::spawn(server.drain_on(std::future::pending()).run());
        WAIT.until("the issuer serves", || issuer.endpoint().is_some()).await;

        let routes = || routes(Tokens::of(URL, "store"));
        let error = routes().into_router(start("strict", "").await).expect_err("it needs TLS");
        assert!(error.to_string().contains("http.tokens.allow_plain_http"), "{error}");
        let app =
            TestApp::new(start("store", "http.tokens.allow_plain_http = true").await, routes());
        let got = app.send("GET /me", &[("authorization", &bearer(URL, 1, &json!({})))], "").await;
        // The simulated network lacks the proxy that the environment may name.
        let has_proxy = ["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"]
            .iter()
            .any(|it| std::env::var_os(it).is_some());
        assert!(got.status == 200 || has_proxy, "{}", got.text());
    });
}
