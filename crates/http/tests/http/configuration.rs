//! Callers and rates from the configuration of the node.

use catga::Builder;
use catga::backend::Backend;
use catga::prelude::*;
use catga_http::{ApiKeys, Principal, Rate, Routes, Server, Tokens, get};
use serde_json::json;

use crate::callers::issuer::{Issuer, bearer, key_set};
use crate::store::{Served, WhoAmI, builder, by_header};

pub(crate) fn configured(toml: &str) -> Builder<impl Backend> {
    let loader = Config::loader().text(toml).variables([("", ""); 0]);
    builder().config(&loader.load().expect("it is valid"))
}

fn routes() -> Routes {
    Routes::new("").route("/me", get::<WhoAmI>())
}

#[tokio::test]
async fn settings_add_tokens_keys_and_rates_to_a_program_without_them() {
    let dir = tempfile::tempdir().expect("a directory");
    let (keys, jwks) = (dir.path().join("keys.toml"), dir.path().join("jwks.json"));
    let key = ApiKeys::add(&keys, &Principal::new("billing")).expect("it is added");
    std::fs::write(&jwks, json!(key_set(&[1])).to_string()).expect("written");
    let (keys, jwks) = (keys.display(), jwks.display());
    let toml = format!(
        "[http]
         tokens = {{ issuer = 'https://a', audience = 'store', keys_file = '{jwks}', only_grant_claims = ['rights'] }}
         api_keys = {{ file = '{keys}', prefix = 'key:' }}
         rate = {{ per_minute = 1, burst = 2 }}
         failed_authentications.per_minute = 1"
    );
    let served = Served::start_with(configured(&toml), routes(), |server| server).await;
    let token = bearer("https://a", 1, &json!({"rights": ["ship"]}));
    assert_eq!(served.get("/me", &[("authorization", &token)]).await.json(), r#"7 {"ship"}"#);
    assert_eq!(served.get("/me", &[("x-api-key", &key)]).await.json(), "key:billing {}");
    assert_eq!(served.get("/me", &[]).await.status, 401);
    for (key, status) in [(&*key, 200), (&key, 429), ("wrong", 401), ("wrong", 429)] {
        assert_eq!(served.get("/me", &[("x-api-key", key)]).await.status, status);
    }
}

#[tokio::test]
async fn settings_change_only_the_options_that_they_name() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let tokens = Tokens::of("https://former.invalid", "store").tenant("org").prefix("web:");
    let routes = routes().callers(tokens).rate(Rate::per_hour(1).burst(50));
    let toml = format!("http.tokens.issuer = '{}'\nhttp.rate.burst = 1", issuer.url);
    let builder = configured(&toml).separate_tenants();
    let served = Served::start_with(builder, routes, |server| server).await;
    let send = async |claims| {
        served.get("/me", &[("authorization", &bearer(&issuer.url, 1, &claims))]).await
    };
    assert_eq!(send(json!({})).await.status, 401, "the tenant is still required");
    assert!(send(json!({"org": "acme"})).await.text().contains("web:7"));
    assert_eq!(send(json!({"org": "acme"})).await.status, 429);
}

#[tokio::test]
async fn incomplete_or_ambiguous_settings_stop_the_server() {
    let tokens = |prefix| Tokens::of("https://a.invalid", "store").prefix(prefix);
    let two = routes().callers(tokens("a:")).callers(tokens("b:"));
    for (toml, routes, expected) in [
        ("tokens.issuer = 'https://a.invalid'", routes(), "set both `http.tokens.issuer` and"),
        ("tokens.audience = 'bank'", two, "`http.tokens` is ambiguous"),
        ("api_keys.prefix = 'key:'", routes(), "needs `http.api_keys.file`"),
        ("api_keys.file = 'missing.toml'", routes(), "missing.toml"),
        ("rate.burst = 5", routes(), "`http.rate` needs either"),
        ("api_keys.prefix = ''", routes(), "needs `http.api_keys.file`"),
        (
            "tokens = { issuer = 'a', audience = 'b', required_claims = 'hd' }",
            routes(),
            "CLAIM=VALUE",
        ),
        ("tokens.only_grant_claims = ['roles']", routes(), "set both `http.tokens.issuer` and"),
        ("failed_authentications.per_minute = 1", routes(), "set `http.tokens` or `http.api_keys`"),
        ("tls_key = 'key.pem'", routes(), "set both `http.tls_cert` and"),
    ] {
        let node = configured(&format!("[http]\n{toml}")).start().await.expect("it starts");
        let server = Server::new(node, routes).listen(([127, 0, 0, 1], 0).into());
        let error = server.drain_on(async {}).run().await.expect_err(toml).to_string();
        assert!(error.contains(expected) && error.contains("(catga.toml:2)"), "{error}");
    }
    let node = configured("http.rate.burst = 5").start().await.expect("it starts");
    assert!(routes().into_router(node).is_err(), "a router has the settings too");
}

