//! The settings in the manual, with tokens that have the claims of each issuer.

use catga_http::{Routes, Tokens, get};
use serde_json::{Value, json};

use super::issuer::{Issuer, bearer, key_set, signed};
use crate::configuration::configured;
use crate::store::{Served, WhoAmI};

const MANUAL: &str = include_str!("../../../../../docs/guide/issuers.md");

const ACME: &str = "11111111-1111-1111-1111-111111111111";
const BOLT: &str = "22222222-2222-2222-2222-222222222222";
const CONSUMERS: &str = "9188040d-6c67-4c5b-b112-36a304b66dad";

fn routes() -> Routes {
    Routes::new("").route("/me", get::<WhoAmI>())
}

/// The caller, or the reason for 401.
async fn outcome(served: &Served, token: &str) -> String {
    let got = served.get("/me", &[("authorization", token)]).await;
    match got.status.as_u16() {
        200 => got.json().as_str().expect("a text").to_owned(),
        _ => format!("{:?}", got.problem()),
    }
}

/// Sends a token for each case: its type, its changes to `claims`, and its caller or a part of its reason for 401.
async fn check(settings: &str, claims: Value, cases: &[(Option<&str>, Value, &str)]) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, json!(key_set(&[1])).to_string()).expect("written");
    let toml = format!("{settings}\nkeys_file = '{}'", file.path().display());
    let builder = configured(&toml).separate_tenants();
    let routes = Routes::new("").route("/me", get::<WhoAmI>().any_tenant());
    let served = Served::start_with(builder, routes, |server| server).await;
    for (media_type, changes, expected) in cases {
        let mut claims = claims.as_object().expect("an object").clone();
        claims.insert("exp".to_owned(), json!(4_102_444_800_u64));
        claims.extend(changes.as_object().expect("an object").clone());
        claims.retain(|_, value| !value.is_null());
        let got = outcome(&served, &signed(*media_type, 1, &claims.into())).await;
        let is_refused = got.starts_with("(401") && !expected.ends_with('}');
        assert!(got == *expected || is_refused && got.contains(expected), "{changes}: {got}");
    }
}

fn settings_of(heading: &str) -> &'static str {
    let (_, section) = MANUAL.split_once(&format!("## {heading}\n\n```toml")).expect(heading);
    section.split_once("```").expect("the block ends").0
}

const JWT: Option<&str> = Some("JWT");

