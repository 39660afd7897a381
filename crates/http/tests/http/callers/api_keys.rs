//! API keys, and changes of their file.

use std::fs;

use catga::Timestamp;
use catga_host::Host;
use catga_http::{ApiKeys, Principal, Routes, get};

use crate::store::{Served, WhoAmI};

#[tokio::test]
async fn a_change_of_the_file_takes_effect_within_a_second() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("keys.toml");
    let add = |caller: Principal| ApiKeys::add(&file, &caller).expect("it is added");
    let billing = add(Principal::new("billing").with_grants(["orders:read"]));
    let first = fs::read_to_string(&file).expect("it exists");
    assert!(!first.contains(&billing[6..]), "{first}");
    let keys = ApiKeys::in_file(&file).expect("it is valid");
    let routes = Routes::new("").callers(keys).route("/me", get::<WhoAmI>().any_tenant());
    let served = Served::with_tenants(routes).await;
    let me = async |key: &str| served.get("/me", &[("x-api-key", key)]).await;
    assert_eq!(me(&billing).await.json(), r#"billing {"orders:read"}"#);
    let as_bearer = served.get("/me", &[("authorization", &format!("bearer {billing}"))]).await;
    assert_eq!(
        (as_bearer.status.as_u16(), as_bearer.header("cache-control")),
        (200, Some("private"))
    );

    let until = Timestamp::from_millis(served.host.wall_ms() + 600_000);
    let trial = add(Principal::new("trial").with_tenant("acme").with_expiry(until));
    served.skip_secs(1);
    assert_eq!(me(&trial).await.json(), "trial (acme) {}");
    served.skip_secs(600);
    assert_eq!(me(&trial).await.problem(), (401, "the credential has expired".into()));

    fs::write(&file, format!("{first}[[key]\n")).expect("it is written");
    served.skip_secs(1);
    assert_eq!(me(&billing).await.status, 200, "a typo locks no caller out");
    let health = served.health().await;
    assert!(!served.get("/health", &[]).await.text().contains("keys.toml"));
    assert!(health.contains("keys.toml: line 6"), "{health}");
    served.skip_secs(3601);
    assert_eq!(me(&billing).await.status, 503, "the file may have been meant to revoke it");

    fs::write(&file, "").expect("it is written");
    served.skip_secs(1);
    assert_eq!(me(&billing).await.problem(), (401, "the API key is unknown or was revoked".into()));
}

#[tokio::test]
async fn a_key_from_elsewhere_is_accepted_as_a_bearer_token() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("keys.toml");
    // The hash of `abc`.
    let hash = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    fs::write(&file, format!("[[key]]\nid = 'a'\nsha256 = '{hash}'")).expect("it is written");
    let keys = ApiKeys::in_file(&file).expect("it is valid");
    let served = Served::start(Routes::new("").callers(keys).route("/me", get::<WhoAmI>())).await;
    assert_eq!(served.get("/me", &[("authorization", "Bearer abc")]).await.status, 200);
    assert_eq!(served.get("/me", &[("authorization", "Bearer abd")]).await.status, 401);
}

#[test]
fn no_key_is_added_to_a_file_that_would_get_too_large_to_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("keys.toml");
    fs::write(&file, "#".repeat((1 << 20) - 10) + "\n").expect("it is written");
    let error = ApiKeys::add(&file, &Principal::new("billing")).expect_err("it is full");
    assert!(error.to_string().contains("larger than 1 MiB"), "{error}");
    assert!(ApiKeys::in_file(&file).is_ok());
}

#[test]
fn the_errors_of_a_file_name_the_cause_and_no_key() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("keys.toml");
    let error = || ApiKeys::in_file(&file).map(drop).map_err(|error| error.to_string()).err();
    assert!(error().expect("it is missing").contains("`catga keys create NAME` creates it"));
    let hash = "AB".repeat(32);
    for (text, cause) in [
        (format!("\u{feff}[[key]]\r\nid = 'a'\r\nsha256 = '{hash} '\r\ngrants = ['b',]"), None),
        (format!("[[key]]\nid = 'a'\nsha256 = '{hash}'\nexpires = 2030-01-31T00:00:00Z"), None),
        (
            format!("[[key]]\nid = 'a'\nsha256 = '{hash}'\nexpires = 2030-01-31"),
            Some("a time such"),
        ),
        ("[[key]]\nid = 'a'\nsha256 = 'catga_secret'".to_owned(), Some("64 hexadecimal digits")),
        ("\n[[key]]\nid = 'a'\ngrant = 'secret'".to_owned(), Some("line 4: unknown field `grant`")),
        ("key = 'catga_secret'".to_owned(), Some("line 1: invalid type")),
        ("key = 'a-foreign-secret'".to_owned(), Some("line 1: invalid type")),
        ("\n[[key]]\nid = 'a'".to_owned(), Some("line 2: missing field `sha256`")),
        ("catga_secret = 1".to_owned(), Some("line 1: unknown field")),
        (format!("[[key]]\nid = 'a b'\nsha256 = '{hash}'"), Some("without blanks")),
        (format!("[[key]]\nid = 'a'\nsha256 = '{hash}'\n").repeat(2), Some("the same `sha256`")),
    ] {
        fs::write(&file, &text).expect("it is written");
        match (error(), cause) {
            (Some(error), Some(cause)) => {
                assert!(error.contains(cause) && !error.contains("secret"), "{error}");
                assert!(ApiKeys::add(&file, &Principal::new("b")).is_err());
                assert_eq!(fs::read_to_string(&file).expect("it exists"), text);
            }
            (error, cause) => assert_eq!(error.as_deref(), cause),
        }
    }
}