#[tokio::test]
async fn invalid_settings_name_their_origins_and_do_not_stop_a_node_without_a_server() {
    let per_minute = "CATGA__HTTP__RATE__PER_MINUTE";
    for (toml, variable, expected) in [
        ("cors_origins = ['shop.example']", ("", ""), "`shop.example` (catga.toml:2)"),
        ("", ("Http__CorsOrigins", "shop.example"), "`shop.example` (Http__CorsOrigins)"),
        ("trusted_proxies = ['nginx']", ("", ""), "`nginx` (catga.toml:2)"),
        ("idle_timeout = '0s'", ("", ""), "`0` (catga.toml:2)"),
        ("admin_token = 'hunter2'", ("", ""), "shorter than the minimum length (catga.toml:2)"),
        ("rate.per_second = 1", (per_minute, "1"), &format!("(catga.toml:2, {per_minute})")),
        ("failed_authentications = { per_second = 1, per_minute = 1 }", ("", ""), "(catga.toml:2)"),
    ] {
        let loader = Config::loader().text(format!("[http]\n{toml}")).variables([variable]);
        let config = loader.load().expect("the types are right");
        builder().config(&config).start().await.expect(toml).shutdown().await;
        let error = routes().check_settings(config.variables()).expect_err(toml).to_string();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn a_blank_setting_of_callers_or_https_is_an_error_in_each_source() {
    let of_tokens = [
        "issuer",
        "audience",
        "audience_claim",
        "id_claim",
        "only_grant_claims",
        "required_claims",
        "types",
        "keys_url",
        "keys_file",
        "issuer_ca",
        "tenant_claim",
    ];
    let others = ["api_keys.file", "tls_cert", "tls_key", "tls_client_ca"];
    let paths = of_tokens.map(|name| format!("http.tokens.{name}")).into_iter();
    for path in paths.chain(others.map(|name| format!("http.{name}"))) {
        let variable = Config::variable_of(&path).expect("it is a setting");
        let empty = || Config::loader().text("").variables([("", ""); 0]);
        for (loader, origin) in [
            (empty().variables([(variable, "")]), variable),
            (empty().text(format!("{path} = 'x'")).variables([(variable, " \n")]), variable),
            (empty().text(format!("{path} = ''")), "catga.toml:1"),
            (empty().set(&path, ""), "code"),
        ] {
            let error = loader.load().expect_err(&path).to_string();
            assert!(error.contains(&format!("{origin}: `{path}` is blank")), "{error}");
        }
    }
}

#[tokio::test]
async fn the_audience_is_read_from_another_claim_only_on_request() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let tokens = || Tokens::of(&issuer.url, "store");
    for (toml, tokens, expected) in [
        ("", tokens(), [401, 401, 200]),
        ("", tokens().audience_claim("client_id"), [200, 401, 401]),
        ("http.tokens.audience_claim = 'client_id'", tokens(), [200, 401, 401]),
        ("http.tokens.audience = 'store'", tokens().audience_claim("client_id"), [200, 401, 401]),
    ] {
        let served = Served::start_with(configured(toml), routes().callers(tokens), |it| it).await;
        let claims = [
            json!({"aud": null, "client_id": "store"}),
            json!({"aud": null, "client_id": "bank"}),
            json!({}),
        ];
        for (claims, status) in claims.iter().zip(expected) {
            let token = bearer(&issuer.url, 1, claims);
            let response = served.get("/me", &[("authorization", &token)]).await;
            assert_eq!(response.status, status, "{toml}: {claims}");
        }
    }
}

#[test]
fn errors_of_prefixes_name_the_setting_and_its_line() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("keys.toml");
    ApiKeys::add(&file, &Principal::new("billing")).expect("it is added");
    let tokens = "tokens.issuer = 'https://a.invalid'\ntokens.audience = 'store'";
    let keys = format!("api_keys.file = '{}'", file.display());
    let with_keys = routes().callers(ApiKeys::in_file(&file).expect("it is valid"));
    let of_keys = "set `http.api_keys.prefix`, such as to `key:` (catga.toml:4)";
    let of_tokens = "`http.tokens.prefix`, such as to `user:` (catga.toml:2, catga.toml:3)";
    for (toml, routes, expected) in [
        (format!("{tokens}\n{keys}"), routes(), of_keys.to_owned()),
        (tokens.to_owned(), with_keys, format!("set {of_tokens}")),
        (
            format!("{tokens}\n{keys}"),
            routes().callers(by_header),
            format!("{of_keys}, and {of_tokens}"),
        ),
        (format!("{keys}\napi_keys.prefix = 'a b'"), routes(), "blanks (catga.toml:3)".to_owned()),
    ] {
        let loader = Config::loader().text(format!("[http]\n{toml}")).variables([("", ""); 0]);
        let config = loader.load().expect("the types are right");
        let error = routes.check_settings(config.variables()).expect_err(&toml).to_string();
        assert!(error.ends_with(&expected), "{error}");
    }
}

#[tokio::test]
async fn an_invalid_limit_names_its_origin() {
    for toml in ["limits.deadline = '0s'", "limits.dead_letters = 5000"] {
        let error = configured(toml).start().await.expect_err(toml).to_string();
        assert!(error.contains("(catga.toml:1)"), "{error}");
    }
}