#[tokio::test]
async fn keycloak() {
    let claims = json!({
        "iss": "https://login.example/realms/shop", "aud": ["orders", "account"], "sub": "f-1", "typ": "Bearer",
        "azp": "web", "scope": "openid admin", "realm_access": {"roles": ["staff"]},
        "resource_access": {"orders": {"roles": ["ship"]}, "account": {"roles": ["view-profile"]}},
    });
    let logout = json!({"typ": "Logout", "events": {"http://schemas.openid.net/event/backchannel-logout": {}}});
    let cases = [
        (JWT, json!({}), r#"f-1 {"ship", "staff"}"#),
        (Some("at+jwt"), json!({"realm_access": null}), r#"f-1 {"ship"}"#),
        (JWT, json!({"typ": "ID", "aud": "orders"}), "of the kind `ID`"),
        (JWT, json!({"typ": "Refresh"}), "of the kind `Refresh`"),
        (Some("logout+jwt"), logout.clone(), "the type `logout+jwt`"),
        (JWT, logout, "reports an event"),
        (JWT, json!({"aud": "account"}), "is for `account`"),
        (JWT, json!({"iss": "https://login.example/realms/shop2"}), "is from"),
    ];
    check(settings_of("Keycloak"), claims, &cases).await;
}

#[tokio::test]
async fn auth0() {
    let claims = json!({
        "iss": "https://shop.eu.auth0.com/", "aud": ["https://orders.example", "https://shop.eu.auth0.com/userinfo"],
        "sub": "auth0|64a", "azp": "web", "scope": "openid profile", "permissions": ["read:orders"],
    });
    let machine =
        json!({"sub": "m2m@clients", "gty": "client-credentials", "aud": "https://orders.example"});
    let cases = [
        (JWT, json!({}), r#"auth0|64a {"read:orders"}"#),
        (JWT, machine, r#"m2m@clients {"read:orders"}"#),
        (JWT, json!({"aud": "web", "nonce": "n"}), "is for `web`"),
    ];
    check(settings_of("Auth0"), claims.clone(), &cases).await;
    let cases = [
        (
            Some("application/AT+JWT"),
            json!({"org_id": "org_1"}),
            r#"auth0|64a (org_1) {"read:orders"}"#,
        ),
        (JWT, json!({}), "send one with `at+jwt`"),
        (None, json!({}), "send one with `at+jwt`"),
    ];
    check(
        &format!("{}types = 'at+jwt'\ntenant_claim = 'org_id'", settings_of("Auth0")),
        claims,
        &cases,
    )
    .await;
}

#[tokio::test]
async fn entra() {
    let v2 = |tid: &str| json!({"iss": format!("https://login.microsoftonline.com/{tid}/v2.0"), "tid": tid});
    let v1 = |tid: &str| json!({"iss": format!("https://sts.windows.net/{tid}/"), "tid": tid, "aud": "api://orders", "ver": "1.0"});
    let claims = json!({"aud": "99999999-9999-9999-9999-999999999999", "sub": "pair", "oid": "o-1", "scp": "read", "roles": ["ship"], "ver": "2.0"});
    let ann = r#"o-1 {"read", "ship"}"#;
    let cases = [(JWT, v2(ACME), ann), (JWT, v1(ACME), ann), (JWT, v2(BOLT), "is from")];
    check(settings_of("Microsoft Entra, one tenant"), claims.clone(), &cases).await;
    let [of_acme, of_bolt] = [ACME, BOLT].map(|tid| format!(r#"o-1 ({tid}) {{"read", "ship"}}"#));
    let cases = [
        (JWT, v2(ACME), &*of_acme),
        (JWT, v1(BOLT), &*of_bolt),
        (JWT, v2(CONSUMERS), "the claim `tid`"),
        (JWT, json!({"iss": v2(BOLT)["iss"], "tid": ACME}), "is from"),
        (JWT, v2("{tenantid}"), "is from"),
    ];
    check(settings_of("Microsoft Entra, many tenants"), claims.clone(), &cases).await;
    let settings = "[http.tokens]\nissuer = 'https://login.microsoftonline.com/organizations/v2.0'
                    audience = '99999999-9999-9999-9999-999999999999'\nid_claim = 'oid'
                    only_grant_claims = ['scp', 'roles']";
    check(settings, claims, &[(JWT, v2(BOLT), ann), (JWT, v2(CONSUMERS), "is from")]).await;
}

#[tokio::test]
async fn the_keys_of_many_tenants_are_discovered_behind_a_redirect() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let token = bearer(&format!("{}/{ACME}/v2.0", issuer.url), 1, &json!({"tid": ACME}));
    for tenant in ["{tenantid}", "common"] {
        let tokens = Tokens::of(format!("{}/{tenant}/v2.0", issuer.url), "store");
        assert_eq!(outcome(&Served::start(routes().callers(tokens)).await, &token).await, "7 {}");
    }
}

#[tokio::test]
async fn the_key_of_one_tenant_signs_for_no_other() {
    let (file, mut keys) =
        (tempfile::NamedTempFile::new().expect("a file"), json!(key_set(&[1, 2])));
    keys["keys"][0]["issuer"] = json!("https://login/{tenantid}/v2.0");
    keys["keys"][1]["issuer"] = json!(format!("https://login/{CONSUMERS}/v2.0"));
    std::fs::write(&file, keys.to_string()).expect("written");
    let tokens = Tokens::of("https://login/{tenantid}/v2.0", "store").keys_in(file.path());
    let served = Served::start(routes().callers(tokens)).await;
    for (tid, key, is_accepted) in [(ACME, 1, true), (CONSUMERS, 2, true), (ACME, 2, false)] {
        let token = bearer(&format!("https://login/{tid}/v2.0"), key, &json!({"tid": tid}));
        assert_eq!(outcome(&served, &token).await == "7 {}", is_accepted, "{tid}, {key}");
    }
}

#[tokio::test]
async fn cognito() {
    let claims = json!({
        "iss": "https://cognito-idp.eu-west-1.amazonaws.com/eu-west-1_Example", "sub": "c-1", "token_use": "access",
        "client_id": "web-client-id", "scope": "aws.cognito.signin.user.admin", "cognito:groups": ["staff"],
    });
    let (ann, id) = (
        r#"c-1 {"staff"}"#,
        json!({"token_use": "id", "client_id": null, "aud": "mobile-client-id"}),
    );
    let cases = [
        (None, json!({}), ann),
        (None, json!({"client_id": "mobile-client-id"}), ann),
        (None, id.clone(), "of the kind `id`"),
        (None, json!({"client_id": "other"}), "is for `other`"),
        (None, json!({"aud": "https://news.example"}), "is for `https://news.example`"),
    ];
    let settings = settings_of("Amazon Cognito");
    check(settings, claims.clone(), &cases).await;
    let cases = [(None, json!({}), ann), (None, id, ann)];
    check(
        &format!("{settings}required_claims = ['token_use=access', 'token_use=id']"),
        claims,
        &cases,
    )
    .await;
}

#[tokio::test]
async fn google() {
    let claims = json!({
        "iss": "https://accounts.google.com", "aud": "web.apps.googleusercontent.com", "sub": "1076", "hd": "shop.example",
        "azp": "android.apps.googleusercontent.com", "email": "ann@shop.example", "email_verified": true,
    });
    let cases = [
        (JWT, json!({}), "1076 {}"),
        (JWT, json!({"iss": "accounts.google.com", "email_verified": "true"}), "1076 {}"),
        (JWT, json!({"hd": null}), "the claim `hd`"),
        (JWT, json!({"email_verified": false}), "the claim `email_verified`"),
    ];
    check(settings_of("Google"), claims, &cases).await;
}

#[tokio::test]
async fn services_without_a_subject_and_roles_in_objects() {
    let settings =
        "[http.tokens]\nissuer = 'a'\naudience = 'CN=b,O=c'\nid_claim = ['sub', 'client_id']
                    only_grant_claims = ['scope', 'urn:roles', 'access.shop.example.roles']";
    let claims = json!({"iss": "a", "aud": "CN=b,O=c", "client_id": "billing"});
    let objects = json!({"urn:roles": {"admin": {"17": "shop"}, "off": false}, "roles": {"acme": ["viewer"]}});
    let cases = [
        (Some("at+jwt"), json!({"scope": ["orders"]}), r#"billing {"orders"}"#),
        (
            JWT,
            json!({"sub": "7", "access": {"shop.example": {"roles": ["ship"]}}}),
            r#"7 {"ship"}"#,
        ),
        (JWT, objects, r#"billing {"admin"}"#),
        (Some("dpop+jwt"), json!({}), "the type `dpop+jwt`"),
    ];
    check(settings, claims, &cases).await;
}
