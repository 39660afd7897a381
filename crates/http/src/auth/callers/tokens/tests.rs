//! Tokens that another implementation has signed: `signed.json` was written with PyJWT.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::{Value, json};

use super::claims::ClaimRules;
use super::jwt::Jwt;
use super::key_set::KeySet;
use super::key_source::SecureUrl;

#[derive(Deserialize)]
pub(super) struct Signed {
    pub(super) jwks: Value,
    pub(super) valid: BTreeMap<String, String>,
    invalid: BTreeMap<String, String>,
}

pub(super) static SIGNED: LazyLock<Signed> =
    LazyLock::new(|| serde_json::from_str(include_str!("signed.json")).expect("it is JSON"));

pub(super) fn key_set() -> KeySet {
    KeySet::parse(SIGNED.jwks.to_string().as_bytes()).expect("it has keys")
}

#[test]
fn each_algorithm_is_verified_and_forged_tokens_are_not() {
    let keys = key_set();
    let verify = |token: &str| keys.verify(&Jwt::parse(token)?);
    assert_eq!(SIGNED.valid.len(), 10);
    for (name, token) in &SIGNED.valid {
        assert_eq!(verify(token), Ok(()), "{name}");
    }
    for (name, token) in &SIGNED.invalid {
        assert!(verify(token).is_err(), "{name}");
    }
}

#[test]
fn claims_are_checked_with_a_minute_of_leeway() {
    let mut rules = ClaimRules::new("https://login.example", "shop");
    rules.tenant = Some("org.id".to_owned());
    rules.grants = ["scope", "roles", "https://shop.example/grants"].map(String::from).into();
    let check = |changes: Value| {
        let mut claims = json!({"exp": 1000, "aud": "shop", "sub": "7", "org": {"id": 12}});
        let claims = claims.as_object_mut().expect("an object");
        claims.extend(changes.as_object().expect("an object").clone());
        rules.check_audience(claims)?;
        let caller = rules.caller(claims, 1_000_000)?;
        Ok::<_, String>(format!("{} {:?} {:?}", caller.id, caller.tenant, caller.grants))
    };
    let grants = json!({"scope": "a b", "roles": ["c d"], "https://shop.example/grants": ["e"]});
    assert_eq!(check(grants).as_deref(), Ok(r#"7 Some("12") {"a", "b", "c d", "e"}"#));
    assert_eq!(check(json!({"roles": "c d"})).as_deref(), Ok(r#"7 Some("12") {"c d"}"#));
    for valid in [json!({"exp": 940.5}), json!({"nbf": 1060}), json!({"aud": ["bank", "shop"]})] {
        assert!(check(valid.clone()).is_ok(), "{valid}");
    }
    for (changes, error) in [
        (json!({"exp": 940}), "expired 1 min ago"),
        (json!({"exp": "2100"}), "no valid claim `exp`"),
        (json!({"nbf": 1061}), "valid only in 1 min"),
        (json!({"aud": "bank"}), "is for `bank`, and this service is `shop`"),
        (json!({"aud": null}), "no valid claim `aud`"),
        (json!({"sub": null}), "no valid claim `sub`"),
        (json!({"sub": ""}), "1 to 255 bytes"),
        (json!({"sub": "7 (acme)"}), "without blanks"),
        (json!({"org": {}}), "no valid claim `org.id`"),
        (json!({"scope": "a".repeat(20_000)}), "the limit is 16384"),
    ] {
        let found = check(changes).expect_err(error);
        assert!(found.contains(error), "{found}");
    }
}

#[test]
fn keys_come_by_https_or_from_this_machine() {
    for url in
        ["https://login.example/a", " HTTPS://a.example ", "http://[::1]:80/", "http://localhost/"]
    {
        assert!(SecureUrl::parse(url, false).is_ok(), "{url}");
    }
    for url in
        ["http://login.example", "http://localhost.example", "login.example", "ftp://localhost", ""]
    {
        assert!(SecureUrl::parse(url, false).is_err(), "{url}");
    }
    let error =
        SecureUrl::parse("http://localhost:secret@a.example/", true).expect_err("it has a user");
    assert!(!error.contains("secret"), "{error}");
}
